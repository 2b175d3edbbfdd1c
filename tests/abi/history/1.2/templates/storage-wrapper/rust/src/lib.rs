// SPDX-License-Identifier: Apache-2.0
//! @NAME@: wraps any storage engine, and counts the operations that are written to it.
use keyway::host::Counter;
use keyway::kv_store::{Changes, KvStore, Stats};
use keyway::wrapper::{Inner, InnerStore, InnerView};
use keyway::{Host, Options, Plugin, Result};

struct Counting {
    inner: InnerStore,
    operations: Counter,
}

impl Plugin for Counting {
    fn start(host: Host, _options: &Options) -> Result<Counting> {
        let operations = host.counter("wrapper_store_operations_total", "Operations written to the store.", &[]);
        Ok(Counting { inner: InnerStore::open(host, None)?, operations })
    }

    fn wrapped(&self) -> Option<&Inner> {
        Some(self.inner.as_ref())
    }
}

impl KvStore for Counting {
    type View = InnerView;

    fn write(&self, changes: Changes<'_>) -> Result<()> {
        self.operations.add(changes.clone().count() as u64);
        self.inner.write(changes)
    }
    fn sync(&self) -> Result<()> {
        self.inner.sync()
    }
    fn view(&self) -> Result<InnerView> {
        self.inner.view()
    }
    fn stats(&self) -> Result<Stats> {
        self.inner.stats()
    }
}

keyway::plugin! {
    Counting,
    id: "@NAME@",
    stability: "alpha",
    provides: [kv_store],
    needs: [inner, metrics],
    options: {}
}
