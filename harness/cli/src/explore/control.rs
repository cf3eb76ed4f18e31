//! The control runs, which inject no faults.
//!
//! | Control | Shows |
//! |---|---|
//! | idle | The startup calls, polls and heartbeats, and the state that they write |
//! | restart | The state that a restart alone changes |
//! | fault-free, twice | The expected state, and the values that vary between runs |
//!
//! Each has one instance of every process, and gets one message at a time, so no race can affect it.
//! They run at the same time. The idle run therefore lasts as long as the others, and shows every
//! periodic call that they make. If a process has a fixed port, they run one after another.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::future::{join_all, try_join_all};
use nix::sys::signal::Signal;
use rehearsal_checker::history::Conclusion;
use rehearsal_core::ids::{Incarnation, RoleName};
use rehearsal_engine::rehearsal::{AnsweredCall, Reason, RehearsalError};
use rehearsal_manifest::{Manifest, Restart, Template};
use tokio::sync::watch;

use super::compare::State;
use super::deployment::{Context, Deployment, TICK};
use super::fault_kind::FaultKind;
use super::inject::kill_if_slow_to_exit;
use super::mark::{Findings, Mark};
use super::request::ExploreError;
use super::routine::{ProcessCalls, Routine};

/// Startup is over once no process has made a new kind of call for this long.
const STARTUP_PAUSE: Duration = Duration::from_millis(250);
/// The same, if the control runs have not all made the same calls, or there is only one.
const UNEVEN_STARTUP_PAUSE: Duration = Duration::from_secs(2);
/// The second run starts its workload later, so that timestamps in whole seconds differ too.
const STAGGER: Duration = Duration::from_secs(1);
/// The time without work that separates two messages.
const MESSAGE_PAUSE: Duration = Duration::from_millis(500);

/// The results of the control runs.
pub(super) struct Controls {
    /// States of systems that had no work.
    pub(super) idle: Vec<State>,
    /// States of a system that had no work and was restarted.
    pub(super) restarted: Vec<State>,
    /// Two fault-free runs for each number of messages.
    pub(super) fault_free: BTreeMap<u32, Vec<FaultFree>>,
}

/// The result of one fault-free run.
pub(super) struct FaultFree {
    pub(super) state: State,
    /// The state after one more message, if the run was asked for it.
    pub(super) later: Option<State>,
    /// The calls that were made for the first message.
    pub(super) calls: Vec<AnsweredCall>,
    /// Whether a delayed message was still in a queue at the end.
    pub(super) leaves_delayed: bool,
    findings: Findings,
}

/// The description of one fault-free run.
#[derive(Clone)]
pub(super) struct Serial {
    /// The numbers of the messages, in the order of submission.
    pub(super) order: Vec<u32>,
    /// Whether to submit one more message after the state has been read.
    pub(super) has_extra: bool,
    /// Whether to restart all processes before the last message of `order`.
    pub(super) has_restart: bool,
    /// See [`Context::plan`].
    pub(super) variant: u8,
    /// How long to watch for late work after each message.
    pub(super) observe: Duration,
}

/// Runs all controls. Sends the routine to `routine` as it becomes known.
pub(super) async fn run_controls(
    context: &Context,
    routine: &watch::Sender<Arc<Routine>>,
) -> Result<Controls, ExploreError> {
    let request = &context.request;
    let counts = request.fault_kinds.iter();
    let counts: BTreeSet<u32> = counts.map(|fault| request.messages_for(*fault)).collect();
    let runs = counts.iter().flat_map(|count| {
        [0, 1].map(|variant| Serial {
            order: (1..=*count).collect(),
            has_extra: variant == 0 && *count > 1,
            has_restart: false,
            variant,
            observe: context.manifest().limits.observe,
        })
    });
    let runs: Vec<Serial> = runs.collect();
    if context.manifest().is_serial() {
        return run_controls_in_turn(context, &runs, routine).await;
    }
    let idle = [("idle", 0), ("restart", 1)].map(|(name, variant)| (name.to_owned(), 0, variant));
    let all = idle.into_iter().chain(runs.iter().map(Serial::setup));
    let mut deployments = start_all(context, all).await?;
    let observed = observe_controls(context, &deployments, &runs, routine).await;
    let fault_free = deployments.split_off(2);
    let (states, results) = match observed {
        Ok((states, results)) => (Ok(states), Ok(results)),
        Err(error) => (Err(()), Err(error)),
    };
    let end_idle = deployments
        .into_iter()
        .map(|it| it.end(Conclusion::Passed, Vec::new()));
    let (_, results) = tokio::join!(join_all(end_idle), end_all(fault_free, results));
    let mut fault_free: BTreeMap<u32, Vec<FaultFree>> = BTreeMap::new();
    for (run, result) in runs.iter().zip(results?) {
        fault_free.entry(run.count()).or_default().push(result);
    }
    let [idle, restarted] = states.unwrap_or_default();
    Ok(Controls {
        idle,
        restarted,
        fault_free,
    })
}

