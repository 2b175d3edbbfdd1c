// SPDX-License-Identifier: Apache-2.0
//! A storage engine: eight ordered tables, atomic batches, snapshots.
//!
//! The node keeps its log until [`KvStore::sync`] has returned, so a write need not be durable. But after a crash the
//! store must come back as of *some* whole batch at or after the last sync, never with a part of one.
use crate::directory::name_path;
use crate::error::guard;
use crate::plugin::{open_count, running, start_job};
use crate::sys::*;
use crate::{array, bytes, slice, Code, Error, Plugin, Result};
use std::borrow::Cow;
use std::ffi::{c_void, CStr, OsStr};
use std::marker::PhantomData;
use std::os::raw::c_char;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

#[doc(hidden)]
pub const ID: &str = KW_KV_STORE;

/// Tables are numbered from 0; all are there from the start, empty.
pub const TABLE_COUNT: usize = 8;

/// A storage engine.
pub trait KvStore: Plugin {
    /// A snapshot: what all batches up to its making have written, whatever comes later.
    type View: View;

    /// The longest key that it takes: at least 511 bytes.
    const KEY_BYTES_MAX: u32 = 64 << 10;
    /// The longest value: at least 4 MiB.
    const VALUE_BYTES_MAX: u64 = 1 << 30;
    /// Whether nothing outlives the process, whatever `sync` says: the node then fills the store again at each start.
    const IS_VOLATILE: bool = false;
    /// Whether reads verify checksums. Without them, only the kernel's own checksums detect damaged data.
    const HAS_CHECKSUMS: bool = true;
    /// Whether it implements [`KvStore::reclaim`]. Otherwise `keywayctl defrag` fails on a running member.
    const CAN_RECLAIM: bool = false;
    /// Whether it implements [`KvStore::checkpoint`].
    const CAN_CHECKPOINT: bool = false;

    /// `[store]` Makes all changes in order, or none. `ResourceExhausted`: the disk is full; `DataLoss`: it is
    /// damaged.
    fn write(&self, changes: Changes<'_>) -> Result<()>;
    /// `[store]` When it returns, every earlier write survives a loss of power. After an error the node stops.
    fn sync(&self) -> Result<()>;
    /// `[read]` While others write.
    fn view(&self) -> Result<Self::View>;
    /// `[any]` Bytes on disk, and how many of them are in use.
    fn stats(&self) -> Result<Stats>;

    /// Returns unused disk space to the file system. It runs on a thread of its own beside the other functions, and may
    /// block. The plugin is dropped only after it has returned. The node keeps using the store after an error.
    fn reclaim(&self) -> Result<()> {
        Err(Error::new(Code::Unimplemented, "this engine does not implement reclaim"))
    }
    /// Writes a copy that the engine can open into `directory`, which exists and is empty. It runs like `reclaim`.
    fn checkpoint(&self, _directory: &Path) -> Result<()> {
        Err(Error::new(Code::Unimplemented, "this engine does not implement checkpoint"))
    }
}

/// A pair of a key and its value. What a view holds anyway is borrowed (`Cow::Borrowed`), and costs no copy.
pub type Pair<'a> = (Cow<'a, [u8]>, Cow<'a, [u8]>);
/// What [`View::range`] gives.
pub type Pairs<'a> = Box<dyn Iterator<Item = Result<Pair<'a>>> + Send + 'a>;

/// A snapshot; dropped when the node has no use for it any more. `[read]`
pub trait View: Send + Sync + 'static {
    /// The value of a key.
    fn get(&self, table: usize, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>>;
    /// All pairs of the keys from `begin` on and before `end`, in order; without an `end`, to the last. `descending`:
    /// the same ones, from the last to the first.
    fn range(&self, table: usize, begin: &[u8], end: Option<&[u8]>, descending: bool) -> Result<Pairs<'_>>;
}

/// See [`KvStore::stats`].
#[derive(Clone, Copy, Debug, Default)]
#[allow(missing_docs)]
pub struct Stats {
    pub disk_bytes: u64,
    pub live_bytes: u64,
}

/// One change of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Change<'a> {
    /// The value may be empty.
    Put {
        table: usize,
        key: &'a [u8],
        value: &'a [u8],
    },
    Delete {
        table: usize,
        key: &'a [u8],
    },
    /// All keys from `begin` on and before `end`; without an `end`, to the last.
    DeleteRange {
        table: usize,
        begin: &'a [u8],
        end: Option<&'a [u8]>,
    },
}

/// The changes of a batch, in order. It can be cloned to go through them twice.
#[derive(Clone)]
pub struct Changes<'a>(std::slice::Iter<'a, kw_kv_op>);

