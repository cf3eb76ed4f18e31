//! One running rehearsal of an exploration. It collects the facts from which `activity` and `finish`
//! decide.

use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use rehearsal_checker::check::CheckResult;
use rehearsal_checker::history::{Conclusion, Entry, Event};
use rehearsal_core::evidence::{AnsweredCall, FileAccess, Moment, Reason, RejectionCause};
use rehearsal_core::ids::{CallId, Incarnation, MessageName};
use rehearsal_core::state::{Record, Store, StoreKind};
use rehearsal_engine::rehearsal::{
    DependencyError, Environment, Housekeeping, LongWait, NotReusable, Passed, Plan, Rehearsal,
    RehearsalError, RehearsalInfo, Stride, Submission, WaitOptions,
};
use rehearsal_manifest::protocol::ReceiveMode;
use rehearsal_manifest::{Manifest, Version};
use rehearsal_verdict::compare::{REPLIES, State};
use rehearsal_verdict::judge::classify::{is_refusal, is_retryable};
use rehearsal_verdict::model::health::{StackTrace, workers};
use rehearsal_verdict::model::kinds::starting_kind;
use rehearsal_verdict::model::point::Load;
use rehearsal_verdict::model::routine::Routine;
use rehearsal_verdict::recording::control::Variant;
use rehearsal_verdict::recording::test::Rejection;
use rehearsal_verdict::timing::activity::{Activity, Calls};
use rehearsal_verdict::timing::finish::{
    MAX_STARTS, MIN_PAUSE, Pace, TICK, TimeLimit, Unfinished, is_only_delayed, is_starting,
    poll_interval, skipping_poll_interval,
};
use rehearsal_verdict::timing::horizon::{Age, LATE, horizon};
use rehearsal_verdict::timing::progress::{Loops, Progress};
use rehearsal_verdict::{FaultKind, Request};
use tokio::sync::{Notify, watch};

use crate::system::budget::ControlBudget;
use crate::system::clock::{now, sleep, wall_time};
use crate::system::file_logs::FileLogs;
use crate::system::on_demand::OnDemand;
use crate::system::refusals::Refusals;
use crate::system::standby::MIN_START_COST;
use crate::system::start_limit::StartLimit;
use crate::system::timings::{CpuMeter, Part, Timer, Timings};

/// How long the client waits before it submits a rejected message again. Without a delay, its
/// retries would fill the history while the server restarts.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The pauses between the reads of a system that takes a lock for each poll. They differ, so that no
/// period fits both.
const LOCK_PAUSES: [Duration; 2] = [Duration::from_millis(70), Duration::from_millis(160)];
/// The value at which database sequences start. A generated ID of this size cannot be mistaken for
/// a count or an amount in the same row.
const FIRST_ID: i64 = 700_000;
/// The distance between the sequences of two control runs. It exceeds the number of IDs that a run
/// uses, so the runs share none.
const ID_DISTANCE: i64 = 110_000;
/// A system that is never idle for this long cannot skip time. A passing test then ends, because it
/// has already been watched for `limits.observe`.
const MAX_LATE_STALL: Duration = Duration::from_secs(5);

/// A library looks for delayed jobs at least this often. `BullMQ` does so every ten seconds.
const OVERDUE_POLL: Duration = Duration::from_secs(15);

/// The routine as far as it is known. It changes only during the control runs.
pub(crate) type SharedRoutine = watch::Receiver<Arc<Routine>>;

/// The things that every rehearsal of an exploration needs.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) environment: Arc<Environment>,
    pub(crate) request: Arc<Request>,
    pub(crate) routine: SharedRoutine,
    pub(crate) stride: Stride,
    pub(crate) timings: Timings,
    /// Empty until the first control runs are over.
    pub(crate) housekeeping: Arc<Housekeeping>,
    /// Empty until the first control runs are over.
    pub(crate) loops: Arc<Loops>,
    /// How far a wait may leap once no work is pending, unless the system may have a
    /// [sweeper](rehearsal_verdict::behavior::sweepers).
    pub(crate) longest_sleep: Option<Duration>,
    /// Whether the next run of a job waits in a queue even without any message.
    pub(crate) has_recurring_job: bool,
    pub(crate) starts: StartLimit,
    /// The CPU time in which the processes of the first deployment have started.
    pub(crate) start_cost: Arc<OnceLock<Duration>>,
    pub(crate) budget: ControlBudget,
    pub(crate) refused_connections: Refusals,
    /// `None` if the results will not be saved.
    pub(crate) file_logs: Option<FileLogs>,
    pub(crate) on_demand: OnDemand,
    /// The version with which the deployments start.
    pub(crate) version: Version,
}

