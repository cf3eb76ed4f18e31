//! Runs one test on one deployment: injects the fault, waits for the system to recover, and
//! records its states. The judge decides how long each wait goes on.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::mpsc::Sender;
use std::time::Duration;

use rehearsal_checker::check::CheckResult;
use rehearsal_checker::history::Event;
use rehearsal_checker::model::Delivery;
use rehearsal_checker::timeline;
use rehearsal_core::evidence::{AnsweredCall, Moment, Reason};
use rehearsal_core::ids::{CallId, FaultId, Incarnation};
use rehearsal_engine::rehearsal::{Passed, Plan, ProcessError, RehearsalError, Stride};
use rehearsal_manifest::protocol::ReceiveMode;
use rehearsal_run::scheduler::Runtime;
use rehearsal_run::{Interrupt, Slot};
use rehearsal_verdict::behavior::workload::Workload;
use rehearsal_verdict::compare::{Difference, State};
use rehearsal_verdict::judge::classify::Assessment;
use rehearsal_verdict::judge::standing::Standing;
use rehearsal_verdict::judge::test::{Course, Judge, Judgment, Need};
use rehearsal_verdict::model::point::{Load, TestCase};
use rehearsal_verdict::recording::control::Variant;
use rehearsal_verdict::recording::test::{
    Abort, AbortCause, Chance, Check, Circumstances, Incidents, Injected, Observed, SecondRun,
    Settled, TestRun, Wait,
};
use rehearsal_verdict::timing::finish::{Memory, Next, TICK, Unfinished, WaitEnd};
use rehearsal_verdict::timing::horizon::Age;
use rehearsal_verdict::{FaultKind, Mark};

use crate::inject::{self, FaultPhase, Persistence, prepare};
use crate::observe::recorder::Recorder;
use crate::run::pool::{Ticket, Warm};
use crate::system::clock::sleep;
use crate::system::deployment::{Context, Deployment, Ended, Paused};
use crate::system::timings::Part;

/// A test that has been silent for this long is only waiting, so another test may start. A
/// shorter silence is often just the gap between two calls.
const WAITING: Duration = Duration::from_millis(500);
/// The number of calls on each side of the fault that an excerpt shows. That is enough for the
/// usual receive, write and delete, and the history has the rest.
const EXCERPT_CALLS: usize = 3;

/// A deployment that is kept running for the user to look at.
#[derive(Debug)]
pub struct Inspection {
    /// The direct address of each dependency, with the name of its placeholder.
    pub addresses: Vec<(String, String)>,
    /// The differences from the fault-free runs.
    pub differences: Vec<Difference>,
}

/// A wrong state that the system may still repair, or that has yet to be confirmed.
#[derive(Debug)]
pub struct Suspicion {
    pub test: TestCase,
    /// The differences from the fault-free runs. There is at least one.
    pub differences: Vec<Difference>,
}

/// The setup of one rehearsal that submits all its messages at once.
pub(crate) struct Trial<'a> {
    pub(crate) recorder: &'a Recorder,
    pub(crate) context: &'a Context,
    pub(crate) judge: Judge<'a>,
    /// Whether to submit the follow-up message even if the fault stops its process.
    pub(crate) forces_follow_up: bool,
    pub(crate) persistence: Persistence,
    pub(crate) suspicions: &'a Sender<Suspicion>,
    /// The name of the rehearsal's directory.
    pub(crate) name: String,
    /// If set, the deployment is sent here and keeps running until the interrupt.
    pub(crate) inspect: Option<(Sender<Inspection>, Interrupt)>,
    /// If set, the test may use the processes of an earlier one, and leave them to the next.
    pub(crate) ticket: Option<&'a Ticket>,
}

/// The result of a [`Trial`].
pub(crate) struct Tried {
    pub(crate) run: TestRun,
    pub(crate) judgment: Judgment,
    /// Whether its processes had run another test.
    pub(crate) was_warm: bool,
}

/// What is left of a test when its deployment has ended or paused.
struct Rehearsed {
    observed: Result<Observed, Abort>,
    ended: Ended,
    paused: Option<Paused>,
    /// On warm processes: whether they have acted like fresh ones until their fault.
    has_usual_start: Option<bool>,
}

/// Returns the plan for `test`, or for a run without faults.
pub(crate) fn plan(context: &Context, load: &Load, test: Option<&TestCase>) -> Plan {
    // The additional message is the follow-up message.
    let mut plan = context.plan(load, load.messages + 1, Variant::FIRST);
    if let Some(test) = test {
        prepare(test, context.manifest(), &mut plan);
    }
    plan
}

