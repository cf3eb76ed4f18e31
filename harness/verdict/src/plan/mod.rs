//! The list of tests: which fault to inject at which crash point.
//!
//! A *crash point* is the moment before a call or after its reply. Its `reply` is `None` in the
//! first case. Points at which a fault has the same result form a *group*, which needs only one
//! test. A *gap* tells the user what the plan cannot test.

mod ignored;
pub(crate) mod narrowing;
pub(crate) mod observed;
pub(crate) mod pairs;
pub mod selection;
mod sites;
pub(crate) mod uncompared;

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::call::ReplyKind;
use rehearsal_run::Shard;
use serde::{Deserialize, Serialize};

use crate::fault;
use crate::fault::planner::{Planner, Scope, Traces, Work};
use crate::model::coverage::{Coverage, Gap};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{Flow, FlowCall};
use crate::model::point::{CrashPoint, Load, Phase, TestCase, TestKey};
use crate::model::trace::Trace;
use crate::plan::narrowing::Narrowing;

/// The tests of an exploration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestPlan {
    /// The tests that inject one fault, ordered by process and call.
    pub tests: Vec<TestCase>,
    /// The number of possible fault pairs. It is known once the single faults have been tested.
    pub pairs: usize,
    /// What the tests compare, and what they leave out.
    pub coverage: Coverage,
    /// The flow of each kind of message that is tested.
    pub flows: Vec<Flow>,
    /// The tests of a default run that the options leave out.
    #[serde(default)]
    pub narrowing: Narrowing,
}

impl TestPlan {
    /// Builds the plan from the crash points of each workload, for the kinds that have a flow.
    pub(crate) fn new(
        scope: Scope<'_>,
        traces: &BTreeMap<Load, Traces>,
        flows: Vec<Flow>,
        mut coverage: Coverage,
    ) -> Self {
        let manifest = scope.manifest;
        let request = scope.request;
        let traces: BTreeMap<&Load, Traces> = traces
            .iter()
            .map(|(load, traces)| (load, selection::shorten_loops(traces, load, request)))
            .collect();
        let mut idle = idle_points(scope);
        let mut tests = Vec::new();
        for flow in &flows {
            let own = traces.iter().filter(|(load, _)| load.kind == flow.kind);
            let all = own.flat_map(|(_, traces)| {
                [traces.all_messages.points(), traces.first_message.points()]
            });
            let known: Vec<CrashPoint> = all.flatten().chain(idle.iter().cloned()).collect();
            let mut found = Vec::new();
            for fault in &request.fault_kinds {
                let load = Load {
                    kind: flow.kind.clone(),
                    messages: request.messages_for(*fault),
                    ..Load::default()
                };
                let planner = Planner {
                    scope,
                    fault: *fault,
                    load: &load,
                    known: &known,
                };
                let work = Work {
                    traces: &traces[&load],
                    flow,
                    flows: &flows,
                    idle: &idle,
                };
                found.extend(tests_of(&planner, &work, &mut coverage.gaps));
            }
            found.sort_by_cached_key(|test| {
                let point = test.site.crash_point();
                let role = point.and_then(|point| manifest.processes.get_index_of(&point.process));
                let index = known.iter().position(|candidate| Some(candidate) == point);
                (role.is_none(), role, point.map(|point| point.phase), index)
            });
            for test in &mut found {
                // Only its dozen keys or its page of SQL would tell such a call from the library's others.
                if let Some(call) = flow.target(test)
                    && let Some(purpose) = call.purpose()
                {
                    test.location = test
                        .location
                        .replace(&format!("\"{}\"", call.call), &format!("it {purpose}"));
                }
            }
            tests.append(&mut found);
            // These points do not depend on the message, so one kind is enough for them.
            idle.clear();
        }
        let mut seen = Vec::new();
        coverage.gaps.retain(|gap| {
            // Each kind of message adds its own gaps, but a fault needs to apply to only one kind.
            let is_applicable = tests
                .iter()
                .any(|test| *gap == Gap::NotApplicable(test.fault));
            let is_new = !seen.contains(gap);
            seen.push(gap.clone());
            is_new && !is_applicable
        });
        Self {
            tests,
            pairs: 0,
            coverage,
            flows,
            narrowing: Narrowing::of(request),
        }
    }

