//! What the rehearsals without faults tell about the habits of a system.

use std::collections::BTreeSet;

use super::baseline::rows;
use super::trial::Trial;
use crate::history::Event;
use crate::ids::{CallId, Incarnation};
use crate::shape::Shape;

/// Calls by what they did to a queue, whatever its protocol.
#[derive(Default)]
pub(super) struct QueueCalls {
    pub(super) receives: BTreeSet<CallId>,
    pub(super) deletes: BTreeSet<CallId>,
    releases: BTreeSet<CallId>,
}

impl QueueCalls {
    pub(super) fn of(trial: &Trial) -> Self {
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

    /// Whether a call ended a delivery.
    pub(super) fn settles(&self, call: CallId) -> bool {
        self.deletes.contains(&call) || self.releases.contains(&call)
    }
}

/// Tables that are written for messages although no row of them names one: a balance, a
/// counter, the lines of an order. What a process also writes when it starts or idles is its
/// own bookkeeping, which every restart changes.
pub(super) fn tables_of_work(trials: [&Trial; 2]) -> BTreeSet<String> {
    let is_work = |table: &str, trial: &Trial| {
        let mut at_work: BTreeSet<&Incarnation> = BTreeSet::new();
        let mut written = false;
        for (index, site) in trial.survey.iter().enumerate() {
            if site.named {
                at_work.insert(&site.incarnation);
            }
            if site.durable && site.shape.writes_to(table) {
                let idle = index >= trial.first_quiet.calls && !site.named;
                if idle || !at_work.contains(&site.incarnation) {
                    return false;
                }
                written = true;
            }
        }
        written && rows(&trial.durable, table, false).is_empty()
    };
    let tables = trials[0].durable.tables.iter();
    let tables = tables.filter(|table| trials.iter().all(|trial| is_work(table, trial)));
    tables.cloned().collect()
}

/// Whether nobody wrote anything between deleting a message and getting the next, timers
/// aside: then nobody works on in silence under a fault either.
pub(super) fn deletes_last(trial: &Trial) -> bool {
    let QueueCalls {
        receives, deletes, ..
    } = QueueCalls::of(trial);
    let idle = trial.survey.iter().skip(trial.first_quiet.calls);
    let timers: BTreeSet<&Shape> = idle.map(|site| &site.shape).collect();
    let mut done: BTreeSet<&Incarnation> = BTreeSet::new();
    for site in &trial.survey {
        let is_timer = !site.named && timers.contains(&site.shape);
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
