// SPDX-License-Identifier: Apache-2.0
//! Plugins that wrap a storage engine or a log (`keyway/inner.h`). A wrapper lists `inner` in `needs`, opens an
//! [`InnerStore`] or an [`InnerLog`] in `Plugin::start`, and returns it from `Plugin::wrapped`. It implements the usual
//! trait, and calls each function of the inner plugin from its own function of the same name.
//!
//! The node then sees the inner plugin's limits and volatility. The functions that the traits lack (`reclaim`,
//! `salvage`, `rebuild`, `keep` and `recall`) go directly to the inner plugin.
use crate::host::needs;
use crate::kv_store::{Change, Pair, Pairs, Stats, View};
use crate::log_store::{Bounds, Entry, HardState};
use crate::plugin::wrapped;
use crate::sys::*;
use crate::{array, bytes, slice, Code, Error, Host, Result};
use std::borrow::Cow;
use std::collections::VecDeque;
use std::ffi::{c_void, CStr, CString};
use std::mem::size_of;
use std::ptr::{null, null_mut};
use std::sync::{Arc, Condvar, Mutex, PoisonError};

const CHECKED: &str = "the host has checked the mandatory functions";

/// The master keys of `[encryption]` (`keyway/keys.h`).
pub struct MasterKeys {
    /// The first key is the current one. The others only open older data.
    pub keys: Vec<[u8; KW_KEY_BYTES as usize]>,
    /// `KW_KEYS_DECRYPT` and `KW_KEYS_KEEP_FORM`.
    pub flags: u32,
}

impl MasterKeys {
    /// Returns `None` unless `keys` is in `needs` and the host grants the service.
    pub fn of(host: Host) -> Option<MasterKeys> {
        // SAFETY: the type is that of the service, and each key has KW_KEY_BYTES.
        unsafe {
            let get = (*host.raw()).get?;
            let table = get(host.raw(), KW_KEYS.as_ptr().cast()).cast::<kw_keys>().as_ref()?;
            let keys = array(table.keys, table.key_count).iter().filter_map(|key| bytes(*key).try_into().ok());
            Some(MasterKeys { keys: keys.collect(), flags: table.flags })
        }
    }
}

/// A running instance of the inner plugin. It is closed when it is dropped.
pub struct Inner {
    service: &'static kw_inner,
    plugin: *mut kw_plugin,
    store: kw_kv_store,
    log: kw_log_store,
}
// SAFETY: the traits state on which thread each function runs, and a wrapper calls the inner function from there.
unsafe impl Send for Inner {}
unsafe impl Sync for Inner {}

fn call(function: impl FnOnce(*mut kw_error) -> i32) -> Result<()> {
    let mut error = kw_error { size: size_of::<kw_error>() as u32, ..kw_error::ZERO };
    match function(&mut error) {
        KW_OK => Ok(()),
        // SAFETY: the error is a local variable.
        code => Err(unsafe { Error::read(code, &error) }),
    }
}

/// Runs an asynchronous call to its end.
fn wait_for(function: impl FnOnce(*mut kw_completion) -> i32) -> Result<()> {
    type Outcome = (Mutex<Option<Result<()>>>, Condvar);
    unsafe extern "C" fn done(completion: *mut kw_completion, code: i32, error: *const kw_error) {
        // SAFETY: `ctx` owns one reference, which keeps the outcome alive after the waiter has left.
        let (outcome, result) = unsafe {
            let outcome = Arc::from_raw((*completion).ctx as *const Outcome);
            (outcome, if code == KW_OK { Ok(()) } else { Err(Error::read(code, error)) })
        };
        *outcome.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(result);
        outcome.1.notify_one();
    }
    let outcome: Arc<Outcome> = Arc::default();
    let ctx = Arc::into_raw(outcome.clone()) as *mut c_void;
    let mut completion = kw_completion { done: Some(done), ctx, ..kw_completion::ZERO };
    let code = function(&mut completion);
    if code != KW_PENDING {
        // SAFETY: the callee never completes a call for which it has returned a final code.
        unsafe { done(&mut completion, code, null()) };
    }
    let result = outcome.0.lock().unwrap_or_else(PoisonError::into_inner);
    let mut result = outcome.1.wait_while(result, |result| result.is_none()).unwrap_or_else(PoisonError::into_inner);
    result.take().expect("the wait ends with a result")
}

