//! Judges one test from what its deployment has shown.

use std::path::PathBuf;
use std::time::Duration;

use rehearsal_checker::check::Rule;
use rehearsal_core::duration::describe;
use rehearsal_core::evidence::{AnsweredCall, Conflict, Moment};
use rehearsal_core::text::short_list;
use rehearsal_manifest::Manifest;

use crate::behavior::Behavior;
use crate::behavior::workload::Workload;
use crate::compare::{Comparison, Difference, DifferenceKind, REPLIES, State};
use crate::judge::allowances;
use crate::judge::classify::{Assessment, Observation};
use crate::judge::confirm::Shortcut;
use crate::judge::doomed::excuse_missing_terminal_state;
use crate::judge::fates;
use crate::judge::miss::{self, Miss};
use crate::judge::second_chance::{self, Schedule};
use crate::judge::shutdown::has_skipped_effect;
use crate::judge::standing::Standing;
use crate::model::error::JudgeError;
use crate::model::fate::Fate;
use crate::model::fault_kind::{FaultClass, FaultKind};
use crate::model::flow::{Event, Flow};
use crate::model::mark::Mark;
use crate::model::outcome::{FollowUp, ReasonId, SecondChance};
use crate::model::point::{Load, Phase, TestCase};
use crate::model::trace::{Span, Trace};
use crate::recording::control::{Control, Unavailable};
use crate::recording::test::{Chance, Circumstances, Observed, Settled, TestRun};
use crate::timing::finish::WaitEnd;
use crate::timing::horizon::{Age, DOWNTIME, drop_unawaited_work, has_same_differences, horizon};

/// What the judge needs before it can decide. The caller records that, and asks again.
#[derive(Debug)]
pub enum Need {
    Controls(Vec<Control>),
    /// The test has ended before the system got this much time, or before its follow-up message. If
    /// its deployment cannot go on, set [`TestRun::is_out_of_time`].
    Time(Age),
}

/// Separates a control that has failed, which is a result, from one that has not run.
pub(super) fn available<T>(result: Result<T, Unavailable>) -> Result<Result<T, JudgeError>, Need> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(Unavailable::Failed(error)) => Ok(Err(error)),
        Err(Unavailable::Missing(controls)) => Err(Need::Controls(controls)),
    }
}

/// The result of one run of a test.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct Judgment {
    pub assessment: Assessment,
    pub(crate) comparison: Comparison,
    /// Facts that limit what a pass means, but do not fail the test.
    pub(crate) notes: Vec<String>,
    /// The crash points after the first fault, or of the whole workload if there is no fault.
    pub(crate) trace: Trace,
    pub(crate) sequence: Vec<Event>,
    pub(crate) history: PathBuf,
    /// Whether every fault was triggered.
    pub(crate) is_reached: bool,
    pub(crate) miss: Option<Miss>,
    /// See the same fields of `Outcome`.
    pub(crate) fates: Vec<Option<Fate>>,
    pub(crate) hits: usize,
    pub(crate) outlasted: Option<Duration>,
    pub(crate) has_abandoned_job: bool,
    pub(crate) follow_up: Option<FollowUp>,
    pub(crate) second_chance: Option<SecondChance>,
    /// The time from the first fault to the end of the work.
    pub(crate) recovery: Option<Duration>,
    pub shortcut: Shortcut,
    pub(crate) is_cut_short: bool,
    /// See the same field of `Outcome`.
    pub(crate) awaited_sweeper: bool,
}

impl Judgment {
    /// Records that the control runs for the follow-up message ended with `error`.
    fn skip_follow_up(&mut self, error: &JudgeError) {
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

    /// Returns the crash points of a fault-free run that has submitted `load` at once.
    ///
    /// # Errors
    /// If the run did not pass.
    pub fn into_trace(self, load: &Load) -> Result<Trace, JudgeError> {
        if self.assessment.mark() == Mark::Survived {
            return Ok(self.trace);
        }
        let mut reasons = vec![format!("{} messages were submitted at once", load.messages)];
        reasons.extend(self.assessment.describe());
        reasons.extend(self.comparison.differences.iter().map(ToString::to_string));
        Err(JudgeError::FailsWithoutFaults {
            mark: self.assessment.mark(),
            reasons,
            history: self.history,
        })
    }
}

/// What a test has done so far.
#[derive(Clone, Copy)]
pub struct Course<'a> {
    /// When the workload began.
    pub submitted: Moment,
    /// All calls, in the order of their replies.
    pub calls: &'a [AnsweredCall],
    /// The state just before the first permanent error.
    pub state_at_error: Option<&'a State>,
}

