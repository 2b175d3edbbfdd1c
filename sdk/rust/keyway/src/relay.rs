// SPDX-License-Identifier: Apache-2.0
//! The TLS of one connection: the handshake, the checks of the client's certificate, and the relay between the network
//! and the plugin's local socket. `keyway/client_port.h` has the same logic for C and C++.
use crate::connection::{wait, Identity, Peer, PollFd, POLLIN, POLLOUT};
use crate::host::needs;
use crate::session::{call_identify, CHECK_INTERVAL};
use crate::sys::*;
use crate::tls::{Context, OpenSsl, Stall, TlsSession};
use crate::{slice, Code, Error, Host, Result};
use std::io::{ErrorKind, Read, Write};
use std::mem::size_of;
use std::net::Shutdown;
use std::ops::Range;
use std::os::unix::io::AsRawFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
const RECORD_BYTES: usize = 16384;

/// Calls `read` with the member's current TLS material for clients, if it has any.
fn with_material<T>(host: Host, read: impl FnOnce(&kw_tls) -> T) -> Result<Option<T>> {
    let mut material: *mut kw_tls = std::ptr::null_mut();
    let mut error = kw_error { size: size_of::<kw_error>() as u32, ..kw_error::ZERO };
    // SAFETY: the type is that of the service. The material lives until it is released.
    unsafe {
        let get = host.service::<kw_identity>(needs::identity).tls.expect("the service has all functions of ABI 1.0");
        let code = get(host.raw(), b"client-server\0".as_ptr().cast(), &mut material, &mut error);
        if code != KW_OK {
            return Err(Error::read(code, &error));
        }
        if material.is_null() {
            return Ok(None);
        }
        let result = read(&*material);
        ((*material).release.expect("material can be released"))(material);
        Ok(Some(result))
    }
}

fn make_refusal(reason: impl Into<String>) -> Error {
    Error::new(Code::Unauthenticated, reason)
}

/// What the TLS connections of one server share. Any thread may use it.
pub(crate) struct TlsPort {
    host: Host,
    ssl: Arc<OpenSsl>,
    context: Mutex<Context>,
    next_log: Mutex<Duration>,
}

impl TlsPort {
    /// Returns None if the member has no certificate for clients.
    pub(crate) fn new(host: Host) -> Result<Option<TlsPort>> {
        let make = |material: &kw_tls| {
            let _ = (host.clock(), host.log()); // A missing need fails the start, instead of each connection.
            let ssl = OpenSsl::load()?;
            let context = Mutex::new(Context::new(&ssl, material)?);
            Ok(TlsPort { host, ssl, context, next_log: Mutex::default() })
        };
        with_material(host, make)?.transpose()
    }

    /// Logs at most one refusal a second.
    pub(crate) fn log_refusal(&self, peer: &Peer, error: &Error) {
        let (now, mut next) = (self.host.clock().mono(), self.next_log.lock().unwrap());
        if now >= *next {
            *next = now + Duration::from_secs(1);
            self.host.log().warn("api_client_refused", &[("address", &peer.address), ("reason", &error.text)]);
        }
    }

    fn with_material<T>(&self, read: impl FnOnce(&kw_tls) -> T) -> Result<T> {
        with_material(self.host, read)?.ok_or_else(|| make_refusal("the member has no TLS material"))
    }

    /// Runs the handshake and identifies the client. Returns None if the client has only connected, like a probe.
    pub(crate) fn accept<'a>(&'a self, peer: &'a Peer) -> Result<Option<Relay<'a>>> {
        peer.network.set_nonblocking(true)?;
        let (mut session, generation) = self.with_material(|material| -> Result<_> {
            let mut context = self.context.lock().unwrap();
            if context.generation != material.generation {
                *context = Context::new(&self.ssl, material)?;
            }
            let session = context.new_session(peer.network.as_raw_fd());
            Ok((session.ok_or_else(|| make_refusal("no memory is left"))?, material.generation))
        })??;
        let deadline = self.host.clock().mono() + HANDSHAKE_TIMEOUT;
        while let Err(stall) = session.accept() {
            if let Stall::Ended(reason) = stall {
                return reason.map_or(Ok(None), |reason| Err(make_refusal(reason)));
            }
            let left = deadline.checked_sub(self.host.clock().mono());
            let left = left.ok_or_else(|| make_refusal("the TLS handshake timed out"))?;
            wait(&mut [PollFd::new(&*peer.network, awaited_event(&stall))], left);
        }
        let certificates = session.read_certificates();
        let mut relay = Relay { port: self, peer, session, generation, certificates, identity: Identity::ANONYMOUS };
        relay.identity = relay.identify()?;
        Ok(Some(relay))
    }
}

/// Returns 0 if the call cannot succeed.
fn awaited_event(stall: &Stall) -> i16 {
    match stall {
        Stall::WantsRead => POLLIN,
        Stall::WantsWrite => POLLOUT,
        Stall::Ended(_) => 0,
    }
}

/// One direction of the relay, and the events that it waits for.
#[derive(Default)]
struct Buffer {
    bytes: Vec<u8>,
    pending: Range<usize>,
    has_ended: bool,
    network_events: i16,
    local_events: i16,
}