/// What a test knows when its recovery begins.
struct Start {
    /// The state before the workload, and the time at which the workload began.
    initial: State,
    submitted: Moment,
    faults: Vec<FaultId>,
    /// See the same field of [`Injected`].
    state_at_error: Option<State>,
    /// See the same field of [`Circumstances`].
    followed_up: Option<Moment>,
}

impl Start {
    fn course<'a>(&'a self, calls: &'a [AnsweredCall]) -> Course<'a> {
        Course {
            submitted: self.submitted,
            calls,
            state_at_error: self.state_at_error.as_ref(),
        }
    }
}

/// How far the record of a deployment has got.
struct Recorded {
    check: CheckResult,
    entries: usize,
    calls: usize,
}

impl Recorded {
    fn of(deployment: &Deployment) -> Self {
        Self {
            check: deployment.rehearsal().check(),
            entries: deployment.rehearsal().history().entries().len(),
            calls: deployment.calls().answered.len(),
        }
    }
}

/// A workload whose recovery is being watched.
struct Recovery<'a> {
    workload: &'a Workload,
    settled: Settled,
}

impl<'a> Trial<'a> {
    /// Runs the rehearsal, and judges it after its deployment has ended. If the state differs, this
    /// can start further control runs.
    pub(crate) fn run(&self, slot: &Slot) -> Result<Tried, RehearsalError> {
        // The controls come first, because the running test compares its state with theirs. If they
        // fail, the judge reports that.
        let with_follow_up = self.judge.needs_follow_up(self.forces_follow_up).then(|| {
            let derive = || self.judge.workload.with_follow_up();
            self.recorder.with_controls(self.context, slot, derive).ok()
        });
        let with_follow_up = with_follow_up.flatten();
        let warm = self
            .ticket
            .and_then(|ticket| Some((ticket, ticket.take()?)));
        if let Some((ticket, warm)) = warm
            && let Some(tried) = self.run_warm(ticket, warm, slot, with_follow_up)?
        {
            return Ok(tried);
        }
        let runtime = Runtime::new().map_err(RehearsalError::Thread)?;
        let rehearse = async {
            let deployment = self.start().await?;
            Ok::<_, RehearsalError>(self.rehearse(deployment, slot, with_follow_up).await)
        };
        let rehearsed = runtime.block_on(slot.unless_cancelled(rehearse));
        Ok(self.judge(rehearsed.map_err(RehearsalError::Thread)??, runtime, slot))
    }

    /// Runs the test on processes that have run another one. Returns `None` if it needs fresh ones.
    fn run_warm(
        &self,
        ticket: &Ticket,
        warm: Warm,
        slot: &Slot,
        with_follow_up: Option<&'a Workload>,
    ) -> Result<Option<Tried>, RehearsalError> {
        let Warm {
            runtime,
            deployment,
        } = warm;
        let rehearse = async {
            let load = &self.judge.workload.load;
            let plan = plan(self.context, load, self.judge.test);
            let timer = self.context.timings.begin(Part::Reset);
            let title = self.title();
            let resumed = self
                .context
                .resume(deployment, &self.name, &title, &plan, load);
            let deployment = resumed.await.map_err(|reason| reason.to_string())?;
            wait_for_startup(&deployment).await;
            drop(timer);
            Ok(self.rehearse(deployment, slot, with_follow_up).await)
        };
        let rehearsed = runtime.block_on(slot.unless_cancelled(rehearse));
        let reason = match rehearsed.map_err(RehearsalError::Thread)? {
            Err(reason) => reason,
            Ok(rehearsed) if rehearsed.has_usual_start == Some(false) => {
                "a process acts differently after an earlier test".to_owned()
            }
            Ok(rehearsed) => {
                let tried = self.judge(rehearsed, runtime, slot);
                let mark = tried.judgment.assessment.mark();
                if mark == Mark::Survived || mark.is_failure() {
                    ticket.record_success();
                    return Ok(Some(tried));
                }
                // Only the first use of a process may make that call, which says nothing about other tests.
                if mark == Mark::Unreached {
                    return Ok(None);
                }
                "a test had no result on reused processes".to_owned()
            }
        };
        tracing::debug!(test = %self.title(), reason, "the test needs fresh processes");
        ticket.record_failure(reason);
        Ok(None)
    }

