//! Counts the observed attempts in the current generation of each message. The counts are updated
//! one entry at a time, so they can be queried at any point without rescanning the history.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::boundary::{Extent, Side};
use rehearsal_core::ids::{Author, CallId, DependencyName, MessageName, RoleName, StageName};
use rehearsal_manifest::{Binding, Exhausted, Manifest, Witness};
use rustc_hash::FxHashMap;

use super::{Evidence, work};
use crate::history::{Captured, Entry, Event};

/// Returns the messages that exhausted their attempts in their current generation, each with the
/// sequence number of its terminal stage hit. A hit with a different label does not count.
pub fn exhausted(evidence: Evidence<'_>) -> BTreeMap<MessageName, u64> {
    let mut attempts = Attempts::new(evidence.manifest);
    for entry in evidence.entries {
        attempts.feed(entry);
    }
    attempts
        .of
        .into_iter()
        .filter_map(|(message, series)| Some((message, series.exhausted?)))
        .collect()
}

/// The attempts that were observed up to some point in a history.
pub(super) struct Attempts<'m> {
    manifest: &'m Manifest,
    /// The manifest's definition of exhaustion, and its terminal stage.
    exhausted: Option<(&'m Exhausted, &'m StageName)>,
    witness: Option<&'m Witness>,
    /// The roles and dependencies whose calls can start an attempt.
    starting: BTreeSet<(&'m RoleName, &'m DependencyName)>,
    of: FxHashMap<MessageName, Series>,
    /// The unanswered calls that may have started an attempt. `open_at` has their sequence numbers
    /// in order.
    open: FxHashMap<CallId, u64>,
    open_at: Vec<u64>,
    /// The attempt starts for unknown messages, in order.
    of_nobody: Vec<u64>,
}

/// The current generation of a message.
#[derive(Default)]
struct Series {
    /// The start of the generation, if it was observed.
    began: Option<u64>,
    /// The entry at which the message exhausted its attempts.
    exhausted: Option<u64>,
    /// The number of attempts that were observed to start.
    started: i64,
    labels: BTreeSet<Option<String>>,
}

impl<'m> Attempts<'m> {
    pub(super) fn new(manifest: &'m Manifest) -> Self {
        let witness = manifest.attempts_witness();
        let attempts = manifest.attempts.as_ref();
        let starting = witness
            .into_iter()
            .flat_map(|witness| &witness.add)
            .filter_map(|stage| manifest.stages.get(stage))
            .filter_map(|stage| match &stage.binding {
                Binding::Boundary {
                    side: Side::After,
                    dependency,
                    ..
                } => Some((stage, dependency)),
                _ => None,
            })
            .flat_map(|(stage, dependency)| stage.roles.iter().map(move |role| (role, dependency)))
            .collect();
        Self {
            manifest,
            exhausted: attempts.and_then(|attempts| {
                let exhausted = attempts.exhausted.as_ref()?;
                Some((exhausted, &manifest.terminal.get(&exhausted.end)?.stage))
            }),
            witness,
            starting,
            of: FxHashMap::default(),
            open: FxHashMap::default(),
            open_at: Vec::new(),
            of_nobody: Vec::new(),
        }
    }

    pub(super) fn feed(&mut self, entry: &Entry) {
        work::note();
        let seq = entry.seq;
        match &entry.event {
            Event::Submitting { message, .. } => {
                let series = self.of_mut(message);
                if series.began.is_none() {
                    series.begin_first(seq);
                }
            }
            Event::Called {
                call,
                author,
                dependency,
                ..
            } if self.may_start(author, dependency) => {
                self.open.insert(*call, seq);
                self.open_at.push(seq);
            }
            Event::Replied { call, .. }
            | Event::NotForwarded {
                call,
                extent: Extent::Nothing,
            }
            | Event::Injected {
                call,
                side: Side::Before,
                ..
            } => self.close(*call),
            Event::Stage {
                stage,
                message: None,
                ..
            } if self.starts(stage) => self.of_nobody.push(seq),
            Event::Stage {
                stage,
                message: Some(message),
                captured,
                ..
            } => self.passed(seq, stage, message, captured),
            _ => {}
        }
    }

    fn passed(&mut self, seq: u64, stage: &StageName, message: &MessageName, captured: &Captured) {
        let replayed = self.manifest.replay.as_ref() == Some(stage);
        let ends = self.exhausted.is_some_and(|(exhausted, end)| {
            let labelled = exhausted.label.as_ref();
            end == stage && labelled.is_none_or(|(by, label)| captured.get(by) == Some(label))
        });
        let step = self.witness.map_or(0, |witness| witness.step(stage));
        if !replayed && !ends && step == 0 {
            return;
        }
        let witness = self.witness;
        let series = self.of_mut(message);
        if replayed {
            series.begin_again(seq);
        }
        if ends {
            series.exhausted.get_or_insert(seq);
        }
        if step != 0
            && let Some(witness) = witness
        {
            let label = witness.by.as_ref().map(|by| captured.get(by).cloned());
            if !witness.distinct || series.labels.insert(label.flatten()) {
                series.started += step;
            }
        }
    }

    /// Returns the entry at which a message exhausted its attempts.
    pub(super) fn exhausted_at(&self, message: &MessageName) -> Option<u64> {
        self.of.get(message)?.exhausted
    }

    /// Returns two counts: the attempts of a message that were observed to start, and the
    /// additional ones that may have started unobserved or unattributed.
    pub(super) fn started(&self, message: &MessageName) -> Option<(i64, i64)> {
        self.witness?;
        let series = self.of.get(message)?;
        let since = |places: &[u64]| {
            let before = places.partition_point(|at| Some(*at) < series.began);
            i64::try_from(places.len() - before).unwrap_or(i64::MAX)
        };
        let unseen = since(&self.open_at).saturating_add(since(&self.of_nobody));
        Some((series.started, unseen))
    }

    fn may_start(&self, author: &Author, dependency: &DependencyName) -> bool {
        let by = author.incarnation().map(|incarnation| &incarnation.role);
        by.is_some_and(|role| self.starting.contains(&(role, dependency)))
    }

    fn starts(&self, stage: &StageName) -> bool {
        self.witness
            .is_some_and(|witness| witness.add.contains(stage))
    }

    fn close(&mut self, call: CallId) {
        if let Some(at) = self.open.remove(&call)
            && let Ok(place) = self.open_at.binary_search(&at)
        {
            self.open_at.remove(place);
        }
    }

    fn of_mut(&mut self, message: &MessageName) -> &mut Series {
        self.of.entry(message.clone()).or_default()
    }
}

impl Series {
    /// Starts the first generation. An earlier terminal state still counts, but earlier attempts do
    /// not.
    fn begin_first(&mut self, at: u64) {
        self.began = Some(at);
        self.started = 0;
        self.labels.clear();
    }

    /// Starts a new generation after a replay.
    fn begin_again(&mut self, at: u64) {
        if self.began.is_some() {
            self.exhausted = None;
        }
        self.begin_first(at);
    }
}
