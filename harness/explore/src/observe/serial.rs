//! Fault-free runs.
//!
//! Each has one instance of every process and gets one message at a time, and each delivery waits
//! for the job or request before it, so no race can affect it.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use nix::sys::signal::Signal;
use rehearsal_checker::history::Conclusion;
use rehearsal_core::evidence::{AnsweredCall, FileAccess, Moment, Reason};
use rehearsal_engine::rehearsal::{DeliveryOrder, Passed, Plan, RehearsalError};
use rehearsal_manifest::{Manifest, Restart};
use rehearsal_verdict::compare::State;
use rehearsal_verdict::judge::classify::Assessment;
use rehearsal_verdict::model::health::Symptoms;
use rehearsal_verdict::model::outcome::ReasonId;
use rehearsal_verdict::model::point::Load;
use rehearsal_verdict::model::routine::SLOWEST_POLL;
use rehearsal_verdict::recording::control::{FaultFree, Purpose, Serial, Variant, pause_limit};
use rehearsal_verdict::recording::test::{Check, Rejection};
use rehearsal_verdict::timing::activity::longest_pause;
use rehearsal_verdict::timing::finish::{Pace, is_only_delayed};
use rehearsal_verdict::timing::horizon::horizon;
use rehearsal_verdict::{JudgeError, Mark};

use crate::error::ExploreError;
use crate::inject::kill_if_slow_to_exit;
use crate::observe::overrun;
use crate::system::deployment::{Context, Deployment, Ended, Paused, message};
use crate::system::timings::Part;

/// The second run starts its workload later, so that timestamps in whole seconds differ too.
const STAGGER: Duration = Duration::from_secs(1);

/// A fault-free run whose deployment has not been checked yet.
pub(crate) struct Unchecked {
    pub(crate) run: FaultFree,
    /// Whether the run has had a long wait. A process that exits then may only have timed out in a leap.
    pub(crate) has_aged: bool,
    assessment: Assessment,
    /// Whether a message may be delivered twice on purpose, which the checker's rules do not expect.
    is_repeat: bool,
}

/// The deployment of one control run.
pub(crate) struct Setup {
    pub(crate) name: String,
    load: Load,
    /// The number of messages to declare.
    messages: u32,
    variant: Variant,
    pub(crate) has_stacks: bool,
    /// Whether to keep whole calls and replies.
    pub(crate) is_recorded: bool,
}

pub(crate) fn idle_setup(name: &str, variant: Variant) -> Setup {
    Setup {
        name: name.to_owned(),
        load: Load::default(),
        messages: 0,
        variant,
        has_stacks: false,
        is_recorded: false,
    }
}

/// Runs more fault-free runs, after the routine is known.
pub(crate) async fn run_serial(
    context: &Context,
    runs: &[Serial],
) -> Result<Vec<FaultFree>, ExploreError> {
    let _timer = context.timings.begin(Part::FurtherControls);
    let deployments = start_all(context, Part::FurtherControls, runs.iter().map(Setup::of)).await?;
    let results = submit_all(&deployments, runs).await;
    end_all(context.manifest(), deployments, results).await
}

/// Runs each of `runs` on its deployment.
pub(crate) async fn submit_all(
    deployments: &[Deployment],
    runs: &[Serial],
) -> Result<Vec<Unchecked>, RehearsalError> {
    try_join_all(deployments.iter().map(Deployment::wait_until_steady)).await?;
    // Each deployment has its own clock, so the stagger needs a common start.
    let start = deployments.iter().map(|deployment| deployment.now()).max();
    let results = deployments.iter().zip(runs).map(async |(deployment, run)| {
        let stagger = STAGGER * u32::from(run.variant.is_of_first_pair() && run.variant.is_second);
        deployment
            .pass(start.map_or(stagger, |start| (start + stagger) - deployment.now()))
            .await;
        submit(run, deployment).await
    });
    try_join_all(results).await
}

