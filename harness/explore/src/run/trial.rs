//! Runs one test on a fresh deployment: injects the fault, waits for the system to recover, and
//! compares the state.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use rehearsal_checker::history::{Event, ExitCause};
use rehearsal_checker::model::Delivery;
use rehearsal_checker::timeline;
use rehearsal_core::call::ReplyKind;
use rehearsal_core::duration::describe;
use rehearsal_core::ids::{CallId, FaultId};
use rehearsal_core::text::short_list;
use rehearsal_engine::rehearsal::{
    AnsweredCall, Conflict, Hit, Passed, Reason, RehearsalError, Stride,
};
use rehearsal_manifest::protocol::ReceiveMode;
use rehearsal_run::{Interrupt, Slot};

use crate::compare::{Comparison, Difference, DifferenceKind, State};
use crate::judge::classify::{Assessment, Observation};
use crate::judge::confirm::Shortcut;
use crate::judge::doomed::{Doomed, Writes, excuse_missing_terminal_state};
use crate::judge::finish::{Memory, Next, TICK, Unfinished, is_only_delayed, is_unusual_work};
use crate::judge::horizon::{Age, drop_unawaited_work};
use crate::judge::retry_traces::RetryTraces;
use crate::model::error::ExploreError;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{Event as FlowEvent, Flow, FlowCall};
use crate::model::mark::Mark;
use crate::model::outcome::{FollowUp, ReasonId};
use crate::model::point::{Phase, TestCase};
use crate::model::trace::Trace;
use crate::observe::baseline::{Baseline, Workload};
use crate::run::settled::{Allowances, Settled, Wait};
use crate::system::clock::sleep;
use crate::system::deployment::{Context, Deployment, Ended};
use crate::system::inject::{FaultPhase, Injected, prepare};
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
    pub(crate) context: &'a Context,
    pub(crate) baseline: &'a Baseline,
    pub(crate) flow: &'a Flow,
    pub(crate) workload: &'a Workload,
    /// Whether to submit the follow-up message even if the fault stops its process.
    pub(crate) forces_follow_up: bool,
    /// The test, or `None` for a run without faults.
    pub(crate) test: Option<&'a TestCase>,
    /// Whether the test is a [queued hold](crate::plan::race::is_queued_hold).
    pub(crate) is_queued_hold: bool,

    pub(crate) suspicions: &'a Sender<Suspicion>,
    /// The name of the rehearsal's directory.
    pub(crate) name: String,
    /// If set, the deployment is sent here and keeps running until the interrupt.
    pub(crate) inspect: Option<(Sender<Inspection>, Interrupt)>,
}

/// The result of a [`Trial`].
pub(crate) struct TrialResult {
    pub(crate) assessment: Assessment,
    pub(crate) comparison: Comparison,
    /// Facts that limit what a pass means, but do not fail the test.
    pub(crate) notes: Vec<String>,
    /// The crash points after the first fault, or of the whole workload if there is no fault.
    pub(crate) trace: Trace,
    pub(crate) excerpt: Vec<String>,
    pub(crate) sequence: Vec<FlowEvent>,
    pub(crate) history: std::path::PathBuf,
    /// Whether every fault was triggered.
    pub(crate) is_reached: bool,
    pub(crate) follow_up: Option<FollowUp>,
    /// The time from the first fault to the end of the work.
    pub(crate) recovery: Option<Duration>,
    pub(crate) shortcut: Shortcut,
    pub(crate) is_cut_short: bool,
    /// See the same field of `Outcome`.
    pub(crate) awaited_sweeper: bool,
}

impl TrialResult {
    /// Records that the control runs for the follow-up message ended with `error`.
    fn skip_follow_up(&mut self, error: &ExploreError) {
        self.follow_up = Some(FollowUp::Skipped);
        let text = format!(
            "no follow-up message was submitted, because a control run with more messages did not \
             pass: {error}"
        );
        if error.is_harness_error() {
            self.assessment
                .add(Mark::Error, ReasonId::RehearsalFailed, text);
        } else {
            self.notes.push(text);
        }
    }
}

/// What a trial saw while its deployment was running.
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
struct Observed<'a> {
    submitted: Instant,
    injected: Injected,
    uncertain_submission: Option<String>,
    has_repeated_submission: bool,
    hits: Vec<Option<Hit>>,
    recovered: Settled<'a>,
    /// When the work for `recovered` ended.
    recovered_at: Instant,
    /// The reason why time could not be skipped as far as the test asked.
    obstacle: Option<String>,
    /// When the follow-up message was submitted, and the state after it.
    follow_up: Option<(Instant, Settled<'a>)>,
    /// Whether the state was right until the watch for late effects, so that any damage comes from a
    /// timer that the fault has started.
    was_right_at_first: bool,
    /// See [`ReasonId::BlockedQueue`].
    is_blocked: bool,
    has_hurried: bool,
}