impl Context {
    pub(crate) fn manifest(&self) -> &Arc<Manifest> {
        self.environment.manifest()
    }

    pub(crate) fn routine(&self) -> Arc<Routine> {
        Arc::clone(&self.routine.borrow())
    }

    /// Returns whether fault-free runs should [share their processes](crate::observe::shared).
    pub(crate) fn shares_processes(&self) -> bool {
        self.request.reuse
            && self.stride == Stride::Fast
            && self.start_cost.get() >= Some(&MIN_START_COST)
    }

    /// Returns a copy whose deployments take no shortcuts.
    pub(crate) fn careful(&self) -> Self {
        Self {
            stride: Stride::Careful,
            longest_sleep: None,
            on_demand: OnDemand::default(),
            ..self.clone()
        }
    }

    /// Returns a plan that declares the first `messages` messages of `load`. Database sequences
    /// start at a different high value for each `variant`, so that generated IDs differ between
    /// control runs.
    pub(crate) fn plan(&self, load: &Load, messages: u32, variant: Variant) -> Plan {
        let mut plan = Plan::default();
        plan.set_version(self.version);
        let kinds = &self.manifest().messages.kinds;
        let kind = kinds.keys().next().map_or("plain", String::as_str);
        for number in 1..=messages {
            plan.declare(&message(number), load.kind_of(number).unwrap_or(kind));
        }
        if load.is_race {
            plan.set_sample(starting_kind(self.manifest(), load).cloned());
        }
        for role in self.on_demand.roles().iter() {
            let submit = |number| self.manifest().messages.submit_of(load.kind_of(number));
            if (1..=messages).all(|number| submit(number).role() != Some(role)) {
                plan.start_on_demand(role.clone());
            }
        }
        plan.enable_survey(FIRST_ID + ID_DISTANCE * i64::from(variant.number()));
        if let Some(logs) = &self.file_logs {
            plan.set_file_log(logs.of(load));
        }
        if !self.request.real_time {
            plan.enable_clock();
        }
        if self.request.fault_kinds.contains(&FaultKind::KillChild) {
            plan.enable_child_tracking();
        }
        plan
    }

    /// Returns the header of the rehearsal `name`, and its empty directory.
    fn prepare(&self, name: &str, title: &str) -> (RehearsalInfo, PathBuf) {
        let info = RehearsalInfo {
            run: self.request.run.clone(),
            scenario: title.to_owned(),
            location: name.to_owned(),
            seed: self.request.seed,
            // Ending a visibility timeout early would make the recovery look faster than it is.
            real_time: self.manifest().limits.recovery.is_some() && !self.request.real_time,
        };
        let directory = self.request.directory.join(name);
        // A run that is repeated replaces its files. Usually there are none.
        let _ = std::fs::remove_dir_all(&directory);
        (info, directory)
    }

    /// Starts a deployment that writes its files to the subdirectory `name`. Its CPU time belongs to `part`.
    pub(crate) async fn start(
        &self,
        part: Part,
        name: &str,
        title: &str,
        plan: &Plan,
        load: &Load,
    ) -> Result<Deployment, RehearsalError> {
        let (info, directory) = self.prepare(name, title);
        let started = now().into();
        let clock = wall_time();
        let rehearsal = Rehearsal::start(&self.environment, plan, &info, directory).await;
        if let Err(RehearsalError::Refused { refusals, .. }) = &rehearsal {
            self.refused_connections.add(refusals, load.is_sample());
        }
        let lasting = Lasting {
            rehearsal: rehearsal?,
            clock,
            saved_at: OnceCell::new(),
            calls: RefCell::default(),
            meter: CpuMeter::new(&self.timings, part),
        };
        Ok(self.begin(lasting, started, plan, load))
    }

    /// Like [`Self::start`], but on the processes of an earlier test. Ends them if that fails.
    pub(crate) async fn resume(
        &self,
        paused: Paused,
        name: &str,
        title: &str,
        plan: &Plan,
        load: &Load,
    ) -> Result<Deployment, NotReusable> {
        let Paused { mut lasting, unfit } = paused;
        let (info, directory) = self.prepare(name, title);
        lasting.switch(Part::Reset);
        let started = lasting.rehearsal.timekeeper().time().now().into();
        if let Err(reason) = lasting
            .rehearsal
            .resume(plan, &info, directory, &unfit)
            .await
        {
            lasting.rehearsal.end().await;
            return Err(reason);
        }
        let calls = lasting.calls.take();
        lasting.calls = calls
            .for_next_test(&lasting.rehearsal.incarnations())
            .into();
        let now = lasting.rehearsal.timekeeper().time().wall_time();
        let deployment = Deployment {
            earlier_tests: lasting.saved_at.get().map(|saved_at| *saved_at..now),
            ..self.begin(lasting, started, plan, load)
        };
        if self.has_recurring_job {
            deployment.await_overdue_jobs().await;
        }
        Ok(deployment)
    }

