//! Decides which differences of a settled state count.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use rehearsal_core::text::short_list;

use crate::behavior::workload::Workload;
use crate::compare::{Comparison, Difference, Direction, Expected, State};
use crate::judge::allowances::{Allowances, add_missing};
use crate::judge::classify::drop_repeats;
use crate::judge::doomed::Doomed;
use crate::model::conflict::keep_overwrites;
use crate::recording::control::Unavailable;
use crate::recording::test::{Settled, Wait};
use crate::timing::finish::WaitEnd;
use crate::timing::horizon::{
    Age, discount, has_new_differences, has_same_differences, is_irreparable,
};

/// How a settled state compares with the fault-free runs, as far as they are known.
pub struct Standing<'a> {
    pub(crate) workload: &'a Workload,
    pub(crate) settled: &'a Settled,
    pub(crate) allowances: Allowances<'a>,
    /// Another state that is correct for this test, such as that of two whole submissions.
    alternative: Option<&'a Expected>,
    /// Whether the test is a race in which no call fails and no process dies.
    only_holds_calls: bool,
    comparison: OnceCell<Comparison>,
}

impl<'a> Standing<'a> {
    pub(super) fn new(
        workload: &'a Workload,
        settled: &'a Settled,
        allowances: Allowances<'a>,
        only_holds_calls: bool,
    ) -> Self {
        Self {
            workload,
            settled,
            allowances,
            alternative: None,
            only_holds_calls,
            comparison: OnceCell::new(),
        }
    }

    pub fn compare(&self) -> &Comparison {
        self.comparison
            .get_or_init(|| self.compare_after(&self.settled.state, &self.settled.waits))
    }

    /// Returns the work that the possible messages still owe.
    pub(super) fn owed(&self) -> Vec<Difference> {
        self.allowances.owed(self.workload, &self.settled.state)
    }

    /// Also accepts the `alternative` state.
    pub(super) fn accept(&mut self, alternative: &'a Expected) {
        self.alternative = Some(alternative);
        self.comparison.take();
    }

    /// Counts the missing work of the messages that are set aside.
    pub(super) fn count_set_aside(&mut self) {
        self.allowances.excuses_set_aside = false;
        self.comparison.take();
    }

    /// Applies the further controls that could explain the differences.
    pub(super) fn explain(&mut self) -> Result<(), Unavailable> {
        if let Some(age) = self.unexplained_age() {
            self.workload.learn_drift(age)?;
            self.comparison.take();
        }
        if self.workload.could_explain(self.compare()) {
            self.workload.refine()?;
            self.comparison.take();
        }
        Ok(())
    }

    /// Returns whether the work is unfinished, and time up to the horizon could still repair that.
    pub fn awaits_recovery(&self) -> bool {
        (self.settled.unfinished.is_some() || self.workload.has_late_work())
            && !self.is_finished()
            && !self.is_beyond_repair()
    }

    /// Returns whether the job has met a permanent error.
    pub fn is_refused(&self) -> bool {
        matches!(self.allowances.doomed, Some(Doomed::PermanentError { .. }))
    }

    /// Returns whether the state is correct, or further controls could show that it is.
    pub fn may_pass(&self) -> bool {
        let comparison = self.compare();
        self.settled.is_idle()
            && (comparison.differences.is_empty() || self.workload.could_explain(comparison))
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
            comparison.expiry.take_if(|_| wait.end == WaitEnd::Elapsed);
        }
        comparison
    }

    pub(crate) fn age(&self) -> Option<Age> {
        self.settled.waits.iter().map(|wait| wait.age).max()
    }

    /// Returns the age that a control run needs to explain the differences, if any.
    pub(crate) fn unexplained_age(&self) -> Option<Age> {
        let before = self.compare_as_is(&self.settled.waits.first()?.before);
        self.age()
            .filter(|_| has_new_differences(self.compare(), &before))
    }

    /// Compares `state` and applies the allowances, but ignores the waits. A state that equals
    /// the alternative is correct too.
    fn compare_as_is(&self, state: &State) -> Comparison {
        if let Some(write) = self.allowances.late_write {
            let mut comparison = self.workload.expected()[0].compare(state);
            keep_overwrites(&mut comparison.differences, Some(write));
            return comparison;
        }
        let mut comparison = self.workload.compare(state);
        if let Some(mut other) = self.alternative.map(|expected| expected.compare(state)) {
            self.allowances.apply(&mut other);
            if other.differences.is_empty() {
                return other;
            }
        }
        comparison.expiry.take_if(|_| self.only_holds_calls);
        self.allowances.apply(&mut comparison);
        add_missing(&mut comparison, self.allowances.owed(self.workload, state));
        comparison
    }

    /// Returns whether the differences, or whether work is pending, have changed since any leap.
    pub(crate) fn is_changed_by_leap(&self) -> bool {
        self.settled.waits.iter().enumerate().any(|(index, wait)| {
            wait.before_leap.as_ref().is_some_and(|(before, was_idle)| {
                let before = self.compare_after(before, &self.settled.waits[..=index]);
                *was_idle != self.settled.is_idle()
                    || !has_same_differences(&before, self.compare())
            })
        })
    }

    /// Returns whether more waiting is pointless, because work was done twice. It is not pointless
    /// if work is also missing and the workload has late work, which would then be mistaken for
    /// lost.
    pub fn is_beyond_repair(&self) -> bool {
        let comparison = self.compare();
        let is_incomplete = comparison
            .differences
            .iter()
            .any(|difference| difference.direction() == Direction::TooLittle);
        is_irreparable(comparison) && !(is_incomplete && self.workload.has_late_work())
    }

    pub fn is_finished(&self) -> bool {
        self.settled.is_idle() && self.compare().differences.is_empty()
    }

    /// Describes the differences that do not fail the test.
    pub(crate) fn notes(&self) -> Vec<String> {
        let list = |differences: &[Difference]| {
            let addresses: BTreeSet<&String> = differences
                .iter()
                .map(|difference| &difference.address)
                .collect();
            (!addresses.is_empty()).then(|| short_list(addresses))
        };
        let mut all = self.workload.compare(&self.settled.state);
        // `apply` below drops the repeats too, so this uses a copy. Each is allowed only once.
        let has_repeat = drop_repeats(&mut all.clone(), &self.allowances.repeats);
        let Comparison {
            litter, renamed, ..
        } = self.compare();
        let set_aside = self
            .allowances
            .set_aside
            .as_ref()
            .filter(|_| self.allowances.excuses_set_aside);
        let notes = [
            (!litter.is_empty()).then(|| format!("temporary files are left: {}", short_list(litter))),
            (!renamed.is_empty()).then(|| format!("a later start has written these records under other keys: {}", short_list(renamed))),
            list(&self.compare().notes).map(|keys| format!("keys that expire differ: {keys}")),
            set_aside.map(|set_aside| format!("{}, so its own work was only checked for duplicates", set_aside.place)),
            has_repeat.then(|| "a request was repeated, which `delivery: at-least-once` allows".to_owned()),
            list(&self.allowances.apply(&mut all)).map(|traces| format!("the work was done, and only the error path also wrote to {traces}")),
            self.allowances.is_queued_hold.then(|| "for a job that waits in its queue, only overwritten columns and unfinished work were checked".to_owned()),
        ];
        notes.into_iter().flatten().collect()
    }

    /// Says why the system may not be finished.
    pub fn doubt(&self) -> String {
        let comparison = self.workload.compare(&self.settled.state);
        match (
            self.settled.pending().first(),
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
}
