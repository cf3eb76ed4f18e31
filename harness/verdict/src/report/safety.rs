//! Decides which classes of faults each job is safe against.

use std::collections::{BTreeMap, HashSet};

use serde::{Deserialize, Serialize};

use crate::model::coverage::Gap;
use crate::model::fault_kind::FaultClass;
use crate::model::mark::Mark;
use crate::model::outcome::Outcome;
use crate::model::point::TestCase;
use crate::plan::TestPlan;

/// How one job fares under one class of faults. One error is enough for `Unsafe`, but `Safe` and `Warning`
/// need all tests of the class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Safety {
    /// No test has failed, but not all have a verdict.
    #[default]
    Untested,
    Safe,
    /// The tests have only warnings.
    Warning,
    Unsafe,
}

/// The results of one job type or route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobReport {
    pub name: String,
    pub crashes: Safety,
    pub errors: Safety,
    pub repeats: Safety,
    pub races: Safety,
    pub hangs: Safety,
    /// The names of the fields above that are `Untested` although some of their tests have a verdict.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partly_tested: Vec<String>,
    /// Indexes into the findings of the run.
    pub findings: Vec<usize>,
    /// The reason why the job never ran, if it did not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub never_ran: Option<String>,
}

/// The tests of one job with one class of faults.
#[derive(Clone, Copy, Default)]
struct Cell {
    /// The worst result of the tests that have a verdict.
    worst: Safety,
    lacks_verdict: bool,
}

/// Returns a report without findings for each job that ran. `is_warning` tells whether all damage of the
/// outcome with an index is a warning.
pub(super) fn of_jobs(
    plan: &TestPlan,
    outcomes: &[Outcome],
    is_warning: impl Fn(usize) -> bool,
) -> Vec<JobReport> {
    let explored = plan.coverage.jobs.explored.keys();
    let mut jobs: BTreeMap<String, BTreeMap<FaultClass, Cell>> = explored
        .map(|name| (name.clone(), BTreeMap::new()))
        .collect();
    let mut add = |test: &TestCase, result: Option<Safety>| {
        let job = jobs.entry(plan.flow_of(test).job_at(test)).or_default();
        let cell = job.entry(test.fault.class()).or_default();
        cell.worst = cell.worst.max(result.unwrap_or_default());
        cell.lacks_verdict |= result.is_none();
    };
    for (index, outcome) in outcomes.iter().enumerate() {
        let result = match outcome.mark {
            Mark::Unreached => continue,
            Mark::Unconfirmed | Mark::Inconclusive | Mark::Error => None,
            Mark::Survived => Some(Safety::Safe),
            Mark::Lost | Mark::Duplicated | Mark::Stuck | Mark::WrongState => {
                Some(if is_warning(index) {
                    Safety::Warning
                } else {
                    Safety::Unsafe
                })
            }
        };
        add(&outcome.test, result);
    }
    // The tests of the other shards are among these.
    let finished: HashSet<_> = outcomes.iter().map(|outcome| outcome.test.key()).collect();
    for test in plan
        .tests
        .iter()
        .filter(|test| !finished.contains(&test.key()))
    {
        add(test, None);
    }
    let jobs = jobs.into_iter();
    jobs.map(|(name, cells)| report(plan, name, &cells))
        .collect()
}

fn report(plan: &TestPlan, name: String, cells: &BTreeMap<FaultClass, Cell>) -> JobReport {
    let coverage = &plan.coverage;
    let mut skipped = coverage.jobs.skipped.iter();
    let is_doubtful = coverage.gaps.iter().any(Gap::prevents_pass)
        || skipped.any(|sample| sample.is_postponed || sample.job.as_ref() == Some(&name));
    let mut report = JobReport::default();
    for (class, cell) in cells {
        let (field, safety) = match class {
            FaultClass::Crash => ("crashes", &mut report.crashes),
            FaultClass::Error => ("errors", &mut report.errors),
            FaultClass::Repeat => ("repeats", &mut report.repeats),
            FaultClass::Race => ("races", &mut report.races),
            FaultClass::Hang => ("hangs", &mut report.hangs),
        };
        let is_partial =
            is_doubtful || cell.lacks_verdict || plan.narrowing.affects(plan, &name, *class);
        if is_partial && matches!(cell.worst, Safety::Safe | Safety::Warning) {
            report.partly_tested.push(field.to_owned());
        } else {
            *safety = cell.worst;
        }
    }
    JobReport { name, ..report }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::for_tests::{flow, outcome};
    use crate::model::fault_kind::FaultKind::{self, Kill, Rejected};
    use crate::model::request::Request;
    use crate::plan::narrowing::Narrowing;

    /// Returns the report of a job with two tests of `fault`, of which the first few have `marks`.
    fn job(fault: FaultKind, marks: &[Mark], options: impl Fn(&mut Request)) -> JobReport {
        let mut request = Request::new(String::new(), PathBuf::new());
        options(&mut request);
        let all = ["update a", "update b"].map(|call| outcome(fault, call, &[]));
        let plan = TestPlan {
            tests: all.iter().map(|outcome| outcome.test.clone()).collect(),
            flows: vec![flow("update a, update b")],
            narrowing: Narrowing::of(&request),
            ..TestPlan::default()
        };
        let outcomes = all.into_iter().zip(marks);
        let outcomes = outcomes.map(|(outcome, &mark)| Outcome { mark, ..outcome });
        of_jobs(&plan, &outcomes.collect::<Vec<_>>(), |_| false).remove(0)
    }

    #[test]
    fn a_job_is_safe_only_if_each_test_has_a_verdict() {
        use Mark::{Error, Inconclusive, Lost, Survived, Unconfirmed, Unreached};
        for (marks, safety, is_partly_tested) in [
            (&[Survived, Survived][..], Safety::Safe, false),
            (&[Survived, Unreached], Safety::Safe, false),
            (&[Survived], Safety::Untested, true),
            (&[Survived, Inconclusive], Safety::Untested, true),
            (&[Survived, Unconfirmed], Safety::Untested, true),
            (&[Error, Survived], Safety::Untested, true),
            (&[], Safety::Untested, false),
            (&[Lost], Safety::Unsafe, false),
        ] {
            let job = job(Kill, marks, |_| ());
            assert_eq!(job.crashes, safety, "{marks:?}");
            assert_eq!(
                job.partly_tested == ["crashes"],
                is_partly_tested,
                "{marks:?}"
            );
        }
    }

    #[test]
    fn a_selection_is_safe_only_for_what_it_tests_in_full() {
        let is_safe = |fault, options: fn(&mut Request)| {
            let job = job(fault, &[Mark::Survived; 2], options);
            job.crashes.max(job.errors) == Safety::Safe
        };
        assert!(is_safe(Kill, |request| request.fault_kinds = vec![Kill]));
        assert!(is_safe(Kill, |request| request.processes = vec!["worker".into()]));
        assert!(!is_safe(Rejected, |request| request.fault_kinds = vec![Rejected]));
        assert!(!is_safe(Kill, |request| request.point = Some("1234abcd".to_owned())));
        assert!(!is_safe(Kill, |request| request.every = true));
        assert!(!is_safe(Kill, |request| request.job_names =
            vec!["ship#1".to_owned()]));
    }
}
