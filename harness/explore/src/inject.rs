//! Submits the workload of a test and injects its faults.
//!
//! The engine injects a fault that affects a single call. A longer fault holds the call, and this
//! module then acts while the process waits.

use std::time::Instant;

use nix::sys::signal::Signal;
use rehearsal_core::ids::{FaultId, Incarnation};
use rehearsal_engine::fault::{Effect, Fault, MessageFilter, Point, Times, shutdown_hold};
use rehearsal_engine::rehearsal::{ExpectedExit, Hit, Plan, Reason, RehearsalError};
use rehearsal_manifest::{Manifest, Submit};
use rehearsal_run::Slot;

use crate::activity::BLOCKED;
use crate::classify::Rejection;
use crate::clock::{now, sleep, wait_until};
use crate::deployment::Deployment;
use crate::fault_kind::FaultKind;
use crate::finish::{MIN_PAUSE, Pace, TICK};
use crate::point::{Phase, Site, TestCase};
use crate::routine::Routine;

/// The ID of the first fault that is armed.
const FIRST_FAULT: FaultId = FaultId(1);

/// Runs the part of a test that precedes its recovery.
pub(crate) struct FaultPhase<'a> {
    pub(crate) deployment: &'a Deployment,
    pub(crate) slot: &'a Slot,
    pub(crate) pace: Pace,
}

/// What happened while the faults were injected.
#[derive(Default)]
pub(crate) struct Injected {
    /// The engine's faults, one for each part of the test that is injected at a call.
    pub(crate) faults: Vec<FaultId>,
    pub(crate) rejection: Option<Rejection>,
    /// The reason why the fault could not have its full effect.
    pub(crate) shortfall: Option<String>,
    /// Facts about the faults that limit what a pass means.
    pub(crate) notes: Vec<String>,
}

/// Adds to `plan` what a test needs before its deployment starts.
pub(crate) fn prepare(test: &TestCase, manifest: &Manifest, plan: &mut Plan) {
    if test.fault == FaultKind::Restart {
        let prepared = plan.prepare_restart(manifest, test.site.dependency());
        prepared.expect("only possible restarts are planned");
    }
    let Some(point) = test.site.crash_point() else {
        return;
    };
    let role = point.process.clone();
    if test.fault.overlaps() {
        plan.set_instances(role.clone(), manifest.processes[&role].instances.max(2));
    }
    if let Some(fault) = engine_fault(test, manifest, &Routine::default(), None)
        .filter(|_| point.phase == Phase::Startup)
    {
        plan.arm(fault).expect("the fault names no message");
        let instance = None;
        plan.expect_exit(ExpectedExit { role, instance });
    }
}

