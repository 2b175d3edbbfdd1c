// SPDX-License-Identifier: Apache-2.0
use std::sync::mpsc::{sync_channel, RecvTimeoutError, SyncSender};
use std::thread::JoinHandle;
use std::time::Duration;

/// A thread that does something again and again, until the `Worker` is dropped. Kept in the plugin it ends with it,
/// as the host demands.
pub struct Worker {
    stop: Option<SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    /// Calls `work` every `interval`, for the first time after one. A panic in it ends the thread.
    pub fn every(name: &str, interval: Duration, mut work: impl FnMut() + Send + 'static) -> std::io::Result<Worker> {
        let (stop, stopped) = sync_channel(0);
        let thread = std::thread::Builder::new().name(name.into()).spawn(move || {
            while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                work();
            }
        })?;
        Ok(Worker { stop: Some(stop), thread: Some(thread) })
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.stop = None; // Which wakes it.
        if let Some(thread) = self.thread.take() {
            let _ = thread.join(); // A panic was told of when it happened.
        }
    }
}
