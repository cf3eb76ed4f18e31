//! The first control runs, which inject no faults.
//!
//! | Control | Shows |
//! |---|---|
//! | idle | The startup calls, polls and heartbeats, and the state that they write |
//! | restart | The state that a restart alone changes, and then what time alone causes |
//! | fault-free, twice for each workload | The expected state, the values that vary, and late work |
//!
//! The first two serve all workloads. The idle run lasts as long as the longest fault-free run, so
//! it shows every periodic call that they make.
//!
//! The *routine* is the set of calls that the processes make without any work. A *load* is the kind
//! and number of messages that a run submits. *Late work* is work that a message causes only after
//! the system has fallen silent, such as a delayed job. A *variant* selects where the database
//! sequences start, so that generated IDs differ between two runs.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::future::join_all;
use rehearsal_checker::history::Conclusion;
use rehearsal_core::ids::Incarnation;
use rehearsal_engine::rehearsal::{AnsweredCall, Reason, RehearsalError};
use tokio::sync::{Mutex, watch};

use crate::compare::State;
use crate::judge::finish::{Pace, TICK, poll_interval};
use crate::judge::health::StackTrace;
use crate::judge::horizon::{LATE, horizon};
use crate::model::error::ExploreError;
use crate::model::fault_kind::FaultKind;
use crate::model::point::Load;
use crate::model::routine::{ProcessCalls, Routine};
use crate::observe::late::LateWork;
use crate::observe::serial::{
    FaultFree, Serial, end_all, idle_setup, restart_all, start_all, submit_all,
};
use crate::plan::{job_of, kinds};
use crate::system::activity::is_started_up;
use crate::system::clock::sleep;
use crate::system::deployment::{Context, Deployment};
use crate::system::timings::Part;

/// The search for late work lasts this long even without a sign of any, because a job can wait in a
/// table that is not declared as a queue. Sweepers that expire finished work come later than this.
const MIN_SEARCH: Duration = Duration::from_mins(15);

/// The results of the control runs.
pub(crate) struct Controls {
    /// States of systems that had no work.
    pub(crate) idle: Vec<State>,
    /// States of a system that had no work and was restarted.
    pub(crate) restarted: Vec<State>,
    /// The exceptions that those systems have printed.
    pub(crate) idle_exceptions: Vec<StackTrace>,
    /// The calls that the processes make only at startup.
    pub(crate) startup: Vec<AnsweredCall>,
    /// The calls that a system has made in the minutes after all its work was done.
    pub(crate) afterward: Vec<AnsweredCall>,
    /// Whether a job is waiting even without any message.
    pub(crate) has_recurring_job: bool,
    /// Two fault-free runs for each kind and number of messages.
    pub(crate) fault_free: BTreeMap<Load, Vec<FaultFree>>,
    /// The samples whose runs did not pass. They do not stop the others.
    pub(crate) failed: Vec<(Load, ExploreError)>,
    pub(crate) registered_jobs: BTreeSet<String>,
}

/// Runs all controls. Sends the routine to `routine` as it becomes known.
pub(crate) async fn run_controls(
    context: &Context,
    routine: &watch::Sender<Arc<Routine>>,
    loads: &[Load],
) -> Result<Controls, ExploreError> {
    let _timer = context.timings.begin(Part::Controls);
    // The restart run has the variant of the tests, so that it restarts from the same snapshots.
    let setups = [idle_setup("idle", 1), idle_setup("restart", 0)];
    // A sample can fail to load, which must not take the idle runs with it.
    let first = loads.iter().take(1).filter(|load| !load.is_sample());
    let first_setups = first.flat_map(|load| first_runs(context, load).map(|run| run.setup()));
    let mut deployments = start_all(context, setups.into_iter().chain(first_setups)).await?;
    let controls = observe(context, routine, loads, &mut deployments).await;
    let ending = deployments
        .into_iter()
        .map(|deployment| deployment.end(Conclusion::Passed, Vec::new()));
    let ended = join_all(ending).await;
    controls.map_err(|error| match error {
        ControlError::WithoutWork(error) => error.after(&ended[0].refusals).into(),
        ControlError::Workload(error) => error,
    })
}

enum ControlError {
    /// The refused connections that may explain this error are known only once its run has ended.
    WithoutWork(RehearsalError),
    Workload(ExploreError),
}

impl From<RehearsalError> for ControlError {
    fn from(error: RehearsalError) -> Self {
        Self::WithoutWork(error)
    }
}

