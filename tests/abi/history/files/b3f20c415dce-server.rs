// SPDX-License-Identifier: Apache-2.0
use crate::error::catch;
use crate::{Code, Error, Result};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::io::AsRawFd;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

/// A TCP port with a thread for each client: the simplest server that there is, good for thousands of them. Dropped,
/// it ends their connections, which ends reads and writes, and waits for the threads.
pub struct Server {
    port: Arc<Port>,
    acceptor: Option<JoinHandle<()>>,
}

struct Port {
    listener: TcpListener,
    is_stopping: AtomicBool,
}

extern "C" {
    fn shutdown(socket: i32, how: i32) -> i32;
    fn getdtablesize() -> i32;
}

/// The descriptors from this one on are kept for the node's files: see `keyway/descriptors.h`.
fn client_descriptors_max() -> i32 {
    // SAFETY: it only reads RLIMIT_NOFILE.
    let all = unsafe { getdtablesize() };
    all - (all / 4).min(1 << 14)
}

impl Server {
    /// `serve` gets each client with its address, in a thread of its own. When there are `clients_max`, others are
    /// closed at once.
    pub fn listen(
        address: &str,
        clients_max: usize,
        serve: impl Fn(&TcpStream, SocketAddr) + Send + Sync + 'static,
    ) -> Result<Server> {
        let refused = |error| Error::new(Code::Unavailable, format!("cannot listen at {address}: {error}"));
        let listener = TcpListener::bind(address).map_err(refused)?;
        let port = Arc::new(Port { listener, is_stopping: AtomicBool::new(false) });
        let (own, serve) = (port.clone(), Arc::new(serve));
        let acceptor = Builder::new().name("acceptor".into()).spawn(move || own.accept_all(clients_max, serve))?;
        Ok(Server { port, acceptor: Some(acceptor) })
    }
}

impl Port {
    fn accept_all<F: Fn(&TcpStream, SocketAddr) + Send + Sync + 'static>(&self, clients_max: usize, serve: Arc<F>) {
        let mut clients: Vec<(Arc<TcpStream>, JoinHandle<()>)> = Vec::new();
        while !self.is_stopping.load(SeqCst) {
            let accepted = self.listener.accept();
            while let Some(ended) = clients.iter().position(|(_, thread)| thread.is_finished()) {
                let _ = clients.swap_remove(ended).1.join();
            }
            let (client, address) = match accepted {
                Ok((client, _)) if client.as_raw_fd() >= client_descriptors_max() => continue,
                Ok(accepted) if clients.len() < clients_max => accepted,
                Ok(_) => continue,
                Err(_) => {
                    // Out of descriptors, for instance.
                    std::thread::sleep(std::time::Duration::from_millis(10));
                    continue;
                }
            };
            let client = Arc::new(client);
            let (own, serve) = (client.clone(), serve.clone());
            let work = move || {
                let _ = catch(|| {
                    serve(&own, address);
                    Ok(())
                });
                let _ = own.shutdown(Shutdown::Both);
            };
            if let Ok(thread) = Builder::new().name("client".into()).spawn(work) {
                clients.push((client, thread));
            }
        }
        for (client, _) in &clients {
            let _ = client.shutdown(Shutdown::Both);
        }
        for (_, thread) in clients {
            let _ = thread.join();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.port.is_stopping.store(true, SeqCst);
        // SAFETY: the socket is open. This ends an accept() that waits.
        unsafe { shutdown(self.port.listener.as_raw_fd(), 2) };
        if let Some(acceptor) = self.acceptor.take() {
            let _ = acceptor.join();
        }
    }
}
