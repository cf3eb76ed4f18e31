//! Chooses the calls at which a race test holds an actor.
//!
//! An *actor* is one delivery or request while it runs. Holding it before a call is useful only if
//! that call and an earlier one both conflict with another actor. Any other hold gives the same
//! result as a serial order, or as a hold at the next call that does conflict.

use std::collections::BTreeSet;

use rehearsal_core::footprint::Footprint;
use rehearsal_core::normalized::{NormalizedCall, Signature, Verb};

use crate::compare::{Difference, REPLIES};
use crate::model::effects::updates;
use crate::model::flow::{CallKind, Flow, FlowCall, table_of};
use crate::model::point::CrashPoint;
use crate::model::trace::Trace;

/// Returns the state that `call` uses, or `None` if it cannot conflict with any other call.
fn footprint(call: &FlowCall) -> Option<&Footprint> {
    let is_ordered = match call.kind {
        // A queue orders these itself, and the order of such requests is not compared.
        CallKind::Receive | CallKind::Take | CallKind::Request => true,
        // In a database, the same call can hold the job's own writes.
        CallKind::Acknowledge | CallKind::Enqueue => !is_sql(call),
        _ => false,
    };
    let facts = &call.call.facts;
    let uses_state = !facts.footprint().is_empty() || facts.calls_function();
    (uses_state && !is_ordered).then(|| facts.footprint())
}

fn is_sql(call: &FlowCall) -> bool {
    !call.call.facts.statements().is_empty()
}

/// Returns whether the result can depend on the order of two calls.
pub(crate) fn conflict(one: &FlowCall, other: &FlowCall) -> bool {
    let Some((first, second)) = footprint(one).zip(footprint(other)) else {
        return false;
    };
    // Outside of SQL, the reply shows whether a call that may write has done so.
    let may_write = is_sql(one) || is_write(one) || is_write(other);
    one.call.dependency == other.call.dependency && may_write && first.overlaps(second)
}

/// Returns whether `call` may use the record of `difference`, even through a view or a trigger.
pub(crate) fn uses(call: &FlowCall, difference: &Difference) -> bool {
    let has_table = |table: String| call.call.facts.footprint().contains(&table);
    call.writes(difference) || is_sql(call) && table_of(difference).is_some_and(has_table)
}

/// Returns the call at `point`, and the calls that its actor makes before it.
pub(crate) fn actor<'f>(
    flow: &'f Flow,
    point: &CrashPoint,
) -> Option<(&'f FlowCall, Vec<&'f FlowCall>)> {
    let mut calls = flow.up_to(point)?;
    let held = calls.pop()?;
    // One process can run several jobs of a flow, and each delivery starts a new actor.
    let start = calls.iter().rposition(|call| call.kind.is_delivery());
    Some((held, calls.split_off(start.unwrap_or_default())))
}

/// Returns whether to hold the actor of `flow` before the call at `point` while `other` runs.
///
/// The held call must conflict with a call of `other`. One of these must be true too:
/// - An earlier call of the same actor also conflicts with `other`.
/// - The actor can be overtaken by another job of its own message (`has_siblings`).
/// - The job may write a value that was read before it was enqueued (`may_be_stale`).
pub(crate) fn is_hold(flow: &Flow, point: &CrashPoint, other: &Flow) -> bool {
    let Some((held, earlier)) = actor(flow, point).filter(|_| point.reply.is_none()) else {
        return false;
    };
    // A worker library makes dozens of calls for each job, and is built for several workers.
    let is_job = earlier.iter().any(|call| call.kind.is_delivery());
    // Every action enqueues through the same keys, which does not make two of them conflict.
    let trusts_library = is_job || flow.kind != other.kind;
    let conflicts = |call: &FlowCall| {
        !(trusts_library && flow.is_library_call(call))
            && other
                .calls
                .iter()
                .any(|other_call| conflict(call, other_call))
    };
    // The test of an action against itself also lets the jobs of one message overtake each other.
    let jobs = flow
        .calls
        .iter()
        .filter(|call| call.kind.is_delivery())
        .count();
    let has_siblings = flow.kind == other.kind
        && earlier
            .iter()
            .any(|call| call.kind == CallKind::Enqueue || call.kind.is_delivery() && jobs > 1);
    // After a write upstream, the hold is one for `is_queued_hold`.
    let may_be_stale = flow.kind != other.kind
        && copied_read(flow, point).is_some_and(conflicts)
        && upstream(flow, point).all(|call| is_read(call) || !conflict(call, held));
    conflicts(held) && (has_siblings || may_be_stale || earlier.iter().any(|call| conflicts(call)))
}

