//! Lets the time of a rehearsal pass, and skips it if the rehearsal has a clock.
//!
//! The clock sees whether the processes sleep. This module adds what only the harness knows: whether
//! it owes a process an answer, and which calls are new.
//!
//! A *step* moves the clock forward. `Timekeeper::pass` is a short wait that steps to every timer.
//! A `LongWait` takes growing steps while the system makes only routine calls, such as polls.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use rehearsal_clock::{Clock, Course, Obstacle, Occurrence, Pace, Step, Stride, System, Time};
use rehearsal_core::call::ReplyKind;
use rehearsal_core::ids::{CallId, Incarnation};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_manifest::Provide;
use rehearsal_process::Pid;
use rehearsal_proxy::dependency::ClockScope;
use tokio::sync::Notify;

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::processes::Processes;
use super::resources::Resources;

/// During a login, a proxy checks its peer on another thread, and a database session joins the clock.
/// A connection that has made no call for this long is past that, and only waits in a pool.
const LOGIN_TIME: Duration = Duration::from_secs(1);
/// A session can briefly wait for a process of the server that serves all rehearsals. A statement
/// that takes longer than this waits for a lock or a timer of its own rehearsal.
const STATEMENT_TIME: Duration = Duration::from_millis(250);
/// A wait that has taken this much real time is given up, however far it has come.
const MAX_REAL_TIME: Duration = Duration::from_mins(10);
/// A system that has slept through this much of a wait has no busy loop. If it stays awake after that,
/// a timer has started some work, such as a cron job that first loads the whole application.
const SLEEP_PROOF: Duration = Duration::from_secs(30);
/// That work gets this multiple of [`WaitOptions::max_stall`], because the machine may be busy.
const LATE_WORK_PATIENCE: u32 = 6;
/// A loop without a pause makes this many calls during a stall, even on a busy machine.
const BUSY_LOOP_CALLS: usize = 100;
/// A start takes real time, so a crash loop would need minutes to reach the horizon.
const MAX_RESTARTS: usize = 12;

/// The time of one rehearsal.
pub struct Timekeeper {
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
    processes: Processes,
    state: Mutex<State>,
}

struct State {
    pace: Pace<(Incarnation, Arc<NormalizedCall>, ReplyKind)>,
    /// The number of the survey's calls that `pace` has seen.
    seen: usize,
    /// The real time at which each open statement was first seen.
    statements: BTreeMap<CallId, Instant>,
    /// The parts of long waits in which every call was routine.
    silences: Vec<Range<Instant>>,
    /// The real time of the last step.
    stepped: Instant,
    /// See [`Timekeeper::abandon`].
    abandoned: Option<CallId>,
}

/// The options of a [`LongWait`]. Only `max_stall` is real time.
#[derive(Clone, Copy, Debug)]
pub struct WaitOptions {
    pub length: Duration,
    /// For how long after a new call every timer fires exactly on time.
    pub exact: Duration,
    /// If set, [`LongWait::next`] returns when new calls are followed by this much silence. The wait
    /// then also has a limited number of steps.
    pub pause: Option<Duration>,
    /// How long the system may stay busy before the wait is given up.
    pub max_stall: Duration,
    /// Whether no work is pending, which allows longer steps.
    pub is_idle: bool,
    pub stride: Stride,
}

/// The reason why [`LongWait::next`] has returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Passed {
    /// The system has done something new, and is silent again.
    Activity,
    /// The whole time has passed.
    End,
    /// The wait has ended early, because a process never sleeps, keeps crashing, or has only very
    /// short timers.
    CutShort,
    Blocked(Obstacle),
}

impl Timekeeper {
    pub(super) fn new(resources: &Resources) -> Self {
        let time = resources.dependencies.time.clone();
        let state = State {
            pace: Pace::new(time.now()),
            seen: 0,
            statements: BTreeMap::new(),
            silences: Vec::new(),
            stepped: Instant::now(),
            abandoned: None,
        };
        (resources.coordinator.history()).follow_clock(move || time.skipped());
        Self {
            coordinator: resources.coordinator.clone(),
            dependencies: Arc::clone(&resources.dependencies),
            processes: resources.processes.clone(),
            state: Mutex::new(state),
        }
    }

