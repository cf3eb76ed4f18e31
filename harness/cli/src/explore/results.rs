//! Saves each test's outcome as soon as the test finishes, so that runs can be resumed and shards
//! can be merged.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rehearsal_checker::check::{FindingKind, Rule};
use rehearsal_core::redact::{printable, redactor};
use rehearsal_engine::rehearsal::RehearsalError;
use rehearsal_manifest::Manifest;
use rehearsal_run::Shard;
use rehearsal_run::accepted::{FileError, read_json, replace_json, write_file};
use rehearsal_run::shards::{Command, ShardFile, copy_files};
use serde::{Deserialize, Serialize};

use super::compare::Difference;
use super::mark::Mark;
use super::plan::Plan;
use super::point::TestCase;
use super::summary::ignore_hint;

const PLAN: &str = "plan.json";
const REPORT: &str = "report.txt";
const POINTS: &str = "points.jsonl";

/// The result of one test.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outcome {
    pub test: TestCase,
    pub mark: Mark,
    /// The unfinished work, rule violations and errors that explain the result.
    pub reasons: Vec<String>,
    /// The differences from the fault-free runs.
    pub differences: Vec<Difference>,
    /// Facts that limit what a pass means, but do not fail the test.
    pub notes: Vec<String>,
    /// The result of the follow-up message, if the test called for one.
    pub follow_up: Option<FollowUp>,
    /// The number of times that the test ran. A test is retried if its fault is not triggered.
    pub attempts: u32,
    /// The duration of all attempts.
    pub duration: Duration,
    /// The path of the history file, if the deployment started.
    pub history: Option<PathBuf>,
    /// The history lines that explain the result.
    pub excerpt: Vec<String>,
    /// The faults that can follow this one, if pairs were requested. The flag of each tells whether
    /// only recovery makes its call.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) second_faults: Vec<(bool, TestCase)>,
}

/// The result of the *follow-up message*: one more message after a correct recovery, which shows
/// whether the system still works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FollowUp {
    Passed,
    Failed,
    /// The message was not submitted, because the control runs for it did not pass.
    Skipped,
}

impl Outcome {
    /// Returns the rule and diagnostic IDs in `reasons`. A reason that has an ID is formatted as
    /// `ID: text`.
    pub(super) fn ids(&self) -> impl Iterator<Item = &str> {
        self.reasons.iter().filter_map(|reason| {
            let (prefix, _) = reason.split_once(": ")?;
            let is_id = Rule::ALL.iter().any(|rule| rule.id() == prefix)
                || FindingKind::ALL.iter().any(|kind| kind.id() == prefix);
            is_id.then_some(prefix)
        })
    }

    /// Returns advice on how to fix the failure.
    pub(super) fn hint(&self) -> Option<&'static str> {
        if self.follow_up == Some(FollowUp::Failed) && self.mark.is_failure() {
            return Some("check the threads, connections and cached values that outlive the fault");
        }
        self.mark.hint(self.test.fault)
    }

    /// Returns the manifest lines that accept the differences, unless they are unfinished work.
    pub(super) fn ignore_hint(&self) -> Option<String> {
        let is_unfinished = matches!(self.mark, Mark::Stuck | Mark::Inconclusive);
        ignore_hint(&self.differences).filter(|_| !is_unfinished)
    }

    /// Returns the pairs that start with this test's fault. See `second_faults` for the flag.
    pub(super) fn pairs(&self) -> impl Iterator<Item = (bool, TestCase)> {
        self.second_faults.iter().map(|(is_recovery_only, then)| {
            let pair = TestCase {
                then: Some(Box::new(then.clone())),
                ..self.test.clone()
            };
            (*is_recovery_only, pair)
        })
    }

    /// Copies the files of this test from the run directory `from` to the run directory `to`.
    fn copy_to(&mut self, from: &Path, to: &Path) -> Result<(), FileError> {
        self.history = copy_files(self.history.as_deref(), from, to)?;
        Ok(())
    }

    /// Creates the outcome of a test that hit a harness error.
    pub(super) fn error(test: &TestCase, error: &RehearsalError) -> Self {
        Self {
            test: test.clone(),
            mark: Mark::Error,
            reasons: vec![error.to_string()],
            differences: Vec::new(),
            notes: Vec::new(),
            follow_up: None,
            attempts: 1,
            duration: Duration::ZERO,
            history: None,
            excerpt: Vec::new(),
            second_faults: Vec::new(),
        }
    }
}

/// A file in the run directory to which outcomes are appended.
pub(super) struct Journal {
    path: PathBuf,
    file: File,
}

impl Journal {
    /// Writes the plan and opens the journal.
    pub(super) fn create(
        directory: &Path,
        plan: &Plan,
        manifest: &Manifest,
        shard: Option<Shard>,
    ) -> Result<Self, FileError> {
        replace_json(&directory.join(PLAN), plan)?;
        // `rehearse merge` checks that all shards planned the same tests, so this list must be
        // identical in every shard. Sort the names, because the order of the plan can vary.
        let keys: BTreeSet<String> = plan.tests.iter().map(TestCase::key).collect();
        let shard =
            ShardFile::new(Command::Explore, &manifest.name, shard).with_sources(&manifest.path);
        shard.with_work(keys).write(directory)?;
        Self::open(directory)
    }

