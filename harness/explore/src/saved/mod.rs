//! Keeps the results of an exploration or of a harvest between runs, with all that they depend on.
//!
//! Results are valid or stale for a whole kind of message: if none of its inputs has changed (`batch`), and
//! [a new control run](crate::recheck) agrees. A kind that is not complete keeps its tests, and gets new
//! control runs for the others.
//!
//! An entry of the cache is a directory. It has the files of the failed tests, and a copy of the run's journal
//! with further lines for the inputs. Each test comes after its inputs, so the entry is sound wherever it is
//! cut. Each checkout and each choice of options has its own entry. A new checkout starts from the newest
//! entry of any other, and a run without `--shard` can start from those of its shards.

mod batch;
pub(crate) mod sample;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use rehearsal_core::private_dir::{create_output_dir, remove_tree};
use rehearsal_engine::rehearsal::Environment;
use rehearsal_inputs::{CacheDirectory, Checkout, short_digest};
use rehearsal_manifest::protocol::s3::S3Config;
use rehearsal_manifest::sample::Sample;
use rehearsal_manifest::{Manifest, Version};
use rehearsal_run::Keep;
use rehearsal_run::shards::copy_files;
use rehearsal_verdict::model::kinds::kinds;
use rehearsal_verdict::model::reuse::{Kind, Reuse};
use rehearsal_verdict::{Journal, Mark, Outcome, Recording, Request, TestPlan};
use serde::{Deserialize, Serialize};

pub(crate) use self::batch::Batch;
use self::batch::{Comparison, Messages, Workload};
use self::watch::Watch;
use crate::packed;
use crate::system::clock::wall_time;
use crate::system::file_logs::{FileLogs, Subject};

/// Enough for several projects, each with a few shards.
const MAX_ENTRIES: usize = 32;
const FILE: &str = "results.jsonl.gz";
/// A part of each entry's name. Change it with the layout of [`FILE`].
const FORMAT: u32 = 2;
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
    /// The lines that a later run parses, masked and [packed](packed::pack).
    pub(crate) parts: Vec<&'a [u8]>,
    pub(crate) reuse: &'a Reuse,
    /// The kinds that lack a result. It is `None` while the tests are running.
    pub(crate) incomplete: Option<BTreeSet<Kind>>,
    /// The histories whose directories are kept too.
    pub(crate) histories: Vec<&'a Path>,
}

/// The lines of an entry that are not results.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum InputLine {
    /// The first line, with the newest batch first.
    Inputs(Vec<Batch>),
    /// An addition to the newest batch.
    InputsOfTest(Workload),
}

impl InputLine {
    const START: &str = r#"{"inputs"#;

    fn pack(&self) -> io::Result<Vec<u8>> {
        Ok(packed::pack(&(serde_json::to_string(self)? + "\n")))
    }
}

/// The entry for one command and its options.
pub(crate) struct Saved {
    environment: Arc<Environment>,
    cache: CacheDirectory,
    /// The part of the entry's name that all checkouts share.
    key: String,
    /// The start of the names of the entries that all shards of this run have. A shard has `None`.
    shards_key: Option<String>,
    entry: PathBuf,
    /// The name of the run's directory.
    run: String,
    opened: SystemTime,
    circumstances: BTreeMap<String, String>,
    messages: Messages,
    /// The entries that were loaded.
    loaded: Vec<PathBuf>,
    /// Their batches, with the newest first.
    batches: Arc<Vec<Batch>>,
    watch: Watch,
    /// The entry's file, as long as all tests so far have reached it.
    file: Option<File>,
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
        if let Ok(saved) = saved {
            for key in saved.shards_key.iter().chain([&saved.key]) {
                for entry in saved.candidates(key).unwrap_or_default() {
                    remove_tree(&entry)?;
                }
            }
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
        let whole = Request {
            shard: None,
            ..request.clone()
        };
        let options = (FORMAT, command, &manifest.name, whole, request.reuse);
        let options = short_digest(serde_json::to_vec(&options)?);
        let shards_key = format!("{options}-shard-");
        let key = match request.shard {
            Some(shard) => format!("{shards_key}{}-of-{}-", shard.number, shard.of),
            None => format!("{options}-all-"),
        };
        let place = (checkout.root(), manifest.path.file_name());
        let entry = cache.entry(&format!("{key}{}", short_digest(format!("{place:?}"))));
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
        let opened = wall_time();
        let logs = FileLogs::default();
        let watched = Checkout::new(&manifest.root)?;
        Ok(Self {
            environment: Arc::clone(environment),
            cache,
            key,
            shards_key: request.shard.is_none().then_some(shards_key),
            entry,
            run: name_of(&request.directory),
            opened,
            circumstances,
            messages: kinds(manifest)
                .into_iter()
                .map(|kind| (kind.clone(), digest_message(manifest, &kind, &mut checkout)))
                .collect(),
            loaded: Vec::new(),
            batches: Arc::default(),
            watch: Watch::new(request.run.clone(), opened, logs.clone(), watched),
            file: None,
            logs,
        })
    }

