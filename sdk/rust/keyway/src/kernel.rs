// SPDX-License-Identifier: Apache-2.0
//! The kernel, for `api` plugins: reads and writes on the replicated state. Requests of other kinds go through
//! [`Kernel::call`], and [`Session`](crate::session::Session) adds logins and watches.
use crate::host::needs;
use crate::sys::*;
use crate::{array, bytes, slice, Code, Error, Host, Result};
use std::ptr::addr_of;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{channel, Sender};
use std::sync::{Arc, Mutex};

/// Answers requests. Its functions wait for the answer: they are for threads of the plugin itself, and not for a call
/// of the host. The plugin calls [`Kernel::end`] when it is dropped.
#[derive(Clone)]
pub struct Kernel(Arc<Asked>);

struct Asked {
    host: Host,
    table: &'static kw_kernel,
    pending: Mutex<Pending>,
}
#[derive(Default)]
struct Pending {
    requests: Vec<*mut kw_request>,
    is_over: bool,
}
// SAFETY: who waits for a request takes it out before it is gone.
unsafe impl Send for Pending {}

impl Pending {
    fn check_running(&self) -> Result<()> {
        if self.is_over {
            return Err(Error::new(Code::Unavailable, "the plugin is stopping"));
        }
        Ok(())
    }
}

/// Who asks: each request says it, since the kernel decides what he may do.
#[derive(Clone, Copy, Debug, Default)]
pub struct Caller<'a> {
    /// The name of a stored user, or None for an anonymous client. The kernel trusts it, even after the user's password
    /// has changed, so use a [`Session`](crate::session::Session) for clients that log in.
    pub user: Option<&'a str>,
    /// Where he is, "10.0.0.7:40312"; for records.
    pub address: &'a str,
}

impl Caller<'_> {
    fn raw(&self) -> kw_caller {
        kw_caller {
            kind: if self.user.is_some() { KW_CALLER_USER } else { KW_CALLER_ANONYMOUS },
            name: slice(self.user.unwrap_or("").as_bytes()),
            address: slice(self.address.as_bytes()),
            ..kw_caller::ZERO
        }
    }
}

/// What to read: one key, or a range of them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Range<'a> {
    /// The key, or the first of them.
    pub key: &'a [u8],
    /// Before this one. Empty: the one key; a single zero byte: to the last.
    pub end: &'a [u8],
    /// As of then; 0: now.
    pub revision: i64,
    /// So many at most; 0: all.
    pub limit: i64,
}

impl Kernel {
    /// Needs `kernel`.
    pub fn new(host: Host) -> Kernel {
        // SAFETY: the type is that of the service.
        let table = unsafe { host.service(needs::kernel) };
        Kernel(Arc::new(Asked { host, table, pending: Mutex::default() }))
    }

    pub(crate) fn host(&self) -> Host {
        self.0.host
    }

    pub(crate) fn table(&self) -> &'static kw_kernel {
        self.0.table
    }

    pub(crate) fn check_running(&self) -> Result<()> {
        self.0.pending.lock().unwrap().check_running()
    }

    /// Ends what waits, and all that is asked later. To be called when the plugin is dropped, before it waits for the
    /// threads that ask: without a leader an answer may take seconds.
    pub fn end(&self) {
        let mut pending = self.0.pending.lock().unwrap();
        pending.is_over = true;
        for request in &pending.requests {
            // SAFETY: it is there as long as it is in the list. This is kw_cancel() of keyway/cancel.h.
            unsafe { (*addr_of!((**request).deadline_ns).cast::<AtomicU64>()).store(1, Relaxed) };
        }
    }

    /// A linearizable read. The records are in [`Reply::records`].
    pub fn range(&self, caller: Caller<'_>, range: Range<'_>) -> Result<Reply> {
        self.range_as(caller.raw(), range)
    }

    pub(crate) fn range_as(&self, caller: kw_caller, range: Range<'_>) -> Result<Reply> {
        let req = kw_request { kind: KW_REQ_RANGE as u16, caller, ..kw_request::ZERO };
        let mut request = kw_range_request { req, ..kw_range_request::ZERO };
        request.range.key = slice(range.key);
        request.range.end = slice(range.end);
        request.range.revision = range.revision;
        request.range.limit = range.limit;
        // SAFETY: the struct is that of the kind.
        unsafe { self.call(&mut request) }
    }

    /// Writes one key. `lease`: it ends with that; 0: never.
    pub fn put(&self, caller: Caller<'_>, key: &[u8], value: &[u8], lease: i64) -> Result<Reply> {
        self.one_op(caller.raw(), kw_op { kind: KW_OP_PUT, key: slice(key), value: slice(value), lease, ..kw_op::ZERO })
    }

    /// Deletes a key, or a range as in [`Range`]. How many there were is in [`Reply::count`].
    pub fn delete(&self, caller: Caller<'_>, key: &[u8], end: &[u8]) -> Result<Reply> {
        self.one_op(caller.raw(), kw_op { kind: KW_OP_DELETE, key: slice(key), end: slice(end), ..kw_op::ZERO })
    }

    pub(crate) fn one_op(&self, caller: kw_caller, op: kw_op) -> Result<Reply> {
        let txn = kw_txn { then_ops: &op, then_count: 1, ..kw_txn::ZERO };
        let req = kw_request { kind: KW_REQ_TXN as u16, caller, ..kw_request::ZERO };
        let mut request = kw_txn_request { req, txn_flags: KW_TXN_PLAIN as u64, txn, ..kw_txn_request::ZERO };
        // SAFETY: the struct is that of the kind.
        unsafe { self.call(&mut request) }
    }

    /// Submits a request of any kind and waits for its end. [`request_of`] makes its head.
    ///
    /// # Safety
    /// `T` must be the struct that `keyway/kernel.h` names for the kind, and what it points to must be there.
    pub unsafe fn call<T>(&self, request: &mut T) -> Result<Reply> {
        let (sender, receiver) = channel::<Result<Reply>>();
        let raw = (request as *mut T).cast::<kw_request>();
        let mut pending = self.0.pending.lock().unwrap();
        pending.check_running()?;
        pending.requests.push(raw);
        drop(pending);
        // SAFETY: each request begins with a kw_request. It stays until done() has sent the answer.
        unsafe {
            (*raw).size = std::mem::size_of::<T>() as u32;
            (*raw).done = Some(on_done);
            (*raw).ctx = Box::into_raw(Box::new(sender)).cast();
            let all: [*mut kw_request; 1] = [raw];
            (self.0.table.submit.expect("a kernel takes requests"))(self.0.host.raw(), all.as_ptr(), 1);
        }
        let answer = receiver.recv().expect("the kernel completes every request");
        self.0.pending.lock().unwrap().requests.retain(|request| *request != raw);
        answer
    }
}