impl<'a> Iterator for Changes<'a> {
    type Item = Change<'a>;
    fn next(&mut self) -> Option<Change<'a>> {
        let op = self.0.next()?;
        let table = op.table as usize;
        // SAFETY: the host's slices live during the call, as 'a says.
        let (key, value) = unsafe { (bytes(op.key), bytes(op.value)) };
        Some(match op.kind {
            KW_KV_PUT => Change::Put { table, key, value },
            KW_KV_DELETE => Change::Delete { table, key },
            KW_KV_DELETE_RANGE => Change::DeleteRange { table, begin: key, end: end_of(value) },
            kind => panic!("unknown kind of change {kind}"),
        })
    }
}

fn end_of(bytes: &[u8]) -> Option<&[u8]> {
    (!bytes.is_empty()).then_some(bytes)
}

/// What the host knows as a `kw_kv_view`.
struct OpenView<V> {
    view: V,
    copies: Vec<Vec<u8>>, // Values of the last get() that the view does not hold.
}

/// What the host knows as a `kw_kv_cursor`. It borrows from its view, which the host closes later.
struct OpenCursor {
    pairs: std::iter::Fuse<Pairs<'static>>,
    given: Vec<Pair<'static>>, // By the last call.
}

/// What a cursor gives at a time, at most: it may be copies.
const COPIED_BYTES_MAX: usize = 1 << 20;

struct Thunks<P>(PhantomData<P>);

