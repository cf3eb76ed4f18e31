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

/// How often each call was made while processing a message, and which calls committed data.
#[derive(Clone, Debug, Default)]
pub(super) struct WriteCounts {
    counts: BTreeMap<NormalizedCall, usize>,
    durable: Vec<NormalizedCall>,
    /// All committed calls, including those that belong to no message.
    all_durable: BTreeSet<NormalizedCall>,
}

impl WriteCounts {
    pub(super) fn from_sites<'s>(sites: impl Iterator<Item = &'s SurveyedCall>) -> Self {
        let mut written = Self::default();
        for site in sites.filter(|site| site.after.is_some()) {
            if site.durable {
                written.all_durable.insert(site.normalized.clone());
            }
            // Skip startup writes, because every restart repeats them.
            if !site.messages().is_empty() {
                *written.counts.entry(site.normalized.clone()).or_default() += 1;
                written
                    .durable
                    .extend(site.durable.then(|| site.normalized.clone()));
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
    /// Two counts must be higher than in `baseline`: the number of commits to the table, and the
    /// number of times that one of the baseline's statements ran. The first condition rules out
    /// writes that were rolled back. The second rules out statements that only undo an earlier
    /// write.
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
    for (index, site) in trial.sites.iter().enumerate() {
        if site.has_id {
            working.insert(&site.incarnation);
        }
        if site.durable && site.normalized.writes_to(table) {
            phases.insert(if index >= trial.first_idle.calls && !site.has_id {
                Phase::Idle
            } else if working.contains(&site.incarnation) {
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
/// Returns the tables that can be compared, followed by those that cannot. A table cannot be
/// compared if a process also writes to it while idle. The same applies to writes at startup,
/// unless both runs end with identical rows.
pub(super) fn aggregate_tables(trials: [&Trial; 2]) -> (BTreeSet<String>, BTreeSet<String>) {
    let tables = trials[0].durable.tables.iter().filter(|table| {
        trials.iter().all(|trial| {
            phases(table, trial).contains(&Phase::Working)
                && rows(&trial.durable, table, false).is_empty()
        })
    });
    tables.cloned().partition(|table| {
        let when: BTreeSet<Phase> = trials
            .iter()
            .flat_map(|trial| phases(table, trial))
            .collect();
        let [one, other] =
            trials.map(|trial| Mask::Exact.lines(&values(&rows(&trial.durable, table, true))));
        !when.contains(&Phase::Idle) && (!when.contains(&Phase::Starting) || one == other)
    })
}

/// Returns whether workers always delete a message after their last write. Periodic background
/// writes are ignored.
///
/// If this holds without faults, tests assume that a worker is also done after a delete when faults
/// are injected.
pub(super) fn deletes_last(trial: &Trial) -> bool {
    let QueueCalls {
        receives, deletes, ..
    } = QueueCalls::from_trial(trial);
    let idle = trial.sites.iter().skip(trial.first_idle.calls);
    let timers: BTreeSet<&NormalizedCall> = idle.map(|site| &site.normalized).collect();
    let mut done: BTreeSet<&Incarnation> = BTreeSet::new();
    for site in &trial.sites {
        let is_timer = !site.has_id && timers.contains(&site.normalized);
        if deletes.contains(&site.call) {
            done.insert(&site.incarnation);
        } else if receives.contains(&site.call) {
            done.remove(&site.incarnation);
        } else if site.durable && !is_timer && done.contains(&site.incarnation) {
            return false;
        }
    }
    !deletes.is_empty()
}
