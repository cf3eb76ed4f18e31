//! Asks the kernel for one TCP socket, as `sock_diag(7)` describes.
//!
//! Every login at a proxy needs its client's socket. Reading `/proc/net/tcp` for that takes several
//! milliseconds, because the kernel walks its whole hash table.

use std::net::{SocketAddr, SocketAddrV4};
use std::os::fd::AsRawFd as _;

use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};

use super::{Endpoints, Socket};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const AF_INET: u8 = 2;
const IPPROTO_TCP: u8 = 6;
const TCP_LISTEN: u8 = 10;

/// The size of `nlmsghdr` and `inet_diag_req_v2` together.
const REQUEST_LEN: u32 = 72;
/// The size of `nlmsghdr` and `inet_diag_msg` together, and the offsets of their fields.
const REPLY_LEN: usize = 88;
const TYPE: usize = 4;
const STATE: usize = 17;
const OWNER: usize = 80;
const INODE: usize = 84;

/// Returns the open IPv4 socket with these local and remote addresses.
pub(super) fn find(endpoints: Endpoints) -> Option<Socket> {
    let (SocketAddr::V4(local), SocketAddr::V4(remote)) = endpoints else {
        return None;
    };
    let kernel = socket(
        AddressFamily::Netlink,
        SockType::Datagram,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkSockDiag,
    )
    .ok()?;
    send(
        kernel.as_raw_fd(),
        &request(local, remote),
        MsgFlags::empty(),
    )
    .ok()?;
    let mut reply = [0; REPLY_LEN];
    // The kernel has queued its reply by the time `send` returns.
    recv(kernel.as_raw_fd(), &mut reply, MsgFlags::MSG_DONTWAIT).ok()?;
    // If no connection matches, the kernel answers with the listener on that port, if there is one.
    if !reply[TYPE..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes()) || reply[STATE] == TCP_LISTEN
    {
        return None;
    }
    let number = |offset: usize| Some(u32::from_ne_bytes(*reply[offset..].first_chunk()?));
    Some(Socket {
        endpoints,
        is_listening: false,
        owner: number(OWNER)?,
        // A closed socket has no inode, and can seem to belong to root.
        inode: number(INODE).filter(|inode| *inode != 0)?.into(),
    })
}

fn request(local: SocketAddrV4, remote: SocketAddrV4) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.extend(REQUEST_LEN.to_ne_bytes());
    bytes.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    bytes.extend(NLM_F_REQUEST.to_ne_bytes());
    bytes.extend([0; 8]); // No sequence number or sender.
    bytes.extend([AF_INET, IPPROTO_TCP, 0, 0]);
    bytes.extend([0xff; 4]); // Any state.
    bytes.extend(local.port().to_be_bytes());
    bytes.extend(remote.port().to_be_bytes());
    for address in [local, remote] {
        bytes.extend(address.ip().octets());
        bytes.extend([0; 12]); // The field has the size of an IPv6 address.
    }
    bytes.extend([0; 4]); // Any interface.
    bytes.extend([0xff; 8]); // Any cookie.
    bytes
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use nix::unistd::Uid;

    use super::*;

    #[test]
    fn finds_only_an_open_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let client = TcpStream::connect(server).unwrap();
        let endpoints = (client.local_addr().unwrap(), server);
        let found = find(endpoints).unwrap();
        assert_eq!(found.owner, Uid::effective().as_raw());
        assert_eq!(found.inode, nix::sys::stat::fstat(&client).unwrap().st_ino);
        let stranger = "127.0.0.1:1".parse().unwrap();
        assert!(find((server, stranger)).is_none());
        assert!(find((stranger, server)).is_none());
    }
}