    /// Leaves a paused deployment to the next test, and then judges its run.
    fn judge(&self, rehearsed: Rehearsed, runtime: Runtime, slot: &Slot) -> Tried {
        let Rehearsed {
            observed,
            ended,
            paused,
            has_usual_start,
        } = rehearsed;
        match self.ticket.zip(paused) {
            Some((ticket, deployment)) => ticket.keep(Warm {
                runtime,
                deployment,
            }),
            None => drop(runtime),
        }
        let hit = observed
            .iter()
            .flat_map(|observed| &observed.hits)
            .flatten()
            .next();
        let fault_time = hit.map(|hit| hit.at);
        let mut run = TestRun {
            history: Path::new(&self.name).join(ended.history.file_name().unwrap_or_default()),
            forces_follow_up: self.forces_follow_up,
            observed,
            calls: ended.calls.clone(),
            check: Check::new(&ended.check, &ended.entries),
            incidents: Incidents::new(&ended.entries, ended.network_warnings.clone()),
            file_access: ended.file_access.clone(),
            excerpt: Vec::new(),
            // The plan depends on a run without faults, so that run must always have a result.
            is_out_of_time: self.judge.test.is_none(),
        };
        let judgment = loop {
            match self.judge.judge(&run) {
                Ok(judgment) => break judgment,
                Err(Need::Controls(controls)) => self.recorder.record(controls, self.context, slot),
                Err(Need::Time(_)) => run.is_out_of_time = true,
            }
        };
        if judgment.assessment.mark() != Mark::Survived {
            run.excerpt = self.excerpt(&ended, fault_time);
        }
        self.judge.compact(&mut run);
        Tried {
            run,
            judgment,
            was_warm: has_usual_start.is_some(),
        }
    }

    fn title(&self) -> String {
        let test = self.judge.test;
        test.map_or_else(|| format!("control run {}", self.name), TestCase::to_string)
    }

    async fn start(&self) -> Result<Deployment, RehearsalError> {
        let load = &self.judge.workload.load;
        let plan = plan(self.context, load, self.judge.test);
        // Careful steps in a run that takes shortcuts mean a confirmation, or `limits.recovery`.
        let _permit = match self.context.stride {
            Stride::Careful if self.context.request.takes_shortcuts() => {
                self.context.starts.admit().await
            }
            _ => None,
        };
        let _timer = self.context.timings.begin(Part::Start);
        let deployment = self
            .context
            .start(Part::Start, &self.name, &self.title(), &plan, load)
            .await?;
        wait_for_startup(&deployment).await;
        Ok(deployment)
    }

    /// Runs `messages.setup` on fresh processes, and saves their state if they are worth keeping.
    async fn set_up(&self, deployment: &Deployment) -> Result<(), RehearsalError> {
        if deployment.is_warm() {
            return Ok(());
        }
        deployment.set_up().await?;
        if let Some(ticket) = self.ticket
            && ticket.is_worth_keeping(deployment.cpu_time())
            && let Err(reason) = deployment.save_state().await
        {
            ticket.record_failure(reason.to_string());
        }
        Ok(())
    }

    /// Returns the processes that the next test must replace. `mark` is the result so far.
    fn unfit_processes(
        &self,
        deployment: &Deployment,
        observed: &Observed,
        mark: Mark,
    ) -> Vec<Incarnation> {
        if mark == Mark::Survived {
            return Vec::new();
        }
        let faults = observed.injected.faults.iter();
        let hits: Vec<_> = faults
            .filter_map(|fault| deployment.rehearsal().hits(*fault).pop())
            .collect();
        self.judge
            .unfit_processes(&hits, &deployment.calls().answered)
    }

    /// Observes the test on a deployment, and ends the test. An error in between leaves a history.
    async fn rehearse(
        &self,
        deployment: Deployment,
        slot: &Slot,
        with_follow_up: Option<&'a Workload>,
    ) -> Rehearsed {
        let observed = self.observe(&deployment, slot, with_follow_up).await;
        let mut observed = observed.map_err(|error| to_abort(&error));
        let mut assessment = Assessment::default();
        let mut differences = Vec::new();
        match &observed {
            Ok(observed) => {
                let calls = deployment.calls();
                differences =
                    self.judge
                        .preview(observed, &calls.answered, with_follow_up, &mut assessment);
            }
            Err(abort) => assessment.add_abort(abort, self.judge.test),
        }
        let mut problems = assessment.describe();
        problems.extend(differences.iter().map(ToString::to_string));
        let chance = self
            .judge
            .second_chance(&differences)
            .filter(|_| self.inspect.is_none());
        let mut before_chance = None;
        if let Some((chance, observed)) = chance.zip(observed.as_mut().ok())
            && observed.allows_second_chance()
        {
            before_chance = Some(Recorded::of(&deployment));
            // Without a result, the damage stands as it is.
            observed.second_run = self
                .run_again(&deployment, chance, observed)
                .await
                .ok()
                .flatten();
        }
        if let Some((sender, interrupt)) = &self.inspect {
            // The user gets addresses that bypass the proxies, which the audit would report.
            deployment.rehearsal().allow_direct_connections().await;
            let addresses = deployment.rehearsal().addresses();
            let _ = sender.send(Inspection {
                addresses,
                differences,
            });
            while !interrupt.is_raised() {
                sleep(TICK).await;
            }
        }
        let _timer = self.context.timings.begin(Part::Stop);
        let has_usual_start = deployment.is_warm().then(|| {
            let is_usual = |observed: &Observed| {
                self.judge
                    .has_usual_start(observed, &deployment.calls().answered)
            };
            observed.as_ref().is_ok_and(is_usual)
        });
        let may_keep = self.ticket.is_some() && has_usual_start != Some(false);
        let unfit = observed.as_ref().ok().filter(|_| may_keep);
        let unfit =
            unfit.map(|observed| self.unfit_processes(&deployment, observed, assessment.mark()));
        let (mut ended, paused) = deployment
            .end_test(assessment.mark().conclusion(), problems, unfit)
            .await;
        // The rules know nothing of a second chance, and would take it for the system's own recovery.
        if let Some(Recorded {
            check,
            entries,
            calls,
        }) = before_chance
        {
            ended.check = check;
            ended.entries.truncate(entries);
            ended.calls.truncate(calls);
        }
        Rehearsed {
            observed,
            ended,
            paused,
            has_usual_start,
        }
    }

