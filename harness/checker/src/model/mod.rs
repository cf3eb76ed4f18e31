//! The state of a rehearsal, as derived from its history.
//!
//! Only history entries change a [`Model`]. Replaying a history file therefore reproduces the state
//! on which the rehearsal based its decisions.

mod calls;
mod deliveries;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use nix::sys::signal::Signal;

pub use self::calls::OpenCalls;
pub(crate) use self::deliveries::DeliveryRecord;
pub use self::deliveries::{Deliveries, Delivery, DeliveryState, KnownDelivery};
use crate::history::{Entry, Event, History};
use rehearsal_core::ids::{Caller, DependencyName, FaultId, Incarnation, MessageName, RoleName};
use rehearsal_manifest::Manifest;

/// The current state of calls, deliveries, faults, messages and processes. The model also tracks
/// whether the system has paused consuming messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Model {
    calls: OpenCalls,
    deliveries: Deliveries,

    faults: BTreeMap<FaultId, FaultCounts>,
    ambiguities: BTreeSet<String>,

    /// The messages that the client has submitted and is still waiting to get a response for.
    submitting: BTreeSet<MessageName>,
    /// Messages with at least one known ID.
    identified: BTreeSet<MessageName>,
    /// The messages whose submission failed before the harness learned any ID for them.
    unanswered: BTreeSet<MessageName>,
    /// The union of `submitting` and `unanswered`. The `Arc` avoids copying this large set whenever
    /// a stage is reached.
    awaiting_id: Arc<BTreeSet<MessageName>>,
    /// The role that each message is expected to crash.
    kills: BTreeMap<MessageName, String>,
    /// The number of messages that the system itself created from each parent message, for example
    /// by splitting a job into parts.
    created: BTreeMap<Option<MessageName>, u32>,

    /// The processes that are expected to exit on their own, as a role and an instance number.
    /// `None` means every instance of the role.
    expected_exits: BTreeSet<(RoleName, Option<u32>)>,
    terminated: BTreeSet<Incarnation>,
    connected: BTreeSet<(Incarnation, DependencyName)>,

    /// Whether the system has currently paused or stopped consuming messages.
    paused: bool,
    /// Which process first stopped consuming messages, and why.
    stop_reason: Option<String>,
}

/// How often one fault was triggered and confirmed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultCounts {
    pub triggered: u32,
    pub confirmed: u32,
    /// The number of triggers whose effect the harness has not seen yet.
    pub pending: u32,
}

impl Model {
    /// Builds the model of a complete history.
    pub fn replay(manifest: &Manifest, entries: &[Entry]) -> Self {
        let mut model = Self::default();
        for entry in entries {
            model.apply(manifest, entry);
        }
        model
    }

    fn apply(&mut self, manifest: &Manifest, entry: &Entry) {
        let event = &entry.event;
        self.calls.apply(event);
        self.deliveries.apply(entry);
        self.apply_to_faults(event);
        self.apply_to_messages(event);
        self.apply_to_processes(event);
        self.apply_to_consumption(manifest, event);
    }

    fn apply_to_faults(&mut self, event: &Event) {
        match event {
            Event::Triggered { fault, .. } => {
                let fault_counts = self.faults.entry(*fault).or_default();
                fault_counts.triggered += 1;
                fault_counts.pending += 1;
            }
            Event::Confirmed { fault, .. } | Event::Unconfirmed { fault, .. } => {
                let fault_counts = self.faults.entry(*fault).or_default();
                fault_counts.confirmed += u32::from(matches!(event, Event::Confirmed { .. }));
                // The count can already be 0, because an `Unconfirmed` event does not always follow
                // a `Triggered` event.
                fault_counts.pending = fault_counts.pending.saturating_sub(1);
            }
            Event::Ambiguous { reason } => {
                self.ambiguities.insert(reason.clone());
            }
            _ => {}
        }
    }

    fn apply_to_messages(&mut self, event: &Event) {
        match event {
            Event::Declared {
                message,
                kills: Some(role),
                ..
            } => {
                self.kills.insert(message.clone(), role.clone());
            }
            Event::Created { parent, .. } => *self.created.entry(parent.clone()).or_default() += 1,
            Event::Alias { message, .. } => {
                self.identified.insert(message.clone());
            }
            Event::Submitting {
                message,
                probe: false,
            } => {
                self.submitting.insert(message.clone());
                Arc::make_mut(&mut self.awaiting_id).insert(message.clone());
            }
            Event::Accepted { message, .. } => {
                self.submitting.remove(message);
                self.identified.insert(message.clone());
                self.unanswered.remove(message);
                Arc::make_mut(&mut self.awaiting_id).remove(message);
            }
            Event::Rejected { message, .. } => {
                self.submitting.remove(message);
                if !self.identified.contains(message) {
                    self.unanswered.insert(message.clone());
                }
                let awaiting_id = Arc::make_mut(&mut self.awaiting_id);
                if self.unanswered.contains(message) {
                    awaiting_id.insert(message.clone());
                } else {
                    awaiting_id.remove(message);
                }
            }
            _ => {}
        }
    }

    fn apply_to_processes(&mut self, event: &Event) {
        match event {
            Event::ExitExpected { role, instance } => {
                self.expected_exits.insert((role.clone(), *instance));
            }
            Event::Signaled {
                incarnation,
                signal,
                ..
            } if signal == Signal::SIGTERM.as_str() => {
                self.terminated.insert(incarnation.clone());
            }
            Event::Connected {
                caller, dependency, ..
            } => {
                let pair = caller
                    .incarnation()
                    .map(|process| (process.clone(), dependency.clone()));
                self.connected.extend(pair);
            }
            _ => {}
        }
    }

