//! Applies the active outages to individual calls and replies.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use rehearsal_checker::history::Handling;
use rehearsal_core::call::Side;
use rehearsal_core::ids::{Caller, DependencyName, FaultId, MessageName};
use rehearsal_proxy::intercept::{Call, CloseMode, Reply, ReplyAction, RequestAction};

use super::fault_log::FaultLog;
use super::fault_schedule::FaultSchedule;
use super::shared::{HeldGuard, Shared};
use crate::fault::{Effect, ScriptedReply, inject};

/// Decides what the active outages do to a call.
pub(crate) struct OutageFilter {
    shared: Arc<Shared>,
    log: FaultLog,
    faults: Arc<FaultSchedule>,
}

impl OutageFilter {
    pub(super) fn new(shared: &Arc<Shared>, faults: Arc<FaultSchedule>) -> Self {
        Self {
            shared: Arc::clone(shared),
            log: FaultLog::new(shared),
            faults,
        }
    }

    /// Returns the outage to apply to `call` before it is forwarded, if there is one. An outage
    /// that affects the reply is stored for `filter_reply`, and only a scripted one is returned too.
    fn outage_before(
        &self,
        call: &Call,
        messages: &BTreeSet<MessageName>,
    ) -> Option<(FaultId, Effect)> {
        let state = &mut *self.shared.state();
        let is_first = state.connections.mark_used(call.connection);
        let armed =
            state
                .faults
                .matching_outage(call, is_first, messages, state.correlator.declared())?;
        let outage = (armed.id, armed.fault.effect.clone());
        if armed.side == Some(Side::After) {
            state
                .interventions
                .set_reply_outage(call.id, outage.clone());
            return matches!(outage.1, Effect::Reply(_)).then_some(outage);
        }
        // If the server itself is suspended or killed, the proxy does not need to interfere.
        (!outage.1.needs_dedicated_server()).then_some(outage)
    }

    /// Applies the active outages to a request. If one outage holds the request, the other outages
    /// are checked again after that outage ends.
    pub(super) async fn filter_request(
        &self,
        call: &Call,
        messages: &BTreeSet<MessageName>,
    ) -> RequestAction {
        while let Some((id, effect)) = self.outage_before(call, messages) {
            match effect {
                Effect::Hang => self.hang(id, call, Side::Before).await,
                Effect::Reply(scripted) => {
                    // Count the call now. Otherwise a request that arrives before this one is
                    // answered would be affected too, and exceed the outage's number of calls.
                    self.count_call(id);
                    if scripted.is_forwarded {
                        return RequestAction::Forward;
                    }
                    let reply = self.play(id, &scripted, call, None).await;
                    return reply.map_or(RequestAction::Forward, RequestAction::Respond);
                }
                Effect::BlackHole => {
                    self.shared.state().interventions.black_hole(call.id);
                    self.record_affected_call(
                        id,
                        call,
                        Side::Before,
                        Handling::Pending,
                        "black-holed",
                    );
                    let _held = HeldGuard::new(&self.shared, call, Side::Before);
                    return std::future::pending().await;
                }
                _ => {
                    let decision = self.decide(id, &effect, call);
                    match decision {
                        RequestAction::Forward => {}
                        RequestAction::Respond(_) => {
                            self.record_affected_call(
                                id,
                                call,
                                Side::Before,
                                Handling::Answered,
                                "answered",
                            );
                        }
                        _ => self.record_affected_call(
                            id,
                            call,
                            Side::Before,
                            Handling::Dropped,
                            "reset",
                        ),
                    }
                    return decision;
                }
            }
            // The caller may have been killed while its call was hanging.
            if self.shared.is_exiting(&call.caller) {
                return RequestAction::Disconnect(CloseMode::Close);
            }
        }
        RequestAction::Forward
    }

    /// Returns the outage that holds all traffic between `caller` and `dependency`, if any.
    fn total_hang(&self, caller: &Caller, dependency: &DependencyName) -> Option<FaultId> {
        let state = self.shared.state();
        state.faults.total_hang(caller.incarnation()?, dependency)
    }

