//! Allocates the IP addresses of a container network.
//!
//! To simulate a network partition, the harness disconnects a container from the network. The
//! container engine would then give that container's address to the next container that starts. The
//! harness therefore allocates addresses itself, so that the disconnected container can get its
//! address back.

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr};

/// The unused addresses of a subnet.
#[derive(Debug)]
pub(super) struct AddressPool {
    /// The next address that has never been allocated.
    next: u32,
    /// The subnet's broadcast address. Only lower addresses are allocated.
    end: u32,
    /// The host's address, which is never allocated.
    gateway: Ipv4Addr,
    released: VecDeque<Ipv4Addr>,
}

impl AddressPool {
    /// Creates a pool for a subnet such as `172.18.0.0/16`. Returns `None` if the subnet or the
    /// gateway is not valid IPv4.
    pub(super) fn new(subnet: &str, gateway: IpAddr) -> Option<Self> {
        let IpAddr::V4(gateway) = gateway else {
            return None;
        };
        let (first, length) = subnet.split_once('/')?;
        let first = u32::from(first.parse::<Ipv4Addr>().ok()?);
        let length: u32 = length.parse().ok().filter(|length| *length <= 32)?;
        let last = first | u32::MAX.checked_shr(length).unwrap_or(0);
        Some(Self {
            next: first.saturating_add(1),
            end: last,
            gateway,
            released: VecDeque::new(),
        })
    }

    /// Allocates an address, or returns `None` if all are in use.
    ///
    /// Fresh addresses are used first, so a new container is rarely mistaken for an old one.
    pub(super) fn allocate(&mut self) -> Option<Ipv4Addr> {
        if Ipv4Addr::from(self.next) == self.gateway {
            self.next += 1;
        }
        if self.next < self.end {
            self.next += 1;
            return Some(Ipv4Addr::from(self.next - 1));
        }
        self.released.pop_front()
    }

    pub(super) fn release(&mut self, address: Ipv4Addr) {
        self.released.push_back(address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(subnet: &str, gateway: &str) -> Vec<String> {
        let mut addresses = AddressPool::new(subnet, gateway.parse().unwrap()).unwrap();
        std::iter::from_fn(|| addresses.allocate())
            .map(|address| address.to_string())
            .collect()
    }

    #[test]
    fn allocates_each_usable_address_once() {
        assert_eq!(
            all("10.1.2.8/29", "10.1.2.9"),
            [
                "10.1.2.10",
                "10.1.2.11",
                "10.1.2.12",
                "10.1.2.13",
                "10.1.2.14"
            ]
        );
        assert_eq!(all("10.0.0.0/30", "10.0.0.2"), ["10.0.0.1"]);
        assert_eq!(all("255.255.255.252/30", "255.255.255.254").len(), 1);
        assert_eq!(all("10.0.0.1/32", "10.0.0.1"), [""; 0]);
        assert_eq!(all("172.18.0.0/16", "172.18.0.1").len(), 65_533);
    }

    #[test]
    fn reuses_released_addresses_last() {
        let mut addresses = AddressPool::new("10.0.0.0/29", "10.0.0.1".parse().unwrap()).unwrap();
        let first = addresses.allocate().unwrap();
        addresses.release(first);
        let rest: Vec<Ipv4Addr> = std::iter::from_fn(|| addresses.allocate()).collect();
        assert_eq!(rest.len(), 5);
        assert_eq!(rest.last(), Some(&first));
    }

    #[test]
    fn rejects_invalid_subnets() {
        for subnet in ["", "10.0.0.0", "10.0.0.0/33", "fd00::/64", "10.0.0/8"] {
            assert!(AddressPool::new(subnet, "10.0.0.1".parse().unwrap()).is_none());
        }
        assert!(AddressPool::new("10.0.0.0/8", "fd00::1".parse().unwrap()).is_none());
    }
}
