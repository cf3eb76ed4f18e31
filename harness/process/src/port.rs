//! Allocates ports for processes to listen on.
//!
//! If the harness chose an ephemeral port, the kernel could assign it to another socket before the
//! process binds it. This module therefore picks ports below the ephemeral range. Another program
//! can only take such a port by asking for that exact number.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::Mutex;
use std::sync::PoisonError;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

const MIN_PORT: u16 = 12_000;
/// The default start of the kernel's ephemeral port range.
const DEFAULT_EPHEMERAL_START: u16 = 32_768;

static NEXT: Mutex<Option<u16>> = Mutex::new(None);

/// Returns an unused loopback port. Ports are not repeated until the whole range has been used.
///
/// # Errors
/// Fails if every port in the range is in use.
pub fn free_port() -> io::Result<u16> {
    let highest = ephemeral_start().saturating_sub(1).max(MIN_PORT + 1);
    let mut next = NEXT.lock().unwrap_or_else(PoisonError::into_inner);
    // Start at a random port, so that concurrent harnesses rarely collide.
    let start = next.unwrap_or_else(|| StdRng::from_os_rng().random_range(MIN_PORT..=highest));
    let mut port = start;
    loop {
        let following = if port >= highest { MIN_PORT } else { port + 1 };
        if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            *next = Some(following);
            return Ok(port);
        }
        port = following;
        if port == start {
            return Err(io::Error::new(
                io::ErrorKind::AddrInUse,
                format!("every port from {MIN_PORT} to {highest} is in use"),
            ));
        }
    }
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
        let (first, second) = (free_port().unwrap(), free_port().unwrap());
        assert_ne!(first, second);
        assert!(first < ephemeral_start() && first >= MIN_PORT);
    }
}