/// Runs the controls one at a time. A short idle run comes first, because the others need the
/// routine to tell when their work is finished. The last idle run lasts as long as any of them.
async fn run_controls_in_turn(
    context: &Context,
    runs: &[Serial],
    routine: &watch::Sender<Arc<Routine>>,
) -> Result<Controls, ExploreError> {
    let observe_idle = async |name, period, others: &[(Incarnation, ProcessCalls)]| {
        run_alone(context, name, 0, async |idle| {
            let (started_up, first) = (Instant::now(), idle.state().await?);
            tokio::time::sleep(period).await;
            let last = idle.state().await?;
            routine.send_replace(learn_routine(idle, started_up, others));
            Ok([first, last])
        })
        .await
    };
    let mut period = context.manifest().limits.observe;
    observe_idle("first-idle", period, &[]).await?;
    let graceful = context.request.fault_kinds.contains(&FaultKind::Terminate);
    let mut others = Vec::new();
    let (before_restart, restarted) = run_alone(context, "restart", 1, async |restart| {
        others.extend(restart.calls().running.clone());
        let mut confirmed = Routine::clone(&restart.routine());
        confirm_routine(&mut confirmed, &others);
        routine.send_replace(Arc::new(confirmed));
        let before = restart.state().await?;
        let mut states = restart_all(restart, graceful).await?;
        tokio::time::sleep(period).await;
        states.push(restart.state().await?);
        others.splice(..0, restart.calls().running.clone());
        Ok((before, states))
    })
    .await?;
    let mut fault_free: BTreeMap<u32, Vec<FaultFree>> = BTreeMap::new();
    for run in runs {
        let started = Instant::now();
        let results = run_together(context, std::slice::from_ref(run)).await?;
        fault_free.entry(run.count()).or_default().extend(results);
        period = period.max(started.elapsed());
    }
    let [first, last] = observe_idle("idle", period, &others).await?;
    Ok(Controls {
        idle: vec![first, before_restart, last],
        restarted,
        fault_free,
    })
}

/// Starts a deployment that gets no messages, and calls `observe` after its startup.
async fn run_alone<T>(
    context: &Context,
    name: &str,
    variant: u8,
    observe: impl AsyncFnOnce(&Deployment) -> Result<T, RehearsalError>,
) -> Result<T, RehearsalError> {
    let mut deployments =
        start_all(context, std::iter::once((name.to_owned(), 0, variant))).await?;
    let observed = match wait_for_startup(&deployments).await {
        Ok(()) => observe(&deployments[0]).await,
        Err(error) => Err(error),
    };
    deployments
        .remove(0)
        .end(Conclusion::Passed, Vec::new())
        .await;
    observed
}

/// Runs more fault-free runs, after the routine is known.
pub(super) async fn run_serial(
    context: &Context,
    runs: &[Serial],
) -> Result<Vec<FaultFree>, ExploreError> {
    let at_once = if context.manifest().is_serial() {
        1
    } else {
        usize::MAX
    };
    let mut results = Vec::new();
    for runs in runs.chunks(at_once) {
        results.extend(run_together(context, runs).await?);
    }
    Ok(results)
}

async fn run_together(context: &Context, runs: &[Serial]) -> Result<Vec<FaultFree>, ExploreError> {
    let deployments = start_all(context, runs.iter().map(Serial::setup)).await?;
    let results = deployments.iter().zip(runs).map(async |(deployment, run)| {
        deployment.watch(async |_, _| Ok(true)).await?;
        if run.variant == 1 {
            tokio::time::sleep(STAGGER).await;
        }
        run.submit(deployment).await
    });
    let results = try_join_all(results).await;
    end_all(deployments, results).await
}

