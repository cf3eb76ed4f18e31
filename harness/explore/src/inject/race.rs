//! Changes the order of two actors.

use std::cell::Cell;
use std::time::Duration;

use async_trait::async_trait;
use rehearsal_core::evidence::{Hit, Moment, Reason};
use rehearsal_core::ids::FaultId;
use rehearsal_engine::fault::Effect;
use rehearsal_engine::rehearsal::{DeliveryOrder, Partitioning, Plan, RehearsalError};
use rehearsal_manifest::protocol::Protocol;
use rehearsal_manifest::{Manifest, Submit};
use rehearsal_verdict::FaultKind;
use rehearsal_verdict::model::point::TestCase;
use rehearsal_verdict::recording::shortfall::Shortfall;
use rehearsal_verdict::recording::test::{Injected, Rejection};
use rehearsal_verdict::timing::activity::Others;
use rehearsal_verdict::timing::finish::is_only_delayed;

use super::hold::{
    add_instance, awaits_poll, is_rival_computing, rival_pause, short_pause, skip_toward_poll, tick,
};
use super::{Completed, FaultPhase, Injector, Order, Triggered};
use crate::system::clock::sleep;
use crate::system::deployment::message;

/// How long the first instance waits before a write at startup, so that the other one overtakes it.
const STARTUP_HOLD: Duration = Duration::from_secs(3);

pub(super) struct Race;

#[async_trait(?Send)]
impl Injector for Race {
    fn effect(&self, part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        // Nothing could release a hold, because a test gets its deployment only once that is ready.
        Some(if part.races_at_startup() {
            Effect::Delay(STARTUP_HOLD)
        } else {
            Effect::Hold(None)
        })
    }

    fn prepare(&self, test: &TestCase, manifest: &Manifest, plan: &mut Plan) {
        // The client must not give up on a request because the harness holds it.
        plan.set_client_timeout(manifest.limits.step.max(3 * manifest.limits.idle));
        let point = test.site.crash_point();
        let held = point.and_then(|point| manifest.processes.get_key_value(&point.process));
        let Some((role, process)) = held else {
            return;
        };
        // A server runs requests in parallel by itself. A periodic task meets itself in the race of
        // two equal messages, so a race against another action shows only that conflict.
        let needs_twin = !process.consumes.is_empty()
            || test.races_at_startup()
            || test.races_its_twin
            || !process.listens && test.against.is_none();
        if test.in_one_process {
            plan.set_instances(role.clone(), 1);
        } else if needs_twin && !process.is_singleton {
            add_instance(test, manifest, plan);
            if !test.races_at_startup() {
                plan.set_delivery_order(DeliveryOrder::Spread);
                plan.set_partitioning(Partitioning::Apart);
            }
        }
    }

    async fn run(
        &self,
        phase: &FaultPhase<'_>,
        test: &TestCase,
    ) -> Result<Injected, RehearsalError> {
        let faults = phase.arm(test);
        if test.races_at_startup() {
            let is_released =
                async |pending: &[Reason], _| Ok(!pending.iter().any(Reason::is_caused_by_fault));
            phase.deployment.watch(is_released).await?;
            let submitted = phase.submit_all(test.messages).await?;
            return Ok(Injected {
                faults,
                ..submitted
            });
        }
        // The first hold of a race completes the second one too.
        let second_hold = test
            .then
            .as_ref()
            .filter(|then| then.fault == FaultKind::Race);
        let second_hold = second_hold.and(faults.last().copied());
        phase.carry_out(test, faults, second_hold).await
    }

    fn order(&self, _test: &TestCase, _manifest: &Manifest) -> Order {
        Order::FirstAlone
    }

    async fn approach(&self, phase: &FaultPhase<'_>, test: &TestCase, fault: FaultId) -> Completed {
        let rejection = submit_delayed_rival(phase, test, fault).await?;
        Ok(rejection.map(|rejection| Shortfall::RejectedRival(rejection.reason)))
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        let Triggered {
            part,
            fault,
            hit,
            other_hold,
        } = triggered;
        phase.deployment.release_deliveries();
        let (shortfall, has_timed_out) = race(phase, part, *fault, *other_hold, hit).await?;
        injected.has_timed_out = has_timed_out;
        Ok(shortfall)
    }
}

pub(super) struct Reordered;

#[async_trait(?Send)]
impl Injector for Reordered {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        None
    }

    async fn run(
        &self,
        phase: &FaultPhase<'_>,
        _test: &TestCase,
    ) -> Result<Injected, RehearsalError> {
        Ok(Injected {
            rejection: submit_newer_first(phase).await?,
            ..Injected::default()
        })
    }
}