impl Inner {
    fn open(host: Host, interface_id: &str, dir: Option<&str>) -> Result<Arc<Inner>> {
        let dir = dir.map(CString::new).transpose().map_err(|_| Error::new(Code::InvalidArgument, "dir has a NUL"))?;
        // SAFETY: the type is that of the service. A table starts with its size, and the rest of the copy stays zero.
        unsafe {
            let service: &kw_inner = host.service(needs::inner);
            if CStr::from_ptr(service.interface_id).to_bytes_with_nul() != interface_id.as_bytes() {
                return Err(Error::new(Code::FailedPrecondition, "the inner plugin has another interface"));
            }
            let (open, mut plugin) = (service.open.expect(CHECKED), null_mut());
            call(|error| open(service, dir.as_ref().map_or(null(), |dir| dir.as_ptr()), &mut plugin, error))?;
            let mut inner = Inner { service, plugin, store: kw_kv_store::ZERO, log: kw_log_store::ZERO };
            let table = (*plugin).get.expect(CHECKED)(plugin, service.interface_id);
            let (copy, room): (*mut u8, usize) = match interface_id {
                KW_KV_STORE => ((&mut inner.store as *mut kw_kv_store).cast(), size_of::<kw_kv_store>()),
                _ => ((&mut inner.log as *mut kw_log_store).cast(), size_of::<kw_log_store>()),
            };
            copy.copy_from_nonoverlapping(table.cast(), room.min(*table.cast::<u32>() as usize));
            Ok(Arc::new(inner))
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        // SAFETY: the host closes all views before it stops the wrapper, so the last reference ends on its thread.
        unsafe { self.service.close.expect(CHECKED)(self.service, self.plugin) }
    }
}

/// The table of a running wrapper.
pub(crate) enum OuterTable {
    Store(kw_kv_store),
    Log(kw_log_store),
}

macro_rules! forward {
    ($table:ident.$function:ident($($argument:ident: $type:ty),*)) => {{
        unsafe extern "C" fn thunk(plugin: *mut kw_plugin, $($argument: $type),*) -> i32 {
            // SAFETY: the host's arguments are passed on, and the table has this function only if the inner one does.
            unsafe {
                let inner = wrapped(plugin);
                inner.$table.$function.map_or(KW_UNIMPLEMENTED, |function| function(inner.plugin, $($argument),*))
            }
        }
        thunk
    }};
}

impl OuterTable {
    /// Completes the table that `plugin!` has made for the interface with what `inner` offers.
    pub(crate) unsafe fn new(inner: &Inner, table_of: fn(&[u8]) -> *const c_void) -> Option<OuterTable> {
        if inner.store.size != 0 {
            // SAFETY: the type is that of the interface.
            let mut table = *unsafe { table_of(KW_KV_STORE.as_bytes()).cast::<kw_kv_store>().as_ref() }?;
            table.caps |= inner.store.caps & (KW_KV_CAP_VOLATILE | KW_KV_CAP_RECLAIM | KW_KV_CAP_NO_CHECKSUMS);
            table.key_bytes_max = table.key_bytes_max.min(inner.store.key_bytes_max);
            table.value_bytes_max = table.value_bytes_max.min(inner.store.value_bytes_max);
            table.reclaim = table.reclaim.or(Some(forward!(store.reclaim(completion: *mut kw_completion))));
            return Some(OuterTable::Store(table));
        }
        // SAFETY: as above.
        let mut table = *unsafe { table_of(KW_LOG_STORE.as_bytes()).cast::<kw_log_store>().as_ref() }?;
        if inner.log.salvage.is_some() && inner.log.rebuild.is_some() {
            table.salvage =
                Some(forward!(log.salvage(index: u64, term: u64, out: *mut kw_log_salvage, error: *mut kw_error)));
            table.rebuild = Some(forward!(log.rebuild(error: *mut kw_error)));
        }
        if inner.log.keep.is_some() && inner.log.recall.is_some() {
            table.keep = Some(forward!(log.keep(kept: kw_slice, error: *mut kw_error)));
            table.recall = Some(forward!(log.recall(writer: *mut kw_writer, error: *mut kw_error)));
        }
        Some(OuterTable::Log(table))
    }

    pub(crate) fn find(&self, interface_id: &[u8]) -> Option<*const c_void> {
        match self {
            Self::Store(table) if interface_id == KW_KV_STORE.as_bytes() => Some((table as *const kw_kv_store).cast()),
            Self::Log(table) if interface_id == KW_LOG_STORE.as_bytes() => Some((table as *const kw_log_store).cast()),
            _ => None,
        }
    }
}

/// The storage engine that a wrapper wraps. Its functions are those of [`KvStore`](crate::kv_store::KvStore).
pub struct InnerStore(Arc<Inner>);

impl AsRef<Inner> for InnerStore {
    fn as_ref(&self) -> &Inner {
        &self.0
    }
}

// SAFETY: in all functions below, the arguments live during the call, and results are copied before the next call.
impl InnerStore {
    /// `[control]` Starts the engine, in `dir` or else in the stack's directory.
    pub fn open(host: Host, dir: Option<&str>) -> Result<InnerStore> {
        Inner::open(host, KW_KV_STORE, dir).map(InnerStore)
    }

