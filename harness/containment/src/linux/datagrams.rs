//! Routes UDP, which includes DNS queries.
//!
//! A datagram without a route goes to the *sink*, a socket of the supervisor. The sink answers a
//! query, and drops anything else. Refusing `connect` would not do, because programs connect a UDP
//! socket just to learn their own address, and never send on it.

use std::collections::HashMap;
use std::io;
use std::mem::offset_of;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd};

use nix::libc::{self, iovec, mmsghdr, msghdr};
use nix::sys::socket::{MsgFlags, recv};
use socket2::{SockAddr, Socket};

use super::caller::{Buffer, Caller};
use super::listener::{Reply, Request};
use super::{address, sockets};
use crate::names;
use crate::policy::{Route, Transport};
use crate::scope::{Event, Routes};

const DNS_PORT: u16 = 53;
/// One byte more than UDP can carry, so that the kernel still rejects a longer datagram.
const MAX_DATAGRAM: usize = 1 << 16;
/// The kernel's `UIO_MAXIOV`, which limits both the buffers of a message and the messages of a call.
const MAX_PARTS: usize = 1024;

pub(super) struct Datagrams {
    routes: Routes,
    /// Opened on first use, because most processes send no datagram.
    sink: Option<UdpSocket>,
    /// The latest diversion of each source port.
    diversions: HashMap<u16, Diversion>,
}

/// Records that a socket was pointed at a redirect target or the sink, instead of the address that
/// the process `intended`.
struct Diversion {
    /// Identifies the socket, because another one may get its port later.
    inode: u64,
    intended: SocketAddr,
}

impl Datagrams {
    pub(super) fn new(routes: Routes) -> Self {
        Self {
            routes,
            sink: None,
            diversions: HashMap::new(),
        }
    }

    pub(super) fn sink(&self) -> Option<BorrowedFd<'_>> {
        self.sink.as_ref().map(|sink| sink.as_fd())
    }

    pub(super) fn has_diversions(&self) -> bool {
        !self.diversions.is_empty()
    }

    /// Runs `call`, which connects `socket` or sends on it, with the address that replaces `to`.
    pub(super) fn divert(
        &mut self,
        socket: &Socket,
        to: SocketAddr,
        call: impl FnOnce(&SockAddr) -> io::Result<usize>,
    ) -> io::Result<Reply> {
        // The sink may still hold a datagram that this socket meant for another address.
        self.serve_sink();
        let target = match self.routes.route(Transport::Datagram, to) {
            Route::Unchanged => to,
            Route::Redirect(target) => target,
            _ => self.sink_address()?,
        };
        let reply = call(&address::prepare(socket, target)).into();
        // The call has bound the socket, and a peer in the rehearsal may reply to that port.
        let port = address::local_port(socket)?;
        self.routes.record_port(Transport::Datagram, to, port);
        if target == to {
            self.diversions.remove(&port);
        } else {
            let inode = sockets::inode(socket)?;
            self.diversions.insert(
                port,
                Diversion {
                    inode,
                    intended: to,
                },
            );
        }
        Ok(reply)
    }

    fn sink_address(&mut self) -> io::Result<SocketAddr> {
        if let Some(sink) = &self.sink {
            return sink.local_addr();
        }
        let sink = UdpSocket::bind((self.routes.table().harness, 0))?;
        sink.set_nonblocking(true)?;
        self.sink.insert(sink).local_addr()
    }

    /// Answers or drops the datagrams that have reached the sink.
    pub(super) fn serve_sink(&self) {
        let Some(sink) = &self.sink else { return };
        // This holds any query. The content of other datagrams does not matter.
        let mut query = [0; 1500];
        while let Ok((length, source)) = sink.recv_from(&mut query) {
            let Some(Diversion { intended, .. }) = self.diversions.get(&source.port()) else {
                continue;
            };
            if intended.port() != DNS_PORT {
                if let Route::Undeclared(address) =
                    self.routes.route(Transport::Datagram, *intended)
                {
                    self.routes.report(Event::Datagram(address));
                }
            } else if let Some(reply) =
                names::answer(&query[..length], |name| self.routes.resolve(name))
            {
                // A resolver asks again if a reply is lost.
                let _ = sink.send_to(&reply, source);
            }
        }
    }

    /// Carries out `recvfrom` or `recvmsg` on a diverted socket, so that the reply seems to come from
    /// the intended address. The resolvers of musl and c-ares ignore it otherwise.
    pub(super) fn receive(
        &self,
        socket: &Socket,
        request: &Request,
        caller: &Caller,
    ) -> io::Result<Reply> {
        let inode = sockets::inode(socket)?;
        let diversion = self.diversions.get(&address::local_port(socket)?);
        let Some(diversion) = diversion.filter(|diversion| diversion.inode == inode) else {
            return Ok(Reply::Continue);
        };
        self.serve_sink();
        let message = Message::incoming(request, caller)?;
        let mut bytes = vec![0; MAX_DATAGRAM];
        let flags = MsgFlags::from_bits_retain(message.flags) | MsgFlags::MSG_DONTWAIT;
        let Ok(length) = recv(socket.as_raw_fd(), &mut bytes, flags) else {
            // The kernel knows whether the caller wants to wait, and for how long.
            return Ok(Reply::Continue);
        };
        let source = address::encode(address::in_family(socket, diversion.intended));
        message
            .deliver(request, caller, &bytes[..length], &source)
            .map(Reply::Return)
    }
}