impl<P: KvStore> Thunks<P> {
    const TABLE: &'static kw_kv_store = &kw_kv_store {
        size: std::mem::size_of::<kw_kv_store>() as u32,
        caps: (P::IS_VOLATILE as u32 * KW_KV_CAP_VOLATILE)
            | (!P::HAS_CHECKSUMS as u32 * KW_KV_CAP_NO_CHECKSUMS)
            | (P::CAN_RECLAIM as u32 * KW_KV_CAP_RECLAIM)
            | (P::CAN_CHECKPOINT as u32 * KW_KV_CAP_CHECKPOINT),
        key_bytes_max: P::KEY_BYTES_MAX,
        value_bytes_max: P::VALUE_BYTES_MAX,
        write: Some(Self::write),
        sync: Some(Self::sync),
        view_open: Some(Self::view_open),
        view_close: Some(Self::view_close),
        get: Some(Self::get),
        cursor_open: Some(Self::cursor_open),
        cursor_next: Some(Self::cursor_next),
        cursor_close: Some(Self::cursor_close),
        stats: Some(Self::stats),
        checkpoint: if P::CAN_CHECKPOINT { Some(Self::checkpoint) } else { None },
        reclaim: if P::CAN_RECLAIM { Some(Self::reclaim) } else { None },
        ..kw_kv_store::ZERO
    };

    unsafe extern "C" fn write(
        plugin: *mut kw_plugin,
        ops: *const kw_kv_op,
        op_count: usize,
        error: *mut kw_error,
    ) -> i32 {
        // SAFETY: the host's arguments live during the call; this holds for all functions here.
        unsafe { guard(error, || running::<P>(plugin)?.write(Changes(array(ops, op_count).iter()))) }
    }
    unsafe extern "C" fn sync(plugin: *mut kw_plugin, error: *mut kw_error) -> i32 {
        // SAFETY: as above.
        unsafe { guard(error, || running::<P>(plugin)?.sync()) }
    }
    unsafe extern "C" fn view_open(plugin: *mut kw_plugin, out: *mut *mut kw_kv_view, error: *mut kw_error) -> i32 {
        // SAFETY: as above.
        unsafe {
            guard(error, || {
                let open = OpenView { view: running::<P>(plugin)?.view()?, copies: Vec::new() };
                *out = Box::into_raw(Box::new(open)).cast();
                open_count::<P>(plugin).fetch_add(1, Relaxed);
                Ok(())
            })
        }
    }
    unsafe extern "C" fn view_close(plugin: *mut kw_plugin, view: *mut kw_kv_view) {
        // SAFETY: made by view_open(); its cursors are closed.
        unsafe {
            guard(std::ptr::null_mut(), || {
                open_count::<P>(plugin).fetch_sub(1, Relaxed);
                drop(Box::from_raw(view.cast::<OpenView<P::View>>()));
                Ok(())
            });
        }
    }
    unsafe extern "C" fn get(
        _plugin: *mut kw_plugin,
        view: *mut kw_kv_view,
        table: u32,
        keys: *const kw_slice,
        key_count: usize,
        values: *mut kw_slice,
        error: *mut kw_error,
    ) -> i32 {
        // SAFETY: one thread at a time uses a view. What the last get() gave is not used any more.
        unsafe {
            guard(error, || {
                let OpenView { view, copies } = &mut *view.cast::<OpenView<P::View>>();
                copies.clear();
                for (i, key) in array(keys, key_count).iter().enumerate() {
                    *values.add(i) = match view.get(table as usize, bytes(*key))? {
                        None => kw_slice::ZERO,
                        Some(Cow::Borrowed(value)) => slice(value),
                        Some(Cow::Owned(value)) => {
                            let given = slice(&value); // Its bytes stay where they are.
                            copies.push(value);
                            given
                        }
                    };
                }
                Ok(())
            })
        }
    }
    unsafe extern "C" fn cursor_open(
        _plugin: *mut kw_plugin,
        view: *mut kw_kv_view,
        table: u32,
        begin: kw_slice,
        end: kw_slice,
        descending: u32,
        out: *mut *mut kw_kv_cursor,
        error: *mut kw_error,
    ) -> i32 {
        // SAFETY: the view outlives its cursors, so that what they borrow from it may count as 'static.
        unsafe {
            guard(error, || {
                let view: &'static P::View = &(*view.cast::<OpenView<P::View>>()).view;
                let pairs = view.range(table as usize, bytes(begin), end_of(bytes(end)), descending != 0)?;
                *out = Box::into_raw(Box::new(OpenCursor { pairs: pairs.fuse(), given: Vec::new() })).cast();
                Ok(())
            })
        }
    }
    unsafe extern "C" fn cursor_next(
        _plugin: *mut kw_plugin,
        cursor: *mut kw_kv_cursor,
        pairs: *mut kw_kv_pair,
        capacity: usize,
        count: *mut usize,
        error: *mut kw_error,
    ) -> i32 {
        // SAFETY: one thread at a time uses a cursor. What the last call gave is not used any more.
        unsafe {
            guard(error, || {
                let cursor = &mut *cursor.cast::<OpenCursor>();
                cursor.given.clear();
                let mut given_bytes = 0;
                while cursor.given.len() < capacity && given_bytes < COPIED_BYTES_MAX {
                    let (key, value) = match cursor.pairs.next() {
                        None => break,
                        Some(pair) => pair?,
                    };
                    given_bytes += key.len() + value.len();
                    *pairs.add(cursor.given.len()) = kw_kv_pair { key: slice(&key), value: slice(&value) };
                    cursor.given.push((key, value));
                }
                *count = cursor.given.len();
                Ok(())
            })
        }
    }
    unsafe extern "C" fn cursor_close(_plugin: *mut kw_plugin, cursor: *mut kw_kv_cursor) {
        // SAFETY: made by cursor_open().
        unsafe {
            guard(std::ptr::null_mut(), || {
                drop(Box::from_raw(cursor.cast::<OpenCursor>()));
                Ok(())
            });
        }
    }
    unsafe extern "C" fn reclaim(plugin: *mut kw_plugin, completion: *mut kw_completion) -> i32 {
        // SAFETY: the host passes its instance, and keeps the completion until it has fired.
        unsafe { start_job(plugin, completion, <P as KvStore>::reclaim) }
    }
    unsafe extern "C" fn checkpoint(plugin: *mut kw_plugin, dir: *const c_char, completion: *mut kw_completion) -> i32 {
        // SAFETY: as above, and `dir` is a text that lives during the call.
        let directory = Path::new(OsStr::from_bytes(unsafe { CStr::from_ptr(dir) }.to_bytes())).to_owned();
        let job = move |store: &P| {
            if directory.read_dir().map_err(|error| name_path(&directory, error))?.next().is_some() {
                let text = format!("{}: a checkpoint needs an empty directory", directory.display());
                return Err(Error::new(Code::FailedPrecondition, text));
            }
            store.checkpoint(&directory)
        };
        // SAFETY: as above.
        unsafe { start_job(plugin, completion, job) }
    }
    unsafe extern "C" fn stats(plugin: *mut kw_plugin, out: *mut kw_kv_stats, error: *mut kw_error) -> i32 {
        // SAFETY: as above.
        unsafe {
            guard(error, || {
                let stats = running::<P>(plugin)?.stats()?;
                (*out).disk_bytes = stats.disk_bytes;
                (*out).live_bytes = stats.live_bytes;
                (*out).views_open = open_count::<P>(plugin).load(Relaxed);
                Ok(())
            })
        }
    }
}

#[doc(hidden)]
pub fn table<P: KvStore>() -> *const c_void {
    (Thunks::<P>::TABLE as *const kw_kv_store).cast()
}