/// Returns the workloads that the request may need.
pub(crate) fn loads(context: &Context) -> Vec<Load> {
    let request = &context.request;
    let counts: BTreeSet<u32> = request
        .fault_kinds
        .iter()
        .map(|fault| request.messages_for(*fault))
        .collect();
    let mut loads = Vec::new();
    for kind in kinds(context.manifest()) {
        let job = job_of(context.manifest(), kind.as_ref());
        if !request.selects_kind(kind.as_ref(), job.as_ref().map(std::slice::from_ref)) {
            continue;
        }
        loads.extend(counts.iter().map(|count| Load {
            kind: kind.clone(),
            messages: *count,
            ..Load::default()
        }));
    }
    loads
}

/// Returns the least that the two fault-free runs of `load` must do.
fn plain_runs(context: &Context, load: &Load) -> [Serial; 2] {
    [0, 1].map(|variant| Serial {
        // One more message shows which values belong to a process.
        extra: u32::from(variant == 0 && load.messages > 1),
        ..Serial::new(load, variant, context.manifest().limits.observe)
    })
}

/// Like [`plain_runs`], but the runs go on, so that they are also the controls for a follow-up
/// message and for a race. A message costs far less than a deployment.
fn first_runs(context: &Context, load: &Load) -> [Serial; 2] {
    let mut runs = plain_runs(context, load);
    let request = &context.request;
    if !request.every
        && request
            .fault_kinds
            .iter()
            .any(|fault| !fault.stops_process())
    {
        // Both runs need the next message. The first needs another, as in `plain_runs`.
        runs[0].extra = 2;
        runs[1].extra = 1;
    }
    runs
}

/// `deployments` has the idle run, the restart run and the runs of the first load, in that order.
/// The caller ends those that are left in it.
async fn observe(
    context: &Context,
    routine: &watch::Sender<Arc<Routine>>,
    loads: &[Load],
    deployments: &mut Vec<Deployment>,
) -> Result<Controls, ControlError> {
    wait_for_startup(deployments).await?;
    let mut startup = deployments[0].calls().answered.clone();
    let started_up = deployments[0].now();
    let mut idle = vec![deployments[0].state().await?, deployments[1].state().await?];
    let starts = deployments[1..]
        .iter()
        .flat_map(|deployment| deployment.calls().running.clone());
    let other_starts = RefCell::new(starts.collect());
    let mut first = Some(deployments.split_off(2)).filter(|first| !first.is_empty());
    let observer = Observer {
        context,
        routine,
        idle: &deployments[0],
        restart: &deployments[1],
        started_up,
        longest_run: Cell::new(context.manifest().limits.observe),
        learned: RefCell::default(),
        other_starts,
        aging: Mutex::default(),
        rare_calls: RefCell::default(),
        afterward: RefCell::default(),
        has_failed: Cell::new(false),
    };
    // The other runs need the routine to tell when they are finished. Without a clock, they cannot
    // get ahead of the idle run, so they need not wait for it.
    if observer.idle.is_skipping() {
        observer.catch_up().await;
    }
    let workloads = loads
        .iter()
        .map(|load| observer.run_load(load, first.take()));
    // Each load has two deployments.
    let workloads =
        futures::stream::iter(workloads).buffered(context.request.jobs.get().div_ceil(2).max(2));
    let (restarted, results) = tokio::select! {
        biased;
        () = observer.keep_learning() => unreachable!("the loop never ends"),
        done = futures::future::join(observer.restart(), workloads.collect::<Vec<_>>()) => done,
    };
    let mut fault_free = BTreeMap::new();
    let mut failed = Vec::new();
    for (load, result) in loads.iter().cloned().zip(results) {
        match result {
            Some(Ok(runs)) => drop(fault_free.insert(load, runs)),
            Some(Err(error)) if load.is_sample() => failed.push((load, error)),
            Some(Err(error)) => return Err(ControlError::Workload(error)),
            None => {}
        }
    }
    let mut restarted = restarted?;
    observer.catch_up().await;
    idle.push(observer.idle.state().await?);
    if fault_free.values().any(|runs| !runs[0].late.is_empty()) {
        // The expected states are this old too.
        restarted.push(observer.restart.state().await?);
    }
    startup.retain(|answered| !context.routine().is_idle_call(&answered.call));
    Ok(Controls {
        idle,
        restarted,
        idle_exceptions: deployments
            .iter()
            .flat_map(Deployment::exceptions)
            .collect(),
        startup,
        afterward: observer.afterward.into_inner(),
        has_recurring_job: !observer.aging.into_inner().pending.is_empty(),
        fault_free,
        failed,
        registered_jobs: deployments[0]
            .rehearsal()
            .client()
            .registered_jobs()
            .await?,
    })
}

