//! Judges a state after time has been skipped.
//!
//! The expected state is that of a fault-free run just after its work. Time alone changes such a
//! state: keys expire and periodic tasks run. So if a test has new differences after a wait, a
//! fault-free run waits just as long, and the differences that it gets too do not count.

use std::collections::BTreeSet;
use std::time::Duration;

use rehearsal_core::state::StoreKind;
use rehearsal_manifest::Manifest;
use serde::{Deserialize, Serialize};

use crate::compare::{Comparison, Difference, DifferenceKind, Direction};

/// How long a correct state is watched. The longest first retry delay of a common library is
/// Celery's three minutes.
pub const LATE: Duration = Duration::from_mins(5);
/// How long `long-kill` lasts. It outlasts the usual leases.
pub const DOWNTIME: Duration = Duration::from_mins(5);

/// How much time a deployment skips.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Age {
    /// Enough for an ordinary retry of a job that seems finished.
    Late,
    /// Enough for the recovery of unfinished work.
    Horizon,
}

/// Returns the longest time that the system may need to finish its work.
pub fn horizon(manifest: &Manifest) -> Duration {
    let recoveries = manifest
        .dependencies
        .values()
        .filter_map(|dependency| dependency.recovery);
    // One run may fail, and the next must then repair that.
    let schedules = manifest
        .processes
        .values()
        .filter_map(|process| Some(2 * process.every?));
    recoveries
        .chain(schedules)
        .chain(manifest.limits.recovery)
        .fold(manifest.limits.horizon, Duration::max)
}

/// The kind, the address and the changed path of a difference.
type Place = (DifferenceKind, String, Option<String>);

fn places(difference: &Difference) -> Vec<Place> {
    let place = |path| (difference.kind, difference.address.clone(), path);
    let changes = difference.changes.iter();
    // All elements of an array count as one place.
    let paths = changes.map(|change| change.path.split('[').next().map(str::to_owned));
    let whole = difference.changes.is_empty().then_some(None);
    paths.chain(whole).map(place).collect()
}

fn all_places(comparison: &Comparison) -> BTreeSet<Place> {
    comparison.differences.iter().flat_map(places).collect()
}

/// The differences that a fault-free run gets by waiting, or by another order of its messages.
#[derive(Debug, Default)]
pub(crate) struct Drift(BTreeSet<Place>);

impl Drift {
    pub(crate) fn new(before: &Comparison, aged: impl Iterator<Item = Comparison>) -> Self {
        let aged: BTreeSet<Place> = aged
            .flat_map(|comparison| all_places(&comparison))
            .collect();
        Self(&aged - &all_places(before))
    }

    /// Removes the differences that another order of the messages causes too. A record that is missing counts
    /// as moved only if an unexpected one takes its place.
    pub(crate) fn excuse_order(&self, differences: &mut Vec<Difference>) {
        let has = |place: &Place| self.0.contains(place);
        let count = |all: &[Difference], kind, address: &str| {
            let same = all.iter();
            same.filter(|other| other.kind == kind && other.address == address)
                .count()
        };
        let all = differences.clone();
        differences.retain(|difference| {
            let [missing, unexpected] = [DifferenceKind::Missing, DifferenceKind::Unexpected]
                .map(|kind| count(&all, kind, &difference.address));
            let is_swap = difference.kind == DifferenceKind::Changed || missing == unexpected;
            !(is_swap && places(difference).iter().all(has))
        });
    }

    pub(crate) fn addresses(&self) -> BTreeSet<&String> {
        self.0.iter().map(|(_, address, _)| address).collect()
    }
}

/// Returns whether waiting could not repair `comparison`, because work was done twice.
pub(crate) fn is_irreparable(comparison: &Comparison) -> bool {
    let mut differences = comparison.differences.iter();
    differences.any(|difference| difference.kind == DifferenceKind::Duplicate)
}

/// Drops the missing work of a test that a duplicate has ended while a job was still pending. The
/// test did not wait for that job, so its work is not known to be lost.
pub(crate) fn drop_unawaited_work(comparison: &mut Comparison) {
    if is_irreparable(comparison) {
        comparison
            .differences
            .retain(|difference| difference.direction() != Direction::TooLittle);
    }
}