/// Returns whether the call at `point` is a write that a job of the flow depends on, although that job
/// is already enqueued.
pub(crate) fn follows_enqueue(flow: &Flow, point: &CrashPoint) -> bool {
    let Some((held, earlier)) = actor(flow, point).filter(|_| point.reply.is_none()) else {
        return false;
    };
    let is_job = earlier.iter().any(|call| call.kind.is_delivery());
    let from_jobs = flow
        .calls
        .iter()
        .skip_while(|call| !call.kind.is_delivery());
    !is_job
        && earlier.iter().any(|call| call.kind == CallKind::Enqueue)
        && is_write(held)
        && !flow.is_library_call(held)
        && from_jobs
            .filter(|call| !std::ptr::eq(*call, held))
            .any(|call| conflict(held, call))
}

/// Returns whether a hold at `point` stands for a job that waits in its queue while `other` runs:
/// the job has not used their shared state yet, but the actor that enqueued it has.
///
/// `other` then rightly sees a state that no serial order has. See [`keep_overwrites`].
pub(crate) fn is_queued_hold(flow: &Flow, point: &CrashPoint, other: &Flow) -> bool {
    let conflicts = |call: &FlowCall| {
        !flow.is_library_call(call) && other.calls.iter().any(|theirs| conflict(call, theirs))
    };
    flow.kind != other.kind
        && point.reply.is_none()
        && actor(flow, point).is_some_and(|(held, _)| conflicts(held))
        && upstream(flow, point).any(conflicts)
        && !is_hold(flow, point, other)
}

/// Keeps the differences that are wrong even after a [queued hold](is_queued_hold): columns that the
/// job's first statement has overwritten without a read. `write` is that statement, if it has changed
/// a row.
pub(crate) fn keep_overwrites(differences: &mut Vec<Difference>, write: Option<&NormalizedCall>) {
    // The other action has taken another path than in the serial orders.
    let write = write.filter(|_| {
        differences
            .iter()
            .all(|difference| difference.store != REPLIES)
    });
    differences.retain_mut(|row| {
        row.changes
            .retain(|change| write.is_some_and(|call| updates(call, &row.store, &change.path)));
        !row.changes.is_empty()
    });
}

/// Returns the calls that precede the delivery of the job at `point`.
fn upstream<'f>(
    flow: &'f Flow,
    point: &CrashPoint,
) -> impl Iterator<Item = &'f FlowCall> + use<'f> {
    let first = actor(flow, point).and_then(|(_, earlier)| earlier.first().copied());
    let delivery = first.filter(|call| call.kind.is_delivery());
    flow.calls
        .iter()
        .take_while(move |call| delivery.is_some_and(|delivery| !std::ptr::eq(*call, delivery)))
}

/// Returns the read from which a job's arguments may have been copied: the job writes at `point`
/// without a read of its own, and the actor that enqueued it has read that state.
pub(crate) fn copied_read<'f>(flow: &'f Flow, point: &CrashPoint) -> Option<&'f FlowCall> {
    let (held, earlier) = actor(flow, point)?;
    if is_read(held) || earlier.iter().any(|call| conflict(call, held)) {
        return None;
    }
    upstream(flow, point)
        .filter(|call| is_read(call) && conflict(call, held))
        .last()
}

/// Returns the writes among the startup `calls` of one process that follow a read of the same state.
/// Two instances may both pass that check.
pub(crate) fn checked_writes<'c>(calls: &[&'c FlowCall]) -> Vec<&'c FlowCall> {
    let mut writes: Vec<&FlowCall> = Vec::new();
    for (index, call) in calls.iter().enumerate() {
        // Drivers call functions to set up each connection.
        let names_state = footprint(call).is_some_and(|used| *used != Footprint::Unknown);
        let is_checked = calls[..index]
            .iter()
            .any(|read| is_read(read) && conflict(read, call));
        if names_state && is_checked && !writes.iter().any(|earlier| conflict(earlier, call)) {
            writes.push(call);
        }
    }
    writes
}

/// Returns whether `point` is before a call that an actor makes for its work, and not to get or to
/// acknowledge its message.
pub(crate) fn is_work(flow: &Flow, point: &CrashPoint) -> bool {
    let held = actor(flow, point).filter(|_| point.reply.is_none());
    held.is_some_and(|(call, _)| footprint(call).is_some() || call.kind == CallKind::Request)
}

