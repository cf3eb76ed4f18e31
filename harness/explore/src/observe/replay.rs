//! Runs each sample once without faults, so that `rehearse harvest` can tell which are worth exploring.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use rehearsal_core::normalized::{NormalizedCall, Signature};
use rehearsal_core::redact::redactor;
use rehearsal_core::state::is_file_address;
use rehearsal_core::url::match_path;
use rehearsal_engine::rehearsal::{Environment, RecordedCall, RehearsalError};
use rehearsal_inputs::{FileNotes, FileUse};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::http::HttpConfig;
use rehearsal_manifest::sample::Sample;
use rehearsal_run::{Interrupt, Scheduler, Slot};
use rehearsal_verdict::behavior::baseline::{check_job, effects_of, libraries};
use rehearsal_verdict::model::flow::{CallKind, Flow};
use rehearsal_verdict::model::point::Load;
use rehearsal_verdict::model::reuse::Reuse;
use rehearsal_verdict::model::trace::{GeneratedNames, Span, Trace};
use rehearsal_verdict::recording::control::{FaultFree, FirstControls, Serial, Variant};
use rehearsal_verdict::{JudgeError, Request};
use serde::{Deserialize, Serialize};

use crate::error::ExploreError;
use crate::observe::control::run_controls;
use crate::observe::recorder::{new_context, run_jobs};
use crate::observe::serial::Setup;
use crate::observe::shared::{Made, SharedProcesses, Task};
use crate::packed::pack;
use crate::saved::{Results, Saved};
use crate::system::deployment::Context;
use crate::system::file_logs::FileLogs;
use crate::system::timings::Part;

/// What one sample has done on the real deployment.
#[derive(Clone, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub struct Replay {
    /// The name of the sample.
    pub name: String,
    /// Its jobs and their durable calls, or the reason why it cannot be explored. Two samples with equal
    /// effects would get much the same tests.
    pub effects: Result<BTreeSet<String>, String>,
    /// Whether it has run to its end, and has led to no job.
    pub has_no_job: bool,
    /// The directories in which it has changed files, as addresses.
    pub directories: BTreeSet<String>,
    /// Its requests that no route of a stub answers.
    #[serde(skip)]
    pub requests: Vec<RecordedCall>,
    /// The addresses at which a process has looked for a file with the name of one of the sample's, and whether
    /// one is there.
    #[serde(skip)]
    pub sought_files: BTreeMap<PathBuf, bool>,
    /// Whether it has used an address or a route that the manifest may lack.
    pub may_need_stub: bool,
    /// Whether another replay would give the same result, as long as nothing changes.
    is_certain: bool,
    /// Whether this is the result of an earlier harvest.
    #[serde(skip)]
    pub is_reused: bool,
}

/// The results that a later harvest can reuse.
#[derive(Default, Serialize, Deserialize)]
struct Replays {
    registered_jobs: BTreeSet<String>,
    replays: Vec<Replay>,
}

impl Replays {
    fn parse(mut texts: Vec<String>) -> std::io::Result<Self> {
        Ok(serde_json::from_str(&texts.pop().unwrap_or_default())?)
    }
}

/// Replays the samples with these `names` in parallel, and passes each result to `on_replay`. Returns
/// all job types of the application, or none if they are unknown.
///
/// A sample keeps its saved result if nothing that it depends on has changed. A cache that cannot be used
/// only costs time here, and `explore` reports why.
///
/// # Errors
/// If the system does not start, or the run is interrupted.
pub fn replay(
    environment: &Arc<Environment>,
    request: &Request,
    names: &[String],
    interrupt: &Interrupt,
    on_replay: &mut dyn FnMut(Replay),
) -> Result<BTreeSet<String>, ExploreError> {
    let mut saved = Saved::open(environment, "harvest", request).ok().flatten();
    let kinds = names.iter().cloned().map(Some).collect();
    let earlier = saved
        .as_mut()
        .and_then(|saved| saved.load(&kinds, Replays::parse).ok()?);
    let (mut all, reused) =
        earlier.map_or_default(|earlier| (earlier.results, earlier.reuse.kinds));
    let is_reused = |name: &String| reused.contains(&Some(name.clone()));
    all.replays.retain(|replay| is_reused(&replay.name));
    for replay in &all.replays {
        on_replay(Replay {
            is_reused: true,
            ..replay.clone()
        });
    }
    let names: Vec<String> = names
        .iter()
        .filter(|name| !is_reused(name))
        .cloned()
        .collect();
    if reused.is_empty() || !names.is_empty() {
        let logs = saved.as_ref().map(|saved| saved.logs.clone());
        let mut on_replay = |replay: Replay| {
            all.replays.push(replay.clone());
            on_replay(replay);
        };
        let jobs = replay_live(
            environment,
            request,
            logs,
            &names,
            interrupt,
            &mut on_replay,
        )?;
        all.registered_jobs = jobs;
    }
    if let Some(saved) = saved {
        let uncertain = all.replays.iter().filter(|replay| !replay.is_certain);
        let json = serde_json::to_string(&all).expect("a replay is always serializable");
        let _ = saved.save(&Results {
            parts: vec![&pack(&redactor().json(&json))],
            reuse: &Reuse {
                kinds: reused,
                ..Reuse::default()
            },
            incomplete: Some(uncertain.map(|replay| Some(replay.name.clone())).collect()),
            histories: Vec::new(),
        });
    }
    Ok(all.registered_jobs)
}