/// Drives the two systems without work beside the fault-free runs.
struct Observer<'a> {
    context: &'a Context,
    routine: &'a watch::Sender<Arc<Routine>>,
    idle: &'a Deployment,
    restart: &'a Deployment,
    /// The end of the idle run's startup.
    started_up: Instant,
    /// How long a fault-free run has taken at most, without its late work.
    longest_run: Cell<Duration>,
    /// The routine that the idle run has shown, and after how long.
    learned: RefCell<(Routine, Duration)>,
    /// The processes of other runs, which confirm the routine.
    other_starts: RefCell<Vec<(Incarnation, ProcessCalls)>>,
    /// Locks the restart run, which is used to see what time alone causes.
    aging: Mutex<Aging>,
    /// See [`Routine::add_rare_calls`].
    rare_calls: RefCell<Vec<AnsweredCall>>,
    /// See [`Controls::afterward`].
    afterward: RefCell<Vec<AnsweredCall>>,
    has_failed: Cell<bool>,
}

/// What the restart run has done while it skipped time without any message.
#[derive(Default)]
struct Aging {
    /// How much time it has skipped.
    age: Duration,
    calls: Vec<AnsweredCall>,
    /// The work that a system has without any message, such as the next run of a recurring job.
    pending: Vec<Reason>,
}

