//! Keeps each test of an exploration when it ends: in the run's journal, and in a copy for later runs.

use std::io;
use std::path::{Path, PathBuf};

use rehearsal_run::accepted::FileError;
use rehearsal_verdict::journal::{self, Journal, Writer};
use rehearsal_verdict::model::reuse::Reuse;
use rehearsal_verdict::{Outcome, Recording, TestCase};

use crate::exploration::Exploration;
use crate::journal_file::JournalFile;
use crate::saved::{self, Results, Saved};
use crate::system::file_logs::Subject;

/// The journal of a running exploration.
pub(crate) struct Store {
    writer: Writer,
    file: JournalFile,
    saved: Option<Saved>,
    /// The histories whose directories the saved results keep.
    histories: Vec<PathBuf>,
}

impl Store {
    /// Writes the `earlier` batches, and all that `recording` has before its first test.
    pub(crate) fn create(
        earlier: &[Recording],
        recording: &Recording,
        saved: Option<Saved>,
    ) -> Result<Self, FileError> {
        let request = &recording.request;
        let (writer, own) = Writer::begin(recording);
        let records = earlier.iter().map(Writer::write_all).chain([own]).collect();
        let path = request.directory.join(journal::FILE);
        let histories = earlier.iter().chain([recording]);
        let histories = histories.flat_map(Recording::histories);
        let mut store = Self {
            writer,
            file: JournalFile::create(path, Journal::header(request.shard), records)?,
            saved,
            histories: histories.map(|path| request.directory.join(path)).collect(),
        };
        store.begin_copy(&recording.reuse);
        Ok(store)
    }

    /// A copy that fails here is only shorter, and [`Self::save`] gives the reason.
    fn begin_copy(&mut self, reuse: &Reuse) {
        if let Some(saved) = &mut self.saved {
            let _ = saved.begin(&Results {
                parts: self.file.parts(),
                reuse,
                incomplete: None,
                histories: self.histories.iter().map(PathBuf::as_path).collect(),
            });
        }
    }

    /// Appends the test that `recording` has just gained.
    pub(crate) fn add_test(
        &mut self,
        recording: &Recording,
        outcome: &Outcome,
    ) -> Result<(), FileError> {
        let history = kept_history(outcome);
        self.histories.extend(history.map(Path::to_owned));
        // A test must not be stored with a mask for a value that its control runs have in plain text.
        let is_rewritten = self.file.mask_again_if_due()?;
        let part = self.file.append(self.writer.catch_up(recording))?;
        if let Some(saved) = &mut self.saved {
            if is_rewritten || saved.has_new_startup() {
                self.begin_copy(&recording.reuse);
            } else {
                let _ = saved.append(&Subject::of(&outcome.test.load()), part, history);
            }
        }
        Ok(())
    }

    /// Appends a call of [`Recording::set_out_of_time`].
    pub(crate) fn set_out_of_time(&mut self, test: &TestCase) -> Result<(), FileError> {
        let line = self.writer.set_out_of_time(test);
        self.file.append(line).map(drop)
    }

    /// Appends the end of `recording`, if its last runs can be trusted, and masks all secrets.
    pub(crate) fn end(&mut self, recording: &Recording, is_sound: bool) -> Result<(), FileError> {
        let is_rewritten = self.file.mask_again();
        if !matches!(is_rewritten, Ok(false))
            && let Some(saved) = &mut self.saved
        {
            saved.discard();
        }
        is_rewritten?;
        if is_sound {
            self.file.append(self.writer.end(recording))?;
        }
        Ok(())
    }

    /// Replaces the copy with one that says which kinds of message are complete.
    ///
    /// # Errors
    /// Returns the reason why the results are not saved for later runs.
    pub(crate) fn save(self, recording: &Recording, exploration: &Exploration) -> io::Result<()> {
        let Exploration { plan, outcomes, .. } = exploration;
        let mut incomplete = saved::incomplete_kinds(plan, outcomes, &recording.request);
        if exploration.interrupted {
            // Their source lines may still be missing.
            let failed = outcomes.iter().filter(|outcome| outcome.mark.is_failure());
            incomplete.extend(failed.map(|outcome| outcome.test.kind.clone()));
        }
        let results = Results {
            parts: self.file.parts(),
            reuse: &recording.reuse,
            incomplete: Some(incomplete),
            histories: outcomes.iter().filter_map(kept_history).collect(),
        };
        self.saved.map_or(Ok(()), |saved| saved.save(&results))
    }
}

fn kept_history(outcome: &Outcome) -> Option<&Path> {
    let history = outcome.history.as_deref();
    history.filter(|_| outcome.mark.is_failure())
}