/// Submits the second message of a race as soon as the first waits for its delay, or sleeps in its job. If it came only
/// during the hold, its job would be due long after that (`java-delayed-task`).
async fn submit_delayed_rival(
    phase: &FaultPhase<'_>,
    test: &TestCase,
    hold: FaultId,
) -> Result<Option<Rejection>, RehearsalError> {
    // Another action is meant to come in the middle of the job, as a cancellation does.
    let has_equal_rival =
        test.fault == FaultKind::Race && test.against.is_none() && test.messages > 1;
    if !phase.has_late_work || !has_equal_rival {
        return Ok(None);
    }
    let deployment = phase.deployment;
    let is_held = || !deployment.rehearsal().hits(hold).is_empty();
    let is_silent = || {
        let quiet = deployment.activity(|activity| activity.now - activity.latest());
        !deployment.is_submitting() && quiet > phase.pace.job_pause()
    };
    deployment
        .wait_until(deployment.manifest().limits.idle, || {
            is_held() || is_silent()
        })
        .await;
    let first_enqueued = deployment.activity(|activity| activity.latest());
    let is_waiting = |reason: &Reason| {
        is_only_delayed(reason) || matches!(reason, Reason::Queue { in_flight: 1.., .. })
    };
    if !deployment.pending().await?.iter().any(is_waiting) || is_held() {
        return Ok(None);
    }
    let rejection = deployment.submit(2).await?;
    phase.rival_lag.set(Some(deployment.now() - first_enqueued));
    Ok(rejection)
}

async fn submit_newer_first(phase: &FaultPhase<'_>) -> Result<Option<Rejection>, RehearsalError> {
    let rejection = phase.deployment.submit(2).await?;
    // A worker may put the newer message back until the older one has come, so it can stay pending.
    let has_run = async |pending: &[Reason], quiet| {
        let is_waiting = |reason: &Reason| matches!(reason, Reason::Queue { visible: 1.., .. });
        Ok(quiet >= phase.pace.message_pause() && !pending.iter().any(is_waiting))
    };
    phase.deployment.watch(has_run).await?;
    Ok(rejection.or(phase.deployment.submit(1).await?))
}

/// Lets the other jobs of the first message and then the second message run while a call is
/// held, and releases that call. If `second_hold` stops another actor, that one goes on last.
///
/// Returns the reason if no other actor ran to its end, and whether a held caller timed out.
async fn race(
    phase: &FaultPhase<'_>,
    test: &TestCase,
    fault: FaultId,
    second_hold: Option<FaultId>,
    hit: &Hit,
) -> Result<(Option<Shortfall>, bool), RehearsalError> {
    let deployment = phase.deployment;
    let rehearsal = phase.deployment.rehearsal();
    let limits = &deployment.manifest().limits;
    rehearsal.set_held(Some(hit.incarnation.clone()));
    if phase.has_late_work {
        // The timer of a second instance fires a moment later, because it has started later.
        sleep(
            limits
                .observe
                .max(phase.rival_lag.get().unwrap_or_default()),
        )
        .await;
    }
    let second_hit = || rehearsal.hits(second_hold?).into_iter().next();
    let is_stopped = |others| others == Others::Blocked || second_hit().is_some();
    let is_done = |others| others == Others::Silent || is_stopped(others);
    // A crash closes the connection too.
    let has_timed_out = |hit: &Hit| {
        !deployment.activity(|activity| activity.is_open(hit.call))
            && rehearsal.incarnations().contains(&hit.incarnation)
    };
    // First, let the other jobs of the first message run. In a short hold, they run beside the second.
    if !phase.persistence.shortens_hold {
        wait_for_others(phase, hit, hit.at, limits.idle, is_done).await?;
    }
    // Then `second` and `release` run together, because the second submission may get its reply
    // only after the held call is released.
    let is_submitted = Cell::new(false);
    let second = async {
        let rejection = if test.races_its_repeat() {
            deployment.repeat().await
        } else if phase.rival_lag.get().is_some() || test.races_its_job {
            Ok(None)
        } else {
            deployment.submit(2).await
        };
        is_submitted.set(true);
        rejection
    };
    // A server with one thread cannot answer while it is held. A command can load for longer.
    let patience = match rehearsal.observer().submit_of(&message(test.messages)) {
        submit @ (Submit::Request(_) | Submit::Sample(_))
            if submit.role() == Some(&hit.incarnation.role) =>
        {
            short_pause(phase).unwrap_or(limits.observe)
        }
        _ => limits.idle,
    };
    let release = async {
        let has_ended = |others| is_submitted.get() || is_stopped(others);
        let mut others = wait_for_others(phase, hit, deployment.now(), patience, has_ended).await?;
        if others != Others::Blocked {
            others = wait_for_others(phase, hit, deployment.now(), limits.idle, is_done).await?;
        }
        let shortfall = if !is_done(others) && is_rival_computing(phase) {
            Some(Shortfall::BusyRival)
        } else {
            missing_rival(phase, test, hit).await?
        };
        let mut is_late = has_timed_out(hit);
        rehearsal.disarm(fault);
        if let Some(hit) = second_hit() {
            rehearsal.set_held(Some(hit.incarnation.clone()));
            wait_for_others(phase, &hit, phase.deployment.now(), limits.idle, |others| {
                others != Others::Working
            })
            .await?;
            is_late |= has_timed_out(&hit);
        }
        if let Some(fault) = second_hold {
            rehearsal.disarm(fault);
        }
        rehearsal.set_held(None);
        Ok((shortfall, is_late))
    };
    let (rejection, (shortfall, has_timed_out)) = tokio::try_join!(second, release)?;
    Ok((
        rejection
            .map(|rejection| Shortfall::RejectedRival(rejection.reason))
            .or(shortfall),
        has_timed_out,
    ))
}

