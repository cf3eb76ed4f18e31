//! A consumer that goes on asking for messages although it was told to end, or pauses: its
//! tap makes its last receive again.

use std::time::Duration;

use futures::future::BoxFuture;

use super::Coordinator;
use crate::fault::inject::Landing;
use crate::fault::{Effect, Point};
use crate::ids::FaultId;
use crate::shape::Shape;
use crate::tap::Call;

/// Between two receives of a process that would not ask.
const BETWEEN_RECEIVES: Duration = Duration::from_millis(250);

impl Coordinator {
    /// By order of which fault a consumer goes on to ask though it would not.
    pub(super) fn asks_on(&self, call: &Call) -> Option<FaultId> {
        let author = call.author.incarnation()?;
        let wants = |shape: Option<&Shape>| {
            let state = self.state();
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
        if !self.is_receive(&self.state(), call) {
            return None;
        }
        wants(Some(&call.shape(&self.0.manifest, &self.0.queues)))
    }

    /// Resolves once the author of a receive was told to end, or consumption pauses, unless it
    /// asked again by itself. The fault lands when the receive is made.
    pub(super) fn moment_to_ask(&self, call: &Call) -> BoxFuture<'static, bool> {
        let (coordinator, call) = (self.clone(), call.clone());
        Box::pin(async move {
            let Some((fault, author)) = coordinator.asks_on(&call).zip(call.author.incarnation())
            else {
                return false;
            };
            let its_time = coordinator.until(|| {
                let state = coordinator.state();
                let asked_again = state
                    .activity
                    .receives
                    .iter()
                    .any(|((of, ..), receive)| of == author && receive.call > call.id);
                if asked_again || !state.living.contains_key(author) {
                    return Some(false);
                }
                let rests = state
                    .model
                    .read(|it| it.is_terminated(author) || it.is_paused());
                rests.then_some(true)
            });
            let its_time = its_time.await;
            if its_time {
                tokio::time::sleep(BETWEEN_RECEIVES).await;
                coordinator.record_trigger(fault, Some(call.id), None);
                coordinator.await_landing(&call, fault, &Landing::ByTap);
            }
            its_time
        })
    }
}
