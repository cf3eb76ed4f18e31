//! Finds the differences from the fault-free runs that the fault of a test permits.

use rehearsal_core::call::ReplyKind;
use std::collections::BTreeSet;

use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::normalized::NormalizedCall;

use crate::behavior::workload::Workload;
use crate::compare::{Comparison, Difference, DifferenceKind, State};
use crate::judge::classify::{drop_repeats, keep_only_duplicates};
use crate::judge::doomed::{Doomed, Writes};
use crate::judge::expiring::ExpiringKeys;
use crate::judge::fates::{SetAside, caught_in_doubt, messages_in, set_aside};
use crate::judge::retry_traces::RetryTraces;
use crate::judge::sending::{drop_copies, unavoidable_copies, unsent_broadcasts};
use crate::judge::test::{Course, Judge};
use crate::model::conflict::{is_queued_hold, keep_overwrites};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::FlowCall;
use crate::model::point::TestCase;
use crate::recording::test::Circumstances;
use crate::timing::horizon::horizon;

/// The differences that do not count, given what a test has done so far.
pub(crate) struct Allowances<'a> {
    expiring: ExpiringKeys<'a>,
    pub(crate) set_aside: Option<SetAside>,
    /// Whether the work of the messages that are set aside may be missing. That holds at first, because more
    /// waiting would not bring it. The judge then checks whether the fault permits it.
    pub(crate) excuses_set_aside: bool,
    /// How many good messages are set aside because a poison message has left their requests in doubt.
    pub(crate) in_doubt: usize,
    /// The number of the follow-up message, once it is submitted. No fault has made it impossible.
    follow_up: Option<u32>,
    /// The requests that may be repeated, each once.
    pub(crate) repeats: Vec<&'a FlowCall>,
    /// The number of queue messages that may have an identical copy.
    copies: usize,
    /// No state shows these differences.
    unsent: Vec<Difference>,
    /// What the job has done, if the fault keeps it from succeeding.
    pub(crate) doomed: Option<Doomed>,
    /// Whether the test is a race whose held call stands for a job that still waits in its queue.
    /// Only the columns that `held_write` has overwritten then count as differences.
    pub(crate) is_queued_hold: bool,
    /// The held call, if it has changed anything.
    pub(crate) held_write: Option<NormalizedCall>,
    pub(crate) traces: Option<RetryTraces<'a>>,
    /// If two messages are reordered: the update of the older one. Only the order of submission is then
    /// correct, and only the columns of this update count.
    pub(crate) late_write: Option<&'a NormalizedCall>,
}

impl Allowances<'_> {
    /// Returns the work in `state` that the possible messages of `workload` still owe.
    pub(super) fn owed(&self, workload: &Workload, state: &State) -> Vec<Difference> {
        let mut owed = workload.owed(state);
        let messages: BTreeSet<u32> = owed.iter().flat_map(messages_in).collect();
        if self.in_doubt >= messages.len().max(1) {
            owed.clear();
        }
        owed
    }

    /// Removes the allowed differences from `comparison`. Returns the traces of a retry among them.
    /// Those are allowed for a doomed job only if it has recorded its failure.
    pub(crate) fn apply(&self, comparison: &mut Comparison) -> Vec<Difference> {
        self.expiring.find_damage(comparison);
        comparison.differences.extend_from_slice(&self.unsent);
        drop_repeats(comparison, &self.repeats);
        drop_copies(comparison, self.copies);
        let is_owed = |difference: &&Difference| {
            difference.kind == DifferenceKind::Missing
                && self
                    .follow_up
                    .is_some_and(|number| messages_in(difference) == [number])
        };
        let owed = comparison
            .differences
            .iter()
            .filter(is_owed)
            .cloned()
            .collect();
        let is_handled = self
            .doomed
            .as_ref()
            .is_none_or(|job| job.excuse(comparison));
        if self.set_aside.is_some() && self.excuses_set_aside {
            keep_only_duplicates(comparison);
        }
        add_missing(comparison, owed);
        if self.is_queued_hold {
            keep_overwrites(&mut comparison.differences, self.held_write.as_ref());
        }
        self.traces
            .as_ref()
            .filter(|_| is_handled)
            .map_or_default(|traces| traces.take_from(comparison))
    }
}

/// Adds those of `owed` that `comparison` does not have yet.
pub(super) fn add_missing(comparison: &mut Comparison, mut owed: Vec<Difference>) {
    let differences = &mut comparison.differences;
    owed.retain(|owed| {
        let mut known = differences.iter();
        !known.any(|known| known.address == owed.address && known.record == owed.record)
    });
    differences.append(&mut owed);
}

