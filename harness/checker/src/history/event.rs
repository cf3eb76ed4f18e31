//! Defines the entries of a history. Each entry is stored as one line of JSON. The entries are the
//! checker's only source of information about what happened in a run.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use rehearsal_core::call::{Extent, Side};
use rehearsal_core::ids::{
    CallId, Caller, ConnectionId, DependencyName, FaultId, Incarnation, MessageName, RoleName,
    StageName,
};
use rehearsal_core::normalized::NormalizedCall;
use rustc_hash::FxHashSet;
use serde::{Deserialize, Serialize};

use super::values::{
    Attribution, Captured, Conclusion, Content, CountSource, ExitCause, Handling, OtherJob,
    default_true, is_true,
};
use super::{Blob, List, Shared, StringList, Text, Transaction};

/// The version of the history format. Increase it for any change that an older reader would
/// misinterpret.
pub const SCHEMA: u32 = 3;

/// One line of a history.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// The sequence number, starting at 1. The checker orders entries by it.
    pub seq: u64,
    /// Microseconds since the rehearsal started, on a monotonic clock.
    pub at_us: u64,
    #[serde(flatten)]
    pub event: Event,
}

/// Something that the harness observed or did.
///
/// These fields mean the same in all variants:
///
/// - `queue` is the name of the queue on the server.
/// - `message_id` is the queue's own ID for a queue message.
/// - `receipt` identifies one delivery of a queue message.
/// - `message` is the scenario's message, such as M1, or `None` if it is not known yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    /// The first entry of a history.
    Began {
        /// The value of [`SCHEMA`] in the program that wrote the history.
        schema: u32,
        system: String,
        run: Text,
        scenario: Text,
        location: Text,
        seed: u64,
        versions: BTreeMap<String, String>,
    },
    /// A scenario step started.
    Step { text: String },

    /// A process was started.
    Started { incarnation: Incarnation, pid: i32 },
    /// A process became ready.
    Ready { incarnation: Incarnation },
    /// The harness is about to send a signal.
    Signaled {
        incarnation: Incarnation,
        /// The signal's name, such as `SIGKILL`.
        signal: String,
        /// The fault that sent the signal, or `None` during shutdown.
        fault: Option<FaultId>,
    },
    /// A process exited and was reaped.
    Exited {
        incarnation: Incarnation,
        code: Option<i32>,
        signal: Option<String>,
        cause: ExitCause,
        in_flight: Vec<MessageName>,
    },
    /// A fault killed a child of a process, and the child's exit was confirmed.
    ChildKilled { incarnation: Incarnation, pid: i32 },
    /// The last lines of output of a process that exited unexpectedly.
    OutputTail {
        incarnation: Incarnation,
        lines: Vec<String>,
        log: String,
    },
    /// The connections of an exited process are all closed, and so are the connections that the
    /// proxies opened to dependencies on its behalf.
    Drained { incarnation: Incarnation },

    /// A proxy accepted a connection.
    Connected {
        connection: ConnectionId,
        caller: Caller,
        dependency: DependencyName,
    },
    /// A proxy's connection to a caller was closed, and so was the matching connection to the
    /// dependency.
    Disconnected {
        connection: ConnectionId,
        reason: String,
    },
    /// The fields that repeated calls have in common, stored once to save space. Calls have the
    /// same *kind* if their normalized call and actions are equal. This entry precedes the first
    /// call of its kind.
    Kind {
        kind: NonZeroU32,
        summary: Text,
        #[serde(default, skip_serializing_if = "<[String]>::is_empty")]
        actions: StringList,
        normalized: Shared<NormalizedCall>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        statements: Option<Text>,
    },
    /// A proxy has read a call but has not forwarded any of it yet. If the call's body is streamed,
    /// the proxy has read only the beginning.
    Called {
        call: CallId,
        connection: ConnectionId,
        caller: Caller,
        dependency: DependencyName,
        /// The [`Event::Kind`] that holds the shared fields, or `None` if the call has no
        /// normalized form.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kind: Option<NonZeroU32>,
        /// A one-line description, such as `ReceiveMessage jobs`.
        #[serde(default, skip_serializing_if = "Text::is_empty")]
        summary: Text,
        /// The queue action, such as `ReceiveMessage`, or the HTTP method. For SQL, the list has
        /// one element per statement, which holds the statement's first three words in lower case.
        /// Older histories have only the first word.
        #[serde(default, skip_serializing_if = "<[String]>::is_empty")]
        actions: StringList,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        normalized: Option<Shared<NormalizedCall>>,
        #[serde(default, skip_serializing_if = "<[_]>::is_empty")]
        messages: List<MessageName>,
        #[serde(default, skip_serializing_if = "Attribution::is_none")]
        attribution: Attribution,
        #[serde(default, skip_serializing_if = "<[_]>::is_empty")]
        receipts: StringList,
        /// The request body or the call's parameters. Also includes the SQL statements if they
        /// differ from those in the [`Event::Kind`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        content: Content,
    },
    /// A call reached its dependency only partly, or not at all.
    NotForwarded { call: CallId, extent: Extent },
    /// A proxy read a complete reply and has not delivered any of it yet.
    Replied {
        call: CallId,
        /// A one-line description, such as `200`, `COMMIT` or `error 40001 …`.
        summary: Text,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        status: Option<u16>,
        /// Whether the call made a durable change.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        wrote: bool,
        /// Whether the caller was still connected and could receive the reply.
        #[serde(default = "default_true", skip_serializing_if = "is_true")]
        deliverable: bool,
        #[serde(default = "default_true", skip_serializing_if = "is_true")]
        ok: bool,
        /// The new state of the connection's transaction, if this reply changed it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        transaction: Option<Transaction>,
        /// The reply's payload. It is omitted if other entries already describe it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        content: Content,
    },
    /// A database delivered a `NOTIFY` payload to a listening session.
    Notified {
        caller: Caller,
        dependency: DependencyName,
        channel: String,
        payload: String,
        /// The messages whose known IDs appear in the payload.
        messages: List<MessageName>,
    },
    /// A proxy stopped streaming the body of a request or a reply.
    Streamed {
        call: CallId,
        side: Side,
        len: u64,
        /// The SHA-256 of the streamed bytes, in hex.
        sha256: String,
        complete: bool,
    },
    /// The harness interfered with a call. It answered the call itself, dropped the call, or
    /// dropped or replaced the reply.
    Injected {
        call: CallId,
        side: Side,
        description: String,
        handling: Handling,
        fault: Option<FaultId>,
    },
    /// The caller disconnected before it got the reply.
    Abandoned { call: CallId, side: Side },

    /// A queue accepted a message.
    Sent {
        call: CallId,
        queue: Text,
        message_id: Text,
        message: Option<MessageName>,
        /// The IDs that the harness found in the body. The list is filled only if `message` is
        /// `None`, or if the body has several IDs.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        ids: Vec<String>,
    },
    /// A FIFO queue assigned a message its position in a group.
    Sequenced {
        call: CallId,
        queue: Text,
        message_id: String,
        group: String,
        /// The position that the queue assigned, which is unrelated to [`Entry::seq`]. Later
        /// messages have larger numbers.
        sequence: String,
    },
    /// A queue delivered a message.
    Delivered {
        call: CallId,
        /// The connection and the dependency that the message came from.
        via: (ConnectionId, DependencyName),
        caller: Caller,
        queue: Text,
        message_id: Text,
        receipt: Text,
        message: Option<MessageName>,
        /// Whether the caller was still connected and could receive the message.
        deliverable: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        body: Content,
    },
    /// A queue answered a delete request with success.
    Deleted {
        call: CallId,
        caller: Caller,
        receipt: Text,
        message_id: Option<Text>,
        message: Option<MessageName>,
        /// Whether the queue kept the message anyway, if that is known. SQS reports success even if
        /// it did not delete the message.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kept: Option<bool>,
    },
    /// A receiver returned a message to its queue.
    Released {
        call: CallId,
        receipt: Text,
        message: Option<MessageName>,
    },
    /// A receiver changed the visibility timeout of a message.
    VisibilityChanged {
        call: CallId,
        receipt: Text,
        message: Option<MessageName>,
        /// The new timeout in seconds, counted from this event.
        seconds: i64,
    },
    /// A process is still running but can no longer work on the deliveries in `receipts`. Either
    /// the reply to its receive call was dropped, or one of its child processes was killed.
    Orphaned { receipts: Vec<String> },
    /// A scenario step made the visibility timeout of these deliveries expire early. Their
    /// receivers may still be working on them.
    Revoked { receipts: Vec<String> },
    /// A broker removed a consumer from its group, and so took these deliveries from it.
    Evicted {
        caller: Caller,
        reason: String,
        receipts: Vec<String>,
    },
    /// The harness made a message visible immediately, because its receiver can no longer work on
    /// it.
    Expired {
        receipt: Text,
        message_id: Text,
        message: Option<MessageName>,
        owner: Incarnation,
        /// The longest visibility timeout that the queue allows, in seconds, if known.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        allowed: Option<u64>,
    },
    /// A stub handled a request.
    Performed {
        dependency: DependencyName,
        request: Text,
        /// The matching route as written in the manifest, such as `POST /parcels`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        route: Option<Text>,
        write: bool,
        /// Whether an earlier write had the same idempotency key. The stub then repeats its earlier
        /// reply and does not write again.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        repeated: bool,
        message: Option<MessageName>,
        job: Option<Text>,
        #[serde(default, skip_serializing_if = "<[_]>::is_empty")]
        others: List<OtherJob>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        group: Option<Text>,
        /// Whether the request cannot contain an ID, because it has no body, query, custom header
        /// or variable path segment.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        bare: bool,
        /// A digest of the request. It is set if the manifest does not locate the request's job ID.
        /// A job may then write to the route several times, but not with the same request.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        digest: Option<Text>,
        status: u16,
    },

    /// A process reached a stage.
    Stage {
        stage: StageName,
        incarnation: Incarnation,
        call: CallId,
        message: Option<MessageName>,
        #[serde(default, skip_serializing_if = "Captured::is_empty")]
        captured: Captured,
        /// Whether the call only repeated an idempotent write that had already finished the job.
        /// The job does not count as finishing twice in that case.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        repeats: bool,
    },

    /// A process made a call that matches a stage, but the harness cannot tell yet which message
    /// the call belongs to. The stage counts as reached only after an [`Event::Attributed`] names
    /// the message.
    UnattributedStage {
        stage: StageName,
        incarnation: Incarnation,
        call: CallId,
        #[serde(default, skip_serializing_if = "Captured::is_empty")]
        captured: Captured,
    },
    /// The entry with the sequence number `entry` turned out to belong to `message`. Code that
    /// reads a history must update that earlier entry.
    Attributed { entry: u64, message: MessageName },

    /// The scenario declared a message.
    Declared {
        message: MessageName,
        kind: String,
        /// The role that this message is expected to crash.
        kills: Option<String>,
        content: Shared<Blob>,
    },
    /// The system created a message itself, for example by splitting a job into parts.
    Created {
        message: MessageName,
        parent: Option<MessageName>,
        job: Text,
        stage: StageName,
        call: CallId,
    },
    /// The client started to submit a message.
    Submitting {
        message: MessageName,
        /// Whether the client sends the request only to check how the system responds. No
        /// `Accepted` or `Rejected` entry follows such a request.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        probe: bool,
    },
    /// The client received the job ID.
    Accepted { message: MessageName, job: Text },
    /// The submission was rejected, or the client gave up.
    Rejected {
        message: MessageName,
        reason: String,
    },
    /// The harness learned that `id` also identifies `message`.
    Alias { id: Text, message: MessageName },

    /// A fault was armed, which means that it can be triggered from now on.
    Armed {
        fault: FaultId,
        text: String,
        /// How often the fault must be confirmed. If it is confirmed less often, the scenario is
        /// inconclusive.
        expected: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        outage: Option<DependencyName>,
    },
    /// A fault was triggered.
    Triggered {
        fault: FaultId,
        call: Option<CallId>,
        message: Option<MessageName>,
    },
    /// The harness observed the effect of a fault.
    Confirmed { fault: FaultId, evidence: String },
    /// A fault was triggered, but its effect could not be observed.
    Unconfirmed { fault: FaultId, reason: String },
    /// A fault was disarmed, which means that it is no longer active.
    Disarmed { fault: FaultId },

    /// The harness ran a command against the system, as an operator would.
    Operator {
        command: String,
        code: Option<i32>,
        output: Box<Blob>,
    },
    /// The harness found a possible problem with the scenario or the manifest, and warned the user.
    Warned { warning: String },
    /// A consumer is about to poll a queue.
    Receiving {
        call: CallId,
        incarnation: Incarnation,
        max_messages: u32,
        /// The visibility timeout in seconds, if the call sets one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        visibility_timeout: Option<u64>,
    },
    /// The system reported whether it is consuming messages. `mode` is the system's own name for
    /// its state, such as `paused`. The harness reads the mode when the system is idle.
    Consumption {
        mode: String,
        /// The number of messages that a consumer should have in flight in normal mode.
        configured: Option<u32>,
        /// The instances for which the scenario changed `configured`, each with its new value.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        overridden: Vec<(u32, u32)>,
    },
    /// The scenario expects the system to stop consuming messages.
    StopExpected,
    /// The scenario expects a process to exit on its own.
    ExitExpected {
        role: RoleName,
        /// The instance number, or `None` for any instance of the role.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        instance: Option<u32>,
    },
    /// A process was suspended permanently. The harness no longer waits for the process and assumes
    /// that it will never finish its in-flight messages.
    LeftSuspended { incarnation: Incarnation },
    /// A process was partitioned from the network.
    Partitioned { incarnation: Incarnation },
    /// A partitioned process was reconnected to the network.
    PartitionHealed { role: RoleName, instance: u32 },
    /// The harness moved a message from a dead-letter queue back to its source queue.
    Redriven {
        from: String,
        to: String,
        message: Option<MessageName>,
    },
    /// The result of the scenario's steps.
    Concluded {
        verdict: Conclusion,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        reasons: Vec<String>,
    },
    /// The system is idle.
    Idle,
    /// All totals were counted, and the observation period started.
    Observing,
    /// The last entry. The system was shut down and its resources were removed.
    Ended {
        /// The SHA-256 of all earlier lines including their newlines, in hex.
        digest: String,
    },
    /// One value of a total, read when the system was idle.
    Counted {
        /// The name of the total, such as `attempts started`.
        total: String,
        label: Option<String>,
        source: CountSource,
        value: i64,
    },
    /// The record that the system stored when a message exhausted its attempts. The harness reads
    /// it when the system is idle.
    Exhausted {
        message: MessageName,
        limit: i64,
        /// The number of attempts that the system recorded, if any.
        counted: Option<i64>,
        content: Option<Box<Blob>>,
        last_stage: Option<String>,
    },
    /// The state that the system reports for a finished message, read when the system was idle.
    Observed {
        message: MessageName,
        terminal: String,
        observation: String,
        value: Option<String>,
    },
    /// The harness observed something that it cannot interpret without guessing. For example, a
    /// fault is waiting for a specific message, and the harness cannot tell which message a call
    /// belongs to.
    Ambiguous { reason: String },
    /// The harness refused a connection or a request that a real server might have accepted.
    Refused { reason: String },
    /// The harness failed to do something.
    HarnessError { reason: String },
}

