//! A history builder for tests.

#![allow(
    clippy::return_self_not_must_use,
    clippy::new_without_default,
    reason = "test support"
)]

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::LazyLock;

use rehearsal_core::ids::{Author, CallId, ConnectionId, FaultId, Incarnation, MessageName};
use rehearsal_core::shape::{Asked, Shape};
use rehearsal_manifest::Manifest;

use super::{Evidence, Judgement, Rule, judge};
use crate::history::{Attribution, Blob, CountSource, DeathCause, Entry, Event, SCHEMA, Shared};

/// The manifest for the histories that [`Story`] builds.
pub static MANIFEST: LazyLock<Manifest> = LazyLock::new(|| {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../fixtures/judge/rehearsal.yaml");
    Manifest::load(&path).unwrap_or_else(|error| panic!("{error}"))
});

/// Builds a history for a test, one event at a time.
#[derive(Clone, Debug)]
pub struct Story {
    events: Vec<Event>,
    calls: u64,
}

impl Story {
    pub fn new() -> Self {
        let began = Event::Began {
            system: String::new(),
            schema: SCHEMA,
            run: "run".into(),
            scenario: "a story".into(),
            place: "story.feature:1".into(),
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
    pub fn without(&self, place: usize) -> Self {
        let mut story = self.clone();
        story.events.remove(place - 1);
        story
    }

    /// Returns a clone in which the event at this one-based position appears twice.
    pub fn twice(&self, place: usize) -> Self {
        let mut story = self.clone();
        let event = story.events[place - 1].clone();
        story.events.insert(place, event);
        story
    }

    pub fn of(events: Vec<Event>) -> Self {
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

    pub fn judged(&self) -> Judgement {
        judge(Evidence {
            manifest: &MANIFEST,
            entries: &self.entries(),
        })
    }

    /// Returns the rule of each violation.
    pub fn broken_rules(&self) -> Vec<Rule> {
        self.judged()
            .violations
            .iter()
            .map(|violation| violation.rule)
            .collect()
    }

    /// Makes the next call ID `call + 1`.
    pub fn calling_from(mut self, call: u64) -> Self {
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
            content: Blob::of(b"content").into(),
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

    pub fn called(mut self, by: &Incarnation, summary: &str) -> Self {
        let call = self.next_call();
        let (action, queue) = summary.split_once(' ').unwrap_or((summary, ""));
        self.then(Event::Called {
            kind: None,
            call,
            connection: ConnectionId(1),
            author: Author::Process(by.clone()),
            dependency: "queue".into(),
            shape: Some(Shared::from(Shape {
                dependency: "queue".into(),
                asked: Asked::Action {
                    action: action.to_owned(),
                    queue: (!queue.is_empty()).then(|| queue.to_owned()),
                },
            })),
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

    pub fn sent(mut self, message: &str, copy: &str) -> Self {
        let call = self.next_call();
        self.then(Event::Sent {
            call,
            queue: "orders".into(),
            message_id: copy.into(),
            message: Some(message.into()),
            ids: Vec::new(),
        })
    }

    /// Appends a send by this process.
    pub fn sent_by(self, by: &Incarnation, queue: &str, message: &str, copy: &str) -> Self {
        let told = self.called(by, "SendMessage");
        let call = CallId(told.calls);
        told.then(Event::Sent {
            call,
            queue: queue.into(),
            message_id: copy.into(),
            message: Some(message.into()),
            ids: Vec::new(),
        })
    }

    pub fn delivered(self, message: &str, copy: &str) -> Self {
        self.delivered_from("orders", message, copy)
    }

    pub fn delivered_from(self, queue: &str, message: &str, copy: &str) -> Self {
        let told = self.called(&packer(1), "ReceiveMessage orders");
        let (call, receipt) = (CallId(told.calls), format!("{copy}-{}", told.calls));
        told.then(Event::Delivered {
            via: (ConnectionId(1), "queue".into()),
            call,
            author: Author::Process(packer(1)),
            queue: queue.into(),
            message_id: copy.into(),
            receipt: receipt.into(),
            message: Some(message.into()),
            deliverable: true,
            body: None,
        })
    }

    pub fn passed(self, stage: &str, message: &str) -> Self {
        self.passed_capturing(stage, Some(message), BTreeMap::new())
    }

    /// Appends a stage hit for an unknown message.
    pub fn passed_by_nobody(self, stage: &str) -> Self {
        self.passed_capturing(stage, None, BTreeMap::new())
    }

    /// Appends a stage hit that captures one value.
    pub fn passed_with(self, stage: &str, message: &str, name: &str, value: &str) -> Self {
        let captured = BTreeMap::from([(name.to_owned(), value.to_owned())]);
        self.passed_capturing(stage, Some(message), captured)
    }

    fn passed_capturing(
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
    pub fn deleted(self, message: &str, copy: &str) -> Self {
        let told = self.called(&packer(1), "DeleteMessage orders");
        let call = CallId(told.calls);
        told.deleted_by(call, message, copy)
    }

    /// Appends the queue's reply to an earlier delete call.
    pub fn deleted_by(self, call: CallId, message: &str, copy: &str) -> Self {
        self.then(Event::Deleted {
            call,
            author: Author::Process(packer(1)),
            receipt: format!("{copy}-receipt").into(),
            message_id: Some(copy.into()),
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
            status: 202,
        })
    }

    pub fn exited(self, cause: DeathCause, in_hand: &[&str]) -> Self {
        self.then(Event::Exited {
            incarnation: packer(1),
            code: None,
            signal: Some("SIGKILL".to_owned()),
            cause,
            in_hand: in_hand.iter().map(|name| MessageName::new(*name)).collect(),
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

    pub fn landed(self, fault: u64) -> Self {
        self.then(Event::Landed {
            fault: FaultId(fault),
            evidence: "seen".to_owned(),
        })
    }

    pub fn quiet(self) -> Self {
        self.then(Event::Quiet)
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

    /// Appends the whole life of a successful message, from submission to deletion.
    pub fn shipped(self, message: &str) -> Self {
        let copy = format!("copy-of-{message}");
        self.accepted(message)
            .sent(message, &copy)
            .delivered(message, &copy)
            .passed("tried", message)
            .wrote(message)
            .passed("shipped", message)
            .deleted(message, &copy)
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
