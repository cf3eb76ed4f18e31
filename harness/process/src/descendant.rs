//! Finds and kills the descendant process that holds a given connection.

use std::collections::BTreeSet;
use std::os::fd::{AsFd as _, OwnedFd};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::Signal;
use nix::unistd::Pid;

use super::child::Child;
use super::procfs;
use super::sockets::{self, Endpoints};
use crate::kernel;

/// The time to wait for an exit after SIGKILL.
const KILL_TIMEOUT_MS: u16 = 10_000;

/// A direct or indirect child of a process that the harness started.
#[derive(Debug)]
pub struct Descendant {
    /// The PID on the host.
    pub pid: Pid,
    /// The connections that only this process holds. They close when this process exits.
    pub connections: BTreeSet<Endpoints>,
    handle: OwnedFd,
}

/// An error from finding or killing a descendant.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DescendantError {
    #[error("the call was made by the main process, not by a child process")]
    Parent,
    #[error("cannot identify the caller because {0} child processes share its connection")]
    Shared(usize),
    #[error(
        "cannot find the child process that made the call: it has exited, or its /proc entry is \
         not readable (with containers, this requires root and a local engine)"
    )]
    NotFound,
    #[error("cannot kill child process {0}: {1}")]
    Signal(Pid, Errno),
    /// The process is probably stuck in the kernel.
    #[error("child process {0} did not exit after SIGKILL")]
    Alive(Pid),
}

impl Descendant {
    /// Finds the descendant of `parent` that holds `connection`. This function blocks.
    ///
    /// # Errors
    /// Fails unless exactly one descendant holds the connection and `parent` does not.
    pub fn find_by_connection(
        parent: &Child,
        connection: Endpoints,
    ) -> Result<Self, DescendantError> {
        let root = parent.pid();
        if !procfs::is_running(root, parent.started()) {
            return Err(DescendantError::NotFound);
        }
        let table = sockets::connections(root);
        let inode = table.get(&connection).ok_or(DescendantError::NotFound)?;
        let (holders, others): (Vec<_>, Vec<_>) = procfs::tree(root)
            .into_iter()
            .map(|pid| (pid, sockets::socket_inodes(pid)))
            .partition(|(_, held)| held.contains(inode));
        let pid = match holders.as_slice() {
            [] => return Err(DescendantError::NotFound),
            [(first, _), ..] if *first == root => return Err(DescendantError::Parent),
            [(only, _)] => *only,
            several => return Err(DescendantError::Shared(several.len())),
        };
        let handle =
            kernel::open_process(pid).map_err(|error| DescendantError::Signal(pid, error))?;
        // The PID may have been reused before `handle` was opened, so check again that the process
        // holds the connection.
        let mut own = sockets::socket_inodes(pid);
        if !own.contains(inode) {
            return Err(DescendantError::NotFound);
        }
        own.retain(|inode| others.iter().all(|(_, held)| !held.contains(inode)));
        let connections = table.iter().filter(|(_, inode)| own.contains(*inode));
        Ok(Self {
            pid,
            connections: connections.map(|(endpoints, _)| *endpoints).collect(),
            handle,
        })
    }

    /// Kills this process, but not its children, and blocks until it has exited.
    ///
    /// # Errors
    /// Fails if the signal cannot be sent or the process does not exit in time.
    pub fn kill(&self) -> Result<(), DescendantError> {
        kernel::signal_process(&self.handle, Signal::SIGKILL)
            .map_err(|error| DescendantError::Signal(self.pid, error))?;
        loop {
            let dead = PollFd::new(self.handle.as_fd(), PollFlags::POLLIN);
            match poll(&mut [dead], KILL_TIMEOUT_MS) {
                Ok(1) => return Ok(()),
                Err(Errno::EINTR) => {}
                _ => return Err(DescendantError::Alive(self.pid)),
            }
        }
    }
}
