//! The control runs, which inject no faults.
//!
//! | Control | Shows |
//! |---|---|
//! | idle | The startup calls, polls and heartbeats, and the state that they write |
//! | restart | The state that a restart alone changes |
//! | fault-free, twice | The expected state, and the values that vary between runs |
//!
//! Each has one instance of every process and gets one message at a time, and each delivery waits
//! for the job or request before it, so no race can affect it. They run at the same time. The idle
//! run therefore lasts as long as the others, and shows every periodic call that they make.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::future::{join_all, try_join_all};
use nix::sys::signal::Signal;
use rehearsal_checker::history::Conclusion;
use rehearsal_core::ids::Incarnation;
use rehearsal_engine::rehearsal::{AnsweredCall, DeliveryOrder, Passed, Reason, RehearsalError};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::Restart;
use tokio::sync::watch;

use crate::activity::{is_started_up, longest_pause};
use crate::classify::Assessment;
use crate::clock::{now, sleep};
use crate::compare::State;
use crate::deployment::{Context, Deployment};
use crate::error::ExploreError;
use crate::fault_kind::FaultKind;
use crate::finish::{Pace, TICK, is_only_delayed};
use crate::health::{StackTrace, Symptoms};
use crate::horizon::Age;
use crate::inject::kill_if_slow_to_exit;
use crate::mark::Mark;
use crate::outcome::ReasonId;
use crate::plan::kinds;
use crate::point::Load;
use crate::routine::{ProcessCalls, Routine};
use crate::source::TracedCall;

/// The second run starts its workload later, so that timestamps in whole seconds differ too.
const STAGGER: Duration = Duration::from_secs(1);

/// The results of the control runs.
pub(crate) struct Controls {
    /// States of systems that had no work.
    pub(crate) idle: Vec<State>,
    /// States of a system that had no work and was restarted.
    pub(crate) restarted: Vec<State>,
    /// The exceptions that those systems have printed.
    pub(crate) idle_exceptions: Vec<StackTrace>,
    /// Two fault-free runs for each kind and number of messages.
    pub(crate) fault_free: BTreeMap<Load, Vec<FaultFree>>,
}

/// The result of one fault-free run.
pub(crate) struct FaultFree {
    pub(crate) state: State,
    /// The state after one more message, if the run was asked for it.
    pub(crate) later: Option<State>,
    /// In the runs for a race: the state after the first message.
    pub(crate) earlier: Option<State>,
    /// The states that the system went through during [`Serial::age`].
    pub(crate) aged: Vec<State>,
    /// The calls that were made for the first message.
    pub(crate) calls: Vec<AnsweredCall>,
    /// Whether a delayed message was still in a queue at the end.
    pub(crate) leaves_delayed: bool,
    /// The signs that the job of the first message has failed.
    pub(crate) symptoms: Symptoms,
    assessment: Assessment,
    /// Whether a message was submitted twice on purpose, which the checker's rules do not expect.
    is_repeat: bool,
}

/// The description of one fault-free run.
#[derive(Clone)]
pub(crate) struct Serial {
    pub(crate) load: Load,
    /// The numbers of the messages, in the order of submission.
    pub(crate) order: Vec<u32>,
    /// Whether to submit one more message after the state has been read.
    pub(crate) has_extra: bool,
    /// Whether to restart all processes before the last message of `order`.
    pub(crate) has_restart: bool,
    /// See [`Context::plan`].
    pub(crate) variant: u8,
    /// How long to watch for late work after each message.
    pub(crate) observe: Duration,
    /// If set, this much time is skipped at the end.
    pub(crate) age: Option<(Age, Pace)>,
}

/// The deployment of one control run.
struct Setup {
    name: String,
    load: Load,
    /// The number of messages to declare.
    messages: u32,
    variant: u8,
    has_stacks: bool,
}

fn idle_setup(name: &str, variant: u8) -> Setup {
    Setup {
        name: name.to_owned(),
        load: Load::default(),
        messages: 0,
        variant,
        has_stacks: false,
    }
}

