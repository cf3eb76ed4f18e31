//! Decides who may connect to a port that the harness has opened on a container network.
//!
//! The harness listens on the network's gateway address. Linux delivers a packet for that address
//! from any interface, so containers of other networks reach it too, although the network is internal.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::net::{TcpListener, TcpStream};

use crate::sockets::{self, Endpoints};

/// The address and the gateway of each container. Each run has its own gateway, so the runs of one
/// process can share this list.
static MEMBERS: Mutex<Vec<(IpAddr, IpAddr)>> = Mutex::new(Vec::new());

fn members() -> MutexGuard<'static, Vec<(IpAddr, IpAddr)>> {
    MEMBERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Admits one container to the ports on its gateway, until this value is dropped.
#[derive(Debug)]
pub struct Membership((IpAddr, IpAddr));

impl Membership {
    pub fn new(container: IpAddr, gateway: IpAddr) -> Self {
        members().push((container, gateway));
        Self((container, gateway))
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        let mut members = members();
        // A new container may have the same address already, so only one entry is removed.
        if let Some(index) = members.iter().position(|member| *member == self.0) {
            members.swap_remove(index);
        }
    }
}

/// Returns whether a connection comes from a container of the run, a process of the current user or
/// a descendant of the harness. This reads `/proc` if the client is on the host.
pub fn is_trusted((client, server): Endpoints) -> bool {
    let is_member = members().contains(&(client.ip(), server.ip()));
    is_member || sockets::is_own((client, server))
}

/// Applies [`is_trusted`] to a connection that was accepted at `local`, without blocking.
pub async fn is_trusted_peer(peer: io::Result<SocketAddr>, local: SocketAddr) -> bool {
    let Ok(peer) = peer else { return false };
    let trusted = tokio::task::spawn_blocking(move || is_trusted((peer, local)));
    trusted.await.unwrap_or(false)
}

/// Returns whether an accepted connection may be served. On loopback, each protocol decides that.
pub fn admits(client: &TcpStream, peer: SocketAddr) -> bool {
    client
        .local_addr()
        .is_ok_and(|local| local.ip().is_loopback() || is_trusted((peer, local)))
}

/// Accepts the next connection that may be served, and closes all others without reading from them.
/// Use this for every listener on [`Driver::host_address`](crate::Driver::host_address). It is cancel
/// safe.
pub async fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    loop {
        let (client, peer) = listener.accept().await?;
        if admits(&client, peer) {
            return Ok((client, peer));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_trusted_only_at_its_own_gateway_and_while_it_exists() {
        let ip = |last| IpAddr::from([203, 0, 113, last]);
        let trusts = |client, server| is_trusted(((ip(client), 1).into(), (ip(server), 2).into()));
        let membership = Membership::new(ip(2), ip(1));
        assert!(trusts(2, 1));
        assert!(!trusts(3, 1));
        assert!(!trusts(2, 129));
        let successor = Membership::new(ip(2), ip(1));
        drop(membership);
        assert!(trusts(2, 1));
        drop(successor);
        assert!(!trusts(2, 1));
    }
}