    fn open(directory: &Path) -> Result<Self, FileError> {
        let path = directory.join(POINTS);
        let file = File::options().create(true).append(true).open(&path);
        let file = file.map_err(|error| FileError::new("write", &path, error))?;
        Ok(Self { path, file })
    }

    /// Replaces the plan that was written at the start.
    pub(super) fn save_plan(&self, plan: &Plan) -> Result<(), FileError> {
        replace_json(&self.path.with_file_name(PLAN), plan)
    }

    pub(super) fn append(&mut self, outcome: &Outcome) -> Result<(), FileError> {
        let mut line = serde_json::to_string(outcome).expect("an outcome is always serializable");
        line.push('\n');
        let written = self.file.write_all(redactor().json(&line).as_bytes());
        written.map_err(|error| FileError::new("write", &self.path, error))
    }
}

/// Saves the text report and returns its path.
///
/// # Errors
/// If a file cannot be written.
pub fn save_report(directory: &Path, report: &str) -> Result<PathBuf, FileError> {
    let path = directory.join(REPORT);
    write_file(&path, &printable(report))?;
    Ok(path)
}

/// Copies the results of the run `from` into the new run `to`, and returns them. Harness errors are
/// left out, so that those tests run again.
///
/// # Errors
/// If the results are invalid or cannot be copied.
pub fn resume(from: &Path, to: &Path) -> Result<BTreeMap<String, Outcome>, FileError> {
    let mut outcomes = read_outcomes(from)?;
    outcomes.retain(|_, outcome| outcome.mark != Mark::Error);
    if let Some(plan) = read_plan(from)? {
        replace_json(&to.join(PLAN), &plan)?;
    }
    let mut journal = Journal::open(to)?;
    for outcome in outcomes.values_mut() {
        outcome.copy_to(from, to)?;
        journal.append(outcome)?;
    }
    Ok(outcomes)
}

/// Reads the plan of a run. A run that ended during its control runs has none.
fn read_plan(directory: &Path) -> Result<Option<Plan>, FileError> {
    let path = directory.join(PLAN);
    path.exists().then(|| read_json(&path)).transpose()
}

/// Reads the outcomes of a run, keyed by [`TestCase::key`]. Ignores the last line of the file if it
/// is incomplete. A run that ended during its control runs has no outcomes.
fn read_outcomes(directory: &Path) -> Result<BTreeMap<String, Outcome>, FileError> {
    let path = directory.join(POINTS);
    if !path.exists() {
        return Ok(BTreeMap::new());
    }
    let text = fs::read_to_string(&path).map_err(|error| FileError::new("read", &path, error))?;
    let complete_lines = text.rfind('\n').map_or("", |end| &text[..end]);
    let outcomes = serde_json::Deserializer::from_str(complete_lines).into_iter::<Outcome>();
    let outcomes = outcomes.map(|outcome| outcome.map(|it| (it.test.key(), it)));
    let outcomes: Result<_, _> = outcomes.collect();
    outcomes.map_err(|error| FileError::new("read", &path, error))
}

/// The combined results of the shards of one exploration.
#[derive(Default)]
pub struct Merged {
    pub plan: Plan,
    /// The outcomes, in plan order.
    pub outcomes: Vec<Outcome>,
}

/// Combines the results in these run directories, and copies their files to `directory`.
///
/// # Errors
/// If a results file cannot be read.
pub fn merge(runs: &[&Path], directory: &Path) -> Result<Merged, FileError> {
    let mut merged = Merged::default();
    let mut found: BTreeMap<String, Outcome> = BTreeMap::new();
    let mut pairs = 0;
    for run in runs.iter().rev() {
        for (key, mut outcome) in read_outcomes(run)? {
            outcome.copy_to(run, directory)?;
            found.insert(key, outcome);
        }
        if let Some(mut plan) = read_plan(run)? {
            // A system that does not always make the same calls gives some shards further tests.
            let keys: BTreeSet<String> = plan.tests.iter().map(TestCase::key).collect();
            merged.plan.tests.retain(|it| !keys.contains(&it.key()));
            plan.tests.append(&mut merged.plan.tests);
            // Each shard tests the pairs that start with its own faults.
            pairs += plan.pairs;
            merged.plan = plan;
        }
    }
    merged.plan.pairs = pairs;
    for test in &merged.plan.tests {
        // Shards may have grouped equivalent crash points differently. For consistency, describe
        // each test as the first shard's plan does.
        if let Some(outcome) = found.remove(&test.key()) {
            let test = test.clone();
            merged.outcomes.push(Outcome { test, ..outcome });
        }
    }
    // A resumed shard can also have outcomes from an earlier plan.
    let (pairs, singles): (Vec<_>, Vec<_>) =
        found.into_values().partition(|it| it.test.then.is_some());
    merged
        .plan
        .tests
        .extend(singles.iter().map(|it| it.test.clone()));
    merged.outcomes.extend(singles.into_iter().chain(pairs));
    Ok(merged)
}