/// Returns whether `point` is before a call of a job's own code, during which another job of the same process
/// can change a variable.
pub(crate) fn may_share_memory(flow: &Flow, point: &CrashPoint) -> bool {
    let Some((held, earlier)) = actor(flow, point).filter(|_| point.reply.is_none()) else {
        return false;
    };
    earlier.first().is_some_and(|call| call.kind.is_delivery())
        && earlier
            .iter()
            .chain([&held])
            .all(|call| call.kind != CallKind::Acknowledge)
        && is_work(flow, point)
        && !flow.uses_library(&held.call)
}

/// Returns the writes that only one fault-free run made, to a table or a route that their process
/// otherwise leaves alone. Other irregular calls, such as the renewal of a lease, depend on timing
/// even in a correct system.
pub(crate) fn unstable_calls(trace: &Trace) -> BTreeSet<NormalizedCall> {
    let written = |point: &CrashPoint| match &point.call.signature {
        Signature::Statements(_) => {
            let statements = point.call.facts.statements().iter();
            // A process can make sure that a table exists at any time.
            let writes = statements
                .filter(|statement| statement.may_write && statement.verb != Verb::Definition);
            writes
                .flat_map(|write| write.tables().map(str::to_owned))
                .collect()
        }
        Signature::Request { method, path } if method != "GET" => [path.clone()].into(),
        _ => BTreeSet::new(),
    };
    let is_unstable = |point: &&CrashPoint| {
        let regular = trace.steps.iter().map(|step| &step.point);
        let regular = regular
            .filter(|other| other.process == point.process)
            .flat_map(written);
        !written(point).is_subset(&regular.collect())
    };
    let points = trace.irregular.iter().filter(|point| point.reply.is_none());
    // Tables whose names are generated differ in every run.
    let points = points.filter(|point| point.call.generalized() == point.call);
    points
        .filter(is_unstable)
        .map(|point| point.call.clone())
        .collect()
}

pub(crate) fn is_write(call: &FlowCall) -> bool {
    let mut statements = call.call.facts.statements().iter();
    let writes = if is_sql(call) {
        // A statement in an open transaction is not durable yet, but it is a write.
        statements.any(|statement| statement.may_write || statement.calls_function)
    } else {
        call.kind != CallKind::Read
    };
    writes && footprint(call).is_some()
}