    fn candidates(&self, key: &str) -> io::Result<Vec<PathBuf>> {
        let mut entries = self.cache.entries()?;
        entries.retain(|entry| {
            let name = entry.file_name().unwrap_or_default();
            name.to_string_lossy().starts_with(key)
        });
        entries.sort_by_key(|entry| *entry != self.entry);
        Ok(entries)
    }

    /// Returns the best entry for these options, or else the newest one of each shard.
    fn choose_entries(&self) -> io::Result<Vec<PathBuf>> {
        let mut entries = self.candidates(&self.key)?;
        entries.truncate(1);
        if let Some(key) = self.shards_key.as_ref().filter(|_| entries.is_empty()) {
            entries = self.candidates(key)?;
            let mut shards = BTreeSet::new();
            entries.retain(|entry| {
                let name = name_of(entry);
                shards.insert(name.rsplit_once('-').map(|(shard, _)| shard.to_owned()))
            });
        }
        Ok(entries)
    }

    /// Decides which of `kinds` need not run. Returns `None` if nothing is saved.
    ///
    /// `parse` gets the results of each entry, with the newest last. There are several only after shards.
    ///
    /// # Errors
    /// If an entry is damaged.
    pub(crate) fn load<T>(
        &mut self,
        kinds: &BTreeSet<Kind>,
        parse: fn(Vec<String>) -> io::Result<T>,
    ) -> io::Result<Option<Earlier<T>>> {
        let entries = self.choose_entries()?;
        let Some(newest) = entries.first() else {
            return Ok(None);
        };
        let at = |entry: &Path, error| io::Error::other(format!("{}: {error}", entry.display()));
        let mut batches = Vec::new();
        let mut texts = Vec::new();
        for entry in &entries {
            let (own, text) = read_entry(entry).map_err(|error| at(entry, error))?;
            batches.extend(own);
            texts.insert(0, text);
        }
        let results = parse(texts).map_err(|error| at(newest, error))?;
        if !name_of(newest).starts_with(&self.key) {
            for workload in batches.iter_mut().flat_map(|batch| &mut batch.workloads) {
                workload.is_complete = false;
            }
        }
        let manifest = self.environment.manifest();
        let mut comparison = Comparison {
            messages: &self.messages,
            circumstances: &self.circumstances,
            now: self.opened,
            checkout: Checkout::new(&manifest.root)?,
        };
        let reuse = comparison.choose(&batches, kinds);
        self.loaded = entries;
        self.batches = Arc::new(batches);
        Ok(Some(Earlier { results, reuse }))
    }

    /// Returns what the results of the last [`Self::load`] depend on.
    pub(crate) fn batches(&self) -> Arc<Vec<Batch>> {
        Arc::clone(&self.batches)
    }

    /// Returns the directories that have the files of the loaded tests.
    pub(crate) fn directories(&self) -> &[PathBuf] {
        &self.loaded
    }

    /// Returns whether the loaded results have those of the run in `directory`.
    pub(crate) fn has_run(&self, directory: &Path) -> bool {
        let name = directory.canonicalize().map(|path| name_of(&path));
        name.is_ok_and(|name| self.batches.iter().any(|batch| batch.run == name))
    }

    /// Reads the entry for a rollout, and removes the `kinds` that have other inputs in either version.
    ///
    /// # Errors
    /// If no kind is left, or the entry cannot be read.
    pub(crate) fn load_for_versions(
        &self,
        kinds: &mut BTreeSet<Kind>,
    ) -> io::Result<(Arc<Vec<Batch>>, Recording)> {
        let entry = self.candidates(&self.key)?.into_iter().next();
        let (mut batches, text) = read_entry(&entry.ok_or(io::ErrorKind::NotFound)?)?;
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
        let saved = Journal::parse(&text).map_err(io::Error::other)?;
        Ok((Arc::new(batches), saved.newest))
    }

    /// Replaces the entry with the `results` so far, to which tests can then be [appended](Self::append).
    ///
    /// # Errors
    /// See [`Self::save`].
    pub(crate) fn begin(&mut self, results: &Results<'_>) -> io::Result<()> {
        self.file = None;
        if self.logs.has_started() {
            self.file = Some(self.write(results)?);
        }
        Ok(())
    }

    /// Returns whether the inputs that all tests share have grown since [`Self::begin`].
    pub(crate) fn has_new_startup(&mut self) -> bool {
        self.file.is_some() && self.watch.has_new_startup()
    }

