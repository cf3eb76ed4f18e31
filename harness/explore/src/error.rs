//! The reasons why an exploration can produce no results.

use rehearsal_core::evidence::FileAccess;
use rehearsal_engine::rehearsal::RehearsalError;
use rehearsal_run::Exit;
use rehearsal_run::accepted::FileError;
use rehearsal_verdict::JudgeError;

/// The reason that an exploration produced no results.
#[derive(Debug, thiserror::Error)]
pub enum ExploreError {
    /// A rehearsal could not be run.
    #[error(transparent)]
    Rehearsal(#[from] RehearsalError),
    /// The results could not be saved.
    #[error(transparent)]
    Results(#[from] FileError),
    /// The control runs do not allow any test.
    #[error(transparent)]
    Judge(#[from] JudgeError),
    /// The harness refused a connection or a write in a control run. `error` says how the runs ended, if they failed.
    #[error("{}{}", refusals.join("\n"), error.as_ref().map_or_default(|error| format!("\n{error}")))]
    Refused {
        refusals: Vec<String>,
        error: Option<String>,
    },
    /// The run was interrupted before it had any results.
    #[error("interrupted")]
    Interrupted,
}

impl ExploreError {
    /// Puts the refused writes and the shared files in front of this error, if they could be its cause.
    pub(crate) fn after_refused_writes(self, access: &FileAccess) -> Self {
        let mut refusals = access.describe_refusals();
        // A process may fail to start because of the PID file of a parallel one.
        if self.exit() == Exit::HarnessError {
            refusals.extend(access.describe_shared());
        }
        let is_explained = matches!(self, Self::Rehearsal(RehearsalError::RefusedWrites { .. }));
        if refusals.is_empty()
            || is_explained
            || matches!(self.exit(), Exit::Invalid | Exit::Interrupted)
        {
            return self;
        }
        let error = Some(self.to_string());
        Self::Refused { refusals, error }
    }

    /// Returns the verdict of the exploration.
    pub fn exit(&self) -> Exit {
        match self {
            Self::Judge(error) => error.exit(),
            Self::Rehearsal(RehearsalError::NoSubmit) => Exit::Invalid,
            Self::Rehearsal(_) | Self::Results(_) | Self::Refused { .. } => Exit::HarnessError,
            Self::Interrupted => Exit::Interrupted,
        }
    }

    /// See [`JudgeError::exit_of_gate`].
    pub fn exit_of_gate(&self) -> Exit {
        match self {
            Self::Judge(error) => error.exit_of_gate(),
            _ => self.exit(),
        }
    }

    /// Returns advice on how to fix the cause.
    pub fn help(&self) -> Option<String> {
        match self {
            Self::Judge(error) => error.help(),
            _ => None,
        }
    }

    /// Converts the error of a control run to the form that a recording keeps.
    pub(crate) fn into_recorded(self) -> JudgeError {
        match self {
            Self::Judge(error) => error,
            other => JudgeError::Harness(other.to_string()),
        }
    }
}
