//! Builds the timeline's spans, which are events with a duration. Examples are the lifetime of a
//! process, the time that a message waits in a queue, and an outage.

use std::collections::HashMap;

use rehearsal_core::ids::{CallId, DependencyName, FaultId, Incarnation, MessageName};
use rehearsal_manifest::protocol::ReceiveMode;
use serde::{Deserialize, Serialize};

use super::final_locations::server_queue_location;
use super::record::{LaneKind, Lanes, is_drawn};
use crate::check::Evidence;
use crate::history::{Entry, Event, Text};
use crate::model::{Deliveries, DeliveryRecord};

/// The kind of a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum SpanKind {
    /// A process is running.
    Running,
    /// A process has a message in flight.
    InFlight,
    /// A message is waiting in a queue.
    Waiting,
    /// A call is blocked by a fault.
    Held,
    /// A dependency is down.
    Outage,
    /// A process is suspended.
    Suspended,
    /// The system reports that its consumers are in a particular mode, such as paused.
    Mode,
}

/// An event with a duration.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Span {
    /// An index into `Record::lanes`.
    pub(super) lane: usize,
    start_us: u64,
    end_us: u64,
    kind: SpanKind,
    text: String,
    /// Indexes into `Record::messages`.
    pub(super) messages: Vec<usize>,
    start_seq: u64,
    /// 0 if no entry has ended the span.
    end_seq: u64,
}

/// An array saves space. The report's script reads it by position, and so does `Deserialize`.
impl Serialize for Span {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (
            self.lane,
            self.start_us,
            self.end_us,
            self.kind,
            &self.text,
            &self.messages,
            self.start_seq,
            self.end_seq,
        )
            .serialize(serializer)
    }
}

/// A place in the history.
#[derive(Clone, Copy)]
struct Moment {
    seq: u64,
    at_us: u64,
}

impl Moment {
    fn of(entry: &Entry) -> Self {
        Self {
            seq: entry.seq,
            at_us: entry.at_us,
        }
    }

    /// Returns the end of a span that outlasts the history.
    fn after(entries: &[Entry]) -> Self {
        Self {
            seq: 0,
            at_us: entries.last().map_or(0, |last| last.at_us),
        }
    }
}

/// A span that has not ended yet.
struct OpenSpan {
    lane: usize,
    start: Moment,
    kind: SpanKind,
    text: String,
    messages: Vec<usize>,
}

/// What a span shows.
struct Label<'a> {
    kind: SpanKind,
    text: String,
    messages: &'a [MessageName],
}

/// Identifies an open span, so that a later event can end it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Key {
    Running(Incarnation),
    Waiting(Text),
    Held(CallId),
    Outage(FaultId),
    Suspended(Incarnation),
    Mode,
}

struct SpanBuilder<'a, 'l> {
    evidence: Evidence<'a>,
    deliveries: &'a Deliveries,
    lanes: &'l mut Lanes,
    positions: &'l HashMap<MessageName, usize>,
    open: HashMap<Key, OpenSpan>,
    /// The spans for calls that are blocked by a fault, keyed by the lane of the calling process.
    /// These spans end when that process exits, if they have not ended already.
    held_by_lane: HashMap<usize, Vec<Key>>,
    spans: Vec<Span>,
    outages: HashMap<FaultId, (DependencyName, String)>,
    /// The process that made each call that triggered a fault. The value is `None` until the
    /// builder reaches the call's `Called` entry.
    callers: HashMap<CallId, Option<Incarnation>>,
}

pub(super) fn build(
    evidence: Evidence<'_>,
    deliveries: &Deliveries,
    lanes: &mut Lanes,
    positions: &HashMap<MessageName, usize>,
) -> Vec<Span> {
    let triggers = evidence
        .entries
        .iter()
        .filter_map(|entry| match entry.event {
            Event::Triggered { call, .. } => call,
            _ => None,
        });
    let mut builder = SpanBuilder {
        evidence,
        deliveries,
        lanes,
        positions,
        open: HashMap::new(),
        held_by_lane: HashMap::new(),
        spans: Vec::new(),
        outages: HashMap::new(),
        callers: triggers.map(|call| (call, None)).collect(),
    };
    for entry in evidence.entries {
        builder.on_process_event(entry);
        builder.on_message_event(entry);
        builder.on_fault_event(entry);
    }
    let end = Moment::after(evidence.entries);
    let mut rest: Vec<OpenSpan> = builder.open.drain().map(|(_, open)| open).collect();
    rest.sort_by_key(|open| open.start.seq);
    for open in rest {
        builder.spans.push(span(open, end));
    }
    builder
        .spans
        .sort_by_key(|span| (span.start_seq, span.end_seq));
    builder.spans
}

