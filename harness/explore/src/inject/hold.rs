//! Lets time pass while a call is held, so that another actor can run.

use std::time::Duration;

use rehearsal_core::evidence::{Hit, Moment};
use rehearsal_engine::rehearsal::{Plan, RehearsalError};
use rehearsal_manifest::Manifest;
use rehearsal_verdict::model::point::TestCase;
use rehearsal_verdict::timing::activity::BLOCKED;
use rehearsal_verdict::timing::finish::TICK;

use super::FaultPhase;
use crate::system::clock::sleep;

/// A hold lasts for several of a job's pauses. From this length on, they come from a timer, such as
/// that of a slow poll, and are worth the CPU time that skipping takes.
const MIN_SKIPPED_PAUSE: Duration = Duration::from_millis(1500);

/// By default, Kafka clients commit every five seconds, and send a heartbeat at least that often.
pub(super) const KAFKA_PERIOD: Duration = Duration::from_secs(6);

/// In a shortened hold, an actor is finished if it is asleep, and silent for this much longer than any job was.
const SHORT_HOLD_MARGIN: Duration = Duration::from_millis(100);

/// Gives the process that `test` holds at least two instances.
pub(super) fn add_instance(test: &TestCase, manifest: &Manifest, plan: &mut Plan) {
    if let Some(point) = test.site.crash_point()
        && let Some(process) = manifest.processes.get(&point.process)
    {
        plan.set_instances(point.process.clone(), process.instances.max(2));
    }
}

/// Returns the silence after which another actor counts as finished.
pub(super) fn rival_pause(phase: &FaultPhase<'_>) -> Duration {
    short_pause(phase).unwrap_or(phase.pace.job_pause())
}

/// Returns that silence for a shortened hold. The usual one also covers the wait for a poll, and two of
/// those outlast many clients (`asynq-early-enqueue`).
pub(super) fn short_pause(phase: &FaultPhase<'_>) -> Option<Duration> {
    let pause = SHORT_HOLD_MARGIN + phase.pause_in_job.mul_f64(1.5);
    let pause = pause.min(phase.pace.job_pause());
    phase.persistence.shortens_hold.then_some(pause)
}

/// Lets a moment pass while `hit` is held.
pub(super) async fn tick(phase: &FaultPhase<'_>, hit: &Hit) {
    let pause = rival_pause(phase);
    if pause < MIN_SKIPPED_PAUSE {
        return sleep(TICK).await;
    }
    // This lengthens the hold by at most a tenth.
    skip_during_hold(phase, hit, pause / 10).await;
}

/// Returns whether `condition` became true within `timeout`, while `hit` is held.
pub(super) async fn hold_until(
    phase: &FaultPhase<'_>,
    hit: &Hit,
    timeout: Duration,
    condition: impl Fn() -> bool,
) -> bool {
    let deadline = phase.deployment.now() + timeout;
    while !condition() && phase.deployment.now() < deadline {
        tick(phase, hit).await;
    }
    condition()
}

/// Skips a little time although `hit` is held. It is less than a job's pause, so that no job can seem finished.
pub(super) async fn skip_toward_poll(phase: &FaultPhase<'_>, hit: &Hit) {
    skip_during_hold(phase, hit, rival_pause(phase) / 2).await;
}

async fn skip_during_hold(phase: &FaultPhase<'_>, hit: &Hit, length: Duration) {
    phase.deployment.rehearsal().timekeeper().abandon(hit.call);
    phase.deployment.pass(length).await;
}

/// Returns whether a job is in its queue, and a poll after `since` may still take it.
pub(super) async fn awaits_poll(
    phase: &FaultPhase<'_>,
    since: Moment,
) -> Result<bool, RehearsalError> {
    let interval = phase.poll_interval;
    if interval.is_zero() || phase.deployment.now() - since > interval + BLOCKED {
        return Ok(false);
    }
    phase.deployment.has_due_job().await
}

/// On a busy machine, a job can be silent for much longer than in the control runs
/// (`rival-computes-longer`). A system that has never slept gives no such sign.
pub(super) fn is_rival_computing(phase: &FaultPhase<'_>) -> bool {
    phase.sleeps_when_idle && phase.deployment.rehearsal().timekeeper().is_system_awake()
}
