//! The result of a test in one word, which is called its *mark*.

use std::fmt;

use rehearsal_checker::history::Conclusion;
use rehearsal_run::Exit;
use serde::{Deserialize, Serialize};

/// What reports say about a test that is [unconfirmed](Mark::Unconfirmed).
pub const UNCONFIRMED: &str = "this damage showed once and not again; it depends on timing, or came from a \
    shortcut, which `--thorough` does not take";

/// The result of injecting a fault at a crash point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mark {
    /// The durable state matches the fault-free runs, or differs only as the manifest allows.
    Survived,
    /// The fault cannot have its effect at this crash point, so the test leaves the plan.
    Unreached,
    /// One run of the test had damage, but the run that was to confirm it had none. Either a shortcut of the
    /// first run has caused it, or it depends on timing.
    Unconfirmed,
    /// The fault did not take effect in any attempt, or the system was still waiting for a timer.
    Inconclusive,
    /// The harness or its environment failed, or the harness could not tell what happened.
    Error,
    /// Durable state is missing.
    Lost,
    /// Work was done more often than without faults.
    Duplicated,
    /// Work is left in a queue, key or table, and nothing will pick it up.
    Stuck,
    /// The durable state or the history is wrong in a way that no other variant describes.
    WrongState,
}

impl Mark {
    /// Returns the word that reports show.
    pub fn label(self) -> &'static str {
        match self {
            Self::Survived => "survived",
            Self::Unreached => "impossible",
            Self::Unconfirmed => "unconfirmed",
            Self::Inconclusive => "inconclusive",
            Self::Error => "error",
            Self::Lost => "lost",
            Self::Duplicated => "duplicated",
            Self::Stuck => "stuck",
            Self::WrongState => "wrong state",
        }
    }

    /// Returns the text that describes this result in the error "even without faults, the system
    /// ...".
    pub(crate) fn describe_without_faults(self) -> &'static str {
        match self {
            Self::Survived | Self::Unreached => "behaves correctly",
            Self::Unconfirmed | Self::Inconclusive => "gives an inconclusive result",
            Self::Error => "cannot be observed reliably",
            Self::Stuck => "does not finish its work",
            Self::Lost | Self::Duplicated | Self::WrongState => "ends in a wrong state",
        }
    }

    /// Returns whether the system violated an invariant.
    pub fn is_failure(self) -> bool {
        matches!(
            self,
            Self::Lost | Self::Duplicated | Self::Stuck | Self::WrongState
        )
    }

    /// Returns the verdict of a run in which this is the worst result.
    pub fn exit(self) -> Exit {
        match self {
            Self::Survived | Self::Unreached | Self::Unconfirmed => Exit::Passed,
            Self::Inconclusive => Exit::Inconclusive,
            Self::Error => Exit::HarnessError,
            Self::Lost | Self::Duplicated | Self::Stuck | Self::WrongState => Exit::Failed,
        }
    }

    pub fn conclusion(self) -> Conclusion {
        match self.exit() {
            Exit::Passed => Conclusion::Passed,
            Exit::Failed => Conclusion::Failed,
            Exit::Inconclusive => Conclusion::Inconclusive,
            _ => Conclusion::Error,
        }
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.label())
    }
}