fn replay_live(
    environment: &Arc<Environment>,
    request: &Request,
    file_logs: Option<FileLogs>,
    names: &[String],
    interrupt: &Interrupt,
    on_replay: &mut dyn FnMut(Replay),
) -> Result<BTreeSet<String>, ExploreError> {
    let (mut context, routine) = new_context(environment, request);
    context.file_logs = file_logs;
    let idle_context = context.clone();
    let observe_idle = move |slot: &Slot| slot.block_on(run_controls(&idle_context, &routine, &[]));
    let controls = run_jobs(vec![observe_idle], interrupt)?
        .remove(0)
        .map_err(RehearsalError::Thread)?
        .map_err(|error| error.after_refused_writes(&environment.file_access()))?;
    let controls = Arc::new(controls.recorded);
    context.has_recurring_job = controls.has_recurring_job;
    let may_share = names.len() > request.jobs.get() && context.shares_processes();
    let shared = Arc::new(may_share.then(SharedProcesses::default));
    let jobs = names.iter().cloned().map(|name| {
        let context = context.clone();
        let controls = Arc::clone(&controls);
        let shared = Arc::clone(&shared);
        move |slot: &Slot| replay_one(&context, name, &controls, Option::as_ref(&shared), slot)
    });
    for (_, result) in
        Scheduler::new(request.jobs, 0).run(jobs.enumerate(), || interrupt.is_raised())
    {
        on_replay(result.map_err(RehearsalError::Thread)?);
    }
    if interrupt.is_raised() {
        Err(ExploreError::Interrupted)
    } else {
        Ok(controls.registered_jobs.clone())
    }
}

fn replay_one(
    context: &Context,
    name: String,
    controls: &FirstControls,
    shared: Option<&SharedProcesses>,
    slot: &Slot,
) -> Replay {
    let load = Load {
        kind: Some(name),
        messages: 1,
        ..Load::default()
    };
    let run = Serial::new(&load, Variant::FIRST, context.manifest().limits.observe);
    let mut setup = Setup::of(&run);
    setup.is_recorded = true;
    let task = Task {
        context,
        part: Part::Controls,
        setup,
        run: &run,
        inspect: |deployment, _, log| {
            let rehearsal = deployment.rehearsal();
            let paths = log.notes().unwrap_or_default().into_keys();
            let probes =
                paths.filter_map(|path| Some((path.clone(), rehearsal.probe_file(&path)?)));
            (rehearsal.recording().0, probes.collect())
        },
    };
    let describe = |made| describe(context, &load, controls, made);
    // The memory of a process may keep a sample from working, but cannot make it work.
    let on_shared = shared.map(|shared| describe(shared.run(&task, slot)));
    let on_shared = on_shared.filter(|replay| replay.effects.is_ok());
    on_shared.unwrap_or_else(|| describe(task.run_alone(slot)))
}

fn describe(
    context: &Context,
    load: &Load,
    controls: &FirstControls,
    made: Made<(Vec<RecordedCall>, Probes)>,
) -> Replay {
    let manifest = context.manifest();
    if let Some(logs) = &context.file_logs {
        // Two samples often run the same functions, so the earlier notes count too.
        logs.of(load).extend(made.log.notes());
    }
    let (mut requests, probes) = made.inspected.unwrap_or_default();
    let notes = made.new_notes.unwrap_or_default();
    let sought_files = find_sought_files(manifest, load, &notes, &probes).unwrap_or_default();
    let rehearsed = made.run.map_err(ExploreError::into_recorded);
    let rehearsed = rehearsed.and_then(|run| {
        let runs = [run];
        check_job(manifest, load, &runs, &controls.idle_exceptions)?;
        Ok(runs)
    });
    // A job may ignore the error for a missing route, and do more once the route exists.
    requests.retain(|recorded| lacks_route(manifest, &recorded.normalized));
    let changed = rehearsed
        .iter()
        .flat_map(|runs| effects_of(manifest, controls, &runs[0]));
    let changed: BTreeSet<String> = changed.collect();
    let files = changed.iter().filter(|address| is_file_address(address));
    let may_need_stub =
        rehearsed.as_ref().is_err_and(JudgeError::is_harness_error) || !requests.is_empty();
    let flow = rehearsed
        .as_ref()
        .ok()
        .map(|runs| flow_of(context, &runs[0]));
    let first = rehearsed.as_ref().ok().map(|runs| &runs[0]);
    let has_job = |flow: &Flow| first.is_some_and(|run| has_job(manifest, flow, run));
    let effects = match (&rehearsed, &flow) {
        (Err(error), _) => Err(error.describe_for_sample()),
        (Ok(runs), Some(flow)) if has_job(flow) => effects(flow, &runs[0], &changed),
        _ => Err(
            "it leads to no job; the deployment may need the tests' secret key or settings"
                .to_owned(),
        ),
    };
    Replay {
        name: load.kind.clone().unwrap_or_default(),
        has_no_job: flow.is_some_and(|flow| !has_job(&flow)),
        is_certain: !may_need_stub && rehearsed.as_ref().err().is_none_or(JudgeError::is_certain),
        is_reused: false,
        directories: files
            .filter_map(|address| Some(address.rsplit_once('/')?.0.to_owned()))
            .collect(),
        may_need_stub,
        effects,
        requests,
        sought_files,
    }
}

