//! The files of a run. Each test's outcome is saved as soon as the test finishes, so that runs can be
//! resumed and shards can be merged. The recording is saved at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use rehearsal_core::redact::redactor;
use rehearsal_manifest::Manifest;
use rehearsal_run::Shard;
use rehearsal_run::accepted::{FileError, read_json, replace_json};
use rehearsal_run::shards::{Command, ShardFile, copy_files};
use rehearsal_verdict::Mark;
use rehearsal_verdict::model::flow::Flow;
use rehearsal_verdict::model::outcome::Outcome;
use rehearsal_verdict::model::point::{TestCase, TestKey};
use rehearsal_verdict::plan::TestPlan;
use rehearsal_verdict::recording::{self, Recording};

const PLAN: &str = "plan.json";
const POINTS: &str = "points.jsonl";

/// The outcomes of a run, by test.
pub type Outcomes = BTreeMap<TestKey, Outcome>;

/// A file in the run directory to which outcomes are appended.
pub(crate) struct OutcomeLog {
    path: PathBuf,
    file: File,
}

impl OutcomeLog {
    /// Writes the plan and opens the log.
    pub(crate) fn create(
        directory: &Path,
        plan: &TestPlan,
        manifest: &Manifest,
        shard: Option<Shard>,
    ) -> Result<Self, FileError> {
        replace_json(&directory.join(PLAN), plan)?;
        // `rehearse merge` checks that all shards planned the same tests, so this list must be
        // identical in every shard. Sort the IDs, because the order of the plan can vary.
        let keys: BTreeSet<String> = plan.tests.iter().map(TestCase::id).collect();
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
    pub(crate) fn save_plan(&self, plan: &TestPlan) -> Result<(), FileError> {
        replace_json(&self.path.with_file_name(PLAN), plan)
    }

    pub(crate) fn append(&mut self, outcome: &Outcome) -> Result<(), FileError> {
        let mut line = serde_json::to_string(outcome).expect("an outcome is always serializable");
        line.push('\n');
        let written = self.file.write_all(redactor().json(&line).as_bytes());
        written.map_err(|error| FileError::new("write", &self.path, error))
    }
}

/// Saves `recording` in its run's directory, with its secrets masked.
pub(crate) fn save_recording(recording: &Recording) -> Result<(), FileError> {
    let path = recording.request.directory.join(recording::FILE);
    write_compressed(&path, &recording.to_json())
}

/// Writes `json` with its secrets masked.
pub(crate) fn write_compressed(path: &Path, json: &str) -> Result<(), FileError> {
    let write = || {
        let mut file = GzEncoder::new(File::create(path)?, Compression::default());
        file.write_all(redactor().json(json).as_bytes())?;
        file.finish().map(drop)
    };
    write().map_err(|error| FileError::new("write", path, error))
}

/// Reads a file from [`write_compressed`].
pub(crate) fn read_compressed<T, E: std::error::Error + Send + Sync + 'static>(
    path: &Path,
    parse: fn(&str) -> Result<T, E>,
) -> Result<T, FileError> {
    let read = || {
        let json = io::read_to_string(GzDecoder::new(File::open(path)?))?;
        parse(&json).map_err(io::Error::other)
    };
    read().map_err(|error| FileError::new("read", path, error))
}

/// Reads the recording in the file at `path`. Its histories are expected beside it.
///
/// # Errors
/// If the file cannot be read, or is not a recording of this version.
pub fn read_recording(path: &Path) -> Result<Recording, FileError> {
    let mut recording = read_compressed(path, Recording::from_json)?;
    recording.request.directory = path.parent().unwrap_or(path).into();
    Ok(recording)
}

