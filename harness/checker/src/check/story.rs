//! A history builder for tests.

#![allow(
    clippy::return_self_not_must_use,
    clippy::new_without_default,
    reason = "test support"
)]

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::LazyLock;

use rehearsal_core::ids::{CallId, Caller, ConnectionId, FaultId, Incarnation, MessageName};
use rehearsal_core::normalized::{NormalizedCall, Signature};
use rehearsal_manifest::Manifest;

use super::{CheckResult, Evidence, Rule, check_history};
use crate::history::{Attribution, Blob, CountSource, Entry, Event, ExitCause, SCHEMA, Shared};

/// The manifest for the histories that [`HistoryBuilder`] builds.
pub static MANIFEST: LazyLock<Manifest> = LazyLock::new(|| {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../fixtures/judge/rehearsal.yaml");
    Manifest::load(&path).unwrap_or_else(|error| panic!("{error}"))
});

/// Builds a history for a test, one event at a time.
#[derive(Clone, Debug)]
pub struct HistoryBuilder {
    events: Vec<Event>,
    calls: u64,
}

impl HistoryBuilder {
    pub fn new() -> Self {
        let began = Event::Began {
            system: String::new(),
            schema: SCHEMA,
            run: "run".into(),
            scenario: "a story".into(),
            location: "story.feature:1".into(),
            seed: 1,
            versions: BTreeMap::new(),
        };
        Self {
            events: vec![began],
            calls: 0,
        }
    }

    pub fn then(mut self, event: Event) -> Self {
        self.events.push(event);
        self
    }

    /// Returns a clone without the event at this one-based position.
    pub fn without(&self, position: usize) -> Self {
        let mut history = self.clone();
        history.events.remove(position - 1);
        history
    }

    /// Returns a clone in which the event at this one-based position appears twice.
    pub fn duplicating(&self, position: usize) -> Self {
        let mut history = self.clone();
        let event = history.events[position - 1].clone();
        history.events.insert(position, event);
        history
    }

    pub fn from_events(events: Vec<Event>) -> Self {
        Self { events, calls: 0 }
    }

    pub fn events(&self) -> &[Event] {
        &self.events
    }

    pub fn entries(&self) -> Vec<Entry> {
        (1..)
            .zip(&self.events)
            .map(|(seq, event)| Entry {
                seq,
                at_us: seq,
                event: event.clone(),
            })
            .collect()
    }

    pub fn check(&self) -> CheckResult {
        check_history(Evidence {
            manifest: &MANIFEST,
            entries: &self.entries(),
        })
    }

    /// Returns the rule of each violation.
    pub fn violated_rules(&self) -> Vec<Rule> {
        self.check()
            .violations
            .iter()
            .map(|violation| violation.rule)
            .collect()
    }

    /// Sets the last used call ID, so that the next call gets the ID `call + 1`.
    pub fn with_last_call_id(mut self, call: u64) -> Self {
        self.calls = call;
        self
    }

    pub fn last_call(&self) -> CallId {
        CallId(self.calls)
    }

    fn next_call(&mut self) -> CallId {
        self.calls += 1;
        CallId(self.calls)
    }

    pub fn declared(self, message: &str, kills: Option<&str>) -> Self {
        self.then(Event::Declared {
            message: message.into(),
            kind: "plain".to_owned(),
            kills: kills.map(str::to_owned),
            content: Blob::new(b"content").into(),
        })
    }

    /// Declares and submits a message, which is accepted with the job ID `job-of-<message>`.
    pub fn accepted(self, message: &str) -> Self {
        self.declared(message, None)
            .then(Event::Submitting {
                message: message.into(),
                probe: false,
            })
            .then(Event::Accepted {
                message: message.into(),
                job: job(message).into(),
            })
    }

    pub fn called(mut self, process: &Incarnation, summary: &str) -> Self {
        let call = self.next_call();
        let (action, queue) = summary.split_once(' ').unwrap_or((summary, ""));
        self.then(Event::Called {
            kind: None,
            call,
            connection: ConnectionId(1),
            caller: Caller::Process(process.clone()),
            dependency: "queue".into(),
            normalized: Some(Shared::from(NormalizedCall::new(
                "queue".into(),
                Signature::Action {
                    action: action.to_owned(),
                    queue: (!queue.is_empty()).then(|| queue.to_owned()),
                },
            ))),
            summary: summary.into(),
            actions: summary
                .split(' ')
                .next()
                .map(str::to_owned)
                .into_iter()
                .collect(),
            messages: Vec::new().into(),
            attribution: Attribution::None,
            receipts: Vec::new().into(),
            content: None,
        })
    }

    pub fn sent(mut self, message: &str, id: &str) -> Self {
        let call = self.next_call();
        self.then(Event::Sent {
            call,
            queue: "orders".into(),
            message_id: id.into(),
            message: Some(message.into()),
            ids: Vec::new(),
        })
    }