    pub fn time(&self) -> &Time {
        &self.dependencies.time
    }

    /// Waits for a short time, in which every timer fires exactly on time.
    pub async fn pass(&self, duration: Duration) {
        let end = self.time().now() + duration;
        if let Some(clock) = self.time().clock() {
            // The clock keeps its obstacle for the report.
            let _ = clock
                .skip(
                    end,
                    &mut Exactly {
                        keeper: self,
                        steps: 0,
                    },
                )
                .await;
        }
        let remaining = end.saturating_duration_since(self.time().now());
        if !remaining.is_zero() {
            tokio::time::sleep(remaining).await;
        }
    }

    /// Returns whether any process of the system is at work at this moment, with or without calls.
    pub fn is_system_awake(&self) -> bool {
        self.processes
            .ids()
            .into_iter()
            .map(Pid::as_raw)
            .any(rehearsal_clock::is_awake)
    }

    /// Lets time be skipped although a fault holds `call`, because its caller is meant to wait long.
    pub fn abandon(&self, call: CallId) {
        self.state().abandoned = Some(call);
    }

    /// Returns the abandoned call while it is held.
    fn abandoned(&self) -> Option<CallId> {
        let call = self.state().abandoned;
        call.filter(|call| self.coordinator.is_held(*call))
    }

    /// Begins a wait that would be too long in real time. Returns `None` if time cannot be skipped.
    pub fn begin(&self, options: WaitOptions) -> Option<LongWait<'_>> {
        let clock = self
            .time()
            .clock()
            .filter(|clock| clock.obstacle().is_none())?;
        let mut course = Course::new(
            options.stride,
            clock.now(),
            options.length,
            options.exact,
            options.is_idle,
        );
        if options.pause.is_some() {
            course.limit();
        }
        Some(LongWait {
            keeper: self,
            clock,
            options,
            course,
            started: clock.now(),
            skipped_before: clock.skipped(),
            has_stalled: false,
            deadline: Instant::now() + MAX_REAL_TIME,
            reported: clock.now(),
            restarts: Restarts::new(self.processes.ids()),
            crash_loop: Arc::default(),
            paused_heartbeats: Vec::new(),
            housekeeping: Arc::default(),
            result: None,
        })
    }

    /// Returns the parts of the long waits in which the system only followed its routine.
    pub fn silences(&self) -> Vec<Range<SystemTime>> {
        let now = self.time().now();
        let wall_time = self.time().wall_time();
        let convert = |silence: &Range<Instant>| {
            wall_time - (now - silence.start)..wall_time - (now - silence.end)
        };
        self.state().silences.iter().map(convert).collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// See [`Lease::is_ready_to_skip`](rehearsal_proxy::dependency::Lease::is_ready_to_skip).
    fn are_servers_ready(&self) -> Result<bool, Obstacle> {
        let mut servers = self.dependencies.provided.values();
        servers.try_fold(true, |all, server| {
            // Every server is asked, so that one that is not ready cannot hide another's obstacle.
            Ok(server.lease.is_ready_to_skip()? && all)
        })
    }

    /// See [`System::idle_databases`].
    fn idle_databases(&self) -> Vec<i32> {
        if !self.state().statements.is_empty() {
            return Vec::new();
        }
        let manifest = self.coordinator.manifest();
        let databases = self
            .dependencies
            .provided
            .iter()
            .filter(|(name, _)| manifest.protocol_of(name).is_database());
        let servers = databases.filter_map(|(_, provided)| provided.dedicated.as_ref());
        servers
            .flat_map(|server| server.processes())
            .map(Pid::as_raw)
            .collect()
    }

    /// Returns the IDs of the processes that follow the clock, for [`System::processes`].
    ///
    /// Returns `None` if time must not be skipped now. That is the case while the harness is
    /// acting, shortly after a login, and while a call waits for a reply that takes real time.
    fn followers(&self) -> Option<Vec<i32>> {
        let coordinator = &self.coordinator;
        let survey = self.coordinator.call_survey();
        // The harness times starts and faults in real time, and a stopped server misses a step.
        let is_acting = self.processes.need_real_time()
            || coordinator.log().has_faults_in_progress()
            || coordinator.outages().has_stopped_server();
        if is_acting
            || survey
                .latest_login()
                .is_some_and(|login| login.elapsed() < LOGIN_TIME)
        {
            return None;
        }
        let mut open = survey.open();
        let abandoned = self.abandoned();
        open.retain(|call| Some(call.id) != abandoned);
        let statements = &mut self.state().statements;
        statements.retain(|id, _| open.iter().any(|call| call.id == *id));
        for call in open {
            let declared = &coordinator.manifest().dependencies[&call.normalized.dependency];
            let provided = self.dependencies.provided.get(&call.normalized.dependency);
            // The clock does not watch the threads that answer these calls. A step could make the
            // caller time out while its reply is on the way.
            if declared.provide == Provide::Stub
                || provided.is_some_and(|provided| provided.clock_scope == Some(ClockScope::Proxy))
                || declared.protocol.is_database()
                    && statements
                        .entry(call.id)
                        .or_insert_with(Instant::now)
                        .elapsed()
                        < STATEMENT_TIME
            {
                return None;
            }
        }
        let servers = self
            .dependencies
            .provided
            .values()
            .filter(|provided| provided.clock_scope == Some(ClockScope::Server));
        let servers = servers
            .filter_map(|provided| provided.dedicated.as_ref())
            .flat_map(|server| server.processes());
        Some(
            servers
                .chain(self.processes.ids())
                .map(Pid::as_raw)
                .collect(),
        )
    }
}

