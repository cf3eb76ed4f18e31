//! Applies the active outages to individual calls and replies.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_checker::history::Handling;
use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{FaultId, MessageName};
use rehearsal_proxy::tap::{After, Before, Call, Discard};

use super::fault_log::FaultLog;
use super::fault_schedule::FaultSchedule;
use super::shared::{HeldGuard, Shared};
use crate::fault::{Effect, inject};

/// Decides what the active outages do to a call.
pub(crate) struct OutageFilter {
    shared: Arc<Shared>,
    log: FaultLog,
    faults: Arc<FaultSchedule>,
}

impl OutageFilter {
    pub(super) fn new(shared: Arc<Shared>, log: FaultLog, faults: Arc<FaultSchedule>) -> Self {
        Self {
            shared,
            log,
            faults,
        }
    }

    /// Returns the outage that acts on a call before it is forwarded.
    fn outage_before(
        &self,
        call: &Call,
        messages: &BTreeSet<MessageName>,
    ) -> Option<(FaultId, Effect)> {
        let state = &mut *self.shared.state();
        let is_first = state.connections.mark_used(call.connection);
        let armed = state
            .faults
            .outage_of(call, messages, state.correlator.declared())?;
        let outage = (armed.id, armed.fault.effect.clone());
        if armed.side == Some(Side::After) {
            state.interventions.set_reply_outage(call.id, outage);
            return None;
        }
        // A connection that was opened before the listener closed can still make one call.
        let passes = outage.1.is_real() || (is_first && armed.closes_lines());
        (!passes).then_some(outage)
    }

    /// Applies the active outages to a request. After a hang ends, the remaining outages are
    /// checked.
    pub(super) async fn through_outages(
        &self,
        call: &Call,
        messages: &BTreeSet<MessageName>,
    ) -> Before {
        while let Some((id, effect)) = self.outage_before(call, messages) {
            match effect {
                Effect::Hang => self.hang(id, call, Side::Before).await,
                Effect::Swallow => {
                    self.shared.state().interventions.swallow(call.id);
                    self.treated(id, call, Side::Before, Handling::Pending, "black-holed");
                    let _held = HeldGuard::new(&self.shared, call, Side::Before);
                    return std::future::pending().await;
                }
                _ => {
                    let verdict = self.verdict(id, &effect, call);
                    match verdict {
                        Before::Forward => {}
                        Before::Answer(_) => {
                            self.treated(id, call, Side::Before, Handling::Answered, "answered");
                        }
                        _ => self.treated(id, call, Side::Before, Handling::Dropped, "reset"),
                    }
                    return verdict;
                }
            }
            if self.shared.is_ending(&call.author) {
                return Before::Discard(Discard::Close);
            }
        }
        Before::Forward
    }

    /// Applies the outage that matched a call to its reply.
    pub(super) async fn reply_through_outages(&self, call: &Call) -> After {
        let Some((id, effect)) = self.shared.state().interventions.take_reply_outage(call.id)
        else {
            return After::Deliver;
        };
        if effect == Effect::HoldReply {
            self.hang(id, call, Side::After).await;
            return After::Deliver;
        }
        let verdict = inject::at_reply(self.verdict(id, &effect, call));
        match verdict {
            After::Deliver => {}
            After::Replace(_) => {
                self.treated(id, call, Side::After, Handling::Answered, "reply replaced");
            }
            After::Discard(_) => {
                self.treated(id, call, Side::After, Handling::Dropped, "reply dropped");
            }
        }
        verdict
    }

    fn verdict(&self, id: FaultId, effect: &Effect, call: &Call) -> Before {
        match inject::into_call(effect, call) {
            Ok(injection) => injection.verdict,
            Err(reason) => {
                self.log.miss(id, reason);
                Before::Forward
            }
        }
    }

    /// Holds a call until an outage ends.
    async fn hang(&self, id: FaultId, call: &Call, side: Side) {
        self.treated(id, call, side, Handling::Pending, "held");
        let _held = HeldGuard::new(&self.shared, call, side);
        let is_over = || self.shared.state().faults.get(id).is_over();
        self.shared.until(|| is_over().then_some(())).await;
    }

    /// Records what an outage did to a call, and ends the outage if that was its last call.
    fn treated(&self, id: FaultId, call: &Call, side: Side, handling: Handling, what: &str) {
        self.shared
            .note_injection(call, side, handling, what, Some(id));
        self.log.land(id, format!("{}: {what}", call.id));
        self.faults.start_clock(id);
        let was_last = self.shared.state().faults.get(id).count_call();
        if was_last {
            self.faults.switch_off(id);
        }
    }
}