    /// Appends a call in which `process` sends `message` to `queue`.
    pub fn sent_by(self, process: &Incarnation, queue: &str, message: &str, id: &str) -> Self {
        let history = self.called(process, "SendMessage");
        let call = CallId(history.calls);
        history.then(Event::Sent {
            call,
            queue: queue.into(),
            message_id: id.into(),
            message: Some(message.into()),
            ids: Vec::new(),
        })
    }

    pub fn delivered(self, message: &str, id: &str) -> Self {
        self.delivered_from("orders", message, id)
    }

    pub fn delivered_from(self, queue: &str, message: &str, id: &str) -> Self {
        let history = self.called(&packer(1), "ReceiveMessage orders");
        let call = CallId(history.calls);
        let receipt = format!("{id}-{}", history.calls);
        history.then(Event::Delivered {
            via: (ConnectionId(1), "queue".into()),
            call,
            caller: Caller::Process(packer(1)),
            queue: queue.into(),
            message_id: id.into(),
            receipt: receipt.into(),
            message: Some(message.into()),
            deliverable: true,
            body: None,
        })
    }

    pub fn reached(self, stage: &str, message: &str) -> Self {
        self.reached_capturing(stage, Some(message), BTreeMap::new())
    }

    /// Appends an event in which an unknown message reaches `stage`.
    pub fn reached_unattributed(self, stage: &str) -> Self {
        self.reached_capturing(stage, None, BTreeMap::new())
    }

    /// Appends an event in which `message` reaches `stage`. The event's `captured` map contains
    /// `value` under the key `name`.
    pub fn reached_with(self, stage: &str, message: &str, name: &str, value: &str) -> Self {
        let captured = BTreeMap::from([(name.to_owned(), value.to_owned())]);
        self.reached_capturing(stage, Some(message), captured)
    }

    fn reached_capturing(
        mut self,
        stage: &str,
        message: Option<&str>,
        captured: BTreeMap<String, String>,
    ) -> Self {
        let call = self.next_call();
        self.then(Event::Stage {
            stage: stage.into(),
            incarnation: packer(1),
            call,
            message: message.map(Into::into),
            captured: captured.into(),
            repeats: false,
        })
    }

    /// Appends a delete call and the queue's reply.
    pub fn deleted(self, message: &str, id: &str) -> Self {
        let history = self.called(&packer(1), "DeleteMessage orders");
        let call = CallId(history.calls);
        history.deleted_by(call, message, id)
    }

    /// Appends the queue's reply to an earlier delete call.
    pub fn deleted_by(self, call: CallId, message: &str, id: &str) -> Self {
        self.then(Event::Deleted {
            call,
            caller: Caller::Process(packer(1)),
            receipt: format!("{id}-receipt").into(),
            message_id: Some(id.into()),
            message: Some(message.into()),
            kept: None,
        })
    }

    /// Appends an external write for a message.
    pub fn wrote(self, message: &str) -> Self {
        self.then(Event::Performed {
            dependency: "carrier".into(),
            request: "POST /parcels".into(),
            route: Some("POST /parcels".into()),
            write: true,
            repeated: false,
            message: Some(message.into()),
            job: Some(job(message).into()),
            others: Vec::new().into(),
            group: None,
            bare: false,
            digest: None,
            status: 202,
        })
    }

    pub fn exited(self, cause: ExitCause, in_flight: &[&str]) -> Self {
        self.then(Event::Exited {
            incarnation: packer(1),
            code: None,
            signal: Some("SIGKILL".to_owned()),
            cause,
            in_flight: in_flight
                .iter()
                .map(|name| MessageName::new(*name))
                .collect(),
        })
    }

    pub fn armed(self, fault: u64, expected: u32) -> Self {
        self.then(Event::Armed {
            fault: FaultId(fault),
            text: format!("fault {fault}"),
            expected,
            outage: None,
        })
    }

    pub fn triggered(self, fault: u64) -> Self {
        self.then(Event::Triggered {
            fault: FaultId(fault),
            call: None,
            message: None,
        })
    }

    pub fn confirmed(self, fault: u64) -> Self {
        self.then(Event::Confirmed {
            fault: FaultId(fault),
            evidence: "seen".to_owned(),
        })
    }

    pub fn idle(self) -> Self {
        self.then(Event::Idle)
    }

    pub fn counted(
        self,
        total: &str,
        label: Option<&str>,
        source: CountSource,
        value: i64,
    ) -> Self {
        self.then(Event::Counted {
            total: total.to_owned(),
            label: label.map(str::to_owned),
            source,
            value,
        })
    }

    /// Appends all events for a message that is processed successfully, from submission to
    /// deletion.
    pub fn shipped(self, message: &str) -> Self {
        let id = format!("copy-of-{message}");
        self.accepted(message)
            .sent(message, &id)
            .delivered(message, &id)
            .reached("tried", message)
            .wrote(message)
            .reached("shipped", message)
            .deleted(message, &id)
    }
}

pub fn job(message: &str) -> String {
    format!("job-of-{message}")
}

pub fn packer(start: u32) -> Incarnation {
    Incarnation {
        role: "packer".into(),
        instance: 1,
        start,
    }
}