/// Returns the engine's fault for one part of a test, if its site is a call.
fn engine_fault(
    part: &TestCase,
    manifest: &Manifest,
    routine: &Routine,
    after: Option<FaultId>,
) -> Option<Fault> {
    let point = part.site.crash_point()?;
    let effect = match part.fault {
        FaultKind::Kill => Effect::Signal(Signal::SIGKILL),
        FaultKind::Terminate => Effect::Signal(Signal::SIGTERM),
        FaultKind::LostRequest => Effect::LoseRequest,
        FaultKind::LostReply | FaultKind::Unanswered => Effect::LoseReply,
        FaultKind::Rejected | FaultKind::Unavailable => {
            let protocol = manifest.protocol_of(&point.call.dependency);
            Effect::ErrorReply(protocol.terms().transient_error.to_owned())
        }
        FaultKind::Duplicated => Effect::Duplicate,
        FaultKind::Redelivered | FaultKind::Delayed | FaultKind::Paused | FaultKind::Restart => {
            Effect::Hold(None)
        }
    };
    let times = match point.nth {
        _ if part.every => Times::Every,
        nth if part.fault.hits_retries() => Times::From(nth),
        nth => Times::Nth(nth),
    };
    // An idle process can make the same call, and must not trigger the fault (`one-script`).
    let idle_values = routine.idle_values(&point.process, &point.call, point.reply);
    let idle_values = idle_values.filter(|_| point.phase != Phase::Idle);
    let point = Point::Exact {
        except: idle_values.into_iter().flatten().copied().collect(),
        role: point.process.clone(),
        call: point.call.clone(),
        reply: point.reply,
        after,
    };
    // The explorer itself reports a fault that was never triggered.
    Some(Fault::new(effect, point, MessageFilter::Any, times).with_optional(true))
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

impl FaultPhase<'_> {
    /// Submits `messages` messages at once, and injects the faults of `test`, if there is one.
    pub(crate) async fn run(
        &self,
        test: Option<&TestCase>,
        messages: u32,
    ) -> Result<Injected, RehearsalError> {
        let mut injected = Injected::default();
        let Some(test) = test else {
            injected.rejection = self.submit(1, messages).await?;
            return Ok(injected);
        };
        let Site::Call(point) = &test.site else {
            injected.rejection = self.restart_around_workload(test).await?;
            return Ok(injected);
        };
        let rehearsal = self.deployment.rehearsal();
        let parts: Vec<&TestCase> = test.parts().collect();
        if point.phase == Phase::Startup {
            injected.faults.push(FIRST_FAULT);
        }
        for part in &parts[injected.faults.len()..] {
            let fault = engine_fault(
                part,
                rehearsal.manifest(),
                &self.deployment.routine(),
                injected.faults.last().copied(),
            );
            injected.faults.extend(fault.map(|it| rehearsal.arm(it)));
        }
        let completion = async {
            let mut shortfall = None;
            for (part, fault) in parts.iter().zip(&injected.faults) {
                if let Some(hit) = self.wait_for_hit(*fault).await? {
                    let notes = &mut injected.notes;
                    shortfall =
                        shortfall.or(self.complete_fault(part, *fault, &hit, notes).await?);
                    self.deployment.disturb();
                }
            }
            Ok::<_, RehearsalError>(shortfall)
        };
        let is_direct = matches!(rehearsal.manifest().messages.submit, Submit::Queue(_));
        (injected.rejection, injected.shortfall) = if test.fault == FaultKind::Restart && is_direct
        {
            // A broker can deliver a message before it has stored and confirmed it.
            (self.submit(1, messages).await?, completion.await?)
        } else if point.phase == Phase::Work {
            // The other messages of an overlap are submitted while the first one is held.
            let last = if test.fault.overlaps() { 1 } else { messages };
            tokio::try_join!(self.submit(1, last), completion)?
        } else {
            let shortfall = completion.await?;
            (self.submit(1, messages).await?, shortfall)
        };
        let is_held = !rehearsal.hits(injected.faults[0]).is_empty();
        if test.fault.overlaps() && !is_held {
            // The state is still compared with that of all messages.
            self.submit(2, messages).await?;
        }
        Ok(injected)
    }

    async fn submit(&self, first: u32, last: u32) -> Result<Option<Rejection>, RehearsalError> {
        let mut rejection = None;
        for number in first..=last {
            rejection = rejection.or(self.deployment.submit(number).await?);
        }
        Ok(rejection)
    }

    async fn restart_around_workload(
        &self,
        test: &TestCase,
    ) -> Result<Option<Rejection>, RehearsalError> {
        let restart = async || {
            let rehearsal = self.deployment.rehearsal();
            let restarted = rehearsal.restart_dependency(test.site.dependency()).await;
            self.deployment.disturb();
            restarted
        };
        if matches!(test.site, Site::BeforeWorkload(_)) {
            restart().await?;
            return match self.deployment.submit_after_restart(1).await? {
                None => self.submit(2, test.messages).await,
                rejection => Ok(rejection),
            };
        }
        let rejection = self.submit(1, test.messages).await?;
        let is_done = async |pending: &[Reason], quiet| {
            Ok(pending.is_empty() && quiet > self.pace.job_pause())
        };
        self.deployment.watch(is_done).await?;
        restart().await?;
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
            if quiet > self.pace.job_pause() {
                self.slot.release();
            }
            Ok(pending.is_empty() && quiet > observe)
        });
        let triggered = async {
            // A held call waits for this loop, so it polls faster than the others.
            while hit().is_none() {
                sleep(TICK / 4).await;
            }
        };
        tokio::select! {
            () = triggered => {}
            finished = finished => drop(finished?),
        }
        Ok(hit())
    }

    /// Completes a fault that has been triggered. Returns the reason if it fell short.
    async fn complete_fault(
        &self,
        part: &TestCase,
        fault: FaultId,
        hit: &Hit,
        notes: &mut Vec<String>,
    ) -> Result<Option<String>, RehearsalError> {
        let rehearsal = self.deployment.rehearsal();
        let result = match part.fault {
            FaultKind::Terminate => {
                let hold = shutdown_hold(rehearsal.manifest(), &hit.incarnation.role);
                let has_exited = || !rehearsal.incarnations().contains(&hit.incarnation);
                // A process that does not exit at once is waiting for its held call.
                if !wait_until(MIN_PAUSE, has_exited).await {
                    self.slot.release();
                    wait_until(hold.saturating_sub(MIN_PAUSE), has_exited).await;
                }
                return kill_if_slow_to_exit(self.deployment, &hit.incarnation)
                    .await
                    .map(|()| None);
            }
            FaultKind::Unavailable | FaultKind::Unanswered => {
                if !self.wait_until_given_up(part, fault, hit).await {
                    let note = "the caller was still retrying after half of `limits.idle`, so \
                        giving up was not tested";
                    notes.push(note.to_owned());
                }
                Ok(None)
            }
            FaultKind::Restart => {
                let restarted = rehearsal.restart_dependency(part.site.dependency()).await;
                restarted.map(|()| None)
            }
            kind if kind.overlaps() => self.overlap(part, hit).await,
            _ => return Ok(None),
        };
        // This also releases a call that the fault holds.
        rehearsal.disarm(fault);
        result
    }

    /// Waits until the caller stops retrying: it exits, settles or receives a message, or falls
    /// silent. Returns `false` if it keeps retrying.
    async fn wait_until_given_up(&self, part: &TestCase, fault: FaultId, first: &Hit) -> bool {
        let limits = &self.deployment.manifest().limits;
        let failing = part.site.crash_point().map(|point| &point.call);
        let has_given_up = || {
            let hits = self.deployment.rehearsal().hits(fault);
            let attempts: Vec<Instant> = hits.iter().map(|hit| hit.at).collect();
            self.deployment
                .activity(|it| it.has_given_up(&first.incarnation, failing, &attempts))
        };
        if !wait_until(self.pace.job_pause(), has_given_up).await {
            self.slot.release();
        }
        // The other half of the time limit is left for the recovery.
        wait_until(limits.idle / 2, has_given_up).await
    }

    /// Lets other instances work while one is held: first on the other messages, and then on the
    /// held instance's own message.
    async fn overlap(&self, test: &TestCase, hit: &Hit) -> Result<Option<String>, RehearsalError> {
        let (rehearsal, held) = (self.deployment.rehearsal(), &hit.incarnation);
        let limits = &rehearsal.manifest().limits;
        let is_paused = test.fault == FaultKind::Paused;
        if is_paused {
            rehearsal.signal_one(held.clone(), Signal::SIGSTOP).await?;
        }
        let mut since = hit.at;
        if test.messages > 1 {
            self.submit(2, test.messages).await?;
            if wait_until(limits.observe, || self.has_taken_over(held, since)).await {
                wait_until(limits.idle, || self.are_others_done(held, since)).await;
            }
            since = now();
        }
        let has_expired = rehearsal.expire_deliveries(held).await > 0;
        // Only a suspended process stops renewing a lease that the harness cannot end.
        let has_lease =
            has_expired || is_paused && self.deployment.activity(|it| it.may_hold_lease(held));
        let timeout = match (has_expired, has_lease) {
            // The message is visible, so another instance gets it with its next poll.
            (true, _) => 2 * limits.observe,
            // The lease ends after the system's own timeout.
            (false, true) => limits.idle,
            // No takeover is expected, but another instance may still try and be blocked.
            (false, false) => self.pace.job_pause() + BLOCKED,
        };
        let has_taken_over = || self.has_taken_over(held, since);
        if !wait_until(self.pace.job_pause(), has_taken_over).await {
            self.slot.release();
        }
        let has_taken_over = wait_until(timeout, has_taken_over).await;
        if has_taken_over {
            wait_until(limits.idle, || self.are_others_done(held, since)).await;
        }
        if is_paused && rehearsal.incarnations().contains(held) {
            rehearsal.signal_one(held.clone(), Signal::SIGCONT).await?;
        }
        Ok(match has_taken_over {
            false if has_lease => Some(format!("no other instance took over within {timeout:?}")),
            false if test.fault == FaultKind::Redelivered => {
                Some("the harness could not end the lease at that moment".to_owned())
            }
            _ => None,
        })
    }

    fn has_taken_over(&self, held: &Incarnation, since: Instant) -> bool {
        self.deployment
            .activity(|it| it.has_taken_over(held, since))
    }

    fn are_others_done(&self, held: &Incarnation, since: Instant) -> bool {
        let pause = self.pace.job_pause();
        self.deployment
            .activity(|it| it.are_others_done(held, since, pause))
    }
}
