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
//! If the member has a certificate for clients, the port serves only TLS, and verifies client certificates as the etcd API
//! does. Otherwise, and with tls = "off", passwords and values cross the network in clear text. While authentication is
//! disabled, every accepted client may read and write all keys. Values are sent as they are, so a value with a line break
//! looks like several responses: encode values if other clients write such data.
//!
//! Each client has a thread, which blocks on the kernel. Send all its requests through its `Session`, which starts as the
//! user of the client's certificate, checks a login again when needed, and writes the audit records.
use keyway::api::Api;
use keyway::kernel::{Kernel, Range};
use keyway::session::Session;
use keyway::{Code, Connection, Host, Options, Plugin, Result, Server};
use std::io::{BufRead, BufReader, Read, Write};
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
        let serve = move |client: &Connection| {
            // An error means that the client has disconnected.
            let _ = converse(client, Session::for_connection(&own, client));
        };
        let use_tls = options.text("tls") != "off";
        Ok(Lines { kernel, _server: Server::start(host, options.text("listen"), use_tls, CLIENTS_MAX, serve)? })
    }
}
impl Api for Lines {}

fn converse(mut client: &Connection, mut session: Session) -> std::io::Result<()> {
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
fn send_events(mut client: &Connection, session: &mut Session) -> std::io::Result<()> {
    while !client.has_input() {
        let events = match session.take_events(INPUT_POLL_INTERVAL) {
            Ok(events) => events,
            Err(error) => return client.write_all(format!("ERROR {}\n", error.text).as_bytes()),
        };
        for event in events {
            let kind: &[u8] = if event.is_delete { b"DEL" } else { b"PUT " };
            client.write_all(&[kind, event.record().value, b"\n"].concat())?;
        }
    }
    Ok(())
}

keyway::plugin! {
    Lines,
    id: "@NAME@",
    stability: "alpha",
    provides: [api],
    needs: [kernel, identity, clock, connections, log],
    options: {
        /// Address and port on which to accept clients.
        listen: "string" = "127.0.0.1:7000",
        /// auto: serve TLS and verify client certificates if the member has a certificate for clients. off: serve plain text.
        tls: "enum(auto|off)" = "auto",
    }
}
