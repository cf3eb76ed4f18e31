//! Keeps the results of an exploration or of a harvest between runs, with all that they depend on.
//!
//! The unit of reuse is a kind of message, with its control runs and all its tests. A new test is never
//! compared with an old control run, because the date alone can make them differ.
//!
//! An entry of the cache is a directory. It has the files of the failed tests, and one compressed file
//! with two lines: the [`Batch`]es and the results. Each checkout and each choice of options has its own
//! entry, but a new checkout starts from the newest entry of any other.

mod sample;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use rehearsal_core::private_dir::{create_output_dir, remove_tree};
use rehearsal_core::redact::redactor;
use rehearsal_engine::rehearsal::Environment;
use rehearsal_inputs::{
    CacheDirectory, Checkout, FileLog, Freshness, Inputs, MAX_AGE, short_digest,
};
use rehearsal_manifest::sample::Sample;
use rehearsal_manifest::{Manifest, Version};
use rehearsal_run::Keep;
use rehearsal_run::shards::copy_files;
use rehearsal_verdict::model::kinds::kinds;
use rehearsal_verdict::model::reuse::{Kind, Reuse};
use rehearsal_verdict::{Mark, Outcome, Request, TestPlan};
use serde::{Deserialize, Serialize};

use crate::system::clock::wall_time;
use crate::system::file_logs::{FileLogs, Subject};

/// Enough for several projects, each with a few shards.
const MAX_ENTRIES: usize = 32;
const FILE: &str = "results.jsonl.gz";
/// See [`Environment::circumstances`].
const MANIFEST: &str = "the manifest";
const HARNESS: &str = "the `rehearse` program";

type Messages = BTreeMap<Kind, Option<String>>;

/// What the results of one run depend on.
#[derive(Serialize, Deserialize)]
struct Batch {
    recorded: SystemTime,
    /// A digest for each of [`Environment::circumstances`], and for the harness itself.
    circumstances: BTreeMap<String, String>,
    prepare: Inputs,
    /// The inputs of a system without work.
    startup: Inputs,
    workloads: Vec<Workload>,
}

/// What the results for one kind of message depend on, or those for a race of two kinds.
#[derive(Serialize, Deserialize)]
struct Workload {
    subject: Subject,
    /// A digest of the sample or the content that the harness submits.
    message: Option<String>,
    files: Inputs,
    /// Whether each test of the kind has a verdict.
    is_complete: bool,
}

/// The saved results, and how far a run can use them.
#[derive(Clone)]
pub(crate) struct Earlier<T> {
    pub(crate) results: T,
    pub(crate) reuse: Reuse,
    /// Whether a source file has changed since a system was last started. It may then fail to start.
    pub(crate) is_edited: bool,
}

/// The results of a run, including those that it has reused.
pub(crate) struct Results<'a> {
    /// The text that a later run parses. Its secrets are masked when it is written.
    pub(crate) json: String,
    pub(crate) reused: &'a BTreeSet<Kind>,
    /// The kinds that must run again in any case.
    pub(crate) incomplete: BTreeSet<Kind>,
    /// The histories whose directories are kept too.
    pub(crate) histories: Vec<&'a Path>,
}

/// The entry for one command and its options.
pub(crate) struct Saved {
    environment: Arc<Environment>,
    cache: CacheDirectory,
    /// The part of the entry's name that all checkouts share.
    key: String,
    entry: PathBuf,
    run: String,
    opened: SystemTime,
    circumstances: BTreeMap<String, String>,
    /// See [`Workload::message`].
    messages: Messages,
    /// The entry that was loaded, and its batches with the newest first.
    loaded: Option<(PathBuf, Vec<Batch>)>,
    pub(crate) logs: FileLogs,
}

/// Returns whether `request` is for an ordinary run. Any other is meant to show what happens now.
pub(crate) fn is_allowed(request: &Request) -> bool {
    request.takes_shortcuts()
        && request.only.is_empty()
        && request.pairs.is_none()
        && request.keep != Keep::All
}

