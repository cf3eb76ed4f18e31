//! The only stored evidence of an exploration: batches of control runs and tests, as lines of JSON.
//!
//! A *batch* is the [`Recording`] of one run of the harness. A journal has several if a run has continued
//! another, or if shards were merged. Each test is judged against the control runs of its own batch,
//! because the date alone can change them. The outcomes of all batches then make one report.
//!
//! The first line is the header. Each further line is a record that is appended when its run ends, so the
//! lines up to any point are a journal too.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use rehearsal_core::evidence::FileAccess;
use rehearsal_core::evidence::interned::{self, Scope};
use rehearsal_core::format::{self, Version};
use rehearsal_manifest::Manifest;
use rehearsal_run::Shard;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Serialize};

use crate::analysis::{Analysis, analyze};
use crate::model::error::JudgeError;
use crate::model::flow::SourcedCall;
use crate::model::mark::Mark;
use crate::model::outcome::Outcome;
use crate::model::point::TestCase;
use crate::model::reuse::{Kind, Reuse};
use crate::recording::control::{ControlId, FaultFree};
use crate::recording::test::RecordedTest;
use crate::recording::{FormatError, Recording};

/// The name of the file in a run's directory. It has the lines of a [`Journal`], compressed with gzip.
pub const FILE: &str = "recording.json.gz";
/// The version of the format. Increase it if an older release would read a journal wrongly.
const VERSION: u32 = 2;

/// The batches of one exploration.
pub struct Journal {
    /// The part of the plan that the batches are meant to cover. It is `None` after a merge.
    pub shard: Option<Shard>,
    /// The other batches, with the oldest first.
    pub earlier: Vec<Recording>,
    pub newest: Recording,
}

#[derive(Serialize, Deserialize)]
struct Header {
    version: Version<VERSION>,
    shard: Option<Shard>,
}

/// One line. It borrows the large values when it is written, and owns them when it is read.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Record<Batch, Test> {
    /// Begins a batch, with the control runs that its plan needs.
    Batch(Batch),
    /// A control run that a test has asked for.
    Control(ControlId, Result<Vec<FaultFree>, JudgeError>),
    Test(Test),
    /// See [`Recording::set_out_of_time`].
    OutOfTime(Box<TestCase>),
    /// The fields of the batch that are final only after its last test.
    End {
        sources: Vec<(Kind, Vec<SourcedCall>)>,
        file_access: FileAccess,
        is_complete: bool,
    },
}

impl Journal {
    /// Reads the lines of a journal. A last line that was cut off is dropped.
    ///
    /// # Errors
    /// If `text` is damaged, or is from a newer release.
    pub fn parse(text: &str) -> Result<Self, FormatError> {
        let Some(Records { shard, records }) = read_records(text)? else {
            let newest: Recording = parse_first_version(text)?;
            return Ok(Self {
                shard: newest.request.shard,
                earlier: Vec::new(),
                newest,
            });
        };
        let mut batches: Vec<Recording> = Vec::new();
        let no_batch = || serde_json::Error::custom("a record comes before the first batch");
        for record in records {
            match (record, batches.last_mut()) {
                (Record::Batch(batch), _) => batches.push(batch),
                (_, None) => return Err(no_batch().into()),
                (Record::Control(id, result), Some(batch)) => batch.further.insert(id, result),
                (Record::Test(recorded), Some(batch)) => batch.tests.push(recorded),
                (Record::OutOfTime(case), Some(batch)) => _ = batch.set_out_of_time(&case),
                (
                    Record::End {
                        sources,
                        file_access,
                        is_complete,
                    },
                    Some(batch),
                ) => {
                    batch.sources = sources;
                    batch.file_access = file_access;
                    batch.is_complete = is_complete;
                }
            }
        }
        Ok(Self {
            shard,
            newest: batches.pop().ok_or_else(no_batch)?,
            earlier: batches,
        })
    }

    /// Returns the line that comes before the first batch.
    pub fn header(shard: Option<Shard>) -> String {
        let version = Version;
        line(&Header { version, shard })
    }

    /// Returns the lines after the [header](Self::header). Their secrets are not masked yet.
    pub fn records(&self) -> String {
        self.batches().map(Writer::write_all).collect()
    }

