//! Allocates ports for processes to listen on.
//!
//! If the harness chose an ephemeral port, the kernel could assign it to another socket before the
//! process binds it. This module therefore picks ports below the ephemeral range. Another program
//! can only take such a port by asking for that exact number.
//!
//! Another harness could pick the same number before the process binds it, so each harness claims
//! its ports in blocks.

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::os::unix::net::UnixDatagram;
use std::sync::{Mutex, PoisonError};

const MIN_PORT: u16 = 12_000;
/// The default start of the kernel's ephemeral port range.
const DEFAULT_EPHEMERAL_START: u16 = 32_768;
const BLOCK_LEN: u16 = 50;
/// The number of blocks that stay claimed. The ports of older blocks have long been bound.
const MAX_CLAIMS: usize = 8;

static PORTS: Mutex<Ports> = Mutex::new(Ports::new());

struct Ports {
    /// The unused ports of the latest block.
    unused: Range<u16>,
    claims: VecDeque<UnixDatagram>,
}

/// Returns an unused loopback port. Ports are not repeated until the whole range has been used.
///
/// # Errors
/// Fails if every port in the range is in use.
pub fn free_port() -> io::Result<u16> {
    PORTS.lock().unwrap_or_else(PoisonError::into_inner).take()
}

impl Ports {
    const fn new() -> Self {
        Self {
            unused: 0..0,
            claims: VecDeque::new(),
        }
    }

    fn take(&mut self) -> io::Result<u16> {
        let is_free = |port: &u16| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
        if let Some(port) = self.unused.find(is_free) {
            return Ok(port);
        }
        let blocks = (ephemeral_start().saturating_sub(MIN_PORT) / BLOCK_LEN).max(1);
        let first = match self.unused.end.checked_sub(MIN_PORT) {
            Some(used) => used / BLOCK_LEN,
            None => rand::random_range(0..blocks),
        };
        for block in first..first + blocks {
            let start = MIN_PORT + block % blocks * BLOCK_LEN;
            if self.claims.len() == MAX_CLAIMS {
                self.claims.pop_front();
            }
            match claim(start) {
                Ok(claim) => self.claims.push_back(claim),
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => continue,
                Err(error) => return Err(error),
            }
            self.unused = start..start + BLOCK_LEN;
            if let Some(port) = self.unused.find(is_free) {
                return Ok(port);
            }
        }
        let last = MIN_PORT + blocks * BLOCK_LEN - 1;
        Err(io::Error::new(
            io::ErrorKind::AddrInUse,
            format!("every port from {MIN_PORT} to {last} is in use"),
        ))
    }
}

/// Claims the block of ports that begins at `start`. An abstract socket has the same scope as a
/// port, and the kernel releases it if the harness is killed.
#[cfg(target_os = "linux")]
fn claim(start: u16) -> io::Result<UnixDatagram> {
    use std::os::linux::net::SocketAddrExt as _;
    let name = format!("rehearse-ports-{start}");
    UnixDatagram::bind_addr(&std::os::unix::net::SocketAddr::from_abstract_name(name)?)
}

#[cfg(not(target_os = "linux"))]
fn claim(_: u16) -> io::Result<UnixDatagram> {
    UnixDatagram::unbound()
}

fn ephemeral_start() -> u16 {
    fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range")
        .ok()
        .and_then(|range| range.split_whitespace().next()?.parse().ok())
        .unwrap_or(DEFAULT_EPHEMERAL_START)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_distinct_and_below_ephemeral_range() {
        let first = free_port().unwrap();
        let second = free_port().unwrap();
        assert_ne!(first, second);
        assert!(first < ephemeral_start() && first >= MIN_PORT);
    }

    #[test]
    fn skips_ports_that_another_harness_has_claimed() {
        let mut first = Ports::new();
        let block = first.take().unwrap() / BLOCK_LEN;
        let mut second = Ports::new();
        second.unused = block * BLOCK_LEN..block * BLOCK_LEN;
        assert_ne!(second.take().unwrap() / BLOCK_LEN, block);
    }
}
