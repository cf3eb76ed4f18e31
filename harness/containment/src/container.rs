//! Contains a process that a container engine starts.
//!
//! Such a process cannot inherit a filter from the harness. Its container therefore starts with the
//! *launcher*, which gets the filter over a Unix socket, installs it, and becomes the real program.
//! The same supervisor and policy then apply as on the host.
//!
//! The supervisor has to reach into the process, which usually belongs to another user. If the
//! harness is not root, a second copy of the launcher does that for it. This *helper* runs in a
//! container of its own, and exits when the harness disconnects.

use std::io::{self, Read as _};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The static program that `c/launcher.c` describes.
pub const LAUNCHER: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/launcher"));

/// Why a launcher has exited without running its program.
#[derive(Debug, thiserror::Error)]
pub enum LaunchError {
    #[error(transparent)]
    Containment(#[from] io::Error),
    /// The program is missing or cannot be executed.
    #[error(transparent)]
    Program(io::Error),
}

/// The connection to the helper. Clones share it.
#[derive(Clone, Debug)]
pub struct Helper(Arc<Mutex<UnixStream>>);

impl Helper {
    /// The capabilities with which it takes a process's socket, opens the memory of another user's
    /// process, and creates a socket in a container's network.
    pub const CAPABILITIES: [&str; 3] = ["SYS_PTRACE", "DAC_OVERRIDE", "SYS_ADMIN"];

    /// Takes the connection of the helper whose ID is `process`. This function blocks.
    ///
    /// # Errors
    /// Fails if the helper has exited, or knows processes by other IDs than the harness does.
    pub fn new(connection: UnixStream, process: i32) -> io::Result<Self> {
        if read_result(&connection)? != process {
            return Err(io::Error::other("the engine is in another PID namespace"));
        }
        Ok(Self(Arc::new(Mutex::new(connection))))
    }

    pub(crate) fn connection(&self) -> MutexGuard<'_, UnixStream> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads the result of a system call of the launcher.
pub(crate) fn read_result(mut connection: &UnixStream) -> io::Result<i32> {
    let mut bytes = [0; 4];
    connection.read_exact(&mut bytes)?;
    parse_result(bytes)
}

pub(crate) fn parse_result(bytes: [u8; 4]) -> io::Result<i32> {
    match i32::from_ne_bytes(bytes) {
        error @ ..0 => Err(io::Error::from_raw_os_error(error.saturating_neg())),
        value => Ok(value),
    }
}
