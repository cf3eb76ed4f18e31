//! The clock of one rehearsal, and the loop that skips time on it.
//!
//! Processes publish their timed *waits* in a shared *table*. The loop *looks* at their threads
//! until all of them sleep, and then moves the clock by one *step*. The waits whose deadlines the
//! step has reached are *overdue*. They are woken in the order of their deadlines, and each gets a
//! *turn*: the next one is woken only when the system sleeps again.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use rehearsal_preload::go::is_go;
use rehearsal_preload::{Library, Variables};

use crate::members::{Members, Recipient};
use crate::obstacle::Obstacle;
use crate::pace::Step;
use crate::table::{Table, Wait, cpu_time, wake};
use crate::timeouts::ExpiredWaits;
use crate::timers::Timers;

/// A longer wait always ends on time. It may be a timeout or a heartbeat. Only shorter ones, which
/// are mostly the pauses of polling loops, can be late by a step.
const MAX_LATE_WAIT: Duration = Duration::from_millis(2500);
/// Late waits end this long before a longer one. That may be a client's timeout for the very poll that
/// its server is late with, and `asyncio` lets a timeout win over a reply that comes with it.
const HEAD_START: Duration = Duration::from_millis(500);
/// A signal can arrive just before its wait begins, so it is repeated. An entry that ignores this
/// many is left over from a wait that a signal handler has jumped out of.
const MAX_WAKES: u8 = 3;
/// How many pauses of [`BRIEF`] the seccomp supervisor gets to answer the threads that must be woken.
const MAX_SUPERVISOR_PAUSES: u8 = 10;
/// If a woken thread computes for longer than this, the other overdue threads stop waiting for their
/// turn. It is CPU time, so that a busy machine does not change the order.
const MAX_TURN: Duration = Duration::from_millis(200);
/// The same in real time, for a thread that waits for the harness.
const MAX_REAL_TURN: Duration = Duration::from_secs(2);
/// A poll or a heartbeat is over within this time, so it is awaited without Tokio's timer, which
/// would round each pause up to a millisecond.
const BRIEF: Duration = Duration::from_millis(4);
/// The longest time between two looks at a busy system. A look costs about 0.3 ms of CPU time.
const MAX_PAUSE: Duration = Duration::from_millis(12);
/// A thread that is preempted inside the kernel can look asleep although it has work. A step of this
/// length could then end a whole test, so the system must stay quiet for [`CONFIRMATION`] first.
const LONG_STEP: Duration = Duration::from_mins(1);
const CONFIRMATION: Duration = Duration::from_millis(25);
/// A timer of a few milliseconds fires in every such pause. It is then enough that the system is quiet again
/// after this many of them.
const MAX_CONFIRMATIONS: u8 = 3;
/// A polling loop is found asleep at least once in this time, even on a busy machine.
const COMPUTING: Duration = Duration::from_secs(1);

/// While the system is busy, only the waits that end within this time get a new timeout. Waking all of them
/// would keep a JVM busy.
const REFRESH_AHEAD: Duration = Duration::from_millis(400);
/// An idle database's waits of up to this length are its own upkeep, which may as well run in real time.
/// MySQL has a dozen, and the longest takes 15 seconds.
const MAX_UPKEEP: Duration = Duration::from_secs(16);

/// What [`Clock::skip`] needs to know about the rehearsal.
pub trait System {
    /// Returns the processes that the harness has started, with 0 for one that it cannot see. Returns `None` while the harness or a
    /// party without the clock owes one of them an answer.
    fn processes(&mut self) -> Option<Vec<i32>>;

    /// Returns how far the clock moves next, or `None` to stop.
    fn next_step(&mut self) -> Option<Step>;

    /// Returns the database servers that are running no statement.
    fn idle_databases(&self) -> Vec<i32> {
        Vec::new()
    }

    /// Returns how many of the current [`Hold`]s belong to calls that are meant to wait long.
    fn abandoned_holds(&self) -> usize {
        0
    }
}

/// Real time plus the time that has been skipped.
pub struct Clock {
    library: Library,
    path: PathBuf,
    inode: u64,
    table: Table,
    holds: AtomicUsize,
    /// See [`Self::stepped`].
    stepped: Mutex<Duration>,
    timers: Timers,
    members: Mutex<Members>,
    expired: Mutex<ExpiredWaits>,
    obstacle: OnceLock<Obstacle>,
}