    /// Appends the `part` with a test of `subject`, after the inputs that the test has added.
    ///
    /// # Errors
    /// See [`Self::save`]. The entry then keeps the earlier tests, and gets no further ones.
    pub(crate) fn append(
        &mut self,
        subject: &Subject,
        part: &[u8],
        history: Option<&Path>,
    ) -> io::Result<()> {
        let Some(mut file) = self.file.take() else {
            return Ok(());
        };
        self.watch.check_startup()?;
        let is_complete = false;
        let workload = self.take_workload(subject.clone(), is_complete)?;
        file.write_all(&InputLine::InputsOfTest(workload).pack()?)?;
        copy_histories(history, &self.entry)?;
        file.write_all(part)?;
        self.file = Some(file);
        Ok(())
    }

    /// Removes the entry, whose text has turned out to have a secret.
    pub(crate) fn discard(&mut self) {
        self.file = None;
        self.loaded.clear();
        // Nothing else can be done about an entry that cannot be removed.
        let _ = remove_tree(&self.entry);
    }

    /// Replaces the entry with `results`.
    ///
    /// # Errors
    /// If it is not known what the results depend on, or the entry cannot be written.
    pub(crate) fn save(mut self, results: &Results<'_>) -> io::Result<()> {
        if self.logs.has_started() || !self.loaded.contains(&self.entry) {
            self.write(results)?;
        }
        self.cache.close()
    }

    fn write(&mut self, results: &Results<'_>) -> io::Result<File> {
        let mut batches = (*self.batches).clone();
        if self.logs.has_started() {
            let valid = results.reuse.valid_kinds();
            for batch in &mut batches {
                let workloads = &mut batch.workloads;
                workloads.retain(|workload| workload.subject.is_among(&valid));
            }
            batches.retain(|batch| !batch.workloads.is_empty());
            batches.insert(0, self.record(results)?);
        }
        let inputs = InputLine::Inputs(batches).pack()?;
        let unfinished = self.entry.with_extension(&self.run);
        let write = || {
            create_output_dir(&unfinished)?;
            let parts = std::iter::once(&inputs[..]).chain(results.parts.iter().copied());
            let file = packed::replace(&unfinished.join(FILE), parts)?;
            copy_histories(results.histories.iter().copied(), &unfinished)?;
            // The first run has no entry yet.
            let _ = remove_tree(&self.entry);
            fs::rename(&unfinished, &self.entry)?;
            Ok(file)
        };
        write().inspect_err(|_| drop(remove_tree(&unfinished)))
    }

    /// Returns what the deployments of this run have used.
    fn record(&mut self, results: &Results<'_>) -> io::Result<Batch> {
        let startup = self.watch.restart()?;
        let mut workloads = Vec::new();
        for subject in self.logs.subjects() {
            // A control run that all kinds share can submit a message of a reused kind.
            if !subject.is_among(&results.reuse.kinds) {
                let incomplete = results.incomplete.as_ref();
                let is_complete = incomplete.is_some_and(|kinds| !kinds.contains(&subject.kind));
                workloads.push(self.take_workload(subject, is_complete)?);
            }
        }
        Ok(Batch {
            run: self.run.clone(),
            recorded: self.opened,
            circumstances: self.circumstances.clone(),
            prepare: self.environment.prepared_from(&mut self.watch.checkout)?,
            startup,
            workloads,
        })
    }

    fn take_workload(&mut self, subject: Subject, is_complete: bool) -> io::Result<Workload> {
        Ok(Workload {
            message: self.messages.get(&subject.kind).cloned().flatten(),
            files: self.watch.take_additions(&subject)?,
            is_complete,
            subject,
        })
    }
}

fn name_of(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

fn copy_histories<'a>(histories: impl IntoIterator<Item = &'a Path>, to: &Path) -> io::Result<()> {
    for history in histories {
        let run = history.ancestors().nth(2).unwrap_or(history);
        copy_files(Some(history), run, to).map_err(io::Error::other)?;
    }
    Ok(())
}

/// Returns the batches of an entry, and the text of its results.
fn read_entry(entry: &Path) -> io::Result<(Vec<Batch>, String)> {
    let text = packed::read(&entry.join(FILE))?;
    let mut batches = Vec::new();
    let mut results = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        if !line.starts_with(InputLine::START) {
            results += line;
            continue;
        }
        match (serde_json::from_str(line)?, batches.first_mut()) {
            (InputLine::Inputs(all), _) => batches = all,
            (InputLine::InputsOfTest(workload), Some(newest)) => newest.workloads.push(workload),
            (InputLine::InputsOfTest(_), None) => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
    Ok((batches, results))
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