/// Copies the results of the run `from` into the new run `to`, and returns them. Harness errors are
/// left out, so that those tests run again.
///
/// # Errors
/// If the results are invalid or cannot be copied.
pub fn resume(from: &Path, to: &Path) -> Result<Outcomes, FileError> {
    let mut outcomes = read_outcomes(from)?;
    outcomes.retain(|_, outcome| outcome.mark != Mark::Error);
    if let Some(plan) = read_plan(from)? {
        replace_json(&to.join(PLAN), &plan)?;
    }
    let mut log = OutcomeLog::open(to)?;
    for outcome in outcomes.values_mut() {
        outcome.history = copy_files(outcome.history.as_deref(), from, to)?;
        log.append(outcome)?;
    }
    Ok(outcomes)
}

/// Reads the results of the run in `directory`.
///
/// # Errors
/// If the run has no plan, or a results file cannot be read.
pub fn read(directory: &Path) -> Result<Merged, FileError> {
    let plan: TestPlan = read_json(&directory.join(PLAN))?;
    let mut found = read_outcomes(directory)?;
    let mut outcomes: Vec<Outcome> = (plan.tests.iter())
        .filter_map(|test| found.remove(&test.key()))
        .collect();
    outcomes.extend(found.into_values());
    Ok(Merged { plan, outcomes })
}

/// Reads the plan of a run. A run that ended during its control runs has none.
fn read_plan(directory: &Path) -> Result<Option<TestPlan>, FileError> {
    let path = directory.join(PLAN);
    path.exists().then(|| read_json(&path)).transpose()
}

/// Reads the outcomes of a run. Ignores the last line of the file if it
/// is incomplete. A run that ended during its control runs has no outcomes.
fn read_outcomes(directory: &Path) -> Result<Outcomes, FileError> {
    let path = directory.join(POINTS);
    if !path.exists() {
        return Ok(BTreeMap::new());
    }
    let text = fs::read_to_string(&path).map_err(|error| FileError::new("read", &path, error))?;
    let complete_lines = text.rfind('\n').map_or("", |end| &text[..end]);
    let outcomes = serde_json::Deserializer::from_str(complete_lines).into_iter::<Outcome>();
    let outcomes = outcomes.map(|outcome| outcome.map(|outcome| (outcome.test.key(), outcome)));
    let outcomes: Result<_, _> = outcomes.collect();
    outcomes.map_err(|error| FileError::new("read", &path, error))
}

/// The saved results of an exploration, or of all its shards.
#[derive(Default)]
pub struct Merged {
    pub plan: TestPlan,
    /// The outcomes, in plan order.
    pub outcomes: Vec<Outcome>,
}

/// Combines the results in these run directories, and copies their files to `directory`.
///
/// # Errors
/// If a results file cannot be read.
pub fn merge(runs: &[&Path], directory: &Path) -> Result<Merged, FileError> {
    let mut merged = Merged::default();
    let mut found: Outcomes = BTreeMap::new();
    let mut pairs = 0;
    // A later iteration overwrites an earlier one, so the reverse order lets the first run win.
    for run in runs.iter().rev() {
        for (key, mut outcome) in read_outcomes(run)? {
            outcome.history = copy_files(outcome.history.as_deref(), run, directory)?;
            found.insert(key, outcome);
        }
        if let Some(mut plan) = read_plan(run)? {
            // A system that does not always make the same calls gives some shards further tests.
            let keys: BTreeSet<TestKey> = plan.tests.iter().map(TestCase::key).collect();
            merged.plan.tests.retain(|test| !keys.contains(&test.key()));
            plan.tests.append(&mut merged.plan.tests);
            // Each shard tests the pairs that start with its own faults.
            pairs += plan.pairs;
            // A shard without findings has not looked for source lines.
            if merged.plan.flows.iter().any(Flow::has_sources)
                && !plan.flows.iter().any(Flow::has_sources)
            {
                plan.flows = std::mem::take(&mut merged.plan.flows);
            }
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
    let (pairs, singles): (Vec<_>, Vec<_>) = found
        .into_values()
        .partition(|outcome| outcome.test.then.is_some());
    merged
        .plan
        .tests
        .extend(singles.iter().map(|outcome| outcome.test.clone()));
    merged.outcomes.extend(singles.into_iter().chain(pairs));
    Ok(merged)
}
