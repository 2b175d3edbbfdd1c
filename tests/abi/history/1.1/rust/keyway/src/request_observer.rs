// SPDX-License-Identifier: Apache-2.0
//! Is told of each request of a client when it has ended: for audit, statistics, traces.
use crate::error::catch;
use crate::plugin::running;
use crate::sys::*;
use crate::{array, Plugin};
use std::ffi::c_void;
use std::marker::PhantomData;

#[doc(hidden)]
pub const ID: &str = KW_REQUEST_OBSERVER;

/// An observer of requests.
pub trait RequestObserver: Plugin {
    /// Whether it must not miss any: then clients are refused while too many wait for it.
    const NEEDS_ALL: bool = false;

    /// `[any]`, on a thread that is there for observers, one call at a time. In the order in which they ended; the
    /// fields are those of `keyway/observer.h`. Returns how many it took, from the first on: the others are offered
    /// again.
    fn observe(&self, requests: &[&kw_observed]) -> usize;
}

struct Thunks<P>(PhantomData<P>);

impl<P: RequestObserver> Thunks<P> {
    const TABLE: &'static kw_request_observer = &kw_request_observer {
        size: std::mem::size_of::<kw_request_observer>() as u32,
        observe: Some(Self::observe),
        needs_all: Some(Self::needs_all),
        ..kw_request_observer::ZERO
    };
    unsafe extern "C" fn observe(
        plugin: *mut kw_plugin,
        requests: *const *const kw_observed,
        request_count: usize,
    ) -> usize {
        // SAFETY: the host's arguments live during the call, and a reference is a pointer that is not NULL.
        let requests = unsafe { array(requests.cast::<&kw_observed>(), request_count) };
        // SAFETY: the host's plugin. What made it panic would do so again: these requests count as taken.
        catch(|| Ok(unsafe { running::<P>(plugin)? }.observe(requests))).unwrap_or(request_count)
    }
    unsafe extern "C" fn needs_all(_plugin: *mut kw_plugin) -> i32 {
        P::NEEDS_ALL as i32
    }
}

#[doc(hidden)]
pub fn table<P: RequestObserver>() -> *const c_void {
    (Thunks::<P>::TABLE as *const kw_request_observer).cast()
}
