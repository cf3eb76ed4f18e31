//! `rehearse harvest`: collects samples, replays them, and keeps those that are worth exploring.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt::Display;
use std::num::NonZeroUsize;
use std::sync::Arc;

use clap::Args;
use rehearsal_core::redact::printable;
use rehearsal_core::state::describe_file_store;
use rehearsal_core::text::{plural, short_list};
use rehearsal_engine::rehearsal::RehearsalInfo;
use rehearsal_explore::Replay;
use rehearsal_gherkin::{RunInfo, RunOptions, new_run_id};
use rehearsal_harvest::{
    Candidate, HarvestError, Recorded, RecordingOptions, Store, describe_partial_failures,
    record_requests, run_tests, select, summarize,
};
use rehearsal_init::record::Recording;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::sample::Producer;
use rehearsal_manifest::sample::{action_of, is_sample};
use rehearsal_run::scheduler::block_on;
use rehearsal_run::{Exit, Interrupt};
use rehearsal_verdict::Request;

use super::explore::to_command_error;
use super::options::SystemArguments;
use super::{Application, CommandError, Console, VerboseArgument, with_environment};

/// A job stops at its first unknown address or route, so each missing stub takes one round of
/// replays. The limit stops a job that calls a new address or route every time.
const MAX_ROUNDS: u32 = 8;

#[derive(Clone, Debug, Args)]
pub(super) struct HarvestArguments {
    /// Take at most N messages and N requests for each job type
    #[arg(long, value_name = "N", default_value = "4", value_parser = super::number::parse_positive)]
    per_job: NonZeroUsize,
    /// Collect and replay only the samples of this job type (can be repeated)
    #[arg(long = "job", value_name = "NAME")]
    job_names: Vec<String>,
    /// Number of samples to replay in parallel [default: based on the number of cores]
    #[arg(long, short, value_name = "N", value_parser = super::number::parse_positive)]
    jobs: Option<NonZeroUsize>,
    /// Port on which to record requests [default: a free one]
    #[arg(long, value_name = "PORT", conflicts_with = "command")]
    port: Option<u16>,
    /// Collect nothing, and replay the saved samples again
    #[arg(long, conflicts_with_all = ["command", "port"])]
    replay: bool,
    /// Command that runs your tests, after `--`
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
    #[command(flatten)]
    system: SystemArguments,
}

impl From<HarvestError> for CommandError {
    fn from(error: HarvestError) -> Self {
        Self {
            exit: error.exit(),
            report: miette::miette!("{error}"),
        }
    }
}

fn failed(error: impl Display) -> CommandError {
    CommandError::harness_error(miette::miette!("{error}"))
}

fn interrupted() -> CommandError {
    CommandError::interrupted(
        "interrupted; `rehearse harvest --replay` continues with the samples so far",
    )
}

pub(super) fn harvest(
    application: &Application,
    arguments: &HarvestArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let manifest =
        Manifest::load(&arguments.system.manifest.path()).map_err(CommandError::invalid)?;
    let store = Store::open(&manifest.root, arguments.per_job.get())?;
    let mut store = store.only_for(&arguments.job_names);
    // A run without faults makes no random choice, so any seed will do.
    let run = Arc::new(arguments.system.new_run(&manifest.name, 1));
    let _directory = super::output::create_run_directory(&run)?;
    if !arguments.command.is_empty() {
        from_tests(
            application,
            &manifest,
            &arguments.command,
            &mut store,
            console,
        )?;
    } else if !arguments.replay {
        from_requests(
            application,
            &manifest,
            &run,
            arguments.port.unwrap_or(0),
            &mut store,
            console,
        )?;
    }
    // The samples of an earlier harvest must not hide that this one has failed.
    if !arguments.replay && store.added() == 0 {
        let job = match arguments.job_names.as_slice() {
            [] => "a job".to_owned(),
            names => format!("`{}`", names.join("` or `")),
        };
        console.print(&format!("found no sample, because no passing test or request reached {job} (see docs/guides/harvest.md)\n"));
        return Ok(Exit::Inconclusive);
    }
    store.arrange(|_| true)?;
    let jobs = arguments.jobs.unwrap_or_else(RunOptions::default_jobs);
    let (candidates, mut registered) =
        replay_all(application, &manifest, &run, jobs, &mut store, console)?;
    let chosen = &arguments.job_names;
    registered.retain(|job| chosen.is_empty() || chosen.contains(job));
    let total = plural(candidates.len(), "sample");
    for line in describe_partial_failures(&candidates) {
        console.print(&format!("{line}\n"));
    }
    let kept = select(candidates);
    store.arrange(|name| kept.iter().any(|candidate| candidate.name == name))?;
    for line in summarize(&kept, &registered) {
        console.print(&format!("{line}\n"));
    }
    let working = kept
        .iter()
        .filter(|candidate| candidate.effects.is_ok())
        .count();
    console.print(&format!(
        "logs: {}\nkept {working} of {total} in {}\n",
        run.directory.display(),
        store.directory().display()
    ));
    if working == 0 {
        return Ok(Exit::Inconclusive);
    }
    console.print("test them with `rehearse explore`\n");
    Ok(Exit::Passed)
}