/// The states of a test that has ended.
struct Standings<'a> {
    recovered: Standing<'a>,
    follow_up: Option<Standing<'a>>,
}

impl<'a> Standings<'a> {
    /// Returns the state after the follow-up message, unless the recovery was already wrong.
    fn after_follow_up(&self) -> Option<&Standing<'a>> {
        let is_recovered = |_: &_| self.recovered.compare().differences.is_empty();
        self.follow_up.as_ref().filter(is_recovered)
    }

    /// Returns the state that decides the result.
    fn decisive(&self) -> &Standing<'a> {
        self.after_follow_up().unwrap_or(&self.recovered)
    }

    fn shortcut(&self, observed: &Observed) -> Shortcut {
        if self.recovered.is_changed_by_leap() || self.decisive().is_changed_by_leap() {
            Shortcut::Decisive
        } else if observed.has_hurried {
            Shortcut::Hurried
        } else {
            Shortcut::None
        }
    }

    /// Applies the further controls that could explain the differences.
    fn explain(&mut self) -> Result<(), Unavailable> {
        self.recovered.explain()?;
        // The state after the follow-up message counts only once the recovery is explained.
        match &mut self.follow_up {
            Some(standing) if self.recovered.compare().differences.is_empty() => standing.explain(),
            _ => Ok(()),
        }
    }
}

/// The rules for one test, or for a run without faults that submits all its messages at once.
#[derive(Clone, Copy)]
pub struct Judge<'a> {
    pub(super) behavior: &'a Behavior,
    pub flow: &'a Flow,
    pub workload: &'a Workload,
    pub test: Option<&'a TestCase>,
}

impl<'a> Judge<'a> {
    /// Creates the judge of `test`. A race may need control runs of its own.
    pub fn new(behavior: &'a Behavior, test: &'a TestCase) -> Result<Self, Unavailable> {
        Ok(Self {
            behavior,
            flow: behavior.flow_of(test.kind.as_ref()),
            workload: behavior.baseline.workload(&test.load())?,
            test: Some(test),
        })
    }

    /// Creates the judge of a run without faults for one of the [`Behavior::concurrent_loads`].
    pub fn without_faults(behavior: &'a Behavior, load: &Load) -> Self {
        Self {
            behavior,
            flow: behavior.flow_of(load.kind.as_ref()),
            workload: &behavior.baseline.workloads[load],
            test: None,
        }
    }

    /// Returns the judge of the same test at an equivalent point.
    #[must_use]
    pub fn with_test(self, test: &'a TestCase) -> Self {
        Self {
            test: Some(test),
            ..self
        }
    }

