//! Gets hold of a process's own socket.
//!
//! The supervisor connects and binds the very socket that the process has. Replacing it with a new
//! one would lose its options, its duplicates and its place in an epoll set.

use std::collections::HashMap;
use std::os::fd::{AsFd as _, AsRawFd as _, RawFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use rustix::process::{PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};
use socket2::{Socket, Type};

use super::caller::Caller;
use super::listener::{Listener, Request};
use crate::policy::Transport;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// The supervisor takes a socket with `pidfd_getfd` when it needs one.
    Borrow,
    /// The supervisor creates every IP socket for the process, and keeps a copy for as long as it
    /// may need one. Docker's default settings forbid `pidfd_getfd`.
    Supply,
}

impl Access {
    pub(super) fn available() -> Self {
        let borrowed = pidfd_open(getpid(), PidfdFlags::empty())
            .and_then(|this| pidfd_getfd(&this, this.as_raw_fd(), PidfdGetfdFlags::empty()));
        borrowed.map_or(Self::Supply, |_| Self::Borrow)
    }
}

pub(super) struct Sockets {
    access: Access,
    /// The copies of the supplied sockets, by inode. A copy keeps its socket open, so it must go
    /// as soon as a peer could notice that.
    copies: Mutex<HashMap<u64, Supplied>>,
}

struct Supplied {
    socket: Socket,
    process: i32,
    descriptor: RawFd,
}

impl Sockets {
    pub(super) fn new(access: Access) -> Self {
        Self {
            access,
            copies: Mutex::default(),
        }
    }

    /// Returns the caller's socket, or `None` if it has been released or was never supplied.
    pub(super) fn get(&self, caller: &Caller, descriptor: RawFd) -> io::Result<Option<Socket>> {
        if self.access == Access::Borrow {
            return Ok(Some(caller.borrow(descriptor)?.into()));
        }
        let inode = caller.inode(descriptor)?;
        let copies = self.copies();
        copies
            .get(&inode)
            .map(|copy| copy.socket.try_clone())
            .transpose()
    }

    /// Carries out a call of socket(2), and returns the caller's new descriptor.
    pub(super) fn supply(
        &self,
        listener: &Listener,
        request: &Request,
        caller: &Caller,
    ) -> io::Result<usize> {
        let kind = request.int(1);
        let socket = Socket::new(
            request.int(0).into(),
            kind.into(),
            Some(request.int(2).into()),
        )?;
        let supplied = Supplied {
            process: caller.process()?,
            // `SOCK_CLOEXEC` equals `O_CLOEXEC`.
            descriptor: listener.add_file(request, socket.as_fd(), None, kind)?,
            socket,
        };
        let descriptor = usize::try_from(supplied.descriptor).map_err(io::Error::other)?;
        self.copies().insert(inode(&supplied.socket)?, supplied);
        Ok(descriptor)
    }

    /// Drops the copy of a stream socket that connects or listens, and so needs no other address.
    pub(super) fn release(&self, socket: &Socket) {
        if let Ok(inode) = inode(socket) {
            self.copies().remove(&inode);
        }
    }

    /// Drops the copies of the sockets that have been closed, or have finished connecting.
    pub(super) fn release_finished(&self) {
        self.copies().retain(|inode, copy| {
            let is_stream = transport(&copy.socket) == Transport::Stream;
            let is_connected = is_stream && copy.socket.peer_addr().is_ok();
            !is_connected && copy.is_open(*inode)
        });
    }

    pub(super) fn has_copies(&self) -> bool {
        !self.copies().is_empty()
    }

    fn copies(&self) -> MutexGuard<'_, HashMap<u64, Supplied>> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Supplied {
    fn is_open(&self, inode: u64) -> bool {
        let directory = PathBuf::from(format!("/proc/{}/fd", self.process));
        let is_socket = |path: PathBuf| fs::metadata(path).is_ok_and(|file| file.ino() == inode);
        if is_socket(directory.join(self.descriptor.to_string())) {
            return true;
        }
        // The process may have moved it to another descriptor.
        let mut open = fs::read_dir(directory).into_iter().flatten().flatten();
        open.any(|entry| is_socket(entry.path()))
    }
}

pub(super) fn inode(socket: &Socket) -> io::Result<u64> {
    Ok(nix::sys::stat::fstat(socket)?.st_ino)
}

/// Returns how many bytes have been written to a TCP socket, or `None` for any other file.
#[expect(unsafe_code, reason = "no crate has the newer fields of `tcp_info`")]
pub(super) fn bytes_written(socket: &Socket) -> Option<u64> {
    use nix::libc::{IPPROTO_TCP, TCP_INFO, getsockopt};
    // `struct tcp_info` up to `tcpi_bytes_retrans`, which Linux 4.19 has added.
    let mut info = [0_u64; 27];
    let mut size = u32::try_from(size_of_val(&info)).ok()?;
    // SAFETY: the kernel writes at most `size` bytes.
    let result = unsafe {
        getsockopt(
            socket.as_raw_fd(),
            IPPROTO_TCP,
            TCP_INFO,
            info.as_mut_ptr().cast(),
            &raw mut size,
        )
    };
    // The low half of word 18 is `tcpi_notsent_bytes`. The last two words are `tcpi_bytes_sent`,
    // which includes retransmissions, and `tcpi_bytes_retrans`.
    let unsent = info[18] & u64::from(u32::MAX);
    let [.., sent, resent] = info;
    (result == 0).then(|| sent - resent + unsent)
}

pub(super) fn transport(socket: &Socket) -> Transport {
    match socket.r#type() {
        Ok(Type::DGRAM | Type::RAW) => Transport::Datagram,
        _ => Transport::Stream,
    }
}