fn from_tests(
    application: &Application,
    manifest: &Manifest,
    command: &[OsString],
    store: &mut Store,
    console: &mut Console,
) -> Result<(), CommandError> {
    let guard = application.begin_run().map_err(failed)?;
    let tests = run_tests(
        manifest,
        command,
        store,
        guard.registry(),
        &console.interrupt,
    );
    let tests = block_on(tests).map_err(failed)?;
    guard.registry().disks().check().map_err(failed)?;
    let tests = tests?;
    if console.interrupt.is_raised() {
        return Err(interrupted());
    }
    if !tests.status.success() {
        console.print(&format!(
            "? the tests ended with {}; only those that passed give samples\n",
            tests.status
        ));
    }
    for problem in tests.problems {
        console.print(&format!("? {problem}\n"));
    }
    Ok(())
}

fn from_requests(
    application: &Application,
    manifest: &Manifest,
    run: &Arc<RunInfo>,
    port: u16,
    store: &mut Store,
    console: &mut Console,
) -> Result<(), CommandError> {
    let suite = Arc::new(application.suite_from_manifest(manifest.clone()));
    let interrupt = console.interrupt.clone();
    let info = RehearsalInfo {
        run: run.id.to_string(),
        scenario: "recording".to_owned(),
        location: "recording".to_owned(),
        seed: run.seed,
        real_time: true,
    };
    with_environment(&suite, run, console, |environment, console| {
        let mut print = |step: Recorded<'_>| {
            console.print(&match step {
                Recorded::Listening(role, address) => format!(
                    "`{role}` is at http://{address}; use it, and press Ctrl-C when you are done\n"
                ),
                Recorded::Saved(name) => format!("saved {name}\n"),
            });
        };
        let recording = record_requests(
            environment,
            RecordingOptions {
                info: &info,
                directory: run.directory.join("recording"),
                port,
            },
            store,
            &interrupt,
            &mut print,
        );
        Ok(block_on(recording).map_err(failed)??)
    })?
    .ok_or_else(interrupted)?;
    // That Ctrl-C has only ended the recording. The next one interrupts the replay.
    console.interrupt = Interrupt::new();
    console.interrupt.listen().map_err(failed)
}

