// SPDX-License-Identifier: Apache-2.0
//! What the node offers to every plugin: its log, its clock, its metrics.
use crate::sys::*;
use std::ffi::{c_void, CString};
use std::fmt::Display;
use std::os::raw::c_char;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// What can stand in `needs` of [`plugin!`](crate::plugin!).
#[allow(non_upper_case_globals)]
pub mod needs {
    use crate::sys::*;
    /// For [`Host::log`](super::Host::log).
    pub const log: &str = KW_LOG;
    /// For [`Host::clock`](super::Host::clock).
    pub const clock: &str = KW_CLOCK;
    /// For [`Host::counter`](super::Host::counter) and [`Host::gauge`](super::Host::gauge).
    pub const metrics: &str = KW_METRICS;
    /// For [`Kernel`](crate::kernel::Kernel).
    pub const kernel: &str = KW_KERNEL;
    /// `kw_identity` of the raw layer: the authenticators of the node, for `api` and `transport`.
    pub const identity: &str = KW_IDENTITY;
    /// For [`Server::start`](crate::Server::start).
    pub const connections: &str = KW_CONNECTIONS;
    /// `kw_samples` of the raw layer: all metrics of the node.
    pub const samples: &str = KW_SAMPLES;
    /// `kw_exposition` of the raw layer: their text, for `api`.
    pub const exposition: &str = KW_EXPOSITION;
    /// Makes the plugin a [`wrapper`](crate::wrapper).
    pub const inner: &str = KW_INNER;
    /// For [`MasterKeys`](crate::wrapper::MasterKeys).
    pub const keys: &str = KW_KEYS;
}

/// The node, as a plugin sees it. Good from `Plugin::start` until the plugin is dropped; `[any]` thread. What is
/// asked of it must stand in `needs`, else it panics, and the host reports that.
#[derive(Clone, Copy)]
pub struct Host(*const kw_host);
// SAFETY: its functions may be called on any thread.
unsafe impl Send for Host {}
unsafe impl Sync for Host {}

impl Host {
    pub(crate) fn new(raw: *const kw_host) -> Host {
        Host(raw)
    }

    /// For the functions of the raw layer.
    pub fn raw(&self) -> *const kw_host {
        self.0
    }

    /// The table of a host service, for the raw layer. `id` is a constant of [`needs`].
    ///
    /// # Safety
    /// `T` must be the struct that the header of the service defines.
    pub unsafe fn service<T>(&self, id: &'static str) -> &'static T {
        let name = id.trim_end_matches('\0');
        // SAFETY: the caller has chosen the type.
        unsafe { self.find_service(id) }.unwrap_or_else(|| panic!("{name} is not in `needs` of plugin!"))
    }

    /// Like [`Host::service`], for a service that the host may lack.
    pub(crate) unsafe fn find_service<T>(&self, id: &'static str) -> Option<&'static T> {
        // SAFETY: a table lives as long as the instance, and is used by nothing that outlives it.
        unsafe {
            let table: *const c_void = ((*self.0).get.expect("a host has services"))(self.0, id.as_ptr().cast());
            table.cast::<T>().as_ref()
        }
    }

    /// The node's log.
    pub fn log(&self) -> Log {
        // SAFETY: the type is that of the service.
        Log { host: *self, table: unsafe { self.service(needs::log) } }
    }

    /// The only clock that a plugin may read: in tests somebody else turns it.
    pub fn clock(&self) -> Clock {
        // SAFETY: the type is that of the service.
        Clock { host: *self, table: unsafe { self.service(needs::clock) } }
    }

    /// A metric that only grows, such as `auth_refused_total`. Names and labels as Prometheus has them; the same ones
    /// give the same metric. May take a lock: keep it.
    pub fn counter(&self, name: &str, help: &str, labels: &[(&str, &dyn Display)]) -> Counter {
        Counter(self.cell(KW_METRIC_COUNTER, name, help, labels))
    }

    /// As [`Host::counter`], of a value that goes up and down.
    pub fn gauge(&self, name: &str, help: &str, labels: &[(&str, &dyn Display)]) -> Gauge {
        Gauge(self.cell(KW_METRIC_GAUGE, name, help, labels))
    }

    fn cell(&self, kind: u32, name: &str, help: &str, labels: &[(&str, &dyn Display)]) -> &'static AtomicU64 {
        let (name, help, labels) = (c_string(name), c_string(help), Fields::new(labels));
        // SAFETY: the host copies what it is given; cells are changed with atomics alone, and live as the instance.
        unsafe {
            let metrics: &kw_metrics = self.service(needs::metrics);
            let make = metrics.cell.expect("the service has all functions of ABI 1.0");
            let fields = labels.raw();
            &*make(self.0, kind, name.as_ptr(), help.as_ptr(), fields.as_ptr(), fields.len()).cast::<AtomicU64>()
        }
    }
}

/// Writes lines into the node's log: an event in lower_snake_case, and fields. Never log a value, a password or a key
/// of a client.
///
/// `log.info("keys_loaded", &[("file", &path), ("keys", &count)])`
#[derive(Clone, Copy)]
pub struct Log {
    host: Host,
    table: &'static LogTable,
}

/// `kw_log`, whose level the host changes while the plugin reads it.
#[repr(C)]
struct LogTable {
    _size: u32,
    level_min: AtomicU32,
    write: Option<unsafe extern "C" fn(*const kw_host, u32, *const c_char, *const kw_field, usize)>,
}

impl Log {
    /// For who looks for a fault.
    pub fn debug(&self, event: &str, fields: &[(&str, &dyn Display)]) {
        self.write(KW_LOG_DEBUG, event, fields);
    }
    /// A few times an hour.
    pub fn info(&self, event: &str, fields: &[(&str, &dyn Display)]) {
        self.write(KW_LOG_INFO, event, fields);
    }
    /// It goes on, but worse.
    pub fn warn(&self, event: &str, fields: &[(&str, &dyn Display)]) {
        self.write(KW_LOG_WARN, event, fields);
    }
    /// Somebody must do something.
    pub fn error(&self, event: &str, fields: &[(&str, &dyn Display)]) {
        self.write(KW_LOG_ERROR, event, fields);
    }