/// The arguments that the calls for sending and receiving have in common.
pub(super) struct Message {
    pub(super) address: Buffer,
    content: Content,
    flags: libc::c_int,
}

enum Content {
    Single(Buffer),
    /// The location of a `struct msghdr`.
    Header(u64),
}

impl Message {
    /// Returns the messages of `sendto`, `sendmsg` or `sendmmsg`.
    pub(super) fn outgoing(request: &Request, caller: &Caller) -> io::Result<Vec<Self>> {
        let start = request.arguments[1];
        match request.call {
            libc::SYS_sendto => Ok(vec![Self::single(request, request.int(5))]),
            libc::SYS_sendmsg => Ok(vec![Self::in_header(caller, start, request.int(2))?]),
            _ => {
                let count = usize::try_from(request.int(2)).unwrap_or(MAX_PARTS);
                (0..count.min(MAX_PARTS))
                    .map(|index| field(start, index * size_of::<mmsghdr>()))
                    .map(|header| Self::in_header(caller, header, request.int(3)))
                    .collect()
            }
        }
    }

    fn incoming(request: &Request, caller: &Caller) -> io::Result<Self> {
        if request.call == libc::SYS_recvmsg {
            return Self::in_header(caller, request.arguments[1], request.int(2));
        }
        let address_length = i32::from_ne_bytes(caller.read_array(request.arguments[5])?);
        Ok(Self::single(request, address_length))
    }

    fn single(request: &Request, address_length: i32) -> Self {
        Self {
            address: Buffer::new(request.arguments[4], address_length),
            content: Content::Single(Buffer::new(request.arguments[1], request.arguments[2])),
            flags: request.int(3),
        }
    }

    fn in_header(caller: &Caller, header: u64, flags: libc::c_int) -> io::Result<Self> {
        let start = read_word(caller, header, offset_of!(msghdr, msg_name))?;
        let length = caller.read_array(field(header, offset_of!(msghdr, msg_namelen)))?;
        Ok(Self {
            address: Buffer::new(start, i32::from_ne_bytes(length)),
            content: Content::Header(header),
            flags,
        })
    }

    fn buffers(&self, caller: &Caller) -> io::Result<Vec<Buffer>> {
        let header = match self.content {
            Content::Single(buffer) => return Ok(vec![buffer]),
            Content::Header(header) => header,
        };
        let mut part = read_word(caller, header, offset_of!(msghdr, msg_iov))?;
        let count = read_word(caller, header, offset_of!(msghdr, msg_iovlen))?;
        let mut buffers = Vec::new();
        for _ in (0..count).take(MAX_PARTS) {
            let start = read_word(caller, part, offset_of!(iovec, iov_base))?;
            let length = read_word(caller, part, offset_of!(iovec, iov_len))?;
            buffers.push(Buffer::new(start, length));
            part = field(part, size_of::<iovec>());
        }
        Ok(buffers)
    }

    /// Sends this message as the first of its call, and returns the call's result. A caller of
    /// `sendmmsg` calls again for the others.
    pub(super) fn send(
        &self,
        request: &Request,
        caller: &Caller,
        socket: &Socket,
        to: &SockAddr,
    ) -> io::Result<usize> {
        let mut bytes = Vec::new();
        for buffer in self.buffers(caller)? {
            bytes.extend(caller.read(buffer, MAX_DATAGRAM - bytes.len())?);
        }
        let length = socket.send_to_with_flags(&bytes, to, self.flags | libc::MSG_DONTWAIT)?;
        if request.call != libc::SYS_sendmmsg {
            return Ok(length);
        }
        write_int(
            caller,
            field(request.arguments[1], offset_of!(mmsghdr, msg_len)),
            length,
        )?;
        Ok(1)
    }

    /// Fills the caller's buffers, and returns the number of bytes that fit.
    fn deliver(
        &self,
        request: &Request,
        caller: &Caller,
        bytes: &[u8],
        source: &[u8],
    ) -> io::Result<usize> {
        let mut length = 0;
        for buffer in self.buffers(caller)? {
            length += caller.write(buffer, &bytes[length..])?;
        }
        if self.address.start != 0 {
            caller.write(self.address, source)?;
        }
        let Content::Header(header) = self.content else {
            write_int(caller, request.arguments[5], source.len())?;
            return Ok(length);
        };
        let flags = if length < bytes.len() {
            libc::MSG_TRUNC as usize
        } else {
            0
        };
        write_int(
            caller,
            field(header, offset_of!(msghdr, msg_namelen)),
            source.len(),
        )?;
        write_int(caller, field(header, offset_of!(msghdr, msg_controllen)), 0)?;
        write_int(caller, field(header, offset_of!(msghdr, msg_flags)), flags)?;
        Ok(length)
    }
}

/// Returns the location of a field. A wild pointer must give `EFAULT`, and not a panic.
fn field(start: u64, offset: usize) -> u64 {
    start.saturating_add(offset as u64)
}

fn read_word(caller: &Caller, start: u64, offset: usize) -> io::Result<u64> {
    caller
        .read_array(field(start, offset))
        .map(u64::from_ne_bytes)
}

fn write_int(caller: &Caller, start: u64, value: usize) -> io::Result<()> {
    let bytes = u32::try_from(value)
        .map_err(io::Error::other)?
        .to_ne_bytes();
    caller
        .write(Buffer::new(start, bytes.len()), &bytes)
        .map(drop)
}
