//! One child of a started process, found by a connection that it holds.

use std::collections::BTreeSet;
use std::os::fd::{AsFd as _, OwnedFd};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::Signal;
use nix::unistd::Pid;

use super::child::Child;
use super::procfs;
use super::sockets::{self, Ends};
use crate::kernel;

/// How long it may take to die of SIGKILL, in milliseconds.
const DEATH: u16 = 10_000;

/// A process below a started one.
#[derive(Debug)]
pub struct Offspring {
    /// Its pid on this machine.
    pub pid: Pid,
    /// The connections that no other process holds: they end with it.
    pub connections: BTreeSet<Ends>,
    handle: OwnedFd,
}

/// Why no child was killed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum OffspringError {
    /// The started process holds the connection.
    #[error("the connection of this call belongs to the main process, not to one of its children")]
    Parent,
    /// Several children hold it.
    #[error("{0} children share the connection of this call, so it is not known which made it")]
    Shared(usize),
    /// Nobody can be seen to hold it.
    #[error(
        "no child was seen to hold the connection of this call: it is gone, or this user may not read its entry in /proc (in a container that takes root and a local engine)"
    )]
    Unseen,
    /// The kernel refused.
    #[error("the child with pid {0} cannot be killed: {1}")]
    Refused(Pid, Errno),
    /// It is stuck in the kernel.
    #[error("the child with pid {0} got SIGKILL and was not seen to die")]
    Alive(Pid),
}

impl Offspring {
    /// The one process below `parent` that holds a connection. Blocks.
    ///
    /// # Errors
    /// When there is not exactly one, or the parent holds it too.
    pub fn holding(parent: &Child, connection: Ends) -> Result<Self, OffspringError> {
        let root = parent.pid();
        if !procfs::is_running(root, parent.started()) {
            return Err(OffspringError::Unseen);
        }
        let table = sockets::connections(root);
        let inode = table.get(&connection).ok_or(OffspringError::Unseen)?;
        let (holders, others): (Vec<_>, Vec<_>) = procfs::tree(root)
            .into_iter()
            .map(|pid| (pid, sockets::held_by(pid)))
            .partition(|(_, held)| held.contains(inode));
        let pid = match holders.as_slice() {
            [] => return Err(OffspringError::Unseen),
            [(first, _), ..] if *first == root => return Err(OffspringError::Parent),
            [(only, _)] => *only,
            several => return Err(OffspringError::Shared(several.len())),
        };
        let handle =
            kernel::open_process(pid).map_err(|error| OffspringError::Refused(pid, error))?;
        // A second look, with the handle open: the pid may have changed hands before.
        let mut own = sockets::held_by(pid);
        if !own.contains(inode) {
            return Err(OffspringError::Unseen);
        }
        own.retain(|inode| others.iter().all(|(_, held)| !held.contains(inode)));
        let connections = table.iter().filter(|(_, inode)| own.contains(*inode));
        Ok(Self {
            pid,
            connections: connections.map(|(ends, _)| *ends).collect(),
            handle,
        })
    }

    /// Kills it alone, and blocks until it is dead.
    ///
    /// # Errors
    /// When it was not seen to die.
    pub fn kill(&self) -> Result<(), OffspringError> {
        kernel::signal_process(&self.handle, Signal::SIGKILL)
            .map_err(|error| OffspringError::Refused(self.pid, error))?;
        loop {
            let dead = PollFd::new(self.handle.as_fd(), PollFlags::POLLIN);
            match poll(&mut [dead], DEATH) {
                Ok(1) => return Ok(()),
                Err(Errno::EINTR) => {}
                _ => return Err(OffspringError::Alive(self.pid)),
            }
        }
    }
}
