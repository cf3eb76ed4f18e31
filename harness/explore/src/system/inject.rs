//! Submits the workload of a test and injects its faults.
//!
//! The engine injects a fault that affects a single call. A longer fault holds the call, and this
//! module then acts while the process waits.

use std::cell::Cell;
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::evidence::{Hit, Moment, Reason};
use rehearsal_core::ids::{DependencyName, FaultId, Incarnation};
use rehearsal_engine::fault::{
    CallFilter, Effect, Fault, MessageFilter, Point, Times, shutdown_hold,
};
use rehearsal_engine::rehearsal::{
    DeliveryOrder, ExpectedExit, Partitioning, Plan, RehearsalError,
};
use rehearsal_manifest::{Manifest, Process, Submit};
use rehearsal_run::Slot;
use rehearsal_verdict::FaultKind;
use rehearsal_verdict::model::point::{BadField, CrashPoint, Phase, Site, TestCase};
use rehearsal_verdict::model::routine::{MAX_POLL_INTERVAL, Routine};
use rehearsal_verdict::recording::shortfall::Shortfall;
use rehearsal_verdict::recording::test::{Injected, Rejection};
use rehearsal_verdict::timing::activity::{BLOCKED, Others};
use rehearsal_verdict::timing::finish::{
    CRASH_LOOP, MAX_CLIENT_TIMEOUT, MIN_PAUSE, Pace, TICK, is_only_delayed,
};
use rehearsal_verdict::timing::horizon::{DOWNTIME, horizon};
use serde_json::Value;

use crate::system::clock::{now, sleep, wait_until};
use crate::system::deployment::{Deployment, message};

/// The ID of the first fault that is armed.
const FIRST_FAULT: FaultId = FaultId(1);

/// How long the first instance waits before a write at startup, so that the other one overtakes it.
const STARTUP_HOLD: Duration = Duration::from_secs(3);

/// A hold lasts for several of a job's pauses. From this length on, they come from a timer, such as
/// that of a slow poll, and are worth the CPU time that skipping takes.
const MIN_SKIPPED_PAUSE: Duration = Duration::from_millis(1500);

/// A short wait cannot be interrupted, so a downtime consists of many.
const DOWNTIME_SLICE: Duration = Duration::from_secs(2);

/// By default, Kafka clients commit every five seconds, and send a heartbeat at least that often.
const KAFKA_PERIOD: Duration = Duration::from_secs(6);

/// In a shortened hold, an actor is finished if it is asleep, and silent for this much longer than any job was.
const SHORT_HOLD_MARGIN: Duration = Duration::from_millis(100);

/// What the earlier attempts at a test have shown about the way to its fault.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Persistence {
    /// The number of attempts whose fault fell short. Each doubles the real time that a downtime may take.
    pub(crate) shortfalls: u32,
    /// Whether the held process has timed out in a race.
    pub(crate) shortens_hold: bool,
}

/// Runs the part of a test that precedes its recovery.
pub(crate) struct FaultPhase<'a> {
    pub(crate) deployment: &'a Deployment,
    pub(crate) slot: &'a Slot,
    pub(crate) pace: Pace,
    pub(crate) has_late_work: bool,
    /// Whether the control runs have found the system asleep.
    pub(crate) sleeps_when_idle: bool,
    /// See [`Routine::poll_interval`].
    pub(crate) poll_interval: Duration,
    /// See [`rehearsal_verdict::judge::test::Judge::batch_digest`].
    pub(crate) batch_digest: Option<usize>,
    pub(crate) persistence: Persistence,
    /// See [`rehearsal_verdict::judge::test::Judge::pause_in_job`].
    pub(crate) pause_in_job: Duration,
    /// Set if the second message of a race was submitted before the hold: how long after the first.
    pub(crate) rival_lag: Cell<Option<Duration>>,
}