    fn write(&self, level: u32, event: &str, fields: &[(&str, &dyn Display)]) {
        if level < self.table.level_min.load(Relaxed) {
            return;
        }
        let (event, fields) = (c_string(event), Fields::new(fields));
        let fields = fields.raw();
        let write = self.table.write.expect("the service has all functions of ABI 1.0");
        // SAFETY: all of it lives during the call.
        unsafe { write(self.host.0, level, event.as_ptr(), fields.as_ptr(), fields.len()) }
    }
}

/// The node's clock.
#[derive(Clone, Copy)]
pub struct Clock {
    host: Host,
    table: &'static kw_clock,
}

impl Clock {
    /// It never goes back; since some moment.
    pub fn mono(&self) -> Duration {
        // SAFETY: a function without arguments of ours.
        Duration::from_nanos(unsafe { (self.table.mono_ns.expect("a clock has a time"))(self.host.0) })
    }
    /// The time of day, since 1970.
    pub fn wall(&self) -> Duration {
        // SAFETY: as above.
        Duration::from_nanos(unsafe { (self.table.wall_ns.expect("a clock has a time"))(self.host.0) })
    }
}

/// See [`Host::counter`]. A change costs no call.
#[derive(Clone, Copy)]
pub struct Counter(&'static AtomicU64);

impl Counter {
    /// So many more.
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Relaxed);
    }
}

/// See [`Host::gauge`].
#[derive(Clone, Copy)]
pub struct Gauge(&'static AtomicU64);

impl Gauge {
    /// From now on it is `value`.
    pub fn set(&self, value: u64) {
        self.0.store(value, Relaxed);
    }
}

/// A text for the host; what follows a NUL is cut off.
fn c_string(text: &str) -> CString {
    CString::new(text.split('\0').next().unwrap_or("")).unwrap_or_default()
}

/// Fields as text, and the structs that point to it.
struct Fields(Vec<(CString, String)>);

impl Fields {
    fn new(fields: &[(&str, &dyn Display)]) -> Fields {
        Fields(fields.iter().map(|(key, value)| (c_string(key), value.to_string())).collect())
    }
    fn raw(&self) -> Vec<kw_field> {
        let field =
            |(key, value): &(CString, String)| kw_field { key: key.as_ptr(), value: crate::slice(value.as_bytes()) };
        self.0.iter().map(field).collect()
    }
}