impl Setup {
    pub(crate) fn plan(&self, context: &Context) -> Plan {
        let mut plan = context.plan(&self.load, self.messages, self.variant);
        plan.set_delivery_order(DeliveryOrder::Serial);
        if self.is_recorded {
            plan.enable_recording();
        }
        if self.has_stacks {
            plan.enable_stacks();
        }
        for (role, process) in &context.manifest().processes {
            let has_rival = self.variant.purpose == Purpose::Rival && !process.consumes.is_empty();
            let instances = process.instances.min(1) * (1 + u32::from(has_rival));
            plan.set_instances(role.clone(), instances);
        }
        plan
    }

    pub(crate) fn of(run: &Serial) -> Self {
        let order: Vec<String> = run
            .order
            .iter()
            .map(|number| format!("M{number}"))
            .collect();
        let order = match &order[..] {
            // The name becomes a directory, so it must stay short with many messages.
            [first, second, third, _, _, ..] => {
                format!("{first}-{second}-{third}-of-{}", order.len())
            }
            order => order.join("-"),
        };
        let race = run.load.is_race.then(|| "race".to_owned());
        let parts = [&run.load.kind, &run.load.against, &race]
            .into_iter()
            .flatten();
        let parts: Vec<String> = parts
            .map(|part| part.replace(|c: char| !c.is_alphanumeric(), "_") + "-")
            .collect();
        Self {
            name: format!(
                "fault-free-{}{order}-{}",
                parts.concat(),
                run.variant.number() + 1
            ),
            load: run.load.clone(),
            messages: run.count() + run.extra,
            variant: run.variant,
            has_stacks: false,
            is_recorded: false,
        }
    }
}

/// Makes `run` on `deployment`. Submits the messages of `order` and reads the state. Then
/// submits the `extra` messages and skips `age`, and reads the state after each step.
async fn submit(run: &Serial, deployment: &Deployment) -> Result<Unchecked, RehearsalError> {
    let mut client = Client {
        run,
        deployment,
        pace: Pace {
            observe: run.observe,
            longest_pause: Duration::ZERO,
        },
        calls: Vec::new(),
        accepted: None,
        assessment: Assessment::default(),
        leaves_delayed: false,
    };
    let mut symptoms = Symptoms::default();
    let mut earlier = None;
    deployment.set_up().await?;
    for (index, number) in run.order.iter().enumerate() {
        match run.variant.purpose {
            Purpose::AfterRestart if index + 1 == run.order.len() => {
                let is_graceful = false;
                restart_all(deployment, is_graceful).await?;
            }
            Purpose::NextRun(after) if index > 0 => _ = deployment.leap(after, client.pace).await,
            _ => {}
        }
        if run.load.victim.is_some() && index + 1 == run.order.len() {
            earlier = Some(deployment.state().await?);
        }
        if let Some(rejection) = client.process(*number).await? {
            client.assessment.add_rejection(&rejection);
            break;
        }
        if index == 0 {
            symptoms.exceptions = deployment.exceptions();
            (symptoms.dead_letters, _) = deployment.dead_letters().await?;
            overrun::measure(deployment, &mut symptoms);
            if run.load.is_race {
                earlier = Some(deployment.state().await?);
            }
        }
        if !client.assessment.is_empty() {
            break;
        }
    }
    let state = deployment.state().await?;
    let mut later = Vec::new();
    // Late work that falls among the extra messages would not be recognized.
    let may_be_late = run.late.is_empty()
        && deployment.is_skipping()
        && (client.leaves_delayed
            || deployment.activity(|activity| {
                activity.has_silent_process() || activity.may_have_unseen_job()
            }));
    let extra = if may_be_late && run.variant.is_of_first_pair() && run.count() == 1 {
        0
    } else {
        run.extra
    };
    for number in run.count() + 1..=run.count() + extra {
        // The user did not ask for this message, so the fixtures may not allow its submission.
        if !client.assessment.is_empty() || client.process(number).await?.is_some() {
            break;
        }
        later.push(deployment.state().await?);
    }
    let mut aged = Vec::new();
    if let Some(mut wait) = run
        .age
        .and_then(|(age, pace)| deployment.begin_wait(age, pace, true))
    {
        while wait.next().await == Passed::Activity {
            aged.push(deployment.state().await?);
        }
        aged.push(deployment.state().await?);
    }
    if client.assessment.is_empty() && later.len() == extra as usize {
        deployment.rehearsal().record_idle().await?;
    }
    let mut calls = client.calls.into_iter();
    let result = FaultFree {
        file_access: FileAccess::default(),
        state,
        later,
        earlier,
        aged,
        calls: calls.next().unwrap_or_default(),
        next_calls: calls.next().unwrap_or_default(),
        accepted: client.accepted,
        delivered: deployment.rehearsal().delivered_body(&message(1)),
        late: run.late.clone(),
        leaves_delayed: client.leaves_delayed,
        symptoms,
        has_slept: deployment.is_skipping(),
    };
    Ok(Unchecked {
        run: result,
        has_aged: deployment.has_hurried(),
        assessment: client.assessment,
        is_repeat: run.order.len() > run.count() as usize || run.variant.purpose == Purpose::Rival,
    })
}