pub(crate) fn is_read(call: &FlowCall) -> bool {
    footprint(call).is_some() && !is_write(call)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::DifferenceKind::Missing;
    use crate::for_tests::{call, damaged, flow, normalized, routine, status, test};
    use crate::model::fault_kind::FaultKind::Race;
    use crate::model::flow::UsedLibrary;
    use crate::model::trace::GeneratedNames;

    fn point(call: &str) -> CrashPoint {
        test(Race, call).site.crash_point().unwrap().clone()
    }

    fn holds(calls: &str, other: Option<&str>) -> String {
        let own = flow(calls);
        let other = other.map_or_else(
            || own.clone(),
            |other_calls| Flow {
                kind: Some(String::new()),
                ..flow(other_calls)
            },
        );
        let holds = calls
            .split(", ")
            .filter(|call| is_hold(&own, &point(call), &other));
        holds.collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn holds_only_between_calls_that_conflict() {
        let job = "receive, select from a, select from b, POST /c, update a, ack";
        assert_eq!(holds(job, None), "update a");
        assert_eq!(
            holds(job, Some("update b, insert into a")),
            "select from b, update a"
        );
        assert_eq!(holds(job, Some("select from b, update z")), "");
        assert_eq!(holds("receive, insert into a, ack", None), "");
    }

    #[test]
    fn job_is_not_held_at_the_calls_of_its_library() {
        let mut own =
            flow("receive, select courier_fetch (?), update a, select courier_finish (?)");
        let holds = |own: &Flow| {
            ["update a", "select courier_finish (?)"].map(|call| is_hold(own, &point(call), own))
        };
        assert_eq!(holds(&own), [true, true]);
        own.libraries.push(UsedLibrary {
            name: "Courier".to_owned(),
            dependency: "database".into(),
            windows: Vec::new(),
            bookkeeping: Vec::new(),
        });
        assert_eq!(holds(&own), [false, false]);
    }

    #[test]
    fn function_with_unknown_code_may_use_any_table() {
        assert_eq!(
            holds("select from a, update b", Some("select repair (?)")),
            "update b"
        );
    }

    #[test]
    fn holds_a_request_after_it_has_enqueued_its_job() {
        assert_eq!(holds("send, insert into a", None), "insert into a");
        assert_eq!(holds("insert into a, send", None), "");
    }

    #[test]
    fn irregular_write_is_unstable_unless_its_table_is_always_written() {
        let unstable = |calls: &[&str]| {
            let trace = |calls: &[&str]| {
                let calls: Vec<_> = (300..)
                    .step_by(2)
                    .zip(calls)
                    .map(|(at, name)| call(name, at))
                    .collect();
                Trace::new(
                    &calls,
                    &routine(),
                    &GeneratedNames::default(),
                    crate::model::trace::Span::ONE_MESSAGE,
                )
            };
            unstable_calls(&trace(calls).intersect(&trace(&["update a set x"]))).len()
        };
        assert_eq!(unstable(&["update a set x", "update b set x"]), 1);
        assert_eq!(
            unstable(&["update a set x", "update a set heartbeat", "select from b"]),
            0
        );
    }

    #[test]
    fn a_view_or_a_trigger_does_not_hide_a_race() {
        for (read, write) in [
            ("select from view_of_a", "insert into a"),
            ("select from a", "insert into feeds_a"),
            ("select from a", "select add_to_a (?)"),
        ] {
            let calls = format!("{read}, {write}");
            assert_eq!(holds(&calls, None), write);
        }
        assert_eq!(holds("select from view_of_a, insert into b", None), "");
        assert_eq!(holds("select gen_random_uuid (), insert into a", None), "");
    }

    #[test]
    fn holds_a_job_that_may_save_a_copy_from_its_request() {
        let copying = "select from a, send, receive, update a, ack";
        assert_eq!(holds(copying, Some("update a")), "update a");
        assert_eq!(holds(copying, Some("select from a")), "");
        assert_eq!(holds("send, receive, update a, ack", Some("update a")), "");
    }

    #[test]
    fn a_queued_job_is_held_only_if_its_request_has_used_the_shared_state() {
        let other = Flow {
            kind: Some(String::new()),
            ..flow("update a")
        };
        let is_held = |calls, at| is_queued_hold(&flow(calls), &point(at), &other);
        let job = "insert into a, send, receive, select from a, update a";
        assert!(is_held(job, "select from a"));
        assert!(!is_held(job, "update a"));
        assert!(!is_held(
            "insert into b, send, receive, select from a",
            "select from a"
        ));
    }

    #[test]
    fn a_queued_job_is_blamed_only_for_what_it_has_overwritten() {
        let kept = |write: Option<&str>, other| {
            let mut differences = vec![status("a", "old"), damaged(Missing, other)];
            keep_overwrites(&mut differences, write.map(normalized).as_ref());
            differences.len()
        };
        assert_eq!(kept(Some("update a set status = ?"), "partner/b"), 1);
        assert_eq!(kept(Some("update a set status = ?"), REPLIES), 0);
        assert_eq!(kept(Some("update a set name = ?"), "partner/b"), 0);
        assert_eq!(kept(None, "partner/b"), 0);
    }

    #[test]
    fn a_startup_races_at_the_first_write_after_each_check() {
        let flow = flow("insert into b, select from a, select setup (?), insert into a, update a");
        let calls: Vec<&FlowCall> = flow.calls.iter().collect();
        assert_eq!(checked_writes(&calls), [calls[3]]);
    }

    #[test]
    fn only_the_work_of_a_job_shares_memory() {
        let calls = "select from a, receive, POST /b, select from c, ack";
        let own = flow(calls);
        let holds: Vec<_> = calls
            .split(", ")
            .filter(|call| may_share_memory(&own, &point(call)))
            .collect();
        assert_eq!(holds, ["POST /b", "select from c"]);
    }

    #[test]
    fn a_request_races_its_job_at_a_write_that_the_job_needs() {
        let follows = |calls, at| follows_enqueue(&flow(calls), &point(at));
        assert!(follows(
            "send, update a, receive, select from a",
            "update a"
        ));
        assert!(!follows(
            "send, update b, receive, select from a",
            "update b"
        ));
        assert!(!follows(
            "update a, send, receive, select from a",
            "update a"
        ));
    }
}
