//! Follows a message that kills its worker at every attempt, until the system ends that or clearly never will.

use std::time::Duration;

use rehearsal_core::evidence::Reason;
use rehearsal_core::ids::{FaultId, RoleName};
use rehearsal_engine::rehearsal::{Passed, RehearsalError, Stride};
use rehearsal_manifest::protocol::ReceiveMode;
use rehearsal_manifest::{Dependency, Manifest};
use rehearsal_verdict::recording::test::{EndlessLoop, Injected};
use rehearsal_verdict::timing::finish::TICK;
use rehearsal_verdict::timing::horizon::{LATE, horizon};

use super::{FaultPhase, Triggered};
use crate::system::clock::sleep;
use crate::system::deployment::message;

/// This is above the default limits of Sidekiq, River and Oban.
const MAX_ATTEMPTS: usize = 30;
/// If this many attempts in a row find the same durable state, nothing counts them.
const EQUAL_ATTEMPTS: usize = 3;
/// The time to skip before the first look at a message that has not come back. It outlasts the usual lease.
const FIRST_SKIP: Duration = Duration::from_secs(40);

/// Lets each attempt kill its worker, beginning with the one that is held at `triggered`. If the loop has no end,
/// ends the fault, so that the work of the other messages can be judged.
pub(super) async fn follow_loop(
    phase: &FaultPhase<'_>,
    triggered: &Triggered<'_>,
    injected: &mut Injected,
) -> Result<(), RehearsalError> {
    let deployment = phase.deployment;
    let rehearsal = deployment.rehearsal();
    let role = &triggered.hit.incarnation.role;
    let queues = queues_of(deployment.manifest(), role);
    let any_queue = |has: fn(&Dependency, &str) -> bool| {
        queues
            .iter()
            .any(|(dependency, queue)| has(dependency, queue))
    };
    let has_limit =
        any_queue(|dependency, queue| dependency.config.redrive_policy(queue).is_some());
    // A count that only the queue has can end the loop if the queue has a limit, or if the worker reads it.
    let shows_counts = !any_queue(|dependency, queue| dependency.config.counts_deliveries(queue))
        || !has_limit && !rehearsal.has_shown_delivery_count();
    // A library often counts the attempt when it takes a job back, which the harness must then leave to it.
    let recovers_itself = any_queue(|dependency, _| {
        let mode = dependency.protocol.receive_mode();
        mode.is_some_and(ReceiveMode::is_recovered_by_system)
    });
    if recovers_itself && !deployment.waits_in_real_time() {
        rehearsal.queues().keep_leases();
    }
    let mut outlines = Vec::new();
    let mut attempts = 0;
    loop {
        attempts = rehearsal.hits(triggered.fault).len().max(attempts);
        if shows_counts || injected.state_at_error.is_none() {
            // The held job may have locked a table.
            let state = deployment.state().await.ok();
            outlines.extend(state.iter().map(|state| phase.workload.outline(state)));
            injected.state_at_error = injected.state_at_error.take().or(state);
        }
        let latest = outlines.last_chunk::<EQUAL_ATTEMPTS>();
        let is_uncounted =
            latest.is_some_and(|[first, rest @ ..]| rest.iter().all(|outline| outline == first));
        let is_over = is_uncounted || attempts >= MAX_ATTEMPTS;
        if is_over {
            rehearsal.disarm(triggered.fault);
            let evidence = if is_uncounted {
                EndlessLoop::Uncounted
            } else {
                EndlessLoop::Unlimited
            };
            injected.endless_loop = (!has_limit).then_some(evidence);
        }
        tokio::select! {
            () = rehearsal.wait_until_held(role) => rehearsal.release(role),
            () = sleep(deployment.manifest().limits.observe) => {}
        }
        deployment.disturb();
        if is_over {
            return Ok(());
        }
        if !await_attempt(phase, triggered.fault, attempts).await? {
            // Some libraries take a job back only by chance, and some deployments have nothing that does.
            let victim = message(phase.workload.load.victim.unwrap_or(1));
            let is_visible = has_work(&deployment.pending().await?)
                && rehearsal.queues().end_kept_lease(&victim).await;
            deployment.disturb();
            if !is_visible || !await_attempt(phase, triggered.fault, attempts).await? {
                return Ok(());
            }
        }
    }
}

fn queues_of<'m>(manifest: &'m Manifest, role: &RoleName) -> Vec<(&'m Dependency, &'m str)> {
    let queues = manifest.processes[role].consumes.iter();
    queues
        .map(|(dependency, queue)| (&manifest.dependencies[dependency], queue.as_str()))
        .collect()
}

fn has_work(pending: &[Reason]) -> bool {
    let mut reasons = pending.iter();
    reasons.any(|reason| matches!(reason, Reason::Queue { .. } | Reason::Stored { .. }))
}

/// Returns whether `fault` is triggered more than `attempts` times before the system has finished.
async fn await_attempt(
    phase: &FaultPhase<'_>,
    fault: FaultId,
    attempts: usize,
) -> Result<bool, RehearsalError> {
    let deployment = phase.deployment;
    let is_attempted = || deployment.rehearsal().hits(fault).len() > attempts;
    let attempted = async {
        while !is_attempted() {
            sleep(TICK / 4).await;
        }
    };
    let finished = async {
        let mut length = FIRST_SKIP;
        let began = deployment.now();
        loop {
            let mut is_pending = false;
            let is_quiet = async |pending: &[Reason], quiet| {
                is_pending = has_work(pending);
                Ok(quiet > phase.pace.message_pause())
            };
            is_pending |= deployment.watch(is_quiet).await?.is_some();
            // Without pending work, only a timer in a process or a sweeper can bring the message back.
            let limit = match is_pending {
                true => horizon(deployment.manifest()).mul_f64(1.1),
                false if deployment.has_set_aside().await? => Duration::ZERO,
                false => LATE,
            };
            let remaining = limit.saturating_sub(deployment.now() - began);
            if remaining.is_zero() || !skip(phase, length.min(remaining)).await {
                return Ok::<_, RehearsalError>(());
            }
            length *= 4;
        }
    };
    tokio::select! {
        () = attempted => {}
        finished = finished => finished?,
    }
    Ok(is_attempted())
}

/// Returns whether `length` could be skipped.
async fn skip(phase: &FaultPhase<'_>, length: Duration) -> bool {
    // A dead process renews no lease, so a leap changes nothing.
    let Some(mut wait) = phase
        .deployment
        .begin_skip(length, phase.pace, Stride::Fast)
    else {
        return false;
    };
    loop {
        match wait.next().await {
            Passed::Activity => {}
            passed => return passed == Passed::End,
        }
    }
}
