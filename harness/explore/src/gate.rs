//! Implements `--check` and `--accept` for `rehearse explore`. `--accept` saves the results, and
//! `--check` compares new results with the saved ones.

use std::collections::BTreeSet;

use rehearsal_core::ids::RoleName;
use rehearsal_run::Exit;
use rehearsal_run::accepted::{Accepted, Entry, EntryKind, Regression};
use serde::{Deserialize, Serialize};

use crate::fault_kind::FaultKind;
use crate::mark::Mark;
use crate::outcome::Outcome;
use crate::plan::TestPlan;
use crate::point::TestCase;

/// The category of a test in the accepted-results file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TestCategory {
    fault: FaultKind,
    /// The process, or `None` if a dependency is restarted between its calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    process: Option<RoleName>,
    /// Whether the test injects a pair of faults. Pairs are sampled at random, so a later run may
    /// not test the same pair.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pair: bool,
}

impl TestCategory {
    fn from_point(point: &TestCase) -> Self {
        Self {
            fault: point.fault,
            process: point.site.crash_point().map(|it| it.process.clone()),
            pair: point.then.is_some(),
        }
    }

    /// Returns whether the test matches both `faults` and `processes`. An empty `processes` list
    /// matches every process.
    pub fn is_selected(&self, faults: &[FaultKind], processes: &[RoleName]) -> bool {
        let is_other = |process: &RoleName| !processes.is_empty() && !processes.contains(process);
        faults.contains(&self.fault) && !self.process.as_ref().is_some_and(is_other)
    }
}

impl EntryKind for TestCategory {
    type Mark = Mark;

    const DEFAULT_FILE: &'static str = "rehearsal-explored.json";

    fn regression(mark: Mark, accepted: Option<Mark>) -> Option<Exit> {
        match mark {
            Mark::Survived | Mark::Unreached => None,
            // A harness error cannot be accepted, and is not a failure of the system.
            Mark::Error => Some(Exit::HarnessError),
            _ => (accepted != Some(mark)).then_some(Exit::Failed),
        }
    }
}

/// Converts outcomes to accepted results. Tests with a pair of faults are included only if they
/// failed.
///
/// The file names each test by its description and not by its key. People review that file, and a
/// description stays the same if a statement gains a column.
pub fn to_accepted(outcomes: &[Outcome]) -> Accepted<TestCategory> {
    let listed = outcomes
        .iter()
        .filter(|outcome| outcome.test.then.is_none() || outcome.mark.is_failure());
    let entry = |it: &Outcome| Entry::new(TestCategory::from_point(&it.test), it.mark);
    listed.map(|it| (it.test.to_string(), entry(it))).collect()
}

/// Lists the regressions:
///
/// - A result is worse than the accepted one.
/// - An accepted test is no longer in the plan.
/// - One of the `required` tests did not run.
pub fn regressions(
    accepted: &Accepted<TestCategory>,
    current: &Accepted<TestCategory>,
    plan: &TestPlan,
    required: &[&TestCase],
) -> Vec<Regression> {
    let planned: BTreeSet<String> = plan.tests.iter().map(TestCase::to_string).collect();
    let mut all = accepted.regressions(current, |name, kind| !kind.pair && !planned.contains(name));
    for point in required {
        if !current.results.contains_key(&point.to_string()) {
            all.push(accepted.regression(Exit::Failed, &point.to_string(), "not tested"));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use rehearsal_run::Shard;

    use super::*;
    use crate::for_tests::test;

    fn point(call: &str) -> TestCase {
        test(FaultKind::Kill, call)
    }

    fn list(points: &[(&TestCase, Mark)]) -> Accepted<TestCategory> {
        let entry = |&(it, mark): &(&TestCase, Mark)| {
            (
                it.to_string(),
                Entry::new(TestCategory::from_point(it), mark),
            )
        };
        points.iter().map(entry).collect()
    }

    fn exits(accepted: &[(&TestCase, Mark)], current: &[(&TestCase, Mark)]) -> Vec<Exit> {
        let all = regressions(&list(accepted), &list(current), &TestPlan::default(), &[]);
        all.iter().map(|regression| regression.exit).collect()
    }

    #[test]
    fn only_worse_results_are_regressions() {
        let a = &point("a");
        for (accepted, current, expected) in [
            (Mark::Lost, Mark::Lost, &[][..]),
            (Mark::Lost, Mark::Survived, &[]),
            (Mark::Survived, Mark::Duplicated, &[Exit::Failed]),
            (Mark::Error, Mark::Error, &[Exit::HarnessError]),
        ] {
            assert_eq!(exits(&[(a, accepted)], &[(a, current)]), expected);
        }
        assert_eq!(exits(&[], &[(a, Mark::Inconclusive)]), [Exit::Failed]);
    }

    #[test]
    fn a_missing_point_is_a_regression_unless_it_is_a_pair() {
        let single = point("SELECT ', and '");
        assert_eq!(exits(&[(&single, Mark::Survived)], &[]), [Exit::Failed]);
        let pair = TestCase {
            then: Some(Box::new(point("b"))),
            ..point("a")
        };
        assert_eq!(exits(&[(&pair, Mark::Lost)], &[]), []);
    }

    #[test]
    fn selects_by_fault_and_process() {
        let kind = TestCategory::from_point(&point("a"));
        assert!(kind.is_selected(&FaultKind::ALL, &[]));
        assert!(kind.is_selected(&[FaultKind::Kill], &["worker".into()]));
        assert!(!kind.is_selected(&[FaultKind::LostReply], &[]));
        assert!(!kind.is_selected(&[FaultKind::Kill], &["worker-2".into()]));
    }

    #[test]
    fn untested_point_regresses_only_in_its_shard() {
        let plan = TestPlan {
            tests: vec![point("a")],
            ..TestPlan::default()
        };
        let (accepted, nothing) = (list(&[(&plan.tests[0], Mark::Survived)]), list(&[]));
        let shard = |number| plan.for_shard(Some(Shard { number, of: 2 }));
        assert_eq!(regressions(&accepted, &nothing, &plan, &shard(2)), []);
        assert_eq!(regressions(&accepted, &nothing, &plan, &shard(1)).len(), 1);
        assert_eq!(
            regressions(&nothing, &nothing, &plan, &plan.for_shard(None)).len(),
            1
        );
    }
}