/// The head of a request of the raw layer. What `caller` borrows must outlive it.
pub fn request_of(kind: u32, caller: Caller<'_>) -> kw_request {
    kw_request { kind: kind as u16, caller: caller.raw(), ..kw_request::ZERO }
}

/// `[core]` Only hands over.
unsafe extern "C" fn on_done(request: *mut kw_request, code: i32, error: *const kw_error, reply: *mut kw_reply) {
    // SAFETY: the kernel calls it once, with what call() gave. After the send the request may be gone.
    unsafe {
        let sender = Box::from_raw((*request).ctx.cast::<Sender<Result<Reply>>>());
        let answer = if code == KW_OK { Ok(Reply(reply)) } else { Err(Error::read(code, error)) };
        let _ = sender.send(answer); // The other end waits.
    }
}

/// An answer. It holds a view of the store: do not keep it longer than needed.
pub struct Reply(*mut kw_reply);
// SAFETY: it may be read and released on any thread.
unsafe impl Send for Reply {}

/// One version of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Record<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub lease: i64,
}

impl Reply {
    /// All of it, for the kinds of requests that this layer has not.
    pub fn raw(&self) -> &kw_reply {
        // SAFETY: it lives until its release.
        unsafe { &*self.0 }
    }
    /// The revision of the state that has answered.
    pub fn revision(&self) -> i64 {
        self.raw().revision
    }
    fn result(&self) -> &kw_op_result {
        // SAFETY: as above. A range and a single operation have one result.
        let results = unsafe { array(self.raw().results, self.raw().result_count) };
        results.first().unwrap_or(&kw_op_result::ZERO)
    }
    /// Of a range: the keys in it, also those beyond its limit. Of a delete: those that there were.
    pub fn count(&self) -> i64 {
        self.result().count
    }
    /// What a range has found.
    pub fn records(&self) -> impl Iterator<Item = Record<'_>> {
        // SAFETY: as above.
        let records = unsafe { array(self.result().records, self.result().record_count) };
        records.iter().map(|record| Record::read(unsafe { bytes(*record) }))
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        // SAFETY: this is the only owner.
        unsafe { ((*self.0).release.expect("a reply can be released"))(self.0) }
    }
}

impl<'a> Record<'a> {
    /// Reads the wire form of mvccpb.KeyValue, which records have: a tag, then a number or a length with bytes.
    pub fn read(mut wire: &'a [u8]) -> Record<'a> {
        let mut record = Record::default();
        while !wire.is_empty() {
            let tag = varint(&mut wire);
            let number = varint(&mut wire);
            match tag {
                0x0a => record.key = take(&mut wire, number),
                0x10 => record.create_revision = number as i64,
                0x18 => record.mod_revision = number as i64,
                0x20 => record.version = number as i64,
                0x2a => record.value = take(&mut wire, number),
                0x30 => record.lease = number as i64,
                _ => break, // The kernel writes nothing else.
            }
        }
        record
    }
}

fn varint(wire: &mut &[u8]) -> u64 {
    let (mut value, mut shift) = (0, 0);
    while let Some((byte, rest)) = wire.split_first() {
        *wire = rest;
        value |= ((byte & 0x7f) as u64) << (shift % 64);
        shift += 7;
        if byte & 0x80 == 0 {
            break;
        }
    }
    value
}

fn take<'a>(wire: &mut &'a [u8], count: u64) -> &'a [u8] {
    let (taken, rest) = wire.split_at((count as usize).min(wire.len()));
    *wire = rest;
    taken
}

// Written by hand after the rules of protobuf.
#[test]
fn a_record_is_read_as_the_kernel_writes_it() {
    let wire = b"\x0a\x01k\x10\x02\x18\xac\x02\x20\x01\x2a\x02vv";

    let record = Record::read(wire);

    let expected =
        Record { key: b"k", value: b"vv", create_revision: 2, mod_revision: 300, version: 1, ..Record::default() };
    assert_eq!(record, expected);
}