fn span(open: OpenSpan, end: Moment) -> Span {
    Span {
        lane: open.lane,
        start_us: open.start.at_us,
        end_us: end.at_us,
        kind: open.kind,
        text: open.text,
        messages: open.messages,
        start_seq: open.start.seq,
        end_seq: end.seq,
    }
}

/// Returns the index of the lane (timeline row) for a dependency. If the dependency is a queue
/// server that consumers poll, its lane is grouped with the lanes for queues.
pub(super) fn dependency_lane(
    evidence: Evidence<'_>,
    lanes: &mut Lanes,
    dependency: &DependencyName,
) -> usize {
    let declared = evidence.manifest.dependencies.get(dependency);
    let is_queue = declared
        .is_some_and(|declared| declared.protocol.receive_mode() == Some(ReceiveMode::Polled));
    let kind = if is_queue {
        LaneKind::Queue
    } else {
        LaneKind::Dependency
    };
    lanes.index_of(kind, dependency.as_str())
}

impl SpanBuilder<'_, '_> {
    fn positions_of(&self, messages: &[MessageName]) -> Vec<usize> {
        let positions = messages
            .iter()
            .filter_map(|message| self.positions.get(message));
        positions.copied().collect()
    }

    fn begin(
        &mut self,
        key: Key,
        lane: usize,
        entry: &Entry,
        Label {
            kind,
            text,
            messages,
        }: Label<'_>,
    ) {
        let messages = self.positions_of(messages);
        self.end(&key, entry);
        // A large workload is drawn only in part, but a fault must always be visible.
        if kind != SpanKind::Held && !is_drawn(&messages) {
            return;
        }
        let open = OpenSpan {
            lane,
            start: Moment::of(entry),
            kind,
            text,
            messages,
        };
        if matches!(key, Key::Held(_)) {
            self.held_by_lane.entry(lane).or_default().push(key.clone());
        }
        self.open.insert(key, open);
    }

    fn end(&mut self, key: &Key, entry: &Entry) {
        if let Some(open) = self.open.remove(key) {
            self.spans.push(span(open, Moment::of(entry)));
        }
    }

    fn on_process_event(&mut self, entry: &Entry) {
        match &entry.event {
            Event::Started { incarnation, pid } => {
                let lane = self
                    .lanes
                    .index_of(LaneKind::Process, &incarnation.to_string());
                let text = format!("{incarnation} is running (pid {pid})");
                let key = Key::Running(incarnation.clone());
                self.begin(
                    key,
                    lane,
                    entry,
                    Label {
                        kind: SpanKind::Running,
                        text,
                        messages: &[],
                    },
                );
            }
            Event::Exited { incarnation, .. } => {
                self.end(&Key::Suspended(incarnation.clone()), entry);
                self.end(&Key::Running(incarnation.clone()), entry);
                let lane = self
                    .lanes
                    .index_of(LaneKind::Process, &incarnation.to_string());
                for key in self.held_by_lane.remove(&lane).unwrap_or_default() {
                    if self.open.get(&key).is_some_and(|open| open.lane == lane) {
                        self.end(&key, entry);
                    }
                }
            }
            Event::Signaled {
                incarnation,
                signal,
                ..
            } => match signal.as_str() {
                "SIGSTOP" => {
                    let lane = self
                        .lanes
                        .index_of(LaneKind::Process, &incarnation.to_string());
                    let text = format!("{incarnation} is suspended");
                    let key = Key::Suspended(incarnation.clone());
                    self.begin(
                        key,
                        lane,
                        entry,
                        Label {
                            kind: SpanKind::Suspended,
                            text,
                            messages: &[],
                        },
                    );
                }
                "SIGCONT" => self.end(&Key::Suspended(incarnation.clone()), entry),
                _ => {}
            },
            _ => {}
        }
    }

