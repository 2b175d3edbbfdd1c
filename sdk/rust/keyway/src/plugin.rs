// SPDX-License-Identifier: Apache-2.0
//! The life of a plugin, and [`plugin!`], which makes its descriptor, its manifest and its entry function.
//!
//! [`plugin!`]: crate::plugin!
use crate::error::{catch, guard, remember_places_of_panics};
use crate::sys::*;
use crate::wrapper::{Inner, OuterTable};
use crate::{Code, Completion, Error, Faults, Host, Options, Result};
use std::ffi::{c_void, CStr};
use std::os::raw::c_char;
use std::sync::atomic::AtomicU64;
use std::sync::Mutex;
use std::thread::JoinHandle;

/// A plugin that runs. It is made by `start` and dropped when the node stops it: what it owns ends with it, so that
/// files are closed and threads joined by their own `Drop` (a [`Worker`](crate::Worker) does that).
pub trait Plugin: Sized + Send + Sync + 'static {
    /// `[control]` Opens files and sockets, starts threads. `host` is good until the plugin is dropped.
    fn start(host: Host, options: &Options) -> Result<Self>;

    /// `[control]` Before the start, and when somebody only checks a configuration: tells of the options with which
    /// `start` would fail whatever else runs on this machine, such as a file that is missing. Changes nothing.
    fn check(_options: &Options, _faults: &mut Faults<'_>) {}

    /// `[control]` A [`wrapper`](crate::wrapper) returns the plugin that it wraps. It must keep that until it is dropped.
    fn wrapped(&self) -> Option<&Inner> {
        None
    }
}

/// Implemented by `plugin!`.
#[doc(hidden)]
pub trait Interfaces: Plugin {
    fn table(interface_id: &[u8]) -> *const c_void;
}

/// What the host knows as a `kw_plugin`.
#[doc(hidden)]
#[repr(C)]
pub struct Instance<P> {
    raw: kw_plugin, // First, so that its address is that of the instance.
    inner: *const Inner, // Second, so that its place does not depend on `P`. Null unless a wrapper runs.
    outer_table: Option<OuterTable>,
    host: Host,
    options: Options,
    running: Option<P>,
    open_count: AtomicU64,            // Of the views of a store.
    jobs: Mutex<Vec<JoinHandle<()>>>, // They borrow `running`.
}

impl<P: Interfaces> Instance<P> {
    /// # Safety
    /// For the host alone, as `kw_descriptor.create`.
    pub unsafe extern "C" fn create(
        host: *const kw_host,
        items: *const kw_config_item,
        item_count: usize,
        out: *mut *mut kw_plugin,
        error: *mut kw_error,
    ) -> i32 {
        let raw = kw_plugin {
            size: std::mem::size_of::<kw_plugin>() as u32,
            start: Some(Self::start),
            stop: Some(Self::stop),
            destroy: Some(Self::destroy),
            get: Some(Self::get),
            ..kw_plugin::ZERO
        };
        // SAFETY: the host's arguments live during the call, `host` until destroy().
        unsafe {
            guard(error, || {
                let options = Options::read(crate::array(items, item_count));
                let (host, open_count) = (Host::new(host), AtomicU64::new(0));
                let (inner, outer_table) = (std::ptr::null(), None);
                let jobs = Mutex::default();
                let instance = Self { raw, inner, outer_table, host, options, running: None, open_count, jobs };
                *out = Box::into_raw(Box::new(instance)).cast();
                Ok(())
            })
        }
    }

    /// # Safety
    /// For the host alone, as `kw_descriptor.check`.
    pub unsafe extern "C" fn check(items: *const kw_config_item, item_count: usize, faults: *const kw_faults) {
        // SAFETY: the host's arguments live during the call.
        let (items, raw) = unsafe { (crate::array(items, item_count), &*faults) };
        let mut faults = Faults { items, raw };
        let checked = catch(|| {
            // SAFETY: as above.
            P::check(unsafe { &Options::read(items) }, &mut faults);
            Ok(())
        });
        if let Err(failure) = checked {
            faults.add("", format!("its check {}", failure.text));
        }
    }

