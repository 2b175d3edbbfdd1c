// SPDX-License-Identifier: Apache-2.0
//! @NAME@: a member's Raft log. The kernel truncates the log regularly, so all entries fit in memory. Every
//! change is appended to a journal on disk and fsynced. `keyway::log_store` defines each function and its
//! thread.
use keyway::journal::Journal;
use keyway::log_store::{Bounds, Entries, Entry, HardState, LogStore};
use keyway::{Code, Error, Host, Options, Plugin, Result};
use std::collections::VecDeque;
use std::sync::{Mutex, RwLock};

const WASTE_BYTES_MAX: u64 = 64 << 20;
const ENTRY_HEAD_BYTES: u64 = 32;

/// The change that one call makes. The journal stores it, followed by `entries`.
#[derive(Clone)]
struct Change {
    hard_state: HardState,
    first: u64, // Entries below this index are dropped.
    base_term: u64,
    last_kept: u64, // Entries above this index are dropped.
    entries: Vec<Entry>,
}

#[derive(Default)]
struct State {
    hard_state: HardState,
    first: u64,
    base_term: u64,
    entries: VecDeque<Entry>, // Starts at index `first`.
    bytes: u64,
}

struct Log {
    journal: Mutex<Journal>,
    state: RwLock<State>, // Only the [log] thread writes this.
}

fn bytes_of(entry: &Entry) -> u64 {
    ENTRY_HEAD_BYTES + entry.data.len() as u64
}

impl State {
    fn last(&self) -> u64 {
        self.first + self.entries.len() as u64 - 1
    }
    /// Returns a change that has no effect yet.
    fn change(&self) -> Change {
        let State { hard_state, first, base_term, .. } = *self;
        Change { hard_state, first, base_term, last_kept: self.last(), entries: Vec::new() }
    }
    fn apply(&mut self, change: Change) {
        while !self.entries.is_empty() && self.last() > change.last_kept {
            self.bytes -= self.entries.pop_back().map_or(0, |entry| bytes_of(&entry));
        }
        while self.first < change.first && !self.entries.is_empty() {
            self.bytes -= self.entries.pop_front().map_or(0, |entry| bytes_of(&entry));
            self.first += 1;
        }
        self.hard_state = change.hard_state;
        self.first = change.first;
        self.base_term = change.base_term;
        self.bytes += change.entries.iter().map(bytes_of).sum::<u64>();
        self.entries.extend(change.entries);
    }
}

fn encode(change: &Change) -> Vec<u8> {
    let HardState { term, vote, commit } = change.hard_state;
    let mut out = Vec::new();
    for number in [term, vote, commit, change.first, change.base_term, change.last_kept] {
        out.extend(number.to_le_bytes());
    }
    for entry in &change.entries {
        let words = entry.kind as u64 | (entry.crc32c as u64) << 32;
        for number in [entry.index, entry.term, words, entry.data.len() as u64] {
            out.extend(number.to_le_bytes());
        }
        out.extend(&*entry.data);
    }
    out
}

fn decode(mut record: &[u8]) -> Change {
    fn take(record: &mut &[u8]) -> u64 {
        let (number, rest) = record.split_at(8);
        *record = rest;
        u64::from_le_bytes(number.try_into().unwrap())
    }
    let from = &mut record;
    let hard_state = HardState { term: take(from), vote: take(from), commit: take(from) };
    let (first, base_term, last_kept) = (take(from), take(from), take(from));
    let mut entries = Vec::new();
    while !from.is_empty() {
        let (index, term, words, length) = (take(from), take(from), take(from), take(from));
        let (data, rest) = from.split_at(length as usize);
        entries.push(Entry { index, term, kind: words as u32, crc32c: (words >> 32) as u32, data: data.into() });
        *from = rest;
    }
    Change { hard_state, first, base_term, last_kept, entries }
}

impl Log {
    /// The change is durable on return. The kernel batches the entries that arrive in the meantime.
    fn keep(&self, change: Change) -> Result<()> {
        let mut journal = self.journal.lock().unwrap();
        journal.append(&encode(&change))?;
        journal.sync()?;
        self.state.write().unwrap().apply(change);
        let state = self.state.read().unwrap();
        if journal.bytes() < 2 * state.bytes + WASTE_BYTES_MAX {
            return Ok(());
        }
        journal.rewrite(|next| {
            next.append(&encode(&Change { last_kept: state.first - 1, ..state.change() }))?;
            for entry in &state.entries {
                let change = Change { last_kept: entry.index - 1, entries: vec![entry.clone()], ..state.change() };
                next.append(&encode(&change))?;
            }
            Ok(())
        })
    }
    fn change(&self) -> Change {
        self.state.read().unwrap().change()
    }
}

impl Plugin for Log {
    fn start(_host: Host, options: &Options) -> Result<Log> {
        let mut state = State { first: 1, ..State::default() };
        let journal = Journal::open(options.text("dir"), |record| state.apply(decode(record)))?;
        Ok(Log { journal: Mutex::new(journal), state: RwLock::new(state) })
    }
}

impl LogStore for Log {
    fn recover(&self) -> Result<(HardState, Bounds)> {
        let state = self.state.read().unwrap();
        Ok((state.hard_state, Bounds { first: state.first, last: state.last(), base_term: state.base_term }))
    }
    fn append(&self, entries: Entries, hard_state: Option<HardState>) -> Result<()> {
        let mut change = self.change();
        change.entries = entries.collect();
        change.last_kept = change.entries.first().map_or(change.last_kept, |entry| entry.index - 1);
        change.hard_state = hard_state.unwrap_or(change.hard_state);
        self.keep(change)
    }
    fn read(&self, begin: u64, end: u64, bytes_max: u64) -> Result<Vec<Entry>> {
        let state = self.state.read().unwrap();
        if begin < state.first || begin > state.last() {
            return Err(Error::new(Code::OutOfRange, format!("the log has no entry {begin}")));
        }
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            bytes += entry.data.len() as u64;
            entry.index == begin || (entry.index < end && bytes <= bytes_max)
        };
        Ok(state.entries.iter().skip((begin - state.first) as usize).take_while(fits).cloned().collect())
    }
    fn truncate_prefix(&self, first_kept: u64) -> Result<()> {
        let mut change = self.change();
        if first_kept <= change.first {
            return Ok(());
        }
        let last_dropped = (first_kept - 1 - change.first) as usize;
        change.base_term = self.state.read().unwrap().entries[last_dropped].term;
        change.first = first_kept;
        self.keep(change)
    }
    fn reset(&self, base_index: u64, base_term: u64) -> Result<()> {
        let hard_state = self.change().hard_state;
        // Keeping entries up to index 0 drops all of them.
        self.keep(Change { hard_state, first: base_index + 1, base_term, last_kept: 0, entries: Vec::new() })
    }
}

keyway::plugin! {
    Log,
    id: "@NAME@",
    stability: "alpha",
    provides: [log_store],
    needs: [],
    options: {
        /// Directory of the log. It is created if missing.
        dir: "path",
    }
}
