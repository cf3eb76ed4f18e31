//! Why a process cannot be run.

use std::sync::Arc;

use nix::sys::signal::Signal;
use rehearsal_core::ids::{DependencyName, Incarnation, RoleName};
use rehearsal_manifest::UnknownPlaceholder;
use rehearsal_process::readiness::NotReady;
use rehearsal_process::{ExitOutcome, PlacementError, StartError};

/// A process could not be run as the scenario needs it.
#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    /// It could not be started.
    #[error(transparent)]
    Start(#[from] StartError),
    /// It did not become ready.
    #[error(transparent)]
    NotReady(Box<NotReady>),
    /// Its taps could not be opened.
    #[error("cannot open a tap for {incarnation} in front of `{dependency}`: {source}")]
    Tap {
        incarnation: Incarnation,
        /// In front of what.
        dependency: DependencyName,
        source: std::io::Error,
    },
    /// A placeholder of the manifest has no value here.
    #[error("the command of `{role}`: {source}")]
    Placeholder {
        role: RoleName,
        source: UnknownPlaceholder,
    },
    /// It died again and again before it was ready, or without ever making a call.
    #[error(
        "`{process}` died {times} times in a row before it did anything; the last time it {outcome}\nthe end of its output ({log}):{output}"
    )]
    CrashLoop {
        process: String,
        times: u32,
        /// How it ended last.
        outcome: ExitOutcome,
        /// Where its output is.
        log: String,
        /// Its last lines, each on a line of its own.
        output: String,
    },
    /// The scenario asks for a process that does not run.
    #[error("no `{process}` is running")]
    NotRunning { process: String },
    /// It could not be cut off, or joined again.
    #[error(transparent)]
    Placement(#[from] PlacementError),
    /// A signal had no effect.
    #[error("{signal} to {process}: {reason}")]
    Signal {
        process: String,
        signal: Signal,
        reason: String,
    },
    /// It cannot be run; an earlier message says why.
    #[error("{0}")]
    Broken(Arc<ProcessError>),
}

impl From<NotReady> for ProcessError {
    fn from(error: NotReady) -> Self {
        Self::NotReady(Box::new(error))
    }
}