impl Saved {
    /// Opens the entry of `command`. Returns `None` if the user has turned the cache off.
    ///
    /// # Errors
    /// Returns the reason why no result can be saved.
    pub(crate) fn open(
        environment: &Arc<Environment>,
        command: &str,
        request: &Request,
    ) -> io::Result<Option<Self>> {
        let saved = Self::new(environment, command, request);
        if !environment.ignores_cache() {
            return saved.map(Some);
        }
        // No later run may return to a result that the user has distrusted.
        for entry in saved.iter().flat_map(Self::candidates).flatten() {
            remove_tree(&entry)?;
        }
        Ok(None)
    }

    pub(crate) fn new(
        environment: &Arc<Environment>,
        command: &str,
        request: &Request,
    ) -> io::Result<Self> {
        let directory = environment.results_directory().map_err(io::Error::other)?;
        let cache = CacheDirectory::open(directory, MAX_ENTRIES)?;
        let manifest = environment.manifest();
        let mut checkout = Checkout::new(&manifest.root)?;
        let key = short_digest(serde_json::to_vec(&(
            command,
            &manifest.name,
            request,
            request.reuse,
        ))?);
        let place = (checkout.root(), manifest.path.file_name());
        let entry = cache.entry(&format!("{key}-{}", short_digest(format!("{place:?}"))));
        let circumstances = environment.circumstances().into_iter();
        let mut circumstances: BTreeMap<_, _> = circumstances
            .map(|(name, value)| (name, checkout.digest_text(&value)))
            .collect();
        let harness = checkout.digest(Path::new("/proc/self/exe"));
        circumstances.insert(HARNESS.to_owned(), harness.unwrap_or_default());
        Ok(Self {
            environment: Arc::clone(environment),
            cache,
            key,
            entry,
            run: request.run.clone(),
            opened: wall_time(),
            circumstances,
            messages: kinds(manifest)
                .into_iter()
                .map(|kind| (kind.clone(), digest_message(manifest, &kind, &mut checkout)))
                .collect(),
            loaded: None,
            logs: FileLogs::default(),
        })
    }

    fn candidates(&self) -> io::Result<Vec<PathBuf>> {
        let mut entries = self.cache.entries()?;
        entries.retain(|entry| {
            let name = entry.file_name().unwrap_or_default();
            name.to_string_lossy().starts_with(&self.key)
        });
        entries.sort_by_key(|entry| *entry != self.entry);
        Ok(entries)
    }

    /// Decides which of `kinds` need not run. Returns `None` if nothing is saved.
    ///
    /// # Errors
    /// If the entry is damaged, or comes from a harness with another format.
    pub(crate) fn load<T>(
        &mut self,
        kinds: &BTreeSet<Kind>,
        parse: fn(&str) -> io::Result<T>,
    ) -> io::Result<Option<Earlier<T>>> {
        let Some(entry) = self.candidates()?.into_iter().next() else {
            return Ok(None);
        };
        let read = || {
            let (batches, json) = read_entry(&entry)?;
            io::Result::Ok((batches, parse(&json)?))
        };
        let (batches, results) =
            read().map_err(|error| io::Error::other(format!("{}: {error}", entry.display())))?;
        let manifest = self.environment.manifest();
        let mut comparison = Comparison {
            messages: &self.messages,
            circumstances: &self.circumstances,
            now: self.opened,
            checkout: Checkout::new(&manifest.root)?,
        };
        let earlier = Earlier {
            results,
            reuse: comparison.choose(&batches, kinds),
            is_edited: batches.first().is_none_or(|newest| {
                newest.startup.compare(&mut comparison.checkout) != Freshness::Same
            }),
        };
        self.loaded = Some((entry, batches));
        Ok(Some(earlier))
    }

