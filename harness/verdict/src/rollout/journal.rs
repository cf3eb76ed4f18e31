//! The stored evidence of a rollout. Its lines work like those of an [exploration](crate::journal).
//!
//! A run is compared with the references of its own batch. So all runs of one kind of message are in one batch,
//! and a kind that a batch has not finished starts again in the next.

use rehearsal_core::evidence::interned::Scope;
use rehearsal_manifest::Manifest;
use serde::de::Error as _;
use serde::{Deserialize, Serialize};

use super::judge::{Judged, RolloutError, judge};
use super::recording::{Failure, Observation, Recording};
use super::run::Run;
use crate::journal::{Records, line, parse_first_version, read_records};
use crate::recording::FormatError;

/// The name of the file in a run's directory. It has the lines of a [`Journal`], compressed with gzip.
pub const FILE: &str = "rollout.json.gz";

/// The batches of one rollout.
pub struct Journal {
    /// The other batches, with the oldest first.
    pub earlier: Vec<Recording>,
    pub newest: Recording,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Record<Batch, Ran> {
    Batch(Batch),
    /// A run of the subject with this index.
    Run(usize, Ran),
}

impl Journal {
    /// Reads the lines of a journal. A last line that was cut off is dropped.
    ///
    /// # Errors
    /// If `text` is damaged, or is from a newer release.
    pub fn parse(text: &str) -> Result<Self, FormatError> {
        let Some(Records { records, .. }) = read_records(text)? else {
            return Ok(Self {
                earlier: Vec::new(),
                newest: parse_first_version(text)?,
            });
        };
        let damaged = || serde_json::Error::custom("a record has no batch or no subject");
        let mut batches: Vec<Recording> = Vec::new();
        for record in records {
            match record {
                Record::Batch(batch) => batches.push(batch),
                Record::Run(index, ran) => {
                    let subject = batches
                        .last_mut()
                        .and_then(|last| last.subjects.get_mut(index));
                    subject.ok_or_else(damaged)?.runs.push(ran);
                }
            }
        }
        Ok(Self {
            newest: batches.pop().ok_or_else(damaged)?,
            earlier: batches,
        })
    }

    /// Returns the header and the other lines, whose secrets are not masked yet. The writer continues them.
    pub fn write(&self) -> (String, String, Writer) {
        let mut writer = Writer::default();
        let records = self.batches().map(|batch| {
            writer = Writer::default();
            writer.write(&Record::Batch(batch))
        });
        let records = records.collect();
        let header = crate::Journal::header(self.newest.request.shard);
        (header, records, writer)
    }

    /// Combines the journals of shards. Returns `None` if there are none.
    pub fn merge(journals: impl IntoIterator<Item = Self>) -> Option<Self> {
        let mut earlier: Vec<_> = journals.into_iter().flat_map(Self::into_batches).collect();
        let mut newest = earlier.pop()?;
        newest.request.shard = None;
        Some(Self { earlier, newest })
    }

    /// Returns the batches, with the oldest first.
    pub fn batches(&self) -> impl Iterator<Item = &Recording> {
        self.earlier.iter().chain([&self.newest])
    }

    pub fn into_batches(mut self) -> Vec<Recording> {
        self.earlier.push(self.newest);
        self.earlier
    }

    /// Returns what each run has shown.
    pub fn observations_mut(&mut self) -> impl Iterator<Item = &mut Observation> {
        let batches = self.earlier.iter_mut().chain([&mut self.newest]);
        let subjects = batches.flat_map(|batch| &mut batch.subjects);
        subjects.flat_map(|subject| subject.runs.iter_mut().map(|(_, observation)| observation))
    }

    /// Keeps the subjects that `is_kept` accepts, given their results.
    pub fn retain(&mut self, manifests: [&Manifest; 2], is_kept: impl Fn(&Judged) -> bool) {
        for batch in self.earlier.iter_mut().chain([&mut self.newest]) {
            for subject in std::mem::take(&mut batch.subjects) {
                if judge(manifests, batch, &subject).is_ok_and(|judged| is_kept(&judged)) {
                    batch.subjects.push(subject);
                }
            }
        }
    }

    /// Keeps the subjects that a new batch need not run.
    pub fn retain_finished(&mut self, manifests: [&Manifest; 2]) {
        self.retain(manifests, |judged| judged.missing.is_empty());
        let has_error =
            |(_, one): &(Run, Observation)| matches!(one.failure, Some(Failure::Harness(_)));
        for batch in self.earlier.iter_mut().chain([&mut self.newest]) {
            let subjects = &mut batch.subjects;
            subjects.retain(|subject| !subject.runs.iter().any(has_error));
        }
    }

    /// Returns whether the migration changes anything.
    pub fn migrates(&self) -> bool {
        self.batches().any(|batch| batch.migrates)
    }

    /// Returns the results of all kinds of message, in the order of the new manifest.
    ///
    /// # Errors
    /// See [`judge`].
    pub fn judge(&self, manifests: [&Manifest; 2]) -> Result<Vec<Judged>, RolloutError> {
        let mut jobs = Vec::new();
        for batch in self.batches() {
            for subject in &batch.subjects {
                jobs.push(judge(manifests, batch, subject)?);
            }
        }
        if !self.earlier.is_empty() {
            let kinds = &manifests[1].messages.kinds;
            jobs.sort_by_cached_key(|job| kinds.keys().position(|kind| *kind == job.kind));
        }
        Ok(jobs)
    }
}

/// Turns the further runs of the newest batch into lines.
#[derive(Default)]
pub struct Writer(Scope);

impl Writer {
    /// Returns the line for a run of the `subject` with this index. Its secrets are not masked yet.
    pub fn add_run(&mut self, subject: usize, ran: &(Run, Observation)) -> String {
        self.write(&Record::Run(subject, ran))
    }

    fn write(&mut self, record: &Record<&Recording, &(Run, Observation)>) -> String {
        self.0.enter(|| line(record))
    }
}