    /// Submits the message again. Returns `None` if the system does not get to the end of its job.
    async fn run_again(
        &self,
        deployment: &Deployment,
        chance: Chance,
        observed: &Observed,
    ) -> Result<Option<SecondRun>, RehearsalError> {
        let _timer = deployment.begin_part(&self.context.timings, Part::Settle);
        let pace = self.judge.workload.pace;
        if let Chance::NextRun { interval, .. } = chance {
            let remaining = (observed.submitted + interval) - deployment.now();
            if !remaining.is_zero() && !deployment.leap(remaining, pace).await {
                return Ok(None);
            }
        }
        let earlier = deployment.calls().answered.len();
        if deployment.submit(1).await?.is_some() {
            return Ok(None);
        }
        let is_done = async |pending: &[Reason], quiet| {
            Ok(!pending.iter().any(|reason| self.judge.is_work(reason))
                && quiet >= pace.message_pause())
        };
        let is_finished = deployment.watch(is_done).await?.is_none();
        // A queue may drop a message whose ID it has seen before.
        let has_run = deployment.calls().answered[earlier..]
            .iter()
            .any(|call| call.received > 0);
        if !is_finished || chance == Chance::Redelivery && !has_run {
            return Ok(None);
        }
        let state = deployment
            .state()
            .await?
            .continuing(&observed.recovered.state);
        Ok(Some(SecondRun { chance, state }))
    }