/// Runs all controls. Sends the routine to `routine` as it becomes known.
pub(crate) async fn run_controls(
    context: &Context,
    routine: &watch::Sender<Arc<Routine>>,
) -> Result<Controls, ExploreError> {
    // The idle run must last as long as the others, so none of them may get ahead.
    let context = &context.in_real_time();
    let request = &context.request;
    let counts = request.fault_kinds.iter();
    let counts: BTreeSet<u32> = counts.map(|fault| request.messages_for(*fault)).collect();
    let loads = kinds(context.manifest()).into_iter().flat_map(|kind| {
        counts.iter().map(move |count| Load {
            kind: kind.clone(),
            messages: *count,
            ..Load::default()
        })
    });
    let runs = loads.flat_map(|load| {
        [0, 1].map(|variant| Serial {
            load: load.clone(),
            order: (1..=load.messages).collect(),
            has_extra: variant == 0 && load.messages > 1,
            has_restart: false,
            variant,
            observe: context.manifest().limits.observe,
            age: None,
        })
    });
    let runs: Vec<Serial> = runs.collect();
    let idle = [("idle", 0), ("restart", 1)].map(|(name, variant)| idle_setup(name, variant));
    let all = idle.into_iter().chain(runs.iter().map(Serial::setup));
    let mut deployments = start_all(context, all).await?;
    let observed = observe_controls(context, &deployments, &runs, routine).await;
    let fault_free = deployments.split_off(2);
    let idle_exceptions = deployments
        .iter()
        .flat_map(Deployment::exceptions)
        .collect();
    let (states, results) = match observed {
        Ok((states, results)) => (Ok(states), Ok(results)),
        Err(error) => (Err(()), Err(error)),
    };
    let end_idle = deployments
        .into_iter()
        .map(|it| it.end(Conclusion::Passed, Vec::new()));
    let (_, results) = tokio::join!(
        join_all(end_idle),
        end_all(context.manifest(), fault_free, results)
    );
    let mut fault_free: BTreeMap<Load, Vec<FaultFree>> = BTreeMap::new();
    for (run, result) in runs.iter().zip(results?) {
        fault_free.entry(run.load.clone()).or_default().push(result);
    }
    let [idle, restarted] = states.unwrap_or_default();
    Ok(Controls {
        idle,
        restarted,
        idle_exceptions,
        fault_free,
    })
}

/// Runs more fault-free runs, after the routine is known.
pub(crate) async fn run_serial(
    context: &Context,
    runs: &[Serial],
) -> Result<Vec<FaultFree>, ExploreError> {
    let deployments = start_all(context, runs.iter().map(Serial::setup)).await?;
    let results = deployments.iter().zip(runs).map(async |(deployment, run)| {
        deployment.watch(async |_, _| Ok(true)).await?;
        if run.variant == 1 {
            sleep(STAGGER).await;
        }
        run.submit(deployment).await
    });
    let results = try_join_all(results).await;
    end_all(context.manifest(), deployments, results).await
}

/// Submits one message of `kind` to processes that record the stack of each call. Returns `None` if
/// anything goes wrong, because the hooks may be the cause.
pub(crate) async fn run_with_stacks(
    context: &Context,
    kind: Option<String>,
) -> Option<Vec<TracedCall>> {
    let (context, limits) = (&context.in_real_time(), &context.manifest().limits);
    let run = Serial {
        load: Load {
            kind,
            messages: 1,
            ..Load::default()
        },
        order: vec![1],
        has_extra: false,
        has_restart: false,
        variant: 0,
        observe: limits.observe,
        age: None,
    };
    let mut setup = run.setup();
    (setup.name, setup.has_stacks) = (setup.name.replace("fault-free", "source-lines"), true);
    let deployment = start_all(context, std::iter::once(setup))
        .await
        .ok()?
        .pop()?;
    let submitted = async {
        deployment.watch(async |_, _| Ok(true)).await?;
        run.submit(&deployment).await
    };
    let work = submitted.await.ok().map(|it| it.calls);
    let traced = work.map(|work| trace(&deployment, &work));
    deployment.end(Conclusion::Passed, Vec::new()).await;
    traced
}

/// Returns the calls up to the end of `work`, each with its stacks.
fn trace(deployment: &Deployment, work: &[AnsweredCall]) -> Vec<TracedCall> {
    let mut answered = deployment.calls().answered.clone();
    answered.sort_by_key(|it| it.call.id);
    let mut by_process: BTreeMap<&Incarnation, Vec<_>> = BTreeMap::new();
    for it in &answered {
        by_process
            .entry(&it.call.incarnation)
            .or_default()
            .push(it.call.id);
    }
    let stacks = by_process
        .iter()
        .flat_map(|(process, calls)| deployment.rehearsal().stacks(process, calls));
    let mut stacks: BTreeMap<_, _> = stacks.collect();
    let work: BTreeSet<_> = work.iter().map(|it| it.call.id).collect();
    let traced = answered
        .iter()
        .filter(|it| Some(&it.call.id) <= work.last())
        .map(|it| TracedCall {
            process: it.call.incarnation.role.clone(),
            call: (*it.call.normalized).clone(),
            reply: it.kind,
            stacks: stacks.remove(&it.call.id).unwrap_or_default(),
            is_work: work.contains(&it.call.id),
            receives: it.received > 0,
            settles: it.settled > 0,
        });
    traced.collect()
}

