// SPDX-License-Identifier: Apache-2.0
use crate::connection::{ClientPort, Connection};
use crate::error::catch;
use crate::{Code, Error, Host, Result};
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
    // The last reference must be dropped here, on the control thread.
    _clients: Option<Arc<ClientPort>>,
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
pub(crate) fn client_descriptors_max() -> i32 {
    // SAFETY: it only reads RLIMIT_NOFILE.
    let all = unsafe { getdtablesize() };
    all - (all / 4).min(1 << 14)
}

impl Server {
    /// Calls `serve` for each client, in a thread of its own. Clients beyond `clients_max` are closed at once.
    ///
    /// With `use_tls`, the port serves only TLS if the member has a certificate for clients. It then identifies clients by
    /// their certificates, and closes a connection whose certificate is revoked. `keywayctl disconnect` closes connections
    /// too. The plugin needs `identity`, `clock`, `connections` and `log`.
    pub fn start(
        host: Host,
        address: &str,
        use_tls: bool,
        clients_max: usize,
        serve: impl Fn(&Connection) + Send + Sync + 'static,
    ) -> Result<Server> {
        let clients = Arc::new(ClientPort::new(host, use_tls)?);
        let own = clients.clone();
        Server::bind(address, clients_max, Some(clients), move |client, address| own.serve(client, address, &serve))
    }

    /// Like [`Server::start`], but for bare sockets. They bypass the member's client certificates and
    /// `keywayctl disconnect`.
    pub fn listen(
        address: &str,
        clients_max: usize,
        serve: impl Fn(&TcpStream, SocketAddr) + Send + Sync + 'static,
    ) -> Result<Server> {
        Server::bind(address, clients_max, None, move |client, address| serve(client, address))
    }

    fn bind(
        address: &str,
        clients_max: usize,
        clients: Option<Arc<ClientPort>>,
        serve: impl Fn(&Arc<TcpStream>, SocketAddr) + Send + Sync + 'static,
    ) -> Result<Server> {
        let refused = |error| Error::new(Code::Unavailable, format!("cannot listen on {address}: {error}"));
        let listener = TcpListener::bind(address).map_err(refused)?;
        let port = Arc::new(Port { listener, is_stopping: AtomicBool::new(false) });
        let (own, serve) = (port.clone(), Arc::new(serve));
        let acceptor = Builder::new().name("acceptor".into()).spawn(move || own.accept_all(clients_max, serve))?;
        Ok(Server { port, acceptor: Some(acceptor), _clients: clients })
    }
}

impl Port {
    fn accept_all<F>(&self, clients_max: usize, serve: Arc<F>)
    where
        F: Fn(&Arc<TcpStream>, SocketAddr) + Send + Sync + 'static,
    {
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
