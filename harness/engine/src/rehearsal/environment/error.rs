//! Errors that occur while setting up a run.

use std::time::Duration;

use rehearsal_manifest::{ManifestError, UnknownPlaceholder};
use rehearsal_process::container::EngineError;
use rehearsal_process::{DiskFull, DriverError, ExitOutcome, RunError, StartError};
use rehearsal_proxy::dependency::ProvideError;

use crate::rehearsal::files::FilesError;
use crate::rehearsal::network::NetworkError;

/// A failure to set up the environment of a run.
#[derive(Debug, thiserror::Error)]
pub enum EnvironmentError {
    #[error(transparent)]
    Protocols(#[from] crate::protocols::DisabledProtocols),
    #[error(transparent)]
    Files(#[from] FilesError),
    #[error(transparent)]
    Run(#[from] RunError),
    #[error(transparent)]
    DiskFull(#[from] DiskFull),
    /// The container engine is unavailable.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// A `build` or `prepare` command could not be started.
    #[error("cannot run the `{section}` command in {manifest}: {source}")]
    Command {
        section: &'static str,
        manifest: String,
        source: StartError,
    },
    /// A `build` or `prepare` command failed.
    #[error(
        "the `{section}` command `{command}` in {manifest} {outcome}\n{output}\nsee {log} for \
         the full output; fix the command, and set every variable that it needs under its \
         `environment`"
    )]
    CommandFailed {
        section: &'static str,
        manifest: String,
        command: String,
        outcome: ExitOutcome,
        output: String,
        log: String,
    },
    /// The `build` of the old version has failed.
    #[error(
        "cannot build the old version: {0}\nits build may change only its own directory, so it must \
         install its packages there"
    )]
    OldBuild(Box<Self>),
    /// The `build` of the old version has tried to change the packages that the new version uses.
    #[error(
        "the `build` of the old version installs packages outside its directory, such as {}; nothing was \
         changed; make `build` install them into the project, as with `python3 -m venv .venv`, and start the \
         processes from there",
        .0.display()
    )]
    SharedPackages(std::path::PathBuf),
    /// The old and the new version have the same images.
    #[error(
        "both versions would run the same code, because {old} and {new} are the same image; pass the image \
         of the old version with `--from-image`"
    )]
    SameImage { old: String, new: String },
    /// A `prepare` command kept running after it was refused an address.
    #[error("the `{section}` command `{command}` in {manifest} was stopped; see {log}")]
    CommandStopped {
        section: &'static str,
        manifest: String,
        command: String,
        log: String,
    },
    /// A `build` or `prepare` command timed out.
    #[error(
        "the `{section}` command `{command}` in {manifest} timed out after {timeout:?}; see \
         {log}, or increase `limits.build`"
    )]
    CommandTimedOut {
        section: &'static str,
        manifest: String,
        command: String,
        timeout: Duration,
        log: String,
    },
    /// A `build` or `prepare` command uses an unavailable placeholder.
    #[error("invalid `{section}` command in {manifest}: {source}")]
    Placeholder {
        section: &'static str,
        manifest: String,
        source: UnknownPlaceholder,
    },
    /// A `prepare` command was refused an address, a call or a write. `error` says how it ended, if it failed.
    #[error("{refusals}{}", error.as_ref().map_or_default(|error| format!("\n{error}")))]
    Refused {
        refusals: String,
        error: Option<Box<Self>>,
    },
    #[error("cannot provide `{dependency}` to the `prepare` commands: {source}")]
    Relay {
        dependency: rehearsal_core::ids::DependencyName,
        source: std::io::Error,
    },
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error(transparent)]
    Driver(DriverError),
    #[error(transparent)]
    Provide(#[from] ProvideError),
    /// A database rejected some of the manifest's queries.
    #[error("{}", .0.to_plain_text())]
    Queries(Box<ManifestError>),
}
