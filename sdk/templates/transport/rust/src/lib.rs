// SPDX-License-Identifier: Apache-2.0
//! @NAME@: an unencrypted TCP transport between members. Each peer has one outbound connection, with a
//! writer thread and a thread that detects a lost peer.
//!
//! A connection starts with the sender's id (u64) and the cluster token (u32 length, bytes), and is
//! acknowledged with one byte. A frame is a u64 sender, a u32 lane, a u32 length, a u32 CRC-32C of those
//! fields and the payload, and then the payload. A frame on the PING lane is acknowledged with one byte.
//! `keyway::transport` defines each function.
//!
//! The transport ignores the member's peer certificates. Data and the cluster token cross the network in clear text,
//! and anyone who knows that token can act as a member. All members of a cluster need the same transport.
use keyway::host::Log;
use keyway::journal::crc32c;
use keyway::sys::kw_transport_stats;
use keyway::transport::{Frame, Peer, Sink, Transport};
use keyway::{Code, Error, Host, Options, Plugin, Result, Server};
use std::collections::{HashMap, VecDeque};
use std::io::{self, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

const QUEUED_BYTES_MAX: usize = 64 << 20;
const CONNECTIONS_MAX: usize = 256;
const PING: u32 = 2; // A lane number that no real lane has.
const PATIENCE: Duration = Duration::from_millis(500); // Timeout for an unresponsive peer.
const PAUSE: Duration = Duration::from_millis(50); // Delay between connection attempts.

/// A peer and its queued frames.
struct Link {
    id: u64,
    self_id: Arc<AtomicU64>,
    addresses: Vec<SocketAddr>,
    queue: Mutex<Queue>,
    changed: Condvar,
}
#[derive(Default)]
struct Queue {
    lanes: [VecDeque<Vec<u8>>; 2],
    bytes: usize,
    socket: Option<TcpStream>, // None while disconnected; frames are then dropped.
    is_doubted: bool,          // Reported as down until the peer answers.
    is_lost: bool,
    is_closed: bool,
    stats: kw_transport_stats,
}
type Links = Mutex<HashMap<u64, Arc<Link>>>;

struct Tcp {
    log: Log,
    self_id: Arc<AtomicU64>,
    links: Arc<Links>,
    net: Mutex<Net>,
}
#[derive(Default)]
struct Net {
    token: String,
    sink: Option<Arc<Mutex<Sink>>>, // Serializes the calls to the sink.
    servers: Vec<Server>,
    threads: Vec<JoinHandle<()>>, // Includes closed links.
}

fn address_of(url: &str) -> Result<SocketAddr> {
    let address = url.strip_prefix("http://").or_else(|| url.strip_prefix("tcp://")).and_then(|at| at.parse().ok());
    address.ok_or_else(|| {
        Error::new(Code::InvalidArgument, format!("{url}: this transport needs http://ADDRESS:PORT with an IP address"))
    })
}

// ---- outbound connections

fn wire(self_id: u64, lane: u32, head: &[u8], body: &[u8]) -> Vec<u8> {
    let length = head.len() + body.len();
    let mut wire = Vec::with_capacity(20 + length);
    wire.extend(self_id.to_le_bytes());
    wire.extend(lane.to_le_bytes());
    wire.extend((length as u32).to_le_bytes());
    let sum = [head, body].iter().fold(crc32c(0, &wire), |sum, part| crc32c(sum, part));
    wire.extend(sum.to_le_bytes());
    wire.extend(head);
    wire.extend(body);
    wire
}

impl Link {
    fn close(&self) {
        let mut queue = self.queue.lock().unwrap();
        queue.is_closed = true;
        if let Some(socket) = &queue.socket {
            let _ = socket.shutdown(Shutdown::Both);
        }
        self.changed.notify_all();
    }
    /// Returns false if the queue is full.
    fn add(&self, frame: &Frame) -> bool {
        let mut queue = self.queue.lock().unwrap();
        let length = frame.head().len() + frame.body().len();
        if queue.socket.is_none() || length as u64 > Tcp::FRAME_BYTES_MAX {
            queue.stats.send_failures += 1;
            return true;
        }
        if queue.bytes != 0 && queue.bytes + length > QUEUED_BYTES_MAX {
            return false;
        }
        self.push(&mut queue, wire(self.self_id.load(SeqCst), frame.lane(), frame.head(), frame.body()));
        true
    }
    fn push(&self, queue: &mut Queue, wire: Vec<u8>) {
        queue.bytes += wire.len();
        queue.lanes[wire[8].min(1) as usize].push_back(wire); // The limit depends on the lane.
        self.changed.notify_all();
    }
    /// Waits for a frame. Returns None if the link is closed or the connection is lost.
    fn take(&self) -> Option<Vec<u8>> {
        let mut queue = self.queue.lock().unwrap();
        while !queue.is_closed && !queue.is_lost {
            if let Some(frame) = queue.lanes.iter_mut().find_map(VecDeque::pop_front) {
                queue.bytes -= frame.len();
                queue.stats.sent_bytes += frame.len() as u64;
                return Some(frame);
            }
            queue = self.changed.wait(queue).unwrap();
        }
        None
    }
    /// The peer closed its inbound connection, so it counts as down until it answers a ping.
    fn doubt(&self, sink: &Mutex<Sink>) {
        let mut queue = self.queue.lock().unwrap();
        if queue.socket.is_none() || std::mem::replace(&mut queue.is_doubted, true) {
            return;
        }
        drop(queue);
        sink.lock().unwrap().peer_is_up(self.id, false);
        self.push(&mut self.queue.lock().unwrap(), wire(self.self_id.load(SeqCst), PING, &[], &[]));
    }
    /// The peer sends only acknowledgements on this connection.
    fn hear(&self, mut socket: &TcpStream, sink: &Mutex<Sink>) {
        while let Ok(1) = socket.read(&mut [0]) {
            let was_doubted = std::mem::take(&mut self.queue.lock().unwrap().is_doubted);
            if was_doubted {
                sink.lock().unwrap().peer_is_up(self.id, true);
            }
        }
        self.queue.lock().unwrap().is_lost = true;
        self.changed.notify_all();
    }
    fn greet(&self, address: &SocketAddr, token: &str) -> io::Result<TcpStream> {
        let mut socket = TcpStream::connect_timeout(address, PATIENCE)?;
        socket.set_nodelay(true)?;
        socket.write_all(&self.self_id.load(SeqCst).to_le_bytes())?;
        socket.write_all(&(token.len() as u32).to_le_bytes())?;
        socket.write_all(token.as_bytes())?;
        socket.set_read_timeout(Some(PATIENCE))?;
        socket.read_exact(&mut [0])?; // Wait for the peer to accept the handshake.
        socket.set_read_timeout(None)?;
        Ok(socket)
    }
    /// Send until the connection is lost or the link is closed.
    fn write_all(&self, token: &str, sink: &Mutex<Sink>) -> io::Result<()> {
        let found = self.addresses.iter().find_map(|address| self.greet(address, token).ok());
        let mut socket = found.ok_or(io::ErrorKind::NotConnected)?;
        self.queue.lock().unwrap().socket = Some(socket.try_clone()?);
        sink.lock().unwrap().peer_is_up(self.id, true);
        let heard = socket.try_clone()?;
        std::thread::scope(|scope| {
            Builder::new().spawn_scoped(scope, || self.hear(&heard, sink))?;
            while let Some(frame) = self.take() {
                if socket.write_all(&frame).is_err() {
                    break;
                }
            }
            socket.shutdown(Shutdown::Both) // Unblocks hear().
        })
    }
    fn run(&self, token: &str, sink: &Mutex<Sink>) {
        while !self.queue.lock().unwrap().is_closed {
            let _ = self.write_all(token, sink); // The kernel retransmits lost frames.
            let mut queue = self.queue.lock().unwrap();
            let (was_up, is_closed) = (queue.socket.is_some(), queue.is_closed);
            *queue = Queue { is_closed, stats: queue.stats, ..Queue::default() };
            drop(queue);
            if is_closed {
                return;
            }
            if was_up {
                sink.lock().unwrap().peer_is_up(self.id, false);
            }
            std::thread::sleep(PAUSE);
        }
    }
}

// ---- inbound connections

struct Incoming {
    token: String,
    sink: Arc<Mutex<Sink>>,
    links: Arc<Links>,
    log: Log,
}

impl Incoming {
    fn serve(&self, socket: &TcpStream) {
        let mut sender = 0;
        let _ = self.receive(socket, &mut sender);
        let link = self.links.lock().unwrap().get(&sender).cloned();
        link.iter().for_each(|link| link.doubt(&self.sink));
    }
    /// Reads until the connection closes. `sender` is the id that the peer claims.
    fn receive(&self, mut socket: &TcpStream, sender: &mut u64) -> io::Result<()> {
        let mut input = BufReader::with_capacity(1 << 16, socket);
        let (mut id, mut length, mut shown) = ([0; 8], [0; 4], vec![0; self.token.len()]);
        input.read_exact(&mut id)?;
        input.read_exact(&mut length)?;
        if length == (self.token.len() as u32).to_le_bytes() {
            input.read_exact(&mut shown)?;
        }
        if shown != self.token.as_bytes() {
            let reason = "another cluster token";
            self.log.warn("peer_refused", &[("address", &socket.peer_addr()?), ("reason", &reason)]);
            return Ok(());
        }
        *sender = u64::from_le_bytes(id);
        socket.write_all(&[1])?;
        loop {
            let mut head = [0; 20];
            input.read_exact(&mut head)?;
            let word = |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
            let (lane, length, sum) = (word(8), word(12), word(16));
            if length as u64 > Tcp::FRAME_BYTES_MAX {
                return Ok(());
            }
            let mut frame = Vec::new(); // Grow the buffer as data arrives, because the length is untrusted.
            input.by_ref().take(length as u64).read_to_end(&mut frame)?;
            if crc32c(crc32c(0, &head[..16]), &frame) != sum {
                return Ok(());
            }
            *sender = word(0) as u64 | (word(4) as u64) << 32;
            if lane == PING {
                socket.write_all(&[1])?;
                continue;
            }
            if let Some(link) = self.links.lock().unwrap().get(sender) {
                link.queue.lock().unwrap().stats.received_bytes += length as u64;
            }
            self.sink.lock().unwrap().frame(*sender, lane, &frame);
        }
    }
}

// ---- the plugin

impl Plugin for Tcp {
    fn start(host: Host, _options: &Options) -> Result<Tcp> {
        Ok(Tcp { log: host.log(), self_id: Arc::default(), links: Arc::default(), net: Mutex::default() })
    }
}

impl Drop for Tcp {
    fn drop(&mut self) {
        self.links.lock().unwrap().drain().for_each(|(_, link)| link.close());
        let net = std::mem::take(self.net.get_mut().unwrap());
        net.threads.into_iter().for_each(|thread| drop(thread.join()));
    }
}

impl Transport for Tcp {
    fn listen(&self, self_id: u64, cluster_token: &str, urls: &[&str], sink: Sink) -> Result<()> {
        let mut net = self.net.lock().unwrap();
        let sink = Arc::new(Mutex::new(sink));
        for url in urls {
            let (token, links) = (cluster_token.to_owned(), self.links.clone());
            let incoming = Incoming { token, sink: sink.clone(), links, log: self.log };
            let serve = move |socket: &TcpStream, _| incoming.serve(socket);
            let named = |error: Error| Error::new(error.code, format!("{url}: {}", error.text));
            net.servers.push(Server::listen(&address_of(url)?.to_string(), CONNECTIONS_MAX, serve).map_err(named)?);
        }
        self.self_id.store(self_id, SeqCst);
        (net.token, net.sink) = (cluster_token.into(), Some(sink));
        Ok(())
    }

    fn set_peers(&self, self_id: u64, peers: &[Peer]) -> Result<()> {
        let (mut net, mut links) = (self.net.lock().unwrap(), self.links.lock().unwrap());
        let mut outcome = Ok(());
        let mut before = std::mem::take(&mut *links);
        self.self_id.store(self_id, SeqCst);
        net.threads.retain(|thread| !thread.is_finished());
        for peer in peers.iter().filter(|peer| peer.id != 0) {
            let mut addresses = Vec::new();
            for url in &peer.urls {
                match address_of(url) {
                    Ok(address) => addresses.push(address),
                    Err(error) => {
                        let text = format!("member {}: {}", peer.id, error.text);
                        outcome = outcome.and(Err(Error::new(error.code, text)));
                    }
                }
            }
            if before.get(&peer.id).map_or(false, |link| link.addresses == addresses) {
                links.extend(before.remove_entry(&peer.id));
                continue;
            }
            let (queue, changed) = (Mutex::default(), Condvar::new());
            let link = Arc::new(Link { id: peer.id, self_id: self.self_id.clone(), addresses, queue, changed });
            let (own, token, sink) = (link.clone(), net.token.clone(), net.sink.clone().expect("it listens"));
            net.threads.push(Builder::new().spawn(move || own.run(&token, &sink))?);
            links.insert(peer.id, link);
        }
        before.values().for_each(|link| link.close()); // Their threads exit soon, and the core thread must not block.
        outcome
    }

    fn send(&self, frames: &[Frame]) -> usize {
        let links = self.links.lock().unwrap();
        // The frame is dropped if the peer is unknown.
        frames.iter().take_while(|frame| links.get(&frame.peer()).map_or(true, |link| link.add(frame))).count()
    }

    fn stats(&self, peer: u64) -> Option<kw_transport_stats> {
        let link = self.links.lock().unwrap().get(&peer)?.clone();
        let stats = link.queue.lock().unwrap().stats;
        Some(stats)
    }

    fn check_url(&self, url: &str) -> Result<()> {
        address_of(url).map(|_| ())
    }
}

keyway::plugin! {
    Tcp,
    id: "@NAME@",
    stability: "alpha",
    provides: [transport],
    needs: [log],
    options: {}
}