impl std::fmt::Debug for Clock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Clock(+{:?})", self.skipped())
    }
}

/// Keeps a clock from skipping until it is dropped.
pub struct Hold(Arc<Clock>);

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.holds.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Clock {
    /// Creates a clock whose `name` is unique among those of `library`.
    ///
    /// # Errors
    /// Fails if its table cannot be created, or the kernel lacks what the clock needs.
    pub fn new(library: &Library, name: &str) -> io::Result<Self> {
        if !Path::new("/proc/thread-self/children").exists() {
            return Err(io::Error::other(
                "the kernel does not list a process's children",
            ));
        }
        let path = library.private_directory().join(name);
        let table = Table::create(&path)?;
        // A container or PostgreSQL can run as any user. The directories restrict the access.
        fs::set_permissions(&path, fs::Permissions::from_mode(0o666))?;
        Ok(Self {
            table,
            inode: fs::metadata(&path)?.ino(),
            library: library.clone(),
            path,
            holds: AtomicUsize::new(0),
            stepped: Mutex::default(),
            timers: Timers::default(),
            members: Mutex::default(),
            expired: Mutex::default(),
            obstacle: OnceLock::new(),
        })
    }

    /// Adds the variables that make a process and its descendants follow this clock.
    pub fn attach(&self, variables: &mut Variables) {
        self.library.preload(variables);
        variables.insert("REHEARSE_CLOCK".into(), self.path.clone().into());
    }

    /// Makes `process` follow this clock if it runs a Go program. None of its threads may be running.
    pub fn attach_go(&self, process: i32) {
        // After a failure, `skip` finds a process without the patch and names it.
        if is_go(process) && crate::go::patch(process, self.inode, self.skipped()).is_ok() {
            self.table.announce(process);
        }
    }

    /// Makes the new sessions of a PostgreSQL database follow this clock. `owner` is the server's
    /// user, if it is not the harness's. See [`Library::database_variables`].
    ///
    /// # Errors
    /// Fails if the table cannot be shared.
    pub fn attach_database(&self, name: &str, owner: Option<u32>) -> io::Result<()> {
        let directory = self.library.database_directory();
        fs::hard_link(&self.path, directory.join(name))?;
        chown(directory, owner, None)
    }

    /// Returns the file of the table, which a container must have at the same path.
    pub fn table_file(&self) -> &Path {
        &self.path
    }

    pub fn skipped(&self) -> Duration {
        self.table.offset()
    }

    /// Returns the skipped time without the leaps. Only in this time could the processes act.
    pub fn stepped(&self) -> Duration {
        *self.stepped.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn advance(&self, length: Duration, is_leap: bool) {
        if !is_leap {
            *self.stepped.lock().unwrap_or_else(PoisonError::into_inner) += length;
        }
        self.table.advance(length);
    }

    pub fn now(&self) -> Instant {
        Instant::now() + self.skipped()
    }

    pub(crate) async fn wait(&self, deadline: Instant, length: Duration) {
        self.timers.wait(deadline, length, || self.now()).await;
    }

    /// Keeps the clock from skipping, because the harness makes a process wait in real time.
    pub fn hold(self: &Arc<Self>) -> Hold {
        self.holds.fetch_add(1, Ordering::SeqCst);
        Hold(Arc::clone(self))
    }

    /// Returns whether a process has been found running at each recent call of this function. It is
    /// then at work, although it makes no calls.
    pub fn is_computing(&self) -> bool {
        self.members().longest_run(Instant::now()) >= COMPUTING
    }

    /// Returns whether one of the processes is Node.
    pub fn has_node(&self) -> bool {
        self.members().has_node()
    }

    /// Stops all skipping for good.
    pub fn block(&self, obstacle: Obstacle) {
        self.obstacle.get_or_init(|| obstacle);
    }

    /// Returns the reason why this clock no longer skips.
    pub fn obstacle(&self) -> Option<&Obstacle> {
        self.obstacle.get()
    }

    /// Waits until `end`, or until `system` asks to stop, and skips the time in which nothing runs.
    ///
    /// The proxies must run on the same thread. Giving them a turn then shows that they have
    /// forwarded all that they have received.
    ///
    /// # Errors
    /// Fails at once if a process does not follow the clock, and on every later call.
    pub async fn skip(&self, end: Instant, system: &mut impl System) -> Result<(), Obstacle> {
        self.table.add_skippers(1);
        let mut skipping = Skipping {
            clock: self,
            reached: Duration::ZERO,
            refreshed_until: None,
            idle_databases: Vec::new(),
            is_confirmed: false,
            confirmations: 0,
            is_exact: true,
            wakes: HashMap::new(),
        };
        let result = skipping.run(end, system).await;
        result.map_err(|error| self.obstacle.get_or_init(|| error).clone())
    }

    fn expired(&self) -> MutexGuard<'_, ExpiredWaits> {
        self.expired.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn members(&self) -> MutexGuard<'_, Members> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether time can be skipped now: the harness owes no process an answer, every thread
    /// sleeps, and no timer is firing.
    fn is_quiet(&self, system: &mut impl System) -> Result<bool, Obstacle> {
        if self.table.has_overflowed() {
            return Err(Obstacle::TooManyTimers);
        }
        // An abandoned call also has a hold, but its wait is the very time that must be skipped.
        let is_held = self.holds.load(Ordering::SeqCst) > system.abandoned_holds();
        let roots = system.processes().filter(|_| !is_held);
        // This comes after `System::processes`, which can itself block the clock.
        if let Some(obstacle) = self.obstacle.get() {
            return Err(obstacle.clone());
        }
        let Some(roots) = roots else {
            return Ok(false);
        };
        if roots.contains(&0) {
            return Err(Obstacle::Invisible);
        }
        let mut members = self.members();
        members.admit(&roots, &self.table, self.inode);
        // A timer can start or finish firing during the look at the threads.
        let was_firing = self.table.is_timer_firing();
        Ok(members.are_asleep(&self.table, self.inode)?
            && !was_firing
            && !self.table.is_timer_firing())
    }
}

/// One call of [`Clock::skip`].
struct Skipping<'a> {
    clock: &'a Clock,
    /// The time that the last step reached. Earlier deadlines are overdue.
    reached: Duration,
    /// The waits that end after this time may have timeouts from before the last step, which are too long.
    /// It is `None` until the first step.
    refreshed_until: Option<Duration>,
    /// See [`System::idle_databases`].
    idle_databases: Vec<i32>,
    /// Whether nothing has run during the pause before a step that could end a timeout.
    is_confirmed: bool,
    /// The number of those pauses since the last step.
    confirmations: u8,
    /// Whether the last step has stopped at the first deadline.
    is_exact: bool,
    /// How often each overdue wait has been woken.
    wakes: HashMap<Wait, u8>,
}