    fn apply_to_consumption(&mut self, manifest: &Manifest, event: &Event) {
        let (
            Some(consumption),
            Event::Stage {
                stage,
                incarnation,
                captured,
                ..
            },
        ) = (&manifest.consumption, event)
        else {
            return;
        };
        if consumption.stopped.as_ref() == Some(stage) {
            let reasons: Vec<&str> = captured.values().map(String::as_str).collect();
            let stop = match reasons.join(", ").as_str() {
                "" => format!("{incarnation} stopped consumption"),
                reasons => format!("{incarnation} stopped consumption ({reasons})"),
            };
            self.stop_reason.get_or_insert(stop);
            self.paused = true;
        } else if consumption.paused.as_ref() == Some(stage) {
            self.paused = true;
        } else if consumption.resumed.iter().any(|resumed| resumed == stage) {
            self.paused = false;
        }
    }

    pub fn calls(&self) -> &OpenCalls {
        &self.calls
    }

    pub fn deliveries(&self) -> &Deliveries {
        &self.deliveries
    }

    /// Returns the messages that the client has submitted and is still waiting to get a response
    /// for.
    pub fn submitting(&self) -> &BTreeSet<MessageName> {
        &self.submitting
    }

    pub fn is_paused(&self) -> bool {
        self.paused
    }

    /// Returns a description of which process first stopped consuming messages, and why.
    pub fn stop_reason(&self) -> Option<&str> {
        self.stop_reason.as_deref()
    }

    pub fn fault_counts(&self, fault: FaultId) -> FaultCounts {
        self.faults.get(&fault).copied().unwrap_or_default()
    }

    pub fn has_ambiguity(&self, reason: &str) -> bool {
        self.ambiguities.contains(reason)
    }

    /// Returns the messages whose submission failed before the harness learned any ID for them.
    pub fn unanswered(&self) -> &BTreeSet<MessageName> {
        &self.unanswered
    }

    /// Returns the messages that are in either [`Model::submitting`] or [`Model::unanswered`].
    pub fn awaiting_id(&self) -> Arc<BTreeSet<MessageName>> {
        Arc::clone(&self.awaiting_id)
    }

    /// Returns the name for the next message that the system creates from `parent`. For example,
    /// the first message created from `M1` is named `M1.1`.
    pub fn next_created_name(&self, parent: Option<&MessageName>) -> MessageName {
        let created = self
            .created
            .get(&parent.cloned())
            .copied()
            .unwrap_or_default();
        let prefix = parent.map_or("made", MessageName::as_str);
        MessageName::new(format!("{prefix}.{}", created + 1))
    }

    /// Returns whether a message is expected to crash the processes of a role.
    pub fn kills(&self, message: &MessageName, role: &RoleName) -> bool {
        self.kills
            .get(message)
            .is_some_and(|victim| victim == role.as_str())
    }

    pub fn is_expected_to_exit(&self, incarnation: &Incarnation) -> bool {
        self.expected_exits.iter().any(|(role, instance)| {
            *role == incarnation.role && instance.is_none_or(|one| one == incarnation.instance)
        })
    }

    /// Returns whether the process was sent `SIGTERM`.
    pub fn is_terminated(&self, incarnation: &Incarnation) -> bool {
        self.terminated.contains(incarnation)
    }

    /// Returns whether the process is suspended permanently.
    pub fn is_left_suspended(&self, incarnation: &Incarnation) -> bool {
        self.deliveries.is_left_suspended(incarnation)
    }

    /// Returns a `(process, dependency)` pair for each dependency that a process has connected to.
    pub fn connected(&self) -> impl Iterator<Item = &(Incarnation, DependencyName)> {
        self.connected.iter()
    }

    /// Returns one line of text for each submission, delivery, call, transaction or fault that is
    /// still in progress.
    pub fn describe_unfinished(&self) -> Vec<String> {
        let submitting = self.submitting.iter();
        let mut lines: Vec<String> = submitting
            .map(|message| format!("{message} was being submitted"))
            .collect();
        lines.extend(self.deliveries.held().map(|delivery| {
            let owner = &delivery.owner;
            let name = delivery.describe();
            format!("{name} was delivered to {owner} and was not deleted or released")
        }));
        let mut calls: BTreeMap<&Caller, Vec<String>> = BTreeMap::new();
        for (call, caller) in self.calls.all() {
            calls.entry(caller).or_default().push(call.to_string());
        }
        let describe_wait = |(caller, calls): (&Caller, Vec<String>)| {
            format!("{caller} was waiting for a reply to {}", calls.join(", "))
        };
        lines.extend(calls.into_iter().map(describe_wait));
        let writers = self.calls.writers().map(|(caller, _)| caller);
        lines.extend(writers.map(|caller| format!("{caller} had uncommitted writes")));
        let pending = self.faults.iter().filter(|(_, counts)| counts.pending > 0);
        lines.extend(
            pending.map(|(fault, _)| format!("{fault} was triggered but not yet confirmed")),
        );
        lines
    }
}

/// A [`Model`] that is updated whenever an entry is appended to a history. The update happens
/// before `History::append` returns.
#[derive(Clone, Default)]
pub struct LiveModel(Arc<Mutex<Model>>);

impl LiveModel {
    pub fn follow(manifest: Arc<Manifest>, history: &History) -> Self {
        let initial = history.read(|entries| Model::replay(&manifest, entries));
        let live = Self(Arc::new(Mutex::new(initial)));
        let model = Arc::clone(&live.0);
        history.observe(move |entry| {
            let mut model = model.lock().unwrap_or_else(PoisonError::into_inner);
            model.apply(&manifest, entry);
        });
        live
    }

    /// Calls the closure with the model. The closure must not append to the history or call `read`
    /// again, because that would deadlock.
    pub fn read<T>(&self, f: impl FnOnce(&Model) -> T) -> T {
        f(&self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