impl Serial {
    fn count(&self) -> u32 {
        self.order.iter().copied().max().unwrap_or_default()
    }

    fn setup(&self) -> Setup {
        let order: Vec<String> = self.order.iter().map(|it| format!("M{it}")).collect();
        let order = match &order[..] {
            // The name becomes a directory, so it must stay short with many messages.
            [first, second, third, _, _, ..] => {
                format!("{first}-{second}-{third}-of-{}", order.len())
            }
            order => order.join("-"),
        };
        let race = self.load.is_race.then(|| "race".to_owned());
        let parts = [&self.load.kind, &self.load.against, &race]
            .into_iter()
            .flatten();
        let parts: Vec<String> = parts
            .map(|it| it.replace(|c: char| !c.is_alphanumeric(), "_") + "-")
            .collect();
        Setup {
            name: format!("fault-free-{}{order}-{}", parts.concat(), self.variant + 1),
            load: self.load.clone(),
            messages: self.count() + u32::from(self.has_extra),
            variant: self.variant,
            has_stacks: false,
        }
    }

    async fn submit(&self, deployment: &Deployment) -> Result<FaultFree, RehearsalError> {
        let mut assessment = Assessment::default();
        let (mut calls, mut leaves_delayed, mut earlier) = (None, false, None);
        // Late work shows at the first message. The others need to be watched only that long.
        let mut pause = self.observe;
        let mut symptoms = Symptoms::default();
        deployment.set_up().await?;
        for number in &self.order {
            if self.has_restart && self.order.last() == Some(number) {
                restart_all(deployment, false).await?;
            }
            let first = deployment.calls().answered.len();
            if let Some(rejection) = deployment.submit(*number).await? {
                assessment.add_rejection(&rejection);
                break;
            }
            leaves_delayed |= finish_message(deployment, *number, pause, &mut assessment).await?;
            if calls.is_none() {
                symptoms.exceptions = deployment.exceptions();
                symptoms.dead_letters = deployment.dead_letters().await?;
            }
            let calls = calls.get_or_insert_with(|| deployment.calls().answered[first..].to_vec());
            let pace = Pace {
                observe: pause,
                longest_pause: longest_pause(calls, &deployment.routine()),
            };
            pause = pace.message_pause();
            if self.load.is_race && earlier.is_none() {
                earlier = Some(deployment.state().await?);
            }
            if !assessment.is_empty() {
                break;
            }
        }
        let state = deployment.state().await?;
        let mut later = None;
        let mut is_extra_rejected = false;
        if self.has_extra && assessment.is_empty() {
            // The user did not ask for this message, so the fixtures may not allow its submission.
            is_extra_rejected = deployment.submit(self.count() + 1).await?.is_some();
            if !is_extra_rejected {
                finish_message(deployment, self.count() + 1, pause, &mut assessment).await?;
                later = Some(deployment.state().await?);
            }
        }
        let mut aged = Vec::new();
        if let Some(mut wait) = self
            .age
            .and_then(|(age, pace)| deployment.begin_wait(age, pace, true))
        {
            while wait.next().await == Passed::Activity {
                aged.push(deployment.state().await?);
            }
            aged.push(deployment.state().await?);
        }
        if assessment.is_empty() && !is_extra_rejected {
            deployment.rehearsal().record_idle().await?;
        }
        Ok(FaultFree {
            state,
            later,
            earlier,
            aged,
            calls: calls.unwrap_or_default(),
            leaves_delayed,
            symptoms,
            assessment,
            is_repeat: self.order.len() > self.count() as usize,
        })
    }
}