impl Serial {
    fn count(&self) -> u32 {
        self.order.iter().copied().max().unwrap_or_default()
    }

    /// Returns the name, the number of messages and the variant of the deployment.
    fn setup(&self) -> (String, u32, u8) {
        let order: Vec<String> = self.order.iter().map(|it| format!("M{it}")).collect();
        let order = match &order[..] {
            [first, second, third, _, _, ..] => {
                format!("{first}-{second}-{third}-of-{}", order.len())
            }
            order => order.join("-"),
        };
        let name = format!("fault-free-{order}-{}", self.variant + 1);
        (name, self.count() + u32::from(self.has_extra), self.variant)
    }

    async fn submit(&self, deployment: &Deployment) -> Result<FaultFree, RehearsalError> {
        let mut findings = Findings::default();
        let (mut calls, mut leaves_delayed) = (None, false);
        // Late work shows at the first message. The others need to be watched only that long.
        let mut pause = self.observe;
        for number in &self.order {
            if self.has_restart && self.order.last() == Some(number) {
                restart_all(deployment, false).await?;
            }
            let first = deployment.calls().answered.len();
            if let Some(rejection) = deployment.submit(*number).await? {
                findings.add_rejection(&rejection);
                break;
            }
            leaves_delayed |= finish_message(deployment, *number, pause, &mut findings).await?;
            let calls = calls.get_or_insert_with(|| deployment.calls().answered[first..].to_vec());
            pause = pause.min(2 * longest_pause(calls, &deployment.routine()) + MESSAGE_PAUSE);
            if !findings.is_empty() {
                break;
            }
        }
        let state = deployment.state().await?;
        let mut later = None;
        let mut is_extra_rejected = false;
        if self.has_extra && findings.is_empty() {
            // The user did not ask for this message, so the fixtures may not allow its submission.
            is_extra_rejected = deployment.submit(self.count() + 1).await?.is_some();
            if !is_extra_rejected {
                finish_message(deployment, self.count() + 1, pause, &mut findings).await?;
                later = Some(deployment.state().await?);
            }
        }
        if findings.is_empty() && !is_extra_rejected {
            deployment.rehearsal().record_idle().await?;
        }
        Ok(FaultFree {
            state,
            later,
            calls: calls.unwrap_or_default(),
            leaves_delayed,
            findings,
        })
    }
}

/// Returns the longest time between two calls that did work.
pub(super) fn longest_pause(calls: &[AnsweredCall], routine: &Routine) -> Duration {
    let work = || calls.iter().filter(|call| routine.is_work(call));
    let pauses = work().zip(work().skip(1));
    let pauses = pauses.map(|(earlier, later)| later.answered - earlier.answered);
    pauses.max().unwrap_or_default()
}

/// Waits after a submission until no work has been done for `pause`. Returns whether a delayed
/// message stayed in a queue.
async fn finish_message(
    deployment: &Deployment,
    number: u32,
    pause: Duration,
    findings: &mut Findings,
) -> Result<bool, RehearsalError> {
    let is_done = async |pending: &[Reason], quiet| {
        let may_be_slow = || number == 1 && has_silent_process(deployment);
        Ok(pending.is_empty() && quiet >= pause && !may_be_slow())
    };
    let Some(mut unfinished) = deployment.watch(is_done).await? else {
        return Ok(false);
    };
    let pending = unfinished.reasons.len();
    unfinished.reasons.retain(|reason| !is_only_delayed(reason));
    findings.add_unfinished(&unfinished, None, deployment.manifest());
    Ok(unfinished.reasons.len() < pending)
}

/// Returns whether a queue holds nothing but messages that are not due yet.
pub(super) fn is_only_delayed(reason: &Reason) -> bool {
    reason.is_scheduled()
        || matches!(
            reason,
            Reason::Queue {
                visible: 0,
                in_flight: 0,
                ..
            }
        )
}

