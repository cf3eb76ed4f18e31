//! The files of a run. Only its journal is read again, and the others are output.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use rehearsal_core::redact::redactor;
use rehearsal_manifest::Manifest;
use rehearsal_run::Shard;
use rehearsal_run::accepted::{FileError, check_run_version, replace_json};
use rehearsal_run::shards::{Command, ShardFile, copy_files};
use rehearsal_verdict::Recording;
use rehearsal_verdict::journal::{self, Journal};
use rehearsal_verdict::model::outcome::Outcome;
use rehearsal_verdict::model::point::TestCase;
use rehearsal_verdict::plan::TestPlan;

use crate::journal_file::{self, JournalFile};

const PLAN: &str = "plan.json";
const POINTS: &str = "points.jsonl";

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

/// Reads the journal in the file at `path`. Its histories are expected beside it.
///
/// # Errors
/// If the file cannot be read, is damaged, or is from a newer release.
pub fn read_journal(path: &Path) -> Result<Journal, FileError> {
    let directory = path.parent().unwrap_or(path);
    check_run_version(directory)?;
    let mut journal = journal_file::read(path, Journal::parse)?;
    journal.set_directory(directory);
    Ok(journal)
}

/// Reads the journal of the run in `directory`. A run that ended during its control runs has none.
///
/// # Errors
/// See [`read_journal`].
pub fn read_run(directory: &Path) -> Result<Option<Journal>, FileError> {
    let path = directory.join(journal::FILE);
    path.exists().then(|| read_journal(&path)).transpose()
}

/// Combines the journals and the histories of these `runs` in the new run `directory`. Returns `None` if no
/// run has a journal.
///
/// # Errors
/// If a file cannot be copied or written.
pub fn merge(runs: Vec<Journal>, directory: &Path) -> Result<Option<Journal>, FileError> {
    let Some(mut journal) = Journal::merge(runs) else {
        return Ok(None);
    };
    for batch in journal.batches() {
        copy_histories(batch, &batch.request.directory, directory)?;
    }
    journal.set_directory(directory);
    let header = Journal::header(journal.shard);
    JournalFile::create(directory.join(journal::FILE), header, journal.records())?;
    Ok(Some(journal))
}

/// Copies the directories that `from` has of the tests in `batch`.
pub(crate) fn copy_histories(batch: &Recording, from: &Path, to: &Path) -> Result<(), FileError> {
    let mut histories = batch.histories();
    histories.try_for_each(|history| copy_files(Some(history), from, to).map(drop))
}
