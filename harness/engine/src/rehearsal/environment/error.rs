//! Why the environment of a run could not be made ready.

use std::time::Duration;

use rehearsal_manifest::{ManifestError, UnknownPlaceholder};
use rehearsal_process::container::EngineError;
use rehearsal_process::{DriverError, ExitOutcome, RunError, StartError};
use rehearsal_proxy::dependency::ProvideError;

/// The environment of a run could not be made ready.
#[derive(Debug, thiserror::Error)]
pub enum EnvironmentError {
    /// The run could not begin.
    #[error(transparent)]
    Run(#[from] RunError),
    /// Containers cannot be had.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// A command of `build` or `prepare` could not be started.
    #[error("`{section}` of {manifest}: {source}")]
    Command {
        section: &'static str,
        manifest: String,
        source: StartError,
    },
    /// A command of `build` or `prepare` failed.
    #[error(
        "`{section}` of {manifest}: `{command}` {outcome}\n{output}\nits whole output is in {log}"
    )]
    CommandFailed {
        section: &'static str,
        manifest: String,
        command: String,
        outcome: ExitOutcome,
        output: String,
        log: String,
    },
    /// A command of `build` or `prepare` took too long.
    #[error(
        "`{section}` of {manifest}: `{command}` had not ended after {within:?}; see {log}, or raise `limits.build`"
    )]
    CommandTooLong {
        section: &'static str,
        manifest: String,
        command: String,
        within: Duration,
        log: String,
    },
    /// A placeholder has no value here.
    #[error("`{section}` of {manifest}: {source}")]
    Placeholder {
        section: &'static str,
        manifest: String,
        source: UnknownPlaceholder,
    },
    #[error(transparent)]
    Driver(DriverError),
    #[error(transparent)]
    Provide(#[from] ProvideError),
    /// Queries of the manifest that the prepared databases refuse.
    #[error("{}", .0.plain())]
    Queries(Box<ManifestError>),
}
