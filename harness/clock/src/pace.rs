//! Chooses the length of the steps in a long wait.
//!
//! A step to each deadline would be exact, but a loop that polls ten times a second would then need
//! 72,000 steps for two hours. So the steps grow while a system only repeats itself, and its short
//! waits end late. The steps stay short enough for its heartbeats.
//!
//! `Pace` learns which calls are routine and which are heartbeats. `Course` uses that to choose the
//! steps of one wait, which is either *careful* or *fast* (see `Stride`). A *sweeper* is a periodic
//! task of the system, such as one that looks for lost jobs.
//!
//! A fast wait also *leaps*, which is as if the machine had been suspended:
//!
//! ```text
//! steps for five minutes ─▶ leap ─▶ steps ─▶ leap ─▶ steps
//! ```

use std::collections::HashMap;
use std::hash::Hash;
use std::time::{Duration, Instant};

/// The longest careful step while a job may be running. A watchdog rarely allows less than 5 s.
const MAX_WORKING_STEP: Duration = Duration::from_secs(4);
/// The longest step otherwise. gunicorn kills a worker that has been silent for twice as long.
const MAX_STEP: Duration = Duration::from_secs(15);
/// The longest careful step while a caller waits for its timeout. Node's `fetch` counts ticks of this
/// length instead of reading the clock.
const MAX_TIMEOUT_STEP: Duration = Duration::from_millis(500);
/// A call is routine once it has occurred this often.
const ROUTINE: u32 = 4;
/// The same for a call that moves messages, which is then part of an endless retry loop. Sidekiq's
/// 25 retries are the most that a common library makes.
const RETRY_LOOP: u32 = 30;
/// Equal calls that are closer than this are one occurrence, such as a write to each of three queues.
const BURST: Duration = Duration::from_millis(20);

/// More exact steps than this in a row come from a timer of a few milliseconds, as kafkajs has one.
const MAX_EXACT_STEPS: u32 = 100;
/// Such a timer then fires only this often. A busy machine delays a thread just as much.
const TICKER_STEP: Duration = Duration::from_millis(50);

/// The first leap comes after the ordinary retries, of which Celery's three minutes is the latest.
const FIRST_STRETCH: Stretch = Stretch {
    length: Duration::from_secs(320),
    steps: 150,
};
/// Some timers count ticks instead of time. Celery looks for lost jobs at every tenth tick.
const LATER_STRETCH: Stretch = Stretch {
    length: Duration::from_secs(200),
    steps: 50,
};
/// Without a sweeper, only timers that read the clock are left after a leap, and they fire at once.
const LAST_STRETCH_WITHOUT_SWEEPER: Duration = Duration::from_secs(30);
/// The longest default lease of a common library.
const LEAP: Duration = Duration::from_hours(1);

/// The steps after which a careful wait becomes a fast one. They cover an hour with a heartbeat of
/// two seconds.
const MAX_CAREFUL_STEPS: u32 = 4500;
/// The same for calls, of which a library with many plugins makes a dozen in each step. An idle Celery
/// worker needs about half as many for two hours.
const MAX_CAREFUL_CALLS: u32 = 7000;
/// A system with a faster heartbeat than this has had its timers shortened. Its steps are too short
/// to get far, and its recovery is quick too. Each counts [`HASTY_COST`] times.
const FAST_HEARTBEAT: Duration = Duration::from_millis(900);
const HASTY_COST: u32 = 5;
/// A careful wait that has used up its steps before this time ends there. All timers of such a system
/// have fired hundreds of times, and a leap would only end its live leases.
const SHORT_TIMERS: Duration = Duration::from_mins(10);

/// How far the clock moves at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// To the next deadline. The deadline of a short wait counts only after this time.
    AtLeast(Duration),
    /// By this time, past all deadlines.
    Leap(Duration),
}

impl Step {
    pub const EXACT: Self = Self::AtLeast(Duration::ZERO);

    /// Returns the step that follows `count` exact ones.
    pub fn after_exact(count: u32) -> Self {
        Self::AtLeast(min_step(count))
    }
}

fn min_step(exact_steps: u32) -> Duration {
    if exact_steps > MAX_EXACT_STEPS {
        TICKER_STEP
    } else {
        Duration::ZERO
    }
}

/// How much accuracy a long wait gives up for speed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stride {
    /// No lease or watchdog expires because of a step.
    Careful,
    /// Steps are longer, and most of the time is leaped over. That can make a correct system fail.
    Fast,
}