    fn begin(&self, lasting: Lasting, started: Moment, plan: &Plan, load: &Load) -> Deployment {
        Deployment {
            lasting,
            earlier_tests: None,
            on_demand: self.on_demand.clone(),
            refused_connections: self.refused_connections.clone(),
            is_sample: load.is_sample(),
            routine: self.routine.clone(),
            messages: plan.messages().count(),
            started,
            disturbed: Cell::new(started),
            open_submissions: Cell::new(0),
            uncertain_submission: OnceCell::new(),
            has_repeated: Cell::new(false),
            withholding: RefCell::default(),
            stride: self.stride,
            housekeeping: Arc::clone(&self.housekeeping),
            loops: Arc::clone(&self.loops),
            has_hurried: Cell::new(false),
            is_race: load.is_race,
            is_control: false,
            is_repeating: Cell::new(false),
            refusals: RefCell::default(),
            hang: Notify::new(),
        }
    }
}

/// Returns how to skip `age`.
fn wait_options(
    age: Age,
    manifest: &Manifest,
    pace: Pace,
    is_idle: bool,
    stride: Stride,
) -> WaitOptions {
    let limits = &manifest.limits;
    let horizon = horizon(manifest);
    let (length, max_stall) = match age {
        Age::Late => (LATE.min(horizon), MAX_LATE_STALL),
        // A lease of exactly this length must expire, and the next sweep must find it.
        Age::Horizon => (horizon.mul_f64(1.1).max(limits.idle), limits.idle),
    };
    WaitOptions {
        length,
        exact: 2 * pace.job_pause(),
        // With the margin, a retry that is due exactly at `observe` is still seen.
        pause: Some(pace.observe.mul_f64(1.25) + pace.job_pause()),
        max_stall,
        is_idle,
        stride,
    }
}

pub(crate) fn message(number: u32) -> MessageName {
    MessageName::new(format!("M{number}"))
}

/// The part of a deployment that can outlast a test.
struct Lasting {
    rehearsal: Rehearsal,
    /// When the deployment started.
    clock: SystemTime,
    /// When the state was saved from which further tests start.
    saved_at: OnceCell<SystemTime>,
    calls: RefCell<Calls>,
    meter: CpuMeter,
}

impl Lasting {
    fn switch(&self, part: Part) {
        self.meter.switch(part, || self.rehearsal.cpu_times());
    }
}

/// A deployment between two tests.
pub(crate) struct Paused {
    lasting: Lasting,
    /// The processes that the next test must replace.
    unfit: Vec<Incarnation>,
}

impl Paused {
    pub(crate) async fn end(mut self) {
        self.lasting.rehearsal.end().await;
    }
}

/// A running rehearsal.
pub(crate) struct Deployment {
    lasting: Lasting,
    /// The time that has gone by in other tests on the same processes. No record can be from then.
    earlier_tests: Option<Range<SystemTime>>,
    on_demand: OnDemand,
    refused_connections: Refusals,
    is_sample: bool,
    routine: SharedRoutine,
    messages: usize,
    started: Moment,
    /// When the harness last submitted a message or injected a fault.
    disturbed: Cell<Moment>,
    /// The number of submissions that are waiting for their result.
    open_submissions: Cell<u32>,
    /// Why the client first repeated a submission that may have succeeded.
    uncertain_submission: OnceCell<String>,
    /// Whether the client has repeated a submission.
    has_repeated: Cell<bool>,
    /// The messages for whose submissions the deliveries wait.
    withholding: RefCell<BTreeSet<u32>>,
    stride: Stride,
    housekeeping: Arc<Housekeeping>,
    loops: Arc<Loops>,
    /// Whether a fast wait has begun.
    has_hurried: Cell<bool>,
    /// See [`Load::is_race`].
    is_race: bool,
    /// Whether this is a control run, which gets no faults.
    is_control: bool,
    /// Whether the first message races with its own repeat.
    is_repeating: Cell<bool>,
    /// In a race: the status of each message that the system has refused.
    refusals: RefCell<BTreeMap<u32, u16>>,
    /// Tells the open submissions about [`Self::abandon`].
    hang: Notify,
}

/// The record of a rehearsal that has ended.
pub(crate) struct Ended {
    pub(crate) check: CheckResult,
    /// The history entries from before the shutdown.
    pub(crate) entries: Vec<Entry>,
    pub(crate) history: PathBuf,
    pub(crate) calls: Vec<AnsweredCall>,
    /// See [`Rehearsal::refusals`].
    pub(crate) refusals: Vec<String>,
    pub(crate) network_warnings: Vec<String>,
    pub(crate) file_access: FileAccess,
}