impl<'a> Observed<'a> {
    /// Returns the state after the follow-up message, unless the recovery was already wrong.
    fn after_follow_up(&self) -> Option<&Settled<'a>> {
        let (_, settled) = self.follow_up.as_ref()?;
        self.recovered
            .compare()
            .differences
            .is_empty()
            .then_some(settled)
    }

    fn shortcut(&self) -> Shortcut {
        if self.recovered.is_changed_by_leap() || self.decisive().is_changed_by_leap() {
            Shortcut::Decisive
        } else if self.has_hurried {
            Shortcut::Hurried
        } else {
            Shortcut::None
        }
    }

    /// Returns the state that decides the result.
    fn decisive(&self) -> &Settled<'a> {
        self.after_follow_up().unwrap_or(&self.recovered)
    }
}

/// What a test knows when its recovery begins.
struct Start<'a> {
    /// The state before the workload, and the time at which the workload began.
    initial: &'a State,
    submitted: Instant,
    faults: Vec<FaultId>,
    /// See [`Doomed::PermanentError`].
    at_error: Vec<Difference>,
    /// When the follow-up message was submitted. Its writes are not those of the first job.
    followed_up: Option<Instant>,
}

impl<'a> Trial<'a> {
    /// Runs the rehearsal, and judges it after its deployment has ended. If the state differs, this
    /// can start further control runs.
    pub(crate) fn run(&self, slot: &Slot) -> Result<TrialResult, RehearsalError> {
        // The controls come first, because the running test compares its state with theirs.
        let with_follow_up = self
            .needs_follow_up()
            .then(|| self.workload.with_follow_up(self.context, slot));
        let rehearsed = slot.block_on(self.rehearse(slot, with_follow_up.and_then(Result::ok)));
        let (observed, mut ended) = rehearsed.map_err(RehearsalError::Thread)??;
        let mut result = TrialResult {
            assessment: Assessment::default(),
            comparison: Comparison::default(),
            notes: ended.network_warnings.clone(),
            trace: Trace::default(),
            excerpt: Vec::new(),
            sequence: Vec::new(),
            history: ended.history.clone(),
            is_reached: true,
            follow_up: None,
            recovery: None,
            shortcut: Shortcut::None,
            is_cut_short: false,
            awaited_sweeper: false,
        };
        let mut fault_time = None;
        match observed {
            Ok(mut observed) => {
                self.allow_two_submissions(&mut observed, slot, &mut result);
                // The order matters. If further controls explain the differences of the recovery,
                // `decisive` changes to the state after the follow-up message.
                self.run_further_controls(&observed.recovered, slot, &mut result);
                self.run_further_controls(observed.decisive(), slot, &mut result);
                fault_time = observed.hits.iter().flatten().next().map(|hit| hit.at);
                let phase = match fault_time {
                    Some(at) => (Phase::Recovery, Some(at)),
                    None => (Phase::Work, Some(observed.submitted)),
                };
                let routine = self.context.routine.borrow();
                // Second faults are planned from this trace, so it must leave out the follow-up's
                // calls.
                let followed_up = observed.follow_up.as_ref().map(|(at, _)| *at);
                let is_tested =
                    |call: &AnsweredCall| followed_up.is_none_or(|at| call.answered < at);
                let calls = &ended.calls[..ended.calls.partition_point(is_tested)];
                let generated = &self.baseline.generated_names;
                result.trace = Trace::new(
                    calls,
                    &routine,
                    generated,
                    phase,
                    self.workload.load.messages,
                );
                self.assess(&observed, &mut result);
                result.notes.extend(self.late_kill(&observed, calls));
                // A race at startup holds its call before the first message is submitted.
                let began = fault_time.map_or(observed.submitted, |at| at.min(observed.submitted));
                note_incidents(&ended, began, self.workload.load.is_race, &mut result);
                let work =
                    &calls[calls.partition_point(|call| call.answered < observed.submitted)..];
                let system = (&**self.context.manifest(), &**routine);
                result.sequence = self.flow.sequence(
                    system,
                    work,
                    &observed.hits,
                    self.test.is_some_and(|test| test.fault == FaultKind::Race),
                );
            }
            Err(error) => result.assessment.add_error(&error, self.test),
        }
        if self.test.is_some_and(|test| test.fault.dooms_job()) {
            excuse_missing_terminal_state(
                &mut ended.check.violations,
                self.context.manifest().terminal.len(),
            );
        }
        result
            .assessment
            .add_check(&ended.check, self.test.is_some());
        result
            .assessment
            .add_refused_writes(&ended.file_access, &self.workload.runs[0].file_access);
        if let Some(Err(error)) = with_follow_up
            && result.assessment.is_empty()
        {
            result.skip_follow_up(error);
        }
        if result.assessment.mark() == Mark::Survived {
            result.sequence.clear();
        } else {
            result.excerpt = self.excerpt(&ended, fault_time);
        }
        Ok(result)
    }

