// SPDX-License-Identifier: Apache-2.0
//! Applies the member's rules to the connections of a [`Server`](crate::Server): its TLS, its client certificates, and
//! `keywayctl disconnect`. `keyway/client_port.h` has the same logic for C and C++.
use crate::host::needs;
use crate::relay::TlsPort;
use crate::server::client_descriptors_max;
use crate::sys::*;
use crate::{bytes, slice, Code, Error, Host, Result};
use std::ffi::c_void;
use std::io::{Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpStream};
use std::os::raw::{c_int, c_ulong};
use std::os::unix::io::AsRawFd;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub(crate) const POLLIN: i16 = 1;
pub(crate) const POLLOUT: i16 = 4;
const POLLERR: i16 = 8;
const POLLHUP: i16 = 16;

#[repr(C)]
pub(crate) struct PollFd {
    socket: c_int,
    events: i16,
    ready: i16,
}

impl PollFd {
    pub(crate) fn new(socket: &impl AsRawFd, events: i16) -> PollFd {
        PollFd { socket: socket.as_raw_fd(), events, ready: 0 }
    }

    pub(crate) fn has_hung_up(&self) -> bool {
        self.ready & (POLLERR | POLLHUP) != 0
    }
}

extern "C" {
    fn poll(sockets: *mut PollFd, count: c_ulong, timeout_ms: c_int) -> c_int;
}

/// Returns whether a socket became ready in time.
pub(crate) fn wait(sockets: &mut [PollFd], timeout: Duration) -> bool {
    let timeout_ms = timeout.as_millis() as c_int + c_int::from(timeout.subsec_nanos() % 1_000_000 != 0);
    // SAFETY: PollFd is C's struct pollfd.
    unsafe { poll(sockets.as_mut_ptr(), sockets.len() as c_ulong, timeout_ms) > 0 }
}

/// The kind and name of a `kw_caller`.
#[derive(Clone, PartialEq)]
pub(crate) struct Identity {
    pub(crate) kind: u32,
    pub(crate) name: Vec<u8>,
}

impl Identity {
    pub(crate) const ANONYMOUS: Identity = Identity { kind: KW_CALLER_ANONYMOUS, name: Vec::new() };
}

/// The part of a connection that the host's threads see.
pub(crate) struct Peer {
    pub(crate) network: Arc<TcpStream>,
    pub(crate) address: SocketAddr,
    user: Mutex<Vec<u8>>,
    is_closed: AtomicBool,
}

impl Peer {
    /// The name of an external caller continues with its roles, which are left out.
    pub(crate) fn set_user(&self, name: &[u8]) {
        *self.user.lock().unwrap() = name.split(|byte| *byte == 0).next().unwrap_or_default().to_vec();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(SeqCst)
    }

    /// Returns whether the connection was open.
    fn close(&self) -> bool {
        let was_open = !self.is_closed.swap(true, SeqCst);
        let _ = self.network.shutdown(Shutdown::Both);
        was_open
    }
}

/// A client of [`Server::start`](crate::Server::start). Reads and writes of `&Connection` carry its plain text, and block.
pub struct Connection {
    pub(crate) peer: Arc<Peer>,
    /// It comes from the client's certificate.
    pub(crate) identity: Identity,
    /// With TLS, a second thread relays between the network and this socket.
    local: Option<UnixStream>,
}

impl Connection {
    /// Returns the client's address.
    pub fn address(&self) -> SocketAddr {
        self.peer.address
    }

    /// Returns whether a read would return at once, with bytes or with the end of the input.
    pub fn has_input(&self) -> bool {
        let socket = self.local.as_ref().map_or(self.peer.network.as_raw_fd(), AsRawFd::as_raw_fd);
        wait(&mut [PollFd::new(&socket, POLLIN)], Duration::ZERO)
    }
}

impl Read for &Connection {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        match self.local.as_ref() {
            Some(mut local) => local.read(buffer),
            None => (&*self.peer.network).read(buffer),
        }
    }
}

