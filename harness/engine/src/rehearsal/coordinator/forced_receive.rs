//! Simulates a consumer that keeps polling after it was asked to stop or pause.
//!
//! To do so, the proxy repeats the consumer's last poll.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use rehearsal_core::ids::FaultId;
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_proxy::intercept::Call;

use super::fault_log::FaultLog;
use super::shared::Shared;
use crate::fault::inject::Confirmation;
use crate::fault::{Effect, Point};

/// Decides when a proxy repeats a consumer's request to receive messages.
#[derive(Clone)]
pub(crate) struct ForcedReceives {
    shared: Arc<Shared>,
    log: FaultLog,
}

impl ForcedReceives {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
            log: FaultLog::new(shared),
        }
    }

    /// Returns the active [`Effect::KeepPolling`] fault that applies to `call`, if there is one.
    pub(super) fn matching_fault(&self, call: &Call) -> Option<FaultId> {
        let caller = call.caller.incarnation()?;
        let find_fault = |normalized: Option<&NormalizedCall>| {
            let state = self.shared.state();
            let found = state.per_hit_faults().find(|(armed, progress)| {
                armed.fault.effect == Effect::KeepPolling
                    && armed.is_active()
                    && !armed.fault.scope.times.is_exhausted(progress.confirmed)
                    && matches!(&armed.fault.scope.point, Point::Call { role, pattern, .. }
                        if *role == caller.role && normalized.is_none_or(|normalized| pattern.matches(normalized)))
            });
            found.map(|(armed, _)| armed.id)
        };
        find_fault(None)?;
        if !self.shared.state().activity.is_receive(call) {
            return None;
        }
        find_fault(Some(
            &call.normalize(self.shared.manifest(), self.shared.queues()),
        ))
    }

    /// Waits until the proxy should repeat `call`. Returns true once the consumer has been asked to
    /// stop or consumption has paused. Returns false if the consumer exits or polls again on its
    /// own. The fault is confirmed later, when the proxy has repeated `call`.
    pub(super) fn wait_to_repeat(&self, call: &Call) -> BoxFuture<'static, bool> {
        let this = self.clone();
        let call = call.clone();
        Box::pin(async move {
            let Some((fault, caller)) = this.matching_fault(&call).zip(call.caller.incarnation())
            else {
                return false;
            };
            let should_repeat = this.shared.wait_until(|| {
                let state = this.shared.state();
                let polled_again = state.activity.has_received_after(caller, call.id);
                if polled_again || !state.lifecycles.contains(caller) {
                    return Some(false);
                }
                let is_paused = state
                    .journal
                    .read(|model| model.is_terminated(caller) || model.is_paused());
                is_paused.then_some(true)
            });
            let should_repeat = should_repeat.await;
            if should_repeat {
                tokio::time::sleep(RECEIVE_INTERVAL).await;
                this.log.record_trigger(fault, Some(call.id), None);
                this.log
                    .expect_confirmation(&call, fault, &Confirmation::ByProxy);
            }
            should_repeat
        })
    }
}

/// How long to wait before each repetition of a request.
const RECEIVE_INTERVAL: Duration = Duration::from_millis(250);