    /// Runs the controls that could explain the differences of `settled`.
    fn run_further_controls(&self, settled: &Settled<'_>, slot: &Slot, result: &mut TrialResult) {
        let workload = settled.workload;
        let run = || {
            if let Some(age) = settled.unexplained_age() {
                workload.learn_drift(age, self.context, slot)?;
            }
            if workload.could_explain(&settled.compare()) {
                workload.refine(self.context, slot)?;
            }
            Ok::<_, &ExploreError>(())
        };
        if result.assessment.is_empty()
            && let Err(error) = run()
        {
            let text = format!("cannot check the differences with more control runs: {error}");
            result
                .assessment
                .add(Mark::Error, ReasonId::RehearsalFailed, text);
        }
    }

    /// Accepts the state of two whole submissions if the client had to repeat one. Repeating it is
    /// the client's choice, unless the manifest says that doing so is harmless.
    fn allow_two_submissions(
        &self,
        observed: &mut Observed<'a>,
        slot: &Slot,
        result: &mut TrialResult,
    ) {
        let load = &self.workload.load;
        let recovered = &mut observed.recovered;
        if observed.has_repeated_submission
            && load.messages == 1
            && !self
                .context
                .manifest()
                .messages
                .submit_of(load.kind_of(1))
                .is_idempotent()
            && !recovered.compare().differences.is_empty()
            // A second submission cannot take a request back.
            && !recovered.compare().has_request(DifferenceKind::Missing)
        {
            recovered.twice = self.workload.submitted_twice(self.context, slot);
            if recovered.compare().differences.is_empty() {
                let note = "the client repeated its submission, and both took effect; if that is \
                    wrong, set `idempotent: true` under `submit`";
                result.notes.push(note.to_owned());
                // The follow-up message was compared with the result of one submission.
                observed.follow_up = None;
            }
        }
    }

    /// Starts a deployment, observes the test on it, and ends it. The outer error means that the
    /// deployment did not start. The inner error comes from the test, which then still has a
    /// history.
    async fn rehearse(
        &self,
        slot: &Slot,
        with_follow_up: Option<&'a Workload>,
    ) -> Result<(Result<Observed<'a>, RehearsalError>, Ended), RehearsalError> {
        let manifest = self.context.manifest();
        let load = &self.workload.load;
        // The additional message is the follow-up message.
        let mut plan = self.context.plan(load, load.messages + 1, 0);
        if let Some(test) = self.test {
            prepare(test, manifest, &mut plan);
            self.context.lend_snapshots(&mut plan);
        }

        let title = self
            .test
            .map_or_else(|| format!("control run {}", self.name), TestCase::to_string);
        // Careful steps in a run that takes shortcuts mean a confirmation, or `limits.recovery`.
        let permit = match self.context.stride {
            Stride::Careful if self.context.request.takes_shortcuts() => {
                self.context.starts.admit(|| false).await
            }
            _ => None,
        };
        let timer = self.context.timings.begin(Part::Start);
        let deployment = self
            .context
            .start(&self.name, &title, (&plan, load))
            .await?;
        while !deployment.activity(|activity| activity.starting().is_empty()) {
            deployment.pass(2 * TICK).await;
        }
        drop(timer);
        drop(permit);
        let observed = self.observe(&deployment, slot, with_follow_up).await;
        let mut assessment = Assessment::default();
        let mut differences = Vec::new();
        match &observed {
            Ok(observed) => {
                let settled = observed.decisive();
                let comparison = settled.compare();
                assessment.add_state(&comparison, settled.unfinished.as_ref(), manifest);
                differences = comparison.differences;
            }
            Err(error) => assessment.add_error(error, self.test),
        }
        let mut problems = assessment.describe();
        problems.extend(differences.iter().map(ToString::to_string));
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
        let ended = deployment
            .end(assessment.mark().conclusion(), problems)
            .await;
        Ok((observed, ended))
    }

