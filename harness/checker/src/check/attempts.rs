//! Counts the attempts that the harness observed for each message. The counts are updated after
//! each history entry, so they can be queried at any point without reading the history again.
//!
//! Only attempts in a message's current *generation* are counted. The current generation began when
//! the message was submitted or, if it has been replayed, at the latest replay.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::call::{Extent, Side};
use rehearsal_core::ids::{CallId, Caller, DependencyName, MessageName, RoleName, StageName};
use rehearsal_manifest::{Exhausted, Manifest, StageCount, StageTrigger};
use rustc_hash::FxHashMap;

use super::{Evidence, read_counter};
use crate::history::{Captured, Entry, Event};

/// Returns the messages that reached the `attempts.exhausted` terminal state in their current
/// generation. Each value is the sequence number of that event.
///
/// If `attempts.exhausted` has a label, the terminal stage must also have captured that label.
pub fn exhausted(evidence: Evidence<'_>) -> BTreeMap<MessageName, u64> {
    let mut attempts = Attempts::new(evidence.manifest);
    for entry in evidence.entries {
        attempts.apply(entry);
    }
    attempts
        .by_message
        .into_iter()
        .filter_map(|(message, generation)| Some((message, generation.exhausted_at?)))
        .collect()
}

/// The attempts that were observed up to some point in a history.
pub(super) struct Attempts<'m> {
    manifest: &'m Manifest,
    /// The manifest's `attempts.exhausted` section, and the terminal stage that the section refers
    /// to.
    exhausted: Option<(&'m Exhausted, &'m StageName)>,
    counter: Option<&'m StageCount>,
    /// The roles and dependencies whose calls can start an attempt.
    starting: BTreeSet<(&'m RoleName, &'m DependencyName)>,
    by_message: FxHashMap<MessageName, Generation>,
    /// The sequence number of each unanswered call that may have started an attempt. `open_at`
    /// holds the same numbers in ascending order.
    open: FxHashMap<CallId, u64>,
    open_at: Vec<u64>,
    /// The entries at which an attempt started for an unknown message, in order.
    unattributed: Vec<u64>,
}

/// The current generation of a message.
#[derive(Default)]
struct Generation {
    /// The entry at which the generation started, or `None` if the history has no such entry yet.
    started_at: Option<u64>,
    /// The entry at which the message exhausted its attempts.
    exhausted_at: Option<u64>,
    /// The number of attempts that the harness saw starting.
    started: i64,
    labels: BTreeSet<Option<String>>,
}

impl<'m> Attempts<'m> {
    pub(super) fn new(manifest: &'m Manifest) -> Self {
        let counter = manifest.attempts_count();
        let attempts = manifest.attempts.as_ref();
        let starting = counter
            .into_iter()
            .flat_map(|counter| &counter.add)
            .filter_map(|stage| manifest.stages.get(stage))
            .filter_map(|stage| match &stage.trigger {
                StageTrigger::Call {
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
                Some((
                    exhausted,
                    &manifest.terminal.get(&exhausted.terminal)?.stage,
                ))
            }),
            counter,
            starting,
            by_message: FxHashMap::default(),
            open: FxHashMap::default(),
            open_at: Vec::new(),
            unattributed: Vec::new(),
        }
    }

    pub(super) fn apply(&mut self, entry: &Entry) {
        read_counter::increment();
        let seq = entry.seq;
        match &entry.event {
            Event::Submitting { message, .. } => {
                let generation = self.generation_mut(message);
                if generation.started_at.is_none() {
                    generation.begin_first(seq);
                }
            }
            Event::Called {
                call,
                caller,
                dependency,
                ..
            } if self.may_start(caller, dependency) => {
                self.open.insert(*call, seq);
                self.open_at.push(seq);
            }
            // The call got a reply or never reached the dependency, so it is no longer uncertain.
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
            } if self.is_start_stage(stage) => self.unattributed.push(seq),
            Event::Stage {
                stage,
                message: Some(message),
                captured,
                ..
            } => self.on_stage(seq, stage, message, captured),
            _ => {}
        }
    }

    /// Applies a stage hit, which can replay the message, exhaust it or count an attempt.
    fn on_stage(
        &mut self,
        seq: u64,
        stage: &StageName,
        message: &MessageName,
        captured: &Captured,
    ) {
        let replayed = self.manifest.replay.as_ref() == Some(stage);
        let is_exhausted = self.exhausted.is_some_and(|(exhausted, terminal_stage)| {
            let required_label = exhausted.label.as_ref();
            terminal_stage == stage
                && required_label.is_none_or(|(by, label)| captured.get(by) == Some(label))
        });
        let step = self.counter.map_or(0, |counter| counter.delta(stage));
        if !replayed && !is_exhausted && step == 0 {
            return;
        }
        let counter = self.counter;
        let generation = self.generation_mut(message);
        if replayed {
            generation.begin_replay(seq);
        }
        if is_exhausted {
            generation.exhausted_at.get_or_insert(seq);
        }
        if step != 0
            && let Some(counter) = counter
        {
            let label = counter.by.as_ref().map(|by| captured.get(by).cloned());
            // A `distinct` counter counts each label once.
            let is_counted = if counter.distinct {
                generation.labels.insert(label.flatten())
            } else {
                true
            };
            if is_counted {
                generation.started += step;
            }
        }
    }

    /// Returns the entry at which a message exhausted its attempts.
    pub(super) fn exhausted_at(&self, message: &MessageName) -> Option<u64> {
        self.by_message.get(message)?.exhausted_at
    }

    /// Returns the numbers of certain and uncertain attempts for `message`. An attempt is uncertain
    /// if its starting call got no reply or its message is unknown. Every uncertain attempt since
    /// the start of the generation counts, because it could belong to any message.
    pub(super) fn started(&self, message: &MessageName) -> Option<(i64, i64)> {
        self.counter?;
        let generation = self.by_message.get(message)?;
        let since = |seqs: &[u64]| {
            let before = seqs.partition_point(|at| Some(*at) < generation.started_at);
            i64::try_from(seqs.len() - before).unwrap_or(i64::MAX)
        };
        let possible = since(&self.open_at).saturating_add(since(&self.unattributed));
        Some((generation.started, possible))
    }

    fn may_start(&self, caller: &Caller, dependency: &DependencyName) -> bool {
        let caller_role = caller.incarnation().map(|incarnation| &incarnation.role);
        caller_role.is_some_and(|role| self.starting.contains(&(role, dependency)))
    }

    fn is_start_stage(&self, stage: &StageName) -> bool {
        self.counter
            .is_some_and(|counter| counter.add.contains(stage))
    }

    fn close(&mut self, call: CallId) {
        if let Some(at) = self.open.remove(&call)
            && let Ok(index) = self.open_at.binary_search(&at)
        {
            self.open_at.remove(index);
        }
    }

    fn generation_mut(&mut self, message: &MessageName) -> &mut Generation {
        self.by_message.entry(message.clone()).or_default()
    }
}

impl Generation {
    /// Starts the first generation. This resets the count of attempts but keeps `exhausted_at`.
    fn begin_first(&mut self, at: u64) {
        self.started_at = Some(at);
        self.started = 0;
        self.labels.clear();
    }

    /// Starts a new generation after a replay.
    fn begin_replay(&mut self, at: u64) {
        if self.started_at.is_some() {
            self.exhausted_at = None;
        }
        self.begin_first(at);
    }
}
