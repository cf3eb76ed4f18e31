//! Finds out whether a system has a *sweeper*, which is a periodic task that can repair lost work.
//!
//! A leap fires every timer that reads the clock, but not one that counts its own ticks. Such a
//! sweeper runs whatever the fault was. So one careful wait for the horizon can show that there is
//! none, and later confirmations may then leap once no work is pending.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use rehearsal_engine::rehearsal::AnsweredCall;

use crate::flow::Flow;
use crate::horizon::LATE;

/// What the careful waits have shown. All clones share it.
#[derive(Clone, Default)]
pub(crate) struct Sweepers {
    absence: Arc<OnceLock<()>>,
}

impl Sweepers {
    pub(crate) fn are_ruled_out(&self) -> bool {
        self.absence.get().is_some()
    }

    /// Learns from a careful wait that `began` without pending work, and has reached the horizon.
    pub(crate) fn observe(&self, calls: &[AnsweredCall], began: Instant, flow: &Flow) {
        // A fast wait steps through the first minutes too.
        let mut late = calls
            .iter()
            .filter(|answered| answered.answered > began + LATE);
        let is_housekeeping = |answered: &AnsweredCall| {
            answered.sent + answered.received == 0 && flow.uses_library(&answered.call.normalized)
        };
        if late.all(is_housekeeping) {
            self.absence.get_or_init(|| ());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{call, flow};

    #[test]
    fn only_a_late_call_can_be_a_sweeper_that_a_leap_misses() {
        let are_ruled_out = |delay| {
            let mut sweep = call("update orders", 0);
            let began = sweep.answered;
            sweep.answered += delay;
            let sweepers = Sweepers::default();
            sweepers.observe(&[sweep], began, &flow("update orders"));
            sweepers.are_ruled_out()
        };
        assert!(are_ruled_out(LATE / 2));
        assert!(!are_ruled_out(LATE * 2));
    }
}