    /// Runs the phases of a test on a started deployment:
    ///
    /// 1. Submits the workload and injects the faults.
    /// 2. Waits for the recovery.
    /// 3. Submits the follow-up message, if the test may still pass, or its fault can block later jobs.
    /// 4. Watches for late effects, if the test may still pass.
    async fn observe(
        &self,
        deployment: &Deployment,
        slot: &Slot,
        with_follow_up: Option<&'a Workload>,
    ) -> Result<Observed, RehearsalError> {
        let rehearsal = deployment.rehearsal();
        let timer = deployment.begin_part(&self.context.timings, Part::Fault);
        let injector = FaultPhase {
            deployment,
            slot,
            pace: self.judge.workload.pace,
            has_late_work: self.judge.workload.has_late_work(),
            poll_interval: deployment.routine().poll_interval(
                &self.judge.workload.runs[0].calls,
                self.judge.workload.has_late_work(),
            ),
            sleeps_when_idle: self.judge.workload.runs[0].has_slept,
            batch_digest: self.judge.batch_digest(),
            persistence: self.persistence,
            pause_in_job: self.judge.pause_in_job(),
            rival_lag: Cell::new(None),
        };
        self.set_up(deployment).await?;
        // This comes after the setup, whose writes must not count as the work of a message.
        let initial = deployment.state().await?;
        let submitted = deployment.now();
        let mut injected = injector
            .run(self.judge.test, self.judge.workload.load.messages)
            .await?;
        drop(timer);
        let mut start = Start {
            submitted,
            faults: injected.faults.clone(),
            state_at_error: injected
                .state_at_error
                .take()
                .map(|state| state.since(&initial)),
            initial,
            followed_up: None,
        };
        let is_forgotten = || self.is_forgotten(deployment, &injected);
        let mut recovered = self
            .settle(deployment, slot, self.judge.workload, &start, is_forgotten)
            .await?;
        // This is read before the follow-up message, whose work is not part of the recovery time.
        let recovered_at = deployment.activity(|activity| activity.latest());
        let hits = injected.faults.iter();
        let hits: Vec<_> = hits
            .map(|fault| rehearsal.hits(*fault).into_iter().next())
            .collect();
        // Further controls run only after this deployment has ended. A difference that they could
        // explain must not cost the test its remaining checks.
        let (may_pass, may_block) = self.ask(deployment, &recovered, &start, |standing| {
            (
                standing.may_pass() && hits.iter().all(Option::is_some),
                standing.is_refused() || self.judge.has_outage_in_job(),
            )
        });
        let mut follow_up = None;
        let mut is_blocked = false;
        if let Some(workload) = with_follow_up
            && (may_pass || may_block)
        {
            start.followed_up = Some(deployment.now());
            is_blocked = self
                .submit_follow_up(&injector, workload, &mut injected)
                .await?;
            if may_pass && !is_blocked {
                follow_up = Some(
                    self.settle(deployment, slot, workload, &start, || true)
                        .await?,
                );
            }
        }
        // The follow-up message has not been awaited if it only had to get through.
        let is_settled = start.followed_up.is_some() == follow_up.is_some();
        let last = follow_up.as_mut().unwrap_or(&mut recovered);
        let was_right_at_first =
            self.ask(deployment, last, &start, |standing| standing.is_finished());
        if may_pass && is_settled {
            self.watch_for_late_effects(deployment, last, &start)
                .await?;
        }
        let obstacle = describe_obstacle(deployment, &last.settled);
        if last.settled.is_idle() && is_settled {
            rehearsal.record_idle().await?;
        }
        injected.state_at_error = start.state_at_error;
        Ok(Observed {
            submitted,
            injected,
            uncertain_submission: deployment.uncertain_submission(),
            has_repeated_submission: deployment.has_repeated_submission(),
            hits,
            recovered: recovered.settled,
            recovered_at,
            obstacle,
            follow_up: follow_up.map(|recovery| recovery.settled),
            was_right_at_first,
            is_blocked,
            has_hurried: deployment.has_hurried(),
            second_run: None,
        })
    }

    /// Submits the last message of `workload`. Returns whether a permanent error for the first
    /// message, or an outage, has blocked it.
    async fn submit_follow_up(
        &self,
        injector: &FaultPhase<'_>,
        workload: &Workload,
        injected: &mut Injected,
    ) -> Result<bool, RehearsalError> {
        let deployment = injector.deployment;
        let submitted = deployment.now();
        let mut expected = None;
        let mut refusal = None;
        if let Some(test) = self
            .judge
            .test
            .filter(|test| matches!(test.fault, FaultKind::PermanentError | FaultKind::Outage))
            && let Some(point) = test.site.crash_point()
        {
            let digests = |calls: &[AnsweredCall]| -> BTreeSet<u64> {
                let calls_at_point = calls
                    .iter()
                    .filter(|answered| point.call.covers(&answered.call.normalized));
                calls_at_point
                    .map(|answered| answered.call.values[0])
                    .collect()
            };
            let next = digests(&workload.runs[0].next_calls);
            // The error must end if the harness cannot tell the requests of two messages apart.
            if test.fault.dooms_job() && next.is_disjoint(&digests(&workload.runs[0].calls)) {
                refusal = inject::narrow_error(deployment, test, injected.faults[0]);
            }
            deployment.rehearsal().disarm(injected.faults[0]);
            expected = (!next.is_empty()).then_some(point);
        }
        let rejection = deployment
            .submit_after_restart(workload.load.messages)
            .await?;
        injected.rejection = injected.rejection.take().or(rejection);
        Ok(match expected.filter(|_| injected.rejection.is_none()) {
            Some(point) => !inject::gets_through(injector, point, submitted, refusal).await,
            None => false,
        })
    }

