//! What the coordinator knows of one rehearsal at this moment.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use aws_sdk_sqs::primitives::Blob;
use aws_sdk_sqs::types::MessageAttributeValue;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use indexmap::IndexSet;
use serde_json::{Map, Value};

use super::super::aliases::Aliases;
use super::super::unattributed::Unattributed;
use super::deferred::Deferrals;
use crate::dependency::ManagedServer;
use crate::deployment::sockets::Ends;
use crate::fault::Effect;
use crate::fault::armed::Faults;
use crate::ids::{
    Author, CallId, ConnectionId, DependencyName, FaultId, Incarnation, MessageName, RoleName,
    StageName,
};
use crate::model::{Deliveries, Delivery, LiveModel, OpenCalls};
use crate::tap::{Gate, Line};

#[derive(Default)]
pub(super) struct State {
    /// What the history says. Everything else here stands in no entry, or not precisely enough.
    pub(super) model: LiveModel,
    pub(super) wires: Wires,
    pub(super) treated: Treated,
    pub(super) ends: KnownEnds,
    pub(super) activity: Activity,
    /// Ids that are certainly no message's.
    pub(super) nobodys: BTreeSet<String>,
    pub(super) faults: Faults,
    /// Whether the system is ready: the clocks of faults run.
    pub(super) clocks_run: bool,
    pub(super) aliases: Aliases,
    /// What passed and could not be named so far.
    pub(super) unattributed: Unattributed,
    /// What passed and may be named later.
    pub(super) deferred: Deferrals,
    pub(super) living: BTreeMap<Incarnation, Lifecycle>,
    /// What was delivered of each message, the first time.
    pub(super) bodies: BTreeMap<MessageName, DeliveredMessage>,
    /// The messages of the scenario, in their order.
    pub(super) declared: IndexSet<MessageName>,
    /// Messages that the harness itself puts on a queue, by what they hold.
    pub(super) foreign: Vec<(String, MessageName)>,
}

/// Connections, gates and servers: what faults act on.
#[derive(Default)]
pub(super) struct Wires {
    /// Where the taps' own connections to a dependency came from.
    pub(super) tap_ports: BTreeMap<DependencyName, BTreeSet<u16>>,
    pub(super) calls: u64,
    pub(super) connections: u64,
    /// The addresses and the gate of each open connection.
    pub(super) sockets: BTreeMap<ConnectionId, (Ends, Arc<Gate>)>,
    /// The line from each living process to each dependency, with the address of its tap.
    pub(super) lines: BTreeMap<(Incarnation, DependencyName), (SocketAddr, Line)>,
    /// Servers that no other rehearsal uses.
    pub(super) servers: BTreeMap<DependencyName, Arc<dyn ManagedServer>>,
    /// Open connections that have carried a call.
    pub(super) used: BTreeSet<ConnectionId>,
    /// The gates of those that live.
    pub(super) gates: BTreeMap<Incarnation, Arc<Gate>>,
}

/// Calls that a fault is at work on.
#[derive(Default)]
pub(super) struct Treated {
    /// Calls that are passed on twice: by order of which faults, and how many copies were
    /// answered.
    pub(super) doubled: BTreeMap<CallId, (Vec<FaultId>, u32)>,
    /// Calls that their taps let misbehave, by order of which faults.
    pub(super) misbehaving: BTreeMap<CallId, Vec<FaultId>>,
    /// Calls whose reply an outage treats.
    pub(super) at_reply: BTreeMap<CallId, (FaultId, Effect)>,
    /// Calls that are never answered.
    pub(super) swallowed: BTreeSet<CallId>,
    /// Calls that stand at a boundary: whose, and in words.
    pub(super) held: BTreeMap<CallId, (Author, String)>,
    /// Whom a fault holds at a stage, by their calls. Whoever is taken out goes on.
    pub(super) holds: BTreeMap<CallId, Author>,
    /// Calls that are late: they reach their dependencies although their clients go away.
    pub(super) late: BTreeSet<CallId>,
    /// Entries that were taken out of a batch, with the code that they fail with.
    pub(super) refused_entries: BTreeMap<CallId, Vec<(String, String)>>,
}

/// What is known of the ends of messages, beyond their entries.
#[derive(Default)]
pub(super) struct KnownEnds {
    /// Which messages have passed which ends.
    pub(super) ended: BTreeSet<(StageName, MessageName)>,
    /// What the latest end of a message made for each subscriber, where doing it again changes
    /// nothing.
    pub(super) settled: BTreeMap<(MessageName, Option<usize>), (StageName, Arc<str>)>,
    /// What rests on a count alone, in words.
    pub(super) uncertain: BTreeSet<String>,
}

/// What each process did last: quiet and readiness go by it.
#[derive(Default)]
pub(super) struct Activity {
    /// The latest receive of each consumer at each queue, by the name it has at its server.
    pub(super) receives: BTreeMap<(Incarnation, DependencyName, String), Receive>,
    /// Who asked which queue for messages, ever: the queue as the manifest names it.
    pub(super) takers: BTreeSet<(RoleName, DependencyName, String)>,
    /// Where the latest call of each text stands that a consumer of a table made.
    pub(super) rounds: HashMap<(Incarnation, DependencyName, super::rounds::Text), u64>,
    /// The texts of calls that claimed rows of a table.
    pub(super) claiming: super::rounds::Claiming,
    /// Incarnations that made the call which shows that they are ready.
    pub(super) called: BTreeSet<Incarnation>,
    /// By the timer's place in the manifest.
    pub(super) ticks: BTreeMap<(usize, Incarnation), Tick>,
    /// When each author made a call last, or was answered: receives do not count.
    pub(super) last_calls: BTreeMap<Author, Instant>,
    pub(super) effects: Effects,
}

