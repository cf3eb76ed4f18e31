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
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use rehearsal_checker::history::Conclusion;
use rehearsal_core::evidence::{AnsweredCall, Moment};
use rehearsal_core::ids::Incarnation;
use rehearsal_engine::rehearsal::{RehearsalError, Stride};
use rehearsal_manifest::Manifest;
use rehearsal_run::scheduler::on_new_thread;
use rehearsal_verdict::behavior::servers;
use rehearsal_verdict::compare::State;
use rehearsal_verdict::model::kinds::{job_of, kinds};
use rehearsal_verdict::model::point::Load;
use rehearsal_verdict::model::routine::{ProcessCalls, Routine};
use rehearsal_verdict::recording::control::{FaultFree, FirstControls, Purpose, Variant};
use rehearsal_verdict::timing::activity::is_started_up;
use rehearsal_verdict::timing::finish::{Pace, TICK, poll_interval};
use rehearsal_verdict::timing::horizon::LATE;
use rehearsal_verdict::{Guarantee, JudgeError, Request};
use tokio::sync::{mpsc, oneshot, watch};

use crate::error::ExploreError;
use crate::observe::pair::{Aging, AgingRequest, Link, Pair, first_runs};
use crate::observe::serial::{Setup, idle_setup, restart_all, start_all};
use crate::system::clock::{now, sleep};
use crate::system::deployment::{Context, Deployment};
use crate::system::timings::Part;

/// The results of the first control runs.
pub(crate) struct Controls {
    pub(crate) recorded: FirstControls,
    /// The calls that a system has made in the minutes after all its work was done.
    pub(crate) afterward: Vec<AnsweredCall>,
}

