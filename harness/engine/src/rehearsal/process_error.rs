//! Errors from starting and controlling the processes of the system under test.

use std::sync::Arc;

use nix::sys::signal::Signal;
use rehearsal_core::ids::{DependencyName, Incarnation, RoleName};
use rehearsal_manifest::UnknownPlaceholder;
use rehearsal_process::readiness::NotReady;
use rehearsal_process::{ExitOutcome, PlacementError, StartError};

/// A failure to start or control a process.
#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    NotReady(Box<NotReady>),
    #[error("cannot open a proxy between {incarnation} and `{dependency}`: {source}")]
    Proxy {
        incarnation: Incarnation,
        dependency: DependencyName,
        source: std::io::Error,
    },
    #[error(transparent)]
    Network(#[from] super::network::NetworkError),
    /// The process's command in the manifest uses a placeholder that has no value.
    #[error("invalid command for `{role}`: {source}")]
    Placeholder {
        role: RoleName,
        source: UnknownPlaceholder,
    },
    /// The process exited several times in a row, each time before it was ready or before its first
    /// call.
    #[error(
        "`{process}` is in a crash loop: it exited {times} times in a row without doing any work; \
         the last time, it {outcome}; {}\nlast output ({log}):{output}",
        if outcome.is_success() {
            "use a command that keeps running in the foreground"
        } else {
            "check its command and its `environment`"
        }
    )]
    CrashLoop {
        process: String,
        times: u32,
        /// The outcome of the last exit.
        outcome: ExitOutcome,
        /// The path of the log file.
        log: String,
        /// The last lines of output, each preceded by a newline.
        output: String,
    },
    /// A step needs a process that is not running.
    #[error("`{process}` is not running")]
    NotRunning { process: String },
    /// A partition could not be created or healed.
    #[error(transparent)]
    Placement(#[from] PlacementError),
    /// A signal had no effect.
    #[error("{signal} had no effect on {process}: {reason}")]
    Signal {
        process: String,
        signal: Signal,
        reason: String,
    },
    /// The harness no longer restarts the process because of this earlier error.
    #[error("{0}")]
    Failed(Arc<ProcessError>),
}

impl ProcessError {
    /// Returns whether a process has run, and has exited or hung instead of becoming ready.
    pub fn is_failed_start(&self) -> bool {
        match self {
            Self::NotReady(_) | Self::CrashLoop { .. } => true,
            Self::Failed(error) => error.is_failed_start(),
            _ => false,
        }
    }
}

impl From<NotReady> for ProcessError {
    fn from(error: NotReady) -> Self {
        Self::NotReady(Box::new(error))
    }
}