    unsafe extern "C" fn start(plugin: *mut kw_plugin, error: *mut kw_error) -> i32 {
        // SAFETY: no other call comes before this one has returned.
        unsafe {
            let instance = &mut *plugin.cast::<Self>();
            guard(error, || {
                let running = instance.running.insert(P::start(instance.host, &instance.options)?);
                if let Some(inner) = running.wrapped() {
                    instance.inner = inner;
                    instance.outer_table = OuterTable::new(inner, P::table);
                }
                Ok(())
            })
        }
    }

    unsafe extern "C" fn stop(plugin: *mut kw_plugin) {
        // SAFETY: the host has ended its other calls, and begins none. After the jobs, nothing borrows the instance.
        let jobs = std::mem::take(&mut *unsafe { &(*plugin.cast::<Self>()).jobs }.lock().unwrap());
        for job in jobs {
            let _ = job.join();
        }
        let instance = unsafe { &mut *plugin.cast::<Self>() };
        let _ = catch(|| {
            instance.running = None;
            Ok(())
        }); // A panic was told of when it happened.
    }

    unsafe extern "C" fn destroy(plugin: *mut kw_plugin) {
        // SAFETY: made by create(); this is the last call.
        drop(unsafe { Box::from_raw(plugin.cast::<Self>()) });
    }

    unsafe extern "C" fn get(plugin: *mut kw_plugin, interface_id: *const c_char) -> *const c_void {
        // SAFETY: the host passes the instance that create() gave, and a text.
        let (instance, id) = unsafe { (&*plugin.cast::<Self>(), CStr::from_ptr(interface_id).to_bytes_with_nul()) };
        instance.outer_table.as_ref().and_then(|table| table.find(id)).unwrap_or_else(|| P::table(id))
    }
}

/// The plugin behind a pointer that the host gives to a function of one of its tables.
pub(crate) unsafe fn running<'a, P: 'a>(plugin: *mut kw_plugin) -> Result<&'a P> {
    // SAFETY: the host calls functions of a plugin with what its create() gave, between start() and stop().
    let instance = unsafe { &*plugin.cast::<Instance<P>>() };
    instance.running.as_ref().ok_or_else(|| Error::new(Code::FailedPrecondition, "the plugin is not running"))
}

/// Runs a long call on a thread of its own, which `stop` joins. Returns the code for the host.
pub(crate) unsafe fn start_job<P: Plugin>(
    plugin: *mut kw_plugin,
    completion: *mut kw_completion,
    job: impl FnOnce(&P) -> Result<()> + Send + 'static,
) -> i32 {
    let completion = Completion::new(completion);
    // SAFETY: as above. The plugin outlives the thread.
    let (running, jobs) = unsafe { (running::<P>(plugin), &(*plugin.cast::<Instance<P>>()).jobs) };
    let work = move || completion.end(catch(|| job(running?)));
    // If the thread cannot start, dropping the completion fails the call.
    let started = std::thread::Builder::new().name("maintenance".into()).spawn(work);
    let mut jobs = jobs.lock().unwrap();
    while let Some(ended) = jobs.iter().position(JoinHandle::is_finished) {
        let _ = jobs.swap_remove(ended).join();
    }
    jobs.extend(started);
    KW_PENDING
}

/// The plugin that a running wrapper wraps.
pub(crate) unsafe fn wrapped<'a>(plugin: *mut kw_plugin) -> &'a Inner {
    // SAFETY: the first fields of an instance are the same for every `P`, and only a wrapper's table leads here.
    unsafe { &**std::ptr::addr_of!((*plugin.cast::<Instance<()>>()).inner) }
}

/// How many views of the plugin are open.
pub(crate) unsafe fn open_count<'a, P: 'a>(plugin: *mut kw_plugin) -> &'a AtomicU64 {
    // SAFETY: as above.
    unsafe { &(*plugin.cast::<Instance<P>>()).open_count }
}

/// Before all else that runs of this library.
#[doc(hidden)]
pub fn on_entry() {
    remember_places_of_panics();
}

/// The ELF note that holds the manifest.
#[doc(hidden)]
#[repr(C, align(4))]
pub struct Note<const N: usize> {
    name_bytes: u32,
    text_bytes: u32,
    kind: u32,
    name: [u8; 8],
    text: [u8; N],
}