/// Runs all controls. Sends the routine to `routine` as it becomes known.
pub(crate) async fn run_controls(
    context: &Context,
    routine: &watch::Sender<Arc<Routine>>,
    loads: &[Load],
) -> Result<Controls, ExploreError> {
    let _timer = context.timings.begin(Part::Controls);
    let [first, second] = Variant::pair(Purpose::First);
    let setups = [idle_setup("idle", second), idle_setup("restart", first)];
    // A sample can fail to load, which must not take the idle runs with it.
    let first = loads.iter().take(1).filter(|load| !load.is_sample());
    let first_setups = first.flat_map(|load| first_runs(context, load).map(|run| Setup::of(&run)));
    let mut deployments = start_all(
        context,
        Part::Controls,
        setups.into_iter().chain(first_setups),
    )
    .await?;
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
pub(crate) fn loads(manifest: &Manifest, request: &Request) -> Vec<Load> {
    let counts: BTreeSet<u32> = request
        .fault_kinds
        .iter()
        .map(|fault| request.messages_for(*fault))
        .collect();
    let mut loads = Vec::new();
    for kind in kinds(manifest) {
        let job = job_of(manifest, kind.as_ref());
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

/// `deployments` has the idle run, the restart run and the runs of the first load, in that order.
/// The caller ends those that are left in it.
async fn observe(
    context: &Context,
    routine: &watch::Sender<Arc<Routine>>,
    loads: &[Load],
    deployments: &mut Vec<Deployment>,
) -> Result<Controls, ControlError> {
    wait_for_startup(context, deployments).await?;
    // Record what the two systems without work have done by the end of their startup.
    let mut startup = deployments[0].calls().answered.clone();
    let started_up = deployments[0].now();
    let mut idle = vec![deployments[0].state().await?, deployments[1].state().await?];
    let starts = deployments[1..]
        .iter()
        .flat_map(|deployment| deployment.calls().running.clone());
    let other_starts = RefCell::new(starts.collect());
    let first = Some(deployments.split_off(2)).filter(|first| !first.is_empty());
    let (requests, received) = mpsc::unbounded_channel();
    let (longest_run, seen_length) = watch::channel(context.manifest().limits.observe);
    let (afterward, seen_afterward) = watch::channel(Vec::new());
    let link = Link {
        longest_run,
        afterward,
        requests,
    };
    let observer = Observer {
        context,
        routine,
        idle: &deployments[0],
        restart: &deployments[1],
        started_up,
        longest_run: seen_length,
        learned: RefCell::default(),
        other_starts,
        aging: RefCell::default(),
        rare_calls: RefCell::default(),
    };
    // The other runs need the routine to tell when they are finished. Without a clock, they cannot
    // get ahead of the idle run, so they need not wait for it.
    if observer.idle.is_skipping() {
        observer.catch_up().await;
    }
    // Three things run at once: the idle run keeps learning the routine, the fault-free pairs run,
    // and the restart run restarts its processes and then skips time when a pair asks for it.
    let restart_run = async {
        let states = observer.restart().await;
        observer.answer(received).await;
        states
    };
    let pairs = async {
        observer.find_silent_servers(&startup, &link).await;
        run_pairs(context, loads, first, link).await
    };
    let (restarted, results) = tokio::select! {
        biased;
        () = observer.keep_learning() => unreachable!("the loop never ends"),
        done = futures::future::join(restart_run, pairs) => done,
    };
    let mut fault_free = BTreeMap::new();
    let mut failed = Vec::new();
    for (load, result) in results {
        match result {
            Ok(runs) => drop(fault_free.insert(load, runs)),
            Err(error) if load.is_sample() => failed.push((load, error.into_recorded())),
            Err(error) => return Err(ControlError::Workload(error)),
        }
    }
    // Take the last states, once the idle run is as old as the longest fault-free run.
    let mut restarted = restarted?;
    observer.catch_up().await;
    idle.push(observer.idle.state().await?);
    let has_late_work = fault_free.values().any(|runs| !runs[0].late.is_empty());
    if has_late_work || has_met_timer(&fault_free, &observer.aging.borrow(), &context.routine()) {
        // The expected states include what time alone has changed. Add the state of a system without
        // work that has waited too.
        restarted.push(observer.restart.state().await?);
    }
    startup.retain(|answered| !context.routine().is_idle_call(&answered.call));
    let afterward = seen_afterward.borrow().clone();
    let jobs = deployments[0]
        .rehearsal()
        .client()
        .registered_jobs()
        .await?;
    let mut periods = jobs.periods(context.manifest());
    periods.extend(fault_free.iter().filter_map(|(load, runs)| {
        let (job, body) = first_job(context.manifest(), load, &runs[0])?;
        let kind = load.kind.clone().unwrap_or_default();
        Some((kind, jobs.period(job, body)?))
    }));
    let recorded = FirstControls {
        routine: context.routine(),
        idle,
        restarted,
        idle_exceptions: deployments
            .iter()
            .flat_map(Deployment::exceptions)
            .collect(),
        startup,
        has_recurring_job: !observer.aging.into_inner().pending.is_empty(),
        fault_free,
        failed,
        periods,
        registered_jobs: jobs.names,
        timer_calls: afterward
            .iter()
            .map(|answered| (*answered.call.normalized).clone())
            .collect(),
    };
    Ok(Controls {
        recorded,
        afterward,
    })
}

/// Returns the name and the body of the first job of `run`, unless a request has enqueued it. No schedule repeats that.
fn first_job<'r>(
    manifest: &Manifest,
    load: &Load,
    run: &'r FaultFree,
) -> Option<(&'r str, &'r str)> {
    let submit = manifest.messages.submit_of(load.kind.as_deref());
    let job = run.calls.iter().find_map(|call| call.job.as_deref());
    job.zip(run.delivered.as_deref())
        .filter(|_| submit.role().is_none())
}

/// Returns whether a timer has written during only one of a load's two runs.
fn has_met_timer(
    fault_free: &BTreeMap<Load, Vec<FaultFree>>,
    aging: &Aging,
    routine: &Routine,
) -> bool {
    let mut writes = aging
        .calls
        .iter()
        .filter(|timer| timer.wrote && !routine.is_idle_reply(timer));
    writes.any(|timer| {
        let has_it = |run: &FaultFree| {
            run.calls
                .iter()
                .any(|answered| answered.call.normalized == timer.call.normalized)
        };
        fault_free
            .values()
            .any(|runs| has_it(&runs[0]) != has_it(&runs[1]))
    })
}

/// Runs the *pair* of each load, which is its two fault-free runs, and returns the results in the
/// order of `loads`. No pair starts after one has failed, unless the failed one belongs to a
/// sample. `first` has the deployments of the first load, if they are running.
async fn run_pairs(
    context: &Context,
    loads: &[Load],
    mut first: Option<Vec<Deployment>>,
    link: Link,
) -> Vec<(Load, Result<Vec<FaultFree>, ExploreError>)> {
    let has_failed = Cell::new(false);
    let budget = RefCell::new(context.budget.clone());
    let run = async |load: &Load, started: Option<Vec<Deployment>>| {
        if !budget.borrow_mut().admit(load, now()) {
            return (load.clone(), Err(JudgeError::Postponed.into()));
        }
        let pair = Pair {
            context: context.clone(),
            load: load.clone(),
            link: link.clone(),
        };
        let result = if started.is_some() {
            // A deployment cannot leave the thread of its proxies.
            pair.run(started).await
        } else {
            on_new_thread(async move || pair.run(None).await)
                .await
                .unwrap_or_else(|error| Err(RehearsalError::Thread(error).into()))
        };
        if result.is_ok() {
            budget.borrow_mut().record_success(load);
        } else if !load.is_sample() {
            has_failed.set(true);
        }
        (load.clone(), result)
    };
    let pairs = loads
        .iter()
        .take_while(|_| !has_failed.get())
        .map(|load| run(load, first.take()));
    // A pair keeps about half a core busy, because its processes also wait at their start.
    let width = context.request.jobs.get().saturating_mul(2);
    let mut results: Vec<_> = futures::stream::iter(pairs)
        .buffer_unordered(width)
        .collect()
        .await;
    results.sort_by_key(|(load, _)| loads.iter().position(|other| other == load));
    results
}

/// Drives the two systems without work beside the fault-free runs.
struct Observer<'a> {
    context: &'a Context,
    routine: &'a watch::Sender<Arc<Routine>>,
    idle: &'a Deployment,
    restart: &'a Deployment,
    /// The end of the idle run's startup.
    started_up: Moment,
    /// See [`Link::longest_run`].
    longest_run: watch::Receiver<Duration>,
    /// The routine that the idle run has shown, and after how long.
    learned: RefCell<(Routine, Duration)>,
    /// The processes of other runs, which confirm the routine.
    other_starts: RefCell<Vec<(Incarnation, ProcessCalls)>>,
    aging: RefCell<Aging>,
    /// See [`Routine::add_rare_calls`].
    rare_calls: RefCell<Vec<AnsweredCall>>,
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
        let longest_run = *self.longest_run.borrow();
        // Every test waits for the calls of the routine, so it must not grow with the number of loads.
        if self.learned.borrow().1 < longest_run {
            self.idle
                .pass((self.started_up + longest_run) - self.idle.now())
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

    /// Lets later deployments leave out the servers that do nothing by themselves.
    async fn find_silent_servers(&self, startup: &[AnsweredCall], link: &Link) {
        let context = self.context;
        let mut roles = servers::candidates(context.manifest());
        roles.retain(|role| servers::silent(role, &context.routine(), startup, &[]));
        if roles.is_empty()
            || context.stride == Stride::Careful
            || self.restart.waits_in_real_time()
        {
            return;
        }
        let began = self.restart.now();
        let pace = Pace {
            observe: context.manifest().limits.observe,
            longest_pause: Duration::ZERO,
        };
        let aging = link.ask(AgingRequest::Reach(LATE, pace)).await;
        roles.retain(|role| servers::silent(role, &context.routine(), startup, &aging.calls));
        if self.restart.now() - began >= LATE {
            *context.on_demand.roles() = roles;
        }
    }

    /// Returns the states of the restart run.
    async fn restart(&self) -> Result<Vec<State>, RehearsalError> {
        let mut faults = self.context.request.fault_kinds.iter();
        let graceful = faults.any(|fault| fault.guarantee() == Guarantee::Shutdown);
        let end = self.restart.now() + self.context.manifest().limits.observe;
        let mut states = restart_all(self.restart, graceful).await?;
        self.restart.pass(end - self.restart.now()).await;
        states.push(self.restart.state().await?);
        let pending = self.restart.pending().await?;
        self.aging.borrow_mut().pending = pending;
        self.other_starts
            .borrow_mut()
            .extend(self.restart.calls().running.clone());
        self.publish();
        Ok(states)
    }

    /// Answers the pairs one at a time, until the last one has ended.
    async fn answer(
        &self,
        mut requests: mpsc::UnboundedReceiver<(AgingRequest, oneshot::Sender<Aging>)>,
    ) {
        while let Some((request, sender)) = requests.recv().await {
            match request {
                AgingRequest::Report => {}
                AgingRequest::Reach(age, pace) => self.reach(age, pace).await,
                AgingRequest::AddRareCalls => {
                    self.rare_calls.replace(self.aging.borrow().calls.clone());
                    self.publish();
                }
            }
            let _ = sender.send(self.aging.borrow().clone());
        }
    }

    /// Skips time in the restart run, unless another pair has already brought it to `age`.
    async fn reach(&self, age: Duration, pace: Pace) {
        let missing = age.saturating_sub(self.aging.borrow().age);
        if missing.is_zero() {
            return;
        }
        let earlier_count = self.restart.calls().answered.len();
        self.restart.skip_until(missing, pace, || false).await;
        let mut aging = self.aging.borrow_mut();
        aging.age = age;
        aging
            .calls
            .extend_from_slice(&self.restart.calls().answered[earlier_count..]);
    }
}

/// Waits until the processes of all deployments have made their startup calls, and notes what a start costs.
async fn wait_for_startup(
    context: &Context,
    deployments: &[Deployment],
) -> Result<(), RehearsalError> {
    let manifest = deployments[0].manifest();
    let began = deployments[0].now();
    loop {
        let times: BTreeSet<Moment> = deployments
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
            context.start_cost.get_or_init(|| deployments[0].cpu_time());
            return Ok(());
        }
        // This fails if a process is in a crash loop.
        deployments[0].pending().await?;
        // The runs are compared with each other, so those that are ahead wait.
        let next = now + poll_interval(now - began);
        join_all(
            deployments
                .iter()
                .map(|deployment| deployment.pass(next - deployment.now())),
        )
        .await;
    }
}