impl Buffer {
    fn is_busy(&self) -> bool {
        !self.has_ended && self.network_events | self.local_events == 0
    }
}

/// An accepted TLS connection.
pub(crate) struct Relay<'a> {
    port: &'a TlsPort,
    peer: &'a Peer,
    session: TlsSession,
    generation: u64,
    certificates: Option<(Vec<u8>, Vec<u8>)>,
    pub(crate) identity: Identity,
}

impl Relay<'_> {
    fn identify(&self) -> Result<Identity> {
        let (leaf, chain) = match &self.certificates {
            Some(certificates) => certificates,
            None => return Ok(Identity::ANONYMOUS),
        };
        let address = self.peer.address.to_string();
        let evidence = kw_evidence {
            size: size_of::<kw_evidence>() as u32,
            kind: KW_EVIDENCE_X509,
            role: slice(b"client"),
            primary: slice(leaf),
            secondary: slice(chain),
            address: slice(address.as_bytes()),
            ..kw_evidence::ZERO
        };
        loop {
            match call_identify(self.port.host, &evidence) {
                Ok((client, _)) if client.len == 0 => return Ok(Identity::ANONYMOUS),
                Ok((client, _)) => {
                    let name = client.name[..client.len as usize].iter().map(|c| *c as u8).collect();
                    return Ok(Identity { kind: client.kind, name });
                }
                // All connections ask at once after a change of the material, which may fill the authenticator's queue.
                Err(error)
                    if matches!(error.code, Code::ResourceExhausted)
                        && !wait(&mut [PollFd::new(&*self.peer.network, 0)], RETRY_INTERVAL) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Fails unless the member still accepts the client, with the same identity.
    fn check(&mut self) -> Result<()> {
        let (generation, flags) = self.port.with_material(|material| (material.generation, material.flags))?;
        if self.certificates.is_none() && flags & KW_TLS_REQUIRE_PEER_CERTIFICATE != 0 {
            return Err(make_refusal("the member now requires a certificate"));
        }
        let has_changed = std::mem::replace(&mut self.generation, generation) != generation;
        // The name of an external caller includes its roles, whose rules can change at any time.
        if (has_changed || self.identity.kind == KW_CALLER_EXTERNAL) && self.identify()? != self.identity {
            return Err(make_refusal("the identity of the certificate has changed"));
        }
        Ok(())
    }

    /// Moves at most one record from the client to the plugin.
    fn relay_input(&mut self, mut local: &UnixStream, input: &mut Buffer) {
        (input.network_events, input.local_events) = (0, 0);
        if input.has_ended {
            return;
        }
        if input.pending.is_empty() {
            match self.session.read(&mut input.bytes) {
                Ok(count) => input.pending = 0..count,
                Err(Stall::Ended(_)) => {
                    input.has_ended = true;
                    let _ = local.shutdown(Shutdown::Write);
                    return;
                }
                Err(stall) => {
                    input.network_events = awaited_event(&stall);
                    return;
                }
            }
        }
        match local.write(&input.bytes[input.pending.clone()]) {
            Ok(count) => input.pending.start += count,
            Err(error) if error.kind() == ErrorKind::WouldBlock => input.local_events = POLLOUT,
            Err(_) => input.has_ended = true,
        }
    }

    /// Moves at most one record from the plugin to the client.
    fn relay_output(&mut self, mut local: &UnixStream, output: &mut Buffer) {
        (output.network_events, output.local_events) = (0, 0);
        if output.pending.is_empty() {
            match local.read(&mut output.bytes) {
                Ok(count) if count != 0 => output.pending = 0..count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    output.local_events = POLLIN;
                    return;
                }
                _ => {
                    output.has_ended = true;
                    return self.session.shut_down();
                }
            }
        }
        match self.session.write(&output.bytes[output.pending.clone()]) {
            Ok(_) => output.pending = 0..0,
            Err(Stall::Ended(_)) => output.has_ended = true,
            Err(stall) => output.network_events = awaited_event(&stall),
        }
    }

    /// Relays until the plugin has shut down its end of `local`, or the connection has ended.
    pub(crate) fn run(mut self, local: &UnixStream) -> Result<()> {
        local.set_nonblocking(true)?;
        let [mut input, mut output] = [(); 2].map(|()| Buffer { bytes: vec![0; RECORD_BYTES], ..Buffer::default() });
        let (clock, mut check_at) = (self.port.host.clock(), Duration::ZERO);
        loop {
            let now = clock.mono();
            if now >= check_at {
                self.check()?;
                check_at = now + CHECK_INTERVAL;
            }
            self.relay_input(local, &mut input);
            self.relay_output(local, &mut output);
            if output.has_ended {
                return Ok(());
            }
            if input.is_busy() || output.is_busy() {
                continue;
            }
            let local_events = input.local_events | output.local_events;
            let network = PollFd::new(&*self.peer.network, input.network_events | output.network_events);
            let mut ready = [network, PollFd::new(local, local_events)];
            wait(&mut ready[..if local_events == 0 { 1 } else { 2 }], check_at - now);
            if ready[0].has_hung_up() {
                return Ok(());
            }
        }
    }
}
