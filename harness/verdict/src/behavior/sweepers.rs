//! Finds out whether a system has a *sweeper*, which is a periodic task that can repair lost work.
//!
//! A leap fires every timer that reads the clock, but not one that counts its own ticks. Such a
//! sweeper runs whatever the fault was, so a control run can show that there is none. A wait may then
//! leap to its end once no work is pending. A *recurring job* schedules its own next run in a queue, which reads the
//! clock. With only those, a wait may leap from one run to the next.
//!
//! | Wait | Evidence |
//! |---|---|
//! | That of a test, which is confirmed anyway | The minutes after the work of the first controls |
//! | That of a confirmation | One more control run, which gets to the horizon in careful steps |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rehearsal_core::evidence::{AnsweredCall, Moment};
use rehearsal_core::normalized::{NormalizedCall, Signature};
use rehearsal_manifest::Manifest;

use crate::model::flow::Flow;
use crate::timing::horizon::LATE;

/// A job that recurs more often than this before the horizon leaves little time to leap over.
const MAX_RECURRING_RUNS: usize = 30;
/// The calls of a job that holds its message for longer could hide those of a sweeper.
const MAX_RECURRING_JOB_TIME: Duration = Duration::from_mins(1);

/// Returns whether a wait that `began` without pending work has a call that a leap could miss.
pub fn may_sweep(calls: &[AnsweredCall], began: Moment, flow: &Flow) -> bool {
    let mut deliveries = BTreeMap::new();
    let mut runs = 0;
    late_calls(calls, began, flow).any(|answered| {
        let process = &answered.call.incarnation;
        let delivered = deliveries.get(process).copied();
        if answered.received > 0 {
            runs += 1;
            deliveries.insert(process, answered.answered);
            return runs > MAX_RECURRING_RUNS;
        }
        if answered.settled > 0 {
            deliveries.remove(process);
        }
        delivered.is_none_or(|at| answered.answered > at + MAX_RECURRING_JOB_TIME)
    })
}

/// Returns the longest time between two runs of recurring jobs, which is at most the period of each. It is
/// [`Duration::MAX`] if none has run since `began`, and `None` if it is too short for a leap.
pub fn longest_sleep(calls: &[AnsweredCall], began: Moment, flow: &Flow) -> Option<Duration> {
    let mut previous = began;
    let pauses = late_calls(calls, began, flow)
        .map(|late| late.answered - std::mem::replace(&mut previous, late.answered));
    // A wait steps for a few minutes after each job, so a shorter pause leaves little to leap over.
    Some(pauses.max().unwrap_or(Duration::MAX)).filter(|longest| *longest > 2 * LATE)
}

/// A fast wait steps through the first minutes too, so their calls do not count.
fn late_calls<'a>(
    calls: &'a [AnsweredCall],
    began: Moment,
    flow: &'a Flow,
) -> impl Iterator<Item = &'a AnsweredCall> {
    let is_housekeeping = housekeeping_among(calls, flow);
    let calls = calls.iter();
    calls.filter(move |answered| answered.answered > began + LATE && !is_housekeeping(answered))
}

/// Returns whether the manifest declares a periodic task, or the `idle` calls show one that is not a
/// library's own.
pub fn is_suspected(manifest: &Manifest, idle: &[AnsweredCall], flow: &Flow) -> bool {
    let mut processes = manifest.processes.values();
    processes.any(|process| process.every.is_some())
        || !idle.iter().all(housekeeping_among(idle, flow))
}

/// Returns a test for whether one of `calls` is a library's own, and moves no message.
pub fn housekeeping_among<'a>(
    calls: &'a [AnsweredCall],
    flow: &'a Flow,
) -> impl Fn(&AnsweredCall) -> bool + 'a {
    let moves_nothing = |answered: &AnsweredCall| answered.sent + answered.received == 0;
    let distinct: BTreeSet<&NormalizedCall> = calls
        .iter()
        .filter(|answered| moves_nothing(answered))
        .map(|answered| &*answered.call.normalized)
        .collect();
    // No preset can name the key of Sidekiq's heartbeat, but it is written together with one that it names.
    let own = distinct
        .iter()
        .filter(|call| flow.is_plain_library_call(call));
    let own_keys: BTreeSet<_> = own.flat_map(|call| keys(call)).collect();
    let has_own_keys = |call: &NormalizedCall| {
        let keys = keys(call);
        !keys.is_empty() && keys.iter().all(|key| own_keys.contains(key))
    };
    let known: BTreeSet<&NormalizedCall> = distinct
        .iter()
        .copied()
        .filter(|call| flow.is_upkeep(call) || flow.is_library_poll(call) || has_own_keys(call))
        .collect();
    move |answered| moves_nothing(answered) && known.contains(&*answered.call.normalized)
}

/// Returns the Redis keys of `call`, each with the name of its dependency.
fn keys(call: &NormalizedCall) -> Vec<(&str, &str)> {
    let Signature::Commands(commands) = &call.signature else {
        return Vec::new();
    };
    let keys = commands
        .iter()
        .flat_map(|command| command.split(' ').skip(1));
    keys.map(|key| (call.dependency.as_str(), key)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{call, flow, manifest};
    use crate::model::flow::{CallKind, UsedLibrary};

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
    fn a_job_that_schedules_its_own_next_run_allows_leaps_up_to_it() {
        let sleep = |names: &str, period: Duration| {
            let began = call("take", 0).answered;
            let runs = (1..=3).flat_map(|run| {
                names.split(", ").map(move |name| AnsweredCall {
                    answered: began + period * run,
                    received: usize::from(name == "receive"),
                    sent: usize::from(name == "send"),
                    settled: usize::from(name == "ack"),
                    ..call(name, 0)
                })
            });
            let calls: Vec<_> = runs.collect();
            let flow = flow("update orders");
            longest_sleep(&calls, began, &flow).filter(|_| !may_sweep(&calls, began, &flow))
        };
        let period = 6 * LATE;
        let job = "receive, send, update orders, ack";
        assert_eq!(sleep(job, period), Some(period));
        assert_eq!(sleep(job, LATE), None);
        // The scheduler of the first and the task of the second may count ticks.
        assert_eq!(sleep("send, receive, update orders, ack", period), None);
        assert_eq!(sleep("receive, send, ack, update orders", period), None);
    }

    #[test]
    fn a_library_also_owns_its_polls_and_the_keys_of_its_heartbeat() {
        let mut flow = flow("GET mail");
        flow.calls[0].kind = CallKind::Receive;
        flow.libraries.push(UsedLibrary {
            name: "Courier".to_owned(),
            dependency: flow.calls[0].call.dependency.clone(),
            windows: Vec::new(),
            bookkeeping: vec!["workers".to_owned()],
        });
        let names = ["GET mail", "SET workers {}", "GET {}", "GET orders"];
        let calls = names.map(|name| call(name, 0));
        let found = calls.each_ref().map(housekeeping_among(&calls, &flow));
        assert_eq!(found, [true, true, true, false]);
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
