// SPDX-License-Identifier: Apache-2.0
//! The durable log of a member. It is the consecutive run of entries from `first` to `last`, and empty when
//! `first == last + 1`. What a member has acknowledged must be there after a loss of power: the cluster counts on it.
use crate::error::guard;
use crate::plugin::running;
use crate::sys::*;
use crate::{array, bytes, Completion, Plugin, Result};
use std::ffi::c_void;
use std::marker::PhantomData;
use std::sync::Arc;

#[doc(hidden)]
pub const ID: &str = KW_LOG_STORE;

/// The log of a member.
pub trait LogStore: Plugin {
    /// `[control]` Once, before all others: what was durable. A new log has the hard state 0 and the bounds {1, 0,
    /// 0}. What was never acknowledged may be dropped if it is torn; other damage is `DataLoss`.
    fn recover(&self) -> Result<(HardState, Bounds)>;
    /// `[log]` Drops stored entries from the index of the first of `entries` on, appends these (consecutive, maybe
    /// none), and keeps `hard_state`. Returns when all of it is durable. After an error the node stops.
    fn append(&self, entries: Entries<'_>, hard_state: Option<HardState>) -> Result<()>;
    /// `[read]` While others append: entries from `begin` on and before `end`. At least one, then no more than fit
    /// `bytes_max` of data. `OutOfRange`: `begin` is not in the log.
    fn read(&self, begin: u64, end: u64, bytes_max: u64) -> Result<Vec<Entry>>;
    /// `[log]` Entries below `first_kept` may be dropped.
    fn truncate_prefix(&self, first_kept: u64) -> Result<()>;
    /// `[log]` Drops all entries: the log is empty and begins behind `base_index`. The hard state stays.
    fn reset(&self, base_index: u64, base_term: u64) -> Result<()>;
}

/// One entry. Clones share the data.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Entry {
    pub index: u64,
    pub term: u64,
    /// To be kept, and of no meaning here, as the next one.
    pub kind: u32,
    pub crc32c: u32,
    pub data: Arc<[u8]>,
}

/// What a member must not forget.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct HardState {
    pub term: u64,
    pub vote: u64,
    pub commit: u64,
}

/// Where the log begins and ends; `base_term` is the term of the entry before `first`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Bounds {
    pub first: u64,
    pub last: u64,
    pub base_term: u64,
}

/// New entries, in order.
pub struct Entries<'a>(std::slice::Iter<'a, kw_log_entry>);

impl Iterator for Entries<'_> {
    type Item = Entry;
    fn next(&mut self) -> Option<Entry> {
        let entry = self.0.next()?;
        // SAFETY: the host's data lives until the call has ended.
        let data = unsafe { bytes(entry.data) }.into();
        Some(Entry { index: entry.index, term: entry.term, kind: entry.kind, crc32c: entry.crc32c, data })
    }
}

/// What read() gives, until it is released.
#[repr(C)]
struct Batch {
    raw: kw_log_batch, // First.
    entries: Vec<kw_log_entry>,
    _held: Vec<Entry>,
}

impl Batch {
    fn give(held: Vec<Entry>) -> *mut kw_log_batch {
        let raw = |entry: &Entry| kw_log_entry {
            index: entry.index,
            term: entry.term,
            kind: entry.kind,
            crc32c: entry.crc32c,
            data: crate::slice(&entry.data),
        };
        let mut batch =
            Box::new(Batch { raw: kw_log_batch::ZERO, entries: held.iter().map(raw).collect(), _held: held });
        batch.raw = kw_log_batch {
            size: std::mem::size_of::<kw_log_batch>() as u32,
            entries: batch.entries.as_ptr(),
            entry_count: batch.entries.len(),
            release: Some(Self::release),
            ..kw_log_batch::ZERO
        };
        Box::into_raw(batch).cast()
    }
    unsafe extern "C" fn release(batch: *mut kw_log_batch) {
        // SAFETY: made by give(); called once.
        drop(unsafe { Box::from_raw(batch.cast::<Batch>()) });
    }
}

struct Thunks<P>(PhantomData<P>);

impl<P: LogStore> Thunks<P> {
    const TABLE: &'static kw_log_store = &kw_log_store {
        size: std::mem::size_of::<kw_log_store>() as u32,
        recover: Some(Self::recover),
        append: Some(Self::append),
        read: Some(Self::read),
        truncate_prefix: Some(Self::truncate_prefix),
        reset: Some(Self::reset),
        ..kw_log_store::ZERO
    };

    /// Runs it, and gives its outcome to the completion, which takes the text of an error.
    unsafe fn end(plugin: *mut kw_plugin, completion: *mut kw_completion, body: impl FnOnce(&P) -> Result<()>) -> i32 {
        // SAFETY: the host's plugin.
        Completion::new(completion).end(crate::error::catch(|| body(unsafe { running::<P>(plugin)? })));
        KW_PENDING
    }

    unsafe extern "C" fn recover(
        plugin: *mut kw_plugin,
        hard_state: *mut kw_hard_state,
        bounds: *mut kw_log_bounds,
        error: *mut kw_error,
    ) -> i32 {
        // SAFETY: the host's arguments live during the call; this holds for all functions here.
        unsafe {
            guard(error, || {
                let (state, found) = running::<P>(plugin)?.recover()?;
                *hard_state = kw_hard_state { term: state.term, vote: state.vote, commit: state.commit };
                *bounds = kw_log_bounds { first: found.first, last: found.last, base_term: found.base_term };
                Ok(())
            })
        }
    }
    unsafe extern "C" fn append(
        plugin: *mut kw_plugin,
        entries: *const kw_log_entry,
        entry_count: usize,
        hard_state: *const kw_hard_state,
        completion: *mut kw_completion,
    ) -> i32 {
        // SAFETY: as above.
        unsafe {
            let raw = hard_state.as_ref();
            let state = raw.map(|raw| HardState { term: raw.term, vote: raw.vote, commit: raw.commit });
            Self::end(plugin, completion, |log| log.append(Entries(array(entries, entry_count).iter()), state))
        }
    }
    unsafe extern "C" fn read(
        plugin: *mut kw_plugin,
        begin: u64,
        end: u64,
        bytes_max: u64,
        out: *mut *mut kw_log_batch,
        error: *mut kw_error,
    ) -> i32 {
        // SAFETY: as above.
        unsafe {
            guard(error, || {
                *out = Batch::give(running::<P>(plugin)?.read(begin, end, bytes_max)?);
                Ok(())
            })
        }
    }
    unsafe extern "C" fn truncate_prefix(
        plugin: *mut kw_plugin,
        first_kept: u64,
        completion: *mut kw_completion,
    ) -> i32 {
        // SAFETY: as above.
        unsafe { Self::end(plugin, completion, |log| log.truncate_prefix(first_kept)) }
    }
    unsafe extern "C" fn reset(
        plugin: *mut kw_plugin,
        base_index: u64,
        base_term: u64,
        completion: *mut kw_completion,
    ) -> i32 {
        // SAFETY: as above.
        unsafe { Self::end(plugin, completion, |log| log.reset(base_index, base_term)) }
    }
}

#[doc(hidden)]
pub fn table<P: LogStore>() -> *const c_void {
    (Thunks::<P>::TABLE as *const kw_log_store).cast()
}
