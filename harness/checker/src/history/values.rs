//! Types that are used in the fields of history events.

use rehearsal_core::ids::MessageName;
use serde::{Deserialize, Serialize};

use super::{Blob, SmallMap, Text};

/// Whether the value of a total came from the harness or from the system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CountSource {
    /// The harness counted the value from the history.
    Observed,
    /// The system reported the value.
    Reported,
}

/// The result of a scenario's steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Conclusion {
    /// Every step passed.
    Passed,
    /// An expectation was not met.
    Failed,
    /// A step was invalid.
    Invalid,
    /// The harness or its environment failed.
    Error,
    /// A step could not determine whether the system behaved correctly.
    Inconclusive,
    /// The run was interrupted.
    Interrupted,
}

impl std::fmt::Display for Conclusion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

/// A job other than the first one in a request that contains several jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherJob {
    /// The job ID or message name as it appeared in the request.
    pub job: Text,
    /// The message that the job belongs to, if known.
    pub message: Option<MessageName>,
}

/// The payload of a call or reply, if any. Payloads are written to disk but not kept in memory.
pub type Content = Option<Box<Blob>>;

/// The values that were captured when a process reached a stage. The keys are the names that the
/// manifest gives to these values.
pub type Captured = SmallMap<String>;

pub(super) fn default_true() -> bool {
    true
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
pub(super) fn is_true(value: &bool) -> bool {
    *value
}

impl Attribution {
    #[expect(
        clippy::trivially_copy_pass_by_ref,
        reason = "serde passes a reference"
    )]
    pub(super) fn is_none(&self) -> bool {
        *self == Self::None
    }
}

/// How the harness determined which messages a call belongs to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Attribution {
    /// The call contains an ID of the message.
    Id,
    /// The caller had exactly one message in flight, so the call is assumed to belong to that
    /// message.
    InFlight,
    /// The call was not matched to any message.
    #[default]
    None,
}

/// The reason why a process exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExitCause {
    /// A fault or a scenario step caused the exit.
    Requested,
    /// The scenario expected the exit. For example, the process was working on a message that the
    /// scenario declared would crash it.
    Expected,
    /// The harness shut the system down at the end of the rehearsal.
    Shutdown,
    /// Nothing in the scenario explains the exit.
    Unexpected,
}

/// The state of a connection's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Transaction {
    /// The transaction has no uncommitted writes.
    Open,
    /// The transaction has uncommitted writes.
    Writing,
    /// No transaction is open.
    Closed,
}

/// The effect of an injected fault on the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Handling {
    /// The caller got a reply from the harness instead of from the dependency.
    Answered,
    /// The caller lost its connection.
    Dropped,
    /// The caller is still waiting for the dependency.
    Pending,
}
