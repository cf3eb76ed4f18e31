//! Plans the faults that have a few tests for the whole system.

use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_manifest::{Manifest, OPERATOR, Submit};

use super::Planner;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Flow, FlowCall};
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
    match planner.fault {
        FaultKind::Outage => {
            let dependencies = planner.manifest().dependencies.keys();
            dependencies
                .filter(|name| {
                    flow_for_outage(flows, name).is_some_and(|own| own.kind == flow.kind)
                })
                .filter_map(|name| outage(planner, name, trace, flow))
                .collect()
        }
        FaultKind::LongKill => {
            let has_worked = |role: &RoleName| {
                let mut calls = earlier
                    .iter()
                    .flat_map(|flow| flow.calls_of(role.as_str()).map(move |call| (flow, call)));
                calls.any(|(flow, call)| is_background(flow, call))
            };
            let roles = planner.roles().into_iter();
            roles
                .filter(|role| !has_worked(role))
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

/// Returns whether `call` belongs to a job, a relay or a scheduler, and not to a request.
fn is_background(flow: &Flow, call: &FlowCall) -> bool {
    let mut earlier = flow
        .calls_of(call.process.as_str())
        .take_while(|other| !std::ptr::eq(*other, call));
    call.process.as_str() != OPERATOR
        && (!flow.servers.contains(&call.process) || earlier.any(|other| other.kind.is_delivery()))
}

/// Returns whether an outage of `dependency` that begins at `call` hits accepted work. At a call of the
/// queue itself, it would show only what a single error does.
fn meets_job(flow: &Flow, call: &FlowCall, dependency: &DependencyName) -> bool {
    call.call.dependency == *dependency
        && !call.kind.is_delivery()
        && call.kind != CallKind::Acknowledge
        && !flow.is_library_call(call)
        && is_background(flow, call)
}

/// Returns the first flow in which a job uses `dependency`, or else the first that uses it at all.
fn flow_for_outage<'f>(flows: &'f [Flow], dependency: &DependencyName) -> Option<&'f Flow> {
    let has_job = |flow: &&Flow| {
        flow.calls
            .iter()
            .any(|call| meets_job(flow, call, dependency))
    };
    let uses = |flow: &&Flow| {
        flow.calls
            .iter()
            .any(|call| call.call.dependency == *dependency)
    };
    flows
        .iter()
        .find(has_job)
        .or_else(|| flows.iter().find(uses))
}

/// Returns the outage that begins at a job's first call to `dependency`. Without such a call, it hits
/// the idle system.
fn outage(
    planner: &Planner<'_>,
    dependency: &DependencyName,
    trace: &Trace,
    flow: &Flow,
) -> Option<TestCase> {
    let roles = planner.roles();
    let is_start = |point: &&CrashPoint| {
        let call = flow.up_to(point).and_then(|mut calls| calls.pop());
        point.reply.is_none()
            && roles.contains(&&point.process)
            && call.is_some_and(|call| meets_job(flow, call, dependency))
    };
    if let Some(point) = trace.points().iter().find(is_start) {
        return Some(planner.at_call(&[point]));
    }
    // Nothing keeps a connection to a service or an object store, so an idle system would not notice.
    let protocol = planner.manifest().protocol_of(dependency);
    (!protocol.is_service() && !protocol.has_objects()).then(|| {
        planner.at(
            Site::BeforeWorkload(dependency.clone()),
            "before the workload".to_owned(),
        )
    })
}

/// Returns the last kill of `role` that leaves its message unfinished. By then, the job has taken all the
/// locks and markers that can expire before its next attempt.
fn long_kill(planner: &Planner<'_>, role: &RoleName, trace: &Trace) -> Option<TestCase> {
    let has_files = false;
    let mut kills = planner.at_calls(role, trace, has_files);
    let holds_message = |test: &TestCase| {
        let mut steps = trace.steps.iter();
        steps.any(|step| Some(&step.point) == test.site.crash_point() && step.holds_message)
    };
    let index = match kills.iter().rposition(holds_message) {
        Some(index) => index,
        // This is a request, whose client would wait in real time.
        None if planner.manifest().processes[role].listens => return None,
        // A relay or a scheduler has no message, and its last call ends its work.
        None => kills.len().saturating_sub(2),
    };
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
        .is_ordered(&submit.queue);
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
    fn outage_belongs_to_the_first_kind_whose_job_uses_the_dependency() {
        let flows = [flow("take"), flow("take, update builds set status = ?")];
        let chosen = |call: &FlowCall| {
            flow_for_outage(&flows, &call.call.dependency)
                .unwrap()
                .calls
                .len()
        };
        assert_eq!(chosen(&flows[1].calls[0]), 1);
        assert_eq!(chosen(&flows[1].calls[1]), 2);
    }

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
