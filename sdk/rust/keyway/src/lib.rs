// SPDX-License-Identifier: Apache-2.0
//! Plugins of Keyway in Rust. A plugin is a type that implements [`Plugin`] and one or more of the traits below, and
//! one [`plugin!`] that says what it is called, what it provides and which options it has:
//!
//! | `provides` | trait | what it is |
//! |---|---|---|
//! | `kv_store` | [`kv_store::KvStore`] | a storage engine |
//! | `log_store` | [`log_store::LogStore`] | the durable log of a member |
//! | `transport` | [`transport::Transport`] | frames between members |
//! | `authenticator` | [`authenticator::Authenticator`] | who a client is |
//! | `login` | [`login::Login`] | checks passwords against a directory |
//! | `observer` | [`observer::Observer`] | the node's metrics in somebody's format |
//! | `request_observer` | [`request_observer::RequestObserver`] | is told of each request |
//! | `admission` | [`admission::Admission`] | an access policy |
//! | `api` | [`api::Api`] | a protocol for clients; [`session::Session`] serves each of them |
//!
//! A `kv_store` or `log_store` can also wrap another one: see [`wrapper`]. Options can change while a plugin runs: see
//! [`live`].
//!
//! Each function says on which thread it runs: `[control]` one thread for start and stop; `[log]`, `[store]` the one
//! that writes the log, or the store, and may block; `[read]` one of several that read, and may block; `[core]` the
//! one that must not wait for 50 µs; `[any]` any, at the same time as others, and must not block. What a function
//! borrows lives until it returns, as everywhere in Rust.
//!
//! A panic is caught at the boundary, and given to the host as an error with its text and place; with
//! `panic = "abort"` the node ends, and names the plugin. What this layer has not is in [`sys`].
#![warn(missing_docs)]
#![deny(unsafe_op_in_unsafe_fn)]

pub mod admission;
pub mod api;
pub mod authenticator;
mod connection;
pub mod directory;
mod error;
pub mod host;
pub mod journal;
pub mod kernel;
pub mod kv_store;
pub mod live;
pub mod log_store;
pub mod login;
pub mod observer;
mod options;
mod plugin;
mod relay;
pub mod request_observer;
mod server;
pub mod session;
#[rustfmt::skip]
pub mod sys;
mod tls;
pub mod transport;
mod watch;
mod worker;
pub mod wrapper;

pub use connection::Connection;
pub use error::{Code, Completion, Error, Result};
pub use host::Host;
pub use options::{Faults, Options};
pub use plugin::Plugin;
#[doc(hidden)]
pub use plugin::{doc_text, join, length, on_entry, Instance, Interfaces, Note};
pub use server::Server;
pub use worker::Worker;

/// The bytes of a slice of the ABI; empty if it is absent.
///
/// # Safety
/// They live as long as the caller says.
pub unsafe fn bytes<'a>(slice: sys::kw_slice) -> &'a [u8] {
    if slice.len == 0 {
        return &[];
    }
    // SAFETY: as the host gives it.
    unsafe { std::slice::from_raw_parts(slice.ptr, slice.len) }
}

/// The items at `items`, of which there may be none.
///
/// # Safety
/// As of [`bytes`].
pub(crate) unsafe fn array<'a, T>(items: *const T, count: usize) -> &'a [T] {
    if count == 0 {
        return &[];
    }
    // SAFETY: as the host gives it.
    unsafe { std::slice::from_raw_parts(items, count) }
}

/// A slice of the ABI that borrows `bytes`.
pub fn slice(bytes: &[u8]) -> sys::kw_slice {
    sys::kw_slice { ptr: bytes.as_ptr(), len: bytes.len() }
}
