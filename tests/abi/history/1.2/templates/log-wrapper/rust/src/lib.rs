// SPDX-License-Identifier: Apache-2.0
//! @NAME@: wraps any Raft log, and counts the entries that are appended to it.
use keyway::host::Counter;
use keyway::log_store::{Bounds, Entries, Entry, HardState, LogStore};
use keyway::wrapper::{Inner, InnerLog};
use keyway::{Host, Options, Plugin, Result};

struct Counting {
    inner: InnerLog,
    entries: Counter,
}

impl Plugin for Counting {
    fn start(host: Host, _options: &Options) -> Result<Counting> {
        let entries = host.counter("wrapper_log_entries_total", "Entries appended to the log.", &[]);
        Ok(Counting { inner: InnerLog::open(host, None)?, entries })
    }

    fn wrapped(&self) -> Option<&Inner> {
        Some(self.inner.as_ref())
    }
}

impl LogStore for Counting {
    fn recover(&self) -> Result<(HardState, Bounds)> {
        self.inner.recover()
    }
    fn append(&self, entries: Entries<'_>, hard_state: Option<HardState>) -> Result<()> {
        let entries: Vec<Entry> = entries.collect();
        self.entries.add(entries.len() as u64);
        self.inner.append(&entries, hard_state)
    }
    fn read(&self, begin: u64, end: u64, bytes_max: u64) -> Result<Vec<Entry>> {
        self.inner.read(begin, end, bytes_max)
    }
    fn truncate_prefix(&self, first_kept: u64) -> Result<()> {
        self.inner.truncate_prefix(first_kept)
    }
    fn reset(&self, base_index: u64, base_term: u64) -> Result<()> {
        self.inner.reset(base_index, base_term)
    }
}

keyway::plugin! {
    Counting,
    id: "@NAME@",
    stability: "alpha",
    provides: [log_store],
    needs: [inner, metrics],
    options: {}
}
