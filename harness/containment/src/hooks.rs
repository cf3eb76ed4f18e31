//! Lets the harness act while a Go program waits in a system call. Other programs load a library for that.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

type Hook<T> = Option<Arc<dyn Fn(T) + Send + Sync>>;

/// The functions to call. The filter cannot tell languages apart, so each has to check the program.
#[derive(Clone, Default)]
pub struct GoHooks {
    /// Gets the ID of a process that has yet to run any of its own code.
    pub on_start: Hook<i32>,
    /// Slows each `write` of a host process down.
    pub on_write: Hook<SocketWrite>,
}

/// A write to a TCP socket that is about to happen.
pub struct SocketWrite {
    pub thread: i32,
    /// The ports of the socket and of its peer.
    pub ports: (u16, u16),
    /// The positions of the bytes in their connection.
    pub bytes: Range<u64>,
}

impl fmt::Debug for GoHooks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GoHooks").finish_non_exhaustive()
    }
}