    /// `[store]` Applies all changes in order, or none.
    pub fn write<'a>(&self, changes: impl IntoIterator<Item = Change<'a>>) -> Result<()> {
        let op = |kind, table, key, value| kw_kv_op { kind, table: table as u32, key: slice(key), value: slice(value) };
        let ops: Vec<kw_kv_op> = changes
            .into_iter()
            .map(|change| match change {
                Change::Put { table, key, value } => op(KW_KV_PUT, table, key, value),
                Change::Delete { table, key } => op(KW_KV_DELETE, table, key, &[]),
                Change::DeleteRange { table, begin, end } => op(KW_KV_DELETE_RANGE, table, begin, end.unwrap_or(&[])),
            })
            .collect();
        call(|error| unsafe { self.0.store.write.expect(CHECKED)(self.0.plugin, ops.as_ptr(), ops.len(), error) })
    }

    /// `[store]` Makes all earlier writes durable.
    pub fn sync(&self) -> Result<()> {
        call(|error| unsafe { self.0.store.sync.expect(CHECKED)(self.0.plugin, error) })
    }

    /// `[read]` Opens a snapshot.
    pub fn view(&self) -> Result<InnerView> {
        let mut view = null_mut();
        call(|error| unsafe { self.0.store.view_open.expect(CHECKED)(self.0.plugin, &mut view, error) })?;
        Ok(InnerView { inner: self.0.clone(), view: Mutex::new(view) })
    }

    /// `[any]` Returns the size of the store.
    pub fn stats(&self) -> Result<Stats> {
        let mut stats = kw_kv_stats { size: size_of::<kw_kv_stats>() as u32, ..kw_kv_stats::ZERO };
        call(|error| unsafe { self.0.store.stats.expect(CHECKED)(self.0.plugin, &mut stats, error) })?;
        Ok(Stats { disk_bytes: stats.disk_bytes, live_bytes: stats.live_bytes })
    }
}

/// A snapshot of the inner engine. Its results are copies.
pub struct InnerView {
    inner: Arc<Inner>,
    view: Mutex<*mut kw_kv_view>, // The lock also covers the view's cursors.
}
// SAFETY: the mutex lets one thread at a time use the view.
unsafe impl Send for InnerView {}
unsafe impl Sync for InnerView {}

impl InnerView {
    fn with<T>(&self, body: impl FnOnce(&kw_kv_store, *mut kw_plugin, *mut kw_kv_view) -> T) -> T {
        let view = self.view.lock().unwrap_or_else(PoisonError::into_inner);
        body(&self.inner.store, self.inner.plugin, *view)
    }
}

impl View for InnerView {
    fn get(&self, table: usize, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>> {
        self.with(|store, plugin, view| unsafe {
            let mut value = kw_slice::ZERO;
            call(|error| store.get.expect(CHECKED)(plugin, view, table as u32, &slice(key), 1, &mut value, error))?;
            Ok((!value.ptr.is_null()).then(|| Cow::Owned(bytes(value).to_vec())))
        })
    }

    fn range(&self, table: usize, begin: &[u8], end: Option<&[u8]>, descending: bool) -> Result<Pairs<'_>> {
        let (begin, end, mut cursor) = (slice(begin), slice(end.unwrap_or(&[])), null_mut());
        self.with(|store, plugin, view| {
            let open = store.cursor_open.expect(CHECKED);
            call(|error| unsafe { open(plugin, view, table as u32, begin, end, descending as u32, &mut cursor, error) })
        })?;
        Ok(Box::new(InnerCursor { view: self, cursor, fetched: VecDeque::new(), capacity: 1 }))
    }
}

impl Drop for InnerView {
    fn drop(&mut self) {
        self.with(|store, plugin, view| unsafe { store.view_close.expect(CHECKED)(plugin, view) })
    }
}

struct InnerCursor<'a> {
    view: &'a InnerView,
    cursor: *mut kw_kv_cursor,
    fetched: VecDeque<Pair<'static>>,
    capacity: usize, // It grows, so that a short scan does not read far ahead.
}
// SAFETY: the cursor is used only under the lock of its view.
unsafe impl Send for InnerCursor<'_> {}

