//! Harness errors, which end a rehearsal but are not caused by the system under test.

use std::path::PathBuf;
use std::time::Duration;

use rehearsal_checker::history::HistoryError;
use rehearsal_core::ids::{DependencyName, RoleName};

use super::dependencies::DependencyError;
use super::environment::EnvironmentError;
use super::process_error::ProcessError;

/// An error that prevents a rehearsal from continuing.
#[derive(Debug, thiserror::Error)]
pub enum RehearsalError {
    /// The command in `messages.setup` did not succeed.
    #[error("the `messages.setup` command failed: {reason}")]
    Setup { reason: String },
    /// A command of the migration did not succeed.
    #[error("the migration `{command}` {outcome}\n{output}")]
    Migration {
        command: String,
        outcome: rehearsal_process::ExitOutcome,
        output: String,
    },
    /// The command in `explore.jobs` did not succeed.
    #[error("the `explore.jobs` command failed: {0}")]
    JobList(String),
    /// The command that logs a sample's user in has failed.
    #[error("the sample's `login` command {0}")]
    Login(String),
    #[error(
        "there is nothing to submit; set `messages.submit`, or run `rehearse harvest` before `explore`"
    )]
    NoSubmit,
    #[error("cannot load the sample: {0}")]
    Sample(#[from] rehearsal_core::rows::LoadError),
    /// The servers, database or queues could not be set up.
    #[error(transparent)]
    Environment(#[from] EnvironmentError),
    /// The history file could not be created.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// A process could not be run.
    #[error(transparent)]
    Process(#[from] ProcessError),
    /// A request to a dependency failed.
    #[error(transparent)]
    Dependency(#[from] DependencyError),
    /// The pending items of a background task could not be counted.
    #[error(transparent)]
    Backlog(#[from] BacklogError),
    /// The harness could not open the port on which it forwards connections to a process.
    #[error("cannot open a port for connections between processes: {0}")]
    Forwarder(std::io::Error),
    #[error("cannot restart `{dependency}`: {reason}")]
    Restart {
        dependency: DependencyName,
        reason: String,
    },
    /// A process did not become ready, and a preset contradicts its calls.
    #[error("{error}\n{mismatch}")]
    Preset { error: Box<Self>, mismatch: String },
    /// Something failed after the harness had refused a connection, which is the likely cause.
    #[error("{}\n{error}", refusals.join("\n"))]
    Refused {
        refusals: Vec<String>,
        error: Box<Self>,
    },
    /// A process did not start after the harness had refused a write, which is the likely cause.
    #[error("{refusals}\n{error}")]
    RefusedWrites { refusals: String, error: Box<Self> },
    #[error("cannot read the changed files: {0}")]
    Files(std::io::Error),
    #[error("cannot start a thread to run the scenario: {0}")]
    Thread(std::io::Error),
    #[error("cannot start the stub for `{dependency}`: {source}")]
    Stub {
        dependency: DependencyName,
        source: std::io::Error,
    },
    #[error("cannot read {path}, the content file for `{kind}` messages: {source}")]
    Content {
        kind: String,
        path: PathBuf,
        source: std::io::Error,
    },
}

/// A failure to count the pending items (the `backlog`) of a background task.
#[derive(Debug, thiserror::Error)]
pub enum BacklogError {
    #[error("the `backlog` command `{command}` {outcome}: {output}")]
    Command {
        command: String,
        outcome: String,
        output: String,
    },
    #[error(
        "the `backlog` command `{command}` timed out after {timeout:?} (`limits.idle`): {output}"
    )]
    TimedOut {
        command: String,
        timeout: Duration,
        output: String,
    },
    #[error("cannot read the `backlog` from {probe}: expected an integer, found `{output}`")]
    NotANumber {
        /// The command or request that measures the backlog.
        probe: String,
        output: String,
    },
    #[error("cannot read the `backlog` from `{role}`: `GET {path}` failed: {reason}")]
    Request {
        role: RoleName,
        path: String,
        reason: String,
    },
}

impl RehearsalError {
    /// Puts the `refusals` of the rehearsal in front of this error, if there are any.
    #[must_use]
    pub fn after(self, refusals: &[String]) -> Self {
        if refusals.is_empty() {
            return self;
        }
        Self::Refused {
            refusals: refusals.to_vec(),
            error: Box::new(self),
        }
    }
}
