//! Judges a whole recording, and combines the results of several.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;

use rehearsal_manifest::Manifest;
use rehearsal_run::Shard;

use crate::behavior::Behavior;
use crate::behavior::baseline::Baseline;
use crate::judge::outcome;
use crate::judge::test::{Judge, Need};
use crate::model::error::JudgeError;
use crate::model::outcome::Outcome;
use crate::model::point::{Load, TestCase, TestKey};
use crate::plan::TestPlan;
use crate::recording::Recording;
use crate::recording::control::{Control, Unavailable};
use crate::recording::test::RecordedTest;

/// The results of a recording.
#[derive(Default)]
pub struct Analysis {
    /// It is empty if a run is missing that the plan itself needs.
    pub plan: TestPlan,
    /// The outcomes of the tests that can be judged, in plan order and with the pairs last.
    pub outcomes: Vec<Outcome>,
    /// The runs that the other tests need.
    pub missing: Vec<Missing>,
}

/// A run that a verdict needs, and that the recording lacks.
#[derive(Debug)]
pub enum Missing {
    Control(Control),
    /// The fault-free runs that submit the messages of this load at once.
    Concurrent(Load),
    /// A test that has not run.
    Test(TestCase),
    /// The rest of a test that has ended early. See [`Need::Time`].
    Time(TestCase),
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Control(control) => control.id.fmt(f),
            Self::Concurrent(load) => {
                write!(f, "the control run with {} messages at once", load.messages)
            }
            Self::Test(test) => write!(f, "the test `{test}`"),
            Self::Time(test) => {
                write!(
                    f,
                    "the rest of `{test}`, which stopped at damage that no longer counts"
                )
            }
        }
    }
}

impl Analysis {
    fn lacking(missing: impl IntoIterator<Item = Missing>) -> Self {
        Self {
            missing: missing.into_iter().collect(),
            ..Self::default()
        }
    }

    /// Adds the results of a `later` shard. Call [`Self::complete_with`] after the last one.
    pub(crate) fn merge(mut self, mut later: Self) -> Self {
        if self.plan.tests.is_empty() {
            std::mem::swap(&mut self, &mut later);
        }
        // A system that does not always make the same calls gives some shards further tests.
        let planned: BTreeSet<TestKey> = self.plan.tests.iter().map(TestCase::key).collect();
        let further = later.plan.tests.into_iter();
        let further = further.filter(|test| !planned.contains(&test.key()));
        self.plan.tests.extend(further);
        for flow in later.plan.flows {
            let flows = &mut self.plan.flows;
            match flows.iter_mut().find(|own| own.kind == flow.kind) {
                None => flows.push(flow),
                // A shard without findings has not looked for source lines.
                Some(own) if flow.has_sources() && !own.has_sources() => *own = flow,
                Some(_) => {}
            }
        }
        self.outcomes.append(&mut later.outcomes);
        self.missing.append(&mut later.missing);
        self
    }

    /// Takes the outcomes that are missing from `earlier`, in which the first outcome of a test counts. Then
    /// lists the tests of `shard` that still have none.
    pub fn complete_with(&mut self, earlier: Vec<Outcome>, shard: Option<Shard>) {
        let mut order = Vec::new();
        let mut found = BTreeMap::new();
        for outcome in std::mem::take(&mut self.outcomes)
            .into_iter()
            .chain(earlier)
        {
            order.push(outcome.test.key());
            found.entry(outcome.test.key()).or_insert(outcome);
        }
        self.missing.retain(|missing| match missing {
            Missing::Test(_) => false,
            Missing::Time(test) => !found.contains_key(&test.key()),
            Missing::Control(_) | Missing::Concurrent(_) => true,
        });
        for test in self.plan.for_shard(shard) {
            let key = test.key();
            let is_cut =
                |missing: &Missing| matches!(missing, Missing::Time(cut) if cut.key() == key);
            let test = test.clone();
            match found.remove(&key) {
                // Batches may have grouped equivalent crash points differently.
                Some(outcome) => self.outcomes.push(Outcome { test, ..outcome }),
                None if self.missing.iter().any(is_cut) => {}
                None => self.missing.push(Missing::Test(test)),
            }
        }
        let flows = &self.plan.flows;
        let others = order.iter().filter_map(|key| found.remove(key));
        let others = others.filter(|other| flows.iter().any(|flow| flow.kind == other.test.kind));
        let (pairs, mut unplanned): (Vec<_>, Vec<_>) =
            others.partition(|other| other.test.then.is_some());
        // A failure counts even if the newest control runs lack its call.
        unplanned.retain(|outcome| outcome.mark.is_failure());
        for outcome in unplanned {
            if !self
                .plan
                .tests
                .iter()
                .any(|test| test.key() == outcome.test.key())
            {
                self.plan.tests.push(outcome.test.clone());
            }
            self.outcomes.push(outcome);
        }
        self.plan.pairs = self.outcomes.iter().flat_map(Outcome::pairs).count();
        self.outcomes.extend(pairs);
    }

    fn add_test(&mut self, behavior: &Behavior, test: &TestCase, recorded: Option<&RecordedTest>) {
        match recorded.map(|recorded| outcome::of_test(behavior, test, recorded)) {
            Some(Ok(outcome)) => self.outcomes.push(outcome),
            Some(Err(Need::Controls(controls))) => {
                for control in controls {
                    let is_known = |missing: &Missing| matches!(missing, Missing::Control(known) if known.id == control.id);
                    if !self.missing.iter().any(is_known) {
                        self.missing.push(Missing::Control(control));
                    }
                }
            }
            Some(Err(Need::Time(_))) => self.missing.push(Missing::Time(test.clone())),
            None => self.missing.push(Missing::Test(test.clone())),
        }
    }
}

