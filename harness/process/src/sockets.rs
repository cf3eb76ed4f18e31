//! Reads a process's listening sockets and connections from `/proc`.

#[cfg(target_os = "linux")]
mod lookup;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use nix::unistd::{Pid, Uid};

use super::procfs;

/// The kernel's `TCP_LISTEN` state.
const TCP_LISTEN: &str = "0A";

/// The local and remote addresses of a TCP connection, from the client's side.
pub type Endpoints = (SocketAddr, SocketAddr);

/// One row of the kernel's socket table.
struct Socket {
    endpoints: Endpoints,
    is_listening: bool,
    owner: u32,
    inode: u64,
}

/// Returns the TCP addresses that a process or its descendants listen on.
pub fn listening(root: Pid) -> BTreeSet<SocketAddr> {
    let own: BTreeSet<u64> = procfs::tree(root)
        .into_iter()
        .flat_map(socket_inodes)
        .collect();
    table(root)
        .filter(|socket| socket.is_listening && own.contains(&socket.inode))
        .map(|socket| socket.endpoints.0)
        .collect()
}

/// Returns the inode of each connection in a process's network namespace.
pub(crate) fn connections(pid: Pid) -> BTreeMap<Endpoints, u64> {
    // Read the table twice, because the kernel can skip a row if the table changes during a read.
    table(pid)
        .chain(table(pid))
        .filter(|socket| !socket.is_listening && socket.inode != 0)
        .map(|socket| {
            (
                (canonical(socket.endpoints.0), canonical(socket.endpoints.1)),
                socket.inode,
            )
        })
        .collect()
}

/// Returns whether a connection comes from a host process that runs as the current user or is a
/// descendant of the harness. This function blocks.
pub(crate) fn is_own(client: Endpoints) -> bool {
    // An address that cannot be bound is not the host's. This spares a search of the socket table.
    let bound = UdpSocket::bind((client.0.ip(), 0));
    if bound.is_err_and(|error| error.kind() == std::io::ErrorKind::AddrNotAvailable) {
        return false;
    }
    let this = Pid::this();
    find_open(client).is_some_and(|socket| {
        let holds = |pid| socket_inodes(pid).contains(&socket.inode);
        socket.owner == Uid::effective().as_raw() || procfs::tree(this).into_iter().any(holds)
    })
}

/// Finds the client's socket of a connection in the harness's network namespace.
fn find_open(client: Endpoints) -> Option<Socket> {
    // Some kernels and sandboxes lack the direct lookup, so only a hit is trusted.
    #[cfg(target_os = "linux")]
    if let Some(socket) = lookup::find(client) {
        return Some(socket);
    }
    // Read the socket table up to three times, because the kernel can skip a row if the table
    // changes during a read. Ignore closed sockets, which have inode 0 and no owner.
    let rows = (0..3).flat_map(|_| rows(Pid::this()));
    // The table has thousands of closed connections, and parsing them all would slow down each login.
    let port = format!(":{:04X} ", client.0.port());
    let mut sockets = rows
        .filter(|row| row.contains(&port))
        .filter_map(|row| socket(&row));
    sockets.find(|socket| {
        socket.inode != 0
            && (canonical(socket.endpoints.0), canonical(socket.endpoints.1)) == client
    })
}

/// Converts an IPv4-mapped IPv6 address to IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Returns the inodes of a process's open sockets.
pub(crate) fn socket_inodes(pid: Pid) -> BTreeSet<u64> {
    let open = fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten();
    open.filter_map(|entry| {
        let target = fs::read_link(entry.ok()?.path()).ok()?;
        let inode = target.to_str()?.strip_prefix("socket:[")?;
        inode.strip_suffix(']')?.parse().ok()
    })
    .collect()
}

/// Returns the TCP sockets in a process's network namespace.
fn table(pid: Pid) -> impl Iterator<Item = Socket> {
    rows(pid).filter_map(|row| socket(&row))
}

/// The kernel formats the rows as they are read, so a search that ends early is faster.
fn rows(pid: Pid) -> impl Iterator<Item = String> {
    let files = ["tcp", "tcp6"]
        .into_iter()
        .filter_map(move |table| fs::File::open(format!("/proc/{pid}/net/{table}")).ok());
    files.flat_map(|file| BufReader::new(file).lines().map_while(Result::ok).skip(1))
}

fn socket(line: &str) -> Option<Socket> {
    let address = |text: &str| {
        let (ip, port) = text.split_once(':')?;
        let port = u16::from_str_radix(port, 16).ok()?;
        Some(SocketAddr::new(parse_ip(ip)?, port))
    };
    let mut fields = line.split_whitespace().skip(1);
    Some(Socket {
        endpoints: (address(fields.next()?)?, address(fields.next()?)?),
        is_listening: fields.next()? == TCP_LISTEN,
        owner: fields.nth(3)?.parse().ok()?,
        inode: fields.nth(1)?.parse().ok()?,
    })
}

/// Parses a hex address, in which each 32-bit word is in native byte order.
fn parse_ip(text: &str) -> Option<IpAddr> {
    let word = |at: usize| u32::from_str_radix(text.get(at..at + 8)?, 16).ok();
    if text.len() == 8 {
        return Some(IpAddr::V4(Ipv4Addr::from(word(0)?.to_ne_bytes())));
    }
    let mut bytes = [0; 16];
    for (part, at) in bytes.as_chunks_mut::<4>().0.iter_mut().zip([0, 8, 16, 24]) {
        *part = word(at)?.to_ne_bytes();
    }
    Some(IpAddr::V6(Ipv6Addr::from(bytes)))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn finds_listening_addresses() {
        let ipv4 = TcpListener::bind("127.0.0.1:0").unwrap();
        let found = listening(Pid::this());
        assert!(found.contains(&ipv4.local_addr().unwrap()), "{found:?}");
        if let Ok(ipv6) = TcpListener::bind("[::1]:0") {
            let found = listening(Pid::this());
            assert!(found.contains(&ipv6.local_addr().unwrap()), "{found:?}");
        }
    }
}
