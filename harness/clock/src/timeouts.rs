//! Tells a periodic timer from a timeout that is not meant to expire.
//!
//! A system can look asleep while a request or its reply is still on the way. A step would then end
//! the caller's timeout. Looking again after a pause prevents that, but would cost too much before
//! every step. A periodic timer expires again and again, so only its first expiry gets the pause.

use std::collections::BTreeSet;
use std::time::Duration;

/// The lengths of the long waits that steps have ended. They are whole seconds, because an event loop
/// waits for a slightly different time in each round.
#[derive(Default)]
pub(crate) struct ExpiredWaits(BTreeSet<u64>);

impl ExpiredWaits {
    /// Returns whether a wait of each of these `lengths` has expired before.
    pub(crate) fn are_known(&self, lengths: &[Duration]) -> bool {
        lengths
            .iter()
            .all(|length| self.0.contains(&length.as_secs()))
    }

    pub(crate) fn record(&mut self, lengths: &[Duration]) {
        self.0.extend(lengths.iter().map(Duration::as_secs));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_becomes_known_but_a_timeout_beside_it_does_not() {
        let heartbeat = Duration::from_millis(4_998);
        let timeout = Duration::from_secs(20);
        let mut expired = ExpiredWaits::default();
        assert!(expired.are_known(&[]));
        assert!(!expired.are_known(&[heartbeat]));
        expired.record(&[heartbeat]);
        assert!(expired.are_known(&[Duration::from_millis(4_990)]));
        assert!(!expired.are_known(&[heartbeat, timeout]));
    }
}