impl Observer<'_> {
    async fn keep_learning(&self) {
        loop {
            if self.idle.is_skipping() {
                self.catch_up().await;
            } else {
                self.learn();
            }
            sleep(2 * TICK).await;
        }
    }

    /// Lets the idle run get as far as the fault-free runs.
    async fn catch_up(&self) {
        // Every test waits for the calls of the routine, so it must not grow with the number of loads.
        if self.learned.borrow().1 < self.longest_run.get() {
            self.idle
                .pass((self.started_up + self.longest_run.get()) - self.idle.now())
                .await;
            self.learn();
        }
    }

    fn learn(&self) {
        let now = self.idle.now();
        let mut learned = Routine::default();
        for (process, calls) in &self.idle.calls().running {
            learned.learn(&process.role, calls, self.started_up, now);
        }
        self.learned.replace((learned, now - self.started_up));
        self.publish();
    }

    fn publish(&self) {
        let mut routine = self.learned.borrow().0.clone();
        for (process, calls) in &*self.other_starts.borrow() {
            routine.confirm(&process.role, calls, process.start > 1);
        }
        routine.add_rare_calls(&self.rare_calls.borrow());
        self.routine.send_replace(Arc::new(routine));
    }

    /// Returns the states of the restart run.
    async fn restart(&self) -> Result<Vec<State>, RehearsalError> {
        // Hold the lock throughout, because `find_late_work` skips time in the same deployment.
        let mut aging = self.aging.lock().await;
        let graceful = self
            .context
            .request
            .fault_kinds
            .contains(&FaultKind::Terminate);
        let end = self.restart.now() + self.context.manifest().limits.observe;
        let mut states = restart_all(self.restart, graceful).await?;
        self.restart.pass(end - self.restart.now()).await;
        states.push(self.restart.state().await?);
        aging.pending = self.restart.pending().await?;
        self.other_starts
            .borrow_mut()
            .extend(self.restart.calls().running.clone());
        self.publish();
        Ok(states)
    }

    /// Returns the two fault-free runs of `load`, or `None` if another load has already failed.
    async fn run_load(
        &self,
        load: &Load,
        started: Option<Vec<Deployment>>,
    ) -> Option<Result<Vec<FaultFree>, ExploreError>> {
        if self.has_failed.get() {
            return None;
        }
        let result = self.run_pair(load, started).await;
        self.has_failed
            .update(|has_failed| has_failed || result.is_err() && !load.is_sample());
        Some(result)
    }

    /// Makes the two fault-free runs of `load`, and searches the first for late work. Starts over
    /// without the optional messages if there is late work, or if those messages may have caused a
    /// failure.
    async fn run_pair(
        &self,
        load: &Load,
        started: Option<Vec<Deployment>>,
    ) -> Result<Vec<FaultFree>, ExploreError> {
        let context = self.context;
        let runs = first_runs(context, load);
        let deployments = match started {
            Some(deployments) => deployments,
            None => start_all(context, runs.iter().map(Serial::setup)).await?,
        };
        let began = deployments[0].now();
        let record_length = || {
            self.longest_run
                .update(|longest| longest.max(deployments[0].now() - began));
        };
        // The idle run follows this length, and has to keep up while these runs are in progress.
        let keep_recording = async {
            loop {
                record_length();
                sleep(TICK).await;
            }
        };
        let mut results = tokio::select! {
            () = keep_recording => unreachable!("the loop never ends"),
            results = submit_all(&deployments, &runs) => results,
        };
        record_length();
        let mut late = None;
        let mut has_extra_messages = false;
        if let Ok(finished) = &mut results {
            finished[0].has_aged = true;
            has_extra_messages = !finished[1].later.is_empty();
            let pace = Pace {
                observe: runs[0].observe,
                longest_pause: finished[0].longest_pause(context),
            };
            match self.find_late_work(&deployments[0], pace, load).await {
                Ok(found) => late = found,
                Err(error) => results = Err(error),
            }
        }
        // By now, the processes have loaded the classes of their jobs too.
        deployments[1].rehearsal().save_classes().await;
        let results = end_all(context.manifest(), deployments, results).await;
        // A failure at an extra message only rules out the tests that need one.
        if late.is_none() && !(results.is_err() && has_extra_messages) {
            return results;
        }
        let mut runs = plain_runs(context, load);
        // The first pair's states were read before any late work, so the new pair must wait for it.
        for run in &mut runs {
            run.late
                .extend(late.clone().map(|late| (load.kind.clone(), late)));
        }
        let deployments = start_all(context, runs.iter().map(Serial::setup)).await?;
        let results = submit_all(&deployments, &runs).await;
        end_all(context.manifest(), deployments, results).await
    }

    /// Skips time after a fault-free run, until its messages cause nothing more.
    async fn find_late_work(
        &self,
        deployment: &Deployment,
        pace: Pace,
        load: &Load,
    ) -> Result<Option<LateWork>, RehearsalError> {
        let manifest = self.context.manifest();
        let silent_since = deployment.now();
        let find = |idle: &[AnsweredCall]| {
            let mut calls = deployment.calls().answered.clone();
            // A long wait forgets the frequent calls, so `idle` lacks them.
            calls.retain(|call| !self.context.routine().is_idle_reply(call));
            LateWork::find(manifest, &calls, idle, silent_since)
        };
        let mut late = None;
        let mut age = Duration::ZERO;
        // A sample ends in a declared queue, which shows its delayed jobs.
        let least_age = if load.is_sample() { LATE } else { MIN_SEARCH };
        while age < horizon(manifest) && deployment.is_skipping() {
            // The first rounds are too short for a leap. The later ones double the age.
            let length = if age < MIN_SEARCH { LATE } else { age };
            let length = length.min(horizon(manifest).saturating_sub(age));
            let has_skipped = deployment.skip_until(length, pace, || false).await;
            age += length;
            let mut aging = self.aging.lock().await;
            // The suspected calls may come from time alone. Bring the system without messages to
            // the same age, to see whether it makes them too.
            if aging.age < age && find(&aging.calls).is_some() {
                let earlier_count = self.restart.calls().answered.len();
                self.restart
                    .skip_until(age.saturating_sub(aging.age), pace, || false)
                    .await;
                aging.age = age;
                aging
                    .calls
                    .extend_from_slice(&self.restart.calls().answered[earlier_count..]);
            }
            let previous = std::mem::replace(&mut late, find(&aging.calls));
            let may_work = deployment
                .pending()
                .await?
                .iter()
                .any(|reason| !aging.pending.contains(reason))
                || late.is_none() && deployment.activity(|activity| activity.has_silent_process());
            // A round without new calls is not enough while a job is pending or a timer may still
            // fire.
            if !has_skipped || late == previous && !may_work && age >= least_age {
                break;
            }
        }
        if late.is_some() {
            self.rare_calls
                .replace(self.aging.lock().await.calls.clone());
            self.publish();
        } else {
            let mut calls = deployment.calls().answered.clone();
            calls.retain(|answered| answered.call.began > silent_since);
            self.afterward.replace(calls);
        }
        Ok(late)
    }
}

/// Waits until the processes of all deployments have made their startup calls.
async fn wait_for_startup(deployments: &[Deployment]) -> Result<(), RehearsalError> {
    let manifest = deployments[0].manifest();
    let began = deployments[0].now();
    loop {
        let times: BTreeSet<Instant> = deployments
            .iter()
            .map(|deployment| deployment.now())
            .collect();
        let now = times.first().copied().unwrap_or(began);
        let is_over = {
            let calls: Vec<_> = deployments.iter().map(Deployment::calls).collect();
            is_started_up(
                manifest,
                &calls.iter().map(|calls| &**calls).collect::<Vec<_>>(),
                now,
            )
        };
        if is_over || now - began >= manifest.limits.idle {
            return Ok(());
        }
        // This fails if a process is in a crash loop.
        deployments[0].pending().await?;
        // The runs are compared with each other, so those that are ahead wait.
        let next = now + poll_interval(now - began, false);
        join_all(
            deployments
                .iter()
                .map(|deployment| deployment.pass(next - deployment.now())),
        )
        .await;
    }
}
