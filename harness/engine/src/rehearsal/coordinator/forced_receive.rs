//! Simulates a consumer that keeps polling after it was asked to stop or pause.
//!
//! The proxy repeats the consumer's last receive.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use rehearsal_core::ids::FaultId;
use rehearsal_core::shape::Shape;
use rehearsal_proxy::tap::Call;

use super::fault_log::FaultLog;
use super::shared::Shared;
use crate::fault::inject::Landing;
use crate::fault::{Effect, Point};

/// Decides when a proxy repeats a receive.
#[derive(Clone)]
pub(crate) struct ForcedReceives {
    shared: Arc<Shared>,
    log: FaultLog,
}

impl ForcedReceives {
    pub(super) fn new(shared: Arc<Shared>, log: FaultLog) -> Self {
        Self { shared, log }
    }

    /// Returns the fault that makes a proxy repeat this receive.
    pub(super) fn asks_on(&self, call: &Call) -> Option<FaultId> {
        let author = call.author.incarnation()?;
        let wants = |shape: Option<&Shape>| {
            let state = self.shared.state();
            let found = state.faults_at_hits().find(|(armed, landings)| {
                armed.fault.effect == Effect::AskOn
                    && armed.is_on()
                    && !armed.fault.scope.times.is_over(landings.landed)
                    && matches!(&armed.fault.scope.point, Point::Call { role, wanted, .. }
                        if *role == author.role && shape.is_none_or(|shape| wanted.is(shape)))
            });
            found.map(|(armed, _)| armed.id)
        };
        wants(None)?;
        if !self.shared.state().activity.is_receive(call) {
            return None;
        }
        wants(Some(
            &call.shape(self.shared.manifest(), self.shared.queues()),
        ))
    }

    /// Waits until the consumer is asked to stop or consumption pauses. Returns false if the
    /// consumer polls again on its own. The fault is confirmed when the proxy repeats the receive.
    pub(super) fn moment_to_ask(&self, call: &Call) -> BoxFuture<'static, bool> {
        let (this, call) = (self.clone(), call.clone());
        Box::pin(async move {
            let Some((fault, author)) = this.asks_on(&call).zip(call.author.incarnation()) else {
                return false;
            };
            let its_time = this.shared.until(|| {
                let state = this.shared.state();
                let asked_again = state.activity.has_received_after(author, call.id);
                if asked_again || !state.lifecycles.contains(author) {
                    return Some(false);
                }
                let rests = state
                    .journal
                    .read(|it| it.is_terminated(author) || it.is_paused());
                rests.then_some(true)
            });
            let its_time = its_time.await;
            if its_time {
                tokio::time::sleep(BETWEEN_RECEIVES).await;
                this.log.record_trigger(fault, Some(call.id), None);
                this.log.await_landing(&call, fault, &Landing::ByTap);
            }
            its_time
        })
    }
}

/// The time between two repeated receives.
const BETWEEN_RECEIVES: Duration = Duration::from_millis(250);
