//! The errors that end a rehearsal through no fault of the system under test.

use std::path::PathBuf;
use std::time::Duration;

use rehearsal_checker::history::HistoryError;
use rehearsal_core::ids::{DependencyName, RoleName};

use super::dependencies::DependencyError;
use super::environment::EnvironmentError;
use super::process_error::ProcessError;

/// A rehearsal could not go on, through no fault of the system.
#[derive(Debug, thiserror::Error)]
pub enum RehearsalError {
    /// The run's servers, or its own database and queues, could not be had.
    #[error(transparent)]
    Environment(#[from] EnvironmentError),
    /// The history could not be begun.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// A process could not be run.
    #[error(transparent)]
    Process(#[from] ProcessError),
    /// A dependency could not be asked.
    #[error(transparent)]
    Dependency(#[from] DependencyError),
    /// Nobody could tell how much waits.
    #[error(transparent)]
    Backlog(#[from] BacklogError),
    /// The address of a process could not be opened.
    #[error("cannot open an address for processes to reach each other: {0}")]
    Door(std::io::Error),
    /// There is no thread for it.
    #[error("cannot start a thread for a rehearsal: {0}")]
    Thread(std::io::Error),
    /// A service that the harness plays could not be started.
    #[error("cannot play `{dependency}`: {source}")]
    Stub {
        dependency: DependencyName,
        source: std::io::Error,
    },
    /// Content of a message could not be read.
    #[error("cannot read {path}, the content of `{kind}` messages: {source}")]
    Content {
        kind: String,
        path: PathBuf,
        source: std::io::Error,
    },
}

/// Nobody could tell how much waits.
#[derive(Debug, thiserror::Error)]
pub enum BacklogError {
    /// The command did not succeed.
    #[error("`{command}`, a backlog of the manifest, {outcome}: {output}")]
    Command {
        command: String,
        /// How it ended.
        outcome: String,
        /// What it printed.
        output: String,
    },
    /// The command did not end in time.
    #[error(
        "`{command}`, a backlog of the manifest, was not over after {within:?} (`limits.quiet`): {output}"
    )]
    Late {
        command: String,
        /// How long it had.
        within: Duration,
        /// What it had printed.
        output: String,
    },
    /// What it gave is no number.
    #[error("{asked}, a backlog of the manifest, gave `{seen}`; expected one whole number")]
    NotANumber {
        /// The question.
        asked: String,
        /// The answer.
        seen: String,
    },
    /// A process did not answer.
    #[error("GET {path} of the {role}, a backlog of the manifest, gave no answer: {reason}")]
    Request {
        /// Who was asked.
        role: RoleName,
        path: String,
        /// Why not.
        reason: String,
    },
}