/// Adds the crash points of the [concurrent loads](Behavior::concurrent_loads) whose runs are in
/// `recording`. Returns the other loads.
///
/// # Errors
/// If such a run has not passed.
pub fn add_concurrent_runs(
    behavior: &mut Behavior,
    recording: &Recording,
) -> Result<Vec<Load>, JudgeError> {
    let mut lacking = Vec::new();
    for load in behavior.concurrent_loads() {
        let judge = Judge::without_faults(behavior, &load);
        let runs = recording.concurrent.iter().filter(|(own, _)| *own == load);
        let judgments: Vec<_> = runs.filter_map(|(_, run)| judge.judge(run).ok()).collect();
        if judgments.len() < 2 {
            lacking.push(load);
            continue;
        }
        let traces = judgments
            .into_iter()
            .map(|judgment| judgment.into_trace(&load));
        behavior.add_concurrent_runs(&load, traces.collect::<Result<_, _>>()?);
    }
    Ok(lacking)
}

/// Plans the tests from the control runs of `recording`, and judges each of them.
///
/// `manifest` must describe the recorded system. Only its `explore` section may differ from the one
/// that the recording has.
///
/// # Errors
/// If the control runs allow no test.
pub fn analyze(manifest: &Arc<Manifest>, recording: &Recording) -> Result<Analysis, JudgeError> {
    let baseline = match Baseline::new(manifest, recording) {
        Ok(baseline) => baseline,
        Err(Unavailable::Failed(error)) => return Err(error),
        Err(Unavailable::Missing(controls)) => {
            return Ok(Analysis::lacking(
                controls.into_iter().map(Missing::Control),
            ));
        }
    };
    let mut behavior = Behavior::new(manifest, recording, baseline)?;
    let lacking = add_concurrent_runs(&mut behavior, recording)?;
    if !lacking.is_empty() {
        return Ok(Analysis::lacking(
            lacking.into_iter().map(Missing::Concurrent),
        ));
    }
    let plan = behavior.plan(&recording.file_access)?;
    Ok(judge_tests(&behavior, plan, recording))
}

/// The second half of [`analyze`]. `behavior` and `plan` must come from `recording`, and have judged no test.
pub fn judge_tests(behavior: &Behavior, mut plan: TestPlan, recording: &Recording) -> Analysis {
    behavior.baseline.apply_further_controls();
    let recorded = recording.tests.iter();
    let recorded: HashMap<TestKey, &RecordedTest> = recorded
        .map(|recorded| (recorded.test.key(), recorded))
        .collect();
    let mut analysis = Analysis::default();
    for test in plan.for_shard(recording.request.shard) {
        analysis.add_test(behavior, test, recorded.get(&test.key()).copied());
    }
    plan.pairs = behavior.pairs_after(&analysis.outcomes).len();
    // Only a sample of the pairs is ever tested, so no pair is missing.
    for pair in recording
        .tests
        .iter()
        .filter(|recorded| recorded.test.then.is_some())
    {
        if plan.flows.iter().any(|flow| flow.kind == pair.test.kind) {
            analysis.add_test(behavior, &pair.test, Some(pair));
        }
    }
    behavior
        .baseline
        .record_comparison(&behavior.manifest, &mut plan.coverage);
    for (kind, sources) in &recording.sources {
        if let Some(flow) = plan.flows.iter_mut().find(|flow| flow.kind == *kind) {
            flow.attach_sources(sources);
        }
    }
    Analysis { plan, ..analysis }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{flow, test};
    use crate::{FaultKind, Mark};

    /// Returns the results of a batch that has planned a kill at each of `calls`, and has run those with a mark.
    fn batch(calls: &[(&str, Option<Mark>)]) -> Analysis {
        let mut analysis = Analysis::default();
        analysis.plan.flows.push(flow("insert a"));
        for (call, mark) in calls {
            let test = test(FaultKind::Kill, call);
            analysis.outcomes.extend(mark.map(|mark| Outcome {
                mark,
                ..Outcome::error(&test, &"")
            }));
            analysis.plan.tests.push(test);
        }
        analysis
    }

    fn marks(analysis: &Analysis) -> Vec<Mark> {
        analysis.outcomes.iter().map(|one| one.mark).collect()
    }

    #[test]
    fn a_test_that_only_one_shard_has_planned_counts() {
        let first = batch(&[("insert a", Some(Mark::Survived))]);
        let second = batch(&[("insert b", None), ("insert c", Some(Mark::Lost))]);
        let mut merged = first.merge(second);
        merged.complete_with(Vec::new(), None);
        assert_eq!(marks(&merged), [Mark::Survived, Mark::Lost]);
        assert!(matches!(merged.missing[..], [Missing::Test(_)]));
    }

    #[test]
    fn the_latest_outcome_counts_and_so_does_a_failure_that_is_no_longer_planned() {
        let mut newest = batch(&[("insert a", Some(Mark::Survived)), ("insert b", None)]);
        let earlier = batch(&[
            ("insert a", Some(Mark::Inconclusive)),
            ("insert b", Some(Mark::Stuck)),
            ("insert c", Some(Mark::Survived)),
            ("insert d", Some(Mark::Lost)),
        ]);
        newest.complete_with(earlier.outcomes, None);
        assert_eq!(marks(&newest), [Mark::Survived, Mark::Stuck, Mark::Lost]);
        assert_eq!((newest.plan.tests.len(), newest.missing.len()), (3, 0));
    }
}
