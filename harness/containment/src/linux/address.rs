//! Converts between socket addresses and the bytes of a `struct sockaddr`.

use std::ffi::OsStr;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

use nix::libc;
use socket2::{Domain, SockAddr, Socket};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Address {
    /// An IPv4-mapped address is given as IPv4.
    Ip(SocketAddr),
    Unix(UnixName),
    /// An address that leads to no server, such as a netlink one, or one that the kernel rejects.
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum UnixName {
    Path(PathBuf),
    /// A name outside the file system, with `@` for each null byte, as in `/proc/net/unix`.
    Abstract(String),
}

impl Address {
    /// Parses the layouts in ip(7), ipv6(7) and unix(7).
    pub(super) fn parse(bytes: &[u8]) -> Self {
        Self::parse_known(bytes).unwrap_or(Self::Other)
    }

    fn parse_known(bytes: &[u8]) -> Option<Self> {
        let (family, rest) = bytes.split_first_chunk()?;
        let ip = match i32::from(u16::from_ne_bytes(*family)) {
            libc::AF_INET => IpAddr::from(*rest.get(2..)?.first_chunk::<4>()?),
            libc::AF_INET6 => Ipv6Addr::from(*rest.get(6..)?.first_chunk::<16>()?).to_canonical(),
            libc::AF_UNIX if *rest.first()? == 0 => {
                let name = String::from_utf8_lossy(rest).replace('\0', "@");
                return Some(Self::Unix(UnixName::Abstract(name)));
            }
            libc::AF_UNIX => {
                let path = rest.split(|byte| *byte == 0).next()?;
                return Some(Self::Unix(UnixName::Path(OsStr::from_bytes(path).into())));
            }
            _ => return None,
        };
        let port = u16::from_be_bytes(*rest.first_chunk()?);
        Some(Self::Ip(SocketAddr::new(ip, port)))
    }
}

/// Returns `address` in the family of `socket`.
pub(super) fn in_family(socket: &Socket, address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) if socket.domain().is_ok_and(|domain| domain == Domain::IPV6) => {
            (ip.to_ipv6_mapped(), address.port()).into()
        }
        _ => address,
    }
}

/// Lets `socket` use `address` even if it was made only for IPv6, and returns the form that it takes.
pub(super) fn prepare(socket: &Socket, address: SocketAddr) -> SockAddr {
    let converted = in_family(socket, address);
    if converted != address {
        // This fails if the socket is bound already. The call that follows then gives the error.
        let _ = socket.set_only_v6(false);
    }
    converted.into()
}

pub(super) fn local_port(socket: &Socket) -> io::Result<u16> {
    let address = socket.local_addr()?.as_socket();
    Ok(address.map_or(0, |address| address.port()))
}

pub(super) fn encode(address: SocketAddr) -> Vec<u8> {
    let (family, rest) = match address.ip() {
        IpAddr::V4(ip) => (libc::AF_INET, [&ip.octets()[..], &[0; 8]].concat()),
        IpAddr::V6(ip) => (
            libc::AF_INET6,
            [&[0; 4], &ip.octets()[..], &[0; 4]].concat(),
        ),
    };
    let family = u16::try_from(family).expect("a family has 16 bits");
    [
        &family.to_ne_bytes(),
        &address.port().to_be_bytes(),
        &rest[..],
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_what_it_encodes_and_nothing_shorter() {
        for (written, expected) in [
            ("192.0.2.1:53", "192.0.2.1:53"),
            ("[2001:db8::1]:443", "[2001:db8::1]:443"),
            ("[::ffff:127.0.0.1]:80", "127.0.0.1:80"),
        ] {
            let bytes = encode(written.parse().unwrap());
            assert_eq!(
                Address::parse(&bytes),
                Address::Ip(expected.parse().unwrap())
            );
            for length in 0..8 {
                assert_eq!(Address::parse(&bytes[..length]), Address::Other);
            }
        }
    }
}
