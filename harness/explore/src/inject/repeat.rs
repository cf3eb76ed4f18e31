//! Repeats a call, or gives the message of a held process to another instance.

use std::time::Duration;

use async_trait::async_trait;
use nix::sys::signal::Signal;
use rehearsal_core::evidence::{Hit, Moment, Reason};
use rehearsal_core::ids::Incarnation;
use rehearsal_engine::fault::Effect;
use rehearsal_engine::rehearsal::{Plan, RehearsalError};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::Protocol;
use rehearsal_verdict::FaultKind;
use rehearsal_verdict::model::point::TestCase;
use rehearsal_verdict::model::routine::MAX_POLL_INTERVAL;
use rehearsal_verdict::recording::shortfall::Shortfall;
use rehearsal_verdict::recording::test::Injected;
use rehearsal_verdict::timing::activity::BLOCKED;

use super::hold::{
    KAFKA_PERIOD, add_instance, awaits_poll, hold_until, is_rival_computing, skip_toward_poll,
};
use super::{Completed, FaultPhase, Injector, Order, Triggered};
use crate::system::clock::wait_until;

pub(super) struct Duplicated;

#[async_trait(?Send)]
impl Injector for Duplicated {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::Duplicate)
    }
}

pub(super) struct Redelivered;

#[async_trait(?Send)]
impl Injector for Redelivered {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::Hold(None))
    }

    fn prepare(&self, test: &TestCase, manifest: &Manifest, plan: &mut Plan) {
        add_instance(test, manifest, plan);
    }

    fn order(&self, _test: &TestCase, _manifest: &Manifest) -> Order {
        Order::FirstAlone
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        phase.deployment.release_deliveries();
        let shortfall = overlap(phase, triggered.part, &triggered.hit, injected).await;
        phase.deployment.rehearsal().disarm(triggered.fault);
        shortfall
    }
}

pub(super) struct Paused;

#[async_trait(?Send)]
impl Injector for Paused {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::Hold(None))
    }

    fn prepare(&self, test: &TestCase, manifest: &Manifest, plan: &mut Plan) {
        add_instance(test, manifest, plan);
    }

    fn order(&self, _test: &TestCase, _manifest: &Manifest) -> Order {
        Order::FirstAlone
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        phase.deployment.release_deliveries();
        let shortfall = overlap(phase, triggered.part, &triggered.hit, injected).await;
        phase.deployment.rehearsal().disarm(triggered.fault);
        shortfall
    }
}

pub(super) struct Rebalance;

#[async_trait(?Send)]
impl Injector for Rebalance {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::Hold(None))
    }

    fn prepare(&self, test: &TestCase, manifest: &Manifest, plan: &mut Plan) {
        add_instance(test, manifest, plan);
    }

    fn order(&self, _test: &TestCase, _manifest: &Manifest) -> Order {
        Order::FirstAlone
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        _injected: &mut Injected,
    ) -> Completed {
        phase.deployment.release_deliveries();
        let shortfall = rebalance(phase, triggered.part, &triggered.hit).await;
        phase.deployment.rehearsal().disarm(triggered.fault);
        shortfall
    }
}