    /// Asks the judge a question about the latest state of `recovery`.
    fn ask<T>(
        &self,
        deployment: &Deployment,
        recovery: &Recovery<'_>,
        start: &Start,
        question: impl FnOnce(&Standing<'_>) -> T,
    ) -> T {
        let calls = deployment.calls();
        let course = start.course(&calls.answered);
        question(
            &self
                .judge
                .standing(recovery.workload, &recovery.settled, course),
        )
    }

    async fn circumstances(
        &self,
        deployment: &Deployment,
        start: &Start,
    ) -> Result<Circumstances, RehearsalError> {
        let rehearsal = deployment.rehearsal();
        let terminals = rehearsal.observer().ledger(|ledger| {
            let last = ledger.subscriber_accounts().filter_map(|subscriber| {
                let (_, state) = subscriber.account.terminals.last()?;
                Some((subscriber.message.to_string(), state.clone()))
            });
            last.collect()
        });
        let dead_letters = if self.judge.test.is_some_and(TestCase::is_persistent) {
            deployment.dead_letters().await?
        } else {
            None
        };
        let hits: Vec<_> = start
            .faults
            .iter()
            .map(|fault| rehearsal.hits(*fault))
            .collect();
        let last_reply = deployment.calls().answered.last().map(|call| call.answered);
        Ok(Circumstances {
            until: last_reply.unwrap_or(start.submitted),
            followed_up: start.followed_up,
            hit: hits.first().and_then(|hits| hits.first()).cloned(),
            hit_counts: hits.iter().map(Vec::len).collect(),
            terminals,
            dead_letters,
        })
    }

    /// Watches the deployment until its state is final, or the horizon passes.
    ///
    /// The first phase watches the system and compares its state. It ends when the state is final,
    /// a long silence has passed, or the time limit is reached. If the work is then unfinished and
    /// can still be repaired, the second phase skips time up to the horizon.
    async fn settle(
        &self,
        deployment: &Deployment,
        slot: &Slot,
        workload: &'a Workload,
        start: &Start,
        is_forgotten: impl Fn() -> bool,
    ) -> Result<Recovery<'a>, RehearsalError> {
        let timer = deployment.begin_part(&self.context.timings, Part::Settle);
        let initial = &start.initial;
        let mut final_state = None;
        // After a long silence: the work that is still pending, which is left to the second phase.
        let mut left_to_timers = None;
        let failing: &[FaultId] = if self.judge.only_holds_calls() {
            &[]
        } else {
            &start.faults
        };
        // Reading the state is costly, so it is not read again during this part of a silence.
        let mut reads_paused = Duration::ZERO..Duration::ZERO;
        let is_final = async |pending: &[Reason], quiet: Duration| {
            // Skipping time uses the CPU, so such a test keeps its slot.
            if quiet > WAITING && deployment.waits_in_real_time() {
                slot.release();
            }
            let has_work = pending.iter().any(|reason| self.judge.is_work(reason));
            let is_long = deployment.is_skipping() && quiet > workload.pace.long_silence();
            left_to_timers = is_long.then(|| pending.to_vec());
            match workload.pace.next(has_work, quiet) {
                Next::ExpireDeliveries => {
                    return Ok(!skip_visibility_timeouts(deployment, failing).await && is_long);
                }
                Next::Compare if is_long || !reads_paused.contains(&quiet) => {}
                Next::Compare | Next::Wait => return Ok(false),
            }
            let state = deployment.state().await?.since(initial);
            let circumstances = self.circumstances(deployment, start).await?;
            let comparison = self.judge.open_differences(
                workload,
                &state,
                &circumstances,
                start.course(&deployment.calls().answered),
            );
            let memory = Memory {
                // No proxy sees a write to a file, so the calls do not show what was repeated.
                is_forgotten: !workload.has_files(&state) && is_forgotten(),
                are_all_restarted: deployment.activity(|activity| activity.are_all_restarted()),
                // With several messages, the order of the times varies even without a fault.
                may_act_on_order: workload.load.messages == 1 && deployment.routine().has_timers(),
            };
            let wait = workload.pace.remaining_wait(&comparison, memory);
            final_state = wait.is_some_and(|wait| quiet >= wait).then_some(state);
            reads_paused = quiet..wait.unwrap_or(quiet + workload.pace.observe / 2);
            Ok(final_state.is_some() || is_long)
        };
        let mut unfinished = deployment.watch(is_final).await?;
        if let Some(reasons) = left_to_timers
            && final_state.is_none()
        {
            unfinished.get_or_insert(Unfinished {
                reasons,
                ..Unfinished::default()
            });
        }
        if let Some(unfinished) = &mut unfinished {
            unfinished
                .reasons
                .retain(|reason| self.judge.is_work(reason));
        }
        // Another read could catch a periodic task in the middle of its writes.
        let state = match final_state {
            Some(state) => state,
            None => deployment.state().await?.since(initial),
        };
        let settled = Settled {
            state,
            unfinished,
            circumstances: self.circumstances(deployment, start).await?,
            waits: Vec::new(),
        };
        let mut recovery = Recovery { workload, settled };
        drop(timer);
        let differences = self.ask(deployment, &recovery, start, |standing| {
            standing
                .awaits_recovery()
                .then(|| standing.compare().differences.clone())
        });
        if let Some(differences) = differences {
            self.suspect(&recovery.settled, differences);
            self.skip_time(deployment, &mut recovery, start, Age::Horizon)
                .await?;
        }
        Ok(recovery)
    }

