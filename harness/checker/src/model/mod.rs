//! The state that a history comes to. A [`Model`] changes by nothing but entries, applied one
//! by one, so a history file replays to the model that its rehearsal decided by.

mod calls;
mod deliveries;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use nix::sys::signal::Signal;

pub use self::calls::OpenCalls;
pub(crate) use self::deliveries::DeliveryRecord;
pub use self::deliveries::{DeliveredCopy, Deliveries, Delivery, DeliveryState};
use crate::history::{Entry, Event, History};
use rehearsal_core::ids::{Author, DependencyName, FaultId, Incarnation, MessageName, RoleName};
use rehearsal_manifest::Manifest;

/// What the entries so far say of calls, deliveries, faults, messages, processes and consumption.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Model {
    calls: OpenCalls,
    deliveries: Deliveries,

    faults: BTreeMap<FaultId, Landings>,
    doubts: BTreeSet<String>,

    /// Messages whose client waits for its answer.
    submitting: BTreeSet<MessageName>,
    /// Messages of which some id is on record.
    identified: BTreeSet<MessageName>,
    /// Messages whose submission told no id.
    unanswered: BTreeSet<MessageName>,
    /// Those that are submitting or unanswered. Each passage asks for them, and there may be thousands.
    untold: Arc<BTreeSet<MessageName>>,
    /// The role that a message is announced to kill.
    kills: BTreeMap<MessageName, String>,
    /// How many messages the system made, by the message that they were made for.
    made: BTreeMap<Option<MessageName>, u32>,

    /// Roles, or single instances, that are expected to die by themselves.
    mortal: BTreeSet<(RoleName, Option<u32>)>,
    terminated: BTreeSet<Incarnation>,
    connected: BTreeSet<(Incarnation, DependencyName)>,

    /// Whether the system has paused or stopped consumption, and not resumed it since.
    paused: bool,
    /// Who stopped it first, and why.
    stop: Option<String>,
}

/// What became of one fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Landings {
    pub triggered: u32,
    pub landed: u32,
    /// Triggers whose effect was neither seen nor missed yet.
    pub at_work: u32,
}