/// What is known of a timer. What a tick finds is dealt with before the next begins, so
/// a tick is over only then.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tick {
    /// The call that shows the latest tick.
    pub(super) call: CallId,
    pub(super) began: u64,
    /// Where the tick before it began: the last one that is over.
    pub(super) over: Option<u64>,
}

/// What an incarnation is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::rehearsal) enum Lifecycle {
    Running,
    Stopped,
    Ending,
}

/// Where effects stand in the history.
#[derive(Debug, Default)]
pub(super) struct Effects {
    last: u64,
    /// The latest of each that lives.
    of: BTreeMap<Author, u64>,
}

impl Effects {
    pub(super) fn note(&mut self, author: &Author, seq: u64) {
        self.last = self.last.max(seq);
        self.of.insert(author.clone(), seq);
    }

    /// The latest of an author; 0: there is none.
    pub(super) fn of(&self, author: &Author) -> u64 {
        self.of.get(author).copied().unwrap_or_default()
    }

    /// The latest of anybody; 0: there is none.
    pub(super) fn last(&self) -> u64 {
        self.last
    }
}

/// The latest receive of a consumer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Receive {
    pub(super) call: CallId,
    pub(super) began: u64,
    /// Still open, or ended without a message.
    pub(super) empty_handed: bool,
}

/// What a queue delivered of a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::rehearsal) struct DeliveredMessage {
    pub(in crate::rehearsal) body: String,
    attributes: Map<String, Value>,
}

impl DeliveredMessage {
    /// Of a message as a receive answers it.
    pub(super) fn of(body: &str, item: &Value) -> Self {
        let attributes = item.get("MessageAttributes").and_then(Value::as_object);
        Self {
            body: body.to_owned(),
            attributes: attributes.cloned().unwrap_or_default(),
        }
    }

    /// Its attributes, as far as its receiver asked for them.
    pub(in crate::rehearsal) fn attributes(
        &self,
    ) -> Option<HashMap<String, MessageAttributeValue>> {
        let of = |(name, value): (&String, &Value)| {
            let text = |member: &str| value.get(member)?.as_str().map(str::to_owned);
            let bytes = text("BinaryValue").and_then(|text| STANDARD.decode(text).ok());
            let built = MessageAttributeValue::builder()
                .set_data_type(text("DataType"))
                .set_string_value(text("StringValue"))
                .set_binary_value(bytes.map(Blob::new))
                .build();
            Some((name.clone(), built.ok()?))
        };
        let attributes: HashMap<_, _> = self.attributes.iter().filter_map(of).collect();
        (!attributes.is_empty()).then_some(attributes)
    }
}

impl State {
    /// Whatever is kept of a living incarnation alone.
    pub(super) fn forget(&mut self, incarnation: &Incarnation) {
        self.living.remove(incarnation);
        self.wires.gates.remove(incarnation);
        self.activity
            .receives
            .retain(|(by, ..), _| by != incarnation);
        self.activity.called.remove(incarnation);

        self.activity
            .effects
            .of
            .remove(&Author::Process(incarnation.clone()));
    }

    pub(super) fn deliveries<T>(&self, look: impl FnOnce(&Deliveries) -> T) -> T {
        self.model.read(|model| look(model.deliveries()))
    }

    pub(super) fn open_calls<T>(&self, look: impl FnOnce(&OpenCalls) -> T) -> T {
        self.model.read(|model| look(model.calls()))
    }

    /// Whether any client waits for its answer.
    pub(super) fn is_submitting(&self) -> bool {
        self.model.read(|model| !model.submitting().is_empty())
    }

    pub(super) fn is_by_left_standing(&self, author: &Author) -> bool {
        author
            .incarnation()
            .is_some_and(|by| self.is_left_standing(by))
    }

    pub(super) fn is_left_standing(&self, incarnation: &Incarnation) -> bool {
        self.model.read(|model| model.is_left_standing(incarnation))
    }

    /// What an incarnation has, or gave back for a while.
    pub(super) fn hand(&self, owner: Option<&Incarnation>) -> Vec<Delivery> {
        let of = |owner| self.deliveries(|all| all.unsettled_of(owner).cloned().collect());
        owner.map(of).unwrap_or_default()
    }

    /// The message that the harness puts on a queue with this body, delivered for the
    /// first time: its `MessageId` may not be known yet.
    pub(super) fn take_foreign(&mut self, body: &str) -> Option<MessageName> {
        let position = self.foreign.iter().position(|(known, _)| known == body)?;
        Some(self.foreign.remove(position).1)
    }

    /// The one message that an author has in hand, if it is one.
    pub(super) fn sole_in_hand(&self, author: &Author) -> Option<MessageName> {
        let incarnation = author.incarnation()?;
        self.deliveries(|all| all.sole_of(incarnation)?.message.clone())
    }
}
