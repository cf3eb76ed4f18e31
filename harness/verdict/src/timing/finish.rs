//! Decides when a rehearsal is finished.
//!
//! Ending too early misses a late effect, which is a false pass, or a late repair, which is a false
//! failure. Waiting only costs time. A wait is therefore cut short only if the evidence shows that
//! nothing more can happen.

use std::time::Duration;

use rehearsal_core::evidence::{Moment, Reason};
use rehearsal_core::state::StoreKind;
use rehearsal_manifest::Limits;
use serde::{Deserialize, Serialize};

use crate::compare::{Comparison, DifferenceKind, Direction, Filter};

/// How often a deployment is checked while the explorer waits for it. Each check queries the
/// queues, so a shorter interval would take CPU time from the system under test.
pub const TICK: Duration = Duration::from_millis(20);
/// After this many starts of one instance, another start no longer extends the time limit.
/// Otherwise a process that exits again and again would keep its test running forever.
pub const MAX_STARTS: u32 = 5;
/// This many starts during one wait are a crash loop, which ends that wait. A queue that gives up on a
/// message does so after ten deliveries or fewer.
pub const CRASH_LOOP: u32 = 25;
/// A system that keeps making progress gets this multiple of the time limit. That is enough for a
/// busy machine, and it still ends a system that produces new work forever.
const MAX_LIMITS: u32 = 3;
/// The shortest time without work after which a process counts as finished with a job. The pauses
/// of a fault-free run can be close to zero, which would leave no room for scheduling delays.
pub const MIN_PAUSE: Duration = Duration::from_millis(300);
/// The least time without work that separates two messages of a control run. It keeps the last
/// calls for one message from racing with the next message.
const MESSAGE_PAUSE: Duration = Duration::from_millis(500);
/// How long a client may wait for a reply. The longest default timeout of a common client is ten
/// minutes, which the SDKs for language models have.
pub const MAX_CLIENT_TIMEOUT: Duration = Duration::from_mins(11);

/// The reason why a wait has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WaitEnd {
    /// The system has done something new, which has decided the test.
    Activity,
    /// The whole time has passed.
    Elapsed,
    /// A process never sleeps, keeps crashing, or has only very short timers.
    CutShort,
    /// A process or a server does not follow the clock.
    Blocked,
}

/// The work that was left when the time limit passed.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Unfinished {
    pub reasons: Vec<Reason>,
    /// Whether the system was still doing new work.
    pub is_progressing: bool,
    /// The time that was skipped after the limit, if any.
    pub waited: Option<Duration>,
}

impl Unfinished {
    /// Replaces the work with what is left after `waited` of skipped time.
    pub fn update(&mut self, mut reasons: Vec<Reason>, waited: Duration, end: WaitEnd) {
        for reason in &mut reasons {
            if let Reason::Queue { slow_recovery, .. } = reason {
                // A wait that has reached the horizon was long enough for the library's own
                // recovery, so a slow recovery no longer explains the remaining messages.
                slow_recovery.take_if(|_| end == WaitEnd::Elapsed);
            }
        }
        self.is_progressing &= end == WaitEnd::CutShort;
        self.reasons = reasons;
        self.waited = Some(waited);
    }
}

/// The limit on one wait for a deployment. It restarts while a process is starting, and whenever
/// the system makes progress, because a slow machine must not look like a stuck system.
pub struct TimeLimit {
    limit: Duration,
    started: Moment,
    advanced: Moment,
    progress: usize,
    /// The number of starts at the first check.
    first_starts: Option<u32>,
}

impl TimeLimit {
    pub fn new(limits: &Limits, now: Moment) -> Self {
        Self {
            // A correct test is silent for more than `observe`, which must fit into the limit.
            limit: limits.idle.max(2 * limits.observe),
            started: now,
            advanced: now,
            progress: 0,
            first_starts: None,
        }
    }

    /// Returns the unfinished work if the limit has passed. `most_starts` and `progress` are as in
    /// `Calls::most_starts` and `Activity::progress`.
    pub fn check(
        &mut self,
        pending: Vec<Reason>,
        most_starts: u32,
        progress: usize,
        now: Moment,
    ) -> Option<Unfinished> {
        if is_starting(&pending) && most_starts <= MAX_STARTS {
            self.started = now;
            self.advanced = now;
        } else if progress > self.progress {
            self.progress = progress;
            self.advanced = now;
        }
        let stalled = now - self.advanced;
        let is_crash_loop =
            most_starts > *self.first_starts.get_or_insert(most_starts) + CRASH_LOOP;
        let has_passed =
            is_crash_loop || stalled > self.limit || now - self.started > MAX_LIMITS * self.limit;
        has_passed.then(|| Unfinished {
            reasons: pending,
            // A system that has stalled for half of the limit is treated as if it had stalled for
            // all of it, so that the result does not depend on which limit came first.
            is_progressing: stalled < self.limit / 2 && !is_crash_loop,
            ..Unfinished::default()
        })
    }
}

