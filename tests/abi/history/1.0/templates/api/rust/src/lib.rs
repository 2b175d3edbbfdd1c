// SPDX-License-Identifier: Apache-2.0
//! @NAME@: a protocol for clients, in lines. Each line is answered by one, and what clients of etcd write is the same
//! data:
//!
//!     PUT KEY VALUE    OK
//!     GET KEY          VALUE, or (none)
//!     DEL KEY          OK
//!
//! A thread serves each client, and waits for the kernel: `keyway::kernel` says what can be asked.
use keyway::api::Api;
use keyway::kernel::{Caller, Kernel, Range};
use keyway::{Host, Options, Plugin, Result, Server};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

const CLIENTS_MAX: usize = 1000;
const LINE_BYTES_MAX: u64 = 1 << 20;

struct Lines {
    kernel: Kernel,
    _server: Server, // Dropped, it waits for its threads.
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
            let _ = converse(client, &own, Caller { user: None, address: &address }); // An error: it has gone.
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
            return Ok(()); // Too long, or cut off.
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
        _ => Ok(b"ERROR PUT KEY VALUE, GET KEY and DEL KEY are known".to_vec()),
    }
}

keyway::plugin! {
    Lines,
    id: "@NAME@",
    stability: "alpha",
    provides: [api],
    needs: [kernel],
    options: {
        /// Where clients connect: an address and a port.
        listen: "string" = "127.0.0.1:7000",
    }
}