    /// Combines the journals of shards. Returns `None` if there are none.
    pub fn merge(journals: impl IntoIterator<Item = Self>) -> Option<Self> {
        let mut earlier: Vec<_> = journals.into_iter().flat_map(Self::into_batches).collect();
        Some(Self {
            shard: None,
            newest: earlier.pop()?,
            earlier,
        })
    }

    /// Returns the batches, with the oldest first.
    pub fn batches(&self) -> impl DoubleEndedIterator<Item = &Recording> {
        self.earlier.iter().chain([&self.newest])
    }

    /// Like [`Self::batches`], but leaves out each test that a later batch has run again.
    pub fn into_batches(mut self) -> Vec<Recording> {
        self.earlier.push(self.newest);
        let mut seen = BTreeSet::new();
        for batch in self.earlier.iter_mut().rev() {
            let tests = &mut batch.tests;
            tests.retain(|recorded| !seen.contains(&recorded.test.key()));
            seen.extend(tests.iter().map(|recorded| recorded.test.key()));
        }
        self.earlier
    }

    /// Says in which directory the histories of the tests are.
    pub fn set_directory(&mut self, directory: &Path) {
        for batch in self.earlier.iter_mut().chain([&mut self.newest]) {
            batch.request.directory = directory.into();
        }
    }

    /// Gives `next` the runs of the kinds that it reuses. Returns the batches with the other tests that are
    /// still valid.
    pub fn pass_on(mut self, next: &mut Recording, reuse: &Reuse) -> Vec<Recording> {
        self.set_directory(&next.request.directory);
        let mut batches = self.into_batches();
        let newest = batches.last_mut().expect("a journal has a batch");
        next.adopt(newest, reuse.clone());
        for batch in &mut batches {
            let tests = &mut batch.tests;
            tests.retain(|recorded| reuse.keeps(&recorded.test.load()));
        }
        batches
    }

    /// Judges all batches, and combines their results. See [`analyze`] for `manifest`.
    ///
    /// The newest batch of each shard has the plan, and a test has the outcome of its latest run.
    ///
    /// # Errors
    /// If the control runs of no such batch allow a test.
    pub fn analyze(&self, manifest: &Arc<Manifest>) -> Result<Analysis, JudgeError> {
        let is_merge = self.newest.request.shard != self.shard;
        let mut shards = Vec::new();
        let mut plans = Vec::new();
        let mut earlier = Vec::new();
        for batch in self.batches().rev() {
            let shard = batch.request.shard;
            if shards.is_empty() || is_merge && !shards.contains(&shard) {
                shards.push(shard);
                plans.push(analyze(manifest, batch));
            } else {
                earlier.extend(outcomes_of(batch, manifest));
            }
        }
        // A shard without a plan leaves its tests missing.
        if plans.iter().any(Result::is_ok) {
            plans.retain(Result::is_ok);
        }
        let plans: Vec<_> = plans.into_iter().rev().collect::<Result<_, _>>()?;
        let mut analysis = plans
            .into_iter()
            .reduce(Analysis::merge)
            .unwrap_or_default();
        if is_merge || !self.earlier.is_empty() {
            analysis.complete_with(earlier, self.shard);
        }
        Ok(analysis)
    }
}

/// Judges an earlier batch, whose own manifest may have samples that the current one lacks.
fn outcomes_of(batch: &Recording, current: &Manifest) -> Vec<Outcome> {
    let judge = || {
        let mut manifest = batch.manifest.restore().ok()?;
        manifest.explore = current.explore.clone();
        analyze(&Arc::new(manifest), batch).ok()
    };
    // The tests of a batch that cannot be judged count as missing.
    judge().map_or_default(|analysis| analysis.outcomes)
}

/// Keeps those tests in `batches` that a new batch need not run, and returns their outcomes.
///
/// A test is dropped if it had a harness error, or lacks a run that only its own batch could have made.
pub fn carry_over(batches: &mut Vec<Recording>, manifest: &Manifest) -> Vec<Outcome> {
    let mut all = BTreeMap::new();
    batches.retain(|batch| !batch.tests.is_empty());
    for batch in &mut *batches {
        for recorded in &mut batch.tests {
            recorded.is_reused = true;
        }
        let outcomes = outcomes_of(batch, manifest).into_iter();
        let outcomes = outcomes.filter(|outcome| outcome.mark != Mark::Error);
        all.extend(outcomes.map(|outcome| (outcome.test.key(), outcome)));
        let tests = &mut batch.tests;
        tests.retain(|recorded| all.contains_key(&recorded.test.key()));
    }
    batches.retain(|batch| !batch.tests.is_empty());
    all.into_values().collect()
}

