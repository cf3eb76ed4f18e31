//! Values that stand in events.

use rehearsal_core::ids::MessageName;
use serde::{Deserialize, Serialize};

use super::{Blob, SmallMap, Text};

/// Where the value of a total comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CountSource {
    /// The harness counted it from the history.
    Witness,
    /// The system reported it.
    Claim,
}

/// The result of a scenario's own steps.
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
    /// A step was inconclusive.
    Unproven,
    /// The run was interrupted.
    Interrupted,
}

impl std::fmt::Display for Conclusion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

/// A further job of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Other {
    /// The job id or name as it stood in the request.
    pub job: Text,
    /// The message, if known.
    pub message: Option<MessageName>,
}

/// Content of a call or reply, where there is any. The file has it: memory does not keep it.
pub type Content = Option<Box<Blob>>;

/// What a stage captured, by the names that the manifest gives.
pub type Captured = SmallMap<String>;

pub(super) fn yes() -> bool {
    true
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde asks with a reference"
)]
pub(super) fn is_so(value: &bool) -> bool {
    *value
}

impl Attribution {
    #[expect(
        clippy::trivially_copy_pass_by_ref,
        reason = "serde asks with a reference"
    )]
    pub(super) fn is_none(&self) -> bool {
        *self == Self::None
    }
}

/// How a call's messages were found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Attribution {
    /// By an id in the call.
    Id,
    /// By the one message that its author had in hand.
    InHand,
    /// Not at all.
    #[default]
    None,
}

/// Who wanted a process's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeathCause {
    /// A fault, or a step of the scenario.
    Ordered,
    /// A message in hand was announced to kill it.
    Announced,
    /// The end of the rehearsal.
    Shutdown,
    /// Nobody.
    Unexpected,
}

/// The state of a connection's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Transaction {
    /// It has written nothing that could still be committed.
    Open,
    /// It has written something.
    Writing,
    /// There is none.
    Over,
}

/// What became of a call or a reply that the harness interfered with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Handling {
    /// Its caller got an answer of the harness's.
    Answered,
    /// Its caller lost the connection.
    Dropped,
    /// Its caller still waits for the dependency.
    Pending,
}