pub fn is_starting(pending: &[Reason]) -> bool {
    pending
        .iter()
        .any(|reason| matches!(reason, Reason::Starting { .. }))
}

/// Returns how long to wait before the next look at a system that has been silent for `quiet`. A
/// long silence is checked less often, so that waiting tests leave the CPU to the others.
pub fn poll_interval(quiet: Duration) -> Duration {
    (quiet / 10).clamp(TICK, 10 * TICK)
}

/// Like [`poll_interval`], while time is skipped. Skipping a little too far costs less than another look.
pub fn skipping_poll_interval(quiet: Duration) -> Duration {
    (quiet / 3).max(TICK)
}

/// Returns whether a queue holds nothing but messages that are not due yet.
pub fn is_only_delayed(reason: &Reason) -> bool {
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

/// Returns whether `reason` is work that a fault-free run does not leave behind. `leaves_delayed`
/// is whether such a run ends with a message that is not due yet, such as a reminder.
pub(crate) fn is_unusual_work(reason: &Reason, leaves_delayed: bool, filter: &Filter) -> bool {
    match reason {
        Reason::Queue {
            dependency, queue, ..
        } => {
            let is_usual = is_only_delayed(reason) && leaves_delayed;
            !is_usual && !filter.ignores(&format!("{dependency}/{queue}"))
        }
        Reason::Stored { .. } => !leaves_delayed,
        _ => true,
    }
}

/// How fast a system works without faults. All waits of a test are derived from it.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// The manifest's `limits.observe`.
    pub observe: Duration,
    /// The longest time that the system was silent in the middle of its fault-free work.
    pub longest_pause: Duration,
}

/// What to do next while a system recovers from a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    Wait,
    /// Make abandoned messages visible again, instead of waiting for their visibility timeout.
    ExpireDeliveries,
    /// Read the state, and ask [`Pace::remaining_wait`] whether it is final.
    Compare,
}

/// The facts besides the state that decide whether a system can still change that state.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct Memory {
    /// Whether no process can have a late effect of the fault in its memory.
    pub is_forgotten: bool,
    /// Whether every running process was started after the first one stopped.
    pub are_all_restarted: bool,
    /// Whether a periodic task can act on times that are in an unusual order.
    pub may_act_on_order: bool,
    /// Whether a queue has a message that is not due yet. If a fault-free run leaves one too, it does not count as
    /// pending work, although it may be a retry (`bullmq-job-scheduler`).
    pub has_delayed_message: bool,
}

impl Pace {
    /// The longest pause, with a margin because the same pause is longer on a busier machine.
    fn slow_pause(self) -> Duration {
        self.longest_pause.mul_f64(1.5)
    }

    /// Returns the time without work after which a process counts as finished with a job.
    pub fn job_pause(self) -> Duration {
        MIN_PAUSE + self.slow_pause()
    }

    /// Returns how long a control run watches each further message. Late work has shown at the
    /// first one, so twice its longest pause is enough.
    pub fn message_pause(self) -> Duration {
        self.observe.min(2 * self.longest_pause + MESSAGE_PAUSE)
    }

    /// Returns how long the later control runs watch. The first ones have shown how late work can
    /// come, and a test is waiting for the result, so they do not take all of `observe`.
    pub(crate) fn control_observe(self) -> Duration {
        self.observe.min(2 * self.longest_pause + self.observe / 4)
    }

    /// Returns the silence after which only a timer can bring more work, so that a long wait can take
    /// over. Abandoned messages have been made visible well before.
    pub fn long_silence(self) -> Duration {
        2 * (self.observe + 2 * self.longest_pause)
    }

    /// Decides what to do after the system has been silent for `quiet`.
    pub fn next(self, has_work: bool, quiet: Duration) -> Next {
        match has_work {
            // Taking a message from a worker that is only slow would cause a false duplicate.
            true if quiet > self.observe + 2 * self.longest_pause => Next::ExpireDeliveries,
            // Work that takes this long in a fault-free run can also be repeated this late.
            false if quiet >= self.slow_pause().min(self.observe) => Next::Compare,
            _ => Next::Wait,
        }
    }

