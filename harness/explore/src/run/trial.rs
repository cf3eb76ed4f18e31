//! Runs the phases of one test on a fresh or a warm deployment, and records what they show.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::mpsc::Sender;

use rehearsal_checker::check::CheckResult;
use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::ids::Incarnation;
use rehearsal_engine::rehearsal::{Plan, ProcessError, RehearsalError, Stride};
use rehearsal_run::scheduler::Runtime;
use rehearsal_run::{Interrupt, Slot};
use rehearsal_verdict::behavior::workload::Workload;
use rehearsal_verdict::compare::Difference;
use rehearsal_verdict::judge::classify::Assessment;
use rehearsal_verdict::judge::compact::compact;
use rehearsal_verdict::judge::test::{Judge, Judgment, Need};
use rehearsal_verdict::judge::{advice, warm};
use rehearsal_verdict::model::point::{Load, TestCase};
use rehearsal_verdict::recording::control::Variant;
use rehearsal_verdict::recording::test::{
    Abort, AbortCause, Check, Incidents, Injected, Observed, Settled, TestRun,
};
use rehearsal_verdict::timing::finish::{TICK, WaitEnd};
use rehearsal_verdict::{FaultKind, Mark};

use crate::inject::{self, FaultPhase, Persistence, prepare};
use crate::observe::recorder::Recorder;
use crate::run::excerpt::excerpt;
use crate::run::pool::Ticket;
use crate::run::recovery::{Start, Watcher};
use crate::run::second_run::run_again;
use crate::system::clock::sleep;
use crate::system::deployment::{Context, Deployment, Ended, Paused};
use crate::system::standby::Warm;
use crate::system::timings::Part;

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
            run.excerpt = excerpt(&self.context.routine(), &ended, fault_time);
        }
        compact(&self.judge, &mut run);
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
            && let Err(reason) = deployment.save_state(self.context).await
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
        warm::unfit_processes(&self.judge, &hits, &deployment.calls().answered)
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
        let chances = self.judge.second_chances(&differences);
        let mut before_chance = None;
        if let Ok(observed) = &mut observed
            && !chances.is_empty()
            && self.inspect.is_none()
            && observed.allows_second_chance()
        {
            before_chance = Some(Recorded::of(&deployment));
            // Without a result, the damage stands as it is.
            let _timer = deployment.begin_part(&self.context.timings, Part::Settle);
            let second_run = run_again(&self.judge, &deployment, chances, observed).await;
            observed.second_run = second_run.ok().flatten();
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
                warm::has_usual_start(&self.judge, observed, &deployment.calls().answered)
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
            batch_digest: advice::batch_digest(&self.judge),
            persistence: self.persistence,
            pause_in_job: advice::pause_in_job(&self.judge),
            rival_lag: Cell::new(None),
            workload: self.judge.workload,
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
            has_expired_twice: injected.has_expired_twice,
            initial,
            followed_up: None,
        };
        let watcher = Watcher {
            deployment,
            context: self.context,
            judge: self.judge,
            suspicions: self.suspicions,
        };
        let is_forgotten = || self.is_forgotten(deployment, &injected);
        let mut recovered = watcher
            .settle(slot, self.judge.workload, &start, is_forgotten)
            .await?;
        // This is read before the follow-up message, whose work is not part of the recovery time.
        let recovered_at = deployment.activity(|activity| activity.latest());
        let hits = injected.faults.iter();
        let hits: Vec<_> = hits
            .map(|fault| rehearsal.hits(*fault).into_iter().next())
            .collect();
        // Further controls run only after this deployment has ended. A difference that they could
        // explain must not cost the test its remaining checks.
        let (may_pass, may_block) = watcher.ask(&recovered, &start, |standing| {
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
                follow_up = Some(watcher.settle(slot, workload, &start, || true).await?);
            }
        }
        // The follow-up message has not been awaited if it only had to get through.
        let is_settled = start.followed_up.is_some() == follow_up.is_some();
        let last = follow_up.as_mut().unwrap_or(&mut recovered);
        let was_right_at_first = watcher.ask(last, &start, |standing| standing.is_finished());
        if may_pass && is_settled {
            watcher.watch_for_late_effects(last, &start).await?;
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
            changed_keys: rehearsal.changed_keys(),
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
            .filter(|test| test.fault.dooms_job() || test.fault == FaultKind::Outage)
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
            if test.fault == FaultKind::PermanentError
                && next.is_disjoint(&digests(&workload.runs[0].calls))
            {
                refusal = inject::narrow_error(deployment, test, injected.faults[0]);
            }
            deployment.rehearsal().disarm(injected.faults[0]);
            expected = (!next.is_empty()).then_some((test.fault, point));
        }
        let rejection = deployment
            .submit_after_restart(workload.load.messages)
            .await?;
        injected.rejection = injected.rejection.take().or(rejection);
        Ok(match expected.filter(|_| injected.rejection.is_none()) {
            Some((fault, point)) => {
                !inject::gets_through(injector, fault, point, submitted, refusal).await
            }
            None => false,
        })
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

/// Says why time could not be skipped as far as a test has asked.
fn describe_obstacle(deployment: &Deployment, settled: &Settled) -> Option<String> {
    if let Some(obstacle) = deployment.rehearsal().timekeeper().time().obstacle() {
        return Some(obstacle.to_string());
    }
    settled.has_wait_end(WaitEnd::CutShort).then(|| {
        "a process never sleeps, keeps crashing, or has a heartbeat of under a second".to_owned()
    })
}