impl<const N: usize> Note<N> {
    /// `text` ends with its NUL.
    pub const fn new(text: [u8; N]) -> Self {
        Note { name_bytes: 7, text_bytes: N as u32, kind: 1, name: *b"Keyway\0\0", text }
    }
}

/// So long is `join(parts)`.
#[doc(hidden)]
pub const fn length(parts: &[&str]) -> usize {
    let (mut count, mut part) = (1, 0);
    while part < parts.len() {
        let text = parts[part].as_bytes();
        let mut at = 0;
        while at < text.len() {
            if text[at] != 0 {
                count += 1;
            }
            at += 1;
        }
        part += 1;
    }
    count
}

/// The parts without their NULs, and one NUL.
#[doc(hidden)]
pub const fn join<const N: usize>(parts: &[&str]) -> [u8; N] {
    let mut out = [0; N];
    let (mut count, mut part) = (0, 0);
    while part < parts.len() {
        let text = parts[part].as_bytes();
        let mut at = 0;
        while at < text.len() {
            if text[at] != 0 {
                out[count] = text[at];
                count += 1;
            }
            at += 1;
        }
        part += 1;
    }
    out
}

/// A documentation comment without the space at its begin.
#[doc(hidden)]
pub const fn doc_text(text: &'static str) -> *const c_char {
    let has_space = text.as_bytes()[0] == b' ';
    // SAFETY: it ends with a NUL, so that there is a byte after the space.
    unsafe { text.as_ptr().add(has_space as usize).cast() }
}