/// Returns whether the same parts of the state differ in both comparisons.
pub(crate) fn has_same_differences(one: &Comparison, other: &Comparison) -> bool {
    all_places(one) == all_places(other)
}

/// Returns whether a wait has added differences to those from `before`.
pub(crate) fn has_new_differences(comparison: &Comparison, before: &Comparison) -> bool {
    !all_places(comparison).is_subset(&all_places(before))
}

/// Removes the differences in `comparison` that a wait has caused through no fault of the system.
/// `before` is from the start of the wait, and `was_idle` is whether no work was pending then.
///
/// First, the differences that a fault-free run gets too (`drift`) are removed. Then, if the system
/// was idle and correct before the wait, only extra work and unexpected external requests still
/// count.
pub(crate) fn discount(
    comparison: &mut Comparison,
    before: Comparison,
    was_idle: bool,
    drift: Option<&Drift>,
) {
    if let Some(Drift(drift)) = drift {
        // Damage that was there before is not excused, even if time would have hidden it.
        let excused = drift - &all_places(&before);
        let differences = &mut comparison.differences;
        differences.retain(|difference| {
            !places(difference)
                .iter()
                .all(|place| excused.contains(place))
        });
    }
    if was_idle && before.differences.is_empty() {
        // One control run cannot tell all that periodic tasks do, so only more work counts.
        comparison.differences.retain(|difference| {
            let is_external = difference.store_kind == StoreKind::Requests;
            difference.direction() == Direction::TooMuch
                || is_external && difference.kind == DifferenceKind::Unexpected
        });
        comparison.notes = before.notes;
    } else {
        comparison
            .notes
            .retain(|note| note.kind != DifferenceKind::Missing);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::DifferenceKind::{Duplicate, Missing, Unexpected};
    use crate::for_tests::{comparison, difference};

    /// Returns the differences that count, given those before and after a wait and those of a
    /// fault-free run that has waited too.
    fn counted(
        [before, after, drift]: [&[DifferenceKind]; 3],
        was_idle: bool,
    ) -> Vec<DifferenceKind> {
        let drift = Drift::new(&comparison(&[]), std::iter::once(comparison(drift)));
        let mut after = comparison(after);
        discount(&mut after, comparison(before), was_idle, Some(&drift));
        after
            .differences
            .iter()
            .map(|difference| difference.kind)
            .collect()
    }

    #[test]
    fn work_that_a_duplicate_has_cut_off_is_not_lost() {
        let remaining = |kinds| {
            let mut comparison = comparison(kinds);
            drop_unawaited_work(&mut comparison);
            let differences = comparison.differences.iter();
            differences
                .map(|difference| difference.kind)
                .collect::<Vec<_>>()
        };
        assert_eq!(remaining(&[Missing, Duplicate]), [Duplicate]);
        assert_eq!(remaining(&[Missing, Unexpected]), [Missing, Unexpected]);
    }

    #[test]
    fn a_periodic_task_is_no_damage() {
        assert_eq!(
            counted([&[Missing], &[Unexpected], &[Unexpected]], true),
            []
        );
        assert_eq!(
            counted([&[Missing], &[Unexpected], &[]], true),
            [Unexpected]
        );
    }

    #[test]
    fn a_cleanup_does_not_hide_an_earlier_loss() {
        assert_eq!(
            counted([&[Missing], &[Missing], &[Missing]], true),
            [Missing]
        );
    }

    #[test]
    fn only_more_work_spoils_a_finished_test() {
        assert_eq!(
            counted([&[], &[Missing, Duplicate], &[]], true),
            [Duplicate]
        );
        assert_eq!(counted([&[], &[Missing], &[]], false), [Missing]);
        let mut mailed = comparison(&[]);
        mailed
            .differences
            .push(difference(Unexpected, StoreKind::Requests));
        discount(&mut mailed, comparison(&[]), true, None);
        assert_eq!(mailed.differences.len(), 1);
    }

    #[test]
    fn a_control_run_is_needed_only_for_new_differences() {
        let is_new = |after, before| has_new_differences(&comparison(after), &comparison(before));
        assert!(!is_new(&[Missing], &[Missing, Unexpected]));
        assert!(is_new(&[Missing, Duplicate], &[Missing]));
    }
}
