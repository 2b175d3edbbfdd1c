// SPDX-License-Identifier: Apache-2.0
//! Frames between members. They may be lost, since the node sends again what matters, but not changed or torn; those
//! of one lane to one peer arrive in the order sent while a connection lasts.
use crate::error::guard;
use crate::plugin::running;
use crate::sys::*;
use crate::{array, bytes, slice, Plugin, Result};
use std::ffi::{c_void, CStr};
use std::marker::PhantomData;
use std::os::raw::c_char;

#[doc(hidden)]
pub const ID: &str = KW_TRANSPORT;

/// A transport.
pub trait Transport: Plugin {
    /// The longest frame that it takes: at least 4 MiB.
    const FRAME_BYTES_MAX: u64 = 64 << 20;

    /// `[control]` Once, after the start: opens the listeners. A connection of another `cluster_token` is refused.
    /// `self_id` is 0 until this member is known. `Unavailable` names an address that cannot be bound.
    fn listen(&self, self_id: u64, cluster_token: &str, urls: &[&str], sink: Sink) -> Result<()>;
    /// `[core]` All peers to keep connections to; others are closed. One with the id 0 is not known yet, and not
    /// dialled. One that cannot be used is left out, and named by `InvalidArgument`, while all others count.
    fn set_peers(&self, self_id: u64, peers: &[Peer<'_>]) -> Result<()>;
    /// `[core]` Queues the frames that fit. Returns how many were taken, or dropped for good since nobody is there: a
    /// prefix.
    fn send(&self, frames: &[Frame]) -> usize;
    /// `[any]` None: there is no such peer.
    fn stats(&self, peer: u64) -> Option<kw_transport_stats>;
    /// `[any]` Whether a member could be at `url`, by its text alone. `InvalidArgument` names the fault.
    fn check_url(&self, _url: &str) -> Result<()> {
        Ok(())
    }
}

/// A member to talk to.
#[derive(Clone, Debug)]
pub struct Peer<'a> {
    /// Its id.
    pub id: u64,
    /// Tried in turn.
    pub urls: Vec<&'a str>,
}

/// A frame to be sent: `head`, then `body`.
#[repr(transparent)]
pub struct Frame(kw_frame);

impl Frame {
    /// Who is to get it.
    pub fn peer(&self) -> u64 {
        self.0.peer
    }
    /// A lower number is sent first: 0 or 1.
    pub fn lane(&self) -> u32 {
        self.0.lane
    }
    /// Its first part.
    pub fn head(&self) -> &[u8] {
        // SAFETY: it lives as long as the frame.
        unsafe { bytes(self.0.head) }
    }
    /// The rest.
    pub fn body(&self) -> &[u8] {
        // SAFETY: as above.
        unsafe { bytes(self.0.body) }
    }
}

/// Takes what arrives, until the plugin is dropped. `[any]` thread.
#[derive(Clone, Copy)]
pub struct Sink(*const kw_transport_sink);
// SAFETY: its functions may be called on any thread.
unsafe impl Send for Sink {}
unsafe impl Sync for Sink {}

impl Sink {
    /// A whole frame of the member `peer`, as it names itself. One call at a time for each peer.
    pub fn frame(&self, peer: u64, lane: u32, frame: &[u8]) {
        let frame = kw_frame { peer, lane, reserved: 0, head: slice(frame), body: slice(&[]) };
        // SAFETY: the kernel's sink lives as long as the plugin.
        unsafe { ((*self.0).frames.expect("a sink takes frames"))((*self.0).this, &frame, 1) }
    }
    /// Up: a connection that this side has opened to the peer can take frames. Down: it was lost.
    pub fn peer_is_up(&self, peer: u64, is_up: bool) {
        let state = if is_up { KW_PEER_UP } else { KW_PEER_DOWN };
        // SAFETY: as above.
        unsafe { ((*self.0).peer_state.expect("a sink takes states"))((*self.0).this, peer, state, slice(&[])) }
    }
}

unsafe fn texts<'a>(texts: *const *const c_char, count: usize) -> Vec<&'a str> {
    // SAFETY: texts of the host.
    unsafe { array(texts, count).iter().map(|text| CStr::from_ptr(*text).to_str().unwrap_or("")).collect() }
}

struct Thunks<P>(PhantomData<P>);

impl<P: Transport> Thunks<P> {
    const TABLE: &'static kw_transport = &kw_transport {
        size: std::mem::size_of::<kw_transport>() as u32,
        frame_bytes_max: P::FRAME_BYTES_MAX,
        listen: Some(Self::listen),
        set_peers: Some(Self::set_peers),
        send: Some(Self::send),
        stats: Some(Self::stats),
        check_url: Some(Self::check_url),
        ..kw_transport::ZERO
    };

    unsafe extern "C" fn listen(
        plugin: *mut kw_plugin,
        self_id: u64,
        cluster_token: *const c_char,
        urls: *const *const c_char,
        url_count: usize,
        sink: *const kw_transport_sink,
        error: *mut kw_error,
    ) -> i32 {
        // SAFETY: the host's arguments live during the call; this holds for all functions here.
        unsafe {
            guard(error, || {
                let token = CStr::from_ptr(cluster_token).to_str().unwrap_or("");
                running::<P>(plugin)?.listen(self_id, token, &texts(urls, url_count), Sink(sink))
            })
        }
    }
    unsafe extern "C" fn set_peers(
        plugin: *mut kw_plugin,
        self_id: u64,
        peers: *const kw_peer,
        peer_count: usize,
        error: *mut kw_error,
    ) -> i32 {
        // SAFETY: as above.
        unsafe {
            guard(error, || {
                let peer = |peer: &kw_peer| Peer { id: peer.id, urls: texts(peer.urls, peer.url_count) };
                let peers: Vec<Peer<'_>> = array(peers, peer_count).iter().map(peer).collect();
                running::<P>(plugin)?.set_peers(self_id, &peers)
            })
        }
    }
    unsafe extern "C" fn send(plugin: *mut kw_plugin, frames: *const kw_frame, frame_count: usize) -> usize {
        // SAFETY: as above. What made it panic would do so again: these frames count as dropped.
        unsafe {
            let frames = array(frames.cast::<Frame>(), frame_count);
            crate::error::catch(|| Ok(running::<P>(plugin)?.send(frames))).unwrap_or(frame_count)
        }
    }
    unsafe extern "C" fn stats(plugin: *mut kw_plugin, peer: u64, out: *mut kw_transport_stats) -> i32 {
        // SAFETY: as above.
        unsafe {
            match crate::error::catch(|| Ok(running::<P>(plugin)?.stats(peer))) {
                Ok(Some(stats)) => {
                    *out = stats;
                    KW_OK
                }
                _ => KW_NOT_FOUND,
            }
        }
    }
    unsafe extern "C" fn check_url(plugin: *mut kw_plugin, url: *const c_char, error: *mut kw_error) -> i32 {
        // SAFETY: as above.
        unsafe { guard(error, || running::<P>(plugin)?.check_url(CStr::from_ptr(url).to_str().unwrap_or(""))) }
    }
}

#[doc(hidden)]
pub fn table<P: Transport>() -> *const c_void {
    (Thunks::<P>::TABLE as *const kw_transport).cast()
}
