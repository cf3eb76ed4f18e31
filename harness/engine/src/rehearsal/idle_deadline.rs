//! Decides for how long to wait until the system is idle.

use std::time::Duration;

use tokio::time::Instant;

/// Once the harness has skipped a visibility timeout, the system is known to leave messages to the
/// queue. It then needs to be quiet only for `limits.idle` divided by this number.
const SKIP_DIVISOR: u32 = 4;

/// The end of one wait, which moves while the system makes progress.
pub(super) struct IdleDeadline {
    timeout: Duration,
    at: Instant,
    /// Effects move the deadline up to here.
    max_for_effects: Instant,
    /// The wait must end before its scenario step times out.
    max: Instant,
    quiet_since: Instant,
    has_skipped: bool,
}

impl IdleDeadline {
    /// Starts a wait of `timeout` at `now`, within a step that may take `step`.
    pub(super) fn new(timeout: Duration, step: Duration, now: Instant) -> Self {
        let max = now + step.mul_f64(0.9).max(timeout);
        Self {
            timeout,
            at: now + timeout,
            max_for_effects: max.min(now + 2 * timeout),
            max,
            quiet_since: now,
            has_skipped: false,
        }
    }

    pub(super) fn at(&self) -> Instant {
        self.at
    }

    /// Returns the time beyond which the deadline never moves.
    pub(super) fn max(&self) -> Instant {
        self.max
    }

    /// Returns for how long the system has had no effect.
    pub(super) fn quiet(&self, now: Instant) -> Duration {
        now - self.quiet_since
    }

    pub(super) fn record_effect(&mut self, now: Instant) {
        self.quiet_since = now;
        self.at = (now + self.timeout).min(self.max_for_effects);
    }

    /// Starts the wait over, because the system could not become idle so far.
    pub(super) fn postpone(&mut self, now: Instant) {
        self.at = self.at.max((now + self.timeout).min(self.max));
        self.max_for_effects = self.max_for_effects.max(self.at);
    }

    /// Returns whether a process that is still working on a message would have shown that by now.
    pub(super) fn may_skip(&self, now: Instant) -> bool {
        let is_due =
            now >= self.at || self.has_skipped && self.quiet(now) >= self.timeout / SKIP_DIVISOR;
        is_due && now < self.max
    }

    pub(super) fn record_skip(&mut self, now: Instant) {
        self.has_skipped = true;
        self.quiet_since = now;
        self.postpone(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin() -> (IdleDeadline, impl Fn(u64) -> Instant) {
        let start = Instant::now();
        let deadline = IdleDeadline::new(Duration::from_secs(20), Duration::from_secs(100), start);
        (deadline, move |seconds| {
            start + Duration::from_secs(seconds)
        })
    }

    #[test]
    fn an_effect_keeps_the_time_that_an_outage_has_added() {
        let (mut deadline, at) = begin();
        deadline.record_effect(at(30));
        assert_eq!(deadline.at(), at(40));
        deadline.postpone(at(45));
        deadline.record_effect(at(46));
        assert_eq!(deadline.at(), at(65));
        deadline.postpone(at(85));
        assert_eq!(deadline.at(), deadline.max());
    }

    #[test]
    fn only_the_first_skip_waits_for_the_whole_limit() {
        let (mut deadline, at) = begin();
        assert!(!deadline.may_skip(at(19)));
        assert!(deadline.may_skip(at(20)));
        deadline.record_skip(at(20));
        assert!(!deadline.may_skip(at(24)));
        assert!(deadline.may_skip(at(25)));
        assert!(!deadline.may_skip(at(95)));
    }
}
