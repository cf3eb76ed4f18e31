//! Errors returned by steps and by scenario setup.
//!
//! Each variant of [`StepError`] maps to its own exit code. The exit code therefore shows whether
//! the problem is in the system under test, in the user's input or in the harness.

use std::error::Error;

use rehearsal_report::{Evidence, Row};
use rehearsal_run::Exit;

/// The reason a step did not pass.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// The system violated an invariant or failed an assertion.
    #[error("{message}")]
    Failed {
        message: String,
        /// Expected and actual values. May include rows that match.
        rows: Vec<Row>,
        /// Sequence numbers of the history entries that show the failure.
        entries: Vec<u64>,
        /// Whether a timeout is the only evidence of the failure.
        timed_out: bool,
    },
    /// The harness could not confirm that a fault took effect, or saw no calls from the system.
    #[error("{0}")]
    Inconclusive(String),
    /// The feature file or the manifest is invalid.
    #[error("{message}")]
    Invalid {
        message: String,
        /// A hint on how to fix the error.
        help: Option<String>,
    },
    /// The harness or its environment failed.
    #[error(transparent)]
    HarnessError(Box<dyn Error + Send + Sync>),
}

impl StepError {
    /// Creates an error for a failed assertion.
    pub fn failed(message: impl Into<String>) -> Self {
        Self::mismatch(message, Vec::new())
    }

    /// Creates an error for a system that did not respond in time.
    pub fn timed_out(message: impl Into<String>) -> Self {
        Self::Failed {
            message: message.into(),
            rows: Vec::new(),
            entries: Vec::new(),
            timed_out: true,
        }
    }

    /// Creates an error with a table of expected and actual values.
    pub fn mismatch(message: impl Into<String>, rows: Vec<Row>) -> Self {
        Self::Failed {
            message: message.into(),
            rows,
            entries: Vec::new(),
            timed_out: false,
        }
    }

    /// Creates an error that makes the scenario inconclusive.
    pub fn inconclusive(message: impl Into<String>) -> Self {
        Self::Inconclusive(message.into())
    }

    /// Creates an error for invalid user input.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::Invalid {
            message: message.into(),
            help: None,
        }
    }

    /// Wraps a failure of the harness or its environment.
    pub fn harness_error(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::HarnessError(error.into())
    }

    /// Attaches the history entries that show a failure. Has no effect unless `self` is `Failed`.
    #[must_use]
    pub fn with_entries(self, history_entries: Vec<u64>) -> Self {
        match self {
            Self::Failed {
                message,
                rows,
                timed_out,
                ..
            } => Self::Failed {
                message,
                rows,
                timed_out,
                entries: history_entries,
            },
            other => other,
        }
    }

    /// Attaches a hint. Has no effect unless `self` is `Invalid`.
    #[must_use]
    pub fn with_help(self, help: impl Into<String>) -> Self {
        match self {
            Self::Invalid { message, .. } => Self::Invalid {
                message,
                help: Some(help.into()),
            },
            other => other,
        }
    }
}

impl From<StepError> for Evidence {
    fn from(error: StepError) -> Self {
        match error {
            StepError::Failed {
                message,
                rows,
                entries,
                timed_out,
            } => Self {
                timed_out,
                ..Self::new(Exit::Failed, message)
                    .with_rows(rows)
                    .with_entries(entries)
            },
            StepError::Inconclusive(message) => Self::new(Exit::Inconclusive, message),
            StepError::Invalid { message, help } => Self {
                help,
                ..Self::new(Exit::Invalid, message)
            },
            StepError::HarnessError(error) => {
                Self::new(Exit::HarnessError, error_chain(error.as_ref()))
            }
        }
    }
}

/// Formats an error and its chain of causes on one line. A cause is skipped if the line already
/// contains its message.
pub fn error_chain(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot start `worker`")]
    struct Outer(#[source] std::io::Error);

    #[test]
    fn error_chain_includes_all_sources() {
        let inner = std::io::Error::other("port 8081 is in use");
        let error = StepError::harness_error(Outer(inner));
        assert_eq!(
            error_chain(&error),
            "cannot start `worker`: port 8081 is in use"
        );
    }
}
