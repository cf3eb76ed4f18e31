//! The course that all tests share: arm the faults, submit the workload, and complete each fault at its hit.

use std::cell::Cell;
use std::time::Duration;

use rehearsal_core::evidence::Hit;
use rehearsal_core::ids::FaultId;
use rehearsal_engine::fault::Point;
use rehearsal_engine::rehearsal::RehearsalError;
use rehearsal_run::Slot;
use rehearsal_verdict::behavior::workload::Workload;
use rehearsal_verdict::model::point::{Phase, TestCase};
use rehearsal_verdict::recording::test::{Injected, Rejection};
use rehearsal_verdict::timing::finish::{Pace, TICK};
use rehearsal_verdict::timing::horizon::horizon;

use super::{Completed, Order, Triggered, engine_fault, injector};
use crate::system::clock::sleep;
use crate::system::deployment::Deployment;

/// The ID of the first fault that is armed.
const FIRST_FAULT: FaultId = FaultId(1);

/// What the earlier attempts at a test have shown about the way to its fault.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Persistence {
    /// The number of attempts whose fault fell short. Each doubles the real time that a slow downtime gets.
    pub(crate) shortfalls: u32,
    /// Whether the held process has timed out in a race.
    pub(crate) shortens_hold: bool,
}

/// Runs the part of a test that precedes its recovery.
pub(crate) struct FaultPhase<'a> {
    pub(crate) deployment: &'a Deployment,
    pub(crate) slot: &'a Slot,
    pub(crate) workload: &'a Workload,
    pub(crate) pace: Pace,
    pub(crate) has_late_work: bool,
    /// Whether the control runs have found the system asleep.
    pub(crate) sleeps_when_idle: bool,
    /// See [`rehearsal_verdict::model::routine::Routine::poll_interval`].
    pub(crate) poll_interval: Duration,
    /// See [`rehearsal_verdict::judge::advice::batch_digest`].
    pub(crate) batch_digest: Option<usize>,
    pub(crate) persistence: Persistence,
    /// See [`rehearsal_verdict::judge::advice::pause_in_job`].
    pub(crate) pause_in_job: Duration,
    /// Set if the second message of a race was submitted before the hold: how long after the first.
    pub(crate) rival_lag: Cell<Option<Duration>>,
}

