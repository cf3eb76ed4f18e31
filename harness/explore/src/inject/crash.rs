//! Stops a process, which restarts at once.

use async_trait::async_trait;
use nix::sys::signal::Signal;
use rehearsal_core::evidence::Hit;
use rehearsal_core::ids::{FaultId, Incarnation};
use rehearsal_engine::fault::{Effect, shutdown_hold};
use rehearsal_engine::rehearsal::{Partitioning, Plan, RehearsalError};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::Protocol;
use rehearsal_verdict::model::point::TestCase;
use rehearsal_verdict::recording::test::Injected;
use rehearsal_verdict::timing::finish::MIN_PAUSE;

use super::hold::KAFKA_PERIOD;
use super::{Completed, FaultPhase, Injector, Order, Triggered};
use crate::system::clock::wait_until;
use crate::system::deployment::Deployment;

pub(super) struct Kill;

#[async_trait(?Send)]
impl Injector for Kill {
    fn effect(&self, part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(if part.awaits_acknowledgment {
            Effect::Hold(None)
        } else {
            Effect::Signal(Signal::SIGKILL)
        })
    }

    fn prepare(&self, test: &TestCase, _manifest: &Manifest, plan: &mut Plan) {
        if test.awaits_acknowledgment && test.messages > 1 {
            plan.set_partitioning(Partitioning::Together);
        }
    }

    fn order(&self, test: &TestCase, _manifest: &Manifest) -> Order {
        if test.awaits_acknowledgment {
            Order::FirstAlone
        } else {
            Order::Together
        }
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        let Triggered {
            part, fault, hit, ..
        } = triggered;
        if part.awaits_acknowledgment {
            injected.has_timed_out = kill_after_acknowledgment(phase, part, *fault, hit).await?;
        }
        Ok(None)
    }
}

pub(super) struct Terminate;

#[async_trait(?Send)]
impl Injector for Terminate {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::Signal(Signal::SIGTERM))
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        let process = &triggered.hit.incarnation;
        let rehearsal = phase.deployment.rehearsal();
        let hold = shutdown_hold(rehearsal.manifest(), &process.role);
        let has_exited = || !rehearsal.incarnations().contains(process);
        // A process that does not exit at once is waiting for its held call, or for a timer.
        if !wait_until(MIN_PAUSE, has_exited).await {
            phase.slot.release();
            wait_until(hold.saturating_sub(MIN_PAUSE), has_exited).await;
        }
        injected.has_abandoned_job =
            has_exited() && phase.deployment.now() - triggered.hit.at < hold;
        kill_if_slow_to_exit(phase.deployment, process).await?;
        Ok(None)
    }
}

pub(super) struct Shutdown;

#[async_trait(?Send)]
impl Injector for Shutdown {
    fn effect(&self, part: &TestCase, protocol: &dyn Protocol) -> Option<Effect> {
        Terminate.effect(part, protocol)
    }

    async fn run(
        &self,
        phase: &FaultPhase<'_>,
        test: &TestCase,
    ) -> Result<Injected, RehearsalError> {
        phase.with_backlog(test, || (phase.arm(test), None)).await
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        Terminate.complete(phase, triggered, injected).await
    }
}

pub(super) struct KillChild;

#[async_trait(?Send)]
impl Injector for KillChild {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::KillChild)
    }
}

/// Waits until a process has exited after SIGTERM. Like an orchestrator, kills the process if that
/// takes longer than its `stop_within`.
pub(crate) async fn kill_if_slow_to_exit(
    deployment: &Deployment,
    process: &Incarnation,
) -> Result<(), RehearsalError> {
    let rehearsal = deployment.rehearsal();
    let has_exited = || !rehearsal.incarnations().contains(process);
    let grace = deployment.manifest().processes[&process.role].stop_within;
    if !wait_until(grace, has_exited).await {
        let killed = rehearsal.signal_one(process.clone(), Signal::SIGKILL).await;
        killed.or_else(|error| if has_exited() { Ok(()) } else { Err(error) })?;
    }
    deployment.disturb();
    Ok(())
}

/// Kills the process at `hit` once it has acknowledged the work that is held there. If it does not,
/// the plain kill at that call shows the same. Returns whether the held call timed out instead.
async fn kill_after_acknowledgment(
    phase: &FaultPhase<'_>,
    test: &TestCase,
    fault: FaultId,
    hit: &Hit,
) -> Result<bool, RehearsalError> {
    let deployment = phase.deployment;
    phase.submit(2, test.messages).await?;
    let is_job = deployment.activity(|activity| activity.has_received(&hit.incarnation, hit.at));
    let has_acknowledged = || {
        if is_job {
            deployment.activity(|activity| activity.has_acknowledged(&hit.incarnation, hit.at))
        } else {
            !deployment.is_submitting()
        }
    };
    let is_held = || deployment.activity(|activity| activity.is_open(hit.call));
    deployment.abandon(hit.call);
    deployment
        .wait_until(KAFKA_PERIOD + phase.pace.job_pause(), || {
            has_acknowledged() || !is_held()
        })
        .await;
    let has_timed_out = !is_held();
    if has_acknowledged() && !has_timed_out {
        deployment
            .rehearsal()
            .signal_one(hit.incarnation.clone(), Signal::SIGKILL)
            .await?;
    }
    deployment.rehearsal().disarm(fault);
    Ok(has_timed_out)
}
