//! The calls of a rehearsal, and the faults that have hit them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Moment, interned, is_default};
use crate::call::{PartitionUse, ReplyKind};
use crate::ids::{CallId, FaultId, Incarnation};
use crate::normalized::NormalizedCall;

/// A call that a process made.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SurveyedCall {
    pub id: CallId,
    pub incarnation: Incarnation,
    #[serde(with = "interned::call")]
    pub normalized: Arc<NormalizedCall>,
    /// Two digests of the values in the request. The first leaves out timestamps. The second also
    /// leaves out numbers and generated IDs. For a commit, both depend on whether its transaction
    /// found any data.
    #[serde(serialize_with = "interned::renumbered")]
    pub values: [u64; 2],
    /// Whether the call takes a lock that a crash of the caller does not release.
    #[serde(default, skip_serializing_if = "is_default")]
    pub takes_permanent_lock: bool,
    /// Whether the call contains an ID of a message.
    #[serde(default, skip_serializing_if = "is_default")]
    pub names_message: bool,
    pub began: Moment,
}

/// A call to which the dependency replied. A fault may have kept the reply from the caller.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct AnsweredCall {
    pub call: SurveyedCall,
    pub answered: Moment,
    pub kind: ReplyKind,
    /// Whether the call may have made a change that survives a crash of the caller.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_durable: bool,
    /// Whether the caller waits for the reply. If not, it may be further along when it is killed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_awaited: bool,
    /// Whether the reply confirms a durable write. Changes to queues do not count.
    #[serde(default, skip_serializing_if = "is_default")]
    pub wrote: bool,
    /// Whether a child of the process made the call. Finding out means reading `/proc`, so this is
    /// always `false` without `Plan::enable_child_tracking`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_from_child: bool,
    /// Whether a transaction is open after the call.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_in_transaction: bool,
    /// The conflict for which the server rejected the call.
    #[serde(default, skip_serializing_if = "is_default")]
    pub conflict: Option<Conflict>,
    /// The number of queue messages that the call sent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sent: usize,
    /// The number of queue messages that the call received.
    #[serde(default, skip_serializing_if = "is_default")]
    pub received: usize,
    /// The number of queue messages that the call deleted or released.
    #[serde(default, skip_serializing_if = "is_default")]
    pub settled: usize,
    /// The name of the first job that the call received or loaded, if a preset can tell.
    #[serde(default, skip_serializing_if = "is_default")]
    pub job: Option<String>,
    /// The partition, if the call goes to Kafka.
    #[serde(default, skip_serializing_if = "is_default")]
    pub partition: Option<Box<PartitionUse>>,
}

/// A call at which a fault was triggered.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Hit {
    pub fault: FaultId,
    pub incarnation: Incarnation,
    pub call: CallId,
    /// See [`SurveyedCall::values`].
    #[serde(serialize_with = "interned::renumbered")]
    pub values: [u64; 2],
    pub at: Moment,
}

/// The reason why a database rejects a statement that would succeed by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Conflict {
    Deadlock,
    UniqueViolation,
}

/// The reason why a submission returned no job ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RejectionCause {
    /// The system rejected the submission or did not reply in time.
    System,
    /// A fault replied in place of the system, or dropped the call or its reply.
    Scenario,
    /// The process that should reply is suspended or held at a stage.
    Harness,
    /// The system accepted the submission, but the manifest's selector does not find the job ID.
    Manifest,
    /// The system replied with a status such as 404 or 405, and has not accepted any submission.
    /// The request in the manifest is probably wrong.
    Request,
    /// The `submit` command failed, although no fault has been injected.
    Command,
}
