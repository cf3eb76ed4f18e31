//! Plans the faults that have a few tests for the whole system.

use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_manifest::{Manifest, Submit};

use super::Planner;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{Flow, FlowCall};
use crate::model::point::{CrashPoint, Site, TestCase};
use crate::model::trace::Trace;

/// Returns the tests that belong to `flow`, which is one of `flows` and has the points of `trace`.
pub(super) fn tests_of(
    planner: &Planner<'_>,
    trace: &Trace,
    flow: &Flow,
    flows: &[Flow],
) -> Vec<TestCase> {
    let position = flows
        .iter()
        .take_while(|other| other.kind != flow.kind)
        .count();
    let (earlier, rest) = flows.split_at(position);
    let earlier_calls = || earlier.iter().flat_map(|flow| &flow.calls);
    match planner.fault {
        FaultKind::Outage => {
            let dependencies = planner.manifest().dependencies.iter();
            dependencies
                // Nothing keeps a connection to these, so an idle system would not notice.
                .filter(|(_, declared)| {
                    !declared.protocol.is_service() && !declared.protocol.has_objects()
                })
                .filter(|(name, _)| {
                    let is_to_it = |call: &FlowCall| call.call.dependency == **name;
                    flow.calls.iter().any(is_to_it) && !earlier_calls().any(is_to_it)
                })
                .map(|(name, _)| {
                    planner.at(
                        Site::BeforeWorkload(name.clone()),
                        "before the workload".to_owned(),
                    )
                })
                .collect()
        }
        FaultKind::LongKill => {
            let roles = planner.roles().into_iter();
            roles
                .filter(|role| earlier_calls().all(|call| call.process != **role))
                .filter_map(|role| long_kill(planner, role, trace))
                .collect()
        }
        _ => {
            let newer = rest.iter().skip(1);
            newer
                .filter_map(|newer| reordering(planner, trace, flow, newer))
                .collect()
        }
    }
}

/// Returns the last kill of `role` that leaves its message unfinished. By then, the job has taken all the
/// locks and markers that can expire before its next attempt.
fn long_kill(planner: &Planner<'_>, role: &RoleName, trace: &Trace) -> Option<TestCase> {
    // A client waits for its server in real time.
    if planner.manifest().processes[role].listens {
        return None;
    }
    let has_files = false;
    let mut kills = planner.at_calls(role, trace, has_files);
    let holds_message = |test: &TestCase| {
        let mut steps = trace.steps.iter();
        steps.any(|step| Some(&step.point) == test.site.crash_point() && step.holds_message)
    };
    // A relay or a scheduler has no message, and its last call ends its work.
    let index = kills
        .iter()
        .rposition(holds_message)
        .unwrap_or(kills.len().saturating_sub(2));
    (index < kills.len()).then(|| kills.swap_remove(index))
}

/// Returns the test that delivers a message of `newer` before one of `older`. Its site is the write
/// with which the older message can win.
fn reordering(
    planner: &Planner<'_>,
    trace: &Trace,
    older: &Flow,
    newer: &Flow,
) -> Option<TestCase> {
    let queue = unordered_queue(planner.manifest(), older)?;
    if unordered_queue(planner.manifest(), newer)? != queue {
        return None;
    }
    let roles = planner.roles();
    let points = trace.points().into_iter();
    let point = points
        .filter(|point| point.reply.is_none() && roles.contains(&&point.process))
        .find(|point| overwrites(older, point, newer))?;
    let location = format!(
        "{}, after {}",
        point.location(planner.known),
        newer.kind.as_ref()?
    );
    Some(TestCase {
        messages: 2,
        against: newer.kind.clone(),
        ..planner.at(Site::Call(point), location)
    })
}

/// Returns the queue on which the harness puts the messages of `flow`, unless it keeps their order.
fn unordered_queue<'m>(
    manifest: &'m Manifest,
    flow: &Flow,
) -> Option<(&'m DependencyName, &'m String)> {
    let Submit::Queue(submit) = manifest.messages.submit_of(flow.kind.as_deref()) else {
        return None;
    };
    let is_ordered = manifest.dependencies[&submit.dependency]
        .config
        .is_ordered();
    (!is_ordered).then_some((&submit.dependency, &submit.queue))
}

/// Returns whether the call of `older` at `point` updates a column that `newer` updates too.
fn overwrites(older: &Flow, point: &CrashPoint, newer: &Flow) -> bool {
    let write = older.up_to(point).and_then(|mut calls| calls.pop());
    write
        .filter(|write| !older.is_library_call(write))
        .is_some_and(|write| {
            let theirs: Vec<_> = newer.calls.iter().flat_map(updated_columns).collect();
            updated_columns(write).any(|column| theirs.contains(&column))
        })
}

/// Returns each column that `call` updates, after its table.
fn updated_columns(call: &FlowCall) -> impl Iterator<Item = (&String, &String)> {
    let statements = call.call.facts.statements().iter();
    statements
        .flat_map(|statement| &statement.updated)
        .flat_map(|(table, columns)| columns.iter().map(move |column| (table, column)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{flow, test};

    #[test]
    fn only_an_update_of_a_shared_column_is_reordered() {
        let write = "update builds set status = ?";
        let older = flow(&format!("take, {write}"));
        let test = test(FaultKind::Reordered, write);
        let against = |newer| overwrites(&older, test.site.crash_point().unwrap(), &flow(newer));
        assert!(against(
            "take, update builds set status = ? where version < ?"
        ));
        assert!(!against("take, update builds set name = ?"));
        assert!(!against("take, update runs set status = ?"));
        assert!(!against("take, select status from builds"));
    }
}
