//! Decides which damaged jobs run once more, and what the result means.
//!
//! A periodic job is judged after its next run, because production has that run too. Any other job that
//! has lost work is delivered again. That changes no verdict, but shows whether a retry would be a fix.

use std::time::Duration;

use rehearsal_core::state::StoreKind;

use crate::compare::{Difference, Direction, Extra};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::Flow;
use crate::model::outcome::SecondChance;
use crate::model::point::TestCase;
use crate::recording::test::Chance;

/// What is known about the schedule of a workload.
#[derive(Clone, Copy)]
pub(super) struct Schedule {
    pub(super) period: Option<Duration>,
    /// Whether its message goes straight to a queue.
    pub(super) is_direct: bool,
    /// How long a test with damage has waited.
    pub(super) waited: Duration,
}

/// Returns the chance that `test` gets if it ends with `differences`.
pub(super) fn choose(
    test: &TestCase,
    flow: &Flow,
    schedule: Schedule,
    differences: &[Difference],
) -> Option<Chance> {
    let ends_before_next_run = test.fault == FaultKind::Outage && schedule.period.is_some();
    let is_over = test.messages == 1
        && (!test.is_persistent() || ends_before_next_run)
        && test.fault != FaultKind::Race;
    // No further run takes back what was done twice.
    if !is_over
        || differences
            .iter()
            .all(|difference| difference.direction() == Direction::TooMuch)
    {
        return None;
    }
    if let Some(period) = schedule.period {
        let interval = period.max(schedule.waited);
        return Some(Chance::NextRun { period, interval });
    }
    // The harness has only the message of the first job, and not those that the system enqueues itself.
    let first = flow.calls.iter().find(|call| call.kind.is_delivery())?;
    let is_first_job = std::ptr::eq(flow.delivery_before(test)?, first);
    (schedule.is_direct && is_first_job).then_some(Chance::Redelivery)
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
            waited: HOUR,
        };
        let chance = |test, schedule, kind| choose(&test, &flow, schedule, &[damaged(kind, "a")]);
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