    pub(super) fn manifest(&self) -> &'a Manifest {
        &self.behavior.manifest
    }

    /// Returns the result of `run`, or what it takes to tell.
    pub fn judge(&self, run: &TestRun) -> Result<Judgment, Need> {
        let with_follow_up = self
            .needs_follow_up(run.forces_follow_up)
            .then(|| available(self.workload.with_follow_up()))
            .transpose()?;
        let mut result = Judgment {
            notes: run.incidents.network_warnings.clone(),
            history: self.behavior.request.directory.join(&run.history),
            is_reached: true,
            ..Judgment::default()
        };
        match &run.observed {
            Ok(observed) => {
                let follow_up = with_follow_up.clone().and_then(Result::ok);
                self.judge_observed(run, observed, follow_up, &mut result)?;
            }
            Err(abort) => result.assessment.add_abort(abort, self.test),
        }
        let mut check = run.check.clone();
        if self.test.is_some_and(|test| test.fault.dooms_job()) {
            excuse_missing_terminal_state(&mut check.violations, self.manifest().terminal.len());
        }
        let limits = &self.manifest().limits;
        if limits.visibility.is_none() {
            // A long timeout only delays the recovery, which `limits.recovery` measures.
            check
                .violations
                .retain(|violation| violation.id != ReasonId::Rule(Rule::VisibilityTooLong));
        }
        result.assessment.add_check(&check, self.test.is_some());
        result
            .assessment
            .add_refused_writes(&run.file_access, &self.workload.runs[0].file_access);
        if let Some(Err(error)) = &with_follow_up
            && result.assessment.is_empty()
        {
            result.skip_follow_up(error);
        }
        if result.assessment.mark() == Mark::Survived {
            result.sequence.clear();
        }
        Ok(result)
    }

    /// Adds the states and the calls of a test that has run to its end.
    fn judge_observed(
        &self,
        run: &TestRun,
        observed: &Observed,
        with_follow_up: Option<&Workload>,
        result: &mut Judgment,
    ) -> Result<(), Need> {
        let mut standings = self.standings(observed, &run.calls, with_follow_up);
        self.allow_two_submissions(observed, &mut standings, result)?;
        if let Err(error) = available(standings.explain())? {
            let text = format!("cannot check the differences with more control runs: {error}");
            result
                .assessment
                .add(Mark::Error, ReasonId::RehearsalFailed, text);
        }
        self.allow_early_request(&mut standings.recovered)?;
        let lacks_follow_up = with_follow_up.is_some() && observed.follow_up.is_none();
        if let Some(age) = self.missing_time(observed, standings.decisive(), lacks_follow_up)
            && !run.is_out_of_time
        {
            return Err(Need::Time(age));
        }
        let fault_time = observed.hits.iter().flatten().next().map(|hit| hit.at);
        let span = Span {
            phase: fault_time.map_or(Phase::Work, |_| Phase::Recovery),
            since: fault_time.or(Some(observed.submitted)),
            messages: self.workload.load.messages,
        };
        // Second faults are planned from the trace, so it must leave out the follow-up's calls.
        let follow_up = standings.follow_up.as_ref();
        let followed_up = follow_up.and_then(|standing| standing.settled.circumstances.followed_up);
        let is_tested = |call: &AnsweredCall| followed_up.is_none_or(|at| call.answered < at);
        let calls = &run.calls[..run.calls.partition_point(is_tested)];
        let routine = self.workload.routine();
        let generated = &self.behavior.baseline.generated_names;
        result.trace = Trace::new(calls, routine, generated, span);
        if self.workload.load.victim.is_none() && fates::has_excess(self, &standings.recovered) {
            standings.recovered.count_set_aside();
            standings.follow_up = None;
        }
        let mut comparison = standings.decisive().compare().clone();
        result.second_chance =
            self.judge_second_run(observed, &standings.recovered, &mut comparison)?;
        self.assess(observed, &standings, comparison, result);
        self.assess_fates(observed, &standings, result);
        result.miss = self.test.and_then(|test| {
            let run = miss::Run {
                manifest: self.manifest(),
                flow: self.flow,
                test,
                hits: &observed.hits,
                injected: &observed.injected,
                calls,
            };
            run.miss()
        });
        result.has_abandoned_job = self.has_abandoned_job(observed, calls);
        if self.has_not_resumed(observed, calls) {
            let text = "after the outage, the work of a new message never began";
            result
                .assessment
                .add(Mark::Stuck, ReasonId::NotResumed, text);
        }
        result.notes.extend(self.late_kill(observed, calls));
        note_incidents(run, observed.began(), self.workload.load.is_race, result);
        let work = &calls[calls.partition_point(|call| call.answered < observed.submitted)..];
        let is_race = self.test.is_some_and(|test| test.fault == FaultKind::Race);
        result.sequence =
            self.flow
                .sequence(self.manifest(), routine, work, &observed.hits, is_race);
        Ok(())
    }

    fn standings<'s>(
        &'s self,
        observed: &'s Observed,
        calls: &[AnsweredCall],
        with_follow_up: Option<&'s Workload>,
    ) -> Standings<'s> {
        let course = Course {
            submitted: observed.submitted,
            calls,
            state_at_error: observed.injected.state_at_error.as_ref(),
        };
        let follow_up = with_follow_up.zip(observed.follow_up.as_ref());
        Standings {
            recovered: self.standing(self.workload, &observed.recovered, course),
            follow_up: follow_up
                .map(|(workload, settled)| self.standing(workload, settled, course)),
        }
    }

    /// Adds the state of a test that is about to end to `assessment`, and returns its differences.
    /// Further controls may still explain them.
    pub fn preview(
        &self,
        observed: &Observed,
        calls: &[AnsweredCall],
        with_follow_up: Option<&Workload>,
        assessment: &mut Assessment,
    ) -> Vec<Difference> {
        let standings = self.standings(observed, calls, with_follow_up);
        let standing = standings.decisive();
        assessment.add_state(
            standing.compare(),
            standing.settled.unfinished.as_ref(),
            self.manifest(),
        );
        standing.compare().differences.clone()
    }

    /// Returns the wait that a test has left out or cut short, because it had damage that no longer counts.
    fn missing_time(
        &self,
        observed: &Observed,
        standing: &Standing<'_>,
        lacks_follow_up: bool,
    ) -> Option<Age> {
        let waits = &standing.settled.waits;
        let has_waited = |age| {
            waits
                .iter()
                .any(|wait| wait.age >= age && wait.end != WaitEnd::Activity)
        };
        if standing.awaits_recovery() && !has_waited(Age::Horizon) {
            return Some(Age::Horizon);
        }
        let passes = standing.is_finished() && observed.hits.iter().all(Option::is_some);
        let lacks_watch = self.may_cause_retry() && !has_waited(Age::Late);
        (passes && (lacks_watch || lacks_follow_up)).then_some(Age::Late)
    }

    /// Accepts the state of two whole submissions if the client had to repeat one. Repeating it is
    /// the client's choice, unless the manifest says that doing so is harmless.
    fn allow_two_submissions<'s>(
        &'s self,
        observed: &Observed,
        standings: &mut Standings<'s>,
        result: &mut Judgment,
    ) -> Result<(), Need> {
        let load = &self.workload.load;
        let recovered = &mut standings.recovered;
        if observed.has_repeated_submission
            && load.messages == 1
            && !self.manifest().messages.submit_of(load.kind_of(1)).is_idempotent()
            && !recovered.compare().differences.is_empty()
            // A second submission cannot take a request back.
            && !recovered.compare().has_request(DifferenceKind::Missing)
            && let Ok(twice) = available(self.workload.submitted_twice())?
        {
            recovered.accept(twice);
            if recovered.compare().differences.is_empty() {
                let note = "the client repeated its submission, and both took effect; if that is \
                    wrong, set `idempotent: true` under `submit`";
                result.notes.push(note.to_owned());
                // The follow-up message was compared with the result of one submission.
                standings.follow_up = None;
            }
        }
        Ok(())
    }

    /// Accepts a request that a serial run refuses only because the job of the first request has run by
    /// then. A client cannot know how long that job waits. The rest of the state must be serial.
    fn allow_early_request<'s>(&'s self, recovered: &mut Standing<'s>) -> Result<(), Need> {
        let differences = &recovered.compare().differences;
        let is_accepted = |difference: &Difference| {
            difference.store == REPLIES && difference.kind == DifferenceKind::Missing
        };
        if !differences.is_empty()
            && differences.iter().all(is_accepted)
            && self.flow.calls.iter().any(|call| call.kind.is_delivery())
            && let Ok(queued) = available(self.workload.with_queued_jobs())?
        {
            recovered.accept(queued);
        }
        Ok(())
    }

    /// Returns the ways in which the work may get done if the test ends with `differences`.
    pub fn second_chances(&self, differences: &[Difference]) -> Vec<Chance> {
        let kind = self.workload.load.kind.as_ref();
        let flows = self.behavior.flows.iter();
        let periodic =
            flows.filter_map(|flow| Some((flow, self.behavior.period_of(flow.kind.as_ref())?)));
        let schedule = Schedule {
            period: self.behavior.period_of(kind),
            sweeper: second_chance::sweeper(self.flow, periodic),
            is_direct: self
                .manifest()
                .messages
                .submit_of(kind.map(String::as_str))
                .is_direct(),
            waited: horizon(self.manifest()),
        };
        // The end of a second run would be as hard to tell as that of the first.
        let test = self.test.filter(|_| !self.workload.has_late_work());
        test.map_or_default(|test| second_chance::choose(test, self.flow, schedule, differences))
    }

    /// Returns whether two states have the same differences from the fault-free runs.
    pub fn is_equally_wrong(&self, one: &State, other: &State) -> bool {
        has_same_differences(&self.workload.compare(one), &self.workload.compare(other))
    }

    /// Says what the second run of a damaged job has achieved. If a periodic job is still wrong after its
    /// next run, replaces `comparison` with that of the later state.
    fn judge_second_run(
        &self,
        observed: &Observed,
        recovered: &Standing<'_>,
        comparison: &mut Comparison,
    ) -> Result<Option<SecondChance>, Need> {
        let Some(run) = observed
            .second_run
            .as_ref()
            .filter(|_| !comparison.differences.is_empty())
        else {
            return Ok(None);
        };
        let remaining = |mut remaining: Comparison| {
            recovered.allowances.apply(&mut remaining);
            remaining
        };
        let (period, expected) = match &run.chance {
            Chance::Redelivery => {
                let remaining = remaining(self.workload.compare(&run.state));
                return Ok(Some(second_chance::of_redelivery(&remaining.differences)));
            }
            Chance::NextRun { period, interval } => {
                (*period, self.workload.after_next_run(None, *interval))
            }
            Chance::Sweep {
                kind,
                period,
                interval,
            } => (*period, self.workload.after_next_run(Some(kind), *interval)),
        };
        let Ok(expected) = available(expected)? else {
            return Ok(None);
        };
        let remaining = remaining(expected.compare(&run.state));
        if remaining.differences.is_empty() {
            return Ok(Some(SecondChance::RepairedByNextRun(period)));
        }
        if matches!(run.chance, Chance::Sweep { .. }) {
            return Ok(None);
        }
        *comparison = remaining;
        Ok(Some(SecondChance::OutlastsNextRun(period)))
    }

    /// Compares a state with the fault-free runs of `workload`, which may include the follow-up message.
    pub fn standing<'s>(
        &'s self,
        workload: &'s Workload,
        settled: &'s Settled,
        course: Course<'_>,
    ) -> Standing<'s> {
        let allowances = allowances::collect(self, &settled.state, &settled.circumstances, course);
        Standing::new(workload, settled, allowances, self.only_holds_calls())
    }

    /// Returns the differences of `state` that the system may still act on.
    pub fn open_differences(
        &self,
        workload: &Workload,
        state: &State,
        circumstances: &Circumstances,
        course: Course<'_>,
    ) -> Comparison {
        let mut comparison = workload.compare(state);
        let allowances = allowances::collect(self, state, circumstances, course);
        let traces = allowances.apply(&mut comparison);
        allowances::add_missing(&mut comparison, allowances.owed(workload, state));
        // Such a record may also be a retry that is due much later.
        comparison.differences.extend(traces);
        if self.only_holds_calls() {
            comparison.notes.clear();
        }
        comparison
    }

    /// Returns whether a process outlives the fault, so that it may be left unable to work
    /// (`dead-thread`).
    pub fn needs_follow_up(&self, is_forced: bool) -> bool {
        // A race has a second message already, and a victim has two behind it.
        let test = self.test.filter(|test| {
            !test.every
                && test.fault.class() != FaultClass::Race
                && !test.awaits_acknowledgment
                && self.workload.load.victim.is_none()
                // The next run of a periodic job is that message.
                && !(self.flow.is_periodic && self.has_outage_in_job())
        });
        test.is_some_and(|test| {
            // A second copy of a sample works on the same rows, and so shows little.
            is_forced
                || self.has_outage_in_job()
                || !self.workload.load.is_sample()
                    && test.parts().any(|part| !part.fault.stops_process())
        })
    }

    /// Returns whether an outage hits the job. Only another message then shows whether its worker resumes.
    pub fn has_outage_in_job(&self) -> bool {
        self.test.is_some_and(|test| {
            test.fault == FaultKind::Outage && test.site.crash_point().is_some()
        })
    }

    /// Returns whether the test is a race in which no call fails and no process dies. No process
    /// then has a reason to retry later, and a key that expires is not a lease on abandoned work.
    pub fn only_holds_calls(&self) -> bool {
        self.test.is_some_and(|test| {
            test.parts()
                .all(|part| part.fault.class() == FaultClass::Race)
        })
    }

    /// Returns whether a retry may be due. Only a failed call or a dead process leads to one.
    pub(super) fn may_cause_retry(&self) -> bool {
        self.test.is_some() && !self.only_holds_calls()
    }

    /// Adds the reasons for the test's mark to `result`, with its notes and its comparison.
    fn assess(
        &self,
        observed: &Observed,
        standings: &Standings<'_>,
        mut comparison: Comparison,
        result: &mut Judgment,
    ) {
        let standing = standings.decisive();
        let settled = standing.settled;
        if !settled.is_idle() {
            drop_unawaited_work(&mut comparison);
        }
        result.is_reached = observed.hits.iter().all(Option::is_some);
        let observation = Observation {
            comparison: &comparison,
            unfinished: settled.unfinished.as_ref(),
            follow_up: standings
                .after_follow_up()
                .filter(|standing| standing.is_finished() || !observed.was_right_at_first)
                .map(|standing| standing.workload.load.messages),
            rejection: observed.injected.rejection.as_ref(),
            uncertain_submission: observed.uncertain_submission.as_deref(),
            is_reached: result.is_reached,
            shortfall: observed.injected.shortfall.as_ref(),
        };
        let manifest = self.manifest();
        result.follow_up = result
            .assessment
            .add_observation(&observation, self.test, manifest);
        let is_retrying_in_vain = standing.allowances.doomed.is_some() && !settled.is_idle();
        if is_retrying_in_vain && result.assessment.mark() == Mark::Inconclusive {
            let text = "this job can never succeed, and some libraries retry forever by default; \
                give up on a permanent error, or limit the attempts";
            result
                .assessment
                .add(Mark::Inconclusive, ReasonId::UnfinishedWork, text);
        }
        // The timeout is a second, unplanned fault, so a failure may not come from the tested one. And
        // a race that passes may have ended before the other job ran.
        let is_race = self.test.is_some_and(|test| test.fault == FaultKind::Race);
        let doubtful = match result.assessment.mark() {
            Mark::Survived if is_race => Some(Mark::Unreached),
            mark => mark.is_failure().then_some(Mark::Inconclusive),
        };
        if let Some(mark) = doubtful.filter(|_| observed.injected.has_timed_out) {
            let text = "the process timed out while its call was held";
            result.assessment.add(mark, ReasonId::FaultIncomplete, text);
        }
        if let Some(waited) = observed.injected.endless_wait.map(describe) {
            let text = format!("the process still waited for the reply after {waited}");
            result
                .assessment
                .add(Mark::Stuck, ReasonId::NoTimeout, text);
        }
        if observed.is_blocked && !self.has_outage_in_job() {
            result.assessment.add(
                Mark::Stuck,
                ReasonId::BlockedQueue,
                "the next message never got as far as the refused call",
            );
        }
        self.assess_time(observed, standing, result);
        result.notes.extend(standing.notes());
        result.notes.extend_from_slice(&observed.injected.notes);
        result.shortcut = standings.shortcut(observed);
        result.is_cut_short = settled.has_wait_end(WaitEnd::CutShort);
        result.awaited_sweeper = settled.is_idle()
            && !self.workload.has_late_work()
            && settled
                .waits
                .iter()
                .any(|wait| wait.age == Age::Horizon && wait.end == WaitEnd::Elapsed);
        result.comparison = comparison;
    }

    /// Adds what has become of each message, and the reasons that follow from it.
    fn assess_fates(&self, observed: &Observed, standings: &Standings<'_>, result: &mut Judgment) {
        let recovered = &standings.recovered;
        let differences = &mut result.comparison.differences;
        result.fates = fates::of_messages(self, observed, recovered, differences);
        differences.extend(fates::assess(
            self,
            observed,
            recovered,
            &mut result.assessment,
        ));
        let hits = recovered.settled.circumstances.hit_counts.first();
        result.hits = hits.copied().unwrap_or_default();
        result.outlasted = observed.injected.outlasted;
        if let Some([first, second]) = &observed.changed_keys
            && result.comparison.has_request(DifferenceKind::Duplicate)
        {
            let text =
                format!("the request had the idempotency key `{first}`, and its repeat `{second}`");
            result
                .assessment
                .add(Mark::Duplicated, ReasonId::KeyChanged, text);
        }
    }

    /// Returns whether the test is a shutdown whose worker has exited in the middle of its job.
    fn has_abandoned_job(&self, observed: &Observed, calls: &[AnsweredCall]) -> bool {
        let test = self.test.filter(|test| test.fault == FaultKind::Shutdown);
        observed.injected.has_abandoned_job
            || test
                .zip(observed.hits.iter().flatten().next())
                .is_some_and(|(test, hit)| has_skipped_effect(self.flow, test, hit, calls))
    }

    /// Returns whether the test is an outage after which a worker has ignored a new message.
    fn has_not_resumed(&self, observed: &Observed, calls: &[AnsweredCall]) -> bool {
        if self.has_outage_in_job() {
            return observed.is_blocked;
        }
        let has_delivery = |calls: &[AnsweredCall]| calls.iter().any(|call| call.received > 0);
        self.test
            .is_some_and(|test| test.fault == FaultKind::Outage)
            && observed.injected.rejection.is_none()
            && has_delivery(&self.workload.runs[0].calls)
            && !has_delivery(
                &calls[calls.partition_point(|call| call.answered < observed.submitted)..],
            )
    }

    /// Adds how long the recovery took, and what limits a result after skipped time.
    fn assess_time(&self, observed: &Observed, standing: &Standing<'_>, result: &mut Judgment) {
        let fault = observed.hits.iter().flatten().next();
        // A job's own delay is not a recovery, and a leap makes that delay much longer.
        let delay: Duration = self.workload.runs[0]
            .late
            .iter()
            .map(|(_, late)| late.delay)
            .sum();
        let is_known = delay.is_zero() || !observed.has_hurried;
        let delay = match self.test {
            Some(test) if test.fault == FaultKind::LongKill => delay + DOWNTIME,
            Some(test) if test.fault == FaultKind::Outage => delay + self.manifest().limits.outage,
            _ => delay,
        };
        result.recovery = fault
            .filter(|_| is_known)
            .map(|hit| (observed.recovered_at - hit.at).saturating_sub(delay));
        if let Some((time, limit)) = result.recovery.zip(self.manifest().limits.recovery)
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
        let drift = standing.age().and_then(|age| standing.workload.drift(age));
        let addresses = drift
            .map(|drift| short_list(drift.addresses()))
            .filter(|list| !list.is_empty());
        result.notes.extend(addresses.map(|list| {
            format!("late changes were ignored, because time alone causes them too: {list}")
        }));
    }

    /// Describes a kill that came after further work, because the process did not wait for a reply
    /// at the crash point.
    fn late_kill(&self, observed: &Observed, calls: &[AnsweredCall]) -> Option<String> {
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
        let routine = self.workload.routine();
        let later = own.find(|answered| {
            answered.call.id > target.call.id && answered.is_durable && routine.is_work(answered)
        })?;
        Some(format!(
            "the kill came after \"{}\", because the process did not wait for a reply",
            later.call.normalized
        ))
    }
}

/// Returns whether the server has rejected a call for `conflict` since the test `began`.
///
/// An earlier conflict cannot explain a failure. Two pg-boss workers, for example, can deadlock
/// while they create their queues, and then carry on.
fn has_conflict(calls: &[AnsweredCall], began: Moment, conflict: Conflict) -> bool {
    calls
        .iter()
        .any(|call| call.answered >= began && call.conflict == Some(conflict))
}

/// Reports conflicts, and the exits that the harness did not cause. A system may recover from both.
/// The test `began` with its first message or its fault.
fn note_incidents(run: &TestRun, began: Moment, is_race: bool, result: &mut Judgment) {
    let has = |conflict| has_conflict(&run.calls, began, conflict);
    let deadlock = (
        ReasonId::Deadlock,
        "the database aborted a statement to end a deadlock",
    );
    let violation = (
        ReasonId::UniqueViolation,
        "a statement violated a unique constraint",
    );
    let conflicts = [
        run.incidents
            .eviction
            .as_deref()
            .map(|text| (ReasonId::Evicted, text)),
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
    result.notes.extend(run.incidents.exits.iter().cloned());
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
