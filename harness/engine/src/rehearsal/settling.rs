//! The settle time: an extra wait after the last effect, for work that the proxies cannot observe.

use std::time::Duration;

use tokio::time::Instant;

use super::unrest::Reason;

/// Tracks the time since the last effect.
pub(super) struct Settling {
    within: Option<Duration>,
    effect: u64,
    since: Instant,
}

impl Settling {
    /// Starts the wait at `now`, because the time of `effect` is unknown.
    pub(super) fn new(within: Option<Duration>, effect: u64, now: Instant) -> Self {
        Self {
            within,
            effect,
            since: now,
        }
    }

    /// Returns a reason to keep waiting if the settle time has not passed since the latest effect.
    pub(super) fn remains(&mut self, effect: u64, now: Instant) -> Option<Reason> {
        let within = self.within?;
        if effect > self.effect {
            self.effect = effect;
            self.since = now;
        }
        (now - self.since < within).then_some(Reason::Settling { within })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_begins_anew_with_every_effect() {
        let within = Duration::from_secs(3);
        let begun = Instant::now();
        let at = |seconds| begun + Duration::from_secs(seconds);
        let mut settling = Settling::new(Some(within), 7, begun);
        assert_eq!(
            settling.remains(7, begun),
            Some(Reason::Settling { within })
        );
        assert!(settling.remains(8, at(2)).is_some());
        assert!(settling.remains(8, at(4)).is_some());
        assert_eq!(settling.remains(8, at(5)), None);
        assert_eq!(Settling::new(None, 0, begun).remains(9, begun), None);
    }
}