/// Makes a library's plugin out of a type. Once in a library of the crate type "cdylib".
///
/// ```
/// # use keyway::{Host, Options, Plugin, Result, kernel::Kernel, api::Api};
/// struct Echo;
/// impl Plugin for Echo {
///     fn start(host: Host, options: &Options) -> Result<Self> {
///         host.log().info("echo_started", &[("port", &options.number("port"))]);
///         Ok(Echo)
///     }
/// }
/// impl Api for Echo {}
///
/// keyway::plugin! {
///     Echo,
///     id: "org.example.echo",
///     stability: "alpha",
///     provides: [api],
///     needs: [log, kernel],
///     options: {
///         /// The port of 127.0.0.1 at which clients are heard.
///         port: "int(1..65535)" = "7777",
///         /// Without a value there: it must be configured.
///         greeting: "string",
///     }
/// }
/// # fn main() {}
/// ```
///
/// Version and license are those of the crate's `Cargo.toml`. What can stand in `provides` is in the crate's first
/// page, what can stand in `needs` in [`host::needs`](crate::host::needs), the types of options in `keyway/abi.h`
/// (`kw_config_field`). After `options`, `live: { greeting: cluster }` names the [`live`](crate::live) options, each
/// with its [`scope`](crate::live::scope).
#[macro_export]
macro_rules! plugin {
    (
        $plugin:ty,
        id: $id:literal,
        stability: $stability:literal,
        provides: [$first_provided:ident $(, $provided:ident)* $(,)?],
        needs: [$($first_needed:ident $(, $needed:ident)*)? $(,)?],
        options: {$(
            $(#[doc = $doc:literal])+
            $key:ident: $type:literal $(= $fallback:literal)?
        ),* $(,)?}
        $(, live: {$($live_key:ident: $scope:ident),* $(,)?})? $(,)?
    ) => {
        impl $crate::Interfaces for $plugin {
            fn table(interface_id: &[u8]) -> *const ::std::ffi::c_void {
                if interface_id == $crate::$first_provided::ID.as_bytes() {
                    return $crate::$first_provided::table::<$plugin>();
                }
                $(if interface_id == $crate::$provided::ID.as_bytes() {
                    return $crate::$provided::table::<$plugin>();
                })*
                $(if interface_id == $crate::live::ID.as_bytes() {
                    return $crate::plugin!(@live_table $plugin, $($live_key)*);
                })?
                ::std::ptr::null()
            }
        }

        const _: () = {
            use ::std::{os::raw::c_char, ptr::null};
            use $crate::{host::needs, sys};

            const PROVIDES: &[*const c_char] = &[
                $crate::$first_provided::ID.as_ptr().cast(),
                $($crate::$provided::ID.as_ptr().cast(),)*
                null(),
            ];
            const NEEDS: &[*const c_char] =
                &[$(needs::$first_needed.as_ptr().cast(), $(needs::$needed.as_ptr().cast(),)*)? null()];
            const OWN_FIELDS: &[sys::kw_config_field] = &[$(sys::kw_config_field {
                key: concat!(stringify!($key), "\0").as_ptr().cast(),
                r#type: concat!($type, "\0").as_ptr().cast(),
                fallback: $crate::plugin!(@fallback $($fallback)?),
                doc: $crate::doc_text(concat!($($doc,)+ "\0")),
            }),*];
            const HAS_LOGIN: bool = $crate::plugin!(@is_login $first_provided) $(|| $crate::plugin!(@is_login $provided))*;
            const NEEDS_1_5: bool = $crate::plugin!(@needs_1_5 $first_provided) $(|| $crate::plugin!(@needs_1_5 $provided))*;
            const FIELD_COUNT: usize = OWN_FIELDS.len() + if HAS_LOGIN { $crate::login::FIELDS.len() } else { 0 };
            const FIELDS: &[sys::kw_config_field] = &$crate::login::append_fields::<FIELD_COUNT>(OWN_FIELDS);
            const LIVE_OPTIONS: &[sys::kw_live_option] = &[
                $($(sys::kw_live_option {
                    key: concat!(stringify!($live_key), "\0").as_ptr().cast(),
                    flags: $crate::live::scope::$scope,
                },)*)?
                sys::kw_live_option::ZERO,
            ];
            const DESCRIPTOR: &sys::kw_descriptor = &sys::kw_descriptor {
                size: ::std::mem::size_of::<sys::kw_descriptor>() as u32,
                abi_major: sys::KW_ABI_MAJOR,
                abi_minor: if NEEDS_1_5 { 5 } else { 0 },
                id: concat!($id, "\0").as_ptr().cast(),
                version: concat!(env!("CARGO_PKG_VERSION"), "\0").as_ptr().cast(),
                license: concat!(env!("CARGO_PKG_LICENSE"), "\0").as_ptr().cast(),
                stability: concat!($stability, "\0").as_ptr().cast(),
                provides: PROVIDES.as_ptr(),
                needs: NEEDS.as_ptr(),
                fields: FIELDS.as_ptr(),
                field_count: FIELDS.len(),
                create: Some($crate::Instance::<$plugin>::create),
                check: Some($crate::Instance::<$plugin>::check),
                live_options: LIVE_OPTIONS.as_ptr(),
            };

            const MANIFEST: &[&str] = &[
                concat!("id=", $id, ";version=", env!("CARGO_PKG_VERSION"), ";abi="),
                if NEEDS_1_5 { "1.5" } else { "1.0" },
                concat!(";license=", env!("CARGO_PKG_LICENSE"), ";stability=", $stability, ";provides="),
                $crate::$first_provided::ID,
                $(",", $crate::$provided::ID,)*
                ";needs=",
                $(needs::$first_needed, $(",", needs::$needed,)*)?
            ];
            #[used]
            #[link_section = ".note.keyway"]
            static NOTE: $crate::Note<{ $crate::length(MANIFEST) }> = $crate::Note::new($crate::join(MANIFEST));

            #[no_mangle]
            pub extern "C" fn kw_plugin_entry() -> *const sys::kw_entry {
                const PLUGINS: &[*const sys::kw_descriptor] = &[DESCRIPTOR];
                const ENTRY: &sys::kw_entry = &sys::kw_entry {
                    size: ::std::mem::size_of::<sys::kw_entry>() as u32,
                    abi_major: sys::KW_ABI_MAJOR,
                    abi_minor: sys::KW_ABI_MINOR,
                    plugins: PLUGINS.as_ptr(),
                    plugin_count: PLUGINS.len(),
                };
                $crate::on_entry();
                ENTRY
            }
        };
    };
    (@live_table $plugin:ty, $($key:ident)*) => { $crate::live::table::<$plugin>() };
    (@is_login login) => { true };
    (@is_login $other:ident) => { false };
    (@needs_1_5 admission) => { true };
    (@needs_1_5 $other:ident) => { $crate::plugin!(@is_login $other) };
    (@fallback) => { null() };
    (@fallback $fallback:literal) => { concat!($fallback, "\0").as_ptr().cast() };
}