impl<'a> Iterator for InnerCursor<'a> {
    type Item = Result<Pair<'a>>;
    fn next(&mut self) -> Option<Self::Item> {
        const CAPACITY_MAX: usize = 16;
        if self.fetched.is_empty() {
            let fetched = self.view.with(|store, plugin, _| unsafe {
                let (mut pairs, mut count) = ([kw_kv_pair::ZERO; CAPACITY_MAX], 0);
                let next = store.cursor_next.expect(CHECKED);
                call(|error| next(plugin, self.cursor, pairs.as_mut_ptr(), self.capacity, &mut count, error))?;
                let copy = |part| Cow::Owned(bytes(part).to_vec());
                self.fetched.extend(pairs[..count].iter().map(|pair| (copy(pair.key), copy(pair.value))));
                Ok(())
            });
            if let Err(error) = fetched {
                return Some(Err(error));
            }
            self.capacity = CAPACITY_MAX.min(2 * self.capacity);
        }
        self.fetched.pop_front().map(Ok)
    }
}

impl Drop for InnerCursor<'_> {
    fn drop(&mut self) {
        self.view.with(|store, plugin, _| unsafe { store.cursor_close.expect(CHECKED)(plugin, self.cursor) })
    }
}

/// The log that a wrapper wraps. Its functions are those of [`LogStore`](crate::log_store::LogStore).
pub struct InnerLog(Arc<Inner>);

impl AsRef<Inner> for InnerLog {
    fn as_ref(&self) -> &Inner {
        &self.0
    }
}

// SAFETY: in all functions below, the arguments live until the call has completed.
impl InnerLog {
    /// `[control]` Starts the log, in `dir` or else in the stack's directory.
    pub fn open(host: Host, dir: Option<&str>) -> Result<InnerLog> {
        Inner::open(host, KW_LOG_STORE, dir).map(InnerLog)
    }

    /// `[control]` Returns what is durable. It must be the first call.
    pub fn recover(&self) -> Result<(HardState, Bounds)> {
        let (mut state, mut bounds) = (kw_hard_state::ZERO, kw_log_bounds::ZERO);
        call(|error| unsafe { self.0.log.recover.expect(CHECKED)(self.0.plugin, &mut state, &mut bounds, error) })?;
        let (kw_hard_state { term, vote, commit }, kw_log_bounds { first, last, base_term }) = (state, bounds);
        Ok((HardState { term, vote, commit }, Bounds { first, last, base_term }))
    }

    /// `[log]` Returns when the entries and the hard state are durable. Each `crc32c` must be that of its `data`.
    pub fn append(&self, entries: &[Entry], hard_state: Option<HardState>) -> Result<()> {
        let raw = |&Entry { index, term, kind, crc32c, ref data }: &Entry| kw_log_entry {
            index,
            term,
            kind,
            crc32c,
            data: slice(data),
        };
        let entries: Vec<kw_log_entry> = entries.iter().map(raw).collect();
        let state = hard_state.map(|HardState { term, vote, commit }| kw_hard_state { term, vote, commit });
        let state = state.as_ref().map_or(null(), |state| state as *const kw_hard_state);
        let append = self.0.log.append.expect(CHECKED);
        wait_for(|done| unsafe { append(self.0.plugin, entries.as_ptr(), entries.len(), state, done) })
    }

    /// `[read]` Returns entries from `begin` on and before `end`: at least one, and then at most `bytes_max` of data.
    pub fn read(&self, begin: u64, end: u64, bytes_max: u64) -> Result<Vec<Entry>> {
        let mut batch = null_mut();
        unsafe {
            call(|error| self.0.log.read.expect(CHECKED)(self.0.plugin, begin, end, bytes_max, &mut batch, error))?;
            let copy = |&kw_log_entry { index, term, kind, crc32c, data }: &kw_log_entry| Entry {
                index,
                term,
                kind,
                crc32c,
                data: bytes(data).into(),
            };
            let entries = array((*batch).entries, (*batch).entry_count).iter().map(copy).collect();
            (*batch).release.expect(CHECKED)(batch);
            Ok(entries)
        }
    }

    /// `[log]` Lets the log drop the entries below `first_kept`.
    pub fn truncate_prefix(&self, first_kept: u64) -> Result<()> {
        wait_for(|done| unsafe { self.0.log.truncate_prefix.expect(CHECKED)(self.0.plugin, first_kept, done) })
    }

    /// `[log]` Drops all entries, and keeps the hard state.
    pub fn reset(&self, base_index: u64, base_term: u64) -> Result<()> {
        wait_for(|done| unsafe { self.0.log.reset.expect(CHECKED)(self.0.plugin, base_index, base_term, done) })
    }
}
