//! Saves each test's outcome as soon as the test finishes, so that runs can be resumed and shards
//! can be merged.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rehearsal_checker::check::{FindingKind, Rule};
use rehearsal_core::ids::MessageName;
use rehearsal_core::redact::{printable, redactor};
use rehearsal_gherkin::Shard;
use serde::{Deserialize, Serialize};

use super::counterexample::{Expected, Rerun};
use super::mark::Mark;
use super::point::{Plan, TestCase};
use crate::accepted::{FileError, read_json, write_file, write_redacted_json};
use crate::shards::{Command, ShardFile};

const PLAN: &str = "plan.json";
const COUNTEREXAMPLES: &str = "counterexamples.json";
const REPORT: &str = "report.txt";
const POINTS: &str = "points.jsonl";

/// The result of one test.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outcome {
    pub point: TestCase,
    /// The number of submitted messages. Zero if the test did not run.
    #[serde(default)]
    pub messages: u32,
    /// The target message, if the failure was reproduced with that message alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only_message: Option<MessageName>,
    pub mark: Mark,
    /// The rule violations and state differences that explain the result.
    pub reasons: Vec<String>,
    /// The number of times that the test ran. A test is retried if its fault is not confirmed.
    pub attempts: u32,
    /// The duration of all attempts.
    pub duration: Duration,
    /// The path of the history file. Histories of passing tests are not kept.
    pub history: Option<PathBuf>,
    /// The history lines that explain the result.
    #[serde(default)]
    pub excerpt: Vec<String>,
    /// The expected contents of each table, service or queue that differs from the baseline.
    pub expected: Vec<Expected>,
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

    /// Creates the outcome of a skipped pair of faults. `part` is the fault that already fails
    /// alone.
    pub(super) fn skipped(point: &TestCase, part: &TestCase) -> Self {
        Self {
            mark: Mark::Unreached,
            reasons: vec![format!("skipped: {} already fails on its own", part.key())],
            ..Self::error(point, "", 0, Duration::ZERO)
        }
    }

    /// Creates the outcome of a test that hit a harness error.
    pub(super) fn error(point: &TestCase, reason: &str, attempts: u32, duration: Duration) -> Self {
        Self {
            point: point.clone(),
            messages: 0,
            only_message: None,
            mark: Mark::Error,
            reasons: vec![reason.to_owned()],
            attempts,
            duration,
            history: None,
            excerpt: Vec::new(),
            expected: Vec::new(),
        }
    }
}

/// A file in the run directory to which outcomes are appended.
pub(super) struct Journal {
    path: PathBuf,
    file: File,
}

impl Journal {
    /// Writes the plan and starts an empty journal.
    pub(super) fn create(
        directory: &Path,
        plan: &Plan,
        system: &str,
        shard: Option<Shard>,
    ) -> Result<Self, FileError> {
        write_redacted_json(&directory.join(PLAN), plan)?;
        // `rehearse merge` checks that all shards planned the same tests, so this list must be
        // identical in every shard. Leave out the fault pairs, because each shard may choose
        // different ones. Sort the names, because the order of the plan can vary.
        let single = plan.points.iter().filter(|point| point.then.is_none());
        let keys: BTreeSet<String> = single.map(TestCase::key).collect();
        ShardFile::new(Command::Explore, system, shard, keys).write(directory)?;
        let path = directory.join(POINTS);
        let file = File::create(&path).map_err(|error| FileError::new("write", &path, error))?;
        Ok(Self { path, file })
    }

    pub(super) fn append(&mut self, outcome: &Outcome) -> Result<(), FileError> {
        let mut line = serde_json::to_string(outcome).expect("an outcome is always serializable");
        line.push('\n');
        let written = self.file.write_all(redactor().json(&line).as_bytes());
        written.map_err(|error| FileError::new("write", &self.path, error))
    }
}

/// Saves the report and the counterexample results, and returns the report's path.
///
/// # Errors
/// If a file cannot be written.
pub fn save_report(
    directory: &Path,
    report: &str,
    reruns: &BTreeMap<String, Rerun>,
) -> Result<PathBuf, FileError> {
    write_redacted_json(&directory.join(COUNTEREXAMPLES), reruns)?;
    let path = directory.join(REPORT);
    write_file(&path, &printable(report))?;
    Ok(path)
}

/// Reads the outcomes of a run, keyed by [`TestCase::key`]. Ignores the last line of the file if it
/// is incomplete.
///
/// # Errors
/// If the results are missing or invalid.
pub fn read_outcomes(directory: &Path) -> Result<BTreeMap<String, Outcome>, FileError> {
    let path = directory.join(POINTS);
    let text = fs::read_to_string(&path).map_err(|error| FileError::new("read", &path, error))?;
    let complete_lines = text.rfind('\n').map_or("", |end| &text[..end]);
    let outcomes = serde_json::Deserializer::from_str(complete_lines).into_iter::<Outcome>();
    let outcomes = outcomes.map(|outcome| outcome.map(|it| (it.point.key(), it)));
    let outcomes: Result<_, _> = outcomes.collect();
    outcomes.map_err(|error| FileError::new("read", &path, error))
}

/// The combined results of the shards of one exploration.
#[derive(Default)]
pub struct Merged {
    pub plan: Plan,
    /// The outcomes, in plan order.
    pub outcomes: Vec<Outcome>,
    /// The counterexample of each failed test, keyed by [`TestCase::key`].
    pub reruns: BTreeMap<String, Rerun>,
}

/// Combines the results in these run directories.
///
/// # Errors
/// If a results file cannot be read.
pub fn merge(runs: &[&Path]) -> Result<Merged, FileError> {
    let mut merged = Merged::default();
    let mut found: BTreeMap<String, Outcome> = BTreeMap::new();
    for run in runs {
        // Two shards may have sampled the same pair of faults. Keep the worse outcome.
        for (key, outcome) in read_outcomes(run)? {
            if found.get(&key).is_none_or(|it| it.mark < outcome.mark) {
                found.insert(key, outcome);
            }
        }
        // The counterexamples file is missing if the run was killed before it finished.
        if run.join(COUNTEREXAMPLES).exists() {
            let reruns: BTreeMap<String, Rerun> = read_json(&run.join(COUNTEREXAMPLES))?;
            merged.reruns.extend(reruns);
        }
    }
    if let Some(first) = runs.first() {
        merged.plan = read_json(&first.join(PLAN))?;
    }
    for point in &merged.plan.points {
        // Shards may have grouped equivalent crash points differently. For consistency, describe
        // each test as the first shard's plan does.
        if let Some(outcome) = found.remove(&point.key()) {
            let point = point.clone();
            merged.outcomes.push(Outcome { point, ..outcome });
        }
    }
    // Add the fault pairs that are not in the first shard's plan.
    merged.outcomes.extend(found.into_values());
    Ok(merged)
}
