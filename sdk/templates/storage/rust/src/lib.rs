// SPDX-License-Identifier: Apache-2.0
//! @NAME@: a storage engine that keeps all keys in memory, and a journal of the written batches on disk.
//!
//! A view shares the tables that existed when it was opened, and a write copies a shared table. This suits
//! about 100,000 keys. `keyway::kv_store` defines each function and its thread.
//!
//! The data must fit in memory, and the member's memory limit does not bound it. The engine cannot open the directory of
//! another engine, so move existing data with a backup or by replacing members.
use keyway::journal::Journal;
use keyway::kv_store::{Change, Changes, KvStore, Pairs, Stats, View, TABLE_COUNT};
use keyway::{Host, Options, Plugin, Result};
use std::borrow::Cow;
use std::collections::{btree_map, BTreeMap};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

const WASTE_BYTES_MAX: u64 = 64 << 20;

type Bytes = Arc<[u8]>;
type Table = BTreeMap<Bytes, Bytes>;

/// A snapshot of all tables.
#[derive(Clone, Default)]
struct Tables {
    tables: [Arc<Table>; TABLE_COUNT],
    bytes: u64, // Total size of all pairs.
}

struct Store {
    journal: Mutex<Journal>,
    disk_bytes: AtomicU64, // stats() must not wait for the journal, which is locked during an fsync.
    now: Mutex<Tables>,
}

fn pairs<'a>(table: &'a Table, begin: &[u8], end: Option<&[u8]>) -> btree_map::Range<'a, Bytes, Bytes> {
    let end = end.map(|end| end.max(begin)); // A range that ends before it begins is empty.
    table.range::<[u8], _>((Included(begin), end.map_or(Unbounded, Excluded)))
}

impl Tables {
    fn apply(&mut self, change: Change) {
        match change {
            Change::Put { table, key, value } => {
                self.remove(table, key);
                self.bytes += (key.len() + value.len()) as u64;
                Arc::make_mut(&mut self.tables[table]).insert(key.into(), value.into());
            }
            Change::Delete { table, key } => self.remove(table, key),
            Change::DeleteRange { table, begin, end } => {
                let keys: Vec<_> = pairs(&self.tables[table], begin, end).map(|(key, _)| key.clone()).collect();
                keys.iter().for_each(|key| self.remove(table, key));
            }
        }
    }
    fn remove(&mut self, table: usize, key: &[u8]) {
        if let Some(value) = self.tables[table].get(key) {
            self.bytes -= (key.len() + value.len()) as u64;
            Arc::make_mut(&mut self.tables[table]).remove(key);
        }
    }
}

// ---- the journal: each change is its kind, its table, two lengths and two byte strings

fn encode(change: Change, out: &mut Vec<u8>) {
    let (kind, table, first, second) = match change {
        Change::Put { table, key, value } => (0, table, key, value),
        Change::Delete { table, key } => (1, table, key, &[][..]),
        Change::DeleteRange { table, begin, end } => (2, table, begin, end.unwrap_or(&[])),
    };
    for number in [kind, table, first.len(), second.len()] {
        out.extend((number as u32).to_le_bytes());
    }
    out.extend(first);
    out.extend(second);
}

fn decode<'a>(record: &mut &'a [u8]) -> Option<Change<'a>> {
    let mut take = |count| {
        let (taken, rest) = record.split_at(count);
        *record = rest;
        taken
    };
    let head: Vec<usize> = take(16).chunks(4).map(|n| u32::from_le_bytes([n[0], n[1], n[2], n[3]]) as usize).collect();
    let (table, first, second) = (head[1], take(head[2]), take(head[3]));
    Some(match head[0] {
        0 => Change::Put { table, key: first, value: second },
        1 => Change::Delete { table, key: first },
        2 => Change::DeleteRange { table, begin: first, end: Some(second).filter(|end| !end.is_empty()) },
        _ => return None,
    })
}

fn append_all(tables: &Tables, journal: &mut Journal) -> Result<()> {
    for (table, pairs) in tables.tables.iter().enumerate() {
        for (key, value) in pairs.iter() {
            let mut record = Vec::new();
            encode(Change::Put { table, key, value }, &mut record);
            journal.append(&record)?;
        }
    }
    Ok(())
}

// ---- the plugin

impl Plugin for Store {
    fn start(_host: Host, options: &Options) -> Result<Store> {
        let mut now = Tables::default();
        let journal = Journal::open(options.text("dir"), |mut record| {
            while !record.is_empty() {
                now.apply(decode(&mut record).expect("another plugin wrote this journal"));
            }
        })?;
        Ok(Store { disk_bytes: journal.bytes().into(), journal: Mutex::new(journal), now: Mutex::new(now) })
    }
}

impl KvStore for Store {
    type View = Tables;
    const CAN_RECLAIM: bool = true;
    const CAN_CHECKPOINT: bool = true;

    fn write(&self, changes: Changes) -> Result<()> {
        let mut record = Vec::new();
        changes.clone().for_each(|change| encode(change, &mut record));
        let mut journal = self.journal.lock().unwrap();
        journal.append(&record)?;
        self.disk_bytes.store(journal.bytes(), Relaxed);
        let mut now = self.now.lock().unwrap();
        changes.for_each(|change| now.apply(change));
        Ok(())
    }
    fn sync(&self) -> Result<()> {
        let live_bytes = self.now.lock().unwrap().bytes;
        if self.disk_bytes.load(Relaxed) >= 2 * live_bytes + WASTE_BYTES_MAX {
            self.reclaim()?;
        }
        self.journal.lock().unwrap().sync()
    }
    /// Writes wait meanwhile. An engine for large stores should reclaim in steps.
    fn reclaim(&self) -> Result<()> {
        let mut journal = self.journal.lock().unwrap();
        let now = self.view()?;
        let rewritten = journal.rewrite(|next| append_all(&now, next));
        self.disk_bytes.store(journal.bytes(), Relaxed);
        rewritten
    }
    fn checkpoint(&self, directory: &Path) -> Result<()> {
        let mut copy = Journal::open(directory, |_| ())?;
        append_all(&self.view()?, &mut copy)?;
        copy.sync()
    }
    fn view(&self) -> Result<Tables> {
        Ok(self.now.lock().unwrap().clone())
    }
    fn stats(&self) -> Result<Stats> {
        Ok(Stats { disk_bytes: self.disk_bytes.load(Relaxed), live_bytes: self.now.lock().unwrap().bytes })
    }
}

impl View for Tables {
    fn get(&self, table: usize, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>> {
        Ok(self.tables[table].get(key).map(|value| Cow::Borrowed(&value[..])))
    }
    fn range(&self, table: usize, begin: &[u8], end: Option<&[u8]>, descending: bool) -> Result<Pairs<'_>> {
        let pairs = pairs(&self.tables[table], begin, end)
            .map(|(key, value)| Ok((Cow::Borrowed(&key[..]), Cow::Borrowed(&value[..]))));
        Ok(if descending { Box::new(pairs.rev()) } else { Box::new(pairs) })
    }
}

keyway::plugin! {
    Store,
    id: "@NAME@",
    stability: "alpha",
    provides: [kv_store],
    needs: [],
    options: {
        /// Directory of the store. It is created if missing.
        dir: "path",
    }
}