impl Stride {
    /// Returns N, where a step grows to 1/N of the time since the last new call. That bounds how
    /// much a timer that a new call has started can be late.
    fn growth(self) -> u32 {
        match self {
            Self::Careful => 8,
            Self::Fast => 2,
        }
    }
}

/// The part of a fast wait before a leap. It ends with whichever limit comes first.
struct Stretch {
    length: Duration,
    steps: u32,
}

/// One answered call.
#[derive(Clone, Copy, Debug)]
pub struct Occurrence {
    pub at: Instant,
    /// Whether the call stored something, as a heartbeat does.
    pub is_write: bool,
    /// Whether the call sent, received or settled a message.
    pub moves_messages: bool,
    /// Whether other runs have shown that the call recurs without any work.
    pub is_housekeeping: bool,
}

struct Recurrence {
    count: u32,
    last: Instant,
    is_write: bool,
    /// The latest gaps between two occurrences.
    gaps: [Duration; ROUTINE as usize - 1],
    /// The shortest period so far. Long steps stretch the later ones.
    period: Duration,
}

impl Recurrence {
    /// Returns whether the call is a periodic write that was last seen within three periods.
    fn is_recurring_write(&self, now: Instant) -> bool {
        self.is_write && self.count >= ROUTINE && now - self.last < 3 * self.period
    }
}

/// The calls of one rehearsal, each identified by a `K`.
pub struct Pace<K> {
    calls: HashMap<K, Recurrence>,
    /// When the last call that was not routine occurred.
    latest_new: Instant,
    /// The same, among the calls that move messages.
    latest_message: Instant,
    /// The number of calls so far.
    total: u32,
}

impl<K: Eq + Hash> Pace<K> {
    pub fn new(now: Instant) -> Self {
        Self {
            calls: HashMap::new(),
            latest_new: now,
            latest_message: now,
            total: 0,
        }
    }

    /// Records a call, and returns whether it is routine.
    pub fn record(&mut self, call: K, occurrence: Occurrence) -> bool {
        self.total += 1;
        let recurrence = self.calls.entry(call).or_insert(Recurrence {
            count: 1,
            last: occurrence.at,
            is_write: occurrence.is_write,
            gaps: Default::default(),
            period: Duration::MAX,
        });
        let gap = occurrence.at - recurrence.last;
        recurrence.last = occurrence.at;
        if gap >= BURST {
            recurrence.count += 1;
            recurrence.gaps.rotate_left(1);
            recurrence.gaps[0] = gap;
            // The longest of several gaps is the period even if the call occurs twice in each.
            if recurrence.count >= ROUTINE {
                recurrence.period = recurrence
                    .period
                    .min(recurrence.gaps.into_iter().max().unwrap_or(gap));
            }
        }
        let is_routine = if occurrence.moves_messages {
            recurrence.count > RETRY_LOOP
        } else {
            recurrence.count > ROUTINE || occurrence.is_housekeeping
        };
        if is_routine {
            return true;
        }
        self.latest_new = self.latest_new.max(occurrence.at);
        if occurrence.moves_messages {
            self.latest_message = self.latest_new;
        }
        false
    }

    pub fn latest_new(&self) -> Instant {
        self.latest_new
    }

    /// Returns the writes that may be renewing a lease.
    pub fn heartbeats(&self, now: Instant) -> impl Iterator<Item = &K> {
        let beating = self.calls.iter().filter(move |(_, seen)| {
            // The writes of jobs recur too, but only along with messages.
            let has_recurred_alone = seen.last - self.latest_message > seen.period / 2;
            seen.is_recurring_write(now) && has_recurred_alone
        });
        beating.map(|(call, _)| call)
    }

    /// Returns the shortest period of the writes that still recur.
    fn heartbeat(&self, now: Instant) -> Duration {
        let beating = self
            .calls
            .values()
            .filter(|seen| seen.is_recurring_write(now));
        beating
            .map(|seen| seen.period)
            .min()
            .unwrap_or(Duration::MAX)
    }

    /// Returns the time until the first of those writes is half a period late.
    fn slack(&self, now: Instant) -> Duration {
        self.calls
            .values()
            .filter(|seen| seen.is_recurring_write(now))
            .map(|seen| (seen.last + seen.period * 3 / 2).saturating_duration_since(now))
            .min()
            .unwrap_or(Duration::MAX)
    }
}