    fn on_message_event(&mut self, entry: &Entry) {
        match &entry.event {
            Event::Sent {
                queue,
                message_id,
                message,
                ..
            } => self.begin_waiting(entry, message_id, queue, message.as_ref()),
            Event::Delivered { message_id, .. } => {
                self.end(&Key::Waiting(message_id.clone()), entry);
                if let Some(delivery) = self.deliveries.at(entry.seq) {
                    self.add_delivery(entry, delivery);
                }
            }
            Event::Deleted {
                message_id: Some(deleted_id),
                kept: None | Some(false),
                ..
            } => self.end(&Key::Waiting(deleted_id.clone()), entry),
            Event::Expired {
                message_id,
                message,
                ..
            } => {
                let delivery = self.deliveries.latest_before(message_id, entry.seq);
                let queue = delivery.map_or("", |delivery| &delivery.queue);
                self.begin_waiting(entry, message_id, queue, message.as_ref());
            }
            _ => {}
        }
    }

    fn add_delivery(&mut self, entry: &Entry, delivery: &DeliveryRecord) {
        let Some(holder) = delivery.receiver.incarnation() else {
            return;
        };
        let lane = self.lanes.index_of(LaneKind::Process, &holder.to_string());
        let messages = self.positions_of(delivery.message.as_slice());
        if !is_drawn(&messages) {
            return;
        }
        let (_, name) = server_queue_location(self.evidence.manifest, &delivery.queue);
        let open = OpenSpan {
            lane,
            start: Moment::of(entry),
            kind: SpanKind::InFlight,
            text: format!("in flight in {holder}, received from {name}"),
            messages,
        };
        let entries = self.evidence.entries;
        let ended = match self.deliveries.held_until(delivery) {
            Some(seq) => Moment::of(&entries[entries.partition_point(|entry| entry.seq < seq)]),
            None => Moment::after(entries),
        };
        self.spans.push(span(open, ended));
    }

    fn begin_waiting(
        &mut self,
        entry: &Entry,
        message_id: &Text,
        queue: &str,
        message: Option<&MessageName>,
    ) {
        let (_, name) = server_queue_location(self.evidence.manifest, queue);
        let lane = self.lanes.index_of(LaneKind::Queue, &name);
        let text = format!("waiting in {name}");
        let key = Key::Waiting(message_id.clone());
        let messages = message.map_or_default(std::slice::from_ref);
        self.begin(
            key,
            lane,
            entry,
            Label {
                kind: SpanKind::Waiting,
                text,
                messages,
            },
        );
    }

    fn on_fault_event(&mut self, entry: &Entry) {
        match &entry.event {
            Event::Called { call, caller, .. } => {
                if let Some(slot) = self.callers.get_mut(call) {
                    *slot = caller.incarnation().cloned();
                }
            }
            Event::Armed {
                fault,
                text,
                outage: Some(dependency),
                ..
            } => {
                let outage = (dependency.clone(), text.clone());
                self.outages.insert(*fault, outage);
            }
            Event::Triggered {
                fault,
                call,
                message,
            } => {
                if let Some((dependency, text)) = self.outages.get(fault).cloned() {
                    let lane = dependency_lane(self.evidence, self.lanes, &dependency);
                    let key = Key::Outage(*fault);
                    self.begin(
                        key,
                        lane,
                        entry,
                        Label {
                            kind: SpanKind::Outage,
                            text,
                            messages: &[],
                        },
                    );
                } else if let Some(caller) = call.and_then(|call| self.callers.get(&call)?.as_ref())
                {
                    let lane = self.lanes.index_of(LaneKind::Process, &caller.to_string());
                    let text = "call held by a fault".to_owned();
                    let key = Key::Held(call.unwrap_or(CallId(0)));
                    let messages = message.as_slice();
                    self.begin(
                        key,
                        lane,
                        entry,
                        Label {
                            kind: SpanKind::Held,
                            text,
                            messages,
                        },
                    );
                }
            }
            Event::Injected { call, .. }
            | Event::Replied { call, .. }
            | Event::Abandoned { call, .. } => self.end(&Key::Held(*call), entry),
            Event::Disarmed { fault } => self.end(&Key::Outage(*fault), entry),
            Event::Consumption { mode, .. } => {
                let lane = self.lanes.index_of(LaneKind::Harness, "harness");
                let text = format!("consumption mode is {mode}");
                self.begin(
                    Key::Mode,
                    lane,
                    entry,
                    Label {
                        kind: SpanKind::Mode,
                        text,
                        messages: &[],
                    },
                );
            }
            _ => {}
        }
    }
}
