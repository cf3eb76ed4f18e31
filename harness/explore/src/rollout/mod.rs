//! Runs a rollout: the systems without work, and then the runs that the verdict asks for.
//!
//! The environment's manifest must [have an old version](rehearsal_manifest::Manifest::with_old_version).

mod separation;
mod steps;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rehearsal_checker::history::Conclusion;
use rehearsal_core::ids::RoleName;
use rehearsal_core::state::{Store, StoreKind};
use rehearsal_engine::rehearsal::{Environment, RehearsalError};
use rehearsal_manifest::sample::Producer;
use rehearsal_manifest::{Manifest, Version};
use rehearsal_run::accepted::FileError;
use rehearsal_run::{Exit, Interrupt, Scheduler, Slot};
use rehearsal_verdict::model::health::workers;
use rehearsal_verdict::model::kinds::{job_of, kinds};
use rehearsal_verdict::model::point::Load;
use rehearsal_verdict::model::reuse::Kind;
use rehearsal_verdict::model::routine::Routine;
use rehearsal_verdict::recording::control::{FirstControls, Variant};
use rehearsal_verdict::rollout::{self, FILE, Form, Judged, Recording, Subject, judge};
use rehearsal_verdict::{FaultKind, JudgeError, Request};

use crate::error::ExploreError;
use crate::journal_file::{self, JournalFile};
use crate::observe::control::run_controls;
use crate::observe::recorder::{new_context, run_jobs};
use crate::recheck;
use crate::system::deployment::Context;
use crate::system::file_logs::FileLogs;
use crate::system::timings::Part;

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

/// Makes all runs, and saves the recording. Returns it with the results of its subjects.
///
/// # Errors
/// See [`RolloutError`].
pub fn run(
    environment: &Arc<Environment>,
    setup: Setup<'_>,
    interrupt: &Interrupt,
    on_progress: &mut dyn FnMut(Progress<'_>),
) -> Result<(Recording, Vec<Judged>), RolloutError> {
    let manifest = environment.manifest();
    let manifests = Version::BOTH.map(|version| manifest.of(version));
    let mut recording = Recording {
        manifests: manifests.map(|manifest| manifest.saved().clone()),
        request: setup.request.clone(),
        idle: None,
        migrates: false,
        subjects: subjects(environment, &setup, interrupt)?,
        unbuilt: setup.unbuilt,
    };
    let request = Request {
        // The idle runs then show what a graceful stop writes.
        fault_kinds: vec![FaultKind::Terminate],
        ..setup.exploration.clone()
    };
    let (context, _) = new_context(environment, &request);
    let mut idle = None;
    if recording
        .subjects
        .iter()
        .any(|subject| !subject.is_unchanged)
    {
        on_progress(Progress::Idle);
        recording.migrates = changes_anything(&context, interrupt)?;
        let [old, new] = observe_idle(&context, interrupt)?;
        idle = Some([old.1, new.1]);
        recording.idle = Some([old.0, new.0]);
    }
    let mut count = 0;
    let judged = loop {
        let subjects = recording.subjects.iter();
        let judged = subjects.map(|subject| judge(manifests, &recording, subject));
        let judged = judged.collect::<Result<Vec<_>, _>>()?;
        let missing = judged.iter().enumerate();
        let missing = missing
            .flat_map(|(index, job)| job.missing.iter().map(move |run| (index, run.clone())));
        let missing: Vec<_> = missing.collect();
        let Some(idle) = idle
            .as_ref()
            .filter(|_| !missing.is_empty() && !interrupt.is_raised())
        else {
            break judged;
        };
        let jobs = missing.iter().map(|(index, run)| {
            count += 1;
            let job = steps::Job {
                context: context.clone(),
                idle: idle.clone(),
                number: count,
                kind: recording.subjects[*index].kind.clone(),
                run: run.clone(),
                migrates: recording.migrates,
                overlap: recording.request.overlap,
            };
            move |slot: &Slot| slot.block_on(job.run())
        });
        let jobs: Vec<_> = jobs.enumerate().collect();
        for (position, result) in
            Scheduler::new(request.jobs, 0).run(jobs, || interrupt.is_raised())
        {
            let observation = result.flatten().map_err(thread_error)?;
            let (index, run) = &missing[position];
            let subject = &mut recording.subjects[*index];
            on_progress(Progress::Ran {
                kind: &subject.kind,
                run,
            });
            subject.runs.push((run.clone(), observation));
        }
    };
    let saved = JournalFile::create(
        request.directory.join(FILE),
        recording.to_json(),
        String::new(),
    );
    saved.map_err(ExploreError::from)?;
    Ok((recording, judged))
}

/// Reads the recording in the file at `path`.
///
/// # Errors
/// If the file cannot be read, or is not the recording of a rollout.
pub fn read_recording(path: &Path) -> Result<Recording, FileError> {
    journal_file::read(path, Recording::from_json)
}

fn thread_error(error: std::io::Error) -> ExploreError {
    RehearsalError::Thread(error).into()
}

/// Returns the kinds of message of this shard, without any mixed run.
fn subjects(
    environment: &Arc<Environment>,
    setup: &Setup<'_>,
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
    let own: Vec<String> = own.map(|(_, kind)| kind).collect();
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
        let (mut context, routine) = new_context(&context.environment, &request);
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
