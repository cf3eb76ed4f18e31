//! What was found, written as it comes: an interrupted exploration goes on where it was,
//! and shards are put together.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rehearsal_core::ids::MessageName;
use rehearsal_core::redact::{printable, redactor};
use rehearsal_gherkin::Shard;
use serde::{Deserialize, Serialize};

use super::counterexample::{Expected, Proven};
use super::mark::Mark;
use super::point::{Plan, Point};
use crate::accepted::{FileError, read_json, write_file, write_redacted_json};
use crate::shards::{Command, ShardFile};

const PLAN: &str = "plan.json";
const PROVEN: &str = "counterexamples.json";
const REPORT: &str = "report.txt";
const POINTS: &str = "points.jsonl";

/// What was found at a point.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outcome {
    /// Where, and what was done.
    pub point: Point,
    /// How many messages were submitted; nought: it was not tried.
    #[serde(default)]
    pub messages: u32,
    /// The only message that was submitted, if the failure needs no other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alone: Option<MessageName>,
    /// What became of the system.
    pub mark: Mark,
    /// What was found.
    pub reasons: Vec<String>,
    /// How often it was tried until the fault landed.
    pub tries: u32,
    /// How long that took.
    pub took: Duration,
    /// The history, unless all went well.
    pub history: Option<PathBuf>,
    /// The lines of that history that lead to the mark.
    #[serde(default)]
    pub excerpt: Vec<String>,
    /// What should have been durable, where something else is.
    pub expected: Vec<Expected>,
}

impl Outcome {
    /// A pair of which one fault alone is too much already.
    pub(super) fn known(point: &Point, part: &Point) -> Self {
        Self {
            mark: Mark::Unreached,
            reasons: vec![format!("not tried: {} is too much alone", part.key())],
            ..Self::error(point, "", 0, Duration::ZERO)
        }
    }

    /// A point at which the harness or its environment failed.
    pub(super) fn error(point: &Point, reason: &str, tries: u32, took: Duration) -> Self {
        Self {
            point: point.clone(),
            messages: 0,
            alone: None,
            mark: Mark::Error,
            reasons: vec![reason.to_owned()],
            tries,
            took,
            history: None,
            excerpt: Vec::new(),
            expected: Vec::new(),
        }
    }
}

/// Appends outcomes to a run's directory as they arrive.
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
        // Each shard samples its own pairs and may find the points in another order.
        let single = plan.points.iter().filter(|point| point.then.is_none());
        let keys: BTreeSet<String> = single.map(Point::key).collect();
        ShardFile::new(Command::Explore, system, shard, keys).write(directory)?;
        let path = directory.join(POINTS);
        let file = File::create(&path).map_err(|error| FileError::new("write", &path, error))?;
        Ok(Self { path, file })
    }

    pub(super) fn append(&mut self, outcome: &Outcome) -> Result<(), FileError> {
        let mut line = serde_json::to_string(outcome).expect("an outcome is plain data");
        line.push('\n');
        let written = self.file.write_all(redactor().json(&line).as_bytes());
        written.map_err(|error| FileError::new("write", &self.path, error))
    }
}

/// Keeps the report of a run, and what came of its counterexamples; gives the report's path.
///
/// # Errors
/// When they cannot be written.
pub fn keep_report(
    directory: &Path,
    report: &str,
    proven: &BTreeMap<String, Proven>,
) -> Result<PathBuf, FileError> {
    write_redacted_json(&directory.join(PROVEN), proven)?;
    let path = directory.join(REPORT);
    write_file(&path, &printable(report))?;
    Ok(path)
}

/// Reads what a run found, by [`Point::key`]. A last line that was cut off by its end is
/// left out.
///
/// # Errors
/// When the directory holds no results.
pub fn read_outcomes(directory: &Path) -> Result<BTreeMap<String, Outcome>, FileError> {
    let path = directory.join(POINTS);
    let text = fs::read_to_string(&path).map_err(|error| FileError::new("read", &path, error))?;
    let whole = text.rfind('\n').map_or("", |end| &text[..end]);
    let outcomes = serde_json::Deserializer::from_str(whole).into_iter::<Outcome>();
    let outcomes = outcomes.map(|outcome| outcome.map(|it| (it.point.key(), it)));
    let outcomes: Result<_, _> = outcomes.collect();
    outcomes.map_err(|error| FileError::new("read", &path, error))
}

/// The combined results of the shards of one exploration.
#[derive(Default)]
pub struct Merged {
    pub plan: Plan,
    /// In the order of the plan.
    pub outcomes: Vec<Outcome>,
    /// Counterexamples by [`Point::key`].
    pub proven: BTreeMap<String, Proven>,
}

/// Combines the results in these run directories.
///
/// # Errors
/// If one cannot be read.
pub fn merge(runs: &[&Path]) -> Result<Merged, FileError> {
    let mut merged = Merged::default();
    let mut found: BTreeMap<String, Outcome> = BTreeMap::new();
    for run in runs {
        // Two shards may have sampled the same pair. The worse outcome counts.
        for (key, outcome) in read_outcomes(run)? {
            if found.get(&key).is_none_or(|it| it.mark < outcome.mark) {
                found.insert(key, outcome);
            }
        }
        // A run that was killed has no counterexamples.
        if run.join(PROVEN).exists() {
            let proven: BTreeMap<String, Proven> = read_json(&run.join(PROVEN))?;
            merged.proven.extend(proven);
        }
    }
    if let Some(first) = runs.first() {
        merged.plan = read_json(&first.join(PLAN))?;
    }
    for point in &merged.plan.points {
        // Each shard found by itself for what a point stands; one of them is told.
        if let Some(outcome) = found.remove(&point.key()) {
            let point = point.clone();
            merged.outcomes.push(Outcome { point, ..outcome });
        }
    }
    // Pairs that only another shard's sample has.
    merged.outcomes.extend(found.into_values());
    Ok(merged)
}
