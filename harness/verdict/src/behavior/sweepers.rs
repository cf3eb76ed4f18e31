//! Finds out whether a system has a *sweeper*, which is a periodic task that can repair lost work.
//!
//! A leap fires every timer that reads the clock, but not one that counts its own ticks. Such a
//! sweeper runs whatever the fault was, so a control run can show that there is none. A wait may then
//! leap to its end once no work is pending.
//!
//! | Wait | Evidence |
//! |---|---|
//! | That of a test, which is confirmed anyway | The minutes after the work of the first controls |
//! | That of a confirmation | One more control run, which gets to the horizon in careful steps |

use rehearsal_core::evidence::{AnsweredCall, Moment};
use rehearsal_manifest::Manifest;

use crate::model::flow::Flow;
use crate::timing::horizon::LATE;

/// Returns whether a wait that `began` without pending work has a call that a leap could miss.
pub fn may_sweep(calls: &[AnsweredCall], began: Moment, flow: &Flow) -> bool {
    // A fast wait steps through the first minutes too.
    calls
        .iter()
        .any(|answered| answered.answered > began + LATE && !is_housekeeping(answered, flow))
}

/// Returns whether the manifest declares a periodic task, or the `idle` calls show one that is not a
/// library's own.
pub fn is_suspected(manifest: &Manifest, idle: &[AnsweredCall], flow: &Flow) -> bool {
    let mut processes = manifest.processes.values();
    processes.any(|process| process.every.is_some())
        || idle.iter().any(|answered| !is_housekeeping(answered, flow))
}

pub fn is_housekeeping(answered: &AnsweredCall, flow: &Flow) -> bool {
    answered.sent + answered.received == 0 && flow.is_upkeep(&answered.call.normalized)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{call, flow, manifest};

    #[test]
    fn only_a_late_call_can_be_a_sweeper_that_a_leap_misses() {
        let are_ruled_out = |delay| {
            let mut sweep = call("update orders", 0);
            let began = sweep.answered;
            sweep.answered = began + delay;
            !may_sweep(&[sweep], began, &flow("update orders"))
        };
        assert!(are_ruled_out(LATE / 2));
        assert!(!are_ruled_out(LATE * 2));
    }

    #[test]
    fn an_idle_call_or_a_schedule_suggests_a_sweeper() {
        let flow = flow("update orders");
        let plain = manifest("");
        let scheduled = manifest("cron: { command: [sweep], every: 1h }");
        assert!(!is_suspected(&plain, &[], &flow));
        assert!(is_suspected(&plain, &[call("select from a", 0)], &flow));
        assert!(is_suspected(&scheduled, &[], &flow));
    }
}
