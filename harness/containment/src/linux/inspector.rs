//! The operations on a process that need the permission to trace it.

use std::fs::File;
use std::io::{self, IoSliceMut, Write as _};
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::thread;

use nix::errno::Errno;
use nix::sched::{CloneFlags, setns};
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use socket2::{Domain, Socket, Type};

use crate::container::{Helper, parse_result, read_result};

#[derive(Clone, Debug)]
pub(super) enum Inspector {
    /// The harness has the permission itself.
    Direct,
    Through(Helper),
}

/// A file that belongs to a thread or process.
#[derive(Clone, Copy, Debug)]
pub(super) enum Item {
    Memory,
    /// The file behind a descriptor. This takes the ID of a process, and not that of another thread.
    OpenFile(RawFd),
    /// The entry of a descriptor in `/proc/PID/fdinfo`.
    FileInfo(RawFd),
    /// A new TCP socket in the network of its container.
    NewSocket,
}

impl Inspector {
    pub(super) fn open(&self, task: i32, item: Item) -> io::Result<OwnedFd> {
        match self {
            Self::Direct => open_directly(task, item),
            Self::Through(helper) => ask(&helper.connection(), task, item),
        }
    }
}

fn open_directly(task: i32, item: Item) -> io::Result<OwnedFd> {
    match item {
        Item::Memory => {
            let path = format!("/proc/{task}/mem");
            Ok(File::options().read(true).write(true).open(path)?.into())
        }
        Item::OpenFile(descriptor) => {
            let process = Pid::from_raw(task).ok_or(Errno::ESRCH)?;
            let handle = pidfd_open(process, PidfdFlags::empty())?;
            Ok(pidfd_getfd(handle, descriptor, PidfdGetfdFlags::empty())?)
        }
        Item::FileInfo(descriptor) => {
            Ok(File::open(format!("/proc/{task}/fdinfo/{descriptor}"))?.into())
        }
        Item::NewSocket => {
            let network = File::open(format!("/proc/{task}/ns/net"))?;
            // Only this short-lived thread enters the network.
            let creating = thread::Builder::new().spawn(move || {
                setns(network, CloneFlags::CLONE_NEWNET)?;
                Socket::new(Domain::IPV4, Type::STREAM, None).map(OwnedFd::from)
            })?;
            creating.join().expect("creating a socket does not panic")
        }
    }
}

fn ask(mut helper: &UnixStream, task: i32, item: Item) -> io::Result<OwnedFd> {
    // This is `struct request` in `c/launcher.c`.
    let request = match item {
        Item::Memory => [0, task, 0],
        Item::OpenFile(descriptor) => [1, task, descriptor],
        Item::FileInfo(descriptor) => [2, task, descriptor],
        Item::NewSocket => [3, task, 0],
    };
    helper.write_all(request.map(i32::to_ne_bytes).as_flattened())?;
    let mut result = [0; 4];
    let file = loop {
        match receive_file(helper, &mut result) {
            Err(Errno::EINTR) => {}
            received => break received,
        }
    };
    parse_result(result)?;
    // The helper now confirms that it has closed its copy.
    read_result(helper)?;
    Ok(file?)
}

#[expect(
    unsafe_code,
    reason = "`nix` returns a received descriptor as a number"
)]
fn receive_file(connection: &UnixStream, content: &mut [u8]) -> nix::Result<OwnedFd> {
    let mut control = nix::cmsg_space!(RawFd);
    let mut parts = [IoSliceMut::new(content)];
    let flags = MsgFlags::MSG_CMSG_CLOEXEC;
    let message = recvmsg::<()>(
        connection.as_raw_fd(),
        &mut parts,
        Some(&mut control),
        flags,
    )?;
    let Some(ControlMessageOwned::ScmRights(files)) = message.cmsgs()?.next() else {
        return Err(Errno::ENOMSG);
    };
    let descriptor = *files.first().ok_or(Errno::ENOMSG)?;
    // SAFETY: the kernel has just created this descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor) })
}