/// The progress of one long wait.
pub struct Course {
    stride: Stride,
    started: Instant,
    end: Instant,
    /// For how long after a new call the steps stop at every deadline.
    exact: Duration,
    is_idle: bool,
    /// See [`Self::rule_out_sweepers`].
    longest_sleep: Option<Duration>,
    awaits_ticks: bool,
    /// The cost of the steps so far, or `None` if the wait may take any number of them.
    cost: Option<u32>,
    /// The number of calls before the first step.
    earlier_calls: Option<u32>,
    exact_steps: u32,
    /// The start of the current [`Stretch`], and its steps so far.
    stretch_start: Instant,
    stretch_steps: u32,
    /// Where the leap that was last proposed ends. The clock may ask again before it takes a step.
    landing: Option<Instant>,
    has_leaped: bool,
}

impl Course {
    /// Every deadline is met for `exact` after a new call, because a job may still be running.
    /// `is_idle` is whether no work is pending, which allows longer steps.
    pub fn new(
        stride: Stride,
        now: Instant,
        length: Duration,
        exact: Duration,
        is_idle: bool,
    ) -> Self {
        Self {
            stride,
            started: now,
            end: now + length,
            exact,
            is_idle,
            longest_sleep: None,
            awaits_ticks: false,
            cost: None,
            earlier_calls: None,
            exact_steps: 0,
            stretch_start: now,
            stretch_steps: 0,
            landing: None,
            has_leaped: false,
        }
    }

    /// Bounds the number of steps.
    pub fn limit(&mut self) {
        self.cost = Some(0);
    }

    /// Says whether a call is held until a timeout that may count ticks.
    pub fn set_awaits_ticks(&mut self, awaits_ticks: bool) {
        self.awaits_ticks = awaits_ticks;
    }

    pub fn set_idle(&mut self, is_idle: bool) {
        self.is_idle = is_idle;
    }

    /// Declares that no periodic task counts its ticks, and that none is due more often than every `longest_sleep`.
    /// The wait continues as a fast one from `now` on, and leaps that far if no work is pending.
    pub fn rule_out_sweepers(&mut self, now: Instant, longest_sleep: Duration) {
        self.longest_sleep = Some(longest_sleep);
        if self.stride == Stride::Careful {
            self.stride = Stride::Fast;
            self.stretch_start = now;
            self.stretch_steps = 0;
        }
    }

    pub fn stride(&self) -> Stride {
        self.stride
    }

    pub fn has_leaped(&self) -> bool {
        self.has_leaped
    }

    /// Returns the next step, or `None` if the wait has used up its steps.
    pub fn next_step<K: Eq + Hash>(&mut self, pace: &Pace<K>, now: Instant) -> Option<Step> {
        // The clock has taken the leap that was last proposed, so a new stretch begins.
        if self.landing.take().is_some_and(|landing| now >= landing) {
            self.has_leaped = true;
            self.stretch_start = now;
            self.stretch_steps = 0;
        }
        let heartbeat = pace.heartbeat(now);
        let calls = pace.total - *self.earlier_calls.get_or_insert(pace.total);
        self.pay(heartbeat, calls, now)?;
        // Steps are exact shortly after a new call. After that, they grow with the quiet time,
        // unless a leap is due.
        let quiet = (now - pace.latest_new).saturating_sub(self.exact);
        if quiet.is_zero() {
            self.exact_steps += 1;
            return Some(Step::after_exact(self.exact_steps));
        }
        let floor = min_step(std::mem::take(&mut self.exact_steps));
        self.stretch_steps += 1;
        if let Some(length) = self.leap(pace.latest_message, now) {
            self.landing = Some(now + length);
            return Some(Step::Leap(length));
        }
        let max_step = match self.stride {
            Stride::Careful if self.awaits_ticks => MAX_TIMEOUT_STEP,
            Stride::Careful if !self.is_idle => MAX_WORKING_STEP,
            Stride::Careful | Stride::Fast => MAX_STEP,
        };
        let grown = (quiet / self.stride.growth()).clamp(floor, max_step);
        // A lease lasts for at least two heartbeats, so it survives one that is half a period late.
        let mut tolerated = heartbeat / 2;
        // Without work, no job's lease is at stake, so every heartbeat may be that late. This
        // matters for Go, where the clock sees only the earliest of a program's timers.
        if self.is_idle {
            tolerated = tolerated.max(pace.slack(now));
        }
        Some(Step::AtLeast(grown.min(tolerated)))
    }