impl Skipping<'_> {
    /// Runs the loop. While the system is busy, each round only pauses. Once it is quiet, a round
    /// does the first of these that applies: send an alarm, wake an overdue wait, or take a step.
    async fn run(&mut self, end: Instant, system: &mut impl System) -> Result<(), Obstacle> {
        let clock = self.clock;
        // The real time and the CPU time at which the current turn began.
        let mut turn = (Instant::now(), clock.members().cpu);
        loop {
            // Each yield polls the sockets, but Tokio runs the tasks that this wakes only during the
            // next one. Three rounds of tasks accept a connection, read its request and forward it.
            for _ in 0..4 {
                tokio::task::yield_now().await;
            }
            // Most looks find a poll in progress, which the CPU times alone show at far less cost.
            let is_polling = turn.0.elapsed() < BRIEF && clock.members().have_run();
            if is_polling || !clock.is_quiet(system)? {
                self.is_confirmed = false;
                let busy = turn.0.elapsed();
                let cpu = clock.members().cpu.saturating_sub(turn.1);
                // This turn has taken too long, so stop waking the overdue waits one by one.
                // `pause` then wakes the remaining ones together.
                if cpu > MAX_TURN || busy > MAX_REAL_TURN {
                    self.ring_alarm();
                    self.reached = Duration::ZERO;
                    if !self.wakes.is_empty() {
                        self.refreshed_until = Some(Duration::ZERO);
                    }
                    self.wakes.clear();
                }
                if clock.now() >= end && self.overdue().is_none() {
                    return Ok(());
                }
                self.pause(busy).await;
                continue;
            }
            turn = (Instant::now(), clock.members().cpu);
            self.idle_databases = system.idle_databases();
            // The alarm is sent only now that its thread sleeps again. During the handler of the
            // wake signal, it would interrupt no system call.
            if self.ring_alarm() {
                continue;
            }
            if self.wake_overdue() {
                continue;
            }
            let remaining = end.saturating_duration_since(clock.now());
            match (!remaining.is_zero()).then(|| system.next_step()).flatten() {
                Some(step) => self.step(step, remaining).await,
                None => return Ok(()),
            }
        }
    }

    /// Gives the earliest overdue wait its turn. Returns `false` if there is none.
    fn wake_overdue(&mut self) -> bool {
        let Some(first) = self.overdue() else {
            return false;
        };
        self.clock.table.offer_alarm();
        for wait in self.with_companions(first) {
            *self.wakes.entry(wait).or_default() += 1;
            self.wake(&wait);
        }
        true
    }

    /// Waits a little for a system that has been `busy` for some time.
    async fn pause(&mut self, busy: Duration) {
        if busy < BRIEF {
            return std::thread::sleep(busy / 2);
        }
        // Real time passes now, so the other threads need the right timeouts.
        let now = self.clock.table.now();
        if let Some(start) = self
            .refreshed_until
            .filter(|until| *until < now + REFRESH_AHEAD / 2)
        {
            self.refreshed_until = Some(now + REFRESH_AHEAD);
            self.refresh(start..now + REFRESH_AHEAD);
        }
        tokio::time::sleep((busy / 4).min(MAX_PAUSE)).await;
        // Only what runs from now on counts. MySQL has a timer that fires during every pause of this length.
        self.clock.members().have_run();
    }

    /// Returns the waits whose threads can react to a deadline.
    fn waits(&self) -> Vec<Wait> {
        let table = &self.clock.table;
        let members = self.clock.members();
        let mut waits = members.waits(table);
        waits.retain(|wait| {
            let is_member = members.contains(wait.process);
            // A killed process cannot free its entries, and a full table stops the clock.
            if !is_member && cpu_time(wait.process).is_none() {
                table.remove(wait);
            }
            is_member
                && !self.is_upkeep(wait)
                && !members.is_stopped(wait.process)
                && self.wakes.get(wait).is_none_or(|count| *count < MAX_WAKES)
        });
        waits
    }

    fn overdue(&self) -> Option<Wait> {
        let first = self.waits().into_iter().min_by_key(|wait| wait.deadline);
        first.filter(|wait| wait.deadline <= self.reached)
    }

    /// Returns the overdue waits to end together with `first`. Polls that a step has made late have
    /// no order worth keeping, and a turn for each costs a look at every thread.
    fn with_companions(&self, first: Wait) -> Vec<Wait> {
        let is_late_poll = |wait: &Wait| {
            !wait.is_timer && wait.length <= MAX_LATE_WAIT && wait.deadline <= self.reached
        };
        if self.is_exact || !is_late_poll(&first) {
            return vec![first];
        }
        self.waits().into_iter().filter(is_late_poll).collect()
    }

    /// Moves the clock by `step`, but at most by `max_step`. Before a long step, it may only pause.
    async fn step(&mut self, step: Step, max_step: Duration) {
        let now = self.clock.table.now();
        let of_processes = self.waits();
        let waits = of_processes
            .iter()
            .map(|wait| (wait.deadline.saturating_sub(now), wait.length));
        let waits = waits.chain(self.clock.timers.waits(self.clock.now()));
        self.is_exact = step == Step::EXACT;
        let is_leap = matches!(step, Step::Leap(_));
        let step = match step {
            Step::AtLeast(min_step) => step_length(waits, min_step),
            Step::Leap(length) => length,
        };
        let step = step.min(max_step);
        let expiring: Vec<Duration> = of_processes
            .iter()
            .filter(|wait| wait.length > MAX_LATE_WAIT && wait.deadline <= now + step)
            .map(|wait| wait.length)
            .collect();
        let is_risky = step >= LONG_STEP || !self.clock.expired().are_known(&expiring);
        // Return without a step, so that `run` checks the threads again after the pause.
        if is_risky && !self.is_confirmed && self.confirmations < MAX_CONFIRMATIONS {
            self.is_confirmed = true;
            self.confirmations += 1;
            return tokio::time::sleep(CONFIRMATION).await;
        }
        self.is_confirmed = false;
        self.confirmations = 0;
        self.clock.expired().record(&expiring);
        self.clock.advance(step, is_leap);
        self.clock.timers.on_step();
        for process in self.clock.members().go_processes() {
            process.set_offset(self.clock.skipped());
        }
        self.reached = now + step;
        self.refreshed_until = Some(self.reached + Duration::from_nanos(1));
        // Leftover entries keep their count. Otherwise each step would try to wake them again.
        self.wakes.retain(|_, count| *count >= MAX_WAKES);
        // A step wakes no thread, so the look before it still holds, and need not be repeated.
        // But a timer of the harness goes first, and can give a process work.
        if !self.clock.timers.is_any_due(self.clock.now()) {
            self.wake_overdue();
        }
    }

    /// Sends the signal of a timer to the process that was woken for it and has asked the harness
    /// to do so. Returns whether a signal was sent.
    fn ring_alarm(&self) -> bool {
        let Some(alarm) = self.clock.table.take_alarm() else {
            return false;
        };
        let members = self.clock.members();
        let process = members.resolve(alarm.process);
        process.is_some_and(|pid| members.contains(pid) && alarm.send(pid))
    }

    /// Returns `false` if the thread cannot be woken yet.
    fn wake(&self, wait: &Wait) -> bool {
        let recipient = self.clock.members().recipient(wait);
        match recipient {
            Recipient::Thread(thread) => wake(wait, thread),
            Recipient::Gone => self.clock.table.remove(wait),
            Recipient::Supervised => return false,
            Recipient::None => {}
        }
        true
    }

    fn is_upkeep(&self, wait: &Wait) -> bool {
        wait.length <= MAX_UPKEEP && self.idle_databases.contains(&wait.process)
    }

    /// Makes the waits with these `deadlines` compute their timeouts again.
    fn refresh(&self, deadlines: std::ops::Range<Duration>) {
        let clock = self.clock;
        let mut waits = clock.members().waits(&clock.table);
        waits.retain(|wait| deadlines.contains(&wait.deadline) && !self.is_upkeep(wait));
        // A wait that is still left afterward gets its turn when it is overdue.
        for _ in 0..MAX_SUPERVISOR_PAUSES {
            waits.retain(|wait| !self.wake(wait));
            if waits.is_empty() {
                return;
            }
            std::thread::sleep(BRIEF);
        }
    }
}

