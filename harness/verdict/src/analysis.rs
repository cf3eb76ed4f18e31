//! Judges a whole recording.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use rehearsal_manifest::Manifest;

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
    let mut plan = behavior.plan(&recording.file_access)?;
    behavior.baseline.apply_further_controls();
    let recorded = recording.tests.iter();
    let recorded: HashMap<TestKey, &RecordedTest> = recorded
        .map(|recorded| (recorded.test.key(), recorded))
        .collect();
    let mut analysis = Analysis::default();
    for test in plan.for_shard(recording.request.shard) {
        analysis.add_test(&behavior, test, recorded.get(&test.key()).copied());
    }
    plan.pairs = behavior.pairs_after(&analysis.outcomes).len();
    // Only a sample of the pairs is ever tested, so no pair is missing.
    for pair in recording
        .tests
        .iter()
        .filter(|recorded| recorded.test.then.is_some())
    {
        if plan.flows.iter().any(|flow| flow.kind == pair.test.kind) {
            analysis.add_test(&behavior, &pair.test, Some(pair));
        }
    }
    behavior
        .baseline
        .record_comparison(manifest, &mut plan.coverage);
    for (kind, sources) in &recording.sources {
        if let Some(flow) = plan.flows.iter_mut().find(|flow| flow.kind == *kind) {
            flow.attach_sources(sources);
        }
    }
    Ok(Analysis { plan, ..analysis })
}
