//! Chooses the length of the steps in a long wait.
//!
//! A step to each deadline would be exact, but a loop that polls ten times a second would then need
//! 72,000 steps for two hours. So the steps grow while a system only repeats itself, and its short
//! waits end late. The steps stay short enough for its heartbeats.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::{Duration, Instant};

/// The longest step while a job may be running. A watchdog rarely allows less than 5 s.
pub const MAX_STEP: Duration = Duration::from_secs(4);
/// The longest step while no work is pending, and only a periodic task can still change anything.
pub const MAX_IDLE_STEP: Duration = Duration::from_secs(15);
/// A step is at most this part of the time since the last new call. That bounds how much a timer
/// that a new call has started can be late.
const GROWTH: u32 = 8;
/// A call is routine once it has occurred this often.
const ROUTINE: u32 = 4;
/// Equal calls that are closer than this are one occurrence, such as a write to each of three queues.
const BURST: Duration = Duration::from_millis(20);
/// The effort that a wait may take for each of its seconds. It is enough for a step of one second,
/// with room for the exact steps around work.
const BUDGET: u64 = 8;
const EXACT_COST: u64 = 1;
const STEP_COST: u64 = 4;
/// A system with a faster heartbeat than this has had its timers shortened. Its steps are too short
/// to get far, and its recovery is quick too. They cost [`HASTY_COST`], which ends the wait sooner.
const FAST_HEARTBEAT: Duration = Duration::from_millis(900);
const HASTY_COST: u64 = 64;
/// Every call takes real time. A wait may have this many repeats of one call for each of its seconds so
/// far, plus a reserve. A system that makes more has had its timers shortened too. Different calls do
/// not add up, because one round of an ordinary poll can have a dozen statements.
const CALLS_PER_SECOND: u64 = 5;
const SPARE_CALLS: u64 = 3000;

/// One answered call.
#[derive(Clone, Copy, Debug)]
pub struct Occurrence {
    pub at: Instant,
    /// Whether the call wrote something, as a heartbeat does.
    pub is_write: bool,
    /// Whether the call sent, received or settled a message, which is never routine.
    pub moves_messages: bool,
}

struct Recurrence {
    count: u32,
    /// The number of calls since the current limited wait began.
    in_wait: u64,
    last: Instant,
    is_write: bool,
    /// The latest gaps between two occurrences.
    gaps: [Duration; ROUTINE as usize - 1],
    /// The shortest period so far. Long steps stretch the later ones.
    period: Duration,
}

/// The calls of one rehearsal, each identified by a `K`.
pub struct Pace<K> {
    calls: HashMap<K, Recurrence>,
    /// When the last call that was not routine occurred.
    latest_new: Instant,
    /// The effort that is left for the current wait.
    budget: u64,
    /// The start of the current limited wait.
    limited: Option<Instant>,
}

impl<K: Eq + Hash> Pace<K> {
    pub fn new(now: Instant) -> Self {
        Self {
            calls: HashMap::new(),
            latest_new: now,
            budget: u64::MAX,
            limited: None,
        }
    }

    /// Records a call, and returns whether it is routine.
    pub fn record(&mut self, call: K, occurrence: Occurrence) -> bool {
        let seen = self.calls.entry(call).or_insert(Recurrence {
            count: 1,
            in_wait: 0,
            last: occurrence.at,
            is_write: occurrence.is_write,
            gaps: Default::default(),
            period: Duration::MAX,
        });
        let gap = occurrence.at - seen.last;
        seen.last = occurrence.at;
        seen.in_wait += 1;
        if gap >= BURST {
            seen.count += 1;
            seen.gaps.rotate_left(1);
            seen.gaps[0] = gap;
            // The longest of several gaps is the period even if the call occurs twice in each.
            if seen.count >= ROUTINE {
                seen.period = seen.period.min(seen.gaps.into_iter().max().unwrap_or(gap));
            }
        }
        let is_routine = seen.count > ROUTINE && !occurrence.moves_messages;
        if !is_routine {
            self.latest_new = self.latest_new.max(occurrence.at);
        }
        is_routine
    }

    pub fn latest_new(&self) -> Instant {
        self.latest_new
    }

    /// Limits the number of further steps and calls to what a wait of this length usually needs.
    pub fn limit(&mut self, wait: Duration, now: Instant) {
        self.limited = Some(now);
        self.calls.values_mut().for_each(|it| it.in_wait = 0);
        self.budget = BUDGET * wait.as_secs();
    }

