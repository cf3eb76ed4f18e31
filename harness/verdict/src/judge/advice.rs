//! Tells a running test how to inject its fault, and how long to wait.

use std::collections::HashMap;
use std::time::Duration;

use rehearsal_core::evidence::Reason;

use crate::judge::doomed::distinctive_digest;
use crate::judge::test::Judge;
use crate::model::fault_kind::FaultKind;
use crate::recording::test::Settled;
use crate::timing::finish::{WaitEnd, is_only_delayed, is_unusual_work};
use crate::timing::horizon::Age;

/// Returns which of a request's two digests tells it from the rest of its batch, if the test refuses
/// it for good. `None` means that the error hits every later request, because there are no others.
pub fn batch_digest(judge: &Judge<'_>) -> Option<usize> {
    let test = judge
        .test
        .filter(|test| test.fault == FaultKind::PermanentError)?;
    let point = test.site.crash_point()?;
    let calls = judge.workload.runs[0]
        .calls
        .iter()
        .map(|answered| &answered.call);
    let batch = calls.filter(|call| {
        call.incarnation.role == point.process && point.call.covers(&call.normalized)
    });
    distinctive_digest(&batch.map(|call| call.values).collect::<Vec<_>>())
}

/// Returns the longest silence of a process between two calls of one job or request, without faults.
pub fn pause_in_job(judge: &Judge<'_>) -> Duration {
    let run = &judge.workload.runs[0];
    let mut longest = Duration::ZERO;
    for calls in [&run.calls, &run.next_calls] {
        let mut latest = HashMap::new();
        for answered in calls
            .iter()
            .filter(|call| !judge.workload.routine().is_idle_reply(call))
        {
            let earlier = latest.insert(&answered.call.incarnation, answered.answered);
            if let Some(earlier) = earlier.filter(|_| answered.received == 0) {
                longest = longest.max(answered.call.began - earlier);
            }
        }
    }
    longest
}

/// Returns how long a test that seems to have passed must run on, because a retry may still be due.
pub fn late_watch(judge: &Judge<'_>, settled: &Settled) -> Option<Age> {
    if !judge.may_cause_retry() || !settled.is_idle() || settled.has_wait_end(WaitEnd::Elapsed) {
        return None;
    }
    // A correct test that reached its time limit has shown signs of an unfinished job.
    let is_suspect = settled.unfinished.is_some() && settled.waits.is_empty();
    Some(if is_suspect || judge.workload.has_late_work() {
        Age::Horizon
    } else {
        Age::Late
    })
}

/// Returns whether a change after a leap would also have come without it. A dead process renews no
/// lease, and a scheduled job comes due in any case.
pub fn expects_timer(judge: &Judge<'_>, settled: &Settled) -> bool {
    judge.workload.has_late_work()
        || judge
            .test
            .is_some_and(|test| test.parts().all(|part| part.fault.stops_process()))
        || !settled.is_idle()
            && settled
                .pending()
                .iter()
                .all(|reason| is_only_delayed(reason) || is_leased(judge, reason))
}

/// Returns whether `reason` is work that a fault-free run does not leave behind.
pub fn is_work(judge: &Judge<'_>, reason: &Reason) -> bool {
    let leaves_delayed = judge.workload.runs[0].leaves_delayed;
    is_unusual_work(reason, leaves_delayed, &judge.behavior.baseline.filter)
}

/// Returns whether `reason` is only a message in flight whose lease nothing renews.
fn is_leased(judge: &Judge<'_>, reason: &Reason) -> bool {
    let Reason::Queue {
        dependency,
        queue,
        visible: 0,
        ..
    } = reason
    else {
        return false;
    };
    let dependency = &judge.manifest().dependencies[dependency];
    dependency.preset.is_none()
        && dependency.config.has_visibility(queue)
        && !dependency.config.renews_leases(queue)
}
