// SPDX-License-Identifier: Apache-2.0
//! @NAME@: a line-based client protocol for the same data that etcd clients see. Each request line gets one
//! response line:
//!
//!     PUT KEY VALUE      OK
//!     GET KEY            VALUE, or (none)
//!     DEL KEY            OK
//!
//! Each client has a thread, which blocks on the kernel. `keyway::kernel` lists the other requests.
use keyway::api::Api;
use keyway::kernel::{Caller, Kernel, Range};
use keyway::{Host, Options, Plugin, Result, Server};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

const CLIENTS_MAX: usize = 1000;
const LINE_BYTES_MAX: u64 = 1 << 20;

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
            let address = format!("{address}");
            let _ = converse(client, &own, Caller { user: None, address: &address }); // An error means that the client has disconnected.
        };
        Ok(Lines { kernel, _server: Server::listen(options.text("listen"), CLIENTS_MAX, serve)? })
    }
}
impl Api for Lines {}

fn converse(mut client: &TcpStream, kernel: &Kernel, caller: Caller) -> std::io::Result<()> {
    let mut input = BufReader::new(client);
    loop {
        let mut line = Vec::new();
        input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
        if line.pop() != Some(b'\n') {
            return Ok(()); // The line is too long or incomplete.
        }
        let mut reply = answer(line.strip_suffix(b"\r").unwrap_or(&line), kernel, caller)
            .unwrap_or_else(|error| format!("ERROR {}", error.text).into());
        reply.push(b'\n');
        client.write_all(&reply)?;
    }
}

fn answer(line: &[u8], kernel: &Kernel, caller: Caller) -> Result<Vec<u8>> {
    let words: Vec<&[u8]> = line.splitn(3, |byte| *byte == b' ').collect();
    match words[..] {
        [b"GET", key] => {
            let reply = kernel.range(caller, Range { key, ..Range::default() })?;
            let value = reply.records().next().map(|record| record.value.to_vec());
            Ok(value.unwrap_or_else(|| b"(none)".to_vec()))
        }
        [b"PUT", key, value] => kernel.put(caller, key, value, 0).map(|_| b"OK".to_vec()),
        [b"DEL", key] => kernel.delete(caller, key, b"").map(|_| b"OK".to_vec()),
        _ => Ok(b"ERROR expected PUT KEY VALUE, GET KEY or DEL KEY".to_vec()),
    }
}

keyway::plugin! {
    Lines,
    id: "@NAME@",
    stability: "alpha",
    provides: [api],
    needs: [kernel],
    options: {
        /// Address and port on which to accept clients.
        listen: "string" = "127.0.0.1:7000",
    }
}