/// Returns the shortfall of a race whose other actor could have run while `hit` was held, but has not.
async fn missing_rival(
    phase: &FaultPhase<'_>,
    test: &TestCase,
    hit: &Hit,
) -> Result<Option<Shortfall>, RehearsalError> {
    // A process that runs one job at a time has no such race, and neither has one partition.
    let may_be_serial = test.in_one_process
        || phase
            .deployment
            .rehearsal()
            .has_ordered_messages(&hit.incarnation);
    if may_be_serial || has_met_rival(phase, test, hit).await? {
        return Ok(None);
    }
    Ok(Some(if phase.deployment.has_due_job().await? {
        Shortfall::WaitingRival
    } else {
        Shortfall::NoRival
    }))
}

/// Returns whether the other actor of a race has run, or has tried to, while `hit` was held.
async fn has_met_rival(
    phase: &FaultPhase<'_>,
    test: &TestCase,
    hit: &Hit,
) -> Result<bool, RehearsalError> {
    let deployment = phase.deployment;
    // The lock also keeps out a worker that waits for it in its poll.
    if deployment.rehearsal().has_lock_waits().await? {
        return Ok(true);
    }
    // A submit command is not among the processes.
    let process = deployment.manifest().processes.get(&hit.incarnation.role);
    // The request that has enqueued the second job must not pass for that job.
    if test.against.is_none() && process.is_some_and(|process| !process.is_singleton) {
        let held = &hit.incarnation;
        let is_alone = deployment.activity(|activity| activity.has_only_job(held, hit.at));
        if is_alone && deployment.has_due_job().await?
            || deployment.activity(|activity| activity.has_only_prefetched(held, hit.at))
        {
            return Ok(false);
        }
    }
    Ok(deployment.activity(|activity| activity.has_other_actor_run(hit.call, hit.at)))
}

/// Waits up to `timeout` until `is_done` accepts what the other actors have done after `since`.
async fn wait_for_others(
    phase: &FaultPhase<'_>,
    hit: &Hit,
    since: Moment,
    timeout: Duration,
    is_done: impl Fn(Others) -> bool,
) -> Result<Others, RehearsalError> {
    let mut deadline = phase.deployment.now() + timeout;
    let pause = rival_pause(phase);
    loop {
        // The question costs the database a scan of its lock table.
        let has_lock_wait = phase
            .deployment
            .activity(|activity| activity.has_open_statement(hit.call))
            && phase.deployment.rehearsal().has_lock_waits().await?;
        let others = phase.deployment.activity(|activity| {
            activity.others(&hit.incarnation, hit.call, since, pause, has_lock_wait)
        });
        let others = match others {
            Others::Silent if is_rival_computing(phase) => Others::Working,
            Others::Silent if awaits_poll(phase, since).await? => {
                skip_toward_poll(phase, hit).await;
                // The wait for a poll has its own limit, and the job needs its time afterwards.
                deadline = phase.deployment.now() + timeout;
                Others::Working
            }
            others => others,
        };
        if is_done(others) || phase.deployment.now() >= deadline {
            return Ok(others);
        }
        tick(phase, hit).await;
    }
}
