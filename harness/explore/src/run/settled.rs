//! The state in which a test has settled, and which of its differences count.

use std::collections::BTreeSet;

use rehearsal_core::normalized::NormalizedCall;
use rehearsal_core::text::short_list;
use rehearsal_engine::rehearsal::{Passed, Reason};

use crate::compare::{Comparison, Difference, Direction, Expected, State};
use crate::judge::classify::{drop_repeats, keep_only_duplicates};
use crate::judge::doomed::Doomed;
use crate::judge::finish::Unfinished;
use crate::judge::horizon::{
    Age, discount, has_new_differences, has_same_differences, is_irreparable,
};
use crate::judge::retry_traces::RetryTraces;
use crate::model::flow::FlowCall;
use crate::observe::baseline::Workload;
use crate::plan::race::keep_overwrites;

/// The state in which the system settled after a workload.
pub(super) struct Settled<'a> {
    pub(super) workload: &'a Workload,
    pub(super) state: State,
    pub(super) unfinished: Option<Unfinished>,
    pub(super) allowances: Allowances<'a>,
    /// The state after two whole submissions, if that is correct too.
    pub(super) twice: Option<&'a Expected>,
    /// Whether the test is a race in which no call fails and no process dies.
    pub(super) only_holds_calls: bool,
    /// The long waits that have led to `state`, starting with the first.
    pub(super) waits: Vec<Wait>,
}

/// The differences that do not count, given what a test has done so far.
pub(super) struct Allowances<'a> {
    /// The reason why missing work is acceptable.
    pub(super) excuse: Option<String>,
    /// The requests that may be repeated, each once.
    pub(super) repeats: Vec<&'a FlowCall>,
    /// What the job has done, if the fault keeps it from succeeding.
    pub(super) doomed: Option<Doomed>,
    /// Whether the test is a race whose held call stands for a job that still waits in its queue.
    /// Only the columns that `held_write` has overwritten then count as differences.
    pub(super) is_queued_hold: bool,
    /// The held call, if it has changed anything.
    pub(super) held_write: Option<NormalizedCall>,
    pub(super) traces: Option<RetryTraces<'a>>,
}

impl Allowances<'_> {
    /// Removes the allowed differences from `comparison`. Returns the traces of a retry among them.
    /// Those are allowed for a doomed job only if it has recorded its failure.
    pub(super) fn apply(&self, comparison: &mut Comparison) -> Vec<Difference> {
        drop_repeats(comparison, &self.repeats);
        let is_handled = self
            .doomed
            .as_ref()
            .is_none_or(|job| job.excuse(comparison));
        if self.excuse.is_some() {
            keep_only_duplicates(comparison);
        }
        if self.is_queued_hold {
            keep_overwrites(&mut comparison.differences, self.held_write.as_ref());
        }
        self.traces
            .as_ref()
            .filter(|_| is_handled)
            .map(|traces| traces.take_from(comparison))
            .unwrap_or_default()
    }
}

/// A wait in skipped time.
pub(super) struct Wait {
    pub(super) age: Age,
    /// The state at its start, and whether no work was pending then.
    pub(super) before: State,
    pub(super) was_idle: bool,
    pub(super) passed: Passed,
    /// The state before the wait leaped ahead in time, and whether no work was pending then. Set
    /// only if the wait has leaped while no long timer was known.
    pub(super) before_leap: Option<(State, bool)>,
}

