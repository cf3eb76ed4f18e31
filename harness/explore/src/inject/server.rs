//! Restarts a dependency's server, or ends its subscriptions.

use async_trait::async_trait;
use rehearsal_core::evidence::Reason;
use rehearsal_engine::fault::Effect;
use rehearsal_engine::rehearsal::{Plan, RehearsalError};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::Protocol;
use rehearsal_verdict::model::point::Site;
use rehearsal_verdict::model::point::TestCase;
use rehearsal_verdict::recording::shortfall::Shortfall;
use rehearsal_verdict::recording::test::{Injected, Rejection};

use super::{Completed, FaultPhase, Injector, Order, Triggered};

pub(super) struct Restart;

#[async_trait(?Send)]
impl Injector for Restart {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::Hold(None))
    }

    fn prepare(&self, test: &TestCase, manifest: &Manifest, plan: &mut Plan) {
        let prepared = plan.prepare_restart(manifest, test.site.dependency());
        prepared.expect("only possible restarts are planned");
    }

    async fn run(
        &self,
        phase: &FaultPhase<'_>,
        test: &TestCase,
    ) -> Result<Injected, RehearsalError> {
        if test.site.crash_point().is_some() {
            return phase.carry_out(test, phase.arm(test), None).await;
        }
        Ok(Injected {
            rejection: restart_around_workload(phase, test).await?,
            ..Injected::default()
        })
    }

    fn order(&self, test: &TestCase, manifest: &Manifest) -> Order {
        // A broker can deliver a message before it has stored and confirmed it.
        if manifest
            .messages
            .submit_of(test.kind.as_deref())
            .is_direct()
        {
            Order::BeforeCompletion
        } else {
            Order::Together
        }
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        _injected: &mut Injected,
    ) -> Completed {
        let rehearsal = phase.deployment.rehearsal();
        let restarted = rehearsal
            .restart_dependency(triggered.part.site.dependency())
            .await;
        rehearsal.disarm(triggered.fault);
        restarted.map(|()| None)
    }
}

pub(super) struct CancelConsumer;

#[async_trait(?Send)]
impl Injector for CancelConsumer {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        None
    }

    async fn run(
        &self,
        phase: &FaultPhase<'_>,
        test: &TestCase,
    ) -> Result<Injected, RehearsalError> {
        let rehearsal = phase.deployment.rehearsal();
        let count = rehearsal.cancel_consumers(test.site.dependency()).await;
        Ok(Injected {
            shortfall: (count == 0).then_some(Shortfall::NoSubscriber),
            ..phase.submit_all(test.messages).await?
        })
    }
}

async fn restart_around_workload(
    phase: &FaultPhase<'_>,
    test: &TestCase,
) -> Result<Option<Rejection>, RehearsalError> {
    let restart = async || {
        let rehearsal = phase.deployment.rehearsal();
        let restarted = rehearsal.restart_dependency(test.site.dependency()).await;
        phase.deployment.disturb();
        restarted
    };
    if matches!(test.site, Site::BeforeWorkload(_)) {
        restart().await?;
        return match phase.deployment.submit_after_restart(1).await? {
            None => phase.submit(2, test.messages).await,
            rejection => Ok(rejection),
        };
    }
    let rejection = phase.submit(1, test.messages).await?;
    let is_done =
        async |pending: &[Reason], quiet| Ok(pending.is_empty() && quiet > phase.pace.job_pause());
    phase.deployment.watch(is_done).await?;
    restart().await?;
    Ok(rejection)
}
