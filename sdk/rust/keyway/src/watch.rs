// SPDX-License-Identifier: Apache-2.0
//! A watch of the kernel, which [`Session`](crate::session::Session) opens and reads.
use crate::kernel::{Kernel, Record};
use crate::sys::*;
use crate::{array, bytes, slice, Code, Error, Result};
use std::ffi::c_void;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// The kernel holds back the events beyond this size until the client has taken the earlier ones.
const CREDIT_BYTES: u64 = 1 << 20;

/// One change of a watched key.
#[derive(Clone, Debug)]
pub struct Event {
    /// The key was deleted, so the record has only the key and `mod_revision`.
    pub is_delete: bool,
    record: Vec<u8>,
}

impl Event {
    /// Returns the key's new version.
    pub fn record(&self) -> Record<'_> {
        Record::read(&self.record)
    }
}

struct Delivery(*mut kw_delivery);
// SAFETY: a delivery may be read and released on any thread.
unsafe impl Send for Delivery {}

impl Drop for Delivery {
    fn drop(&mut self) {
        // SAFETY: this is the only owner.
        unsafe { ((*self.0).release.expect("a delivery can be released"))(self.0) }
    }
}

#[derive(Default)]
struct Inbox {
    deliveries: Mutex<Vec<Delivery>>,
    arrived: Condvar,
}

/// Dropping it closes the watch, and waits until the kernel has released it.
pub(crate) struct Watch {
    kernel: Kernel,
    id: u64,
    inbox: Arc<Inbox>,
    _sink: Box<kw_watch_sink>,
    end: Option<Error>, // It is set by the last batch.
}
// SAFETY: the sink only points to the inbox, which any thread may use.
unsafe impl Send for Watch {}

impl Watch {
    pub(crate) fn open(kernel: &Kernel, caller: kw_caller, key: &[u8], end: &[u8]) -> Watch {
        let inbox = Arc::<Inbox>::default();
        let sink = Box::new(kw_watch_sink { this: Arc::as_ptr(&inbox) as *mut c_void, deliver: Some(deliver) });
        let watch = kw_watch {
            size: std::mem::size_of::<kw_watch>() as u32,
            caller,
            key: slice(key),
            end: slice(end),
            credit_bytes: CREDIT_BYTES,
            sink: &*sink,
            ctx: sink.this,
            ..kw_watch::ZERO
        };
        // SAFETY: the sink and the inbox live until drop() has seen the last batch.
        let id = unsafe { (kernel.table().watch_open.expect("a kernel has watches"))(kernel.host().raw(), &watch) };
        Watch { kernel: kernel.clone(), id, inbox, _sink: sink, end: None }
    }

    /// Returns whether [`Watch::take_events`] has work, after at most `timeout`.
    pub(crate) fn wait(&self, timeout: Duration) -> bool {
        let deliveries = self.inbox.deliveries.lock().unwrap();
        let is_idle = |deliveries: &mut Vec<Delivery>| deliveries.is_empty() && self.end.is_none();
        !self.inbox.arrived.wait_timeout_while(deliveries, timeout, is_idle).unwrap().1.timed_out()
    }

    /// Returns the events that have arrived. After the last of them, it returns why the watch has ended.
    pub(crate) fn take_events(&mut self) -> Result<Vec<Event>> {
        let deliveries = std::mem::take(&mut *self.inbox.deliveries.lock().unwrap());
        let mut events = Vec::new();
        for delivery in deliveries {
            // SAFETY: everything that a delivery points to lives until its release.
            unsafe {
                for batch in array((*delivery.0).batches, (*delivery.0).batch_count) {
                    events.extend(array(batch.events, batch.event_count).iter().map(|event| Event {
                        is_delete: (**event).kind == KW_EVENT_DELETE,
                        record: bytes((**event).record).to_vec(),
                    }));
                    if batch.kind == KW_WATCH_EVENTS {
                        let credit = self.kernel.table().watch_credit.expect("a kernel has watches");
                        credit(self.kernel.host().raw(), self.id, batch.credit_bytes);
                    } else if batch.kind == KW_WATCH_CANCELED {
                        let code = if batch.code == KW_OK { Code::Cancelled as i32 } else { batch.code };
                        self.end = Some(Error::read(code, &kw_error { detail: batch.detail, ..kw_error::ZERO }));
                    }
                }
            }
        }
        match &self.end {
            Some(end) if events.is_empty() => Err(end.clone()),
            _ => Ok(events),
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        // SAFETY: the kernel ignores the ID of a watch that has ended.
        unsafe { (self.kernel.table().watch_close.expect("a kernel has watches"))(self.kernel.host().raw(), self.id) };
        while self.end.is_none() {
            self.wait(Duration::from_secs(1));
            let _ = self.take_events();
        }
    }
}

/// `[core]` Only hands the delivery over.
unsafe extern "C" fn deliver(inbox: *mut c_void, delivery: *mut kw_delivery) {
    // SAFETY: the inbox lives until the last delivery is taken. The added reference keeps it beyond this function's unlock.
    let inbox = unsafe {
        Arc::increment_strong_count(inbox.cast::<Inbox>());
        Arc::from_raw(inbox.cast::<Inbox>())
    };
    inbox.deliveries.lock().unwrap().push(Delivery(delivery));
    inbox.arrived.notify_one();
}