/// Submits the messages of one fault-free run.
struct Client<'a> {
    run: &'a Serial,
    deployment: &'a Deployment,
    pace: Pace,
    /// The calls for each message so far.
    calls: Vec<Vec<AnsweredCall>>,
    /// See [`FaultFree::accepted`].
    accepted: Option<Moment>,
    assessment: Assessment,
    leaves_delayed: bool,
}

impl Client<'_> {
    /// Submits a message, and waits for its work.
    async fn process(&mut self, number: u32) -> Result<Option<Rejection>, RehearsalError> {
        let deployment = self.deployment;
        let first = deployment.calls().answered.len();
        // A repeated message has the same number, so only the position tells.
        let is_last = self.calls.len() + 1 == self.run.order.len();
        let queues_jobs = self.run.variant.purpose == Purpose::QueuedJobs;
        if queues_jobs {
            deployment.withhold_deliveries();
        }
        if let Some(rejection) = deployment.submit(number).await? {
            return Ok(Some(rejection));
        }
        if queues_jobs && !is_last {
            self.calls.push(Vec::new());
            return Ok(None);
        }
        deployment.release_deliveries();
        self.accepted.get_or_insert(deployment.now());
        // The pauses show at the first message. The others need to be watched only that long.
        let pause = if self.calls.is_empty() {
            self.run.observe
        } else {
            self.pace.message_pause()
        };
        let has_late_work = !self.run.late.is_empty();
        if has_late_work {
            deployment
                .watch(async |_, quiet| Ok(quiet >= pause))
                .await?;
        }
        if !(has_late_work && self.run.defers_late_work) || is_last {
            self.await_late_work(number, first).await;
            if has_late_work && self.run.defers_late_work {
                self.await_slow_jobs(pause).await?;
            }
            self.finish(pause).await?;
        } else {
            self.await_due_jobs(pause).await?;
        }
        let calls = deployment.calls().answered[first..].to_vec();
        if self.calls.is_empty() {
            let limit = pause_limit(deployment.manifest(), has_late_work);
            self.pace.longest_pause = longest_pause(&calls, &deployment.routine(), limit);
        }
        self.calls.push(calls);
        Ok(None)
    }

    /// Waits for the jobs that are late only because their worker polls slowly. One poll would
    /// otherwise take the jobs of two messages, and their race would become the expected state.
    async fn await_due_jobs(&self, pause: Duration) -> Result<(), RehearsalError> {
        let deployment = self.deployment;
        let longest = self.run.late.iter().map(|(_, late)| late.delay).max();
        // The observed delay can be any part of the poll's interval.
        let deadline = deployment.now() + longest.unwrap_or_default() + SLOWEST_POLL;

        while deployment.now() < deadline && deployment.has_due_job().await? {
            deployment.pass(pause).await;
            deployment
                .watch(async |_, quiet| Ok(quiet >= pause))
                .await?;
        }
        Ok(())
    }

    /// Skips time until the late work of a message is done. Its calls begin at the index `first`.
    async fn await_late_work(&self, number: u32, first: usize) {
        let deployment = self.deployment;
        for (kind, late) in &self.run.late {
            if self.run.defers_late_work || kind.as_deref() == self.run.load.kind_of(number) {
                // The last call can also occur earlier, as with the first of two reminders.
                deployment.skip_until(late.delay, self.pace, || false).await;
                let is_done = || late.is_among(&deployment.calls().answered[first..]);
                deployment
                    .skip_until(horizon(deployment.manifest()), self.pace, is_done)
                    .await;
            }
        }
    }

    /// Skips time until the jobs are done that a worker begins only after the slow job before them.
    async fn await_slow_jobs(&self, pause: Duration) -> Result<(), RehearsalError> {
        let deployment = self.deployment;
        let is_running = |reason: &Reason| matches!(reason, Reason::Queue { in_flight: 1.., .. });
        for _earlier_message in &self.calls {
            deployment
                .watch(async |_, quiet| Ok(quiet >= pause))
                .await?;
            if !deployment.pending().await?.iter().any(is_running) {
                break;
            }
            let first = deployment.calls().answered.len();
            let is_done = || {
                let mut late = self.run.late.iter();
                late.any(|(_, late)| late.is_among(&deployment.calls().answered[first..]))
            };
            deployment
                .skip_until(horizon(deployment.manifest()), self.pace, is_done)
                .await;
        }
        Ok(())
    }

    /// Waits until no work has been done for `pause`.
    async fn finish(&mut self, pause: Duration) -> Result<(), RehearsalError> {
        let deployment = self.deployment;
        let is_done = async |pending: &[Reason], quiet| {
            self.leaves_delayed = pending.iter().any(is_only_delayed);
            // With a clock, the search for late work finds what a timer brings.
            let is_idle = if deployment.is_skipping() {
                // A job in flight may only be slow, and its pauses set the pace of the tests.
                pending.iter().all(|reason| {
                    is_only_delayed(reason)
                        && !matches!(reason, Reason::Queue { in_flight: 1.., .. })
                })
            } else {
                // A relay with a slow timer has done nothing yet, although the work is not finished.
                pending.is_empty()
                    && !(self.calls.is_empty()
                        && deployment.activity(|activity| activity.has_silent_process()))
            };
            Ok(is_idle && quiet >= pause)
        };
        let unfinished = tokio::select! {
            watched = deployment.watch(is_done) => watched?,
            crash_loop = deployment.rehearsal().wait_for_crash_loop() => {
                self.assessment.add(Mark::Stuck, ReasonId::UnfinishedWork, crash_loop.to_string());
                None
            }
        };
        if let Some(mut unfinished) = unfinished {
            self.leaves_delayed = unfinished.reasons.iter().any(is_only_delayed);
            unfinished.reasons.retain(|reason| !is_only_delayed(reason));
            self.assessment
                .add_unfinished(&unfinished, None, deployment.manifest());
        }
        Ok(())
    }
}