/// Returns whether a process may have a timer that has not fired yet. Such a process gets no work
/// from a queue or a client, and has neither done any work nor repeated a call.
fn has_silent_process(deployment: &Deployment) -> bool {
    let (routine, calls) = (deployment.routine(), deployment.calls());
    calls.running.keys().any(|process| {
        let mut own = calls
            .answered
            .iter()
            .filter(|it| it.call.incarnation == *process);
        deployment.manifest().processes[&process.role]
            .consumes
            .is_empty()
            && makes_calls_unasked(deployment.manifest(), &process.role)
            && !routine.has_periodic_calls(&process.role)
            && !own.any(|call| routine.is_work(call) && !routine.is_startup_reply(call))
    })
}

/// Returns whether a process has the address of a dependency, and is not a server.
fn makes_calls_unasked(manifest: &Manifest, role: &RoleName) -> bool {
    let process = &manifest.processes[role];
    let templates = process.command.words.iter();
    let templates = templates.chain(process.command.environment.values());
    let mut placeholders = templates.flat_map(Template::placeholders);
    let is_given = placeholders.any(|placeholder| {
        let name = placeholder.split('.').next().unwrap_or_default();
        name == "http_proxy" || manifest.dependencies.keys().any(|it| it.as_str() == name)
    });
    let is_hard_coded = manifest
        .dependencies
        .values()
        .any(|it| it.address.is_some());
    !process.listens && (is_given || is_hard_coded)
}