/// Adds to `plan` what a test needs before its deployment starts.
pub(crate) fn prepare(test: &TestCase, manifest: &Manifest, plan: &mut Plan) {
    if test.fault == FaultKind::Restart {
        let prepared = plan.prepare_restart(manifest, test.site.dependency());
        prepared.expect("only possible restarts are planned");
    }
    if let (Site::Field(field), Submit::Queue(submit)) = (
        &test.site,
        manifest.messages.submit_of(test.kind.as_deref()),
    ) {
        plan.replace_body(message(1), damage_field(submit.body.clone(), field));
    }
    // Any other overlap of two jobs would be blamed on the fault.
    if test.messages == 1
        && !test.fault.overlaps()
        && !test.races_its_repeat()
        && !test.races_its_job
    {
        plan.set_delivery_order(DeliveryOrder::Spaced);
    }
    if test.awaits_acknowledgment && test.messages > 1 {
        plan.set_partitioning(Partitioning::Together);
    }
    if test.fault == FaultKind::Race {
        // The client must not give up on a request because the harness holds it.
        plan.set_client_timeout(manifest.limits.step.max(3 * manifest.limits.idle));
    }
    let Some(point) = test.site.crash_point() else {
        return;
    };
    let role = point.process.clone();
    let is_scalable = |process: &&Process| {
        // A server runs requests in parallel by itself. A periodic task meets itself in the race of
        // two equal messages, so a race against another action shows only that conflict.
        let needs_twin = !process.consumes.is_empty()
            || test.races_at_startup()
            || !process.listens && test.against.is_none();
        test.fault.overlaps()
            || test.fault == FaultKind::Race && needs_twin && !process.is_singleton
    };
    if test.in_one_process {
        plan.set_instances(role.clone(), 1);
    } else if let Some(process) = manifest.processes.get(&role).filter(is_scalable) {
        plan.set_instances(role.clone(), process.instances.max(2));
        if test.fault == FaultKind::Race && !test.races_at_startup() {
            plan.set_delivery_order(DeliveryOrder::Spread);
            plan.set_partitioning(Partitioning::Apart);
        }
    }
    if let Some(fault) = engine_fault(test, manifest, &Routine::default(), None)
        && point.phase == Phase::Startup
    {
        plan.arm(fault).expect("the fault names no message");
        let instance = None;
        plan.expect_exit(ExpectedExit { role, instance });
    }
}

