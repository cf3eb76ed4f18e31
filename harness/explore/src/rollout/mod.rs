//! Runs a rollout: the systems without work, and then the runs that the verdict asks for.
//!
//! The environment's manifest must [have an old version](rehearsal_manifest::Manifest::with_old_version).

mod separation;
mod steps;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rehearsal_checker::history::Conclusion;
use rehearsal_core::ids::RoleName;
use rehearsal_core::state::{Store, StoreKind};
use rehearsal_engine::rehearsal::{Environment, RehearsalError};
use rehearsal_manifest::sample::Producer;
use rehearsal_manifest::{Manifest, Version};
use rehearsal_run::accepted::FileError;
use rehearsal_run::shards::copy_files;
use rehearsal_run::{Exit, Interrupt, Scheduler, Slot};
use rehearsal_verdict::model::health::workers;
use rehearsal_verdict::model::kinds::{job_of, kinds};
use rehearsal_verdict::model::point::Load;
use rehearsal_verdict::model::reuse::Kind;
use rehearsal_verdict::model::routine::Routine;
use rehearsal_verdict::recording::control::{FirstControls, Variant};
use rehearsal_verdict::rollout::{
    self, FILE, Form, Journal, Judged, Recording, Subject, Writer, judge,
};
use rehearsal_verdict::{FaultKind, JudgeError, Request};

use crate::error::ExploreError;
use crate::journal_file::{self, JournalFile};
use crate::observe::control::run_controls;
use crate::observe::recorder::{new_context, run_jobs};
use crate::recheck;
use crate::system::deployment::Context;
use crate::system::file_logs::FileLogs;
use crate::system::timings::{Part, Timings};

