//! TCP listeners: handed over by systemd, or bound here.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use listenfd::ListenFd;
use rustix::io::Errno;
use rustix::net::sockopt::set_ipv6_v6only;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

const BACKLOG: u32 = 1_024;

/// The listeners of the service's socket unit. They stay open while the process restarts.
#[derive(Default)]
pub struct InheritedListeners(Vec<std::net::TcpListener>);

impl InheritedListeners {
    /// Call this before any thread starts, because it changes the environment.
    pub fn take() -> Self {
        let mut given = ListenFd::from_env();
        Self(
            (0..given.len())
                .filter_map(|index| given.take_tcp_listener(index).ok()?)
                .collect(),
        )
    }

    /// Removes and returns the listeners on this address's port.
    pub fn take_for_port(&mut self, address: Option<SocketAddr>) -> Self {
        let port = address.map(|address| address.port());
        Self(
            self.0
                .extract_if(.., |given| {
                    given.local_addr().is_ok_and(|own| Some(own.port()) == port)
                })
                .collect(),
        )
    }

    /// The remaining listeners, or a new one at `address` if there are none.
    pub async fn or_bind(self, address: Option<SocketAddr>) -> io::Result<TcpListeners> {
        let mut all = Vec::new();
        for given in self.0 {
            given.set_nonblocking(true)?;
            all.push(TcpListener::from_std(given)?);
        }

        if let Some(address) = address.filter(|_| all.is_empty()) {
            all.push(bind(address).await?);
        }
        Ok(TcpListeners(all))
    }
}

/// Listens on `address`. `[::]` means every address of the machine, whatever `net.ipv6.bindv6only` says, and also if the
/// kernel has no IPv6.
pub async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    if address.ip() != Ipv6Addr::UNSPECIFIED {
        return TcpListener::bind(address).await;
    }

    let socket = match TcpSocket::new_v6() {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT) => {
            return TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await;
        }
        socket => socket?,
    };

    set_ipv6_v6only(&socket, false)?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// The listeners for one purpose. A socket unit may name several addresses for it.
pub struct TcpListeners(Vec<TcpListener>);

impl TcpListeners {
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.0
            .iter()
            .filter_map(|listener| listener.local_addr().ok())
    }

    /// The next connection on any listener.
    pub async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        // A flood on one listener must not starve the others.
        if self.0.len() > 1 {
            self.0.rotate_left(1);
        }

        loop {
            let next = std::future::poll_fn(|context| {
                let mut polled = self.0.iter().map(|listener| listener.poll_accept(context));
                polled
                    .find(std::task::Poll::is_ready)
                    .unwrap_or(std::task::Poll::Pending)
            });

            match next.await {
                // A dual-stack socket reports IPv4 peers as IPv6 addresses.
                Ok((stream, peer)) => {
                    return (stream, (peer.ip().to_canonical(), peer.port()).into());
                }
                Err(error) => back_off_after_accept_error(&error).await,
            }
        }
    }
}

/// Pauses after a failed `accept`, which usually means that file descriptors have run out.
pub async fn back_off_after_accept_error(error: &io::Error) {
    tracing::warn!(%error, "cannot accept a connection");
    tokio::time::sleep(Duration::from_millis(50)).await;
}