    /// Returns the `kinds` whose saved results would be valid for both versions of the manifest. Such a kind runs
    /// the same code with the same packages in both.
    pub(crate) fn find_unchanged(&self, kinds: &BTreeSet<Kind>) -> io::Result<BTreeSet<Kind>> {
        let Some(entry) = self.candidates()?.into_iter().next() else {
            return Ok(BTreeSet::new());
        };
        let (mut batches, _) = read_entry(&entry)?;
        // The other circumstances affect the results, but not which code has run.
        for batch in &mut batches {
            batch.circumstances.retain(|name, _| name == MANIFEST);
        }
        let mut unchanged = kinds.clone();
        for version in Version::BOTH {
            let manifest = self.environment.manifest().of(version);
            let checkout = Checkout::new(&manifest.root)?;
            let fingerprint = checkout.digest_text(&manifest.fingerprint());
            let mut comparison = Comparison {
                messages: &self.messages,
                circumstances: &BTreeMap::from([(MANIFEST.to_owned(), fingerprint)]),
                now: self.opened,
                checkout,
            };
            let changed = comparison.choose(&batches, kinds).changed;
            unchanged.retain(|kind| !changed.contains(kind));
        }
        Ok(unchanged)
    }

    /// Copies the files of the reused tests into the run's `directory`.
    pub(crate) fn restore_files(&self, outcomes: &[Outcome], directory: &Path) {
        if let Some((entry, _)) = &self.loaded {
            for outcome in outcomes.iter().filter(|outcome| outcome.is_reused) {
                // The verdict does not depend on these files, and the report says if one is missing.
                let _ = copy_files(outcome.history.as_deref(), entry, directory);
            }
        }
    }

    /// Replaces the entry with `results`.
    ///
    /// # Errors
    /// If it is not known what the results depend on, or the entry cannot be written.
    pub(crate) fn save(mut self, results: &Results<'_>) -> io::Result<()> {
        let loaded = self.loaded.take();
        let is_own = loaded
            .as_ref()
            .is_some_and(|(entry, _)| *entry == self.entry);
        let mut batches = loaded.map_or_default(|(_, batches)| batches);
        if self.logs.has_started() {
            for batch in &mut batches {
                let workloads = &mut batch.workloads;
                workloads.retain(|workload| workload.subject.is_among(results.reused));
            }
            batches.retain(|batch| !batch.workloads.is_empty());
            batches.insert(0, self.record(results)?);
        } else if is_own {
            return Ok(());
        }
        let unfinished = self.entry.with_extension(&self.run);
        let write = || {
            create_output_dir(&unfinished)?;
            let file = File::create(unfinished.join(FILE))?;
            let mut file = GzEncoder::new(file, Compression::fast());
            writeln!(file, "{}", serde_json::to_string(&batches)?)?;
            file.write_all(redactor().json(&results.json).as_bytes())?;
            file.finish()?;
            for history in &results.histories {
                let run = history.ancestors().nth(2).unwrap_or(history);
                copy_files(Some(history), run, &unfinished).map_err(io::Error::other)?;
            }
            // The first run has no entry yet.
            let _ = remove_tree(&self.entry);
            fs::rename(&unfinished, &self.entry)
        };
        write().inspect_err(|_| drop(remove_tree(&unfinished)))?;
        self.cache.close()
    }

    /// Returns what the deployments of this run have used.
    fn record(&self, results: &Results<'_>) -> io::Result<Batch> {
        let manifest = self.environment.manifest();
        let mut checkout = Checkout::new(&manifest.root)?;
        let notes = |log: &FileLog| {
            let unseen =
                || io::Error::other("the harness cannot see which files the processes read");
            log.notes().ok_or_else(unseen)
        };
        let startup = Inputs::new(&notes(self.logs.startup())?, &self.run, &mut checkout);
        startup.check_unchanged_since(self.opened, &checkout)?;
        let mut workloads = Vec::new();
        for (subject, log) in self.logs.workloads() {
            // A control run that all kinds share can submit a message of a reused kind.
            if subject.is_among(results.reused) {
                continue;
            }
            let files = startup.additions(&notes(&log)?, &self.run, &mut checkout);
            files.check_unchanged_since(self.opened, &checkout)?;
            workloads.push(Workload {
                message: self.messages.get(&subject.kind).cloned().flatten(),
                is_complete: !results.incomplete.contains(&subject.kind),
                subject,
                files,
            });
        }
        Ok(Batch {
            recorded: self.opened,
            circumstances: self.circumstances.clone(),
            prepare: self.environment.prepared_from(&mut checkout)?,
            startup,
            workloads,
        })
    }
}