    /// Returns how long the system must be silent before `comparison` is final. `None` means that
    /// the system may change the state at any time, so the test waits for its time limit.
    pub fn remaining_wait(self, comparison: &Comparison, memory: Memory) -> Option<Duration> {
        // The margin lets a timer of exactly `limits.observe` fire.
        let observe = self.observe.mul_f64(1.25);
        // The state looks right, but a periodic task may repeat work that now seems out of date.
        if comparison.is_reordered && memory.may_act_on_order {
            return None;
        }
        let differences = || comparison.differences.iter();
        // There are three cases: the state is correct, it is untouched, or it is wrong.
        // `is_certain` is whether it can no longer change, so that no further wait is needed.
        let is_certain = if comparison.differences.is_empty() {
            // Some libraries keep an unfinished job in a key that expires.
            let mut notes = comparison.notes.iter();
            if notes.any(|note| {
                note.kind != DifferenceKind::Missing && note.direction() != Direction::TooMuch
            }) {
                return None;
            }
            memory.is_forgotten && comparison.notes.is_empty()
        } else if comparison.is_untouched && !memory.has_delayed_message {
            // No trace of the work is left, except perhaps in the memory of an older process.
            memory.is_forgotten && memory.are_all_restarted
        } else {
            // A sweeper can finish work that is missing, but is not expected to undo extra work.
            let is_irreversible = differences().any(|difference| {
                difference.store_kind == StoreKind::Requests
                    && difference.kind == DifferenceKind::Duplicate
            });
            let is_repeated =
                differences().all(|difference| difference.direction() == Direction::TooMuch);
            return (is_irreversible || is_repeated).then_some(observe);
        };
        Some(if is_certain { Duration::ZERO } else { observe })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::DifferenceKind::{Duplicate, Missing, Unexpected};
    use crate::for_tests::{at, comparison, difference, manifest, queue};

    const PACE: Pace = Pace {
        observe: Duration::from_secs(2),
        longest_pause: Duration::from_millis(400),
    };
    const OBSERVED: Option<Duration> = Some(Duration::from_millis(2500));
    const AT_ONCE: Option<Duration> = Some(Duration::ZERO);
    const FORGOTTEN: Memory = Memory {
        is_forgotten: true,
        are_all_restarted: true,
        may_act_on_order: false,
        has_delayed_message: false,
    };

    /// Checks a limit of 10 s once a second. Returns the second in which it passed, and whether the
    /// system was progressing.
    fn expiry(sample: impl Fn(u32) -> (Vec<Reason>, u32, u32)) -> (u32, bool) {
        let mut limit = TimeLimit::new(&manifest("").limits, at(0));
        let mut seconds = 1..100;
        let expiry = seconds.find_map(|second| {
            let (pending, starts, progress) = sample(second);
            let now = at(u64::from(second) * 1000);
            let unfinished = limit.check(pending, starts, progress as usize, now)?;
            Some((second, unfinished.is_progressing))
        });
        expiry.unwrap()
    }

    #[test]
    fn only_the_whole_horizon_rules_out_a_slow_recovery() {
        let is_excused = |passed| {
            let mut reason = queue(1, 0);
            if let Reason::Queue { slow_recovery, .. } = &mut reason {
                *slow_recovery = Some("Celery recovers a job after 1 h".to_owned());
            }
            let mut unfinished = Unfinished::default();
            unfinished.update(vec![reason], Duration::from_hours(2), passed);
            unfinished.reasons != [queue(1, 0)]
        };
        assert!(is_excused(WaitEnd::CutShort));
        assert!(!is_excused(WaitEnd::Elapsed));
    }

    #[test]
    fn progress_extends_the_limit_but_not_forever() {
        assert_eq!(expiry(|_| (vec![], 1, 0)), (11, false));
        assert_eq!(expiry(|second| (vec![], 1, second.min(5))), (16, false));
        assert_eq!(expiry(|second| (vec![], 1, second)), (31, true));
        assert_eq!(expiry(|second| (vec![], 1, second.min(25))), (31, false));
    }

    #[test]
    fn slow_start_extends_the_limit_but_a_crash_loop_does_not() {
        let starting = || {
            vec![Reason::Starting {
                process: "worker".to_owned(),
            }]
        };
        let slow = |second| (if second <= 40 { starting() } else { vec![] }, 2, 0);
        assert_eq!(expiry(slow), (51, false));
        assert_eq!(expiry(|second| (starting(), second, 0)), (16, false));
    }

    #[test]
    fn compares_only_after_the_usual_pause() {
        let next = |has_work, millis| PACE.next(has_work, Duration::from_millis(millis));
        assert_eq!(
            [next(false, 590), next(false, 610)],
            [Next::Wait, Next::Compare]
        );
        assert_eq!(
            [next(true, 2790), next(true, 2810)],
            [Next::Wait, Next::ExpireDeliveries]
        );
    }

    #[test]
    fn controls_never_watch_longer_than_observe() {
        let slow = Pace {
            longest_pause: Duration::from_secs(5),
            ..PACE
        };
        assert_eq!(
            [slow.message_pause(), slow.control_observe()],
            [PACE.observe; 2]
        );
        assert!(PACE.message_pause() < PACE.observe && PACE.control_observe() < PACE.observe);
    }

    #[test]
    fn correct_state_is_watched_unless_the_fault_is_forgotten() {
        assert_eq!(
            PACE.remaining_wait(&comparison(&[]), Memory::default()),
            OBSERVED
        );
        assert_eq!(PACE.remaining_wait(&comparison(&[]), FORGOTTEN), AT_ONCE);
    }

    #[test]
    fn extra_expiring_key_may_be_an_unfinished_job() {
        for (kind, wait) in [
            (Unexpected, None),
            (Missing, OBSERVED),
            (Duplicate, OBSERVED),
        ] {
            let notes = vec![difference(kind, StoreKind::Keys)];
            let comparison = Comparison {
                notes,
                ..Comparison::default()
            };
            assert_eq!(
                PACE.remaining_wait(&comparison, FORGOTTEN),
                wait,
                "{kind:?}"
            );
        }
    }

    #[test]
    fn loss_without_a_trace_is_final_once_no_process_remembers_it() {
        let lost = Comparison {
            is_untouched: true,
            ..comparison(&[Missing])
        };
        assert_eq!(PACE.remaining_wait(&lost, FORGOTTEN), AT_ONCE);
        let with_survivor = Memory {
            are_all_restarted: false,
            ..FORGOTTEN
        };
        assert_eq!(PACE.remaining_wait(&lost, with_survivor), OBSERVED);
    }

    #[test]
    fn loss_without_a_trace_is_open_while_a_message_is_delayed() {
        let lost = Comparison {
            is_untouched: true,
            ..comparison(&[Missing])
        };
        let delayed = Memory {
            has_delayed_message: true,
            ..FORGOTTEN
        };
        assert_eq!(PACE.remaining_wait(&lost, delayed), None);
        let correct = Comparison::default();
        assert_eq!(PACE.remaining_wait(&correct, delayed), AT_ONCE);
    }

    #[test]
    fn partial_work_may_be_repaired_but_a_repeated_request_may_not() {
        assert_eq!(
            PACE.remaining_wait(&comparison(&[Duplicate]), FORGOTTEN),
            OBSERVED
        );
        let mut partial = comparison(&[Missing, Duplicate]);
        assert_eq!(PACE.remaining_wait(&partial, FORGOTTEN), None);
        partial
            .differences
            .push(difference(Duplicate, StoreKind::Requests));
        assert_eq!(PACE.remaining_wait(&partial, FORGOTTEN), OBSERVED);
    }

    #[test]
    fn reordered_times_matter_only_with_a_periodic_task() {
        let reordered = Comparison {
            is_reordered: true,
            ..Comparison::default()
        };
        assert_eq!(PACE.remaining_wait(&reordered, FORGOTTEN), AT_ONCE);
        let with_timer = Memory {
            may_act_on_order: true,
            ..FORGOTTEN
        };
        assert_eq!(PACE.remaining_wait(&reordered, with_timer), None);
    }

    #[test]
    fn delayed_message_is_usual_only_if_fault_free_runs_leave_one() {
        let filter = Filter::default();
        assert!(is_unusual_work(&queue(0, 1), false, &filter));
        assert!(!is_unusual_work(&queue(0, 1), true, &filter));
        assert!(is_unusual_work(&queue(1, 1), true, &filter));
    }

    #[test]
    fn a_crash_loop_ends_the_wait_early() {
        let (second, is_progressing) = expiry(|second| (vec![], 10 * second, second));
        assert!(second < 5 && !is_progressing);
    }
}
