//! The exit status of a process.

use std::fmt;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};

/// The exit status of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExitOutcome {
    /// The process exited with this code.
    Code(i32),
    /// The process was killed by this signal. The signal is stored as a number because real-time
    /// signals have no name.
    Signal(i32),
    /// The status is unavailable, for example because SIGCHLD was ignored.
    Unknown,
}

impl ExitOutcome {
    /// Returns whether the process exited with code 0.
    pub fn is_success(self) -> bool {
        self == Self::Code(0)
    }

    /// Returns whether the process was killed by this signal.
    pub fn is_signal(self, signal: Signal) -> bool {
        self == Self::Signal(signal as i32)
    }
}

impl From<ExitStatus> for ExitOutcome {
    fn from(status: ExitStatus) -> Self {
        match (status.code(), status.signal()) {
            (Some(code), _) => Self::Code(code),
            (None, Some(signal)) => Self::Signal(signal),
            (None, None) => Self::Unknown,
        }
    }
}

impl fmt::Display for ExitOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Code(code) => write!(f, "exited with code {code}"),
            Self::Signal(number) => match Signal::try_from(number) {
                Ok(signal) => write!(f, "was killed by {signal}"),
                Err(_) => write!(f, "was killed by signal {number}"),
            },
            Self::Unknown => f.write_str("exited with an unknown status"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn displays_exit_status() {
        assert_eq!(
            ExitOutcome::from(ExitStatus::from_raw(3 << 8)).to_string(),
            "exited with code 3"
        );
        assert_eq!(
            ExitOutcome::from(ExitStatus::from_raw(9)).to_string(),
            "was killed by SIGKILL"
        );
        assert_eq!(
            ExitOutcome::from(ExitStatus::from_raw(40)).to_string(),
            "was killed by signal 40"
        );
    }
}
