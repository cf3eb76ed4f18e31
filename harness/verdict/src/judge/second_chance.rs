//! Decides which damaged jobs run once more, and what the result means.
//!
//! A periodic job is judged after its next run, because production has that run too. So is a job whose records a
//! periodic one reads. Any other job that has lost work is delivered again. That changes no verdict, but shows whether a retry would be a fix.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use rehearsal_core::footprint::Footprint;
use rehearsal_core::state::StoreKind;

use crate::compare::{Difference, Direction, Extra};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::Flow;
use crate::model::outcome::SecondChance;
use crate::model::point::TestCase;
use crate::recording::test::Chance;

/// What is known about the schedule of a workload.
#[derive(Clone, Copy)]
pub(super) struct Schedule<'a> {
    pub(super) period: Option<Duration>,
    /// The kind and the period of its [sweeper].
    pub(super) sweeper: Option<(&'a String, Duration)>,
    /// Whether its message goes straight to a queue.
    pub(super) is_direct: bool,
    /// How long a test with damage has waited.
    pub(super) waited: Duration,
}

/// Work that is repaired only after a longer time than this counts as lost. A day covers a nightly job, and a
/// user would miss the result of a weekly one.
const MAX_SWEEP_PERIOD: Duration = Duration::from_hours(24);

/// Returns the one of the `periodic` flows that is most likely to finish the work of `flow`. It reads a table that
/// `flow` writes. One that also writes those tables is better, and then one that runs more often.
pub(super) fn sweeper<'a>(
    flow: &Flow,
    periodic: impl Iterator<Item = (&'a Flow, Duration)>,
) -> Option<(&'a String, Duration)> {
    let [_, written] = tables(flow);
    let candidates = periodic.filter_map(|(other, period)| {
        let [reads, writes] = tables(other);
        let is_related = !written.is_disjoint(&reads) || !written.is_disjoint(&writes);
        let shared = written.intersection(&writes).count();
        (is_related && period <= MAX_SWEEP_PERIOD).then_some((
            Reverse(shared),
            period,
            other.kind.as_ref()?,
        ))
    });
    candidates.min().map(|(_, period, kind)| (kind, period))
}

/// Returns the tables and keys that the application reads in `flow`, and those that it writes.
fn tables(flow: &Flow) -> [BTreeSet<&String>; 2] {
    let mut all = [BTreeSet::new(), BTreeSet::new()];
    for call in flow.calls.iter().filter(|call| !flow.is_library_call(call)) {
        if let Footprint::Known { reads, writes } = call.call.facts.footprint() {
            all[0].extend(reads);
            all[1].extend(writes);
        }
    }
    all
}

/// Returns the chances that `test` gets if it ends with `differences`. Each applies only if the earlier ones have
/// changed nothing.
pub(super) fn choose(
    test: &TestCase,
    flow: &Flow,
    schedule: Schedule<'_>,
    differences: &[Difference],
) -> Vec<Chance> {
    // An outage ends before the next scheduled run, but would hit a retry too.
    let is_outage = test.fault == FaultKind::Outage;
    let is_over =
        test.messages == 1 && (!test.is_persistent() || is_outage) && test.fault != FaultKind::Race;
    // No further run takes back what was done twice.
    if !is_over
        || differences
            .iter()
            .all(|difference| difference.direction() == Direction::TooMuch)
    {
        return Vec::new();
    }
    if let Some(period) = schedule.period {
        let interval = period.max(schedule.waited);
        return vec![Chance::NextRun { period, interval }];
    }
    let sweep = schedule.sweeper.map(|(kind, period)| Chance::Sweep {
        kind: kind.clone(),
        period,
        interval: period.max(schedule.waited),
    });
    // The harness has only the message of the first job, and not those that the system enqueues itself.
    let first = flow.calls.iter().find(|call| call.kind.is_delivery());
    let deliveries = flow.delivery_before(test).zip(first);
    let is_first_job = deliveries.is_some_and(|(own, first)| std::ptr::eq(own, first));
    let redelivery =
        (schedule.is_direct && is_first_job && !is_outage).then_some(Chance::Redelivery);
    sweep.into_iter().chain(redelivery).collect()
}

/// Describes a second delivery after which the state still has the `remaining` differences.
pub(super) fn of_redelivery(remaining: &[Difference]) -> SecondChance {
    let harmful = remaining
        .iter()
        .filter(|difference| difference.extra != Some(Extra::Orphan));
    if harmful
        .clone()
        .any(|difference| difference.direction() != Direction::TooMuch)
    {
        return SecondChance::RetryFails;
    }
    let worst = harmful.min_by_key(|repeat| repeat.store_kind != StoreKind::Requests);
    worst.map_or(SecondChance::RetryIsSafe, |repeat| {
        SecondChance::RetryRepeats(Box::new(repeat.clone()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::DifferenceKind::{Duplicate, Missing};
    use crate::for_tests::{after, damaged, flow, nth};
    use crate::model::fault_kind::FaultKind::{Kill, PermanentError};

    const HOUR: Duration = Duration::from_hours(1);

    #[test]
    fn only_lost_work_of_the_submitted_job_is_delivered_again() {
        let flow = flow("take, insert a, send, take, insert b");
        let direct = Schedule {
            period: None,
            is_direct: true,
            sweeper: None,
            waited: HOUR,
        };
        let chance =
            |test, schedule, kind| choose(&test, &flow, schedule, &[damaged(kind, "a")]).pop();
        assert_eq!(
            chance(after(Kill, "take"), direct, Missing),
            Some(Chance::Redelivery)
        );
        assert_eq!(chance(after(Kill, "take"), direct, Duplicate), None);
        assert_eq!(chance(nth(after(Kill, "take"), 2), direct, Missing), None);
        assert_eq!(chance(after(PermanentError, "take"), direct, Missing), None);
        let request = Schedule {
            is_direct: false,
            ..direct
        };
        assert_eq!(chance(after(Kill, "take"), request, Missing), None);
        let period = HOUR / 6;
        let periodic = Schedule {
            period: Some(period),
            ..direct
        };
        assert_eq!(
            chance(after(Kill, "insert b"), periodic, Missing),
            Some(Chance::NextRun {
                period,
                interval: HOUR
            })
        );
    }

    #[test]
    fn a_retry_is_safe_only_if_nothing_is_missing_or_repeated() {
        let charge = damaged(Duplicate, "partner/charges");
        assert_eq!(of_redelivery(&[]), SecondChance::RetryIsSafe);
        assert_eq!(
            of_redelivery(&[damaged(Duplicate, "a"), charge.clone()]),
            SecondChance::RetryRepeats(Box::new(charge.clone()))
        );
        assert_eq!(
            of_redelivery(&[charge, damaged(Missing, "a")]),
            SecondChance::RetryFails
        );
    }
}