    /// Reports a wrong state at once, unless work is known to be on its way.
    fn suspect(&self, settled: &Settled, differences: Vec<Difference>) {
        if let Some(test) = self.judge.test
            && settled.is_idle()
            && !self.judge.workload.has_late_work()
        {
            // The receiver is gone only if the run is over.
            let _ = self.suspicions.send(Suspicion {
                test: test.clone(),
                differences,
            });
        }
    }

    /// Lets a test that seems to have passed run on, because a retry may still be due.
    async fn watch_for_late_effects(
        &self,
        deployment: &Deployment,
        recovery: &mut Recovery<'a>,
        start: &Start,
    ) -> Result<(), RehearsalError> {
        match self.judge.late_watch(&recovery.settled) {
            Some(age) => self.skip_time(deployment, recovery, start, age).await,
            None => Ok(()),
        }
    }

    /// Skips up to `age`, and updates `recovery` whenever the system has done something new. Stops
    /// early once work was done twice, or unfinished work is finished.
    async fn skip_time(
        &self,
        deployment: &Deployment,
        recovery: &mut Recovery<'a>,
        start: &Start,
        age: Age,
    ) -> Result<(), RehearsalError> {
        let Some(mut wait) =
            deployment.begin_wait(age, recovery.workload.pace, recovery.settled.is_idle())
        else {
            return Ok(());
        };
        let timings = &self.context.timings;
        let _timer = deployment.begin_part(
            timings,
            match (age, self.context.stride) {
                (Age::Late, _) => Part::Watch,
                (Age::Horizon, Stride::Fast) => Part::Horizon,
                (Age::Horizon, Stride::Careful) => Part::CarefulHorizon,
            },
        );
        let awaits_recovery = age == Age::Horizon
            && self.ask(deployment, recovery, start, |standing| {
                if let Some(test) = self.judge.test {
                    timings.explain_horizon(test.to_string(), standing.doubt());
                }
                !standing.is_finished()
            });
        let expects_timer = self.judge.expects_timer(&recovery.settled);
        recovery.settled.waits.push(Wait {
            age,
            before: recovery.settled.state.clone(),
            was_idle: recovery.settled.is_idle(),
            end: WaitEnd::Activity,
            before_leap: None,
        });
        let has_no_sweeper =
            self.context.has_no_sweeper && awaits_recovery && !self.judge.workload.has_late_work();
        loop {
            let settled = &mut recovery.settled;
            // A job that a worker keeps in its memory can have timers of its own.
            if has_no_sweeper && settled.is_idle() {
                wait.rule_out_sweepers();
            }
            let end = to_wait_end(&wait.next().await);
            let was_idle = settled.is_idle();
            let previous = std::mem::replace(
                &mut settled.state,
                deployment.state().await?.since(&start.initial),
            );
            settled.circumstances = self.circumstances(deployment, start).await?;
            if awaits_recovery && end != WaitEnd::Blocked {
                let mut reasons = deployment.pending().await?;
                // No fault holds a call any more, but a delivery can be waiting for its turn.
                reasons.retain(|reason| {
                    self.judge.is_work(reason) && !matches!(reason, Reason::Held { .. })
                });
                let unfinished = settled.unfinished.get_or_insert_default();
                unfinished.update(reasons, wait.waited(), end);
                unfinished.is_progressing |= wait.has_interrupted_work();
                wait.set_idle(settled.is_idle());
            }
            let record = settled.waits.last_mut().expect("the wait was added");
            record.end = end;
            // A restarted worker can keep renewing the lease of the dead one (`heartbeat-outlives-crash`).
            // Libraries avoid that with a new name for each start.
            let may_end_live_lease = wait
                .paused_heartbeats()
                .iter()
                .any(|call| !self.judge.flow.uses_library(call));
            if wait.has_leaped() && (!expects_timer || may_end_live_lease) {
                record.before_leap.get_or_insert((previous, was_idle));
            }
            let is_decided = |standing: &Standing<'_>| {
                standing.is_beyond_repair() || awaits_recovery && standing.is_finished()
            };
            if end != WaitEnd::Activity || self.ask(deployment, recovery, start, is_decided) {
                return Ok(());
            }
        }
    }

    /// Returns whether no process can have a late effect of the fault in its memory. A process that
    /// outlives its fault always can.
    fn is_forgotten(&self, deployment: &Deployment, injected: &Injected) -> bool {
        let Some(test) = self.judge.test.filter(|_| !self.judge.only_holds_calls()) else {
            return true;
        };
        let first = injected.faults.iter().take(1);
        let hit = first
            .flat_map(|fault| deployment.rehearsal().hits(*fault))
            .next();
        test.then.is_none()
            && test.fault.stops_process()
            && hit.is_some_and(|hit| {
                deployment.activity(|activity| activity.is_forgotten(&hit.incarnation.role, hit.at))
            })
    }

    /// Returns the history lines of the faults, and of the work just before and after the first.
    fn excerpt(&self, ended: &Ended, fault_time: Option<Moment>) -> Vec<String> {
        let routine = self.context.routine.borrow();
        let work = ended.calls.iter().filter(|call| routine.is_work(call));
        let (after, before): (Vec<_>, Vec<_>) =
            work.partition(|call| fault_time.is_some_and(|at| call.answered > at));
        let before = before.into_iter().rev().take(EXCERPT_CALLS);
        let shown = before.chain(after.into_iter().take(EXCERPT_CALLS));
        let shown: Vec<CallId> = shown.map(|answered| answered.call.id).collect();
        let mut faults = Vec::new();
        let mut has_exited = false;
        let cited = ended.entries.iter().filter(|entry| match &entry.event {
            Event::Called { call, .. } => shown.contains(call),
            Event::Triggered { fault, .. } if !faults.contains(fault) => {
                faults.push(*fault);
                true
            }
            Event::Exited { .. } => !std::mem::replace(&mut has_exited, true),
            _ => false,
        });
        let cited: Vec<u64> = cited.map(|entry| entry.seq).collect();
        timeline::failure_excerpt(&ended.entries, &cited)
    }
}