    /// Runs the phases of a test on a started deployment:
    ///
    /// 1. Submits the workload and injects the faults.
    /// 2. Waits for the recovery.
    /// 3. Submits the follow-up message, if the test may still pass or had a permanent error.
    /// 4. Watches for late effects, if the test may still pass.
    async fn observe(
        &self,
        deployment: &Deployment,
        slot: &Slot,
        with_follow_up: Option<&'a Workload>,
    ) -> Result<Observed<'a>, RehearsalError> {
        let rehearsal = deployment.rehearsal();
        let timer = self.context.timings.begin(Part::Fault);
        let injector = FaultPhase {
            deployment,
            slot,
            pace: self.workload.pace,
            has_late_work: self.workload.has_late_work(),
            poll_interval: deployment
                .routine()
                .poll_interval(&self.workload.runs[0].calls, self.workload.has_late_work()),
            sleeps_when_idle: self.workload.runs[0].has_slept,
            rival_lag: Cell::new(None),
        };
        deployment.set_up().await?;
        // This comes after the setup, whose writes must not count as the work of a message.
        let initial = deployment.state().await?;
        let submitted = deployment.now();
        let mut injected = injector.run(self.test, self.workload.load.messages).await?;
        drop(timer);
        let mut start = Start {
            initial: &initial,
            submitted,
            faults: injected.faults.clone(),
            at_error: self.all_differences(injected.state_at_error.take(), &initial),
            followed_up: None,
        };
        let is_forgotten = || self.is_forgotten(deployment, &injected);
        let mut recovered = self
            .settle(deployment, slot, self.workload, &start, is_forgotten)
            .await?;
        // This is read before the follow-up message, whose work is not part of the recovery time.
        let recovered_at = deployment.activity(|activity| activity.latest());
        let hits = injected.faults.iter();
        let hits: Vec<_> = hits
            .map(|fault| rehearsal.hits(*fault).into_iter().next())
            .collect();
        // Further controls run only after this deployment has ended. A difference that they could
        // explain must not cost the test its remaining checks.
        let may_pass = recovered.is_idle()
            && hits.iter().all(Option::is_some)
            && (self.workload.could_explain(&recovered.compare())
                || recovered.compare().differences.is_empty());
        let mut follow_up = None;
        let mut is_blocked = false;
        let is_refused = matches!(
            recovered.allowances.doomed,
            Some(Doomed::PermanentError { .. })
        );
        if let Some(workload) = with_follow_up
            && (may_pass || is_refused)
        {
            let followed_up = deployment.now();
            start.followed_up = Some(followed_up);
            is_blocked = self
                .submit_follow_up(&injector, workload, &mut injected)
                .await?;
            if may_pass && !is_blocked {
                let settled = self.settle(deployment, slot, workload, &start, || true);
                follow_up = Some((followed_up, settled.await?));
            }
        }
        // The follow-up message has not been awaited if it only had to get through.
        let is_settled = start.followed_up.is_some() == follow_up.is_some();
        let last = follow_up
            .as_mut()
            .map_or(&mut recovered, |(_, settled)| settled);
        let was_right_at_first = last.is_finished();
        if may_pass && is_settled {
            self.watch_for_late_effects(deployment, last, &start)
                .await?;
        }
        let obstacle = describe_obstacle(deployment, &last.waits);
        if last.is_idle() && is_settled {
            rehearsal.record_idle().await?;
        }
        Ok(Observed {
            submitted,
            injected,
            uncertain_submission: deployment.uncertain_submission(),
            has_repeated_submission: deployment.has_repeated_submission(),
            hits,
            recovered,
            recovered_at,
            obstacle,
            follow_up,
            was_right_at_first,
            is_blocked,
            has_hurried: deployment.has_hurried(),
        })
    }

    /// Submits the last message of `workload`. Returns whether a permanent error for the first
    /// message has blocked it.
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
            .test
            .filter(|test| test.fault == FaultKind::PermanentError)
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
            if next.is_disjoint(&digests(&workload.runs[0].calls)) {
                refusal = injector.narrow_error(test, injected.faults[0]);
            }
            deployment.rehearsal().disarm(injected.faults[0]);
            expected = (!next.is_empty()).then_some(point);
        }
        let rejection = deployment
            .submit_after_restart(workload.load.messages)
            .await?;
        injected.rejection = injected.rejection.take().or(rejection);
        Ok(match expected.filter(|_| injected.rejection.is_none()) {
            Some(point) => !injector.gets_through(point, submitted, refusal).await,
            None => false,
        })
    }

    /// Collects the facts that can excuse a difference from the fault-free runs, such as a repeat
    /// that `delivery: at-least-once` allows.
    async fn allowances(
        &self,
        deployment: &Deployment,
        start: &Start<'_>,
    ) -> Result<Allowances<'a>, RehearsalError> {
        let excuse = self.excuse(deployment).await?;
        let doomed = self.doomed(deployment, start);
        let hits = start
            .faults
            .first()
            .map(|fault| deployment.rehearsal().hits(*fault))
            .unwrap_or_default();
        let calls = deployment.calls();
        let held = hits.first().and_then(|hit| {
            calls
                .answered
                .iter()
                .find(|answered| answered.call.id == hit.call)
        });
        let is_doomed = doomed.is_some();
        let may_retry = !hits.is_empty() && !self.only_holds_calls();
        let work = &calls.answered[calls
            .answered
            .partition_point(|call| call.answered < start.submitted)..];
        // A write that a process makes at each start is not part of an error path.
        let routine = deployment.routine();
        let work: Vec<AnsweredCall> = work
            .iter()
            .filter(|call| !routine.is_startup_reply(call))
            .cloned()
            .collect();
        Ok(Allowances {
            excuse,
            repeats: self.allowed_repeats(deployment, &start.faults),
            doomed,
            is_queued_hold: self.is_queued_hold,
            held_write: held
                .filter(|held| held.kind != ReplyKind::Empty)
                .map(|held| (*held.call.normalized).clone()),
            traces: may_retry.then(|| {
                RetryTraces::new(self.flow, &work, &self.workload.runs[0].calls, is_doomed)
            }),
        })
    }

    /// Returns whether a process outlives the fault, so that it may be left unable to work
    /// (`dead-thread`).
    fn needs_follow_up(&self) -> bool {
        // A race has a second message already.
        let test = self.test.filter(|test| {
            !test.every && test.fault != FaultKind::Race && !test.awaits_acknowledgment
        });
        test.is_some_and(|test| {
            // A second copy of a sample works on the same rows, and so shows little.
            self.forces_follow_up
                || !self.workload.load.is_sample()
                    && test.parts().any(|part| !part.fault.stops_process())
        })
    }

    /// Returns the requests that `delivery: at-least-once` allows the system to repeat, once for
    /// each time that one of `faults` was triggered.
    fn allowed_repeats(&self, deployment: &Deployment, faults: &[FaultId]) -> Vec<&'a FlowCall> {
        let parts = self.test.into_iter().flat_map(TestCase::parts).zip(faults);
        let repeats = parts.filter_map(|(part, fault)| {
            let request = self.flow.repeatable_request(part)?;
            let service = deployment
                .manifest()
                .dependencies
                .get(&request.call.dependency)?;
            let hits = deployment.rehearsal().hits(*fault).len();
            service.is_at_least_once.then(|| vec![request; hits])
        });
        repeats.flatten().collect()
    }

    /// Returns the differences of `state`, including those in keys that expire.
    fn all_differences(&self, state: Option<State>, initial: &State) -> Vec<Difference> {
        let Some(state) = state else {
            return Vec::new();
        };
        let comparison = self.workload.compare(&state.since(initial));
        [comparison.differences, comparison.notes].concat()
    }

    /// Returns what the job has done so far, if the fault keeps it from succeeding.
    fn doomed(&self, deployment: &Deployment, start: &Start<'_>) -> Option<Doomed> {
        let test = self.test.filter(|test| test.fault.dooms_job())?;
        let routine = deployment.routine();
        let is_work = |answered: &&AnsweredCall| !routine.is_idle_reply(answered);
        let calls = deployment.calls();
        let work = calls.answered.iter().filter(is_work).filter(|answered| {
            let began = answered.call.began;
            began >= start.submitted && start.followed_up.is_none_or(|end| began < end)
        });
        if test.fault == FaultKind::BadMessage {
            return Some(Doomed::BadMessage {
                made: Writes::among(work),
                fault_free: Writes::among(self.workload.runs[0].calls.iter().filter(is_work)),
            });
        }
        let error = deployment
            .rehearsal()
            .hits(*start.faults.first()?)
            .into_iter()
            .next()?;
        let process_calls = work
            .clone()
            .filter(|answered| answered.call.incarnation == error.incarnation);
        Some(Doomed::PermanentError {
            at_error: start.at_error.clone(),
            before: Writes::of_job_before(&process_calls.collect::<Vec<_>>(), error.call),
            after: Writes::among(work.filter(|answered| answered.call.id > error.call)),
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
        start: &Start<'_>,
        is_forgotten: impl Fn() -> bool,
    ) -> Result<Settled<'a>, RehearsalError> {
        let timer = self.context.timings.begin(Part::Settle);
        let initial = start.initial;
        let mut final_state = None;
        // After a long silence: the work that is still pending, which is left to the second phase.
        let mut left_to_timers = None;
        let failing: &[FaultId] = if self.only_holds_calls() {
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
            let has_work = pending.iter().any(|reason| self.is_work(reason));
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
            let mut comparison = workload.compare(&state);
            let traces = self
                .allowances(deployment, start)
                .await?
                .apply(&mut comparison);
            // Such a record may also be a retry that is due much later.
            comparison.differences.extend(traces);
            if self.only_holds_calls() {
                comparison.notes.clear();
            }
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
            unfinished.reasons.retain(|reason| self.is_work(reason));
        }
        // Another read could catch a periodic task in the middle of its writes.
        let state = match final_state {
            Some(state) => state,
            None => deployment.state().await?.since(initial),
        };
        let mut settled = Settled {
            workload,
            state,
            unfinished,
            allowances: self.allowances(deployment, start).await?,
            twice: None,
            only_holds_calls: self.only_holds_calls(),
            waits: Vec::new(),
        };
        drop(timer);
        if (settled.unfinished.is_some() || workload.has_late_work())
            && !settled.is_finished()
            && !settled.is_beyond_repair()
        {
            self.suspect(&settled);
            self.skip_time(deployment, &mut settled, start, Age::Horizon)
                .await?;
        }
        Ok(settled)
    }

    /// Reports a wrong state at once, unless work is known to be on its way.
    fn suspect(&self, settled: &Settled<'_>) {
        if let Some(test) = self.test
            && settled.is_idle()
            && !self.workload.has_late_work()
        {
            // The receiver is gone only if the run is over.
            let _ = self.suspicions.send(Suspicion {
                test: test.clone(),
                differences: settled.compare().differences,
            });
        }
    }

    /// Lets a test that seems to have passed run on, because a retry may still be due.
    async fn watch_for_late_effects(
        &self,
        deployment: &Deployment,
        settled: &mut Settled<'a>,
        start: &Start<'_>,
    ) -> Result<(), RehearsalError> {
        // Only a failed call or a dead process leads to a retry.
        let may_cause_retry = self.test.is_some() && !self.only_holds_calls();
        let has_aged = settled.waits.iter().any(|wait| wait.passed == Passed::End);
        if !may_cause_retry || !settled.is_idle() || has_aged {
            return Ok(());
        }
        // A correct test that reached its time limit has shown signs of an unfinished job.
        let is_suspect = settled.unfinished.is_some() && settled.waits.is_empty();
        let age = if is_suspect || self.workload.has_late_work() {
            Age::Horizon
        } else {
            Age::Late
        };
        self.skip_time(deployment, settled, start, age).await
    }

    /// Skips up to `age`, and updates `settled` whenever the system has done something new. Stops
    /// early once work was done twice, or unfinished work is finished.
    async fn skip_time(
        &self,
        deployment: &Deployment,
        settled: &mut Settled<'a>,
        start: &Start<'_>,
        age: Age,
    ) -> Result<(), RehearsalError> {
        let Some(mut wait) = deployment.begin_wait(age, settled.workload.pace, settled.is_idle())
        else {
            return Ok(());
        };
        let timings = &self.context.timings;
        let _timer = timings.begin(match (age, self.context.stride) {
            (Age::Late, _) => Part::Watch,
            (Age::Horizon, Stride::Fast) => Part::Horizon,
            (Age::Horizon, Stride::Careful) => Part::CarefulHorizon,
        });
        if let Some(test) = self.test
            && age == Age::Horizon
        {
            timings.explain_horizon(test.to_string(), settled.doubt());
        }
        let awaits_recovery = age == Age::Horizon && !settled.is_finished();
        let expects_timer = self.expects_timer(settled);
        settled.waits.push(Wait {
            age,
            before: settled.state.clone(),
            was_idle: settled.is_idle(),
            passed: Passed::Activity,
            before_leap: None,
        });
        let has_no_sweeper =
            self.context.has_no_sweeper && awaits_recovery && !self.workload.has_late_work();
        loop {
            // A job that a worker keeps in its memory can have timers of its own.
            if has_no_sweeper && settled.is_idle() {
                wait.rule_out_sweepers();
            }
            let passed = wait.next().await;
            let was_idle = settled.is_idle();
            let previous = std::mem::replace(
                &mut settled.state,
                deployment.state().await?.since(start.initial),
            );
            settled.allowances = self.allowances(deployment, start).await?;
            if awaits_recovery && !matches!(passed, Passed::Blocked(_)) {
                let mut reasons = deployment.pending().await?;
                // No fault holds a call any more, but a delivery can be waiting for its turn.
                reasons.retain(|reason| {
                    self.is_work(reason) && !matches!(reason, Reason::Held { .. })
                });
                let unfinished = settled.unfinished.get_or_insert_default();
                unfinished.update(reasons, wait.waited(), &passed);
                unfinished.is_progressing |= wait.has_interrupted_work();
                wait.set_idle(settled.is_idle());
            }
            let is_over = passed != Passed::Activity;
            let record = settled.waits.last_mut().expect("the wait was added");
            record.passed = passed;
            // A restarted worker can keep renewing the lease of the dead one (`heartbeat-outlives-crash`).
            // Libraries avoid that with a new name for each start.
            let may_end_live_lease = wait
                .paused_heartbeats()
                .iter()
                .any(|call| !self.flow.uses_library(call));
            if wait.has_leaped() && (!expects_timer || may_end_live_lease) {
                record.before_leap.get_or_insert((previous, was_idle));
            }
            if is_over || settled.is_beyond_repair() || awaits_recovery && settled.is_finished() {
                return Ok(());
            }
        }
    }

    /// Returns whether a change after a leap would also have come without it. A dead process renews no
    /// lease, and a scheduled job comes due in any case.
    fn expects_timer(&self, settled: &Settled<'_>) -> bool {
        self.workload.has_late_work()
            || self
                .test
                .is_some_and(|test| test.parts().all(|part| part.fault.stops_process()))
            || !settled.is_idle() && settled.pending().iter().all(is_only_delayed)
    }

    /// Returns whether the test is a race in which no call fails and no process dies. No process
    /// then has a reason to retry later, and a key that expires is not a lease on abandoned work.
    fn only_holds_calls(&self) -> bool {
        self.test
            .is_some_and(|test| test.parts().all(|part| part.fault == FaultKind::Race))
    }

    /// Returns whether no process can have a late effect of the fault in its memory. A process that
    /// outlives its fault always can.
    fn is_forgotten(&self, deployment: &Deployment, injected: &Injected) -> bool {
        let Some(test) = self.test.filter(|_| !self.only_holds_calls()) else {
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

    fn is_work(&self, reason: &Reason) -> bool {
        let leaves_delayed = self.workload.runs[0].leaves_delayed;
        is_unusual_work(reason, leaves_delayed, &self.baseline.filter)
    }

    /// Returns the reason why the system was allowed to give up on a message.
    async fn excuse(&self, deployment: &Deployment) -> Result<Option<String>, RehearsalError> {
        let manifest = deployment.manifest();
        let rehearsal = deployment.rehearsal();
        let allowed = rehearsal.observer().ledger(|ledger| {
            ledger.subscriber_accounts().find_map(|subscriber| {
                let (_, state) = subscriber.account.terminals.last()?;
                let is_allowed = manifest.explore.allowed.contains(state);
                is_allowed.then(|| format!("{} ended as `{state}`", subscriber.message))
            })
        });
        // A dead-letter queue is no excuse after a fault that a single retry would get past.
        if allowed.is_some() || !self.test.is_some_and(TestCase::is_persistent) {
            return Ok(allowed);
        }
        let queue = deployment.dead_letters().await?;
        Ok(queue.map(|queue| format!("a message moved to the dead-letter queue `{queue}`")))
    }

    /// Adds the reasons for the test's mark to `result`, with its notes and its comparison.
    fn assess(&self, observed: &Observed<'_>, result: &mut TrialResult) {
        let settled = observed.decisive();
        let mut comparison = settled.compare();
        if !settled.is_idle() {
            drop_unawaited_work(&mut comparison);
        }
        result.is_reached = observed.hits.iter().all(Option::is_some);
        let observation = Observation {
            comparison: &comparison,
            unfinished: settled.unfinished.as_ref(),
            follow_up: observed
                .after_follow_up()
                .filter(|settled| settled.is_finished() || !observed.was_right_at_first)
                .map(|settled| settled.workload.load.messages),
            rejection: observed.injected.rejection.as_ref(),
            uncertain_submission: observed.uncertain_submission.as_deref(),
            is_reached: result.is_reached,
            shortfall: observed.injected.shortfall.as_deref(),
        };
        let manifest = self.context.manifest();
        result.follow_up = result
            .assessment
            .add_observation(&observation, self.test, manifest);
        let is_retrying_in_vain = settled.allowances.doomed.is_some() && !settled.is_idle();
        if is_retrying_in_vain && result.assessment.mark() == Mark::Inconclusive {
            let text = "this job can never succeed, and some libraries retry forever by default; \
                give up on a permanent error, or limit the attempts";
            result
                .assessment
                .add(Mark::Inconclusive, ReasonId::UnfinishedWork, text);
        }
        // The timeout is a second, unplanned fault, so the failure may not come from the tested
        // one.
        if observed.injected.has_timed_out && result.assessment.mark().is_failure() {
            let text = "the process timed out while its call was held; lower `--jobs`, or increase \
                the timeout of its client";
            result
                .assessment
                .add(Mark::Inconclusive, ReasonId::FaultIncomplete, text);
        }
        if let Some(waited) = observed.injected.endless_wait.map(describe) {
            let text = format!("the process still waited for the reply after {waited}");
            result
                .assessment
                .add(Mark::Stuck, ReasonId::NoTimeout, text);
        }
        if observed.is_blocked {
            result.assessment.add(
                Mark::Stuck,
                ReasonId::BlockedQueue,
                "the next message never got as far as the refused call",
            );
        }
        self.assess_time(observed, result);
        result.notes.extend(settled.notes());
        result.notes.extend_from_slice(&observed.injected.notes);
        result.shortcut = observed.shortcut();
        result.is_cut_short = settled
            .waits
            .iter()
            .any(|wait| wait.passed == Passed::CutShort);
        result.awaited_sweeper = settled.is_idle()
            && !self.workload.has_late_work()
            && settled
                .waits
                .iter()
                .any(|wait| wait.age == Age::Horizon && wait.passed == Passed::End);
        result.comparison = comparison;
    }

    /// Adds how long the recovery took, and what limits a result after skipped time.
    fn assess_time(&self, observed: &Observed<'_>, result: &mut TrialResult) {
        let fault = observed.hits.iter().flatten().next();
        // A job's own delay is not a recovery, and a leap makes that delay much longer.
        let delay: Duration = self.workload.runs[0]
            .late
            .iter()
            .map(|(_, late)| late.delay)
            .sum();
        let is_known = delay.is_zero() || !observed.has_hurried;
        result.recovery = fault
            .filter(|_| is_known)
            .map(|hit| (observed.recovered_at - hit.at).saturating_sub(delay));
        if let Some((time, limit)) = result.recovery.zip(self.context.manifest().limits.recovery)
            && time > limit
            && result.assessment.is_empty()
        {
            let time = describe(time);
            let limit = describe(limit);
            let text =
                format!("the system recovered after {time}, but `limits.recovery` is {limit}");
            result
                .assessment
                .add(Mark::Stuck, ReasonId::SlowRecovery, text);
        }
        let obstacle = observed.obstacle.iter();
        result.notes.extend(
            obstacle.map(|obstacle| format!("late work was not awaited, because {obstacle}")),
        );
        let settled = observed.decisive();
        let drift = settled.age().and_then(|age| settled.workload.drift(age));
        let addresses = drift
            .map(|drift| short_list(drift.addresses()))
            .filter(|list| !list.is_empty());
        result.notes.extend(addresses.map(|list| {
            format!("late changes were ignored, because time alone causes them too: {list}")
        }));
    }

    /// Describes a kill that came after further work, because the process did not wait for a reply
    /// at the crash point.
    fn late_kill(&self, observed: &Observed<'_>, calls: &[AnsweredCall]) -> Option<String> {
        let test = self.test.filter(|test| test.fault == FaultKind::Kill)?;
        let point = test
            .site
            .crash_point()
            .filter(|point| point.reply.is_some())?;
        let hit = observed.hits.first()?.as_ref()?;
        let mut own = calls
            .iter()
            .filter(|answered| answered.call.incarnation == hit.incarnation);
        let target = own
            .clone()
            .rfind(|answered| point.call.covers(&answered.call.normalized));
        let target = target.filter(|target| !target.is_awaited)?;
        let routine = self.context.routine.borrow();
        let later = own.find(|answered| {
            answered.call.id > target.call.id && answered.is_durable && routine.is_work(answered)
        })?;
        Some(format!(
            "the kill came after \"{}\", because the process did not wait for a reply",
            later.call.normalized
        ))
    }

    /// Returns the history lines of the faults, and of the work just before and after the first.
    fn excerpt(&self, ended: &Ended, fault_time: Option<Instant>) -> Vec<String> {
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

/// Says why time could not be skipped as far as a test has asked.
fn describe_obstacle(deployment: &Deployment, waits: &[Wait]) -> Option<String> {
    if let Some(obstacle) = deployment.rehearsal().timekeeper().time().obstacle() {
        return Some(obstacle.to_string());
    }
    let is_cut_short = waits.iter().any(|wait| wait.passed == Passed::CutShort);
    is_cut_short.then(|| {
        "a process never sleeps, keeps crashing, or has a heartbeat of under a second".to_owned()
    })
}

/// Returns whether the server has rejected a call for `conflict` since the test `began`.
///
/// An earlier conflict cannot explain a failure. Two pg-boss workers, for example, can deadlock
/// while they create their queues, and then carry on.
fn has_conflict(calls: &[AnsweredCall], began: Instant, conflict: Conflict) -> bool {
    calls
        .iter()
        .any(|call| call.answered >= began && call.conflict == Some(conflict))
}

/// Reports conflicts, and the exits that the harness did not cause. A system may recover from both.
/// The test `began` with its first message or its fault.
fn note_incidents(ended: &Ended, began: Instant, is_race: bool, result: &mut TrialResult) {
    let has = |conflict| has_conflict(&ended.calls, began, conflict);
    let deadlock = (
        ReasonId::Deadlock,
        "the database aborted a statement to end a deadlock",
    );
    let violation = (
        ReasonId::UniqueViolation,
        "a statement violated a unique constraint",
    );
    let eviction = ended.entries.iter().find_map(|entry| match &entry.event {
        Event::Evicted {
            caller,
            reason,
            receipts,
        } if !receipts.is_empty() => Some(format!(
            "{caller} lost its partitions during a job, because {reason}"
        )),
        _ => None,
    });
    let conflicts = [
        eviction.as_deref().map(|text| (ReasonId::Evicted, text)),
        has(Conflict::Deadlock).then_some(deadlock),
        // After other faults, a unique key is how a retry finds out that its work is done.
        (is_race && has(Conflict::UniqueViolation)).then_some(violation),
    ];
    for (id, text) in conflicts.into_iter().flatten() {
        match result.assessment.mark() {
            mark if mark.is_failure() => result.assessment.add(mark, id, text),
            _ => result.notes.push(text.to_owned()),
        }
    }
    let exits = ended.entries.iter().filter_map(|entry| match &entry.event {
        Event::Exited {
            incarnation,
            code,
            signal,
            cause: ExitCause::Unexpected,
            ..
        } => {
            let status = code.map(|code| format!("code {code}")).or(signal.clone());
            Some(format!(
                "`{}` exited by itself with {}",
                incarnation.role, status?
            ))
        }
        _ => None,
    });
    result.notes.extend(exits.collect::<BTreeSet<_>>());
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::call;

    #[test]
    fn a_deadlock_before_the_test_is_not_its_conflict() {
        let mut deadlocked = call("select create_queue()", 10);
        deadlocked.conflict = Some(Conflict::Deadlock);
        let before = deadlocked.call.began;
        let after = call("insert orders", 20).call.began;
        let calls = [deadlocked];
        assert!(has_conflict(&calls, before, Conflict::Deadlock));
        assert!(!has_conflict(&calls, before, Conflict::UniqueViolation));
        assert!(!has_conflict(&calls, after, Conflict::Deadlock));
    }
}
