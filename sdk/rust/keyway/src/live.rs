// SPDX-License-Identifier: Apache-2.0
//! Options that change while a plugin runs. Name them in `live` of [`plugin!`](crate::plugin!), validate new values in
//! [`Plugin::check`], and receive them in [`Live::apply`]. A host older than ABI 1.3 loads the plugin and never calls
//! these functions.
use crate::error::{catch, guard};
use crate::plugin::running;
use crate::sys::*;
use crate::{array, Options, Plugin, Result};
use std::ffi::c_void;
use std::marker::PhantomData;

#[doc(hidden)]
pub const ID: &str = KW_LIVE;

/// What may change a live option.
#[allow(non_upper_case_globals)]
pub mod scope {
    /// Only a reload of the configuration file.
    pub const reload: u64 = 0;
    /// A reload or a cluster setting. Never use it for a secret, or for an option that names a program, a file or a
    /// place that receives data.
    pub const cluster: u64 = crate::sys::KW_LIVE_CLUSTER as u64;
}

/// A plugin with live options.
pub trait Live: Plugin {
    /// `[control]` Takes all new values or, with an error, none. `options` has every option, and has passed
    /// [`Plugin::check`]. The plugin's other functions may be running.
    fn apply(&self, options: &Options) -> Result<()>;

    /// `[control]` Tells an API plugin that an authenticator has new rules, so it must authenticate its clients again.
    fn identities_changed(&self) {}
}

struct Thunks<P>(PhantomData<P>);

impl<P: Live> Thunks<P> {
    const TABLE: &'static kw_live = &kw_live {
        size: std::mem::size_of::<kw_live>() as u32,
        apply: Some(Self::apply),
        identities_changed: Some(Self::identities_changed),
        ..kw_live::ZERO
    };

    unsafe extern "C" fn apply(
        plugin: *mut kw_plugin,
        items: *const kw_config_item,
        item_count: usize,
        error: *mut kw_error,
    ) -> i32 {
        // SAFETY: the host's arguments live during the call.
        unsafe { guard(error, || running::<P>(plugin)?.apply(&Options::read(array(items, item_count)))) }
    }

    unsafe extern "C" fn identities_changed(plugin: *mut kw_plugin) {
        // A panic was reported when it happened.
        let _ = catch(|| {
            // SAFETY: the host passes the instance that create() gave.
            unsafe { running::<P>(plugin) }?.identities_changed();
            Ok(())
        });
    }
}

#[doc(hidden)]
pub fn table<P: Live>() -> *const c_void {
    (Thunks::<P>::TABLE as *const kw_live).cast()
}