/// Steps to every deadline.
struct Exactly<'a> {
    keeper: &'a Timekeeper,
    steps: u32,
}

impl System for Exactly<'_> {
    fn processes(&mut self) -> Option<Vec<i32>> {
        // A short wait can sit out a server's timer, and skip again afterward.
        let is_ready = self.keeper.are_servers_ready().unwrap_or(false);
        self.keeper.followers().filter(|_| is_ready)
    }

    fn next_step(&mut self) -> Option<Step> {
        self.steps += 1;
        Some(Step::after_exact(self.steps))
    }

    fn idle_databases(&self) -> Vec<i32> {
        self.keeper.idle_databases()
    }

    fn abandoned_holds(&self) -> usize {
        self.keeper.abandoned().into_iter().count()
    }
}

/// A wait whose steps grow while the system only repeats itself. Its routine calls are left out of
/// [`Rehearsal::answered_calls`](super::Rehearsal::answered_calls), because there are thousands.
pub struct LongWait<'a> {
    keeper: &'a Timekeeper,
    clock: &'a Clock,
    options: WaitOptions,
    course: Course,
    started: Instant,
    skipped_before: Duration,
    has_stalled: bool,
    /// The real time at which the wait is given up.
    deadline: Instant,
    /// Earlier calls have been reported as [`Passed::Activity`].
    reported: Instant,
    restarts: Restarts,
    crash_loop: Arc<Notify>,
    paused_heartbeats: Vec<Arc<NormalizedCall>>,
    housekeeping: Arc<Housekeeping>,
    result: Option<Passed>,
}

/// The calls that a worker library repeats without any work, with their replies.
pub type Housekeeping = HashSet<(Arc<NormalizedCall>, ReplyKind)>;

/// Counts the processes that start during a wait.
struct Restarts {
    seen: BTreeSet<Pid>,
    initial: usize,
}

impl Restarts {
    fn new(running: Vec<Pid>) -> Self {
        let seen = BTreeSet::from_iter(running);
        Self {
            initial: seen.len(),
            seen,
        }
    }

    /// Records the processes that run now, and returns whether too many have started.
    fn record_and_check_loop(&mut self, running: Vec<Pid>) -> bool {
        self.seen.extend(running);
        self.seen.len() - self.initial > MAX_RESTARTS
    }
}

