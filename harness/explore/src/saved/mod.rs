//! Keeps the results of an exploration or of a harvest between runs, with all that they depend on.
//!
//! The unit of reuse is a kind of message, with its control runs and all its tests. A new test is never
//! compared with an old control run, because the date alone can make them differ.
//!
//! A kind is reused if none of its inputs has changed (`batch`), and [a new control run](crate::recheck) agrees.
//!
//! An entry of the cache is a directory. It has the files of the failed tests, and one compressed file
//! with two lines: the [`Batch`]es and the results. Each checkout and each choice of options has its own
//! entry, but a new checkout starts from the newest entry of any other.

mod batch;
pub(crate) mod sample;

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
use rehearsal_inputs::{CacheDirectory, Checkout, FileLog, Inputs, short_digest};
use rehearsal_manifest::protocol::s3::S3Config;
use rehearsal_manifest::sample::Sample;
use rehearsal_manifest::{Manifest, Version};
use rehearsal_run::Keep;
use rehearsal_run::shards::copy_files;
use rehearsal_verdict::model::kinds::kinds;
use rehearsal_verdict::model::reuse::{Kind, Reuse};
use rehearsal_verdict::{Mark, Outcome, Recording, Request, TestPlan};

pub(crate) use self::batch::Batch;
use self::batch::{Comparison, Messages, Workload};
use crate::system::clock::wall_time;
use crate::system::file_logs::FileLogs;

/// Enough for several projects, each with a few shards.
const MAX_ENTRIES: usize = 32;
const FILE: &str = "results.jsonl.gz";
/// See [`Environment::circumstances`].
const MANIFEST: &str = "the manifest";
const CONTAINMENT: &str = "the containment of files";
const HARNESS: &str = "the `rehearse` program";

/// The saved results, and how far a run can use them.
#[derive(Clone)]
pub(crate) struct Earlier<T> {
    pub(crate) results: T,
    pub(crate) reuse: Reuse,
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
    messages: Messages,
    /// The entry that was loaded, and its batches with the newest first.
    loaded: Option<(PathBuf, Arc<Vec<Batch>>)>,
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
        // The harness reads these files itself, so no log has them.
        let dependencies = manifest.dependencies.values();
        let stores = dependencies.filter_map(|dependency| dependency.config.get::<S3Config>());
        for (bucket, from) in stores.flat_map(|store| &store.buckets) {
            if let Some(from) = from {
                let files = checkout.digest_tree(&std::path::absolute(from)?);
                circumstances.insert(format!("a file of the bucket `{bucket}`"), files);
            }
        }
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
        let reuse = comparison.choose(&batches, kinds);
        self.loaded = Some((entry, Arc::new(batches)));
        Ok(Some(Earlier { results, reuse }))
    }

    /// Returns what the results of the last [`Self::load`] depend on.
    pub(crate) fn batches(&self) -> Arc<Vec<Batch>> {
        let loaded = self.loaded.as_ref();
        loaded.map_or_default(|(_, batches)| Arc::clone(batches))
    }

    /// Reads the entry for a rollout, and removes the `kinds` that have other inputs in either version.
    ///
    /// # Errors
    /// If no kind is left, or the entry cannot be read.
    pub(crate) fn load_for_versions(
        &self,
        kinds: &mut BTreeSet<Kind>,
    ) -> io::Result<(Arc<Vec<Batch>>, Recording)> {
        let entry = self.candidates()?.into_iter().next();
        let (mut batches, json) = read_entry(&entry.ok_or(io::ErrorKind::NotFound)?)?;
        // A rollout also contains the directory of the old version.
        let mut circumstances = self.circumstances.clone();
        circumstances.remove(CONTAINMENT);
        for batch in &mut batches {
            batch.circumstances.remove(CONTAINMENT);
        }
        for version in Version::BOTH {
            let manifest = self.environment.manifest().of(version);
            let checkout = Checkout::new(&manifest.root)?;
            let fingerprint = checkout.digest_text(&manifest.fingerprint());
            circumstances.insert(MANIFEST.to_owned(), fingerprint);
            let mut comparison = Comparison {
                messages: &self.messages,
                circumstances: &circumstances,
                now: self.opened,
                checkout,
            };
            let reuse = comparison.choose(&batches, kinds);
            tracing::debug!(%version, reruns = ?reuse.reruns, "compared the saved inputs");
            *kinds = reuse.kinds;
        }
        if kinds.is_empty() {
            return Err(io::ErrorKind::NotFound.into());
        }
        let saved = Recording::from_json(&json).map_err(io::Error::other)?;
        Ok((Arc::new(batches), saved))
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
        let mut batches = loaded.map_or_default(|(_, batches)| Arc::unwrap_or_clone(batches));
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
        let startup = Inputs::new(&notes(self.logs.startup())?, &self.run, &mut checkout)?;
        startup.check_unchanged_since(self.opened)?;
        let mut workloads = Vec::new();
        for (subject, log) in self.logs.workloads() {
            // A control run that all kinds share can submit a message of a reused kind.
            if subject.is_among(results.reused) {
                continue;
            }
            let files = startup.additions(&notes(&log)?, &self.run, &mut checkout)?;
            files.check_unchanged_since(self.opened)?;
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
