// SPDX-License-Identifier: Apache-2.0
//! @NAME@: a line-based client protocol for the same data that etcd clients see. Each request line gets one
//! response line:
//!
//!     LOGIN NAME PASSWORD  OK
//!     TOKEN TOKEN          OK
//!     PUT KEY VALUE        OK
//!     GET KEY              VALUE, or (none)
//!     DEL KEY              OK
//!     WATCH KEY            OK, then PUT VALUE or DEL for each change, until the next request
//!
//! The protocol has no TLS, so passwords cross the network in clear text. Add TLS before you listen beyond 127.0.0.1.
//!
//! Each client has a thread, which blocks on the kernel. Send all its requests through its `Session`, which checks the
//! login again when needed and writes the audit records.
use keyway::api::Api;
use keyway::kernel::{Kernel, Range};
use keyway::session::Session;
use keyway::{Code, Host, Options, Plugin, Result, Server};
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const CLIENTS_MAX: usize = 1000;
const LINE_BYTES_MAX: u64 = 1 << 20;
const INPUT_POLL_INTERVAL: Duration = Duration::from_millis(100);

struct Lines {
    kernel: Kernel,
    _server: Server, // Joins its threads when dropped.
}
impl Drop for Lines {
    fn drop(&mut self) {
        self.kernel.end();
    }
}

impl Plugin for Lines {
    fn start(host: Host, options: &Options) -> Result<Lines> {
        let kernel = Kernel::new(host);
        let own = kernel.clone();
        let serve = move |client: &TcpStream, address| {
            let _ = converse(client, Session::new(&own, address)); // An error means that the client has disconnected.
        };
        Ok(Lines { kernel, _server: Server::listen(options.text("listen"), CLIENTS_MAX, serve)? })
    }
}
impl Api for Lines {}

fn converse(mut client: &TcpStream, mut session: Session) -> std::io::Result<()> {
    let mut input = BufReader::new(client);
    loop {
        let mut line = Vec::new();
        input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
        if line.pop() != Some(b'\n') {
            return Ok(()); // The line is too long or incomplete.
        }
        let reply = answer(line.strip_suffix(b"\r").unwrap_or(&line), &mut session);
        let is_watching = reply.is_ok() && line.starts_with(b"WATCH ");
        let mut reply = reply.unwrap_or_else(|error| format!("ERROR {}", error.text).into());
        reply.push(b'\n');
        client.write_all(&reply)?;
        if is_watching && input.buffer().is_empty() {
            send_events(client, &mut session)?;
        }
        session.close_watch();
    }
}

fn answer(line: &[u8], session: &mut Session) -> Result<Vec<u8>> {
    let words: Vec<&[u8]> = line.splitn(3, |byte| *byte == b' ').collect();
    match words[..] {
        [b"LOGIN", name, password] => session.log_in(name, password)?,
        [b"TOKEN", token] => session.log_in_with_token(token)?,
        [b"GET", key] => {
            let reply = session.range(Range { key, ..Range::default() })?;
            let value = reply.records().next().map(|record| record.value.to_vec());
            return Ok(value.unwrap_or_else(|| b"(none)".to_vec()));
        }
        [b"PUT", key, value] => drop(session.put(key, value, 0)?),
        [b"DEL", key] => drop(session.delete(key, b"")?),
        [b"WATCH", key] => session.watch(key, b"")?,
        _ => {
            session.report_refusal("unknown command", Code::InvalidArgument);
            return Ok(b"ERROR expected LOGIN, TOKEN, PUT, GET, DEL or WATCH".to_vec());
        }
    }
    Ok(b"OK".to_vec())
}

/// Sends the changes of the watch until it ends, or the client sends more or disconnects.
fn send_events(mut client: &TcpStream, session: &mut Session) -> std::io::Result<()> {
    loop {
        client.set_nonblocking(true)?;
        let is_idle = matches!(client.peek(&mut [0]), Err(error) if error.kind() == ErrorKind::WouldBlock);
        client.set_nonblocking(false)?;
        if !is_idle {
            return Ok(());
        }
        let events = match session.take_events(INPUT_POLL_INTERVAL) {
            Ok(events) => events,
            Err(error) => return client.write_all(format!("ERROR {}\n", error.text).as_bytes()),
        };
        for event in events {
            let kind: &[u8] = if event.is_delete { b"DEL" } else { b"PUT " };
            client.write_all(&[kind, event.record().value, b"\n"].concat())?;
        }
    }
}

keyway::plugin! {
    Lines,
    id: "@NAME@",
    stability: "alpha",
    provides: [api],
    needs: [kernel, identity, clock],
    options: {
        /// Address and port on which to accept clients.
        listen: "string" = "127.0.0.1:7000",
    }
}