    /// Counts a step. Returns `None` if the wait must end.
    ///
    /// A careful wait that has used up its steps or calls continues as a fast one with a new
    /// budget. The wait ends instead if it is already fast, or has covered less than
    /// `SHORT_TIMERS`.
    fn pay(&mut self, heartbeat: Duration, calls: u32, now: Instant) -> Option<()> {
        let Some(cost) = &mut self.cost else {
            return Some(());
        };
        *cost += if heartbeat < FAST_HEARTBEAT {
            HASTY_COST
        } else {
            1
        };
        let is_chatty = self.stride == Stride::Careful
            && calls > MAX_CAREFUL_CALLS
            && now - self.started >= SHORT_TIMERS;
        if *cost > MAX_CAREFUL_STEPS || is_chatty {
            if self.stride == Stride::Fast || now - self.started < SHORT_TIMERS {
                return None;
            }
            *cost = 0;
            self.stride = Stride::Fast;
        }
        Some(())
    }

    /// Returns the length of the leap that is due now, if any.
    fn leap(&self, latest_message: Instant, now: Instant) -> Option<Duration> {
        let stretch = if self.has_leaped {
            LATER_STRETCH
        } else {
            FIRST_STRETCH
        };
        // A job that has just been retried may be retried again.
        let is_over = now - self.stretch_start.max(latest_message) >= stretch.length
            || self.stretch_steps > stretch.steps;
        if self.stride == Stride::Careful || !is_over {
            return None;
        }
        // The wait ends with steps, so that the timers that the leap has made due can do their work.
        let step = (now - self.stretch_start) / self.stretch_steps;
        let mut tail = LATER_STRETCH.length.min(step * LATER_STRETCH.steps);
        let mut longest = LEAP.max((self.end - self.started) / 3);
        if let Some(sleep) = self.longest_sleep.filter(|_| self.is_idle) {
            tail = tail.min(LAST_STRETCH_WITHOUT_SWEEPER);
            // The steps since the last leap belong to the same period.
            longest = sleep.saturating_sub(stretch.length);
        }
        let length = (self.end - now).saturating_sub(tail).min(longest);
        (length > tail).then_some(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXACT: Duration = Duration::from_secs(1);
    const HORIZON: Duration = Duration::from_mins(132);

    #[derive(Clone, Copy, PartialEq)]
    enum Loop {
        Poll,
        Heartbeat,
        Retry,
    }

    /// Waits for the horizon beside a loop with a `period` in milliseconds. Returns the steps, and
    /// whether they got to the end.
    fn wait(stride: Stride, kind: Loop, period: u64) -> (Vec<Step>, bool) {
        let period = Duration::from_millis(period);
        let start = Instant::now();
        let mut now = start;
        let mut due = start + period;
        let mut pace = Pace::new(start);
        let mut course = Course::new(stride, start, HORIZON, EXACT, false);
        course.limit();
        let mut steps = Vec::new();
        while now < start + HORIZON
            && let Some(step) = course.next_step(&pace, now)
        {
            steps.push(step);
            let (Step::AtLeast(length) | Step::Leap(length)) = step;
            now = due.max(now + length);
            due = now + period;
            if period >= BURST {
                let is_write = kind != Loop::Poll;
                pace.record(
                    (),
                    Occurrence {
                        at: now,
                        is_write,
                        moves_messages: kind == Loop::Retry,
                        is_housekeeping: false,
                    },
                );
            }
        }
        (steps, now >= start + HORIZON)
    }

    fn heartbeat(at: Instant) -> Occurrence {
        Occurrence {
            at,
            is_write: true,
            moves_messages: false,
            is_housekeeping: false,
        }
    }

    fn leaps(steps: &[Step]) -> usize {
        steps
            .iter()
            .filter(|step| matches!(step, Step::Leap(_)))
            .count()
    }

    #[test]
    fn careful_steps_begin_exactly_and_stay_below_a_heartbeat() {
        for (kind, seconds) in [(Loop::Poll, 4), (Loop::Heartbeat, 1)] {
            let (steps, is_complete) = wait(Stride::Careful, kind, 2000);
            assert!(is_complete);
            assert_eq!(leaps(&steps), 0);
            assert_eq!(steps[0], Step::EXACT);
            assert_eq!(
                steps.last(),
                Some(&Step::AtLeast(Duration::from_secs(seconds)))
            );
        }
    }

    #[test]
    fn only_an_idle_system_steps_until_a_heartbeat_is_half_a_period_late() {
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let mut pace = Pace::new(start);
        for seconds in (4..=400).step_by(4) {
            pace.record((), heartbeat(after(seconds)));
        }
        // The last heartbeat was at 400 s.
        for (is_idle, now, seconds) in [
            (false, 400, 2),
            (true, 400, 6),
            (true, 403, 3),
            (true, 407, 2),
        ] {
            let mut course = Course::new(Stride::Careful, start, HORIZON, EXACT, is_idle);
            assert_eq!(
                course.next_step(&pace, after(now)),
                Some(Step::AtLeast(Duration::from_secs(seconds))),
                "idle: {is_idle}, at {now} s"
            );
        }
    }

    #[test]
    fn a_heartbeat_that_has_stopped_limits_nothing() {
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let mut pace = Pace::new(start);
        for seconds in [2, 4, 6, 8] {
            pace.record((), heartbeat(after(seconds)));
        }
        assert_eq!(pace.heartbeat(after(9)), Duration::from_secs(2));
        assert_eq!(pace.heartbeat(after(15)), Duration::MAX);
    }

    #[test]
    fn a_fast_wait_reaches_its_end_in_few_steps_whatever_the_system_does() {
        for (kind, period) in [
            (Loop::Poll, 1),
            (Loop::Poll, 100),
            (Loop::Heartbeat, 200),
            (Loop::Retry, 500),
        ] {
            let (steps, is_complete) = wait(Stride::Fast, kind, period);
            assert!(
                is_complete && steps.len() < 500,
                "{period}: {}",
                steps.len()
            );
            assert_eq!(leaps(&steps[steps.len() - 5..]), 0, "{period}");
        }
    }

    #[test]
    fn a_careful_wait_leaps_only_once_its_steps_are_used_up() {
        let (steps, is_complete) = wait(Stride::Careful, Loop::Heartbeat, 1000);
        assert!(is_complete && leaps(&steps) > 0);
        assert_eq!(leaps(&steps[..MAX_CAREFUL_STEPS as usize]), 0);
    }

    #[test]
    fn a_careful_wait_never_leaps_over_shortened_timers() {
        let (steps, is_complete) = wait(Stride::Careful, Loop::Heartbeat, 200);
        assert!(!is_complete && steps.len() < 1000);
        assert_eq!(leaps(&steps), 0);
    }

    #[test]
    fn a_careful_wait_leaps_once_its_calls_are_used_up() {
        let start = Instant::now();
        let mut pace = Pace::<()>::new(start);
        let mut course = Course::new(Stride::Careful, start, HORIZON, EXACT, true);
        course.limit();
        assert_eq!(
            course.next_step(&pace, start + SHORT_TIMERS),
            Some(Step::AtLeast(MAX_STEP))
        );
        pace.total += MAX_CAREFUL_CALLS + 1;
        assert_eq!(
            course.next_step(&pace, start + SHORT_TIMERS),
            Some(Step::Leap(LEAP))
        );
    }

    #[test]
    fn without_a_sweeper_an_idle_system_leaps_to_its_next_job_or_the_end() {
        let first_leap = |is_idle, longest_sleep| {
            let start = Instant::now();
            let mut course = Course::new(Stride::Careful, start, HORIZON, EXACT, is_idle);
            course.rule_out_sweepers(start, longest_sleep);
            course.next_step(&Pace::<()>::new(start), start + FIRST_STRETCH.length)
        };
        let rest = HORIZON.saturating_sub(FIRST_STRETCH.length + LAST_STRETCH_WITHOUT_SWEEPER);
        assert_eq!(first_leap(true, Duration::MAX), Some(Step::Leap(rest)));
        assert_eq!(first_leap(false, Duration::MAX), Some(Step::Leap(LEAP)));
        let pause = Duration::from_mins(20);
        let period = FIRST_STRETCH.length + pause;
        assert_eq!(first_leap(true, period), Some(Step::Leap(pause)));
    }

    #[test]
    fn the_write_of_a_job_is_not_a_heartbeat() {
        let mut at = Instant::now();
        let mut pace = Pace::new(at);
        for _ in 0..ROUTINE {
            for (call, seconds) in [("receive", 5), ("job", 1), ("beat", 50)] {
                at += Duration::from_secs(seconds);
                pace.record(
                    call,
                    Occurrence {
                        at,
                        is_write: true,
                        moves_messages: call == "receive",
                        is_housekeeping: false,
                    },
                );
            }
        }
        assert_eq!(pace.heartbeats(at).collect::<Vec<_>>(), [&"beat"]);
    }

    #[test]
    fn known_housekeeping_is_routine_at_once_unless_it_moves_messages() {
        let is_routine = |is_housekeeping, moves_messages| {
            let at = Instant::now();
            Pace::new(at).record(
                "sweep",
                Occurrence {
                    at,
                    is_write: true,
                    moves_messages,
                    is_housekeeping,
                },
            )
        };
        assert!(is_routine(true, false));
        assert!(!is_routine(true, true));
        assert!(!is_routine(false, false));
    }
}