/// Returns the batches of an entry, and the text of its results.
fn read_entry(entry: &Path) -> io::Result<(Vec<Batch>, String)> {
    let mut text = io::read_to_string(GzDecoder::new(File::open(entry.join(FILE))?))?;
    let end = text.find('\n').map_or(0, |end| end + 1);
    let batches = serde_json::from_str(&text[..end])?;
    text.drain(..end);
    Ok((batches, text))
}

/// Returns the kinds that have a test without a verdict, or that were skipped for what may be a passing reason.
pub(crate) fn incomplete_kinds(
    plan: &TestPlan,
    outcomes: &[Outcome],
    request: &Request,
) -> BTreeSet<Kind> {
    let judged = outcomes.iter();
    let judged = judged.filter(|outcome| !matches!(outcome.mark, Mark::Error | Mark::Inconclusive));
    let judged: BTreeSet<_> = judged.map(|outcome| outcome.test.key()).collect();
    let tests = plan.for_shard(request.shard).into_iter();
    let open = tests.filter(|test| !judged.contains(&test.key()));
    let skipped = plan.coverage.jobs.skipped.iter();
    let skipped = skipped.filter(|sample| !sample.is_certain);
    open.map(|test| test.kind.clone())
        .chain(skipped.map(|sample| Some(sample.name.clone())))
        .collect()
}

fn digest_message(manifest: &Manifest, kind: &Kind, checkout: &mut Checkout) -> Option<String> {
    let messages = &manifest.messages;
    if let Some(sample) = messages.submit_of(kind.as_deref()).sample() {
        return Sample::read(&sample.path)
            .ok()
            .as_ref()
            .map(sample::fingerprint);
    }
    let name = kind.as_ref().or(messages.kinds.keys().next())?;
    checkout.digest(messages.kinds.get(name)?.content.as_ref()?)
}

/// Compares saved batches with the present.
struct Comparison<'a> {
    messages: &'a Messages,
    circumstances: &'a BTreeMap<String, String>,
    now: SystemTime,
    checkout: Checkout,
}

