//! Connects to whichever address of a host answers, much as RFC 8305 describes.
//!
//! `TcpStream::connect` tries the next address only after the previous one has failed. If a firewall drops the packets,
//! that takes minutes, which is longer than any caller waits.
#![forbid(unsafe_code)]

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::net::{TcpStream, ToSocketAddrs, lookup_host};

/// How long to wait for one address before also trying the next.
const HEAD_START: Duration = Duration::from_secs(2);

/// Opens a TCP connection to the first address of `host` that accepts it. The caller sets the time limit.
pub async fn connect(host: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let addresses = HostAddresses::resolve(host).await?;
    addresses
        .first_to_answer(TcpStream::connect, |_| false)
        .await
}

/// At least one address, in the order in which to try them.
#[derive(Debug)]
pub struct HostAddresses(Vec<SocketAddr>);

impl HostAddresses {
    pub async fn resolve(host: impl ToSocketAddrs) -> io::Result<Self> {
        let mut addresses = Vec::from_iter(lookup_host(host).await?);
        let Some(&first) = addresses.first() else {
            return Err(io::Error::other("the host name resolves to no address"));
        };

        // Often a whole family is unreachable, so the other family comes second.
        let other_family = addresses
            .iter()
            .position(|address| address.is_ipv6() != first.is_ipv6());
        if let Some(at) = other_family {
            addresses[1..=at].rotate_right(1);
        }
        Ok(Self(addresses))
    }

    /// Starts an attempt for one address after another, and returns the first success. A slow attempt keeps running,
    /// because it may be the only one that works.
    ///
    /// If all fail, the error is the first that `is_from_peer`, or else the last. A peer's refusal or certificate tells
    /// an operator more than a closed port at another address.
    pub async fn first_to_answer<T, E, Attempt: Future<Output = Result<T, E>>>(
        self,
        mut attempt: impl FnMut(SocketAddr) -> Attempt,
        is_from_peer: fn(&E) -> bool,
    ) -> Result<T, E> {
        let mut waiting = self.0.into_iter();
        let mut running = FuturesUnordered::new();
        let mut failure = None;

        loop {
            if let Some(address) = waiting.next() {
                running.push(attempt(address));
            }
            match tokio::time::timeout(HEAD_START, running.next()).await {
                Ok(Some(Ok(connected))) => return Ok(connected),
                Ok(Some(Err(error))) => failure = failure.filter(is_from_peer).or(Some(error)),
                Ok(None) => return Err(failure.expect("there is at least one address")),
                Err(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nothing connects to these addresses.
    async fn resolve(addresses: &[&str]) -> io::Result<HostAddresses> {
        let addresses = addresses.iter().map(|text| text.parse().unwrap());
        HostAddresses::resolve(&Vec::<SocketAddr>::from_iter(addresses)[..]).await
    }

    /// The port says how the attempt ends.
    async fn attempt(address: SocketAddr) -> Result<u16, &'static str> {
        match address.port() {
            1 => std::future::pending().await,
            2 => Err("closed"),
            3 => Err("certificate"),
            port => Ok(port),
        }
    }

    #[tokio::test]
    async fn a_silent_and_a_closed_address_keep_nobody_from_the_third() {
        let addresses = resolve(&["[::1]:1", "[::1]:2", "[::1]:4"]).await.unwrap();
        assert_eq!(addresses.first_to_answer(attempt, |_| false).await, Ok(4));
    }

    #[tokio::test]
    async fn a_peers_error_is_preferred_to_a_closed_port() {
        let addresses = resolve(&["[::1]:2", "[::1]:3", "[::1]:2"]).await.unwrap();
        let failed = addresses.first_to_answer(attempt, |error| *error == "certificate");
        assert_eq!(failed.await, Err("certificate"));
    }

    #[tokio::test]
    async fn the_other_family_comes_second() {
        let found = resolve(&["[::1]:1", "[::1]:2", "127.0.0.1:3", "127.0.0.1:4"]).await;
        let ports = Vec::from_iter(found.unwrap().0.iter().map(SocketAddr::port));
        assert_eq!(ports, [1, 3, 2, 4]);
    }

    #[tokio::test]
    async fn a_host_without_an_address_is_an_error() {
        let error = resolve(&[]).await.unwrap_err();
        assert_eq!(error.to_string(), "the host name resolves to no address");
    }
}