/// A reason why a rollout has no answer.
#[derive(Debug, thiserror::Error)]
pub enum RolloutError {
    #[error(transparent)]
    Explore(#[from] ExploreError),
    #[error(transparent)]
    Judge(#[from] rollout::RolloutError),
    /// The migration has failed without any data.
    #[error("{0}")]
    Migration(RehearsalError),
    #[error("the {version} version does not run by itself: {source}")]
    Idle {
        version: Version,
        source: Box<ExploreError>,
    },
    #[error("the old processes load {}, which belongs to the new version", .0.display())]
    NewCode(PathBuf),
    #[error("the old processes use no file of the old version")]
    NoOldCode,
}

impl RolloutError {
    pub fn exit(&self) -> Exit {
        match self {
            Self::Explore(error) => error.exit(),
            Self::NewCode(_) | Self::NoOldCode => Exit::Invalid,
            Self::Judge(_) | Self::Migration(_) | Self::Idle { .. } => Exit::HarnessError,
        }
    }

    /// Returns advice on how to fix the cause.
    pub fn help(&self) -> Option<String> {
        let help = match self {
            Self::Explore(error) => return error.help(),
            Self::Judge(rollout::RolloutError::Harness(_)) => return None,
            Self::Judge(rollout::RolloutError::OldVersionFails { .. }) => {
                "this says nothing about the release; pass a version that works with `--from`, select other \
                 messages with `--job`, or add the kind to `explore.may_fail`"
            }
            Self::Migration(_) => {
                "it ran on the database that the old version has prepared; if `prepare` works only on an empty \
                 database, put the commands of a deploy under `rollout.migrate`"
            }
            Self::Idle {
                version: Version::Old,
                ..
            } => {
                "this says nothing about the release; if the old version lacks its packages or generated files, \
                 add a `build` to the manifest, or pass `--from` a directory that has them"
            }
            Self::Idle { .. } => {
                "it ran after the migration; `rehearse explore` shows whether it also fails on a database of its own"
            }
            Self::NewCode(_) | Self::NoOldCode => {
                "both versions would run the same code, as with `pip install -e` or an absolute path; start the \
                 processes from the project's directory, or add a `build` that installs the application there"
            }
        };
        Some(help.to_owned())
    }
}

/// A progress event.
#[derive(Debug)]
pub enum Progress<'a> {
    /// This many kinds of message have all their runs in the rollout that is resumed.
    Resumed(usize),
    /// Both versions are about to run without work.
    Idle,
    Ran {
        kind: &'a str,
        run: &'a rollout::Run,
    },
}

/// What a rollout needs beside its environment.
pub struct Setup<'a> {
    /// The run ID, the directory and the number of parallel runs. It selects the saved results too.
    pub exploration: &'a Request,
    pub request: &'a rollout::Request,
    /// Whether the old version has a manifest of its own.
    pub has_old_manifest: bool,
    /// See [`Recording::unbuilt`].
    pub unbuilt: Vec<String>,
    /// The directory and the journal of a rollout to continue.
    pub resumed: Option<(&'a Path, Journal)>,
}

/// The results of a rollout.
pub struct Rollout {
    pub journal: Journal,
    pub jobs: Vec<Judged>,
    pub timings: Timings,
}

/// What one version does without work.
#[derive(Clone)]
struct Idle {
    routine: Arc<Routine>,
    /// The servers that can wait for their first connection.
    silent: BTreeSet<RoleName>,
    has_recurring_job: bool,
}

/// Returns the kinds of message that `request` selects, in all shards.
pub fn selected_kinds(manifest: &Manifest, request: &rollout::Request) -> Vec<String> {
    let kinds = manifest.messages.kinds.iter();
    // A kind that crashes its process has no reference.
    let names = kinds
        .filter(|(_, kind)| kind.kills.is_none())
        .map(|(name, _)| name);
    let is_selected = |kind: &&String| {
        let mut names = request.job_names.iter();
        request.job_names.is_empty()
            || names.any(|name| name == *kind || job_of(manifest, Some(kind)) == Some(name))
    };
    names.filter(is_selected).cloned().collect()
}

/// Makes the runs that the journal lacks, and judges it.
///
/// # Errors
/// See [`RolloutError`].
pub fn run(
    environment: &Arc<Environment>,
    mut setup: Setup<'_>,
    interrupt: &Interrupt,
    on_progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Rollout, RolloutError> {
    let manifest = environment.manifest();
    let manifests = Version::BOTH.map(|version| manifest.of(version));
    let directory = &setup.exploration.directory;
    let mut earlier = Vec::new();
    if let Some((from, mut journal)) = setup.resumed.take() {
        journal.retain_finished(manifests);
        copy_histories(&mut journal, from, directory).map_err(ExploreError::from)?;
        earlier = journal.into_batches();
        earlier.retain(|batch| !batch.subjects.is_empty());
    }
    let finished = earlier.iter().flat_map(|batch| &batch.subjects);
    let finished: BTreeSet<_> = finished.map(|subject| subject.kind.clone()).collect();
    if !finished.is_empty() {
        on_progress(Progress::Resumed(finished.len()));
    }
    let mut newest = Recording {
        manifests: manifests.map(|manifest| manifest.saved().clone()),
        request: setup.request.clone(),
        idle: None,
        migrates: false,
        subjects: subjects(environment, &setup, &finished, interrupt)?,
        unbuilt: setup.unbuilt,
    };
    let request = Request {
        // The idle runs then show what a graceful stop writes.
        fault_kinds: vec![FaultKind::Terminate],
        ..setup.exploration.clone()
    };
    let (context, _) = new_context(environment, &request);
    let mut idle = None;
    if newest.subjects.iter().any(|subject| !subject.is_unchanged) {
        on_progress(Progress::Idle);
        newest.migrates = changes_anything(&context, interrupt)?;
        let [old, new] = observe_idle(&context, interrupt)?;
        idle = Some([old.1, new.1]);
        newest.idle = Some([old.0, new.0]);
    }
    let mut journal = Journal { earlier, newest };
    let mut file = create(&journal, directory).map_err(ExploreError::from)?;
    let ran = idle.map_or(Ok(()), |idle| {
        run_missing(
            &context,
            &idle,
            &mut journal,
            &mut file,
            interrupt,
            on_progress,
        )
    });
    let masked = file.0.mask_again();
    ran?;
    masked.map_err(ExploreError::from)?;
    Ok(Rollout {
        jobs: journal.judge(manifests)?,
        journal,
        timings: context.timings,
    })
}

/// Makes the runs that the verdict asks for, and appends each when it ends.
///
/// The earlier subjects go first, because a run that is cut short keeps only the finished ones.
fn run_missing(
    context: &Context,
    idle: &[Idle; 2],
    journal: &mut Journal,
    (file, writer): &mut (JournalFile, Writer),
    interrupt: &Interrupt,
    on_progress: &mut dyn FnMut(Progress<'_>),
) -> Result<(), RolloutError> {
    let manifests = Version::BOTH.map(|version| context.environment.manifest().of(version));
    // The directories of the earlier batches are in the same run.
    let earlier = journal.observations_mut().filter_map(|one| {
        let name = one.history.as_ref()?.parent()?.file_name()?.to_str()?;
        name.split('-').next()?.parse::<usize>().ok()
    });
    let first_number = earlier.max().unwrap_or_default() + 1;
    let recording = &mut journal.newest;
    // Each run with the index of its subject. Its own index is its ID.
    let mut asked = Vec::new();
    let mut unfinished = vec![0; recording.subjects.len()];
    let waiting = RefCell::new(BTreeMap::new());
    let ask = |index: usize, recording: &Recording, asked: &mut Vec<_>| {
        let subject: &Subject = &recording.subjects[index];
        let missing = judge(manifests, recording, subject)?.missing;
        for run in &missing {
            let job = steps::Job {
                context: context.clone(),
                idle: idle.clone(),
                number: first_number + asked.len(),
                kind: subject.kind.clone(),
                run: run.clone(),
                migrates: recording.migrates,
                overlap: recording.request.overlap,
            };
            waiting.borrow_mut().insert((index, asked.len()), job);
            asked.push((index, run.clone()));
        }
        Ok::<_, RolloutError>(missing.len())
    };
    for (index, count) in unfinished.iter_mut().enumerate() {
        *count = ask(index, recording, &mut asked)?;
    }
    let jobs = std::iter::from_fn(|| {
        let ((_, id), job) = waiting.borrow_mut().pop_first()?;
        Some((id, move |slot: &Slot| slot.block_on(job.run())))
    });
    let scheduler = Scheduler::new(context.request.jobs, 0);
    for (id, result) in scheduler.run(jobs, || interrupt.is_raised()) {
        let observation = result.flatten().map_err(thread_error)?;
        // A full disk may have caused this result.
        let disks = context.environment.check_disks();
        disks.map_err(|error| ExploreError::Rehearsal(error.into()))?;
        let (index, run) = asked[id].clone();
        let ran = (run, observation);
        file.mask_again_if_due().map_err(ExploreError::from)?;
        let appended = file.append(writer.add_run(index, &ran));
        appended.map_err(ExploreError::from)?;
        let subject = &mut recording.subjects[index];
        on_progress(Progress::Ran {
            kind: &subject.kind,
            run: &ran.0,
        });
        subject.runs.push(ran);
        unfinished[index] -= 1;
        if unfinished[index] == 0 {
            unfinished[index] = ask(index, recording, &mut asked)?;
        }
    }
    Ok(())
}

fn create(journal: &Journal, directory: &Path) -> Result<(JournalFile, Writer), FileError> {
    let (header, records, writer) = journal.write();
    let file = JournalFile::create(directory.join(FILE), header, records)?;
    Ok((file, writer))
}

fn copy_histories(journal: &mut Journal, from: &Path, to: &Path) -> Result<(), FileError> {
    for observation in journal.observations_mut() {
        observation.history = copy_files(observation.history.as_deref(), from, to)?;
    }
    Ok(())
}

/// Reads the journal in the file at `path`.
///
/// # Errors
/// If the file cannot be read, or is not the journal of a rollout.
pub fn read_journal(path: &Path) -> Result<Journal, FileError> {
    journal_file::read(path, Journal::parse)
}

/// Combines the journals and the histories of these `runs` in the new run `directory`. Returns `None` if there
/// are none.
///
/// # Errors
/// If a file cannot be copied or written.
pub fn merge(
    mut runs: Vec<(&Path, Journal)>,
    directory: &Path,
) -> Result<Option<Journal>, FileError> {
    for (from, journal) in &mut runs {
        copy_histories(journal, from, directory)?;
    }
    let merged = Journal::merge(runs.into_iter().map(|(_, journal)| journal));
    if let Some(journal) = &merged {
        create(journal, directory)?;
    }
    Ok(merged)
}

fn thread_error(error: std::io::Error) -> ExploreError {
    RehearsalError::Thread(error).into()
}

/// Returns the kinds of message of this shard that are not `finished`, without any mixed run.
fn subjects(
    environment: &Arc<Environment>,
    setup: &Setup<'_>,
    finished: &BTreeSet<String>,
    interrupt: &Interrupt,
) -> Result<Vec<Subject>, ExploreError> {
    let manifest = environment.manifest();
    if !manifest.messages.can_be_submitted() {
        return Err(RehearsalError::NoSubmit.into());
    }
    let selected = selected_kinds(manifest, setup.request);
    if selected.is_empty() {
        let names = setup.request.job_names.join("`, `");
        return Err(JudgeError::unknown_job(names, manifest.messages.kinds.keys()).into());
    }
    let shard = setup.request.shard;
    let own = selected.into_iter().enumerate();
    let own =
        own.filter(|(index, _)| shard.is_none_or(|shard| index % shard.of + 1 == shard.number));
    let own = own.map(|(_, kind)| kind);
    let own: Vec<String> = own.filter(|kind| !finished.contains(kind)).collect();
    let unchanged = find_unchanged(environment, setup.exploration, &own, interrupt)?;
    let subjects = own.into_iter().map(|kind| {
        let submit = manifest.messages.submit_of(Some(&kind));
        let is_declared = |version: &Version| {
            (*version == Version::New || setup.has_old_manifest)
                && manifest.of(*version).messages.kinds.contains_key(&kind)
        };
        Subject {
            form: match submit.sample() {
                None => Form::Action,
                Some(_) if !submit.is_direct() => Form::Request,
                Some(sample) if sample.head.enqueued_by == Some(Producer::Test) => {
                    Form::TestMessage
                }
                Some(_) => Form::Message,
            },
            job: job_of(manifest, Some(&kind)).cloned(),
            declared: Version::BOTH.into_iter().filter(is_declared).collect(),
            is_combined: workers(manifest).any(|role| submit.role() == Some(role)),
            is_unchanged: unchanged.contains(&kind),
            runs: Vec::new(),
            kind,
        }
    });
    Ok(subjects.collect())
}

/// Returns the `selected` kinds that run the same code in both versions. Without saved results, that is not known
/// of any.
fn find_unchanged(
    environment: &Arc<Environment>,
    request: &Request,
    selected: &[String],
    interrupt: &Interrupt,
) -> Result<BTreeSet<String>, ExploreError> {
    let manifest = environment.manifest().of(Version::New);
    // The saved results show a new migration only through the files that `prepare` has read.
    let has_unseen_migration = manifest.prepare.is_empty() && !manifest.migration().is_empty();
    if environment.ignores_cache() || has_unseen_migration {
        return Ok(BTreeSet::new());
    }
    let name = |kind: Kind| kind.or_else(|| manifest.messages.kinds.keys().next().cloned());
    let is_selected = |kind: &Kind| name(kind.clone()).is_some_and(|name| selected.contains(&name));
    let kinds = kinds(manifest).into_iter().filter(is_selected).collect();
    let unchanged = recheck::find_unchanged(environment, request, kinds, interrupt)?;
    Ok(unchanged.into_iter().filter_map(name).collect())
}

/// Runs the migration by itself, and returns whether it has changed any state.
fn changes_anything(context: &Context, interrupt: &Interrupt) -> Result<bool, RolloutError> {
    if context.manifest().migration().is_empty() {
        return Ok(false);
    }
    let context = context.clone();
    let migrate = async move || {
        let load = Load::default();
        let plan = steps::plan_without_processes(&context, &load, Variant::FIRST);
        let deployment = context
            .start(Part::Controls, "migration", "the migration", &plan, &load)
            .await?;
        let rehearsal = deployment.rehearsal();
        let compare = async {
            let before = rehearsal.state().await?;
            rehearsal.migrate().await?;
            let after = rehearsal.state().await?;
            Ok(data(before) != data(after))
        };
        let result: Result<bool, RehearsalError> = compare.await;
        let ended = deployment.end(Conclusion::Passed, Vec::new()).await;
        result.map_err(|error| error.after(&ended.refusals))
    };
    let job = move |slot: &Slot| slot.block_on(migrate());
    let result = run_jobs(vec![job], interrupt)?
        .remove(0)
        .map_err(thread_error)?;
    result.map_err(|error| match error {
        RehearsalError::Migration { .. } => RolloutError::Migration(error),
        error => ExploreError::from(error).into(),
    })
}

/// Leaves out the files that are not databases. A framework writes its log even if it has nothing to migrate.
fn data(mut stores: Vec<Store>) -> Vec<Store> {
    stores.retain(|store| {
        store.kind != StoreKind::Files && !(store.records.is_empty() && store.removed.is_empty())
    });
    stores
}

/// Runs each version without work, and checks that the old one has its own code.
fn observe_idle(
    context: &Context,
    interrupt: &Interrupt,
) -> Result<[(FirstControls, Idle); 2], RolloutError> {
    let logs = FileLogs::default();
    let jobs = Version::BOTH.map(|version| {
        let request = Request {
            directory: context.request.directory.join(version.to_string()),
            ..(*context.request).clone()
        };
        let timings = context.timings.clone();
        let (mut context, routine) = new_context(&context.environment, &request);
        context.timings = timings;
        context.version = version;
        context.file_logs = (version == Version::Old).then(|| logs.clone());
        move |slot: &Slot| {
            let controls = slot.block_on(run_controls(&context, &routine, &[]));
            let controls = controls.map_err(thread_error).flatten();
            let recorded = controls
                .map(|controls| controls.recorded)
                .map_err(|error| {
                    let source =
                        Box::new(error.after_refused_writes(&context.environment.file_access()));
                    RolloutError::Idle { version, source }
                })?;
            let idle = Idle {
                routine: Arc::clone(&recorded.routine),
                silent: context.on_demand.roles().clone(),
                has_recurring_job: recorded.has_recurring_job,
            };
            Ok((recorded, idle))
        }
    });
    let mut results: Vec<Result<_, RolloutError>> = run_jobs(jobs.into(), interrupt)?;
    // New code on the old schema may be the reason why the old processes have failed.
    if let Some(notes) = logs.startup().notes() {
        let has_started = results[0].is_ok();
        separation::check(context.manifest(), notes.keys(), has_started)?;
    }
    Ok([results.remove(0)?, results.remove(0)?])
}
