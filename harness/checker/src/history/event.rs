//! What can stand in a history. One entry a line; everything a judge needs is here.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use rehearsal_core::boundary::{Extent, Side};
use rehearsal_core::ids::{
    Author, CallId, ConnectionId, DependencyName, FaultId, Incarnation, MessageName, RoleName,
    StageName,
};
use rehearsal_core::shape::Shape;
use rustc_hash::FxHashSet;
use serde::{Deserialize, Serialize};

use super::values::{
    Attribution, Captured, Conclusion, Content, CountSource, DeathCause, Handling, Other, is_so,
    yes,
};
use super::{Blob, List, Shared, Text, Transaction, Words};

/// The version of the history's format. A change that an older reader would
/// misunderstand raises it.
pub const SCHEMA: u32 = 2;

/// One line of a history.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// Position in the one order of the rehearsal, from 1. Judges order by this.
    pub seq: u64,
    /// Microseconds since the rehearsal began (monotonic). For people.
    pub at_us: u64,
    #[serde(flatten)]
    pub event: Event,
}

/// What the harness saw or did.
///
/// In all of them a `queue` is named as at its dependency, a `message_id` is a copy in a queue and
/// a `receipt` one delivery of a copy. A `message` is none where nobody knows it yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    /// The first line.
    Began {
        /// [`SCHEMA`].
        schema: u32,
        system: String,
        run: Text,
        scenario: Text,
        place: Text,
        seed: u64,
        versions: BTreeMap<String, String>,
    },
    /// A step of the scenario begins.
    Step { text: String },

    /// A process was started.
    Started { incarnation: Incarnation, pid: i32 },
    /// A process counts as ready.
    Ready { incarnation: Incarnation },
    /// The harness is about to send a signal.
    Signalled {
        incarnation: Incarnation,
        /// `SIGKILL`, …
        signal: String,
        /// The fault that ordered it; none at the end of the rehearsal.
        fault: Option<FaultId>,
    },
    /// A process ended, and was reaped.
    Exited {
        incarnation: Incarnation,
        code: Option<i32>,
        signal: Option<String>,
        cause: DeathCause,
        in_hand: Vec<MessageName>,
    },
    /// One child of a process was killed by a fault, and seen dead.
    ChildKilled { incarnation: Incarnation, pid: i32 },
    /// What a process wrote last, whose end nobody had ordered or announced.
    LastWords {
        incarnation: Incarnation,
        lines: Vec<String>,
        log: String,
    },
    /// All connections of an ended incarnation have ended on both sides.
    Drained { incarnation: Incarnation },

    /// A connection was accepted by a tap.
    Connected {
        connection: ConnectionId,
        author: Author,
        dependency: DependencyName,
    },
    /// A connection ended on both sides.
    Disconnected {
        connection: ConnectionId,
        reason: String,
    },
    /// What all calls of one kind have in common. It stands before the first of them.
    Kind {
        kind: NonZeroU32,
        summary: Text,
        #[serde(default, skip_serializing_if = "<[String]>::is_empty")]
        actions: Words,
        shape: Shared<Shape>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        statements: Option<Text>,
    },
    /// A call was read, whole or so much of it as is held; no byte of it was forwarded yet.
    Called {
        call: CallId,
        connection: ConnectionId,
        author: Author,
        dependency: DependencyName,
        /// The [`Event::Kind`] whose members are not repeated here. None if the call has no shape.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kind: Option<NonZeroU32>,
        /// What it asks for, in a line for people: `ReceiveMessage jobs`.
        #[serde(default, skip_serializing_if = "Text::is_empty")]
        summary: Text,
        /// The action of a queue, the method of a request, the first three words of
        /// each statement in lower case (once only the first).
        #[serde(default, skip_serializing_if = "<[String]>::is_empty")]
        actions: Words,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        shape: Option<Shared<Shape>>,
        #[serde(default, skip_serializing_if = "<[_]>::is_empty")]
        messages: List<MessageName>,
        #[serde(default, skip_serializing_if = "Attribution::is_none")]
        attribution: Attribution,
        #[serde(default, skip_serializing_if = "<[_]>::is_empty")]
        receipts: Words,
        /// Body or parameters; the statements too, where they are not those of its kind.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        content: Content,
    },
    /// A call reached its dependency only partly, or not at all.
    NotForwarded { call: CallId, extent: Extent },
    /// A reply was read whole; no byte of it was delivered yet.
    Replied {
        call: CallId,
        /// The outcome in a line for people: `200`, `COMMIT`, `error 40001 …`.
        summary: Text,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        status: Option<u16>,
        /// Whether it made a change of the dependency durable.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        wrote: bool,
        /// Whether a caller was there to get it.
        #[serde(default = "yes", skip_serializing_if = "is_so")]
        deliverable: bool,
        #[serde(default = "yes", skip_serializing_if = "is_so")]
        ok: bool,
        /// What the transaction of its connection has become, if this reply changed that.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        transaction: Option<Transaction>,
        /// What it holds, unless other entries tell.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        content: Content,
    },
    /// A database sent the message of a NOTIFY to a session that listens.
    Notified {
        author: Author,
        dependency: DependencyName,
        channel: String,
        payload: String,
        /// The messages whose ids, as far as known by then, stand in it.
        messages: List<MessageName>,
    },
    /// A body that was passed on as it came is over.
    Streamed {
        call: CallId,
        side: Side,
        len: u64,
        /// Their SHA-256 in hex.
        sha256: String,
        whole: bool,
    },
    /// The harness answered in the dependency's place, dropped the call, or dropped
    /// or replaced the reply.
    Injected {
        call: CallId,
        side: Side,
        what: String,
        handling: Handling,
        fault: Option<FaultId>,
    },
    /// The caller went away before its reply.
    Abandoned { call: CallId, side: Side },

    /// A queue took a message.
    Sent {
        call: CallId,
        queue: Text,
        message_id: Text,
        message: Option<MessageName>,
        /// The ids in its content, where the message was not known yet or there are several.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        ids: Vec<String>,
    },
    /// A FIFO queue gave a message its place in a group.
    Placed {
        call: CallId,
        queue: Text,
        message_id: String,
        group: String,
        /// Its number: the larger is the later.
        sequence: String,
    },
    /// A queue handed a message over.
    Delivered {
        call: CallId,
        /// Over which connection, from whom.
        via: (ConnectionId, DependencyName),
        author: Author,
        queue: Text,
        message_id: Text,
        receipt: Text,
        message: Option<MessageName>,
        /// Whether a caller was there to get it.
        deliverable: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        body: Content,
    },
    /// A queue was asked by its receiver to delete a message, and answered with success.
    Deleted {
        call: CallId,
        author: Author,
        receipt: Text,
        message_id: Option<Text>,
        message: Option<MessageName>,
        /// Whether the queue kept the copy all the same, where it tells: SQS answers with
        /// success either way.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kept: Option<bool>,
    },
    /// A receiver changed how long a message stays invisible.
    VisibilityChanged {
        call: CallId,
        receipt: Text,
        message: Option<MessageName>,
        /// Seconds from now.
        seconds: i64,
    },
    /// A fault let a call hide its messages for so many seconds, whatever it asked for.
    Lengthened { call: CallId, seconds: u64 },
    /// Deliveries are nobody's though their process lives: its reply was lost, or its child killed.
    Orphaned { receipts: Vec<String> },
    /// The scenario ended the visibility of deliveries whose receivers may still be at work.
    Revoked { receipts: Vec<String> },
    /// The harness made an orphaned delivery visible at once.
    Expired {
        receipt: Text,
        message_id: Text,
        message: Option<MessageName>,
        owner: Incarnation,
        /// For how many seconds a message of its queue may stay hidden, if that is known.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        allowed: Option<u64>,
    },
    /// A service played by the harness got a request and did what there was to do.
    Performed {
        dependency: DependencyName,
        request: Text,
        /// The route that it took, as the manifest writes it: `POST /parcels`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        route: Option<Text>,
        write: bool,
        /// Whether nothing was performed, because an earlier write had the same
        /// idempotency key: it was answered as that one was.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        repeated: bool,
        message: Option<MessageName>,
        job: Option<Text>,
        #[serde(default, skip_serializing_if = "<[_]>::is_empty")]
        others: List<Other>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        group: Option<String>,
        /// Whether the request carried nothing in which anybody could name anything: no body,
        /// no query, no header beyond those of the protocol, and a path without a place for it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        bare: bool,
        status: u16,
    },

    /// A process passed a stage.
    Stage {
        stage: StageName,
        incarnation: Incarnation,
        call: CallId,
        message: Option<MessageName>,
        #[serde(default, skip_serializing_if = "Captured::is_empty")]
        captured: Captured,
        /// Whether it only made again what the message's end had made already: it is no
        /// further end.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        repeats: bool,
    },

    /// A process passed a stage, perhaps with a message whose id nobody was told yet. It
    /// is no passage until an [`Event::Named`] says of whom.
    Unclear {
        stage: StageName,
        incarnation: Incarnation,
        call: CallId,
        #[serde(default, skip_serializing_if = "Captured::is_empty")]
        captured: Captured,
    },
    /// An earlier entry is found to tell of a message: its id was learnt only now. Whoever
    /// reads a history reads that entry with its message.
    Named { entry: u64, message: MessageName },

    /// A message of the scenario was declared.
    Declared {
        message: MessageName,
        kind: String,
        /// The role that it is announced to kill.
        kills: Option<String>,
        content: Shared<Blob>,
    },
    /// The system made a message of its own: what was submitted is done in parts.
    Made {
        message: MessageName,
        parent: Option<MessageName>,
        job: Text,
        stage: StageName,
        call: CallId,
    },
    /// The client begins to submit a message.
    Submitting {
        message: MessageName,
        /// Whether it only asks what the system answers: no `accepted` or `refused` follows.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        probe: bool,
    },
    /// The client knows the job's id.
    Accepted { message: MessageName, job: Text },
    /// The client gave up, or was refused.
    Refused {
        message: MessageName,
        reason: String,
    },
    /// An id was found to mean a message.
    Alias { id: Text, message: MessageName },

    /// A fault was armed.
    Armed {
        fault: FaultId,
        text: String,
        /// How many times it must land for the scenario to be proven.
        expected: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        outage: Option<DependencyName>,
    },
    /// A fault's trigger was met.
    Triggered {
        fault: FaultId,
        call: Option<CallId>,
        message: Option<MessageName>,
    },
    /// A fault's effect was witnessed.
    Landed { fault: FaultId, evidence: String },
    /// A fault was triggered and its effect could not be witnessed.
    Missed { fault: FaultId, reason: String },
    /// A fault is over.
    Disarmed { fault: FaultId },

    /// An operator's command, or another question to the system, was run.
    Operator {
        command: String,
        code: Option<i32>,
        output: Box<Blob>,
    },
    /// The preflight found that the scenario cannot go as it is meant to.
    Warned { warning: String },
    /// A consumer is about to ask a queue for messages.
    Receiving {
        call: CallId,
        incarnation: Incarnation,
        at_most: u32,
        /// For how many seconds it hides them, if it says so itself.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        hides: Option<u64>,
    },
    /// What consumers may do once everything is quiet, as the system says.
    Consumption {
        mode: String,
        /// How many messages a consumer has in hand in normal mode.
        configured: Option<u32>,
    },
    /// The scenario expects consumption to stop.
    StopExpected,
    /// The scenario expects a process to die by itself: such deaths are announced.
    DeathExpected {
        role: RoleName,
        /// Which instance; none: any of the role.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        instance: Option<u32>,
    },
    /// A process was stopped and is never to go on: nobody waits for it, and what it had in
    /// hand is nobody's.
    LeftStanding { incarnation: Incarnation },
    /// A process was cut off from everything.
    CutOff { incarnation: Incarnation },
    /// A process that was cut off is reached again.
    Reached { role: RoleName, instance: u32 },
    /// The harness put a message of a dead-letter queue back on the queue that it came from.
    Redriven {
        from: String,
        to: String,
        message: Option<MessageName>,
    },
    /// What the scenario's own steps came to.
    Concluded {
        verdict: Conclusion,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        reasons: Vec<String>,
    },
    /// Everything is quiet.
    Quiet,
    /// Everything was counted, and the deployment is watched for a while longer.
    Lingers,
    /// The last line: the deployment is gone, and what was made for it is removed.
    Ended {
        /// SHA-256 of all lines before, in hex, each with its end of line.
        digest: String,
    },
    /// One value of the snapshot that totals are judged from.
    Counted {
        /// The total: `attempts started`.
        total: String,
        label: Option<String>,
        source: CountSource,
        value: i64,
    },
    /// What is on record of a message whose attempts are used up, read once everything is
    /// quiet.
    Exhausted {
        message: MessageName,
        limit: i64,
        /// How many attempts counted; none: nothing says so.
        counted: Option<i64>,
        content: Option<Box<Blob>>,
        last_stage: Option<String>,
    },
    /// What the system says of a message that has its end, read once everything is quiet.
    Observed {
        message: MessageName,
        end: String,
        observation: String,
        value: Option<String>,
    },
    /// Something that a call could not be attributed to although a trigger waits for it,
    /// or that must not be guessed.
    Doubt { reason: String },
    /// The harness could not do something.
    Trouble { reason: String },
}

impl Event {
    /// Takes out what memory does not keep.
    pub(super) fn forget_content(&mut self) {
        match self {
            Self::Called { content, .. }
            | Self::Replied { content, .. }
            | Self::Delivered { body: content, .. } => *content = None,
            _ => {}
        }
    }

    /// Lets its ids and names be those that earlier entries hold. Memory never drops these
    /// events, so `known` keeps no text alive.
    pub(super) fn share_texts(&mut self, known: &mut FxHashSet<Text>) {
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
            Self::VisibilityChanged { receipt: id, .. }
            | Self::Accepted { job: id, .. }
            | Self::Alias { id, .. } => [Some(id), None, None],
            _ => return,
        };
        for text in texts.into_iter().flatten() {
            if let Some(earlier) = known.get(text.as_str()) {
                text.clone_from(earlier);
            } else {
                known.insert(text.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    /// Ten thousand messages keep 370,000 of them. Box what makes an event larger.
    #[test]
    fn an_entry_stays_small() {
        assert!(size_of::<super::Entry>() <= 112);
    }
}