/// Removes `field` from `body`, or gives it a value of another type.
fn damage_field(mut body: Value, field: &BadField) -> Value {
    let Some(fields) = body.as_object_mut() else {
        return body;
    };
    let removed = fields.remove(&field.name);
    if let Some(value) = removed
        && !field.is_missing
    {
        let other = if value.is_string() {
            7.into()
        } else {
            "seven".into()
        };
        fields.insert(field.name.clone(), other);
    }
    body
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
        FaultKind::Kill if part.awaits_acknowledgment => Effect::Hold(None),
        FaultKind::Kill | FaultKind::LongKill => Effect::Signal(Signal::SIGKILL),
        FaultKind::Terminate => Effect::Signal(Signal::SIGTERM),
        FaultKind::LostRequest => Effect::LoseRequest,
        FaultKind::LostReply | FaultKind::Unanswered => Effect::LoseReply,
        FaultKind::Rejected | FaultKind::Unavailable => {
            let protocol = manifest.protocol_of(&point.call.dependency);
            Effect::ErrorReply(protocol.terms().transient_error.to_owned())
        }
        FaultKind::PermanentError => Effect::ErrorReply(
            manifest
                .protocol_of(&point.call.dependency)
                .permanent_error()?
                .to_owned(),
        ),
        FaultKind::Duplicated => Effect::Duplicate,
        FaultKind::KillChild => Effect::KillChild,
        FaultKind::BadMessage | FaultKind::CancelConsumer | FaultKind::Reordered => return None,
        // Nothing could release a hold, because a test gets its deployment only once that is ready.
        FaultKind::Race if part.races_at_startup() => Effect::Delay(STARTUP_HOLD),
        FaultKind::Redelivered
        | FaultKind::Race
        | FaultKind::Hang
        | FaultKind::Rebalance
        | FaultKind::Paused
        | FaultKind::Outage
        | FaultKind::Restart => Effect::Hold(None),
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
        only: None,
        retries_share: None,
        role: point.process.clone(),
        call: point.call.clone(),
        reply: point.reply,
        after,
    };
    Some(Fault {
        // `unanswered` is the fault that drops the replies to the retries too.
        spares_retries: part.fault == FaultKind::LostReply,
        // The explorer itself reports a fault that was never triggered.
        optional: true,
        ..Fault::new(effect, point, MessageFilter::Any, times)
    })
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
        let Some(test) = test.filter(|test| test.fault != FaultKind::BadMessage) else {
            injected.rejection = self.submit(1, messages).await?;
            return Ok(injected);
        };
        if test.fault == FaultKind::CancelConsumer {
            let count = self
                .deployment
                .rehearsal()
                .cancel_consumers(test.site.dependency())
                .await;
            injected.shortfall = (count == 0).then_some(Shortfall::NoSubscriber);
            injected.rejection = self.submit(1, messages).await?;
            return Ok(injected);
        }
        if let (FaultKind::Outage, Site::BeforeWorkload(dependency)) = (test.fault, &test.site) {
            injected.shortfall = self.outage(dependency, None).await?;
            injected.rejection = self.submit(1, messages).await?;
            return Ok(injected);
        }
        if test.fault == FaultKind::Reordered {
            injected.rejection = self.submit_newer_first().await?;
            return Ok(injected);
        }
        let Site::Call(point) = &test.site else {
            injected.rejection = self.restart_around_workload(test).await?;
            return Ok(injected);
        };
        let rehearsal = self.deployment.rehearsal();
        let parts: Vec<&TestCase> = test.parts().collect();
        if point.phase == Phase::Startup {
            // `prepare` has already armed this fault, before the deployment started.
            injected.faults.push(FIRST_FAULT);
        }
        if test.races_at_startup() {
            self.deployment
                .watch(async |pending, _| Ok(!pending.iter().any(Reason::is_caused_by_fault)))
                .await?;
            injected.rejection = self.submit(1, messages).await?;
            return Ok(injected);
        }
        for part in &parts[injected.faults.len()..] {
            let mut fault = engine_fault(
                part,
                rehearsal.manifest(),
                &self.deployment.routine(),
                injected.faults.last().copied(),
            );
            if let Some(Point::Exact { retries_share, .. }) =
                fault.as_mut().map(|fault| &mut fault.scope.point)
            {
                *retries_share = self.batch_digest;
            }
            injected
                .faults
                .extend(fault.map(|fault| rehearsal.arm(fault)));
        }
        rehearsal.suspend_restarts(test.fault == FaultKind::LongKill);
        let error_hold = self.hold_first_error(test);
        let completion = self.complete_faults(test, error_hold, &mut injected);
        let submit = rehearsal
            .manifest()
            .messages
            .submit_of(test.kind.as_deref());
        let is_direct = submit.is_direct();
        // Such a test submits only the first message here. The code that completes its fault
        // submits the others.
        let holds_first =
            test.fault.overlaps() || test.fault == FaultKind::Race || test.awaits_acknowledgment;
        (injected.rejection, injected.shortfall) = if test.fault == FaultKind::Restart && is_direct
        {
            // A broker can deliver a message before it has stored and confirmed it.
            (self.submit(1, messages).await?, completion.await?)
        } else if point.phase == Phase::Work {
            // The other messages of an overlap are submitted while the first one is held.
            let last = if holds_first { 1 } else { messages };
            tokio::try_join!(self.submit(1, last), completion)?
        } else {
            let shortfall = completion.await?;
            (self.submit(1, messages).await?, shortfall)
        };
        rehearsal.suspend_restarts(false);
        let is_held = !rehearsal.hits(injected.faults[0]).is_empty();
        if holds_first && !is_held && self.rival_lag.get().is_none() {
            // The state is still compared with that of all messages.
            self.submit(2, messages).await?;
        }
        Ok(injected)
    }

    /// Arms a fault that delays the first permanent error of `test`, so that the state can be read
    /// before the job reacts.
    fn hold_first_error(&self, test: &TestCase) -> Option<FaultId> {
        if test.fault != FaultKind::PermanentError {
            return None;
        }
        let held = TestCase {
            fault: FaultKind::Hang,
            ..test.clone()
        };
        let rehearsal = self.deployment.rehearsal();
        let fault = engine_fault(
            &held,
            rehearsal.manifest(),
            &self.deployment.routine(),
            None,
        )?;
        Some(rehearsal.arm(fault))
    }

    /// Waits for each armed fault of `test` in turn, and completes it. Returns the reason if one
    /// fell short.
    async fn complete_faults(
        &self,
        test: &TestCase,
        error_hold: Option<FaultId>,
        injected: &mut Injected,
    ) -> Result<Option<Shortfall>, RehearsalError> {
        let mut parts: Vec<_> = test.parts().zip(injected.faults.clone()).collect();
        // The first hold of a race completes the second one too.
        let second_hold = parts
            .pop_if(|(part, _)| {
                part.fault == FaultKind::Race && test.then.as_deref() == Some(*part)
            })
            .map(|(_, fault)| fault);
        let mut shortfall = self
            .submit_delayed_rival(test, injected.faults[0])
            .await?
            .map(|rejection| Shortfall::RejectedRival(rejection.reason));
        for (part, fault) in parts {
            let hit = self.wait_for_hit(fault).await?;
            if let Some(hold) = error_hold {
                // The held job may have locked a table. Its calls alone then show what it has recorded.
                injected.state_at_error = self.deployment.state().await.ok();
                self.deployment.rehearsal().disarm(hold);
            }
            let Some(hit) = hit else {
                continue;
            };
            if part.fault == FaultKind::Race || part.fault.overlaps() {
                self.deployment.release_deliveries();
            }
            if part.awaits_acknowledgment {
                injected.has_timed_out = self.kill_after_acknowledgment(part, fault, &hit).await?;
            }
            if part.fault == FaultKind::Hang {
                injected.endless_wait = self.wait_for_timeout(fault, &hit).await;
            }
            if part.fault == FaultKind::Race {
                let (unopposed, has_timed_out) = self.race(part, fault, second_hold, &hit).await?;
                shortfall = shortfall.or(unopposed);
                injected.has_timed_out = has_timed_out;
            }
            let notes = &mut injected.notes;
            shortfall = shortfall.or(self.complete_fault(part, fault, &hit, notes).await?);
            self.deployment.disturb();
        }
        Ok(shortfall)
    }

    /// Submits the second message of a race as soon as the first waits for its delay. If it came only
    /// during the hold, its job would be due long after that (`java-delayed-task`).
    async fn submit_delayed_rival(
        &self,
        test: &TestCase,
        hold: FaultId,
    ) -> Result<Option<Rejection>, RehearsalError> {
        // Another action is meant to come in the middle of the job, as a cancellation does.
        let has_equal_rival =
            test.fault == FaultKind::Race && test.against.is_none() && test.messages > 1;
        if !self.has_late_work || !has_equal_rival {
            return Ok(None);
        }
        let deployment = self.deployment;
        let is_held = || !deployment.rehearsal().hits(hold).is_empty();
        let is_silent = || {
            let quiet = deployment.activity(|activity| activity.now - activity.latest());
            !deployment.is_submitting() && quiet > self.pace.job_pause()
        };
        deployment
            .wait_until(deployment.manifest().limits.idle, || {
                is_held() || is_silent()
            })
            .await;
        let first_enqueued = deployment.activity(|activity| activity.latest());
        if !deployment.pending().await?.iter().any(is_only_delayed) || is_held() {
            return Ok(None);
        }
        let rejection = deployment.submit(2).await?;
        self.rival_lag.set(Some(deployment.now() - first_enqueued));
        Ok(rejection)
    }

    async fn submit(&self, first: u32, last: u32) -> Result<Option<Rejection>, RehearsalError> {
        let mut rejection = None;
        for number in first..=last {
            rejection = rejection.or(self.deployment.submit(number).await?);
        }
        Ok(rejection)
    }

    /// Lets `dependency` refuse connections for a while. That fails the call which `hold` has stopped.
    /// Returns the shortfall if the outage was shorter than planned.
    async fn outage(
        &self,
        dependency: &DependencyName,
        hold: Option<FaultId>,
    ) -> Result<Option<Shortfall>, RehearsalError> {
        let rehearsal = self.deployment.rehearsal();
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
        let shortfall = self.pass_downtime().await;
        rehearsal.end_outages(dependency).await;
        rehearsal.suspend_restarts(false);
        self.deployment.disturb();
        self.deployment.wait_for_servers().await?;
        Ok(shortfall)
    }

    /// Lets [`DOWNTIME`] pass. Returns the shortfall if not all of it could be skipped.
    ///
    /// A long wait would take growing steps, because it cannot see a refused connection. A client would then
    /// make too few attempts to reach its limit (`stops-after-outage`).
    async fn pass_downtime(&self) -> Option<Shortfall> {
        let deployment = self.deployment;
        let limits = &deployment.manifest().limits;
        let began = deployment.now();
        let really_began = now();
        while deployment.now() - began < DOWNTIME {
            let waited = now() - really_began;
            let length = deployment.now() - began;
            if deployment.waits_in_real_time() && waited > limits.observe {
                return Some(Shortfall::NoClock(length));
            }
            if waited > limits.idle * 2u32.pow(self.persistence.shortfalls) {
                return Some(Shortfall::CutShort(length));
            }
            deployment.pass(DOWNTIME_SLICE).await;
        }
        None
    }

    async fn submit_newer_first(&self) -> Result<Option<Rejection>, RehearsalError> {
        let rejection = self.deployment.submit(2).await?;
        // A worker may put the newer message back until the older one has come, so it can stay pending.
        let has_run = async |pending: &[Reason], quiet| {
            let is_waiting = |reason: &Reason| matches!(reason, Reason::Queue { visible: 1.., .. });
            Ok(quiet >= self.pace.message_pause() && !pending.iter().any(is_waiting))
        };
        self.deployment.watch(has_run).await?;
        Ok(rejection.or(self.deployment.submit(1).await?))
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

    /// Completes a fault that has been triggered. Returns the reason if it fell short.
    async fn complete_fault(
        &self,
        part: &TestCase,
        fault: FaultId,
        hit: &Hit,
        notes: &mut Vec<String>,
    ) -> Result<Option<Shortfall>, RehearsalError> {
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
            FaultKind::Outage => return self.outage(part.site.dependency(), Some(fault)).await,
            FaultKind::LongKill => {
                let shortfall = self.pass_downtime().await;
                rehearsal.suspend_restarts(false);
                return Ok(shortfall);
            }
            FaultKind::Rebalance => self.rebalance(part, hit).await,
            kind if kind.overlaps() => self.overlap(part, hit).await,
            _ => return Ok(None),
        };
        // This also releases a call that the fault holds.
        rehearsal.disarm(fault);
        result
    }

    /// Kills the process at `hit` once it has acknowledged the work that is held there. If it does not,
    /// the plain kill at that call shows the same. Returns whether the held call timed out instead.
    async fn kill_after_acknowledgment(
        &self,
        test: &TestCase,
        fault: FaultId,
        hit: &Hit,
    ) -> Result<bool, RehearsalError> {
        let deployment = self.deployment;
        self.submit(2, test.messages).await?;
        let is_job =
            deployment.activity(|activity| activity.has_received(&hit.incarnation, hit.at));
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
            .wait_until(KAFKA_PERIOD + self.pace.job_pause(), || {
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

    /// Asks the held process for its partitions. A careful client gives them up only after its job, so
    /// it is no shortfall if no other instance takes over during the hold.
    async fn rebalance(
        &self,
        test: &TestCase,
        hit: &Hit,
    ) -> Result<Option<Shortfall>, RehearsalError> {
        let rehearsal = self.deployment.rehearsal();
        self.submit(2, test.messages).await?;
        if !rehearsal.rebalance(&hit.incarnation) {
            return Ok(Some(Shortfall::NoGroup));
        }
        // One heartbeat tells the held process, and another its peer. A longer hold could end a session.
        if self.skip_to_takeover(hit, hit.at, KAFKA_PERIOD).await {
            wait_until(rehearsal.manifest().limits.idle, || {
                self.are_others_done(&hit.incarnation, hit.at)
            })
            .await;
        }
        Ok(None)
    }

    /// Skips up to `limit` although `hit` is held. Returns whether another instance has worked after `since`.
    async fn skip_to_takeover(&self, hit: &Hit, since: Moment, limit: Duration) -> bool {
        self.deployment.rehearsal().timekeeper().abandon(hit.call);
        self.deployment
            .wait_until(limit, || self.has_taken_over(&hit.incarnation, since))
            .await
    }

    /// Waits until the caller gives up on a held call. Returns how long it has waited if it does not.
    async fn wait_for_timeout(&self, fault: FaultId, hit: &Hit) -> Option<Duration> {
        let deployment = self.deployment;
        let limit = deployment.manifest().limits.idle;
        let has_given_up = || {
            deployment
                .rehearsal()
                .open_calls()
                .iter()
                .all(|call| call.id != hit.call)
        };
        deployment.abandon(hit.call);
        let waited = async {
            if !deployment
                .skip_until(MAX_CLIENT_TIMEOUT.max(limit), self.pace, || false)
                .await
            {
                self.slot.release();
                deployment.pass((hit.at + limit) - deployment.now()).await;
            }
        };
        let given_up = async {
            while !has_given_up() {
                sleep(TICK / 4).await;
            }
        };
        tokio::select! {
            () = waited => {}
            () = given_up => {}
        }
        let endless_wait = (!has_given_up()).then(|| deployment.now() - hit.at);
        deployment.rehearsal().disarm(fault);
        endless_wait
    }

    /// Replaces the permanent error `fault` with one that hits only the request that it has refused.
    pub(crate) fn narrow_error(&self, test: &TestCase, fault: FaultId) -> Option<FaultId> {
        let rehearsal = self.deployment.rehearsal();
        let mut narrow =
            engine_fault(test, rehearsal.manifest(), &self.deployment.routine(), None)?;
        narrow.scope.times = Times::Every;
        if let Point::Exact { only, .. } = &mut narrow.scope.point {
            *only = Some(rehearsal.hits(fault).first()?.values[0]);
        }
        Some(rehearsal.arm(narrow))
    }

    /// Returns whether the call at `point` succeeds at any time after `since`. `refusal` is the fault
    /// that still fails it for an earlier message.
    pub(crate) async fn gets_through(
        &self,
        point: &CrashPoint,
        since: Moment,
        refusal: Option<FaultId>,
    ) -> bool {
        let deployment = self.deployment;
        let is_through = || {
            let refused = refusal.map_or_default(|fault| deployment.rehearsal().hits(fault));
            deployment
                .calls()
                .answered
                .iter()
                .map(|answered| &answered.call)
                .any(|call| {
                    call.began > since
                        && point.call.covers(&call.normalized)
                        && refused.iter().all(|hit| hit.call != call.id)
                })
        };
        let last_start = deployment.calls().most_starts() + CRASH_LOOP;
        let is_over = || is_through() || deployment.calls().most_starts() > last_start;
        deployment
            .wait_until(deployment.manifest().limits.idle, is_over)
            .await;
        // A circuit breaker lets the next message through after a while.
        deployment
            .skip_until(horizon(deployment.manifest()), self.pace, is_through)
            .await;
        is_through()
    }

    /// Lets the other jobs of the first message and then the second message run while a call is
    /// held, and releases that call. If `second_hold` stops another actor, that one goes on last.
    ///
    /// Returns the reason if no other actor ran to its end, and whether a held caller timed out.
    async fn race(
        &self,
        test: &TestCase,
        fault: FaultId,
        second_hold: Option<FaultId>,
        hit: &Hit,
    ) -> Result<(Option<Shortfall>, bool), RehearsalError> {
        let deployment = self.deployment;
        let rehearsal = self.deployment.rehearsal();
        let limits = &deployment.manifest().limits;
        rehearsal.set_held(Some(hit.incarnation.clone()));
        if self.has_late_work {
            // The timer of a second instance fires a moment later, because it has started later.
            sleep(limits.observe.max(self.rival_lag.get().unwrap_or_default())).await;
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
        if !self.persistence.shortens_hold {
            self.wait_for_others(hit, hit.at, limits.idle, is_done)
                .await?;
        }
        // Then `second` and `release` run together, because the second submission may get its reply
        // only after the held call is released.
        let is_submitted = Cell::new(false);
        let second = async {
            let rejection = if test.races_its_repeat() {
                deployment.repeat().await
            } else if self.rival_lag.get().is_some() || test.races_its_job {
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
                self.short_pause().unwrap_or(limits.observe)
            }
            _ => limits.idle,
        };
        let release = async {
            let has_ended = |others| is_submitted.get() || is_stopped(others);
            let mut others = self
                .wait_for_others(hit, deployment.now(), patience, has_ended)
                .await?;
            if others != Others::Blocked {
                others = self
                    .wait_for_others(hit, deployment.now(), limits.idle, is_done)
                    .await?;
            }
            let shortfall = if !is_done(others) && self.is_rival_computing() {
                Some(Shortfall::BusyRival)
            } else {
                self.missing_rival(test, hit).await?
            };
            let mut is_late = has_timed_out(hit);
            rehearsal.disarm(fault);
            if let Some(hit) = second_hit() {
                rehearsal.set_held(Some(hit.incarnation.clone()));
                self.wait_for_others(&hit, self.deployment.now(), limits.idle, |others| {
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
        &self,
        test: &TestCase,
        hit: &Hit,
    ) -> Result<Option<Shortfall>, RehearsalError> {
        // A process that runs one job at a time has no such race, and neither has one partition.
        let may_be_serial = test.in_one_process
            || self
                .deployment
                .rehearsal()
                .has_ordered_messages(&hit.incarnation);
        if may_be_serial || self.has_met_rival(test, hit).await? {
            return Ok(None);
        }
        Ok(Some(if self.deployment.has_due_job().await? {
            Shortfall::WaitingRival
        } else {
            Shortfall::NoRival
        }))
    }

    /// Returns whether the other actor of a race has run, or has tried to, while `hit` was held.
    async fn has_met_rival(&self, test: &TestCase, hit: &Hit) -> Result<bool, RehearsalError> {
        let deployment = self.deployment;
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
        &self,
        hit: &Hit,
        since: Moment,
        timeout: Duration,
        is_done: impl Fn(Others) -> bool,
    ) -> Result<Others, RehearsalError> {
        let mut deadline = self.deployment.now() + timeout;
        let pause = self.rival_pause();
        loop {
            // The question costs the database a scan of its lock table.
            let has_lock_wait = self
                .deployment
                .activity(|activity| activity.has_open_statement(hit.call))
                && self.deployment.rehearsal().has_lock_waits().await?;
            let others = self.deployment.activity(|activity| {
                activity.others(&hit.incarnation, hit.call, since, pause, has_lock_wait)
            });
            let others = match others {
                Others::Silent if self.is_rival_computing() => Others::Working,
                Others::Silent if self.awaits_poll(since).await? => {
                    self.skip_toward_poll(hit).await;
                    // The wait for a poll has its own limit, and the job needs its time afterwards.
                    deadline = self.deployment.now() + timeout;
                    Others::Working
                }
                others => others,
            };
            if is_done(others) || self.deployment.now() >= deadline {
                return Ok(others);
            }
            self.tick(hit).await;
        }
    }

    /// Returns the silence after which another actor counts as finished.
    fn rival_pause(&self) -> Duration {
        self.short_pause().unwrap_or(self.pace.job_pause())
    }

    /// Returns that silence for a shortened hold. The usual one also covers the wait for a poll, and two of
    /// those outlast many clients (`asynq-early-enqueue`).
    fn short_pause(&self) -> Option<Duration> {
        let pause = SHORT_HOLD_MARGIN + self.pause_in_job.mul_f64(1.5);
        let pause = pause.min(self.pace.job_pause());
        self.persistence.shortens_hold.then_some(pause)
    }

    /// Lets a moment pass while `hit` is held.
    async fn tick(&self, hit: &Hit) {
        let pause = self.rival_pause();
        if pause < MIN_SKIPPED_PAUSE {
            return sleep(TICK).await;
        }
        // This lengthens the hold by at most a tenth.
        self.skip_during_hold(hit, pause / 10).await;
    }

    /// Returns whether `condition` became true within `timeout`, while `hit` is held.
    async fn hold_until(&self, hit: &Hit, timeout: Duration, condition: impl Fn() -> bool) -> bool {
        let deadline = self.deployment.now() + timeout;
        while !condition() && self.deployment.now() < deadline {
            self.tick(hit).await;
        }
        condition()
    }

    /// Skips a little time although `hit` is held. It is less than a job's pause, so that no job can seem finished.
    async fn skip_toward_poll(&self, hit: &Hit) {
        self.skip_during_hold(hit, self.rival_pause() / 2).await;
    }

    async fn skip_during_hold(&self, hit: &Hit, length: Duration) {
        self.deployment.rehearsal().timekeeper().abandon(hit.call);
        self.deployment.pass(length).await;
    }

    /// Returns whether a job is in its queue, and a poll after `since` may still take it.
    async fn awaits_poll(&self, since: Moment) -> Result<bool, RehearsalError> {
        let interval = self.poll_interval;
        if interval.is_zero() || self.deployment.now() - since > interval + BLOCKED {
            return Ok(false);
        }
        self.deployment.has_due_job().await
    }

    /// Waits until the caller stops retrying: it exits, settles or receives a message, or falls
    /// silent. Returns `false` if it keeps retrying.
    async fn wait_until_given_up(&self, part: &TestCase, fault: FaultId, first: &Hit) -> bool {
        let limits = &self.deployment.manifest().limits;
        let failing = part.site.crash_point().map(|point| &point.call);
        let has_given_up = || {
            let hits = self.deployment.rehearsal().hits(fault);
            let attempts: Vec<Moment> = hits.iter().map(|hit| hit.at).collect();
            self.deployment
                .activity(|activity| activity.has_given_up(&first.incarnation, failing, &attempts))
        };
        if !wait_until(self.pace.job_pause(), has_given_up).await {
            self.slot.release();
        }
        // The other half of the time limit is left for the recovery.
        self.deployment
            .wait_until(limits.idle / 2, has_given_up)
            .await
    }

    /// Lets other instances work while one is held: first on the other messages, and then on the
    /// held instance's own message.
    ///
    /// Returns the shortfall if another instance should have taken over, but none did.
    async fn overlap(
        &self,
        test: &TestCase,
        hit: &Hit,
    ) -> Result<Option<Shortfall>, RehearsalError> {
        let rehearsal = self.deployment.rehearsal();
        let held = &hit.incarnation;
        let limits = &rehearsal.manifest().limits;
        let is_paused = test.fault == FaultKind::Paused;
        if is_paused {
            rehearsal.signal_one(held.clone(), Signal::SIGSTOP).await?;
        }
        let mut since = hit.at;
        if test.messages > 1 {
            self.submit(2, test.messages).await?;
            if wait_until(limits.observe, || self.has_taken_over(held, since)).await {
                self.hold_until(hit, limits.idle, || self.are_others_done(held, since))
                    .await;
            }
            since = self.deployment.now();
        }
        // End the held instance's lease, so that another instance can get its message.
        let has_expired = rehearsal.expire_deliveries(held, |_| true).await > 0;
        // Only a suspended process stops renewing a lease that the harness cannot end.
        let has_lease = has_expired
            || is_paused
                && self
                    .deployment
                    .activity(|activity| activity.may_hold_lease(held));
        let timeout = match (has_expired, has_lease) {
            // The message is visible, so another instance gets it with its next poll.
            (true, _) => 2 * limits.observe,
            // The lease ends after the system's own timeout.
            (false, true) => limits.idle,
            // No takeover is expected, but another instance may still try and be blocked.
            (false, false) => self.pace.job_pause() + BLOCKED,
        };
        // A peer learns of a free partition with its next heartbeat, which is not a call.
        if has_expired && rehearsal.manifest().has_partitions(&held.role) {
            self.skip_to_takeover(hit, since, MAX_POLL_INTERVAL).await;
        }
        let has_taken_over = || self.has_taken_over(held, since);
        if !self
            .hold_until(hit, self.pace.job_pause(), has_taken_over)
            .await
        {
            self.slot.release();
            // A worker that prefetches can take its own job again. Its next poll then waits behind
            // those of the other instances.
            if has_expired
                && self
                    .deployment
                    .activity(|activity| activity.has_received_since(held, since))
            {
                let is_finished = rehearsal.expire_deliveries(held, |_| true).await == 0;
                // One of its children has already run the second copy.
                if is_finished && !is_paused {
                    return Ok(None);
                }
            }
        }
        while has_expired && !has_taken_over() && self.awaits_poll(since).await? {
            self.skip_toward_poll(hit).await;
        }
        let has_taken_over = self.hold_until(hit, timeout, has_taken_over).await;
        if has_taken_over {
            self.hold_until(hit, limits.idle, || self.are_others_done(held, since))
                .await;
            if is_paused {
                self.wait_for_second_takeover(hit).await?;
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
    async fn wait_for_second_takeover(&self, hit: &Hit) -> Result<(), RehearsalError> {
        let deployment = self.deployment;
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
        let has_received =
            || deployment.activity(|activity| activity.has_other_received(held, since));
        if deployment.wait_until(limit, has_received).await {
            wait_until(limit, || self.are_others_done(held, since)).await;
        }
        Ok(())
    }

    fn has_taken_over(&self, held: &Incarnation, since: Moment) -> bool {
        self.deployment
            .activity(|activity| activity.has_taken_over(held, since))
    }

    fn are_others_done(&self, held: &Incarnation, since: Moment) -> bool {
        let pause = self.pace.job_pause();
        self.deployment
            .activity(|activity| activity.are_others_done(held, since, pause))
            && !self.is_rival_computing()
    }

    /// On a busy machine, a job can be silent for much longer than in the control runs
    /// (`rival-computes-longer`). A system that has never slept gives no such sign.
    fn is_rival_computing(&self) -> bool {
        self.sleeps_when_idle && self.deployment.rehearsal().timekeeper().is_system_awake()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn bad_field_is_removed_or_gets_another_type() {
        let damaged = |name: &str, is_missing| {
            let field = BadField {
                process: "worker".into(),
                dependency: "queue".into(),
                name: name.to_owned(),
                is_missing,
            };
            damage_field(json!({"a": "x", "b": 1}), &field)
        };
        assert_eq!(damaged("a", true), json!({"b": 1}));
        assert_eq!(damaged("a", false), json!({"a": 7, "b": 1}));
        assert_eq!(damaged("b", false), json!({"a": "x", "b": "seven"}));
    }
}