/// Turns one batch into lines while it grows. Their secrets are not masked yet.
#[derive(Default)]
pub struct Writer {
    scope: Scope,
    /// The further controls that are written.
    controls: BTreeSet<ControlId>,
    /// The number of tests that are written.
    tests: usize,
}

impl Writer {
    /// Returns the lines for all that `batch` has so far. No control run of it may be in progress.
    pub fn begin(batch: &Recording) -> (Self, String) {
        let mut writer = Self {
            controls: batch.further.ids().into_iter().collect(),
            ..Self::default()
        };
        let lines = writer.write(&Record::Batch(batch)) + &writer.catch_up(batch);
        (writer, lines)
    }

    /// Returns the lines of a batch that is over.
    pub fn write_all(batch: &Recording) -> String {
        Self::begin(batch).1
    }

    /// Returns the lines for the runs that `batch` has gained. A test follows the controls that it needs.
    pub fn catch_up(&mut self, batch: &Recording) -> String {
        let mut lines = String::new();
        for (id, result) in batch.further.except(&self.controls) {
            self.controls.insert(id.clone());
            lines += &self.write(&Record::Control(id, result));
        }
        for test in &batch.tests[self.tests..] {
            lines += &self.write(&Record::Test(test));
        }
        self.tests = batch.tests.len();
        lines
    }

    /// Returns the line for a call of [`Recording::set_out_of_time`].
    pub fn set_out_of_time(&mut self, test: &TestCase) -> String {
        self.write(&Record::OutOfTime(Box::new(test.clone())))
    }

    /// Returns the last lines of `batch`.
    pub fn end(&mut self, batch: &Recording) -> String {
        self.catch_up(batch)
            + &self.write(&Record::End {
                sources: batch.sources.clone(),
                file_access: batch.file_access.clone(),
                is_complete: batch.is_complete,
            })
    }

    fn write(&mut self, record: &Record<&Recording, &RecordedTest>) -> String {
        self.scope.enter(|| line(record))
    }
}

/// The lines of a journal.
pub(crate) struct Records<R> {
    shard: Option<Shard>,
    pub(crate) records: Vec<R>,
}

/// Reads all complete lines. Returns `None` if `text` has no line after a header.
pub(crate) fn read_records<R: DeserializeOwned>(
    text: &str,
) -> Result<Option<Records<R>>, FormatError> {
    let (complete, _) = text.rsplit_once('\n').unwrap_or_default();
    let Some((header, lines)) = complete.split_once('\n') else {
        return Ok(None);
    };
    format::check_json(header, VERSION)?;
    let Header { shard, .. } = serde_json::from_str(header)?;
    let mut scope = Scope::default();
    let records = lines.split('\n').map(|line| {
        if line.starts_with(r#"{"batch":"#) {
            scope = Scope::default();
        }
        scope.enter(|| serde_json::from_str(line))
    });
    let records = records.collect::<Result<_, _>>()?;
    Ok(Some(Records { shard, records }))
}

/// The first version of the format has one batch with all its runs, on one line.
pub(crate) fn parse_first_version<B: DeserializeOwned>(text: &str) -> Result<B, FormatError> {
    interned::scope(|| serde_json::from_str(text)).or_else(|error| {
        format::check_json(text, VERSION)?;
        Err(error.into())
    })
}

pub(crate) fn line(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("a record is always serializable") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_version_is_told_apart_from_damage() {
        let error = |text| Journal::parse(text).err().unwrap();
        for newer in [r#"{"version":3}"#, "{\"version\":3}\n{\"novel\":1}\n"] {
            assert!(matches!(error(newer), FormatError::Newer(_)), "{newer}");
        }
        let orphan = "{\"version\":2}\n{\"test\":{}}\n";
        for damaged in [
            "",
            "<html>",
            r#"{"version":1}"#,
            "{\"version\":2}\n",
            orphan,
        ] {
            assert!(matches!(error(damaged), FormatError::Json(_)), "{damaged}");
        }
    }
}
