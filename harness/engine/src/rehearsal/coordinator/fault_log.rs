//! Records the outcome of each fault.
//!
//! A fault is *confirmed* when its effect is observed, at most once per trigger.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_core::ids::{CallId, FaultId, MessageName, StageName};
use rehearsal_proxy::tap::{Call, Reply};

use super::shared::Shared;
use crate::fault::Point;
use crate::fault::inject::Landing;

/// Records fault triggers and confirmations, and reports each fault's progress.
#[derive(Clone)]
pub(crate) struct FaultLog {
    shared: Arc<Shared>,
}

impl FaultLog {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    pub(super) fn record_trigger(
        &self,
        fault: FaultId,
        call: Option<CallId>,
        message: Option<MessageName>,
    ) {
        tracing::debug!(%fault, ?call, message_name = ?message, "fault triggered");
        self.shared.history().append(Event::Triggered {
            fault,
            call,
            message,
        });
    }

    /// Records the observed effect of a fault, or the reason why there was none.
    pub(super) fn witness(&self, fault: FaultId, seen: Result<String, String>) {
        match seen {
            Ok(evidence) => self.land(fault, evidence),
            Err(reason) => self.miss(fault, reason),
        }
    }

    /// Records one outcome for several faults.
    pub(super) fn witness_all(&self, faults: Vec<FaultId>, seen: &Result<String, String>) {
        for fault in faults {
            self.witness(fault, seen.clone());
        }
    }

    pub(super) fn land(&self, fault: FaultId, evidence: String) {
        // Hold the lock while appending, because two calls can confirm one outage at once.
        let state = self.shared.state();
        let landings = state.journal.landings(fault);
        if landings.landed < landings.triggered {
            tracing::debug!(%fault, "fault confirmed");
            self.shared
                .history()
                .append(Event::Landed { fault, evidence });
        }
    }

    pub(crate) fn miss(&self, fault: FaultId, reason: String) {
        tracing::debug!(%fault, "fault unconfirmed");
        self.shared
            .history()
            .append(Event::Missed { fault, reason });
    }

    /// Confirms a fault now, or when the proxy reports its effect.
    pub(super) fn await_landing(&self, call: &Call, fault: FaultId, landing: &Landing) {
        match landing {
            Landing::Now(what) => self.land(fault, format!("{what} ({})", call.id)),
            Landing::BothCopies => self
                .shared
                .state()
                .interventions
                .expect_two_replies(call.id, fault),
            Landing::ByTap => self
                .shared
                .state()
                .interventions
                .expect_alteration(call.id, fault),
        }
    }

    /// Records that one copy of a duplicated call got a reply or lost its connection.
    pub(super) fn note_copy(&self, call: &Call, reply: &Reply) {
        let broken = reply.answers().is_none();
        let Some(faults) = self
            .shared
            .state()
            .interventions
            .count_reply(call.id, broken)
        else {
            return;
        };
        let seen = if broken {
            Err(format!(
                "one of the two copies of {} got no reply",
                call.id
            ))
        } else {
            Ok(format!("forwarded the request twice ({})", call.id))
        };
        self.witness_all(faults, &seen);
    }

    /// Records whether the proxy was able to modify a call.
    pub(super) fn note_misdeed(&self, call: &Call, outcome: Result<&str, &str>) {
        let faults = self.shared.state().interventions.take_alterations(call.id);
        let of_call = |what: &str| format!("{what} ({})", call.id);
        let seen = outcome.map(of_call).map_err(of_call);
        self.witness_all(faults.unwrap_or_default(), &seen);
    }

    /// Returns the stages of the required faults that were never triggered.
    pub(crate) fn awaited_stages(&self) -> Vec<StageName> {
        let state = self.shared.state();
        let stages = state
            .unmet()
            .filter_map(|armed| match &armed.fault.scope.point {
                Point::Stage { stage, .. } => Some(stage.clone()),
                _ => None,
            });
        stages.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Returns whether at least one fault is unconfirmed and all unconfirmed faults are optional.
    pub(crate) fn lacks_what_may_be(&self) -> bool {
        let state = self.shared.state();
        let missing = state.faults_at_hits();
        let mut missing = missing.filter(|(_, it)| it.landed == 0).peekable();
        missing.peek().is_some() && missing.all(|(armed, _)| armed.fault.may)
    }

    /// Returns whether a required fault has not been triggered yet.
    pub(crate) fn awaits_fault(&self) -> bool {
        self.shared.state().unmet().next().is_some()
    }

    /// Returns whether a fault was triggered and its effect has not been observed yet.
    pub(crate) fn has_faults_at_work(&self) -> bool {
        self.shared
            .state()
            .faults_at_hits()
            .any(|(_, it)| it.at_work > 0)
    }

    /// Returns whether a fault targets a submission. Messages must then be submitted one at a time.
    pub(crate) fn waits_for_submissions(&self) -> bool {
        let mut state = self.shared.state();
        let mut faults = state.faults.waiting_for_hits();
        faults.any(|armed| armed.fault.scope.point == Point::Submission)
    }
}
