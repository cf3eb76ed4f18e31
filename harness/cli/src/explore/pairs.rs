//! Generates tests that inject a pair of faults. The second fault occurs either later in the same
//! attempt as the first fault, or when the message is retried.

use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use super::point::TestCase;

/// Combines single-fault tests into all possible pairs.
///
/// The second fault can be at any later crash point. Within one process, it can also be at the same
/// or an earlier point. A retry reaches those points again.
pub(super) fn all_pairs(points: &[TestCase]) -> Vec<TestCase> {
    let mut pairs = Vec::new();
    for (first, one) in points.iter().enumerate() {
        for (second, other) in points.iter().enumerate() {
            let same_process = one.group.crash_point.process == other.group.crash_point.process;
            let has_message = other.group.crash_point.message.is_some();
            let is_retry = second <= first;
            // Without a message ID, a retried call cannot be distinguished from the original.
            if is_retry && !(same_process && has_message) {
                continue;
            }
            let mut then = other.clone();
            if is_retry {
                then.group.crash_point.nth += 1;
            }
            pairs.push(TestCase {
                then: Some(Box::new(then)),
                ..one.clone()
            });
        }
    }
    pairs
}

/// Returns a random sample of the pairs. The order is also random, so that a run that stops early
/// has still tested an unbiased sample.
pub(super) fn sample(mut pairs: Vec<TestCase>, max_pairs: usize, seed: u64) -> Vec<TestCase> {
    pairs.sort_by_cached_key(TestCase::key);
    pairs.shuffle(&mut StdRng::seed_from_u64(seed));
    pairs.truncate(max_pairs);
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::explore::{CrashPoint, CrashPointGroup, FaultKind};
    use rehearsal_core::call::Side;

    fn point(process: &str, call: &str, message: Option<&str>) -> TestCase {
        TestCase {
            group: CrashPointGroup {
                crash_point: CrashPoint {
                    process: process.into(),
                    side: Side::After,
                    call: call.to_owned(),
                    nth: 1,
                    message: message.map(Into::into),
                },
                merged: Vec::new(),
                is_idle: false,
            },
            fault: FaultKind::Kill,
            every: false,
            then: None,
        }
    }

    /// Formats each pair as `first, second`, adding `again` if the second fault is in a retry.
    fn describe_pairs(points: &[TestCase]) -> Vec<String> {
        let pairs = all_pairs(points).into_iter().map(|pair| {
            let then = pair.then.expect("a second fault").group.crash_point;
            let time = if then.nth > 1 { " again" } else { "" };
            format!("{}, {}{time}", pair.group.crash_point.call, then.call)
        });
        pairs.collect()
    }

    #[test]
    fn pairs_include_retries_only_in_same_process() {
        let points = [
            point("worker", "insert into a", Some("M1")),
            point("worker", "insert into b", Some("M1")),
            point("sender", "SendMessage", Some("M1")),
        ];
        assert_eq!(
            describe_pairs(&points),
            [
                "insert into a, insert into a again",
                "insert into a, insert into b",
                "insert into a, SendMessage",
                "insert into b, insert into a again",
                "insert into b, insert into b again",
                "insert into b, SendMessage",
                "SendMessage, SendMessage again",
            ]
        );
    }

    #[test]
    fn anonymous_calls_are_not_retry_targets() {
        let points = [
            point("worker", "ReceiveMessage", None),
            point("worker", "insert into a", Some("M1")),
        ];
        assert_eq!(
            describe_pairs(&points),
            [
                "ReceiveMessage, insert into a",
                "insert into a, insert into a again",
            ]
        );
    }

    #[test]
    fn sample_is_deterministic() {
        let names: Vec<String> = (0..9)
            .map(|number| format!("insert into t{number}"))
            .collect();
        let points: Vec<TestCase> = names
            .iter()
            .map(|name| point("worker", name, Some("M1")))
            .collect();
        let all = all_pairs(&points);
        assert_eq!(all.len(), 81);
        let unlimited = sample(all.clone(), usize::MAX, 1);
        assert!(all.iter().all(|pair| unlimited.contains(pair)));
        let first_ten = sample(all.clone(), 10, 1);
        assert_eq!(unlimited[..10], first_ten);
        assert_eq!(first_ten.len(), 10);
        assert_eq!(sample(all.clone(), 10, 1), first_ten);
        assert_ne!(sample(all, 10, 2), first_ten);
    }
}