impl LongWait<'_> {
    pub fn waited(&self) -> Duration {
        self.clock.now() - self.started
    }

    /// Updates [`WaitOptions::is_idle`].
    pub fn set_idle(&mut self, is_idle: bool) {
        self.course.set_idle(is_idle);
    }

    /// Sets the calls that are known to be housekeeping. A wait with the fast stride normally takes
    /// short steps after the first few occurrences of a call, but not for these calls.
    pub fn set_housekeeping(&mut self, housekeeping: Arc<Housekeeping>) {
        self.housekeeping = housekeeping;
    }

    /// See [`Course::rule_out_sweepers`].
    pub fn rule_out_sweepers(&mut self, longest_sleep: Duration) {
        self.course
            .rule_out_sweepers(self.clock.now(), longest_sleep);
    }

    pub fn has_leaped(&self) -> bool {
        self.course.has_leaped()
    }

    /// Returns whether the wait was cut short although the system may only have needed more time.
    pub fn has_interrupted_work(&self) -> bool {
        let seen = self.keeper.state().seen;
        let calls = self.keeper.coordinator.call_survey().answered(seen).len();
        self.has_stalled
            && !is_busy_loop(
                self.clock.skipped().saturating_sub(self.skipped_before),
                calls,
            )
    }

    /// Returns the periodic writes that a leap has left out. Each may have renewed a lease.
    pub fn paused_heartbeats(&self) -> &[Arc<NormalizedCall>] {
        &self.paused_heartbeats
    }

    /// Lets time pass. The wait is over unless the result is [`Passed::Activity`].
    pub async fn next(&mut self) -> Passed {
        // The caller may have read the calls up to now, so they must stay.
        self.read_calls(RoutineCalls::Keep);
        let keeper = self.keeper;
        let clock = self.clock;
        let options = self.options;
        let deadline = self.deadline;
        let skipped_before = self.skipped_before;
        keeper.state().stepped = Instant::now();
        let stalled = async {
            loop {
                let patience = patience(
                    options.max_stall,
                    clock.skipped().saturating_sub(skipped_before),
                );
                // Each step moves `stepped`, so the limit is computed again after each sleep.
                let limit = deadline.min(keeper.state().stepped + patience);
                if Instant::now() >= limit {
                    break;
                }
                tokio::time::sleep_until(limit.into()).await;
            }
        };
        // The extra pause lets work finish that has begun just before the end.
        let end = self.started + options.length + options.pause.unwrap_or_default();
        let crash_loop = Arc::clone(&self.crash_loop);
        let passed = tokio::select! {
            skipped = clock.skip(end, self) => skipped.err().map(Passed::Blocked),
            () = crash_loop.notified() => Some(Passed::CutShort),
            () = stalled => {
                self.has_stalled = true;
                Some(Passed::CutShort)
            }
        };
        let mut state = keeper.state();
        let now = clock.now();
        let since = state.pace.latest_new().max(self.reported);
        state.silences.push(since..now);
        self.reported = now;
        passed.or(self.result.take()).unwrap_or(Passed::End)
    }

    /// Updates the pace and the silences from the calls that were answered since the last reading.
    fn read_calls(&self, routine_calls: RoutineCalls) {
        let State {
            pace,
            seen,
            silences,
            ..
        } = &mut *self.keeper.state();
        self.keeper
            .coordinator
            .call_survey()
            .retain_new(seen, |answered| {
                let key = (
                    answered.call.incarnation.clone(),
                    Arc::clone(&answered.call.normalized),
                    answered.kind,
                );
                let at = Instant::from(answered.answered);
                let occurrence = Occurrence {
                    at,
                    is_write: answered.is_durable
                        && answered.kind != ReplyKind::Empty
                        && !answered.call.normalized.is_broadcast(),
                    moves_messages: answered.sent + answered.received + answered.settled > 0,
                    is_housekeeping: self.course.stride() == Stride::Fast
                        && self
                            .housekeeping
                            .contains(&(Arc::clone(&answered.call.normalized), answered.kind)),
                };
                let since = pace.latest_new().max(self.reported);
                let is_routine = pace.record(key, occurrence);
                if !is_routine && at > since + self.options.exact {
                    silences.push(since..at);
                }
                !is_routine || routine_calls == RoutineCalls::Keep
            });
    }
}

