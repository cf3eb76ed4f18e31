//! Analyzes the calls of the baseline runs to learn how the system uses its queues and tables.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal::internal::durability::Mask;
use rehearsal::internal::durability::{rows, values};
use rehearsal_checker::history::Event;
use rehearsal_core::ids::{CallId, Incarnation};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_engine::rehearsal::SurveyedCall;

use super::trial::Trial;

/// The queue calls that received, deleted or released a message, for any queue protocol.
#[derive(Default)]
pub(super) struct QueueCalls {
    pub(super) receives: BTreeSet<CallId>,
    pub(super) deletes: BTreeSet<CallId>,
    releases: BTreeSet<CallId>,
}

impl QueueCalls {
    pub(super) fn from_trial(trial: &Trial) -> Self {
        let mut calls = Self::default();
        for entry in &trial.entries {
            match entry.event {
                Event::Delivered { call, .. } => _ = calls.receives.insert(call),
                Event::Deleted { call, .. } => _ = calls.deletes.insert(call),
                Event::VisibilityChanged {
                    call, seconds: 0, ..
                } => _ = calls.releases.insert(call),
                _ => {}
            }
        }
        calls
    }

    /// Returns whether a call deleted or released a message.
    pub(super) fn ends_delivery(&self, call: CallId) -> bool {
        self.deletes.contains(&call) || self.releases.contains(&call)
    }
}

/// Counts the calls of one run, so that repeated writes can be detected.
#[derive(Clone, Debug, Default)]
pub(super) struct WriteCounts {
    counts: BTreeMap<NormalizedCall, usize>,
    durable: Vec<NormalizedCall>,
    /// Every call that committed data, including calls that belong to no message.
    all_durable: BTreeSet<NormalizedCall>,
}

impl WriteCounts {
    pub(super) fn from_calls<'s>(calls: impl Iterator<Item = &'s SurveyedCall>) -> Self {
        let mut written = Self::default();
        for call in calls.filter(|call| call.after.is_some()) {
            if call.durable {
                written.all_durable.insert(call.normalized.clone());
            }
            // Count only calls that belong to a message. This leaves out startup writes, which a
            // process repeats whenever it restarts.
            if !call.messages().is_empty() {
                *written.counts.entry(call.normalized.clone()).or_default() += 1;
                written
                    .durable
                    .extend(call.durable.then(|| call.normalized.clone()));
            }
        }
        written
    }

    fn commits(&self, table: &str) -> usize {
        self.durable
            .iter()
            .filter(|normalized| normalized.writes_to(table))
            .count()
    }

    pub(super) fn writes_to(&self, table: &str) -> bool {
        self.all_durable
            .iter()
            .any(|normalized| normalized.writes_to(table))
    }

    /// Returns whether this run repeated a write to `table`.
    ///
    /// This is the case if both of these conditions hold:
    ///
    /// - This run committed to the table more often than `baseline` did. This excludes extra writes
    ///   that were rolled back.
    /// - One of the baseline's writes to the table ran more often in this run. This excludes new
    ///   statements, such as one that undoes an earlier write.
    pub(super) fn repeats(&self, baseline: &Self, table: &str) -> bool {
        let is_repeated = |(normalized, times): (&NormalizedCall, _)| {
            normalized.writes_to(table) && self.counts.get(normalized) > Some(times)
        };
        self.commits(table) > baseline.commits(table) && baseline.counts.iter().any(is_repeated)
    }
}

/// The phase that a process is in when it writes.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Starting,
    Working,
    Idle,
}

fn phases(table: &str, trial: &Trial) -> BTreeSet<Phase> {
    let mut working: BTreeSet<&Incarnation> = BTreeSet::new();
    let mut phases = BTreeSet::new();
    for (index, call) in trial.calls.iter().enumerate() {
        if call.has_id {
            working.insert(&call.incarnation);
        }
        if call.durable && call.normalized.writes_to(table) {
            phases.insert(if index >= trial.first_idle.calls && !call.has_id {
                Phase::Idle
            } else if working.contains(&call.incarnation) {
                Phase::Working
            } else {
                Phase::Starting
            });
        }
    }
    phases
}

/// Finds aggregate tables, such as balances and counters. Processing a message updates these
/// tables, but their rows contain no message ID.
///
/// Returns two sets: the aggregate tables that can be compared, and those that cannot. A table
/// cannot be compared if a process writes to it while idle. A table that is written at startup can
/// be compared only if its final rows are identical in the two `trials`.
pub(super) fn aggregate_tables(trials: [&Trial; 2]) -> (BTreeSet<String>, BTreeSet<String>) {
    let tables = trials[0].durable.tables.iter().filter(|table| {
        trials.iter().all(|trial| {
            phases(table, trial).contains(&Phase::Working)
                && rows(&trial.durable, table, false).is_empty()
        })
    });
    tables.cloned().partition(|table| {
        let write_phases: BTreeSet<Phase> = trials
            .iter()
            .flat_map(|trial| phases(table, trial))
            .collect();
        let [one, other] =
            trials.map(|trial| Mask::Exact.lines(&values(&rows(&trial.durable, table, true))));
        !write_phases.contains(&Phase::Idle)
            && (!write_phases.contains(&Phase::Starting) || one == other)
    })
}

/// Returns whether workers never write between deleting one message and receiving the next.
/// Periodic background writes are ignored.
///
/// If so, tests treat a delete as the end of the work on a message.
pub(super) fn is_delete_last_write(trial: &Trial) -> bool {
    let QueueCalls {
        receives, deletes, ..
    } = QueueCalls::from_trial(trial);
    let idle = trial.calls.iter().skip(trial.first_idle.calls);
    let background_calls: BTreeSet<&NormalizedCall> = idle.map(|call| &call.normalized).collect();
    let mut done: BTreeSet<&Incarnation> = BTreeSet::new();
    for call in &trial.calls {
        let is_background_call = !call.has_id && background_calls.contains(&call.normalized);
        if deletes.contains(&call.call) {
            done.insert(&call.incarnation);
        } else if receives.contains(&call.call) {
            done.remove(&call.incarnation);
        } else if call.durable && !is_background_call && done.contains(&call.incarnation) {
            return false;
        }
    }
    !deletes.is_empty()
}
