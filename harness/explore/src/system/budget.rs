//! Divides the time of `--for` between the control runs and the tests.
//!
//! Each gets half of it, so that every run finishes some tests. Only the control runs of samples can wait for a
//! later run. A manifest declares few kinds of message, and their tests race with each other.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rehearsal_verdict::Request;
use rehearsal_verdict::model::point::Load;
use rehearsal_verdict::model::reuse::Kind;

/// Decides which samples get their first control runs.
#[derive(Clone, Default)]
pub(crate) struct ControlBudget {
    /// `None` if all must have them.
    end: Option<Instant>,
    /// The kinds whose control runs cannot wait, because the report would then lack their earlier results.
    begun: BTreeSet<Kind>,
    /// The kinds that this run has added.
    added: BTreeSet<Kind>,
    /// Whether one of those works.
    has_advanced: bool,
}

impl ControlBudget {
    /// `begun` has the kinds that earlier runs have tested in part.
    pub(crate) fn new(request: &Request, started: Instant, begun: BTreeSet<Kind>) -> Self {
        // All shards must have the same plan, and only control runs show which samples lead to a chosen test.
        let is_whole = request.shard.is_none()
            && request.job_names.is_empty()
            && request.point.is_none()
            && request.only.is_empty();
        let limit = request.until.filter(|_| is_whole);
        Self {
            end: limit.map(|limit| started + limit / 2),
            begun,
            ..Self::default()
        }
    }

    /// Returns whether to make the control runs of `load`.
    pub(crate) fn admit(&mut self, load: &Load, now: Instant) -> bool {
        if self.begun.contains(&load.kind) {
            return true;
        }
        if !load.is_sample() || !self.has_advanced || self.end.is_none_or(|end| now < end) {
            self.added.insert(load.kind.clone());
        }
        self.added.contains(&load.kind)
    }

    pub(crate) fn record_success(&mut self, load: &Load) {
        self.has_advanced |= self.added.contains(&load.kind);
    }
}

/// Returns for how long tests may start, after control runs that have taken `control_time`.
pub(crate) fn test_time(limit: Duration, control_time: Duration) -> Duration {
    limit.saturating_sub(control_time).max(limit / 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::clock::now;

    const MINUTE: Duration = Duration::from_mins(1);

    #[test]
    fn new_samples_wait_once_half_of_the_time_is_over_and_one_of_them_works() {
        let load = |kind: &str| Load {
            kind: Some(kind.to_owned()),
            ..Load::default()
        };
        let started = now();
        let mut budget = ControlBudget {
            end: Some(started + MINUTE),
            begun: [load("old#1").kind].into(),
            ..ControlBudget::default()
        };
        let late = started + MINUTE;
        budget.record_success(&load("old#1"));
        assert!(budget.admit(&load("first#1"), late));
        budget.record_success(&load("first#1"));
        assert!(budget.admit(&load("second#1"), started));
        assert!(!budget.admit(&load("third#1"), late));
        for kind in ["old#1", "first#1", "declared"] {
            assert!(budget.admit(&load(kind), late), "{kind}");
        }
    }

    #[test]
    fn tests_get_the_rest_of_the_time_but_at_least_half() {
        assert_eq!(test_time(10 * MINUTE, MINUTE), 9 * MINUTE);
        assert_eq!(test_time(10 * MINUTE, 20 * MINUTE), 5 * MINUTE);
    }
}