async fn start(context: &Context, part: Part, setup: &Setup) -> Result<Deployment, RehearsalError> {
    let plan = setup.plan(context);
    let title = format!("control run {}", setup.name);
    context
        .start(part, &setup.name, &title, &plan, &setup.load)
        .await
        .map(Deployment::into_control)
}

/// Starts all deployments, or none.
pub(crate) async fn start_all(
    context: &Context,
    part: Part,
    setups: impl Iterator<Item = Setup>,
) -> Result<Vec<Deployment>, RehearsalError> {
    let starting = setups.map(async |setup| {
        let _core = context.starts.admit().await;
        start(context, part, &setup).await
    });
    let mut deployments = Vec::new();
    let mut failure = None;
    for result in join_all(starting).await {
        match result {
            Ok(deployment) => deployments.push(deployment),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    let Some(error) = failure else {
        return Ok(deployments);
    };
    let ending = deployments.into_iter();
    join_all(ending.map(|deployment| deployment.end(Conclusion::Error, vec![error.to_string()])))
        .await;
    Err(error)
}

/// Ends the fault-free runs, and checks that they passed.
pub(crate) async fn end_all(
    manifest: &Manifest,
    deployments: Vec<Deployment>,
    results: Result<Vec<Unchecked>, RehearsalError>,
) -> Result<Vec<FaultFree>, ExploreError> {
    let ending = deployments
        .into_iter()
        .enumerate()
        .map(|(index, deployment)| {
            let (conclusion, problems) = conclude(results.as_ref().map(|all| &all[index]));
            deployment.end(conclusion, problems)
        });
    let ended = join_all(ending).await;
    let refusals = ended.iter().flat_map(|run| run.refusals.iter().cloned());
    let refusals = Vec::from_iter(refusals.collect::<BTreeSet<_>>());
    let results = results.map_err(|error| error.after(&refusals))?;
    let checked = results.into_iter().zip(ended);
    let checked = checked.map(|(result, ended)| result.check(manifest, ended));
    Ok(checked.collect::<Result<_, _>>()?)
}

/// Ends a fault-free run, and keeps its processes if they have a saved state.
pub(crate) async fn end_keeping(
    manifest: &Manifest,
    deployment: Deployment,
    result: Result<Unchecked, RehearsalError>,
) -> (Result<FaultFree, ExploreError>, Option<Paused>) {
    let (conclusion, problems) = conclude(result.as_ref());
    let unfit = Some(Vec::new());
    let (ended, paused) = deployment.end_test(conclusion, problems, unfit).await;
    let run = match result {
        Ok(result) => result.check(manifest, ended).map_err(ExploreError::from),
        Err(error) => Err(error.after(&ended.refusals).into()),
    };
    (run, paused)
}

fn conclude(result: Result<&Unchecked, &RehearsalError>) -> (Conclusion, Vec<String>) {
    match result {
        Ok(Unchecked { assessment, .. }) => (assessment.mark().conclusion(), assessment.describe()),
        Err(error) => (Conclusion::Error, vec![error.to_string()]),
    }
}

impl Unchecked {
    fn check(mut self, manifest: &Manifest, ended: Ended) -> Result<FaultFree, JudgeError> {
        self.run.file_access = ended.file_access;
        if !self.is_repeat {
            let check = Check::new(&ended.check, &ended.entries);
            self.assessment.add_check(&check, self.has_aged);
        }
        if self.assessment.mark() == Mark::Survived {
            return Ok(self.run);
        }
        let mut reasons = self.assessment.describe();
        let exception = self.run.symptoms.exceptions.last();
        reasons.extend(exception.map(|trace| trace.explain(manifest, &self.run.calls)));
        Err(JudgeError::FailsWithoutFaults {
            mark: self.assessment.mark(),
            reasons,
            history: ended.history,
        })
    }
}

/// Restarts every process with SIGKILL, and with SIGTERM too if `graceful`. Returns the state after
/// each restart.
pub(crate) async fn restart_all(
    deployment: &Deployment,
    graceful: bool,
) -> Result<Vec<State>, RehearsalError> {
    let mut states = Vec::new();
    let signals = [Some(Signal::SIGKILL), graceful.then_some(Signal::SIGTERM)];
    for signal in signals.into_iter().flatten() {
        let mut processes = deployment.rehearsal().incarnations();
        processes.retain(|process| {
            deployment.manifest().processes[&process.role].restart != Restart::Never
        });
        try_join_all(processes.iter().map(async |process| {
            let rehearsal = deployment.rehearsal();
            match rehearsal.signal_one(process.clone(), signal).await {
                // PID 1 of a container can ignore SIGTERM. A deploy then kills it.
                Err(_) if signal == Signal::SIGTERM => {
                    rehearsal
                        .signal_one(process.clone(), Signal::SIGKILL)
                        .await?;
                }
                sent => sent?,
            }
            kill_if_slow_to_exit(deployment, process).await
        }))
        .await?;
        deployment.disturb();
        deployment.wait_until_steady().await?;
        states.push(deployment.state().await?);
    }
    Ok(states)
}