async fn wait_for_startup(deployment: &Deployment) {
    while !deployment.activity(|activity| activity.starting().is_empty()) {
        deployment.pass(2 * TICK).await;
    }
}

fn to_abort(error: &RehearsalError) -> Abort {
    let cause = match error {
        RehearsalError::Process(ProcessError::Failed(cause)) => match &**cause {
            ProcessError::CrashLoop { .. } => AbortCause::CrashLoop,
            ProcessError::NotReady(process) if process.cause.is_idle_timeout() => {
                AbortCause::NeverReady
            }
            _ => AbortCause::Harness,
        },
        _ => AbortCause::Harness,
    };
    Abort {
        cause,
        text: error.to_string(),
    }
}

fn to_wait_end(passed: &Passed) -> WaitEnd {
    match passed {
        Passed::Activity => WaitEnd::Activity,
        Passed::End => WaitEnd::Elapsed,
        Passed::CutShort => WaitEnd::CutShort,
        Passed::Blocked(_) => WaitEnd::Blocked,
    }
}

/// Says why time could not be skipped as far as a test has asked.
fn describe_obstacle(deployment: &Deployment, settled: &Settled) -> Option<String> {
    if let Some(obstacle) = deployment.rehearsal().timekeeper().time().obstacle() {
        return Some(obstacle.to_string());
    }
    settled.has_wait_end(WaitEnd::CutShort).then(|| {
        "a process never sleeps, keeps crashing, or has a heartbeat of under a second".to_owned()
    })
}

/// Makes the messages that running processes have abandoned visible again. A real queue does the
/// same later. `failing` has the faults that can fail a job. Returns whether there were any messages.
async fn skip_visibility_timeouts(deployment: &Deployment, failing: &[FaultId]) -> bool {
    // Ending a timeout early would make the recovery look faster than it is.
    if deployment.manifest().limits.recovery.is_some() && deployment.is_skipping() {
        return false;
    }
    let hits = failing
        .iter()
        .flat_map(|fault| deployment.rehearsal().hits(*fault));
    let last_hit = hits.map(|hit| hit.call).max();
    // A library can acknowledge a finished job much later, as apalis does with its next poll. So a
    // delivery that met no fault is left to the library's own timers, if time can be skipped.
    let is_abandoned = |delivery: &Delivery| {
        let has_library = deployment.manifest().dependencies[&delivery.dependency]
            .preset
            .is_some();
        let met_fault = last_hit.is_some_and(|hit| delivery.call <= hit);
        met_fault || !has_library || !deployment.is_skipping()
    };
    let mut has_expired = false;
    for process in deployment.rehearsal().incarnations() {
        let consumes = &deployment.manifest().processes[&process.role].consumes;
        let times_out = consumes.iter().any(|(dependency, _)| {
            let mode = deployment.manifest().protocol_of(dependency).receive_mode();
            !mode.is_some_and(ReceiveMode::is_subscription)
        });
        // Expiring such a lease would hide a job that a live worker never gives up.
        let renews = consumes.iter().any(|(dependency, queue)| {
            deployment.manifest().dependencies[dependency]
                .config
                .renews_leases(queue)
        });
        if times_out
            && !renews
            && deployment
                .rehearsal()
                .expire_deliveries(&process, is_abandoned)
                .await
                > 0
        {
            deployment.disturb();
            has_expired = true;
        }
    }
    has_expired
}