    /// Adds the races of two instances that start together. `startup` has the calls of one start.
    pub(crate) fn add_startup_races(&mut self, scope: Scope<'_>, startup: &[FlowCall]) {
        let request = scope.request;
        if !request.fault_kinds.contains(&FaultKind::Race)
            || request.every
            || request.messages_for(FaultKind::Race) > 1
        {
            return;
        }
        let flow = &self.flows[0];
        let load = Load {
            kind: flow.kind.clone(),
            messages: 1,
            ..Load::default()
        };
        let planner = Planner {
            scope,
            fault: FaultKind::Race,
            load: &load,
            known: &[],
        };
        self.tests
            .extend(fault::races_at_startup(&planner, flow, startup));
    }

    /// Adds `gap` for each of the `faults` that has no test, unless another gap gives the reason.
    pub(crate) fn explain_untested(&mut self, faults: &[FaultKind], gap: fn(FaultKind) -> Gap) {
        let gaps = &mut self.coverage.gaps;
        for &fault in faults {
            let is_tested = self.tests.iter().any(|test| test.fault == fault);
            if !is_tested && gaps.iter().all(|gap| gap.fault() != Some(fault)) {
                gaps.push(gap(fault));
            }
        }
    }

    /// Returns the flow of the kind of message that `test` submits.
    pub(crate) fn flow_of(&self, test: &TestCase) -> &Flow {
        let flow = self.flows.iter().find(|flow| flow.kind == test.kind);
        flow.expect("each test is planned from a flow")
    }

    /// Returns the number of crash points, counted once for each fault that applies to them.
    pub fn points(&self) -> usize {
        self.tests.iter().map(|test| 1 + test.merged.len()).sum()
    }

    /// Returns the tests of one shard. Tests are divided in the order of their keys, because the
    /// plan's own order can depend on timing.
    pub fn for_shard(&self, shard: Option<Shard>) -> Vec<&TestCase> {
        let Some(shard) = shard else {
            return self.tests.iter().collect();
        };
        let keys: BTreeSet<TestKey> = self.tests.iter().map(TestCase::key).collect();
        let own: BTreeSet<&TestKey> = keys
            .iter()
            .skip(shard.number - 1)
            .step_by(shard.of)
            .collect();
        let tests = self.tests.iter();
        tests.filter(|test| own.contains(&test.key())).collect()
    }
}

/// Returns the tests of one fault for one kind of message. If there are none, `gaps` gets the reason.
fn tests_of(planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
    let fault = planner.fault;
    if planner.scope.request.every && !fault.can_follow() {
        gaps.push(Gap::NotRepeatable(fault));
        return Vec::new();
    }
    let known_gaps = gaps.len();
    let tests = fault::of(fault).plan(planner, work, gaps);
    // The races at startup are planned later.
    if tests.is_empty() && gaps.len() == known_gaps && fault != FaultKind::Race {
        gaps.push(Gap::NotApplicable(fault));
    }
    tests
}

/// Returns the point at which to repeat a test that missed its own. The run that missed it had no
/// fault, so its calls, `made`, show which of the test's equivalent points the system reaches.
pub(crate) fn substitute<'t>(
    test: &'t TestCase,
    planned: &Trace,
    made: &Trace,
) -> Option<&'t CrashPoint> {
    let reached = test.points().find(|point| made.contains(point))?;
    let mut skipped = test.points().take_while(|point| *point != reached);
    // A run that makes other calls has crash points that the plan lacks.
    (planned.covers(made) && skipped.all(|point| planned.is_optional(point))).then_some(reached)
}

/// Returns the points at startup and while idle, if they were requested. The point after a
/// periodic lock is always included, because a kill at any other point hits that lock by chance
/// (`periodic-lock`).
fn idle_points(scope: Scope<'_>) -> Vec<CrashPoint> {
    let routine = scope.routine;
    let mut points = Vec::new();
    for role in scope.manifest.processes.keys() {
        let phases = [Phase::Startup, Phase::Idle].into_iter();
        for (phase, replies) in phases.zip(routine.replies(role)) {
            for (call, kind) in replies {
                for reply in [None, Some(kind)] {
                    let point = CrashPoint {
                        process: role.clone(),
                        call: (*call).clone(),
                        reply,
                        nth: 1,
                        phase,
                    };
                    points.extend((!points.contains(&point)).then_some(point));
                }
            }
        }
    }
    // A poll without a timeout never gets its empty reply.
    points.retain(|point| {
        point.phase != Phase::Idle
            || point.reply != Some(ReplyKind::Empty)
            || !routine.is_endless_poll(&point.process, &point.call)
    });
    points.retain(|point| {
        scope.request.thorough
            || point.reply == Some(ReplyKind::Data)
                && routine.is_idle_lock(&point.process, &point.call)
    });
    points
}

#[cfg(test)]
mod tests;