impl Settled<'_> {
    pub(super) fn compare(&self) -> Comparison {
        self.compare_after(&self.state, &self.waits)
    }

    /// Compares the `state` that followed `waits`, without the differences that waiting alone has
    /// caused. Each wait is judged against the comparison at its start, which is computed in the
    /// same way from the earlier waits.
    fn compare_after(&self, state: &State, waits: &[Wait]) -> Comparison {
        let mut comparison = self.compare_as_is(state);
        if let Some((wait, earlier)) = waits.split_last() {
            let before = self.compare_after(&wait.before, earlier);
            discount(
                &mut comparison,
                before,
                wait.was_idle,
                self.age().and_then(|age| self.workload.drift(age)),
            );
            // A lock that outlasts the horizon is no sign of a recovery.
            comparison.expiry.take_if(|_| wait.passed == Passed::End);
        }
        comparison
    }

    pub(super) fn age(&self) -> Option<Age> {
        self.waits.iter().map(|wait| wait.age).max()
    }

    /// Returns the age that a control run needs to explain the differences, if any.
    pub(super) fn unexplained_age(&self) -> Option<Age> {
        let before = self.compare_as_is(&self.waits.first()?.before);
        self.age()
            .filter(|_| has_new_differences(&self.compare(), &before))
    }

    /// Compares `state` and applies the allowances, but ignores the waits. A state that equals
    /// `twice` is correct too.
    fn compare_as_is(&self, state: &State) -> Comparison {
        let mut comparison = self.workload.compare(state);
        if let Some(twice) = self.twice.map(|expected| expected.compare(state))
            && twice.differences.is_empty()
        {
            return twice;
        }
        comparison.expiry.take_if(|_| self.only_holds_calls);
        self.allowances.apply(&mut comparison);
        comparison
    }

    /// Returns whether the differences, or whether work is pending, have changed since any leap.
    pub(super) fn is_changed_by_leap(&self) -> bool {
        self.waits.iter().enumerate().any(|(index, wait)| {
            wait.before_leap.as_ref().is_some_and(|(before, was_idle)| {
                let before = self.compare_after(before, &self.waits[..=index]);
                *was_idle != self.is_idle() || !has_same_differences(&before, &self.compare())
            })
        })
    }

    /// Returns whether more waiting is pointless, because work was done twice. It is not pointless
    /// if work is also missing and the workload has late work, which would then be mistaken for
    /// lost.
    pub(super) fn is_beyond_repair(&self) -> bool {
        let comparison = self.compare();
        let is_incomplete = comparison
            .differences
            .iter()
            .any(|difference| difference.direction() == Direction::TooLittle);
        is_irreparable(&comparison) && !(is_incomplete && self.workload.has_late_work())
    }

    pub(super) fn is_finished(&self) -> bool {
        self.is_idle() && self.compare().differences.is_empty()
    }

    pub(super) fn pending(&self) -> &[Reason] {
        self.unfinished
            .as_ref()
            .map_or(&[], |unfinished| &unfinished.reasons)
    }

    /// Describes the differences that do not fail the test.
    pub(super) fn notes(&self) -> Vec<String> {
        let list = |differences: &[Difference]| {
            let addresses: BTreeSet<&String> = differences
                .iter()
                .map(|difference| &difference.address)
                .collect();
            (!addresses.is_empty()).then(|| short_list(addresses))
        };
        let mut all = self.workload.compare(&self.state);
        // `apply` below drops the repeats too, so this uses a copy. Each is allowed only once.
        let has_repeat = drop_repeats(&mut all.clone(), &self.allowances.repeats);
        let litter = self.compare().litter;
        let notes = [
            (!litter.is_empty()).then(|| format!("temporary files are left: {}", short_list(&litter))),
            list(&self.compare().notes).map(|keys| format!("keys that expire differ: {keys}")),
            self.allowances.excuse.as_ref().map(|excuse| format!("{excuse}, so only duplicates were checked")),
            has_repeat.then(|| "a request was repeated, which `delivery: at-least-once` allows".to_owned()),
            list(&self.allowances.apply(&mut all)).map(|traces| format!("the work was done, and only the error path also wrote to {traces}")),
            self.allowances.is_queued_hold.then(|| "for a job that waits in its queue, only overwritten columns and unfinished work were checked".to_owned()),
        ];
        notes.into_iter().flatten().collect()
    }

    /// Says why the system may not be finished.
    pub(super) fn doubt(&self) -> String {
        let comparison = self.workload.compare(&self.state);
        match (
            self.pending().first(),
            comparison
                .differences
                .iter()
                .chain(&comparison.notes)
                .next(),
        ) {
            (Some(reason), _) => reason.to_string(),
            (None, Some(difference)) => format!("`{}` differs", difference.address),
            (None, None) => "a delayed job or a periodic task may still act".to_owned(),
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.unfinished
            .iter()
            .all(|unfinished| unfinished.reasons.is_empty())
    }
}
