//! Finds the processes and the calls that the control runs give no test.

use std::collections::BTreeSet;

use rehearsal_core::call::ReplyKind;
use rehearsal_core::ids::DependencyName;

use crate::fault::planner::{Scope, Traces};
use crate::model::conflict::unstable_calls;
use crate::model::coverage::{Coverage, Gap};
use crate::model::fault_kind::FaultKind;

/// Combines the [`trace_coverage`] of two kinds of message. A process needs to work for only one.
pub(crate) fn combine(mut one: Coverage, other: Coverage) -> Coverage {
    let idle_role = |gap: &Gap| match gap {
        Gap::NoCalls(role) | Gap::NoEffect(role) => Some(role.clone()),
        _ => None,
    };
    one.gaps.retain(|gap| {
        idle_role(gap).is_none()
            || other
                .gaps
                .iter()
                .any(|other_gap| idle_role(other_gap) == idle_role(gap))
    });
    one.gaps.extend(
        other
            .gaps
            .into_iter()
            .filter(|gap| idle_role(gap).is_none()),
    );
    one.idle_writes.extend(other.idle_writes);
    one
}

/// Returns the coverage as far as the calls of the first message show it: the processes that did
/// no visible work, and the calls that have no crash point.
///
/// `has_keys_in` returns whether keys of a dependency are compared.
pub(crate) fn trace_coverage(
    Scope {
        manifest,
        request,
        routine,
    }: Scope<'_>,
    traces: &Traces,
    has_keys_in: impl Fn(&DependencyName) -> bool,
) -> Coverage {
    let trace = &traces.first_message;
    let mut coverage = Coverage::default();
    let is_data_store = |dependency: &DependencyName| {
        manifest.protocol_of(dependency).is_database() || has_keys_in(dependency)
    };
    let processes = manifest.processes.iter();
    for (role, process) in
        processes.filter(|(role, process)| process.instances > 0 && request.selects(role))
    {
        let own = || {
            trace
                .steps
                .iter()
                .filter(|step| step.point.process == *role)
        };
        let after = |kind| own().filter(move |step| step.point.reply == Some(kind));
        // One call receives the message and one deletes it. Either can also write data.
        let has_effect = traces.has_files
            || after(ReplyKind::Data).any(|step| step.is_durable)
            || after(ReplyKind::Empty).any(|step| step.is_durable)
            || after(ReplyKind::Messages).count() > 2
            || after(ReplyKind::Messages).any(|step| is_data_store(&step.point.call.dependency));
        // A server that only answers requests, such as a status API, is expected to be silent.
        if own().next().is_none() && (!process.listens || !process.consumes.is_empty()) {
            coverage.gaps.push(Gap::NoCalls(role.clone()));
        } else if !process.consumes.is_empty() && !has_effect {
            coverage.gaps.push(Gap::NoEffect(role.clone()));
        }
    }
    if !request.thorough {
        // A kill after an idle lock is tested in any case.
        let only_kills = request.fault_kinds == [FaultKind::Kill];
        let writes = trace.idle_writes.iter().filter(|(role, call)| {
            request.selects(role) && !(only_kills && routine.is_idle_lock(role, call))
        });
        coverage.idle_writes = writes.map(|(_, call)| (**call).clone()).collect();
    }
    // Without containment, a URL in a job leads the worker to the proxy of the submit command.
    let is_service = |name: &&DependencyName| {
        let dependency = manifest.dependencies.get(*name);
        dependency.is_some_and(|dependency| dependency.protocol.is_service())
    };
    let points = trace.steps.iter().map(|step| &step.point);
    let services: BTreeSet<&DependencyName> = points
        .filter(|point| !manifest.processes.contains_key(&point.process))
        .map(|point| &point.call.dependency)
        .filter(|name| is_service(name) && manifest.dependencies[*name].addresses.is_empty())
        .collect();
    coverage
        .gaps
        .extend(services.into_iter().cloned().map(Gap::SubmitUrl));
    let irregular = trace
        .irregular
        .iter()
        .filter(|point| request.selects(&point.process));
    let calls: BTreeSet<_> = irregular.map(|point| point.call.clone()).collect();
    if !calls.is_empty() {
        coverage.gaps.push(Gap::Irregular(calls));
    }
    let unstable = unstable_calls(trace);
    if !unstable.is_empty() {
        coverage.gaps.push(Gap::Unstable(unstable));
    }
    coverage
}