    /// Returns the shortest next step of up to `max_step`, or `None` if the budget is used up.
    /// Every deadline is met exactly for `exact` after a new call, because a job may still be running.
    pub fn next_step(
        &mut self,
        now: Instant,
        exact: Duration,
        max_step: Duration,
    ) -> Option<Duration> {
        let most = self.calls.values().map(|it| it.in_wait).max();
        if let Some((start, count)) = self.limited.zip(most)
            && count > SPARE_CALLS + CALLS_PER_SECOND * (now - start).as_secs()
        {
            return None;
        }
        let writes = self.calls.values().filter(|it| it.is_write);
        let beating = writes.filter(|it| now - it.last < it.period.saturating_mul(3));
        let heartbeat = beating.map(|it| it.period).min().unwrap_or(Duration::MAX);
        let grown = (now - self.latest_new).saturating_sub(exact) / GROWTH;
        self.budget = self.budget.checked_sub(match heartbeat < FAST_HEARTBEAT {
            _ if grown.is_zero() => EXACT_COST,
            false => STEP_COST,
            true => HASTY_COST,
        })?;
        // A lease lasts for at least two heartbeats, so it survives one that is half a period late.
        Some(grown.min(heartbeat / 2).min(max_step))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXACT: Duration = Duration::from_secs(5);

    /// Repeats a call every `period` milliseconds for ten minutes. Returns the pace and the end.
    fn repeat(period: u64, is_write: bool, moves_messages: bool) -> (Pace<()>, Instant) {
        let start = Instant::now();
        let (mut pace, mut at) = (Pace::new(start), start);
        while at < start + Duration::from_mins(10) {
            at += Duration::from_millis(period);
            let occurrence = Occurrence {
                at,
                is_write,
                moves_messages,
            };
            // The second call is part of a burst.
            pace.record((), occurrence);
            pace.record((), occurrence);
        }
        (pace, at)
    }

    #[test]
    fn steps_grow_only_after_the_work_is_over() {
        let start = Instant::now();
        let mut pace = Pace::<()>::new(start);
        let steps =
            [4, 13, 600].map(|it| pace.next_step(start + Duration::from_secs(it), EXACT, MAX_STEP));
        assert_eq!(steps, [0, 1, 4].map(|it| Some(Duration::from_secs(it))));
    }

    #[test]
    fn a_heartbeat_limits_the_step_and_a_poll_does_not() {
        let step = |(mut pace, now): (Pace<()>, _)| pace.next_step(now, EXACT, MAX_STEP).unwrap();
        assert_eq!(step(repeat(2000, true, false)), Duration::from_secs(1));
        assert_eq!(step(repeat(2000, false, false)), MAX_STEP);
        assert_eq!(step(repeat(2000, false, true)), Duration::ZERO);
    }

    #[test]
    fn a_heartbeat_that_has_stopped_limits_nothing() {
        let (mut pace, end) = repeat(2000, true, false);
        let step = pace.next_step(end + Duration::from_secs(7), EXACT, MAX_STEP);
        assert_eq!(step, Some(MAX_STEP));
    }

    #[test]
    fn too_many_repeats_of_one_call_end_the_wait() {
        let goes_on = |kinds: u32, seconds| {
            let at = Instant::now();
            let mut pace = Pace::new(at);
            pace.limit(Duration::from_hours(2), at);
            let call = Occurrence {
                at,
                is_write: false,
                moves_messages: false,
            };
            (0..3400).for_each(|it| _ = pace.record(it % kinds, call));
            let now = at + Duration::from_secs(seconds);
            pace.next_step(now, EXACT, MAX_STEP).is_some()
        };
        assert_eq!(
            [goes_on(1, 60), goes_on(1, 90), goes_on(2, 60)],
            [false, true, true]
        );
    }

    #[test]
    fn a_fast_heartbeat_ends_the_wait_sooner() {
        let steps = |(mut pace, now): (Pace<()>, _)| {
            pace.limit(Duration::from_hours(2), now);
            std::iter::from_fn(|| pace.next_step(now, EXACT, MAX_STEP)).count()
        };
        assert_eq!(steps(repeat(2000, true, false)), 14_400);
        assert_eq!(steps(repeat(200, true, false)), 900);
    }
}