impl Model {
    /// The model of a whole history.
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
                let landings = self.faults.entry(*fault).or_default();
                landings.triggered += 1;
                landings.at_work += 1;
            }
            Event::Landed { fault, .. } | Event::Missed { fault, .. } => {
                let landings = self.faults.entry(*fault).or_default();
                landings.landed += u32::from(matches!(event, Event::Landed { .. }));
                // A fault may also miss a hit that never triggered it.
                landings.at_work = landings.at_work.saturating_sub(1);
            }
            Event::Doubt { reason } => {
                self.doubts.insert(reason.clone());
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
            Event::Made { parent, .. } => *self.made.entry(parent.clone()).or_default() += 1,
            Event::Alias { message, .. } => {
                self.identified.insert(message.clone());
            }
            Event::Submitting {
                message,
                probe: false,
            } => {
                self.submitting.insert(message.clone());
                Arc::make_mut(&mut self.untold).insert(message.clone());
            }
            Event::Accepted { message, .. } => {
                self.submitting.remove(message);
                self.identified.insert(message.clone());
                self.unanswered.remove(message);
                Arc::make_mut(&mut self.untold).remove(message);
            }
            Event::Refused { message, .. } => {
                self.submitting.remove(message);
                if !self.identified.contains(message) {
                    self.unanswered.insert(message.clone());
                }
                let untold = Arc::make_mut(&mut self.untold);
                if self.unanswered.contains(message) {
                    untold.insert(message.clone());
                } else {
                    untold.remove(message);
                }
            }
            _ => {}
        }
    }

    fn apply_to_processes(&mut self, event: &Event) {
        match event {
            Event::DeathExpected { role, instance } => {
                self.mortal.insert((role.clone(), *instance));
            }
            Event::Signalled {
                incarnation,
                signal,
                ..
            } if signal == Signal::SIGTERM.as_str() => {
                self.terminated.insert(incarnation.clone());
            }
            Event::Connected {
                author, dependency, ..
            } => {
                let line = author
                    .incarnation()
                    .map(|by| (by.clone(), dependency.clone()));
                self.connected.extend(line);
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
            let why: Vec<&str> = captured.values().map(String::as_str).collect();
            let stop = format!("{incarnation} stopped consumption ({})", why.join(", "));
            self.stop.get_or_insert(stop);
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

    /// The messages whose client waits for its answer.
    pub fn submitting(&self) -> &BTreeSet<MessageName> {
        &self.submitting
    }

    pub fn is_paused(&self) -> bool {
        self.paused
    }

    /// Who stopped consumption first, and why.
    pub fn stop(&self) -> Option<&str> {
        self.stop.as_deref()
    }

    pub fn landings(&self, fault: FaultId) -> Landings {
        self.faults.get(&fault).copied().unwrap_or_default()
    }

    pub fn has_doubted(&self, reason: &str) -> bool {
        self.doubts.contains(reason)
    }

    /// The messages whose submission ended without an id.
    pub fn unanswered(&self) -> &BTreeSet<MessageName> {
        &self.unanswered
    }

    /// The messages whose job's id nobody was told yet.
    pub fn untold(&self) -> Arc<BTreeSet<MessageName>> {
        Arc::clone(&self.untold)
    }

    /// The name of the next message that the system makes for this one.
    pub fn next_made(&self, parent: Option<&MessageName>) -> MessageName {
        let made = self.made.get(&parent.cloned()).copied().unwrap_or_default();
        let of = parent.map_or("made", MessageName::as_str);
        MessageName::new(format!("{of}.{}", made + 1))
    }

    /// Whether a message is announced to kill the processes of a role.
    pub fn kills(&self, message: &MessageName, role: &RoleName) -> bool {
        self.kills
            .get(message)
            .is_some_and(|it| it == role.as_str())
    }

    pub fn is_expected_to_die(&self, incarnation: &Incarnation) -> bool {
        self.mortal.iter().any(|(role, instance)| {
            *role == incarnation.role && instance.is_none_or(|one| one == incarnation.instance)
        })
    }

    /// Whether it got SIGTERM.
    pub fn is_terminated(&self, incarnation: &Incarnation) -> bool {
        self.terminated.contains(incarnation)
    }

    /// Whether it is stopped and never goes on.
    pub fn is_left_standing(&self, incarnation: &Incarnation) -> bool {
        self.deliveries.is_left_standing(incarnation)
    }

    /// Which process has connected to which dependency, ever.
    pub fn connected(&self) -> impl Iterator<Item = &(Incarnation, DependencyName)> {
        self.connected.iter()
    }

    /// What has begun and is not over, a line for people each.
    pub fn unfinished(&self) -> Vec<String> {
        let submitting = self.submitting.iter();
        let mut lines: Vec<String> = submitting
            .map(|message| format!("{message} was being submitted"))
            .collect();
        lines.extend(self.deliveries.held().map(|delivery| {
            let (owner, what) = (&delivery.owner, delivery.describe());
            format!("{what} was last handed to {owner}, and neither deleted nor given back")
        }));
        let mut calls: BTreeMap<&Author, Vec<String>> = BTreeMap::new();
        for (call, author) in self.calls.all() {
            calls.entry(author).or_default().push(call.to_string());
        }
        let waits = |(author, calls): (&Author, Vec<String>)| {
            format!("{author} waited for the reply to {}", calls.join(", "))
        };
        lines.extend(calls.into_iter().map(waits));
        let writers = self.calls.writers();
        lines.extend(writers.map(|author| format!("{author} had written, and not committed")));
        let at_work = self.faults.iter().filter(|(_, it)| it.at_work > 0);
        lines
            .extend(at_work.map(|(fault, _)| format!("{fault} was triggered, and had not landed")));
        lines
    }
}

/// The model of a history that is being written: an entry is applied before its `append`
/// returns.
#[derive(Clone, Default)]
pub struct LiveModel(Arc<Mutex<Model>>);

impl LiveModel {
    pub fn follow(manifest: Arc<Manifest>, history: &History) -> Self {
        let so_far = history.read(|entries| Model::replay(&manifest, entries));
        let live = Self(Arc::new(Mutex::new(so_far)));
        let model = Arc::clone(&live.0);
        history.observe(move |entry| {
            let mut model = model.lock().unwrap_or_else(PoisonError::into_inner);
            model.apply(&manifest, entry);
        });
        live
    }

    /// Appending or reading again inside is a deadlock.
    pub fn read<T>(&self, look: impl FnOnce(&Model) -> T) -> T {
        look(&self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