    /// If `dependency` hangs for `caller`, returns a future that resolves when that outage ends.
    pub(super) fn hold_traffic(
        &self,
        caller: &Caller,
        dependency: &DependencyName,
    ) -> Option<BoxFuture<'static, ()>> {
        let id = self.total_hang(caller, dependency)?;
        self.log
            .confirm(id, format!("held the traffic to `{dependency}`"));
        self.faults.start_timer(id);
        let shared = Arc::clone(&self.shared);
        Some(Box::pin(async move {
            let has_ended = || shared.state().faults.get(id).has_ended();
            shared.wait_until(|| has_ended().then_some(())).await;
        }))
    }

    /// Applies the outage that `outage_before` chose for this reply, if any. Also holds the reply
    /// if the dependency began to hang after the call was forwarded.
    pub(super) async fn filter_reply(&self, call: &Call, reply: &Reply) -> ReplyAction {
        while let Some(id) = self.total_hang(&call.caller, &call.dependency) {
            self.hang(id, call, Side::After).await;
        }
        let Some((id, effect)) = self.shared.state().interventions.take_reply_outage(call.id)
        else {
            return ReplyAction::Deliver;
        };
        if effect == Effect::HoldReply {
            self.hang(id, call, Side::After).await;
            return ReplyAction::Deliver;
        }
        if let Effect::Reply(scripted) = &effect {
            let reply = self.play(id, scripted, call, Some(reply)).await;
            return reply.map_or(ReplyAction::Deliver, ReplyAction::Replace);
        }
        let decision = inject::for_reply(self.decide(id, &effect, call));
        match decision {
            ReplyAction::Deliver => {}
            ReplyAction::Replace(_) => {
                self.record_affected_call(
                    id,
                    call,
                    Side::After,
                    Handling::Answered,
                    "reply replaced",
                );
            }
            ReplyAction::Disconnect(_) => {
                self.record_affected_call(
                    id,
                    call,
                    Side::After,
                    Handling::Dropped,
                    "reply dropped",
                );
            }
        }
        decision
    }

    /// Waits for the delay of a scripted reply, and returns what replaces the `actual` reply.
    async fn play(
        &self,
        id: FaultId,
        scripted: &ScriptedReply,
        call: &Call,
        actual: Option<&Reply>,
    ) -> Option<Reply> {
        let side = actual.map_or(Side::Before, |_| Side::After);
        // The confirmation comes first, because the caller may give up during the delay.
        self.log.confirm(id, format!("{}: {scripted}", call.id));
        if !scripted.delay.is_zero() {
            self.shared
                .record_injection(call, side, Handling::Pending, "held", Some(id));
            let _held = HeldGuard::new(&self.shared, call, side);
            tokio::time::sleep(scripted.delay).await;
        }
        let reply = Reply::new(scripted.build(actual.and_then(Reply::get))?);
        let description = format!("answered {}", reply.describe());
        self.shared
            .record_injection(call, side, Handling::Answered, &description, Some(id));
        Some(reply)
    }

    fn decide(&self, id: FaultId, effect: &Effect, call: &Call) -> RequestAction {
        match inject::for_request(effect, call) {
            Ok(injection) => injection.decision,
            Err(reason) => {
                self.log.record_unconfirmed(id, reason);
                RequestAction::Forward
            }
        }
    }

    /// Holds a call until an outage ends.
    async fn hang(&self, id: FaultId, call: &Call, side: Side) {
        self.record_affected_call(id, call, side, Handling::Pending, "held");
        let _held = HeldGuard::new(&self.shared, call, side);
        let has_ended = || self.shared.state().faults.get(id).has_ended();
        self.shared.wait_until(|| has_ended().then_some(())).await;
    }

    /// Records what an outage did to a call. Ends the outage if it has reached its call limit.
    fn record_affected_call(
        &self,
        id: FaultId,
        call: &Call,
        side: Side,
        handling: Handling,
        description: &str,
    ) {
        self.shared
            .record_injection(call, side, handling, description, Some(id));
        self.log.confirm(id, format!("{}: {description}", call.id));
        self.count_call(id);
    }

    fn count_call(&self, id: FaultId) {
        // Timers normally start when the system is ready, which this outage may prevent.
        self.faults.start_timer(id);
        let was_last = self.shared.state().faults.get(id).count_call();
        if was_last {
            self.faults.deactivate(id);
        }
    }
}