/// Lets other instances work while one is held: first on the other messages, and then on the
/// held instance's own message.
///
/// Returns the shortfall if another instance should have taken over, but none did.
async fn overlap(
    phase: &FaultPhase<'_>,
    test: &TestCase,
    hit: &Hit,
    injected: &mut Injected,
) -> Result<Option<Shortfall>, RehearsalError> {
    let rehearsal = phase.deployment.rehearsal();
    let held = &hit.incarnation;
    let limits = &rehearsal.manifest().limits;
    let is_paused = test.fault == FaultKind::Paused;
    if is_paused {
        rehearsal.signal_one(held.clone(), Signal::SIGSTOP).await?;
    }
    let mut since = hit.at;
    if test.messages > 1 {
        phase.submit(2, test.messages).await?;
        if wait_until(limits.observe, || has_taken_over(phase, held, since)).await {
            hold_until(phase, hit, limits.idle, || {
                are_others_done(phase, held, since)
            })
            .await;
        }
        since = phase.deployment.now();
    }
    // End the held instance's lease, so that another instance can get its message.
    let has_expired = rehearsal.expire_deliveries(held, |_| true).await > 0;
    // Only a suspended process stops renewing a lease that the harness cannot end.
    let has_lease = has_expired
        || is_paused
            && phase
                .deployment
                .activity(|activity| activity.may_hold_lease(held));
    let timeout = match (has_expired, has_lease) {
        // The message is visible, so another instance gets it with its next poll.
        (true, _) => 2 * limits.observe,
        // The lease ends after the system's own timeout.
        (false, true) => limits.idle,
        // No takeover is expected, but another instance may still try and be blocked.
        (false, false) => phase.pace.job_pause() + BLOCKED,
    };
    // A peer learns of a free partition with its next heartbeat, which is not a call.
    if has_expired && rehearsal.manifest().has_partitions(&held.role) {
        skip_to_takeover(phase, hit, since, MAX_POLL_INTERVAL).await;
    }
    let has_taken_over = || has_taken_over(phase, held, since);
    if !hold_until(phase, hit, phase.pace.job_pause(), has_taken_over).await {
        phase.slot.release();
        // A worker that prefetches can take its own job again. Its next poll then waits behind
        // those of the other instances.
        if has_expired
            && phase
                .deployment
                .activity(|activity| activity.has_received_since(held, since))
        {
            injected.has_expired_twice = rehearsal.expire_deliveries(held, |_| true).await > 0;
            // One of its children has already run the second copy.
            if !injected.has_expired_twice && !is_paused {
                return Ok(None);
            }
        }
    }
    while has_expired && !has_taken_over() && awaits_poll(phase, since).await? {
        skip_toward_poll(phase, hit).await;
    }
    let has_taken_over = hold_until(phase, hit, timeout, has_taken_over).await;
    if has_taken_over {
        hold_until(phase, hit, limits.idle, || {
            are_others_done(phase, held, since)
        })
        .await;
        if is_paused {
            wait_for_second_takeover(phase, hit).await?;
        }
    }
    if is_paused && rehearsal.incarnations().contains(held) {
        rehearsal.signal_one(held.clone(), Signal::SIGCONT).await?;
    }
    Ok(match has_taken_over {
        false if has_lease => Some(Shortfall::NoTakeover(timeout)),
        false if test.fault == FaultKind::Redelivered => Some(Shortfall::NoLease),
        _ => None,
    })
}

/// Gives the other instances one more delivery if they have left the message in its queue. The
/// first comes so early that a lease in a database still protects the suspended process.
async fn wait_for_second_takeover(phase: &FaultPhase<'_>, hit: &Hit) -> Result<(), RehearsalError> {
    let deployment = phase.deployment;
    let held = &hit.incarnation;
    let pending = deployment.pending().await?;
    if !pending
        .iter()
        .any(|reason| matches!(reason, Reason::Queue { .. }))
        || deployment.rehearsal().has_lock_waits().await?
    {
        return Ok(());
    }
    let since = deployment.now();
    let limit = deployment.manifest().limits.idle;
    deployment.rehearsal().timekeeper().abandon(hit.call);
    let has_received = || deployment.activity(|activity| activity.has_other_received(held, since));
    if deployment.wait_until(limit, has_received).await {
        wait_until(limit, || are_others_done(phase, held, since)).await;
    }
    Ok(())
}

fn has_taken_over(phase: &FaultPhase<'_>, held: &Incarnation, since: Moment) -> bool {
    phase
        .deployment
        .activity(|activity| activity.has_taken_over(held, since))
}

fn are_others_done(phase: &FaultPhase<'_>, held: &Incarnation, since: Moment) -> bool {
    let pause = phase.pace.job_pause();
    phase
        .deployment
        .activity(|activity| activity.are_others_done(held, since, pause))
        && !is_rival_computing(phase)
}

/// Asks the held process for its partitions. A careful client gives them up only after its job, so
/// it is no shortfall if no other instance takes over during the hold.
async fn rebalance(
    phase: &FaultPhase<'_>,
    test: &TestCase,
    hit: &Hit,
) -> Result<Option<Shortfall>, RehearsalError> {
    let rehearsal = phase.deployment.rehearsal();
    phase.submit(2, test.messages).await?;
    if !rehearsal.rebalance(&hit.incarnation) {
        return Ok(Some(Shortfall::NoGroup));
    }
    // One heartbeat tells the held process, and another its peer. A longer hold could end a session.
    if skip_to_takeover(phase, hit, hit.at, KAFKA_PERIOD).await {
        wait_until(rehearsal.manifest().limits.idle, || {
            are_others_done(phase, &hit.incarnation, hit.at)
        })
        .await;
    }
    Ok(None)
}

/// Skips up to `limit` although `hit` is held. Returns whether another instance has worked after `since`.
async fn skip_to_takeover(
    phase: &FaultPhase<'_>,
    hit: &Hit,
    since: Moment,
    limit: Duration,
) -> bool {
    phase.deployment.rehearsal().timekeeper().abandon(hit.call);
    phase
        .deployment
        .wait_until(limit, || has_taken_over(phase, &hit.incarnation, since))
        .await
}