impl Write for &Connection {
    fn write(&mut self, buffer: &[u8]) -> std::io::Result<usize> {
        match self.local.as_ref() {
            Some(mut local) => local.write(buffer),
            None => (&*self.peer.network).write(buffer),
        }
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Runs a function when it is dropped, also during a panic.
struct Cleanup<F: FnMut()>(F);
impl<F: FnMut()> Drop for Cleanup<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

type Peers = Mutex<Vec<Arc<Peer>>>;

/// The connections of one server. The host can count and close them until this is dropped.
pub(crate) struct ClientPort {
    host: Host,
    service: Option<&'static kw_connections>,
    source: Arc<Source>,
    peers: Arc<Peers>,
    tls: Option<TlsPort>,
}

struct Source(kw_connection_source);
// SAFETY: it is constant, and points to the list of peers, which has a mutex.
unsafe impl Send for Source {}
unsafe impl Sync for Source {}

impl Drop for ClientPort {
    fn drop(&mut self) {
        if let Some(service) = self.service {
            // SAFETY: new() has attached this source.
            unsafe { (service.detach.expect("the service can detach"))(self.host.raw(), &self.source.0) }
        }
    }
}

impl ClientPort {
    pub(crate) fn new(host: Host, use_tls: bool) -> Result<ClientPort> {
        let tls = if use_tls { TlsPort::new(host)? } else { None };
        let peers: Arc<Peers> = Arc::default();
        let source = Arc::new(Source(kw_connection_source {
            size: std::mem::size_of::<kw_connection_source>() as u32,
            reserved: 0,
            this: Arc::as_ptr(&peers) as *mut c_void,
            list: Some(list_peers),
            close: Some(close_peers),
        }));
        // SAFETY: the type is that of the service.
        let service: Option<&kw_connections> = unsafe { host.find_service(needs::connections) };
        if let Some(service) = service {
            // SAFETY: the source and the peers live until drop() has detached them.
            unsafe { (service.attach.expect("the service can attach"))(host.raw(), &source.0) };
        }
        Ok(ClientPort { host, service, source, peers, tls })
    }

    /// Calls `serve` unless the member refuses the client. It runs on the client's thread.
    pub(crate) fn serve(&self, network: &Arc<TcpStream>, address: SocketAddr, serve: &impl Fn(&Connection)) {
        let _ = network.set_nodelay(true);
        let (network, is_closed) = (network.clone(), AtomicBool::new(false));
        let peer = Arc::new(Peer { network, address, user: Mutex::default(), is_closed });
        self.peers.lock().unwrap().push(peer.clone());
        let _removal = Cleanup(|| self.peers.lock().unwrap().retain(|other| !Arc::ptr_eq(other, &peer)));
        match &self.tls {
            None => serve(&Connection { peer: peer.clone(), identity: Identity::ANONYMOUS, local: None }),
            Some(tls) => serve_tls(tls, &peer, serve).unwrap_or_else(|error| tls.log_refusal(&peer, &error)),
        }
    }
}

fn serve_tls(tls: &TlsPort, peer: &Arc<Peer>, serve: &impl Fn(&Connection)) -> Result<()> {
    let relay = match tls.accept(peer)? {
        Some(relay) => relay,
        None => return Ok(()),
    };
    let (local, relayed) = UnixStream::pair()?;
    if relayed.as_raw_fd() >= client_descriptors_max() {
        return Err(Error::new(Code::ResourceExhausted, "no file descriptor is left"));
    }
    peer.set_user(&relay.identity.name);
    std::thread::scope(|scope| {
        // It is dropped before the scope waits for the relay, which then sends the remaining output and ends.
        let connection = Connection { peer: peer.clone(), identity: relay.identity.clone(), local: Some(local) };
        std::thread::Builder::new().name("relay".into()).spawn_scoped(scope, move || {
            relay.run(&relayed).unwrap_or_else(|error| tls.log_refusal(peer, &error));
            peer.close();
        })?;
        serve(&connection);
        Ok(())
    })
}

/// Returns whether `address` is in `network`, such as "10.0.0.7" or "10.0.0.0/8".
fn is_in_network(address: IpAddr, network: &str) -> Option<bool> {
    let widen = |address| match address {
        IpAddr::V4(address) => u128::from(address.to_ipv6_mapped()),
        IpAddr::V6(address) => u128::from(address),
    };
    let (base, bits) = network.split_once('/').map_or((network, None), |(base, bits)| (base, Some(bits)));
    let base: IpAddr = base.parse().ok()?;
    let all_bits: u32 = if base.is_ipv4() { 32 } else { 128 };
    let host_bits = all_bits.checked_sub(bits.map_or(Some(all_bits), |bits| bits.parse().ok())?)?;
    // An IPv6 network such as ::/0 contains no IPv4 client.
    let has_other_family = host_bits > 32 && widen(address) >> 32 == 0xffff;
    Some(!has_other_family && (widen(address) ^ widen(base)).checked_shr(host_bits).unwrap_or(0) == 0)
}

type Visit = unsafe extern "C" fn(*mut c_void, kw_slice, kw_slice, u64);

unsafe extern "C" fn list_peers(this: *mut c_void, context: *mut c_void, visit: Option<Visit>) {
    // SAFETY: ClientPort::new() has set `this`.
    let peers = unsafe { &*this.cast::<Peers>() }.lock().unwrap();
    for peer in peers.iter().filter(|peer| !peer.is_closed()) {
        let (user, address) = (peer.user.lock().unwrap(), peer.address.to_string());
        // SAFETY: the slices live during the call.
        unsafe { visit.expect("the host has a visitor")(context, slice(&user), slice(address.as_bytes()), 1) };
    }
}

unsafe extern "C" fn close_peers(this: *mut c_void, user: kw_slice, network: kw_slice, _spared: u64) -> i64 {
    // SAFETY: ClientPort::new() has set `this`, and the slices live during the call.
    let (peers, user, network) = unsafe { (&*this.cast::<Peers>(), bytes(user), bytes(network)) };
    if user.is_empty() && network.is_empty() {
        return 0;
    }
    let network = String::from_utf8_lossy(network);
    let is_selected = |peer: &Peer| {
        (user.is_empty() || *peer.user.lock().unwrap() == user)
            && (network.is_empty() || is_in_network(peer.address.ip(), &network) == Some(true))
    };
    let peers = peers.lock().unwrap();
    peers.iter().filter(|peer| is_selected(peer) && peer.close()).count() as i64
}