impl Comparison<'_> {
    fn choose(&mut self, batches: &[Batch], kinds: &BTreeSet<Kind>) -> Reuse {
        let mut reuse = Reuse {
            changed: kinds.clone(),
            ..Reuse::default()
        };
        let mut races = Vec::new();
        let mut unsaved = kinds.clone();
        for batch in batches {
            let shared = self.find_shared_change(batch);
            for workload in &batch.workloads {
                let kind = &workload.subject.kind;
                if workload.subject.against.is_some() {
                    races.push(workload);
                } else if unsaved.remove(kind) {
                    if let Some(cause) = shared.clone().or_else(|| self.find_change(workload)) {
                        reuse.rerun(kind, cause);
                        continue;
                    }
                    reuse.changed.remove(kind);
                    if workload.is_complete {
                        reuse.kinds.insert(kind.clone());
                    } else {
                        reuse.rerun(kind, "the last run left some without a verdict".to_owned());
                    }
                }
            }
        }
        // A race can reach code that neither kind runs alone.
        for race in races {
            if race.subject.is_among(&reuse.kinds)
                && let Some(cause) = self.find_change(race)
            {
                reuse.rerun(&race.subject.kind, cause);
                reuse.changed.insert(race.subject.kind.clone());
            }
        }
        for kind in unsaved {
            reuse.rerun(&kind, "they have no saved results".to_owned());
        }
        reuse
    }

    /// Describes a change that makes all results of `batch` stale.
    fn find_shared_change(&mut self, batch: &Batch) -> Option<String> {
        let [old, new] = [&batch.circumstances, self.circumstances];
        let mut names = old.keys().chain(new.keys());
        if let Some(name) = names.find(|name| old.get(*name) != new.get(*name)) {
            return Some(format!("{name} has changed"));
        }
        let age = self.now.duration_since(batch.recorded);
        if age.is_ok_and(|age| age > MAX_AGE) {
            return Some("the saved results are over a week old".to_owned());
        }
        let mut inputs = [&batch.startup, &batch.prepare].into_iter();
        inputs.find_map(|inputs| self.find_changed_file(inputs))
    }

    fn find_change(&mut self, workload: &Workload) -> Option<String> {
        let message = self.messages.get(&workload.subject.kind);
        if message.and_then(Option::as_ref) != workload.message.as_ref() {
            return Some("the submitted sample or content has changed".to_owned());
        }
        self.find_changed_file(&workload.files)
    }

    fn find_changed_file(&mut self, inputs: &Inputs) -> Option<String> {
        match inputs.compare(&mut self.checkout) {
            Freshness::Stale(change) => Some(change.to_string()),
            Freshness::Same | Freshness::Edited => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use rehearsal_inputs::{FileNote, FileUse};

    use super::*;

    /// Saves a batch, lets `change` edit it and the project, and returns the lines about the reuse.
    fn choose(change: impl FnOnce(&mut Batch, &Path)) -> Vec<String> {
        let project = tempfile::tempdir().unwrap();
        let mut checkout = Checkout::new(project.path()).unwrap();
        let root = checkout.root().to_owned();
        let mut inputs = |name: &str| {
            let notes = [(root.join(name), FileNote::new(FileUse::Read))].into();
            Inputs::new(&notes, "the-run-id", &mut checkout)
        };
        let subjects = [("pay", None), ("ship", None), ("ship", Some("pay"))];
        let workloads = subjects.map(|(kind, against)| Workload {
            subject: Subject {
                kind: Some(kind.to_owned()),
                against: against.map(str::to_owned),
            },
            message: None,
            files: inputs(against.map_or(kind, |_| "race")),
            is_complete: true,
        });
        let mut batch = Batch {
            recorded: SystemTime::UNIX_EPOCH + MAX_AGE,
            circumstances: BTreeMap::new(),
            prepare: inputs("schema"),
            startup: inputs("settings"),
            workloads: workloads.into(),
        };
        change(&mut batch, &root);
        let mut comparison = Comparison {
            messages: &Messages::new(),
            circumstances: &BTreeMap::new(),
            now: SystemTime::UNIX_EPOCH + MAX_AGE * 3 / 2,
            checkout: Checkout::new(&root).unwrap(),
        };
        let kinds = ["pay", "ship"].map(|kind| Some(kind.to_owned())).into();
        let facts = comparison.choose(&[batch], &kinds).facts(true).into_iter();
        let reruns = facts.filter(|(label, _)| *label == "run again");
        reruns.map(|(_, text)| text).collect()
    }

    #[test]
    fn a_file_reruns_the_kinds_that_depend_on_it() {
        for (file, expected) in [
            ("README", None),
            ("pay", Some("the tests of `pay`, because pay is new")),
            ("race", Some("the tests of `ship`, because race is new")),
            ("schema", Some("all tests, because schema is new")),
            ("settings", Some("all tests, because settings is new")),
        ] {
            let reruns = choose(|_, root| fs::write(root.join(file), "").unwrap());
            assert_eq!(reruns, Vec::from_iter(expected));
        }
    }

    #[test]
    fn a_result_is_stale_for_reasons_other_than_files() {
        assert_eq!(
            choose(|batch, _| batch.recorded = SystemTime::UNIX_EPOCH),
            ["all tests, because the saved results are over a week old"]
        );
        assert_eq!(
            choose(|batch, _| drop(batch.circumstances.insert("TZ".to_owned(), String::new()))),
            ["all tests, because TZ has changed"]
        );
        assert_eq!(
            choose(|batch, _| batch.workloads[0].message = Some(String::new())),
            ["the tests of `pay`, because the submitted sample or content has changed"]
        );
        assert_eq!(
            choose(|batch, _| batch.workloads[0].is_complete = false),
            ["the tests of `pay`, because the last run left some without a verdict"]
        );
        assert_eq!(
            choose(|batch, _| drop(batch.workloads.remove(0))),
            ["the tests of `pay`, because they have no saved results"]
        );
    }
}