impl Deployment {
    pub(crate) fn into_control(self) -> Self {
        Self {
            is_control: true,
            ..self
        }
    }

    pub(crate) fn count_cpu_for(&self, part: Part) {
        self.lasting.switch(part);
    }

    /// Begins another part of a test.
    pub(crate) fn begin_part<'t>(&self, timings: &'t Timings, part: Part) -> Timer<'t> {
        self.count_cpu_for(part);
        timings.begin(part)
    }

    pub(crate) fn rehearsal(&self) -> &Rehearsal {
        &self.lasting.rehearsal
    }

    pub(crate) fn manifest(&self) -> &Manifest {
        self.rehearsal().manifest()
    }

    pub(crate) fn routine(&self) -> Arc<Routine> {
        Arc::clone(&self.routine.borrow())
    }

    /// Returns the time that the processes see.
    pub(crate) fn now(&self) -> Moment {
        self.rehearsal().timekeeper().time().now().into()
    }

    /// Returns whether waiting for this deployment takes CPU time instead of real time.
    pub(crate) fn is_skipping(&self) -> bool {
        let time = self.rehearsal().timekeeper().time();
        time.obstacle().is_none() && !time.skipped().is_zero()
    }

    /// Returns whether time can never be skipped. On a busy machine, the first skip can come late.
    pub(crate) fn waits_in_real_time(&self) -> bool {
        let time = self.rehearsal().timekeeper().time();
        time.clock().is_none() || time.obstacle().is_some()
    }

    /// Returns whether `condition` became true within `timeout` of the deployment's time.
    pub(crate) async fn wait_until(
        &self,
        timeout: Duration,
        mut condition: impl FnMut() -> bool,
    ) -> bool {
        let started = self.now();
        let deadline = started + timeout;
        while !condition() {
            if self.now() >= deadline {
                return false;
            }
            self.pass(poll_interval(self.now() - started)).await;
        }
        true
    }

    /// Begins to skip `age`. Returns `None` if the deployment has no clock.
    pub(crate) fn begin_wait(&self, age: Age, pace: Pace, is_idle: bool) -> Option<LongWait<'_>> {
        self.begin(wait_options(
            age,
            self.manifest(),
            pace,
            is_idle,
            self.stride,
        ))
    }

    /// Begins to skip `length` while work is pending.
    pub(crate) fn begin_skip(
        &self,
        length: Duration,
        pace: Pace,
        stride: Stride,
    ) -> Option<LongWait<'_>> {
        let is_idle = false;
        let options = wait_options(Age::Horizon, self.manifest(), pace, is_idle, stride);
        self.begin(WaitOptions { length, ..options })
    }

    fn begin(&self, options: WaitOptions) -> Option<LongWait<'_>> {
        let mut wait = self.rehearsal().timekeeper().begin(options)?;
        wait.set_housekeeping(Arc::clone(&self.housekeeping));
        self.has_hurried.set(self.stride == Stride::Fast);
        Some(wait)
    }

    pub(crate) fn has_hurried(&self) -> bool {
        self.has_hurried.get()
    }

    /// Waits for a short time, in which every timer fires on time.
    pub(crate) async fn pass(&self, duration: Duration) {
        self.rehearsal().timekeeper().pass(duration).await;
    }

    /// Skips up to `length`, and asks `is_done` whenever the system has done something new. Returns
    /// `false` if the time could not be skipped.
    pub(crate) async fn skip_until(
        &self,
        length: Duration,
        pace: Pace,
        is_done: impl Fn() -> bool,
    ) -> bool {
        let is_idle = true;
        let options = wait_options(Age::Late, self.manifest(), pace, is_idle, self.stride);
        let max_stall = if self.is_skipping() {
            self.manifest().limits.idle
        } else {
            options.max_stall
        };
        let Some(mut wait) = self.begin(WaitOptions {
            length,
            max_stall,
            ..options
        }) else {
            return false;
        };
        while !is_done() {
            match wait.next().await {
                Passed::Activity => {}
                passed => return passed == Passed::End,
            }
        }
        true
    }

    /// Moves the clock of an idle system by `length`, in as few steps as possible. Returns whether it has
    /// got that far.
    pub(crate) async fn leap(&self, length: Duration, pace: Pace) -> bool {
        let is_idle = true;
        let options = wait_options(Age::Horizon, self.manifest(), pace, is_idle, self.stride);
        let Some(mut wait) = self.begin(WaitOptions { length, ..options }) else {
            return false;
        };
        wait.rule_out_sweepers(Duration::MAX);
        loop {
            match wait.next().await {
                Passed::Activity => {}
                passed => return passed == Passed::End,
            }
        }
    }

    /// Waits until the processes have started, and follow their routine.
    pub(crate) async fn wait_until_steady(&self) -> Result<(), RehearsalError> {
        self.watch(async |_, _| Ok(true)).await.map(drop)
    }

    /// Returns the calls up to now.
    pub(crate) fn calls(&self) -> Ref<'_, Calls> {
        {
            let calls = &mut *self.lasting.calls.borrow_mut();
            calls.set_running(&self.rehearsal().incarnations(), self.started, self.now());
            for answered in self.rehearsal().answered_calls(calls.answered.len()) {
                calls.record_answered(answered);
            }
            calls.set_open(self.rehearsal().open_calls(), self.now());
        }
        self.lasting.calls.borrow()
    }

    /// Asks a question about what the processes are doing now.
    pub(crate) fn activity<T>(&self, question: impl FnOnce(&Activity<'_>) -> T) -> T {
        // Read the time first. A delay in between could otherwise pass for silence.
        let now = self.now();
        question(&Activity {
            manifest: self.manifest(),
            routine: &self.routine(),
            calls: &self.calls(),
            disturbed: self.disturbed.get(),
            now,
        })
    }

    /// Reads the durable state, between two runs of the periodic tasks.
    pub(crate) async fn state(&self) -> Result<State, RehearsalError> {
        let mut state = self.read_state().await?;
        // A read often follows a poll at once, and so finds the lock around that poll
        // (`taskiq-redis-131`). Only a lock that was left behind is in every read.
        if self.routine().has_idle_locks() {
            for pause in LOCK_PAUSES {
                self.pass(pause).await;
                let later = self.read_state().await?;
                if later.record_count() < state.record_count() {
                    state = later;
                }
            }
        }
        Ok(state)
    }

    /// Waits if the system has locked a table.
    async fn read_state(&self) -> Result<State, RehearsalError> {
        let deadline = self.now() + self.manifest().limits.idle;
        loop {
            match self.rehearsal().state().await {
                Err(RehearsalError::Dependency(DependencyError::State { .. }))
                    if self.now() < deadline =>
                {
                    sleep(TICK).await;
                }
                stores => {
                    let stores = stores?.into_iter().chain(self.refused_requests()).collect();
                    let keeper = self.rehearsal().timekeeper();
                    let state = State::new(stores, self.lasting.clock, keeper.time().wall_time());
                    let mut silences = keeper.silences();
                    silences.extend(self.earlier_tests.clone());
                    return Ok(state.with_silences(&silences));
                }
            }
        }
    }

    /// Returns the refusals as state, because they must be those of some serial order too.
    fn refused_requests(&self) -> Option<Store> {
        let refusals = Some(self.refusals.borrow()).filter(|refusals| !refusals.is_empty())?;
        let records = refusals.iter().map(|(number, status)| {
            Record::new([
                ("path", message(*number).as_str().into()),
                ("status", (*status).into()),
            ])
        });
        Some(Store::new(
            StoreKind::Requests,
            REPLIES.to_owned(),
            records.collect(),
        ))
    }

    /// Returns the first dead-letter queue that has a message, and the number of messages in all of them.
    pub(crate) async fn dead_letters(&self) -> Result<(Option<String>, usize), RehearsalError> {
        let manifest = self.manifest();
        let mut first = None;
        let mut total = 0;
        for (dependency, queue) in manifest.queues() {
            if manifest.dependencies[dependency]
                .config
                .is_dead_letter(queue)
                && let Ok(count @ 1..) =
                    usize::try_from(self.rehearsal().queues().visible_count(queue).await?)
            {
                first.get_or_insert_with(|| queue.to_owned());
                total += count;
            }
        }
        Ok((first, total))
    }

    /// Returns the name of each message that has reached a terminal state, with the last such state.
    pub(crate) fn terminals(&self) -> Vec<(String, String)> {
        self.rehearsal().observer().ledger(|ledger| {
            let last = ledger.subscriber_accounts().filter_map(|subscriber| {
                let (_, state) = subscriber.account.terminals.last()?;
                Some((subscriber.message.to_string(), state.clone()))
            });
            last.collect()
        })
    }

    /// Returns whether a message is in a dead-letter queue, or in a terminal state that sets it aside.
    pub(crate) async fn has_set_aside(&self) -> Result<bool, RehearsalError> {
        let allowed = &self.manifest().explore.allowed;
        let has_ended = || {
            self.terminals()
                .iter()
                .any(|(_, state)| allowed.contains(state))
        };
        Ok(!allowed.is_empty() && has_ended() || self.dead_letters().await?.0.is_some())
    }

    /// Returns the exceptions that the workers have printed. A server's failure shows in its reply.
    pub(crate) fn exceptions(&self) -> Vec<StackTrace> {
        let observer = self.rehearsal().observer();
        workers(self.manifest())
            .flat_map(|role| StackTrace::find_all(role, &observer.output_of(role)))
            .collect()
    }

    /// Prepares a started deployment for its workload. Waits for the work of `messages.setup`, or of a login.
    pub(crate) async fn set_up(&self) -> Result<(), RehearsalError> {
        self.rehearsal().advance_new_sequences().await?;
        self.rehearsal().read_catalogs().await?;
        if self.rehearsal().client().setup_command().is_some() {
            self.rehearsal().client().set_up().await?;
            self.disturb();
            self.watch(async |pending, quiet| Ok(pending.is_empty() && quiet > MIN_PAUSE))
                .await?;
        }
        Ok(())
    }

    /// Changes the set of submissions for which deliveries wait.
    fn withhold(&self, change: impl FnOnce(&mut BTreeSet<u32>)) {
        let mut withholding = self.withholding.borrow_mut();
        change(&mut withholding);
        self.rehearsal()
            .withhold_deliveries(!withholding.is_empty());
    }

    /// Submits the first message again, while its first submission is still held.
    pub(crate) async fn repeat(&self) -> Result<Option<Rejection>, RehearsalError> {
        self.is_repeating.set(true);
        self.submit(1).await
    }

    /// Lets time be skipped although a fault holds `call`, and a submission may be waiting for it.
    pub(crate) fn abandon(&self, call: CallId) {
        self.rehearsal().timekeeper().abandon(call);
        self.hang.notify_waiters();
    }

    /// Keeps all jobs in their queues until [`Self::release_deliveries`].
    pub(crate) fn withhold_deliveries(&self) {
        // No message has this number, so no submission ends the wait.
        self.withhold(|withholding| _ = withholding.insert(0));
    }

    /// Lets jobs overtake the submissions that are in progress.
    pub(crate) fn release_deliveries(&self) {
        self.withhold(BTreeSet::clear);
    }

    /// Records that the harness has just acted on the system, which may cause more work.
    pub(crate) fn disturb(&self) {
        self.disturbed.set(self.now());
    }

    /// Submits a message. Like a real client, retries until the system accepts it. Jobs wait for the
    /// end of each attempt, so that only a race test can let one overtake its request.
    ///
    /// Returns a rejection if the client gives up. `None` means that the test can go on: the
    /// message was accepted, or its refusal is a possible result of a race or of a repeated sample.
    pub(crate) async fn submit(&self, number: u32) -> Result<Option<Rejection>, RehearsalError> {
        let message = message(number);
        let mut deadline = None;
        // The client waits and retries in real time.
        let time = self.rehearsal().timekeeper().time();
        let mut hold = time.hold();
        loop {
            self.open_submissions.update(|count| count + 1);
            self.withhold(|withholding| _ = withholding.insert(number));
            let client = self.rehearsal().client();
            let mut submitting = std::pin::pin!(client.submit(&message));
            let submission = tokio::select! {
                submission = &mut submitting => submission,
                () = self.hang.notified() => {
                    // The request may be waiting for that call, whose timeout needs skipped time.
                    drop(hold);
                    let submission = submitting.await;
                    hold = time.hold();
                    submission
                }
            };
            self.withhold(|withholding| _ = withholding.remove(&number));
            self.open_submissions.update(|count| count - 1);
            self.disturb();
            let Submission::Rejected { reason, status } = submission? else {
                return Ok(None);
            };
            if let Some(status) = status.filter(|status| is_refusal(*status))
                && (self.is_race || self.is_repeating.get())
            {
                // An API may answer 409 while the first request with the same key is in progress.
                if self.is_race || status >= 500 {
                    self.refusals.borrow_mut().insert(number, status);
                }
                return Ok(None);
            }
            // A saved request cannot adapt, so its repeat is refused if the first attempt took effect.
            // The state then shows whether the work was finished.
            let is_sample = self
                .rehearsal()
                .observer()
                .submit_of(&message)
                .sample()
                .is_some();
            if is_sample && deadline.is_some() && !is_retryable(status) {
                return Ok(None);
            }
            self.wait_for_servers().await?;
            let limit = self.manifest().limits.idle;
            // The limit starts only now, so that the first attempt and a restart do not use it up.
            let deadline = *deadline.get_or_insert_with(|| self.now() + limit);
            let cause = self
                .rehearsal()
                .observer()
                .rejection_cause(&message, status);
            if cause == RejectionCause::Command {
                let reason =
                    format!("the `messages.submit` command failed without a fault: {reason}");
                return Ok(Some(Rejection { reason, cause }));
            }
            // Many samples do not fit the deployment, and each would use up the whole limit.
            let is_hopeless = is_sample && status.is_some() && self.is_control;
            // The controls have shown that this request is valid, so a fault has caused its refusal.
            let may_repeat = is_retryable(status) || is_sample && !self.is_control;
            if !may_repeat || is_hopeless || self.now() >= deadline {
                return Ok(Some(Rejection {
                    cause,
                    reason: format!("the system did not accept {message}: {reason}"),
                }));
            }
            // Without a reply, the client cannot know whether the system has accepted the message.
            if status.is_none() {
                self.uncertain_submission.get_or_init(|| reason);
            }
            self.has_repeated.set(true);
            sleep(RETRY_DELAY).await;
        }
    }

    /// Waits until the processes are ready, because a slow start says nothing about the system.
    pub(crate) async fn wait_for_servers(&self) -> Result<(), RehearsalError> {
        // The engine reports an error if a process misses its `ready_within`.
        while is_starting(&self.rehearsal().pending_work().await?)
            && self.calls().most_starts() <= MAX_STARTS
        {
            sleep(RETRY_DELAY).await;
        }
        Ok(())
    }

    pub(crate) fn has_repeated_submission(&self) -> bool {
        self.has_repeated.get()
    }

    pub(crate) fn is_submitting(&self) -> bool {
        self.open_submissions.get() > 0
    }

    pub(crate) fn uncertain_submission(&self) -> Option<String> {
        self.uncertain_submission.get().cloned()
    }

    /// Like [`Self::submit`], but a restart may have removed the queue. Waits until a process
    /// declares that queue again.
    pub(crate) async fn submit_after_restart(
        &self,
        number: u32,
    ) -> Result<Option<Rejection>, RehearsalError> {
        let deadline = self.now() + self.manifest().limits.idle;
        loop {
            match self.submit(number).await {
                Err(RehearsalError::Dependency(_)) if self.now() < deadline => {
                    sleep(RETRY_DELAY).await;
                }
                result => return result,
            }
        }
    }

    /// Returns whether a broker pushes messages to `process`, so that it does not have to poll.
    fn is_pushed(&self, process: &Incarnation) -> bool {
        let mut queues = self.manifest().processes[&process.role].consumes.iter();
        queues.any(|(dependency, _)| {
            self.manifest().protocol_of(dependency).receive_mode() == Some(ReceiveMode::Pushed)
        })
    }

    /// Returns the work that the queues, the processes and the manifest's backlogs show.
    pub(crate) async fn pending(&self) -> Result<Vec<Reason>, RehearsalError> {
        let mut reasons = self.rehearsal().pending_work().await?;
        // Other brokers report their in-flight messages themselves.
        reasons.retain(|reason| match reason {
            Reason::InFlight { owner, .. } => self.is_pushed(owner),
            Reason::Writing { first_write, .. } => {
                !self.activity(|activity| activity.is_periodic_transaction(*first_write))
            }
            reason => !reason.suggests_manifest_error(),
        });
        let starting = self.activity(|activity| activity.starting()).into_iter();
        reasons.extend(starting.map(|process| Reason::Starting {
            process: process.to_string(),
        }));
        Ok(reasons)
    }

    /// Returns whether a job is waiting for a worker to take it.
    pub(crate) async fn has_due_job(&self) -> Result<bool, RehearsalError> {
        let pending = self.pending().await?;
        Ok(pending
            .iter()
            .any(|reason| matches!(reason, Reason::Queue { visible: 1.., .. })))
    }

    /// Waits until `check` returns `true`. It is called whenever the processes follow their routine,
    /// with the work that is still pending and the time since the last activity.
    ///
    /// Returns the unfinished work if the [`TimeLimit`] passes first.
    pub(crate) async fn watch(
        &self,
        mut check: impl AsyncFnMut(&[Reason], Duration) -> Result<bool, RehearsalError>,
    ) -> Result<Option<Unfinished>, RehearsalError> {
        let mut limit = TimeLimit::new(&self.manifest().limits, self.now());
        let clock = self.rehearsal().timekeeper().time().clock();
        // The number of rounds in which a process was computing. Each counts as progress.
        let mut computed = 0;
        let loops = (!self.is_control).then(|| Arc::clone(&self.loops));
        let mut progress = Progress::new(self.messages, loops);
        loop {
            progress.update(&self.calls().answered, &self.routine());
            if let Some(round) = progress.last_round() {
                self.disturbed.update(|disturbed| disturbed.max(round));
            }
            // On a slow machine, a job can be silent for much longer than in the control runs.
            if clock.is_some_and(|clock| clock.is_computing()) {
                self.disturb();
                // A retry loop computes too, but will not finish however long it gets.
                let is_looping = self.activity(|activity| activity.is_redelivering(self.messages));
                computed += usize::from(!is_looping);
            }
            let (latest, was_steady) =
                self.activity(|activity| (activity.latest(), activity.is_steady()));
            let pending = self.pending().await?;
            // The queues are read in several steps, so a message could move past them unnoticed.
            let is_steady = was_steady && self.activity(|activity| activity.latest()) == latest;
            if is_steady && !is_starting(&pending) && check(&pending, self.now() - latest).await? {
                return Ok(None);
            }
            let unfinished = self.activity(|activity| {
                limit.check(
                    pending,
                    activity.calls.most_starts(),
                    progress.count() + computed,
                    activity.now,
                )
            });
            if unfinished.is_some() {
                return Ok(unfinished);
            }
            let quiet = self.now() - latest;
            let interval = if self.is_skipping() {
                skipping_poll_interval(quiet)
            } else {
                poll_interval(quiet)
            };
            self.pass(interval).await;
        }
    }

    /// Returns whether the processes have run another test.
    pub(crate) fn is_warm(&self) -> bool {
        self.earlier_tests.is_some()
    }

    /// Returns the CPU time that the running processes have used.
    pub(crate) fn cpu_time(&self) -> Duration {
        self.rehearsal().cpu_times().map(|(_, time)| time).sum()
    }

    /// Remembers the current state, from which further tests can then start.
    pub(crate) async fn save_state(&self, context: &Context) -> Result<(), NotReusable> {
        let is_next_run = |reason: &Reason| context.has_recurring_job && is_only_delayed(reason);
        self.rehearsal().save_state(is_next_run).await?;
        let now = self.rehearsal().timekeeper().time().wall_time();
        self.lasting.saved_at.get_or_init(|| now);
        Ok(())
    }

    /// A reset brings back a run of a recurring job whose time may have passed. This lets it finish before the
    /// workload. An error shows again in the test.
    async fn await_overdue_jobs(&self) {
        self.pass(OVERDUE_POLL).await;
        let is_done = async |pending: &[Reason], _| Ok(pending.iter().all(is_only_delayed));
        let _ = self.watch(is_done).await;
    }

    /// Stops the deployment. `problems` are recorded in the history.
    pub(crate) async fn end(self, conclusion: Conclusion, problems: Vec<String>) -> Ended {
        self.end_test(conclusion, problems, None).await.0
    }

    /// Like [`Self::end`]. If `unfit` is set, tries to keep all but those processes for another test.
    pub(crate) async fn end_test(
        mut self,
        conclusion: Conclusion,
        problems: Vec<String>,
        unfit: Option<Vec<Incarnation>>,
    ) -> (Ended, Option<Paused>) {
        // Both are read before the shutdown, whose kills would look like part of the test.
        let calls = self.calls().answered.clone();
        let entries = self.rehearsal().history().entries();
        self.lasting.switch(Part::Stop);
        let starts = entries.iter().filter_map(|entry| match &entry.event {
            Event::Started { incarnation, .. } => Some(incarnation.clone()),
            _ => None,
        });
        let is_process =
            |started: &Incarnation| self.manifest().processes.contains_key(&started.role);
        self.lasting.meter.add_starts(starts.filter(is_process));
        // A start in the middle of a job changes its calls and its pace.
        let demanded = self.rehearsal().demanded_roles();
        self.on_demand
            .roles()
            .retain(|role| !demanded.contains(role));
        self.rehearsal().conclude(conclusion, problems);
        let is_paused = unfit.is_some() && self.lasting.rehearsal.pause().await;
        if !is_paused {
            self.lasting.rehearsal.end().await;
        }
        // A timeline leaves out the calls that belong to no known message, unless they are cited.
        let routine = self.routine();
        let work = calls.iter().filter(|call| routine.is_work(call));
        let work: HashSet<_> = work.map(|answered| answered.call.id).collect();
        let cited = entries.iter().filter_map(|entry| match &entry.event {
            Event::Called { call, .. } if work.contains(call) => Some(entry.seq),
            _ => None,
        });
        let cited: Vec<u64> = cited.collect();
        let rehearsal = self.rehearsal();
        // The result does not depend on the timeline, and the report says if it is missing.
        let _ = rehearsal.write_timeline(true, &cited);
        let refusals = rehearsal.refusals();
        self.refused_connections.add(&refusals, self.is_sample);
        let ended = Ended {
            check: rehearsal.check(),
            history: rehearsal.history().path(),
            entries,
            calls,
            refusals,
            network_warnings: rehearsal.network_warnings(),
            file_access: rehearsal.file_access(),
        };
        let paused = unfit.filter(|_| is_paused).map(|unfit| Paused {
            lasting: self.lasting,
            unfit,
        });
        (ended, paused)
    }
}
