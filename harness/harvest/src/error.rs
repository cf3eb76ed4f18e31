//! The reasons why a harvest ends early.

use std::io;
use std::path::{Path, PathBuf};

use rehearsal_engine::rehearsal::RehearsalError;
use rehearsal_manifest::sample::SampleError;
use rehearsal_run::Exit;

#[derive(Debug, thiserror::Error)]
pub enum HarvestError {
    #[error(
        "no dependency in the manifest uses Celery, RQ, Dramatiq, Sidekiq or Delayed Job; for another library, run `rehearse harvest` without a command"
    )]
    NoAdapter,
    #[error(
        "no process in the manifest has `listens`, so there are no requests to record; add it, or name a test command after `--`"
    )]
    NoServer,
    #[error("cannot run `{program}`: {reason}")]
    Command { program: String, reason: io::Error },
    #[error("cannot listen on port {port}: {reason}; choose another one with `--port`")]
    Listen { port: u16, reason: io::Error },
    #[error("cannot use {}: {reason}", path.display())]
    File { path: PathBuf, reason: io::Error },
    #[error(transparent)]
    Sample(#[from] SampleError),
    #[error(transparent)]
    Rehearsal(#[from] RehearsalError),
}

impl HarvestError {
    pub(crate) fn at(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        |reason| Self::File { path, reason }
    }

    pub fn exit(&self) -> Exit {
        match self {
            Self::NoAdapter | Self::NoServer | Self::Command { .. } | Self::Sample(_) => {
                Exit::Invalid
            }
            Self::Listen { .. } | Self::File { .. } | Self::Rehearsal(_) => Exit::HarnessError,
        }
    }
}