async fn start_all(
    context: &Context,
    setups: impl Iterator<Item = (String, u32, u8)>,
) -> Result<Vec<Deployment>, RehearsalError> {
    let starting = setups.map(async |(name, messages, variant)| {
        let mut plan = context.plan(messages, variant);
        for (role, process) in &context.manifest().processes {
            plan.set_instances(role.clone(), process.instances.min(1));
        }
        context
            .start(&name, &format!("control run {name}"), &plan)
            .await
    });
    let (mut deployments, mut failure) = (Vec::new(), None);
    // Starting more deployments than there are cores can make a heavy process miss `ready_within`.
    let cores = std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
    let starting = futures::stream::iter(starting).buffered(cores.get());
    for result in starting.collect::<Vec<_>>().await {
        match result {
            Ok(deployment) => deployments.push(deployment),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    let Some(error) = failure else {
        return Ok(deployments);
    };
    let ending = deployments.into_iter();
    join_all(ending.map(|it| it.end(Conclusion::Error, vec![error.to_string()]))).await;
    Err(error)
}

/// Ends the fault-free runs, and checks that they passed.
async fn end_all(
    deployments: Vec<Deployment>,
    results: Result<Vec<FaultFree>, RehearsalError>,
) -> Result<Vec<FaultFree>, ExploreError> {
    let ending = deployments
        .into_iter()
        .enumerate()
        .map(|(index, it)| match &results {
            Ok(results) => {
                let findings = &results[index].findings;
                it.end(findings.mark().conclusion(), findings.reasons())
            }
            Err(error) => it.end(Conclusion::Error, vec![error.to_string()]),
        });
    let ended = join_all(ending).await;
    let mut results = results?;
    for (result, ended) in results.iter_mut().zip(ended) {
        result.findings.add_check(&ended.check, false);
        if result.findings.mark() != Mark::Survived {
            return Err(ExploreError::FailsWithoutFaults {
                mark: result.findings.mark(),
                reasons: result.findings.reasons(),
                history: ended.history,
            });
        }
    }
    Ok(results)
}

/// Drives the idle run, the restart run and the fault-free runs, which are in `deployments` in that
/// order. Returns the idle and the restarted states, and the results of the fault-free runs.
async fn observe_controls(
    context: &Context,
    deployments: &[Deployment],
    runs: &[Serial],
    routine: &watch::Sender<Arc<Routine>>,
) -> Result<([Vec<State>; 2], Vec<FaultFree>), RehearsalError> {
    let (idle, restart) = (&deployments[0], &deployments[1]);
    wait_for_startup(deployments).await?;
    let started_up = Instant::now();
    let mut idle_states = vec![idle.state().await?, restart.state().await?];
    let others = deployments[1..].iter();
    let first_starts: Vec<_> = others.flat_map(|it| it.calls().running.clone()).collect();
    let workloads = deployments[2..].iter().zip(runs);
    let workloads = workloads.map(async |(deployment, run)| {
        // Both runs end at the same time, and the first has had the whole observation period.
        let stagger = STAGGER * u32::from(run.variant);
        tokio::time::sleep(stagger).await;
        let observe = run.observe.saturating_sub(stagger).max(run.observe / 2);
        Serial {
            observe,
            ..run.clone()
        }
        .submit(deployment)
        .await
    });
    let graceful = context.request.fault_kinds.contains(&FaultKind::Terminate);
    let keep_learning = async {
        loop {
            routine.send_replace(learn_routine(idle, started_up, &first_starts));
            tokio::time::sleep(5 * TICK).await;
        }
    };
    let (mut restarted, results) = tokio::select! {
        biased;
        () = keep_learning => unreachable!("the loop never ends"),
        done = async { tokio::try_join!(restart_all(restart, graceful), try_join_all(workloads)) } => done?,
    };
    idle_states.push(idle.state().await?);
    restarted.push(restart.state().await?);
    let restarts = restart.calls().running.clone().into_iter();
    let others: Vec<_> = restarts.chain(first_starts).collect();
    routine.send_replace(learn_routine(idle, started_up, &others));
    Ok(([idle_states, restarted], results))
}

/// Learns the routine from the idle run, and confirms it with the processes of other runs.
fn learn_routine(
    idle: &Deployment,
    started_up: Instant,
    others: &[(Incarnation, ProcessCalls)],
) -> Arc<Routine> {
    let mut learned = Routine::default();
    for (process, calls) in &idle.calls().running {
        learned.learn(&process.role, calls, started_up);
    }
    confirm_routine(&mut learned, others);
    Arc::new(learned)
}

fn confirm_routine(routine: &mut Routine, others: &[(Incarnation, ProcessCalls)]) {
    for (process, calls) in others {
        routine.confirm(&process.role, calls, process.start > 1);
    }
}

/// Waits until the processes of all deployments have made their startup calls.
async fn wait_for_startup(deployments: &[Deployment]) -> Result<(), RehearsalError> {
    let manifest = deployments[0].manifest();
    let deadline = Instant::now() + manifest.limits.idle;
    while Instant::now() < deadline {
        let (mut is_silent, mut quiet, mut sets) = (false, Duration::MAX, BTreeSet::new());
        for deployment in deployments {
            let mut distinct = BTreeSet::new();
            for (process, calls) in &deployment.calls().running {
                is_silent |=
                    calls.first_call().is_none() && makes_calls_unasked(manifest, &process.role);
                quiet = quiet.min(calls.last_new_call().elapsed());
                distinct.extend(
                    calls
                        .distinct()
                        .map(|it| (process.role.clone(), Arc::clone(it))),
                );
            }
            sets.insert(distinct);
        }
        let pause = match sets.len() {
            1 if deployments.len() > 1 => STARTUP_PAUSE,
            _ => UNEVEN_STARTUP_PAUSE,
        };
        if !is_silent && quiet >= pause {
            break;
        }
        // This fails if a process is in a crash loop.
        deployments[0].pending().await?;
        tokio::time::sleep(TICK).await;
    }
    Ok(())
}

/// Restarts every process with SIGKILL, and with SIGTERM too if `graceful`. Returns the state after
/// each restart.
async fn restart_all(
    deployment: &Deployment,
    graceful: bool,
) -> Result<Vec<State>, RehearsalError> {
    let mut states = Vec::new();
    let signals = [Some(Signal::SIGKILL), graceful.then_some(Signal::SIGTERM)];
    for signal in signals.into_iter().flatten() {
        let mut processes = deployment.rehearsal().incarnations();
        processes.retain(|it| deployment.manifest().processes[&it.role].restart != Restart::Never);
        try_join_all(processes.iter().map(async |process| {
            let rehearsal = deployment.rehearsal();
            rehearsal.signal_one(process.clone(), signal).await?;
            kill_if_slow_to_exit(deployment, process).await
        }))
        .await?;
        deployment.disturb();
        deployment.watch(async |_, _| Ok(true)).await?;
        states.push(deployment.state().await?);
    }
    Ok(states)
}
