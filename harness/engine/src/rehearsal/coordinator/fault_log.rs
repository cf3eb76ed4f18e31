//! Records the outcome of each fault.
//!
//! A fault is *confirmed* when the harness sees it take effect. Each time a fault triggers, it can
//! be confirmed at most once.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_core::ids::{CallId, FaultId, MessageName, StageName};
use rehearsal_proxy::intercept::{Call, Reply};

use super::shared::Shared;
use crate::fault::Point;
use crate::fault::inject::Confirmation;

/// Records and reports whether each fault has been triggered and confirmed.
#[derive(Clone)]
pub(crate) struct FaultLog {
    shared: Arc<Shared>,
}

impl FaultLog {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
        }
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

    /// Confirms a fault with the evidence in `Ok`, or records why it had no effect from `Err`.
    pub(super) fn record_outcome(&self, fault: FaultId, result: Result<String, String>) {
        match result {
            Ok(evidence) => self.confirm(fault, evidence),
            Err(reason) => self.record_unconfirmed(fault, reason),
        }
    }

    /// Records one outcome for several faults.
    pub(super) fn record_outcome_for_all(
        &self,
        faults: Vec<FaultId>,
        result: &Result<String, String>,
    ) {
        for fault in faults {
            self.record_outcome(fault, result.clone());
        }
    }

    pub(super) fn confirm(&self, fault: FaultId, evidence: String) {
        // Hold the lock until the event is appended. Otherwise two concurrent calls could both
        // confirm the same outage.
        let state = self.shared.state();
        let progress = state.journal.fault_counts(fault);
        if progress.confirmed < progress.triggered {
            tracing::debug!(%fault, "fault confirmed");
            self.shared
                .history()
                .append(Event::Confirmed { fault, evidence });
        }
    }

    pub(crate) fn record_unconfirmed(&self, fault: FaultId, reason: String) {
        tracing::debug!(%fault, "fault unconfirmed");
        self.shared
            .history()
            .append(Event::Unconfirmed { fault, reason });
    }

    /// Confirms a fault now, or arranges to confirm it later, as `confirmation` specifies.
    pub(super) fn expect_confirmation(
        &self,
        call: &Call,
        fault: FaultId,
        confirmation: &Confirmation,
    ) {
        match confirmation {
            Confirmation::Immediate(evidence) => {
                self.confirm(fault, format!("{evidence} ({})", call.id));
            }
            Confirmation::BothCopies => self
                .shared
                .state()
                .interventions
                .expect_two_replies(call.id, fault),
        }
    }

    /// Records one reply to a duplicated call. A lost connection counts as a failed reply.
    pub(super) fn record_duplicate_reply(&self, call: &Call, reply: &Reply) {
        let broken = reply.response().is_none();
        let Some(faults) = self
            .shared
            .state()
            .interventions
            .count_reply(call.id, broken)
        else {
            return;
        };
        let result = if broken {
            Err(format!(
                "{} was sent twice, but one of the two requests got no reply",
                call.id
            ))
        } else {
            Ok(format!("forwarded the request twice ({})", call.id))
        };
        self.record_outcome_for_all(faults, &result);
    }

    /// Returns the stages at which a non-optional fault is still waiting to trigger.
    pub(crate) fn awaited_stages(&self) -> Vec<StageName> {
        let state = self.shared.state();
        let stages =
            state
                .untriggered_faults()
                .filter_map(|armed| match &armed.fault.scope.point {
                    Point::Stage { stage, .. } => Some(stage.clone()),
                    _ => None,
                });
        stages.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Returns whether a fault was triggered and its effect has not been observed yet.
    pub(crate) fn has_faults_in_progress(&self) -> bool {
        self.shared
            .state()
            .per_hit_faults()
            .any(|(_, progress)| progress.pending > 0)
    }

    /// Returns whether an active fault targets the submission of a message. If so, messages must be
    /// submitted one at a time.
    pub(crate) fn has_submission_fault(&self) -> bool {
        let mut state = self.shared.state();
        let mut faults = state.faults.waiting_for_hits();
        faults.any(|armed| armed.fault.scope.point == Point::Submission)
    }
}
