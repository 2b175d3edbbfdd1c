// SPDX-License-Identifier: Apache-2.0
//! A protocol for clients. It is started last and stopped first; all that it does is its own, with the answers of
//! [`Kernel`](crate::kernel::Kernel).
use crate::sys::*;
use crate::Plugin;
use std::ffi::c_void;

#[doc(hidden)]
pub const ID: &str = KW_API;

/// Has no functions beside those of [`Plugin`].
pub trait Api: Plugin {}

#[doc(hidden)]
pub fn table<P: Api>() -> *const c_void {
    // The host looks at nothing but whether it is there.
    static TABLE: [u64; 1] = [8];
    TABLE.as_ptr().cast()
}
