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

use std::sync::Arc;
use std::time::Instant;

use rehearsal_checker::history::Conclusion;
use rehearsal_engine::rehearsal::{AnsweredCall, Housekeeping, Stride};
use rehearsal_manifest::Manifest;

use crate::judge::horizon::{LATE, horizon};
use crate::model::flow::Flow;
use crate::observe::baseline::Workload;
use crate::observe::serial::{start_all, submit_all};
use crate::system::deployment::Context;
use crate::system::timings::Part;

/// Returns whether a fault-free run reaches the horizon without a call that could be a sweeper's.
pub(crate) async fn rule_out(context: &Context, workload: &Workload, flow: &Flow) -> bool {
    let _timer = context.timings.begin(Part::CarefulHorizon);
    let context = Context {
        stride: Stride::Careful,
        ..context.clone()
    };
    // A process may start its periodic tasks only with its first job.
    let run = workload.serial(&[1], 0);
    let mut setup = run.setup();
    "sweepers".clone_into(&mut setup.name);
    let Ok(mut deployments) = start_all(&context, std::iter::once(setup)).await else {
        return false;
    };
    let has_worked = submit_all(&deployments, &[run]).await.is_ok();
    let deployment = deployments.remove(0);
    let began = deployment.now();
    let has_swept = || may_sweep(&deployment.calls().answered, began, flow);
    let length = horizon(context.manifest()) + LATE;
    let is_ruled_out = has_worked
        && deployment
            .skip_until(length, workload.pace, has_swept)
            .await
        && !has_swept();
    deployment.end(Conclusion::Passed, Vec::new()).await;
    is_ruled_out
}

/// Returns whether a wait that `began` without pending work has a call that a leap could miss.
fn may_sweep(calls: &[AnsweredCall], began: Instant, flow: &Flow) -> bool {
    // A fast wait steps through the first minutes too.
    calls
        .iter()
        .any(|answered| answered.answered > began + LATE && !is_housekeeping(answered, flow))
}

/// Returns whether the manifest declares a periodic task, or the `idle` calls show one that is not a
/// library's own.
pub(crate) fn is_suspected(manifest: &Manifest, idle: &[AnsweredCall], flow: &Flow) -> bool {
    let mut processes = manifest.processes.values();
    processes.any(|process| process.every.is_some())
        || idle.iter().any(|answered| !is_housekeeping(answered, flow))
}

fn is_housekeeping(answered: &AnsweredCall, flow: &Flow) -> bool {
    answered.sent + answered.received == 0 && flow.is_upkeep(&answered.call.normalized)
}

/// Returns the library's own calls among those that a system has made without any work.
pub(crate) fn housekeeping(idle: &[AnsweredCall], flow: &Flow) -> Housekeeping {
    idle.iter()
        .filter(|answered| is_housekeeping(answered, flow))
        .map(|answered| (Arc::clone(&answered.call.normalized), answered.kind))
        .collect()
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
            sweep.answered += delay;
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