/// For each path that a process has used: its address, and whether a file is there after the run.
type Probes = BTreeMap<PathBuf, (PathBuf, bool)>;

/// See [`Replay::sought_files`].
fn find_sought_files(
    manifest: &Manifest,
    load: &Load,
    notes: &FileNotes,
    probes: &Probes,
) -> Option<BTreeMap<PathBuf, bool>> {
    let submit = manifest.messages.submit_of(load.kind.as_deref());
    let files = Sample::read(&submit.sample()?.path).ok()?.files;
    let names: BTreeSet<_> = files.keys().map(|address| address.file_name()).collect();
    let sought = notes
        .iter()
        .filter(|(path, _)| names.contains(&path.file_name()));
    let addresses = sought.filter_map(|(path, note)| {
        let (address, exists) = probes.get(path)?;
        // A process has made such a file itself.
        let was_there = !matches!(note.usage, FileUse::Checked | FileUse::Read);
        Some((address.clone(), *exists || was_there))
    });
    Some(addresses.collect())
}

/// Returns whether a sample leads to a job. Work after the reply is one too, as in a thread or a goroutine.
fn has_job(manifest: &Manifest, flow: &Flow, run: &FaultFree) -> bool {
    let mut kinds = flow.calls.iter().map(|call| call.kind);
    let mut durable = run.calls.iter().filter(|answered| answered.is_durable);
    if kinds.any(|kind| kind.is_delivery() || kind == CallKind::Enqueue) {
        true
    } else if manifest.queues().next().is_none() {
        // Without a queue, a request can be the job itself, or the edit with which a job races.
        durable.next().is_some()
    } else {
        durable.any(|answered| {
            run.accepted
                .is_some_and(|reply| answered.call.began > reply)
        })
    }
}

fn lacks_route(manifest: &Manifest, call: &NormalizedCall) -> bool {
    let (Some(service), Signature::Request { method, path }) =
        (manifest.dependencies.get(&call.dependency), &call.signature)
    else {
        return false;
    };
    let mut routes = service.routes().iter();
    service.config.get::<HttpConfig>().is_some()
        && !routes.any(|route| {
            ["*", method].contains(&route.method.as_str())
                && match_path(&route.path, path).is_some()
        })
}

fn flow_of(context: &Context, run: &FaultFree) -> Flow {
    let manifest = context.manifest();
    let trace = Trace::new(
        &run.calls,
        &context.routine(),
        &GeneratedNames::default(),
        Span::ONE_MESSAGE,
    );
    Flow::new(manifest, None, &trace, &run.calls, &libraries(manifest))
}

/// Returns the durable calls of a sample as `PROCESS CALL`, the names of the jobs that make one, and `files`
/// if any of the `changed` addresses is in one. Fails with the reason if the sample has no effect.
fn effects(
    flow: &Flow,
    run: &FaultFree,
    changed: &BTreeSet<String>,
) -> Result<BTreeSet<String>, String> {
    // A delayed job has not had its effect yet.
    if !run.leaves_delayed && changed.is_empty() {
        return Err(JudgeError::NoEffect(String::new()).describe_for_sample());
    }
    let mut effects = BTreeSet::new();
    // The job that each process is running.
    let mut jobs = BTreeMap::new();
    for call in &flow.calls {
        let is_durable = match call.kind {
            CallKind::Read => false,
            CallKind::Receive | CallKind::Take => {
                jobs.insert(&call.process, call.job.clone());
                false
            }
            // A commit can hold the job's writes too.
            CallKind::Acknowledge => flow.databases.contains(&call.call.dependency),
            CallKind::Enqueue => true,
            _ => !flow.uses_library(&call.call),
        };
        if is_durable {
            effects.insert(format!("{} {}", call.process, call.call.generalized()));
            effects.extend(jobs.get(&call.process).cloned().flatten());
        }
    }
    // No call shows which job has written a file.
    if changed.iter().any(|address| is_file_address(address)) {
        effects.insert("files".to_owned());
        effects.extend(flow.jobs().cloned());
    }
    Ok(effects)
}