impl Event {
    /// Removes the payload from the in-memory event. The history file still has the payload.
    pub(super) fn drop_content(&mut self) {
        match self {
            Self::Called { content, .. }
            | Self::Replied { content, .. }
            | Self::Delivered { body: content, .. } => *content = None,
            _ => {}
        }
    }

    /// Replaces IDs and names with shared copies from `pool`, to save memory. Only events that
    /// compaction never drops are changed, so `pool` never holds unused strings.
    pub(super) fn intern_strings(&mut self, pool: &mut FxHashSet<Text>) {
        let texts = match self {
            Self::Sent {
                queue, message_id, ..
            } => [Some(queue), Some(message_id), None],
            Self::Delivered {
                queue,
                message_id,
                receipt,
                ..
            } => [Some(queue), Some(message_id), Some(receipt)],
            Self::Deleted {
                receipt,
                message_id,
                ..
            } => [Some(receipt), message_id.as_mut(), None],
            Self::Performed {
                request,
                route,
                job,
                ..
            } => [Some(request), route.as_mut(), job.as_mut()],
            Self::Released { receipt: id, .. }
            | Self::VisibilityChanged { receipt: id, .. }
            | Self::Accepted { job: id, .. }
            | Self::Alias { id, .. } => [Some(id), None, None],
            _ => return,
        };
        for text in texts.into_iter().flatten() {
            if let Some(earlier) = pool.get(text.as_str()) {
                text.clone_from(earlier);
            } else {
                pool.insert(text.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    /// Entries must stay small, because a run with 10,000 messages keeps 370,000 of them in memory.
    /// If a new field makes this test fail, put the field in a `Box`.
    #[test]
    fn entry_stays_small() {
        assert!(size_of::<super::Entry>() <= 112);
    }
}
