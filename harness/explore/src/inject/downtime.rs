//! Keeps a dependency or a process down for minutes.

use std::time::Duration;

use async_trait::async_trait;
use nix::sys::signal::Signal;
use rehearsal_core::ids::{DependencyName, FaultId};
use rehearsal_engine::fault::{CallFilter, Effect, Fault, MessageFilter, Point, Times};
use rehearsal_engine::rehearsal::RehearsalError;
use rehearsal_manifest::protocol::Protocol;
use rehearsal_verdict::judge::retry::MAX_ATTEMPTS;
use rehearsal_verdict::model::point::TestCase;
use rehearsal_verdict::recording::shortfall::Shortfall;
use rehearsal_verdict::recording::test::Injected;
use rehearsal_verdict::timing::horizon::DOWNTIME;

use super::{Completed, FaultPhase, Injector, Triggered};
use crate::system::clock::{now, wait_until};

/// A short wait cannot be interrupted, so a downtime consists of many.
const DOWNTIME_SLICE: Duration = Duration::from_secs(2);

pub(super) struct Outage;

#[async_trait(?Send)]
impl Injector for Outage {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::Hold(None))
    }

    async fn run(
        &self,
        phase: &FaultPhase<'_>,
        test: &TestCase,
    ) -> Result<Injected, RehearsalError> {
        if test.site.crash_point().is_some() {
            return phase.with_backlog(test, || (phase.arm(test), None)).await;
        }
        let shortfall = outage(phase, test.site.dependency(), None, &mut None).await?;
        Ok(Injected {
            shortfall,
            ..phase.submit_all(test.messages).await?
        })
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        triggered: &Triggered<'_>,
        injected: &mut Injected,
    ) -> Completed {
        let deployment = phase.deployment;
        // The outage is meant to hit jobs, and not the last submission.
        wait_until(deployment.manifest().limits.observe, || {
            !deployment.is_submitting()
        })
        .await;
        let dependency = triggered.part.site.dependency();
        outage(
            phase,
            dependency,
            Some(triggered.fault),
            &mut injected.outlasted,
        )
        .await
    }
}

pub(super) struct LongKill;

#[async_trait(?Send)]
impl Injector for LongKill {
    fn effect(&self, _part: &TestCase, _protocol: &dyn Protocol) -> Option<Effect> {
        Some(Effect::Signal(Signal::SIGKILL))
    }

    async fn run(
        &self,
        phase: &FaultPhase<'_>,
        test: &TestCase,
    ) -> Result<Injected, RehearsalError> {
        let rehearsal = phase.deployment.rehearsal();
        rehearsal.suspend_restarts(true);
        let injected = phase.carry_out(test, phase.arm(test), None).await;
        rehearsal.suspend_restarts(false);
        injected
    }

    async fn complete(
        &self,
        phase: &FaultPhase<'_>,
        _triggered: &Triggered<'_>,
        _injected: &mut Injected,
    ) -> Completed {
        let shortfall = pass_downtime(phase, DOWNTIME, async |_| {}).await;
        phase.deployment.rehearsal().suspend_restarts(false);
        Ok(shortfall)
    }
}

/// Lets `dependency` refuse connections for a while. That fails the call which `hold` has stopped.
/// Sets `outlasted` if a message is set aside. Returns the shortfall if the outage was shorter than planned.
async fn outage(
    phase: &FaultPhase<'_>,
    dependency: &DependencyName,
    hold: Option<FaultId>,
    outlasted: &mut Option<Duration>,
) -> Result<Option<Shortfall>, RehearsalError> {
    let rehearsal = phase.deployment.rehearsal();
    // An orchestrator backs off from a process that keeps exiting, and does not give up on it.
    rehearsal.suspend_restarts(true);
    // A refusal alone would leave the open connections as they are.
    for effect in [Effect::Refuse, Effect::Reset] {
        let point = Point::Dependency(CallFilter::to(dependency.clone()));
        let fault = Fault::new(effect, point, MessageFilter::Any, Times::Every);
        rehearsal
            .inject(Fault {
                optional: true,
                ..fault
            })
            .await;
    }
    if let Some(hold) = hold {
        rehearsal.disarm(hold);
    }
    let look = async |elapsed| {
        if outlasted.is_none() && phase.deployment.has_set_aside().await.unwrap_or(false) {
            *outlasted = Some(elapsed);
        }
    };
    let shortfall = pass_downtime(phase, rehearsal.manifest().limits.outage, look).await;
    rehearsal.end_outages(dependency).await;
    rehearsal.suspend_restarts(false);
    phase.deployment.disturb();
    phase.deployment.wait_for_servers().await?;
    Ok(shortfall)
}

/// Lets `downtime` pass, and calls `look` with the time so far after each slice. Returns the shortfall if not all of it could be skipped.
///
/// A long wait would take growing steps, because it cannot see a refused connection. A client would then
/// make too few attempts to reach its limit (`stops-after-outage`).
async fn pass_downtime(
    phase: &FaultPhase<'_>,
    downtime: Duration,
    mut look: impl AsyncFnMut(Duration),
) -> Option<Shortfall> {
    let deployment = phase.deployment;
    let limits = &deployment.manifest().limits;
    let began = deployment.now();
    let really_began = now();
    while deployment.now() - began < downtime {
        let waited = now() - really_began;
        let length = deployment.now() - began;
        if deployment.waits_in_real_time() && waited > limits.observe {
            return Some(Shortfall::NoClock(length));
        }
        let share = length.div_duration_f64(downtime);
        if is_too_slow(waited, share, limits.idle, phase.persistence.shortfalls) {
            return Some(Shortfall::CutShort(length));
        }
        deployment.pass(DOWNTIME_SLICE).await;
        look(deployment.now() - began).await;
    }
    None
}

/// Returns whether to give up a downtime, a `share` of which has passed in the real time `waited`.
///
/// A downtime goes on while it can still end in the time of the last attempt, which would only start it again.
/// librdkafka needs that, because the clock stops at each of the 20 connections that it tries in a second.
fn is_too_slow(waited: Duration, share: f64, idle: Duration, shortfalls: u32) -> bool {
    let limit = |shortfalls| idle * 2u32.pow(shortfalls);
    waited > limit(shortfalls) && waited > limit(MAX_ATTEMPTS - 1).mul_f64(share)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_downtime_goes_on_only_if_a_repeat_could_end_it() {
        let is_given_up = |seconds, share, shortfalls| {
            let [waited, idle] = [seconds, 20].map(Duration::from_secs);
            is_too_slow(waited, share, idle, shortfalls)
        };
        assert!(!is_given_up(19, 0.0, 0));
        assert!(!is_given_up(21, 0.5, 0));
        assert!(is_given_up(21, 0.1, 0));
        assert!(!is_given_up(21, 0.1, 1));
        assert!(is_given_up(81, 0.99, 0));
    }
}