/// Waits after a submission until no work has been done for `pause`. Returns whether a delayed
/// message stayed in a queue.
async fn finish_message(
    deployment: &Deployment,
    number: u32,
    pause: Duration,
    assessment: &mut Assessment,
) -> Result<bool, RehearsalError> {
    let is_done = async |pending: &[Reason], quiet| {
        // A relay with a slow timer has done nothing yet, although the work is not finished.
        let may_be_slow = || number == 1 && deployment.activity(|it| it.has_silent_process());
        Ok(pending.is_empty() && quiet >= pause && !may_be_slow())
    };
    let watched = tokio::select! {
        watched = deployment.watch(is_done) => watched?,
        crash_loop = deployment.rehearsal().wait_for_crash_loop() => {
            assessment.add(Mark::Stuck, ReasonId::UnfinishedWork, crash_loop.to_string());
            None
        }
    };
    let Some(mut unfinished) = watched else {
        return Ok(false);
    };
    let pending = unfinished.reasons.len();
    unfinished.reasons.retain(|reason| !is_only_delayed(reason));
    assessment.add_unfinished(&unfinished, None, deployment.manifest());
    Ok(unfinished.reasons.len() < pending)
}

async fn start_all(
    context: &Context,
    setups: impl Iterator<Item = Setup>,
) -> Result<Vec<Deployment>, RehearsalError> {
    let starting = setups.map(
        async |Setup {
                   name,
                   load,
                   messages,
                   variant,
                   has_stacks,
               }| {
            let mut plan = context.plan(&load, messages, variant);
            plan.set_delivery_order(DeliveryOrder::Serial);
            if has_stacks {
                plan.enable_stacks();
            }
            for (role, process) in &context.manifest().processes {
                plan.set_instances(role.clone(), process.instances.min(1));
            }
            context
                .start(&name, &format!("control run {name}"), (&plan, &load))
                .await
        },
    );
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
    manifest: &Manifest,
    deployments: Vec<Deployment>,
    results: Result<Vec<FaultFree>, RehearsalError>,
) -> Result<Vec<FaultFree>, ExploreError> {
    let ending = deployments
        .into_iter()
        .enumerate()
        .map(|(index, it)| match &results {
            Ok(results) => {
                let assessment = &results[index].assessment;
                it.end(assessment.mark().conclusion(), assessment.describe())
            }
            Err(error) => it.end(Conclusion::Error, vec![error.to_string()]),
        });
    let ended = join_all(ending).await;
    let refusals = ended.iter().flat_map(|it| it.refusals.iter().cloned());
    let refusals = Vec::from_iter(refusals.collect::<BTreeSet<_>>());
    let mut results = results.map_err(|error| error.after(&refusals))?;
    for (result, ended) in results.iter_mut().zip(ended) {
        if !result.is_repeat {
            result.assessment.add_check(&ended.check, false);
        }
        if result.assessment.mark() != Mark::Survived {
            let mut reasons = result.assessment.describe();
            let exception = result.symptoms.exceptions.last();
            reasons.extend(exception.map(|trace| trace.explain(manifest, &result.calls)));
            return Err(ExploreError::FailsWithoutFaults {
                mark: result.assessment.mark(),
                reasons,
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
    let started_up = now();
    let mut idle_states = vec![idle.state().await?, restart.state().await?];
    let others = deployments[1..].iter();
    let first_starts: Vec<_> = others.flat_map(|it| it.calls().running.clone()).collect();
    let workloads = deployments[2..].iter().zip(runs);
    let workloads = workloads.map(async |(deployment, run)| {
        // Both runs end at the same time, and the first has had the whole observation period.
        let stagger = STAGGER * u32::from(run.variant);
        sleep(stagger).await;
        let observe = run.observe.saturating_sub(stagger).max(run.observe / 2);
        Serial {
            observe,
            ..run.clone()
        }
        .submit(deployment)
        .await
    });
    let graceful = context.request.fault_kinds.contains(&FaultKind::Terminate);
    // The fault-free runs need the routine to tell when they are finished.
    let keep_learning = async {
        loop {
            routine.send_replace(learn_routine(idle, started_up, &first_starts));
            sleep(5 * TICK).await;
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
        learned.learn(&process.role, calls, started_up, now());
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
    let deadline = now() + manifest.limits.idle;
    while now() < deadline {
        let is_over = {
            let (now, calls) = (now(), deployments.iter().map(Deployment::calls));
            let calls: Vec<_> = calls.collect();
            is_started_up(
                manifest,
                &calls.iter().map(|it| &**it).collect::<Vec<_>>(),
                now,
            )
        };
        if is_over {
            break;
        }
        // This fails if a process is in a crash loop.
        deployments[0].pending().await?;
        sleep(TICK).await;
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