impl FaultPhase<'_> {
    /// Submits `messages` messages at once, and injects the faults of `test`, if there is one.
    pub(crate) async fn run(
        &self,
        test: Option<&TestCase>,
        messages: u32,
    ) -> Result<Injected, RehearsalError> {
        match test {
            Some(test) => injector(test.fault).run(self, test).await,
            None => self.submit_all(messages).await,
        }
    }

    /// Submits the workload with no fault armed.
    pub(super) async fn submit_all(&self, messages: u32) -> Result<Injected, RehearsalError> {
        Ok(Injected {
            rejection: self.submit(1, messages).await?,
            ..Injected::default()
        })
    }

    /// Arms the engine's fault for each part of `test`.
    pub(super) fn arm(&self, test: &TestCase) -> Vec<FaultId> {
        let rehearsal = self.deployment.rehearsal();
        let routine = self.deployment.routine();
        let point = test.site.crash_point();
        // `prepare` has already armed such a fault, before the deployment started.
        let at_startup = point.filter(|point| point.phase == Phase::Startup);
        let mut faults = Vec::from_iter(at_startup.map(|_| FIRST_FAULT));
        for part in test.parts().skip(faults.len()) {
            let after = faults.last().copied();
            let mut fault = engine_fault(part, rehearsal.manifest(), &routine, after);
            if let Some(Point::Exact { retries_share, .. }) =
                fault.as_mut().map(|fault| &mut fault.scope.point)
            {
                *retries_share = self.batch_digest;
            }
            faults.extend(fault.map(|fault| rehearsal.arm(fault)));
        }
        faults
    }

    /// Submits the workload, and completes each of the armed `faults`. `other_hold` is left to the first.
    pub(super) async fn carry_out(
        &self,
        test: &TestCase,
        faults: Vec<FaultId>,
        other_hold: Option<FaultId>,
    ) -> Result<Injected, RehearsalError> {
        let messages = test.messages;
        let order = injector(test.fault).order(test, self.deployment.manifest());
        let point = test.site.crash_point();
        let mut injected = Injected {
            faults,
            ..Injected::default()
        };
        let completion = self.complete_faults(test, other_hold, &mut injected);
        (injected.rejection, injected.shortfall) = match order {
            Order::BeforeCompletion => (self.submit(1, messages).await?, completion.await?),
            _ if point.is_some_and(|point| point.phase != Phase::Work) => {
                let shortfall = completion.await?;
                (self.submit(1, messages).await?, shortfall)
            }
            Order::Together => tokio::try_join!(self.submit(1, messages), completion)?,
            Order::FirstAlone => tokio::try_join!(self.submit(1, 1), completion)?,
        };
        let hits = self.deployment.rehearsal().hits(injected.faults[0]);
        if order == Order::FirstAlone && hits.is_empty() && self.rival_lag.get().is_none() {
            // The state is still compared with that of all messages.
            self.submit(2, messages).await?;
        }
        Ok(injected)
    }

    /// Like [`Self::carry_out`], but the jobs wait in their queue until all are submitted, so that a batch can form.
    ///
    /// They wait for only a moment, and a submit command can be slower. So `arm` is called only just before the
    /// victim or the last message. An earlier job could otherwise be held until its call times out.
    pub(super) async fn with_backlog(
        &self,
        test: &TestCase,
        arm: impl FnOnce() -> (Vec<FaultId>, Option<FaultId>),
    ) -> Result<Injected, RehearsalError> {
        let first_armed = test.load().victim.unwrap_or(test.messages);
        self.deployment.withhold_deliveries();
        let early = self.submit(1, first_armed - 1).await?;
        let (faults, other_hold) = arm();
        let mut injected = Injected {
            faults,
            ..Injected::default()
        };
        let submit_rest = async {
            let rejection = self.submit(first_armed, test.messages).await;
            self.deployment.release_deliveries();
            rejection
        };
        let completion = self.complete_faults(test, other_hold, &mut injected);
        let (late, shortfall) = tokio::try_join!(submit_rest, completion)?;
        Ok(Injected {
            rejection: early.or(late),
            shortfall,
            ..injected
        })
    }

    /// Waits for each armed fault of `test` in turn, and completes it.
    async fn complete_faults(
        &self,
        test: &TestCase,
        other_hold: Option<FaultId>,
        injected: &mut Injected,
    ) -> Completed {
        let first = injected.faults[0];
        let mut shortfall = injector(test.fault).approach(self, test, first).await?;
        let parts = test.parts().zip(injected.faults.clone());
        for (part, fault) in parts.filter(|(_, fault)| Some(*fault) != other_hold) {
            let Some(hit) = self.wait_for_hit(fault).await? else {
                continue;
            };
            let triggered = Triggered {
                part,
                fault,
                hit,
                other_hold,
            };
            let completion = injector(part.fault).complete(self, &triggered, injected);
            shortfall = shortfall.or(completion.await?);
            self.deployment.disturb();
        }
        Ok(shortfall)
    }

    pub(super) async fn submit(
        &self,
        first: u32,
        last: u32,
    ) -> Result<Option<Rejection>, RehearsalError> {
        let mut rejection = None;
        for number in first..=last {
            rejection = rejection.or(self.deployment.submit(number).await?);
        }
        Ok(rejection)
    }

    /// Waits until `fault` is triggered. Gives up once the system has finished its work.
    async fn wait_for_hit(&self, fault: FaultId) -> Result<Option<Hit>, RehearsalError> {
        let hit = || self.deployment.rehearsal().hits(fault).into_iter().next();
        let observe = self.deployment.manifest().limits.observe + self.pace.job_pause();
        let finished = self.deployment.watch(async |pending, quiet| {
            // A submit command can load for a long time before it makes its first call.
            if self.deployment.is_submitting() {
                return Ok(false);
            }
            if quiet > self.pace.job_pause() && self.deployment.waits_in_real_time() {
                self.slot.release();
            }
            Ok((pending.is_empty() || self.has_late_work) && quiet > observe)
        });
        let finished = async {
            finished.await?;
            if self.has_late_work {
                self.deployment
                    .skip_until(horizon(self.deployment.manifest()), self.pace, || false)
                    .await;
            }
            Ok::<_, RehearsalError>(())
        };
        let triggered = async {
            // A held call waits for this loop, so it polls faster than the others.
            while hit().is_none() {
                sleep(TICK / 4).await;
            }
        };
        tokio::select! {
            () = triggered => {}
            finished = finished => finished?,
        }
        Ok(hit())
    }
}
