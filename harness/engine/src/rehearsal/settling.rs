//! Waits for the duration that the manifest sets as `settle`. This gives the system time to finish
//! work that the proxies cannot see.
//!
//! The wait restarts after each *effect*, which is any event that changes the state of a message.

use std::time::Duration;

use tokio::time::Instant;

use rehearsal_core::evidence::Reason;

/// Tracks the time since the last effect.
pub(super) struct SettleTimer {
    duration: Option<Duration>,
    /// The number of the history entry for the last effect.
    last_effect: u64,
    since: Instant,
}

impl SettleTimer {
    /// Starts the wait at `now`. The entry `last_effect` does not say when that effect happened,
    /// so the full duration is waited.
    pub(super) fn new(duration: Option<Duration>, last_effect: u64, now: Instant) -> Self {
        Self {
            duration,
            last_effect,
            since: now,
        }
    }

    /// Returns a reason to keep waiting until `settle` has passed since the latest effect.
    pub(super) fn check(&mut self, last_effect: u64, now: Instant) -> Option<Reason> {
        let duration = self.duration?;
        if last_effect > self.last_effect {
            self.last_effect = last_effect;
            self.since = now;
        }
        (now - self.since < duration).then_some(Reason::Settling { duration })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarts_on_each_effect() {
        let duration = Duration::from_secs(3);
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut timer = SettleTimer::new(Some(duration), 7, start);
        assert_eq!(timer.check(7, start), Some(Reason::Settling { duration }));
        assert!(timer.check(8, at(2)).is_some());
        assert!(timer.check(8, at(4)).is_some());
        assert_eq!(timer.check(8, at(5)), None);
        assert_eq!(SettleTimer::new(None, 0, start).check(9, start), None);
    }
}