impl Drop for Skipping<'_> {
    fn drop(&mut self) {
        // The cleanup is here because a caller can cancel `skip` at any `await`. Threads would then
        // keep timeouts that are too long by the skipped time.
        self.clock.table.add_skippers(-1);
        self.ring_alarm();
        if self.refreshed_until.is_some() || self.overdue().is_some() {
            self.refresh(Duration::ZERO..Duration::MAX);
        }
    }
}

/// Returns how far the clock can move, given the remaining time and the length of each wait.
///
/// The step ends at the first deadline of a short wait, but is stretched to `min_step`. It never
/// passes the deadline of a long wait. If a short wait is due more than `HEAD_START` before that
/// deadline, the step stops at least `HEAD_START` before it.
fn step_length(waits: impl Iterator<Item = (Duration, Duration)>, min_step: Duration) -> Duration {
    let mut long = Duration::MAX;
    let mut short = Duration::MAX;
    for (remaining, length) in waits {
        let earliest = if length > MAX_LATE_WAIT {
            &mut long
        } else {
            &mut short
        };
        *earliest = remaining.min(*earliest);
    }
    let early = long.saturating_sub(HEAD_START);
    short
        .max(min_step)
        .min(if short < early { early } else { long })
}

#[cfg(test)]
mod tests;
