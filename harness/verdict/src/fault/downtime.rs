//! Faults that last for minutes. Each has a few tests for the whole system.

use rehearsal_core::duration::describe;
use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_manifest::OPERATOR;

use super::Fault;
use super::crash::kill_points;
use super::planner::{Group, Planner, Work};
use super::words::{Scene, Words};
use crate::model::coverage::Gap;
use crate::model::flow::{CallKind, Flow, FlowCall};
use crate::model::point::{CrashPoint, Site, TestCase};
use crate::model::trace::Trace;

pub(super) struct Outage;

impl Fault for Outage {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, _gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        let Work {
            traces,
            flow,
            flows,
            ..
        } = *work;
        let dependencies = planner.manifest().dependencies.keys();
        dependencies
            .filter(|name| flow_for_outage(flows, name).is_some_and(|own| own.kind == flow.kind))
            .filter_map(|name| outage(planner, name, &traces.first_message, flow))
            .collect()
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            dependency,
            call,
            ..
        } = scene;
        let start = if scene.is_at_call() {
            format!("from {call} of `{process}` on")
        } else {
            "and returns before the message comes".to_owned()
        };
        let length = describe(scene.flow.outage);
        Words {
            trigger: format!("after an outage of `{dependency}`"),
            event: format!("`{dependency}` refuses connections for {length}, {start}"),
            note: format!("{dependency} is down for minutes"),
        }
    }
}

pub(super) struct LongKill;

impl Fault for LongKill {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, _gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        let [earlier, _] = work.other_flows();
        let has_worked = |role: &RoleName| {
            earlier.iter().any(|flow| {
                let mut calls = flow.calls_of(role.as_str());
                calls.any(|call| is_background(flow, call))
            })
        };
        let roles = planner.roles().into_iter();
        roles
            .filter(|role| !has_worked(role))
            .filter_map(|role| long_kill(planner, role, &work.traces.first_message))
            .collect()
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene { process, place, .. } = scene;
        Words {
            trigger: "after a crash with a late restart".to_owned(),
            event: format!("`{process}` stays down for minutes if it dies {place}"),
            note: "killed, and down for minutes".to_owned(),
        }
    }

    fn groups<'t>(
        &self,
        planner: &Planner<'_>,
        role: &RoleName,
        trace: &'t Trace,
        has_files: bool,
    ) -> Vec<Group<'t>> {
        kill_points(planner, role, trace, has_files)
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
        // A schedule does not send three runs of one job at once.
        return Some(if flow.is_periodic {
            planner.at_call(&[point])
        } else {
            planner.with_backlog(point)
        });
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::flow;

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
}