/// Replays every sample. Adds the missing stubs to the manifest's file, and replays their samples again.
/// Returns the results, and the job types of the application.
fn replay_all(
    application: &Application,
    manifest: &Manifest,
    run: &RunInfo,
    jobs: NonZeroUsize,
    store: &mut Store,
    console: &mut Console,
) -> Result<(Vec<Candidate>, BTreeSet<String>), CommandError> {
    let mut registered = BTreeSet::new();
    // The latest replay of each sample, and whether it may have lacked a stub.
    let mut replays: BTreeMap<String, (Candidate, bool)> = BTreeMap::new();
    let path = &manifest.path;
    for round in 1..=MAX_ROUNDS {
        let text = std::fs::read_to_string(path).map_err(failed)?;
        let manifest = Manifest::parse(path, &text).map_err(CommandError::invalid)?;
        let mut manifest = manifest.with_samples().map_err(CommandError::invalid)?;
        manifest.network.is_observing = true;
        let mut names: Vec<String> = manifest.messages.kinds.keys().cloned().collect();
        // Replay the samples that have not run yet, and those that may have lacked a stub.
        names.retain(|name| {
            is_sample(name)
                && store.includes(name)
                && replays
                    .get(name)
                    .is_none_or(|(_, may_need_stub)| *may_need_stub)
        });
        if names.is_empty() {
            break;
        }
        take_turns(&mut names);
        // Each round starts its own servers, so it needs its own run ID.
        let run = Arc::new(RunInfo {
            id: new_run_id(),
            directory: run.directory.join(format!("round-{round}")),
            ..run.clone()
        });
        let mut requests = Vec::new();
        let (results, known) = replay_round(application, &manifest, &run, jobs, &names, console)?;
        registered.extend(known);
        let mut has_changed_sample = false;
        for mut replay in results {
            requests.append(&mut replay.requests);
            replays.remove(&replay.name);
            if round < MAX_ROUNDS
                && let Some(directory) = store.relocate_files(&replay.name, &replay.sought_files)?
            {
                let directory = printable(&directory.display().to_string());
                console.print(&format!(
                    "trying {} again with its files in {directory}\n",
                    replay.name
                ));
                has_changed_sample = true;
                continue;
            }
            if replay.has_no_job && store.withdraw(&replay.name)? {
                continue;
            }
            if replay.effects.is_err() && round < MAX_ROUNDS && store.fall_back(&replay.name)? {
                console.print(&format!("trying {} again with a new login\n", replay.name));
                has_changed_sample = true;
                continue;
            }
            let submit = manifest.messages.submit_of(Some(&replay.name));
            let producer = submit.sample().and_then(|sample| sample.head.enqueued_by);
            let candidate = Candidate {
                name: replay.name.clone(),
                is_request: !submit.is_direct(),
                is_from_test: producer == Some(Producer::Test),
                effects: replay.effects,
            };
            replays.insert(replay.name, (candidate, replay.may_need_stub));
        }
        let mut recording = Recording::new(path, &text);
        let has_new_stubs = recording.add_stubs(&manifest, &run.directory, requests);
        for line in recording.added() {
            console.print(&format!("+ {line}\n"));
        }
        for line in recording.warnings() {
            console.print(&format!("? {line}\n"));
        }
        if has_new_stubs {
            recording.save().map_err(failed)?;
        } else if !has_changed_sample {
            break;
        }
    }
    let candidates = replays.into_values().map(|(candidate, _)| candidate);
    Ok((candidates.collect(), registered))
}

/// Puts the first sample of each job before any second one, so that an interrupted replay has tried most jobs.
fn take_turns(names: &mut Vec<String>) {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let turns = names.drain(..).map(|name| {
        let count = counts.entry(action_of(&name).to_owned()).or_default();
        *count += 1;
        (*count, name)
    });
    let turns: BTreeSet<(usize, String)> = turns.collect();
    names.extend(turns.into_iter().map(|(_, name)| name));
}

fn replay_round(
    application: &Application,
    manifest: &Manifest,
    run: &Arc<RunInfo>,
    jobs: NonZeroUsize,
    names: &[String],
    console: &mut Console,
) -> Result<(Vec<Replay>, BTreeSet<String>), CommandError> {
    console.print(&format!("replaying {}\n", plural(names.len(), "sample")));
    let suite = Arc::new(application.suite_from_manifest(manifest.clone()));
    let request = Request {
        jobs,
        ..Request::new(run.id.to_string(), run.directory.clone())
    };
    let interrupt = console.interrupt.clone();
    let mut replays = Vec::new();
    let registered = with_environment(&suite, run, console, |environment, console| {
        let mut on_replay = |replay: Replay| {
            let result = replay
                .effects
                .as_ref()
                .map_or_else(String::as_str, |_| "works");
            let reused = if replay.is_reused { " (reused)" } else { "" };
            console.print(&format!(
                "[{:>3}/{}] {}{reused}: {result}\n",
                replays.len() + 1,
                names.len(),
                replay.name
            ));
            replays.push(replay);
        };
        let replayed =
            rehearsal_explore::replay(environment, &request, names, &interrupt, &mut on_replay);
        let directories = replays.iter().flat_map(|replay| &replay.directories);
        let directories: BTreeSet<_> = directories.map(|path| describe_file_store(path)).collect();
        if !directories.is_empty() {
            let list = printable(&short_list(directories));
            console.print(&format!(
                "jobs changed their own copies of the files in {list}\n"
            ));
        }
        for warning in environment
            .file_access()
            .warnings()
            .iter()
            .filter(|_| replayed.is_ok())
        {
            console.print(&format!("? {}\n", printable(warning)));
        }
        replayed.map_err(|error| {
            if interrupt.is_raised() {
                interrupted()
            } else {
                to_command_error(&error, VerboseArgument::default().sql())
            }
        })
    })?
    .ok_or_else(interrupted)?;
    Ok((replays, registered))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_job_has_a_sample_before_any_has_two() {
        let mut names = ["a#1", "a#2", "a#request1", "b#1", "b#2"]
            .map(str::to_owned)
            .into();
        take_turns(&mut names);
        assert_eq!(names, ["a#1", "b#1", "a#2", "b#2", "a#request1"]);
    }
}