/// Collects the facts that can excuse a difference from the fault-free runs, such as a repeat
/// that `delivery: at-least-once` allows.
pub(super) fn collect<'a>(
    judge: &Judge<'a>,
    state: &State,
    circumstances: &Circumstances,
    course: Course<'_>,
) -> Allowances<'a> {
    let count = course
        .calls
        .partition_point(|call| call.answered <= circumstances.until);
    let calls = &course.calls[..count];
    let doomed = doomed(judge, circumstances, Course { calls, ..course });
    let hit = circumstances.hit.as_ref();
    let held = hit.and_then(|hit| calls.iter().find(|answered| answered.call.id == hit.call));
    let traces = (hit.is_some() && !judge.only_holds_calls()).then(|| {
        let work = &calls[calls.partition_point(|call| call.answered < course.submitted)..];
        // A write that a process makes at each start is not part of an error path.
        let work = work
            .iter()
            .filter(|call| !judge.workload.routine().is_startup_reply(call));
        let work: Vec<AnsweredCall> = work.cloned().collect();
        RetryTraces::new(
            judge.flow,
            &work,
            &judge.workload.runs[0].calls,
            doomed.is_some(),
        )
    });
    let mut unsent = unsent_broadcasts(judge, calls);
    unsent.retain(|unsent| !judge.behavior.baseline.filter.ignores(&unsent.address));
    let race = judge
        .test
        .and_then(|test| test.site.crash_point().zip(test.against.as_ref()));
    let set_aside = set_aside(judge, state, circumstances);
    let others = set_aside.as_ref().map_or(0, |all| all.count - 1);
    Allowances {
        in_doubt: caught_in_doubt(judge, calls).min(others),
        expiring: ExpiringKeys {
            flow: judge.flow,
            horizon: horizon(judge.manifest()),
        },
        set_aside,
        excuses_set_aside: true,
        follow_up: circumstances
            .followed_up
            .map(|_| judge.workload.load.messages + 1),
        repeats: allowed_repeats(judge, &circumstances.hit_counts, calls),
        copies: unavoidable_copies(judge, &circumstances.hit_counts),
        unsent,
        doomed,
        is_queued_hold: race.is_some_and(|(point, other)| {
            is_queued_hold(judge.flow, point, judge.behavior.flow_of(Some(other)))
        }),
        held_write: held
            .filter(|held| held.kind != ReplyKind::Empty)
            .map(|held| (*held.call.normalized).clone()),
        traces,
        late_write: judge
            .test
            .filter(|test| test.fault == FaultKind::Reordered)
            .and_then(|test| Some(&judge.flow.target(test)?.call)),
    }
}

/// Returns the requests that `delivery: at-least-once` allows the system to repeat, once for
/// each time that a fault was triggered.
fn allowed_repeats<'a>(
    judge: &Judge<'a>,
    hit_counts: &[usize],
    calls: &[AnsweredCall],
) -> Vec<&'a FlowCall> {
    let parts = judge
        .test
        .into_iter()
        .flat_map(TestCase::parts)
        .zip(hit_counts);
    let repeats = parts.filter_map(|(part, hits)| {
        let request = judge.flow.repeatable_request(part)?;
        // An outage fails every attempt, although only the first triggers it.
        let hits = if part.fault == FaultKind::Outage {
            calls
                .iter()
                .filter(|answered| request.call.covers(&answered.call.normalized))
                .count()
        } else {
            *hits
        };
        let service = judge
            .manifest()
            .dependencies
            .get(&request.call.dependency)?;
        service.is_at_least_once.then(|| vec![request; hits])
    });
    repeats.flatten().collect()
}

/// Returns what the job has done so far, if the fault keeps it from succeeding.
fn doomed(judge: &Judge<'_>, circumstances: &Circumstances, course: Course<'_>) -> Option<Doomed> {
    let test = judge.test.filter(|test| test.fault.dooms_job())?;
    let is_work = |answered: &&AnsweredCall| !judge.workload.routine().is_idle_reply(answered);
    let work = course.calls.iter().filter(is_work).filter(|answered| {
        let began = answered.call.began;
        began >= course.submitted && circumstances.followed_up.is_none_or(|end| began < end)
    });
    if test.fault == FaultKind::BadMessage {
        return Some(Doomed::BadMessage {
            made: Writes::among(work),
            fault_free: Writes::among(judge.workload.runs[0].calls.iter().filter(is_work)),
        });
    }
    let error = circumstances.hit.as_ref()?;
    let process_calls = work
        .clone()
        .filter(|answered| answered.call.incarnation == error.incarnation);
    Some(Doomed::PermanentError {
        at_error: all_differences(judge, course.state_at_error),
        before: Writes::of_job_before(&process_calls.collect::<Vec<_>>(), error.call),
        after: Writes::among(work.filter(|answered| answered.call.id > error.call)),
    })
}

/// Returns the differences of `state`, including those in keys that expire.
fn all_differences(judge: &Judge<'_>, state: Option<&State>) -> Vec<Difference> {
    let comparison = state.map_or_default(|state| judge.workload.compare(state));
    [comparison.differences, comparison.notes].concat()
}
