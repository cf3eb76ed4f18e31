//! The results of an exploration or a rollout, from which its report files are built.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_run::Exit;
use rehearsal_verdict::{GuaranteeReport, JobReport};

use crate::model::event::RunResult;
use crate::model::finding::{Fact, FindingReport};
use crate::model::info::{Cell, RunInfo, ScenarioId, ScenarioInfo};
use crate::model::outcome::{Evidence, ScenarioOutcome};
use crate::recorded::RecordedResults;

/// The ID of the evidence that `--check` adds if the exploration sees less than before.
pub(crate) const UNCHECKED: &str = "no-longer-checked";
/// The ID of the evidence that some tests did not run, or that none had its fault.
const INCOMPLETE: &str = "incomplete";
/// A test has no source. The stable formats require a line, and get the top of the manifest.
const MANIFEST_LINE: usize = 1;

/// Returns whether `evidence` follows from the tests. A merge derives it again, from all tests and its own
/// accepted file.
pub fn is_derived(evidence: &Evidence) -> bool {
    matches!(evidence.finding.as_deref(), Some(UNCHECKED | INCOMPLETE))
}

/// What the tests of a run have shown.
pub struct Tested {
    pub(crate) verdict: Exit,
    /// Why the run cannot pass, even if none of its tests has failed.
    pub(crate) shortfall: Option<String>,
    /// The failures that belong to no test.
    pub(crate) evidence: Vec<Evidence>,
    pub(crate) coverage: Vec<Fact>,
    /// Their `tests` are indexes into `tests`.
    pub(crate) findings: Vec<FindingReport>,
    pub(crate) jobs: Vec<JobReport>,
    pub(crate) guarantees: Vec<GuaranteeReport>,
    pub(crate) tests: Vec<TestResult>,
}

/// One test of an exploration, or one run of a rollout.
pub(crate) struct TestResult {
    /// The process or the kind of message.
    pub(crate) group: String,
    pub(crate) name: String,
    pub(crate) cell: Option<Cell>,
    pub(crate) rerun: String,
    pub(crate) outcome: ScenarioOutcome,
}

impl Tested {
    /// Describes a run that has ended before its tests were planned.
    pub fn nothing() -> Self {
        Self {
            verdict: Exit::Passed,
            shortfall: None,
            evidence: Vec::new(),
            coverage: Vec::new(),
            findings: Vec::new(),
            jobs: Vec::new(),
            guarantees: Vec::new(),
            tests: Vec::new(),
        }
    }

    /// Returns the results of `run`, from which the exit code and all reports take their verdict. `problems`
    /// are those of the run itself, such as an interrupt.
    pub fn into_results(
        self,
        run: &RunInfo,
        manifest: &Path,
        mut problems: Vec<Evidence>,
        duration: Duration,
    ) -> RecordedResults {
        let Self {
            verdict,
            shortfall,
            evidence,
            coverage,
            findings,
            jobs,
            guarantees,
            tests,
        } = self;
        problems.extend(evidence);
        let verdicts = problems.iter().map(|problem| problem.verdict);
        let mut exit = verdicts.fold(verdict, Exit::max);
        if let Some(shortfall) = shortfall.filter(|_| exit == Exit::Passed) {
            exit = Exit::Inconclusive;
            problems.push(Evidence::new(exit, shortfall).with_finding(INCOMPLETE));
        }
        let entries = tests.into_iter().enumerate().map(|(index, test)| {
            let TestResult {
                group,
                name,
                cell,
                rerun,
                outcome,
            } = test;
            let info = ScenarioInfo {
                id: ScenarioId(index),
                path: manifest.display().to_string(),
                feature: group,
                rule: None,
                name,
                line: MANIFEST_LINE,
                tags: Vec::new(),
                seed: run.seed,
                repetition: None,
                cell,
            };
            ((Arc::new(info), Arc::new(outcome)), rerun)
        });
        let (scenarios, rerun) = entries.unzip();
        let result = RunResult {
            exit,
            evidence: problems,
            scenarios,
            duration,
            warnings: Vec::new(),
            directory: run.directory.clone(),
            coverage: Some(coverage),
            findings,
            jobs,
            guarantees,
        };
        RecordedResults::new(run.clone(), result, rerun)
    }
}
