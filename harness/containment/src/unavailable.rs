//! The reasons why a machine cannot contain processes.

use nix::errno::Errno;

/// Why containment cannot be set up. The text follows the word "because".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    #[error("this needs Linux 5.9 or later on x86-64 or ARM64")]
    Platform,
    /// The kernel allows only one seccomp listener for a process.
    #[error("another program already supervises the system calls of `rehearse`")]
    Supervised,
    #[error("this machine forbids seccomp filters ({0})")]
    Forbidden(Errno),
    #[error("`kernel.yama.ptrace_scope` forbids reading the memory of a child process")]
    PtraceScope,
}

impl Unavailable {
    /// Returns what the user can do about it.
    pub fn fix(self) -> &'static str {
        match self {
            Self::Platform => "run on such a machine, without an emulator",
            Self::Supervised => "run outside that sandbox",
            Self::Forbidden(_) => "allow the `seccomp` system call, as Docker does by default",
            Self::PtraceScope => "set it to 1",
        }
    }
}
