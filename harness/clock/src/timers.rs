//! The harness's own waits on a clock. A proxy uses them to run the timers of a server that stays
//! in real time.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

struct Timer {
    deadline: Instant,
    /// The length of the wait, which decides whether a step may pass its deadline.
    length: Duration,
}

#[derive(Default)]
pub(crate) struct Timers {
    /// A wait that is over or canceled has dropped its timer.
    running: Mutex<Vec<Weak<Timer>>>,
    stepped: Notify,
}

impl Timers {
    /// Waits until `now` returns at least `deadline`.
    pub(crate) async fn wait(
        &self,
        deadline: Instant,
        length: Duration,
        now: impl Fn() -> Instant,
    ) {
        let timer = Arc::new(Timer { deadline, length });
        self.running().push(Arc::downgrade(&timer));
        loop {
            let stepped = self.stepped.notified();
            let remaining = deadline.saturating_duration_since(now());
            if remaining.is_zero() || tokio::time::timeout(remaining, stepped).await.is_err() {
                return;
            }
        }
    }

    /// Returns the remaining time and the length of each wait.
    pub(crate) fn waits(&self, now: Instant) -> Vec<(Duration, Duration)> {
        let running = self.running();
        let timers = running.iter().filter_map(Weak::upgrade);
        timers
            .map(|timer| (timer.deadline.saturating_duration_since(now), timer.length))
            .collect()
    }

    pub(crate) fn is_any_due(&self, now: Instant) -> bool {
        let waits = self.waits(now);
        waits.iter().any(|(remaining, _)| remaining.is_zero())
    }

    /// Makes each wait read the clock again.
    pub(crate) fn on_step(&self) {
        self.stepped.notify_waiters();
    }

    fn running(&self) -> MutexGuard<'_, Vec<Weak<Timer>>> {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        running.retain(|timer| timer.strong_count() > 0);
        running
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn wait_is_listed_until_a_step_reaches_its_deadline() {
        let hour = Duration::from_hours(1);
        let timers = Timers::default();
        let now = Cell::new(Instant::now());
        let step = async {
            assert_eq!(timers.waits(now.get()), [(hour, hour)]);
            assert!(!timers.is_any_due(now.get()));
            now.update(|now| now + hour);
            assert!(timers.is_any_due(now.get()));
            timers.on_step();
        };
        tokio::join!(biased; timers.wait(now.get() + hour, hour, || now.get()), step);
        assert_eq!(timers.waits(now.get()), []);
    }
}