/// What happens to polls and heartbeats after they are read. A long wait makes thousands of them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RoutineCalls {
    Keep,
    Forget,
}

impl System for LongWait<'_> {
    fn processes(&mut self) -> Option<Vec<i32>> {
        // A process that crashes at once never sleeps, so this cannot wait for the next step.
        if self.options.pause.is_some()
            && self
                .restarts
                .record_and_check_loop(self.keeper.processes.ids())
        {
            self.crash_loop.notify_one();
            return None;
        }
        // A start has its own limit, and can take longer than `max_stall` on a slow machine.
        if self.keeper.processes.need_real_time() {
            self.keeper.state().stepped = Instant::now();
        }
        let is_ready = self.keeper.are_servers_ready();
        let is_ready = is_ready
            .map_err(|obstacle| self.clock.block(obstacle))
            .ok()?;
        self.keeper.followers().filter(|_| is_ready)
    }

    fn next_step(&mut self) -> Option<Step> {
        self.read_calls(RoutineCalls::Forget);
        self.keeper.coordinator.deliveries().forget_work();
        self.course
            .set_awaits_ticks(self.keeper.abandoned().is_some() && self.clock.has_node());
        let mut state = self.keeper.state();
        let now = self.clock.now();
        let latest = state.pace.latest_new();
        // Report new calls to the caller once they have been followed by `pause` of silence.
        if latest > self.reported
            && self
                .options
                .pause
                .is_some_and(|pause| now - latest >= pause)
        {
            self.result = Some(Passed::Activity);
            return None;
        }
        state.stepped = Instant::now();
        let step = self.course.next_step(&state.pace, now);
        if let Some(Step::Leap(_)) = step {
            let heartbeats = state.pace.heartbeats(now);
            self.paused_heartbeats
                .extend(heartbeats.map(|(_, call, _)| Arc::clone(call)));
        }
        self.result = step.is_none().then_some(Passed::CutShort);
        step
    }

    fn idle_databases(&self) -> Vec<i32> {
        self.keeper.idle_databases()
    }

    fn abandoned_holds(&self) -> usize {
        self.keeper.abandoned().into_iter().count()
    }
}

/// Returns whether a wait has stalled in a loop that retries without a pause. `skipped` is the time
/// that the wait has skipped so far, and `calls` is the number of calls since its last step.
///
/// Any other stall can come from a busy machine, on which the many threads of a server such as
/// MySQL are never all asleep.
fn is_busy_loop(skipped: Duration, calls: usize) -> bool {
    skipped < SLEEP_PROOF && calls >= BUSY_LOOP_CALLS
}

/// Returns for how long a system may stay busy in a wait that has `skipped` this much so far.
fn patience(max_stall: Duration, skipped: Duration) -> Duration {
    if skipped >= SLEEP_PROOF {
        max_stall * LATE_WORK_PATIENCE
    } else {
        max_stall
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_processes_make_a_crash_loop() {
        let fleet: Vec<Pid> = (100..150).map(Pid::from_raw).collect();
        let mut restarts = Restarts::new(fleet.clone());
        for crashing in (1..).take(MAX_RESTARTS) {
            assert!(!restarts.record_and_check_loop(fleet.clone()));
            assert!(!restarts.record_and_check_loop(vec![Pid::from_raw(crashing)]));
        }
        assert!(restarts.record_and_check_loop(vec![Pid::from_raw(99)]));
    }

    #[test]
    fn a_cron_job_gets_more_time_than_a_busy_loop() {
        let limit = Duration::from_secs(20);
        assert_eq!(patience(limit, Duration::ZERO), limit);
        assert_eq!(
            patience(limit, Duration::from_mins(1)),
            Duration::from_mins(2)
        );
    }

    #[test]
    fn only_a_stall_with_many_calls_and_no_sleep_is_a_busy_loop() {
        assert!(is_busy_loop(Duration::ZERO, 5000));
        assert!(!is_busy_loop(Duration::ZERO, 6));
        assert!(!is_busy_loop(Duration::from_mins(5), 5000));
    }
}
