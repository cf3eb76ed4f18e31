//! The list of tests: which fault to inject at which crash point.
//!
//! A *crash point* is the moment before a call or after its reply. Its `reply` is `None` in the
//! first case. Points at which a fault has the same result form a *group*, which needs only one
//! test. A *gap* tells the user what the plan cannot test.

pub(crate) mod narrowing;
mod overtaken;
pub(crate) mod race;
pub mod selection;
mod system_wide;
pub(crate) mod uncompared;

use std::collections::{BTreeMap, BTreeSet};

use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rehearsal_core::call::ReplyKind;
use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_core::normalized::{Signature, Verb};
use rehearsal_manifest::protocol::ReceiveMode;
use rehearsal_manifest::{Manifest, OPERATOR, Submit};
use rehearsal_run::Shard;
use serde::{Deserialize, Serialize};

use crate::model::coverage::{Coverage, Gap, Obstacle};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Flow, FlowCall};
use crate::model::kinds::can_share_rehearsal;
use crate::model::point::{BadField, CrashPoint, Load, Phase, Site, TestCase, TestKey};
use crate::model::request::Request;
use crate::model::routine::Routine;
use crate::model::trace::{Merge, Step, Trace};
use crate::plan::narrowing::Narrowing;
use crate::plan::race::{
    checked_writes, follows_enqueue, is_hold, is_queued_hold, is_work, may_share_memory,
    unstable_calls,
};

/// A job sets a shared variable from its arguments or from its first read, so holds at its first two calls
/// let another job overwrite it.
const MAX_MEMORY_RACES: usize = 2;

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

/// The system and the options from which tests are planned.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) manifest: &'a Manifest,
    pub(crate) request: &'a Request,
    pub(crate) routine: &'a Routine,
}

/// The crash points of one workload.
pub(crate) struct Traces {
    /// The points of the first message, if messages are submitted one at a time.
    pub(crate) first_message: Trace,
    /// The points of all messages, if they are submitted at once.
    pub(crate) all_messages: Trace,
    /// Whether the system writes files, which happens between calls.
    pub(crate) has_files: bool,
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
                found.extend(match fault {
                    FaultKind::Race if !request.every => {
                        planner.races(&traces[&load], flow, &flows, &mut coverage.gaps)
                    }
                    _ if fault.is_system_wide() && !request.every => {
                        coverage.gaps.push(Gap::NotApplicable(*fault));
                        system_wide::tests_of(&planner, &traces[&load].first_message, flow, &flows)
                    }
                    _ => planner.tests(&traces[&load], &idle, &mut coverage.gaps),
                });
                if *fault == FaultKind::Kill && !request.every {
                    found.extend(planner.overtaken_kills(&traces[&load], flow));
                }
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
        for role in planner.roles() {
            if scope.manifest.processes[role].is_singleton {
                continue;
            }
            let own: Vec<&FlowCall> = startup
                .iter()
                .filter(|call| call.process == *role && !flow.is_library_call(call))
                .collect();
            for write in checked_writes(&own) {
                let point = CrashPoint {
                    process: role.clone(),
                    call: write.call.clone(),
                    reply: None,
                    nth: 1,
                    phase: Phase::Startup,
                };
                self.tests.push(planner.at_call(&[&point]));
            }
        }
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

/// Returns the order in which to run tests, so that the likeliest findings come first. It follows
/// how often each cause occurs in public bug reports.
pub(crate) fn priority(test: &TestCase, flow: &Flow) -> u8 {
    let earlier = test.site.crash_point().and_then(|point| flow.up_to(point));
    let has_enqueued = earlier
        .iter()
        .flatten()
        .any(|call| call.kind == CallKind::Enqueue);
    let is_at_read = flow
        .target(test)
        .is_some_and(|call| call.kind == CallKind::Read);
    match test.fault {
        // A write that follows the enqueue of its own job is nearly always a finding.
        FaultKind::Race if has_enqueued => 0,
        FaultKind::Race => 1,
        FaultKind::Rejected => 2,
        // This finds most of what a kill at the same point does, and its confirmation serves both.
        FaultKind::LostReply if !is_at_read => 3,
        // A process that writes files has a test at each read, but most bugs are next to a write.
        FaultKind::Kill if is_at_read => 5,
        FaultKind::Kill => 4,
        _ => 6,
    }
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

/// Returns the second faults that can follow `first`. `recovery` has the calls that came after it.
/// The flag of each tells whether only recovery makes its call.
pub(crate) fn second_faults(
    scope: Scope<'_>,
    first: &TestCase,
    recovery: &Trace,
    fault_free: &Traces,
) -> Vec<(bool, TestCase)> {
    let known = recovery.points();
    let load = first.load();
    let usual = |point: &CrashPoint| {
        let mut steps = fault_free.all_messages.steps.iter();
        steps.any(|step| step.point.call == point.call && step.point.reply == point.reply)
    };
    // The startup calls of a restarted process are tested by `--thorough`.
    let mut recovery = recovery.clone();
    recovery
        .steps
        .retain(|step| !step.is_startup_reply || usual(&step.point));
    let faults = scope.request.fault_kinds.iter();
    let tests = faults.filter(|fault| fault.can_follow()).flat_map(|fault| {
        let planner = Planner {
            scope,
            fault: *fault,
            load: &load,
            known: &known,
        };
        let roles = planner.roles().into_iter();
        let tests = roles.flat_map(|role| planner.at_calls(role, &recovery, fault_free.has_files));
        tests.collect::<Vec<_>>()
    });
    let is_new = |test: &TestCase| test.site.crash_point().is_some_and(|point| !usual(point));
    tests.map(|test| (is_new(&test), test)).collect()
}

/// Returns the second faults that can follow the race `first`: a hold of the actor that overtakes
/// it, and a crash of a consumer. `later` has the calls that came after the first hold. `flows` are
/// those of the held message and of the other one.
/// The flag is true for a hold, so `order_pairs` puts the holds before the crashes.
pub(crate) fn second_faults_of_race(
    scope: Scope<'_>,
    first: &TestCase,
    later: &Trace,
    [held, other]: [&Flow; 2],
) -> Vec<(bool, TestCase)> {
    let known = later.points();
    let load = first.load();
    let planner = |fault| Planner {
        scope,
        fault,
        load: &load,
        known: &known,
    };
    let holds = known.iter().filter(|point| {
        let usual = CrashPoint {
            phase: Phase::Work,
            ..(*point).clone()
        };
        // A later occurrence belongs to the first actor, after its release.
        let own = other.calls_of(point.process.as_str());
        own.filter(|call| call.call == point.call).count() >= point.nth as usize
            && is_hold(other, &usual, held)
    });
    let holds = holds.map(|point| (true, planner(FaultKind::Race).at_call(&[point])));
    let mut tests: Vec<_> = holds.collect();
    if scope.request.fault_kinds.contains(&FaultKind::Kill) {
        let planner = planner(FaultKind::Kill);
        // A client would repeat its request after the crash of a server, which no serial run does.
        let roles = planner.roles().into_iter();
        let consumers = roles.filter(|role| !scope.manifest.processes[*role].listens);
        let kills = consumers.flat_map(|role| planner.at_calls(role, later, false));
        tests.extend(kills.map(|test| (false, test)));
    }
    tests
}

/// Orders pairs of faults randomly, but with the calls that only recovery makes first.
pub(crate) fn order_pairs(mut pairs: Vec<(bool, TestCase)>, seed: u64) -> Vec<TestCase> {
    // The incoming order can depend on timing. Sort first, so that the seed alone decides.
    pairs.sort_by_cached_key(|(_, test)| test.key());
    pairs.shuffle(&mut StdRng::seed_from_u64(seed));
    // This sort is stable, so each half stays shuffled.
    pairs.sort_by_key(|(is_recovery_only, _)| !is_recovery_only);
    pairs.into_iter().map(|(_, test)| test).collect()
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

/// Plans the tests of one kind of fault.
struct Planner<'a> {
    scope: Scope<'a>,
    fault: FaultKind,
    load: &'a Load,
    /// All crash points, from which each location must be told apart.
    known: &'a [CrashPoint],
}

impl Planner<'_> {
    fn manifest(&self) -> &Manifest {
        self.scope.manifest
    }

    /// Returns the tests. Adds the reasons for the tests that are impossible to `gaps`.
    fn tests(&self, traces: &Traces, idle: &[CrashPoint], gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        let fault = self.fault;
        if self.scope.request.every && !fault.can_follow() {
            gaps.push(Gap::NotRepeatable(fault));
            return Vec::new();
        }
        let mut tests = Vec::new();
        let mut reasons = Vec::new();
        for role in self.roles() {
            // Such a test holds the first message before it submits the others.
            let trace = if fault.overlaps() {
                &traces.first_message
            } else {
                &traces.all_messages
            };
            match self.obstacle(role) {
                Some(obstacle) => reasons.push(Gap::Impossible {
                    fault,
                    process: role.clone(),
                    obstacle,
                }),
                None => tests.extend(self.at_calls(role, trace, traces.has_files)),
            }
            let idle = idle
                .iter()
                .filter(|point| point.process == *role && self.tests_without_work(point));
            tests.extend(idle.map(|point| self.at_call(&[point])));
        }
        if fault == FaultKind::BadMessage {
            tests.extend(self.bad_fields());
        }
        if fault == FaultKind::CancelConsumer {
            let brokers = self.manifest().dependencies.iter();
            let brokers = brokers.filter(|(_, dependency)| {
                dependency.protocol.receive_mode() == Some(ReceiveMode::Pushed)
            });
            let site = |(name, _): (&DependencyName, _)| Site::BeforeWorkload(name.clone());
            tests.extend(
                brokers.map(|broker| self.at(site(broker), "before the workload".to_owned())),
            );
        }
        if fault == FaultKind::Restart {
            self.add_restarts(&mut tests, &mut reasons);
        }
        if tests.is_empty() && reasons.is_empty() {
            reasons.push(Gap::NotApplicable(fault));
        }
        gaps.extend(reasons);
        tests
    }

    /// Returns whether the fault is tested at one of the [`idle_points`].
    fn tests_without_work(&self, point: &CrashPoint) -> bool {
        if !self.scope.request.thorough {
            return self.fault == FaultKind::Kill;
        }
        if self.fault.stops_process() {
            return true;
        }
        let is_durable = true;
        point.phase == Phase::Idle && self.fault.can_follow() && self.fits(point, is_durable)
    }

    /// Returns the tests in which an actor of `flow` is held while each kind of message runs. If no
    /// calls conflict, there is nothing to test.
    fn races(
        &self,
        traces: &Traces,
        flow: &Flow,
        flows: &[Flow],
        gaps: &mut Vec<Gap>,
    ) -> Vec<TestCase> {
        let request = self.scope.request;
        let roles = self.roles();
        let points = traces.first_message.steps.iter().map(|step| &step.point);
        // A submit command is the system's own code, such as a sweeper or a call of its library.
        let points = points.filter(|point| {
            roles.contains(&&point.process)
                || point.process.as_str() == OPERATOR && request.processes.is_empty()
        });
        let at = |point: &CrashPoint, other: &Flow| {
            let against = other.kind.clone().filter(|_| other.kind != flow.kind);
            let suffix = against.as_ref().map(|kind| format!(", against {kind}"));
            let location = point.location(self.known) + &suffix.unwrap_or_default();
            TestCase {
                messages: 2,
                against,
                ..self.at(Site::Call(point.clone()), location)
            }
        };
        // No proxy sees which files a job uses, so any of its calls may separate two that conflict.
        let is_in_doubt = |point: &CrashPoint| {
            let held = flow.up_to(point).and_then(|mut calls| calls.pop());
            let is_own = held.is_some_and(|call| !flow.is_library_call(call));
            (traces.has_files && is_own || request.thorough) && is_work(flow, point)
        };
        let mut tests = Vec::new();
        for other in flows
            .iter()
            .filter(|other| can_share_rehearsal(flow.kind.as_ref(), other.kind.as_ref()))
        {
            let holds = points.clone().filter(|point| {
                is_in_doubt(point)
                    || is_hold(flow, point, other)
                    || is_queued_hold(flow, point, other)
            });
            tests.extend(holds.map(|point| at(point, other)));
        }
        // Two jobs in one process can also race on its memory, which no call shows.
        let shared = points.clone().filter(|point| {
            self.manifest().is_concurrent(&point.process) && may_share_memory(flow, point)
        });
        tests.extend(
            shared
                .take(if request.thorough {
                    usize::MAX
                } else {
                    MAX_MEMORY_RACES
                })
                .map(|point| {
                    let test = at(point, flow);
                    TestCase {
                        in_one_process: true,
                        location: format!("{}, in one process", test.location),
                        ..test
                    }
                }),
        );
        // A client that has timed out repeats its request while the first one is still running.
        let submit = self.manifest().messages.submit_of(flow.kind.as_deref());
        if let Some(api) = submit.role()
            && submit.is_idempotent()
            && self.load.messages == 1
        {
            let holds = points
                .clone()
                .filter(|point| point.process == *api && is_hold(flow, point, flow));
            tests.extend(holds.map(|point| {
                let location = point.location(self.known) + ", against its repeat";
                self.at(Site::Call(point.clone()), location)
            }));
        }
        // The second copy of a sample works on the same rows, and so does what an early job has missed.
        if self.load.is_sample() && self.load.messages == 1 {
            let hold = points.clone().find(|point| follows_enqueue(flow, point));
            tests.extend(hold.map(|point| TestCase {
                races_its_job: true,
                ..self.at(
                    Site::Call(point.clone()),
                    point.location(self.known) + ", against its job",
                )
            }));
        }
        // A run that tests nothing cannot pass, so check the conclusion that nothing conflicts.
        if tests.is_empty() && request.fault_kinds == [FaultKind::Race] {
            tests.extend(
                points
                    .clone()
                    .rfind(|point| is_work(flow, point))
                    .map(|point| at(point, flow)),
            );
        }
        for (role, process) in &self.manifest().processes {
            let is_held = tests.iter().any(|test| test.site.owner() == role.as_str());
            if is_held && process.is_singleton && !process.consumes.is_empty() {
                gaps.push(Gap::Impossible {
                    fault: self.fault,
                    process: role.clone(),
                    obstacle: Obstacle::Singleton,
                });
            }
        }
        tests
    }

    /// See [`overtaken`].
    fn overtaken_kills(&self, traces: &Traces, flow: &Flow) -> Vec<TestCase> {
        let roles = self.roles();
        let mut tests = Vec::new();
        for point in traces
            .first_message
            .points()
            .iter()
            .filter(|point| roles.contains(&&point.process))
        {
            for awaited in overtaken::acknowledgments(flow, point) {
                let location = format!(
                    "{}, held for {}",
                    point.location(self.known),
                    awaited.describe()
                );
                tests.push(TestCase {
                    awaits_acknowledgment: true,
                    messages: awaited.messages(),
                    ..self.at(Site::Call(point.clone()), location)
                });
            }
        }
        // With `--messages`, there are no controls for a single message. Those for two run on demand.
        tests.retain(|test| test.messages > 1 || self.load.messages == 1);
        tests
    }

    /// Returns two tests for each top-level field of a queue message, except for those that identify
    /// the message. Without its ID, a system could not record what it has rejected.
    fn bad_fields(&self) -> Vec<TestCase> {
        let Submit::Queue(submit) = self.manifest().messages.submit_of(self.load.kind_of(1)) else {
            return Vec::new();
        };
        let queue = (submit.dependency.clone(), submit.queue.clone());
        let mut roles = self.roles().into_iter();
        let Some(process) =
            roles.find(|role| self.manifest().processes[*role].consumes.contains(&queue))
        else {
            return Vec::new();
        };
        let fields = submit.body.as_object().into_iter().flatten();
        let is_id = |text: String| {
            ["key", "uuid", "name", "slug"]
                .iter()
                .any(|field| text.contains(&format!("${{message.{field}}}")))
        };
        let names = fields.filter(|(_, value)| !is_id(value.to_string()));
        let tests = names.flat_map(|(name, _)| {
            [(true, "without"), (false, "with a mistyped")].map(|(is_missing, words)| {
                let field = BadField {
                    process: process.clone(),
                    dependency: submit.dependency.clone(),
                    name: name.clone(),
                    is_missing,
                };
                self.at(Site::Field(field), format!("{words} \"{name}\""))
            })
        });
        tests.collect()
    }

    /// Returns the roles into whose calls the fault is injected.
    fn roles(&self) -> Vec<&RoleName> {
        let manifest = self.manifest();
        let request = self.scope.request;
        let roles = manifest.processes.iter().filter(|(role, process)| {
            let consumes = !process.consumes.is_empty();
            // An API that fails on every attempt accepts no message, so it cannot lose one. It has
            // no lease either.
            let only_accepts = manifest.messages.are_submitted_to(role.as_str()) && !consumes;
            let is_pointless = only_accepts
                && (request.every || self.fault.overlaps() || self.fault.dooms_job())
                && request.processes.is_empty()
                && manifest.processes.len() > 1;
            let gets_no_messages = self.fault == FaultKind::Redelivered && !consumes
                || self.fault == FaultKind::Rebalance && !manifest.has_partitions(role);
            request.selects(role) && process.instances > 0 && !is_pointless && !gets_no_messages
        });
        roles.map(|(role, _)| role).collect()
    }

    /// Returns the reason why the fault cannot be injected into any call of `role`.
    fn obstacle(&self, role: &RoleName) -> Option<Obstacle> {
        let process = &self.manifest().processes[role];
        let can_expire = process.consumes.iter().any(|(dependency, queue)| {
            let config = &self.manifest().dependencies[dependency].config;
            config.has_visibility(queue)
        });
        if self.fault.overlaps() && process.is_singleton && !process.consumes.is_empty() {
            Some(Obstacle::Singleton)
        } else if self.fault.overlaps() && process.consumes.is_empty() && process.instances < 2 {
            Some(Obstacle::SingleInstance)
        } else if self.fault == FaultKind::Redelivered && !can_expire {
            Some(Obstacle::NoLease)
        } else {
            None
        }
    }

    /// Returns whether `role` can write temporary files, which the final state does not show.
    fn has_scratch(&self, role: &RoleName) -> bool {
        let command = &self.manifest().processes[role].command;
        let mut templates = command.words.iter().chain(command.environment.values());
        templates.any(|template| template.placeholders().any(|name| name == "scratch"))
    }

    /// Returns one test for each group of equivalent crash points of `role` in `trace`.
    ///
    /// For a fault that stops a process, `Trace::groups` forms the groups. For other faults, each
    /// point has its own test, except that the statements of one transaction can share one.
    fn at_calls(&self, role: &RoleName, trace: &Trace, has_files: bool) -> Vec<TestCase> {
        if self.fault.kills() {
            let merge = match self.fault {
                _ if self.scope.request.thorough => Merge::Never,
                // The process keeps running, and its reaction depends on the call in flight.
                FaultKind::Terminate => Merge::Never,
                // The calls on both sides of a point can come from different processes.
                FaultKind::KillChild => Merge::WithinCalls,
                _ if has_files => Merge::WithinCalls,
                // A whole application has that directory for the sake of a few jobs, and the others
                // would get twice the tests.
                _ if self.has_scratch(role) && !self.load.is_sample() => Merge::WithinCalls,
                _ if self.manifest().processes[role].listens => Merge::ExceptLast,
                _ => Merge::Fully,
            };
            let is_child = |point: &CrashPoint| {
                trace
                    .steps
                    .iter()
                    .any(|step| step.point == *point && step.is_from_child)
            };
            let groups = trace.groups(role, merge).into_iter();
            let groups =
                groups.filter(|group| self.fault != FaultKind::KillChild || is_child(group[0]));
            // A fault that fires every time cannot single out a later occurrence.
            let groups = groups.filter(|group| !self.scope.request.every || group[0].nth == 1);
            return groups.map(|group| self.at_call(&group)).collect();
        }
        let applies = |step: &&Step| {
            step.point.process == *role
                && self.fits(&step.point, step.is_durable)
                && (!matches!(self.fault, FaultKind::Redelivered | FaultKind::Rebalance)
                    || step.holds_message)
        };
        let may_merge =
            self.fault.can_follow() && self.fault.fails_call() && !self.scope.request.thorough;
        let mut groups: Vec<Vec<&CrashPoint>> = Vec::new();
        // Whether the previous step was inside a transaction, so that the next may join its group.
        let mut is_open = false;
        for step in trace.steps.iter().filter(applies) {
            // An error at any statement aborts the whole transaction, unless it has a savepoint.
            // The last statement is tested, because only its error can go unnoticed at the commit.
            let mut statements = step.point.call.facts.statements().iter();
            let is_inside = may_merge
                && step.is_in_transaction
                && !step.is_durable
                && !statements.any(|statement| statement.verb == Verb::Savepoint);
            match groups.last_mut().filter(|_| is_open && is_inside) {
                Some(group) if group[0].call.dependency == step.point.call.dependency => {
                    group.insert(0, &step.point);
                }
                _ => groups.push(vec![&step.point]),
            }
            is_open = is_inside;
        }
        groups.iter().map(|group| self.at_call(group)).collect()
    }

    /// Returns whether a fault that does not stop the process can be injected at `point`.
    fn fits(&self, point: &CrashPoint, is_durable: bool) -> bool {
        let action = match &point.call.signature {
            Signature::Action { action, .. } => Some(action.as_str()),
            _ => None,
        };
        let protocol = self.manifest().protocol_of(&point.call.dependency);
        let request = self.scope.request;
        let is_default = FaultKind::extend_default(&request.fault_kinds);
        match self.fault {
            // Only a service commonly stalls or refuses for good.
            FaultKind::Hang | FaultKind::PermanentError if is_default && !protocol.is_service() => {
                false
            }
            FaultKind::LostReply | FaultKind::Unanswered => point.reply.is_some(),
            // A crash of the server can lose or keep a write, but does nothing to a read.
            FaultKind::Restart => is_durable && point.reply.is_some(),
            // Repeating a read changes nothing.
            FaultKind::Duplicated => {
                point.reply.is_none() && is_durable && protocol.check_duplication(action).is_ok()
            }
            // A connection to a database or a broker is rarely given a timeout, and needs none
            // while its server is healthy.
            FaultKind::Hang => {
                point.reply.is_none() && (protocol.is_service() || protocol.has_objects())
            }
            // The statement that records the failure is often the job's own `update`.
            FaultKind::PermanentError => {
                let first = point.call.facts.statements().first();
                let is_insert = matches!(point.call.signature, Signature::Statements(_))
                    && first.is_some_and(|statement| statement.verb == Verb::Insert);
                point.reply.is_none()
                    && protocol.permanent_error().is_some()
                    && (protocol.is_service() || is_insert)
            }
            FaultKind::BadMessage | FaultKind::CancelConsumer => false,
            _ => point.reply.is_none(),
        }
    }

    /// Adds the restarts before and after the workload, and removes those that are impossible.
    fn add_restarts(&self, tests: &mut Vec<TestCase>, reasons: &mut Vec<Gap>) {
        for (name, dependency) in &self.manifest().dependencies {
            if let Some(obstacle) = dependency.obstacle_to_restart() {
                tests.retain(|test| test.site.dependency() != name);
                // A hosted service loses nothing in a crash, and other faults cover its downtime.
                if !dependency.protocol.is_service() && !dependency.protocol.has_objects() {
                    reasons.push(Gap::NoRestart {
                        dependency: name.clone(),
                        reason: format!("`{name}` {obstacle}"),
                    });
                }
                continue;
            }
            let before = (Site::BeforeWorkload(name.clone()), "before the workload");
            let after = (Site::AfterWorkload(name.clone()), "after the workload");
            tests
                .extend([before, after].map(|(site, location)| self.at(site, location.to_owned())));
        }
    }

    /// Returns a test at the first point of `group`, which stands for the other points too.
    fn at_call(&self, group: &[&CrashPoint]) -> TestCase {
        let location = |point: &&CrashPoint| point.location(self.known);
        TestCase {
            merged: group[1..].iter().map(location).collect(),
            equivalents: group[1..].iter().copied().cloned().collect(),
            ..self.at(Site::Call(group[0].clone()), location(&group[0]))
        }
    }

    fn at(&self, site: Site, location: String) -> TestCase {
        TestCase {
            fault: self.fault,
            site,
            location,
            merged: Vec::new(),
            equivalents: Vec::new(),
            kind: self.load.kind.clone(),
            against: None,
            in_one_process: false,
            races_its_job: false,
            awaits_acknowledgment: false,
            messages: self.load.messages,
            every: self.scope.request.every,
            then: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use rehearsal_core::evidence::AnsweredCall;

    use super::*;
    use crate::for_tests::{
        by, call, delete, flow, manifest, normalized, poll, receive, routine, routine_of, test,
        worker,
    };
    use crate::model::trace::GeneratedNames;

    fn request(faults: &[FaultKind]) -> Request {
        Request {
            fault_kinds: faults.to_vec(),
            messages: Some(1),
            ..Request::new(String::new(), PathBuf::new())
        }
    }

    fn job() -> [AnsweredCall; 4] {
        [
            receive(200),
            call("read", 300),
            call("INSERT", 400),
            delete(500),
        ]
    }

    fn trace(calls: &[AnsweredCall]) -> Trace {
        Trace::new(
            calls,
            &routine(),
            &GeneratedNames::default(),
            crate::model::trace::Span::ONE_MESSAGE,
        )
    }

    fn traces(calls: &[AnsweredCall]) -> Traces {
        Traces {
            first_message: trace(calls),
            all_messages: trace(calls),
            has_files: false,
        }
    }

    #[test]
    fn a_fault_without_tests_gets_one_reason() {
        let mut plan = TestPlan::default();
        plan.tests.push(test(FaultKind::Kill, "INSERT"));
        plan.coverage.gaps.push(Gap::NotApplicable(FaultKind::Hang));
        let faults = [FaultKind::Kill, FaultKind::Hang, FaultKind::Race];
        plan.explain_untested(&faults, |_| Gap::NoConflict);
        plan.explain_untested(&faults, Gap::LeftOut);
        assert_eq!(plan.coverage.gaps[1..], [Gap::NoConflict]);
        assert!(plan.coverage.is_complete());
    }

    fn plan_with(
        request: &Request,
        processes: &str,
        routine: &Routine,
        traces: Traces,
    ) -> TestPlan {
        let scope = Scope {
            manifest: &manifest(processes),
            request,
            routine,
        };
        let coverage = trace_coverage(scope, &traces, |_| false);
        let load = Load {
            messages: 1,
            ..Load::default()
        };
        TestPlan::new(
            scope,
            &[(load, traces)].into(),
            vec![Flow::default()],
            coverage,
        )
    }

    fn plan(request: &Request) -> TestPlan {
        plan_with(request, "", &routine(), traces(&job()))
    }

    /// Lists the calls at which `tests` inject their faults. `>` means after the call.
    fn sites<'t>(tests: impl IntoIterator<Item = &'t TestCase>) -> String {
        let points = tests.into_iter().filter_map(|test| test.site.crash_point());
        let site =
            |point: &CrashPoint| format!("{}{}", point.call, point.reply.map_or("", |_| ">"));
        points.map(site).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_fault_is_planned_only_at_the_calls_that_it_can_affect() {
        for (fault, expected) in [
            (FaultKind::Kill, "poll> INSERT> DELETE>"),
            (
                FaultKind::Terminate,
                "poll> read read> INSERT INSERT> DELETE DELETE>",
            ),
            (FaultKind::Rejected, "read INSERT DELETE"),
            (FaultKind::LostReply, "poll> read> INSERT> DELETE>"),
            (FaultKind::Redelivered, "read INSERT DELETE"),
            (FaultKind::Restart, "poll> INSERT> DELETE>"),
            (FaultKind::LongKill, "INSERT>"),
        ] {
            assert_eq!(sites(&plan(&request(&[fault])).tests), expected, "{fault}");
        }
    }

    #[test]
    fn errors_in_one_transaction_are_tested_at_its_last_statement() {
        let tested = |names: &[&str]| {
            let calls = (300..)
                .step_by(2)
                .zip(names)
                .map(|(at, name)| AnsweredCall {
                    is_in_transaction: *name != "COMMIT",
                    ..call(name, at)
                });
            let traces = traces(&calls.collect::<Vec<_>>());
            sites(&plan_with(&request(&[FaultKind::Rejected]), "", &routine(), traces).tests)
        };
        assert_eq!(
            tested(&["begin", "a", "b", "COMMIT", "c", "d"]),
            "b COMMIT d"
        );
        assert_eq!(
            tested(&["a", "savepoint", "b", "release savepoint", "c"]),
            "a savepoint b release savepoint c"
        );
    }

    #[test]
    fn race_is_followed_by_a_hold_of_the_other_actor_or_a_crash() {
        let names = ["select from a", "update a", "update a"];
        let calls = (300..)
            .step_by(2)
            .zip(names)
            .map(|(at, name)| call(name, at));
        let later = trace(&calls.collect::<Vec<_>>());
        let first = test(FaultKind::Race, "update a");
        let flow = flow("receive, select from a, update a, ack");
        let second = |faults: &[FaultKind]| {
            let scope = Scope {
                manifest: &manifest(""),
                request: &request(faults),
                routine: &routine(),
            };
            let tests = second_faults_of_race(scope, &first, &later, [&flow, &flow]);
            tests.into_iter().map(|(_, test)| test).collect::<Vec<_>>()
        };
        assert_eq!(sites(&second(&[FaultKind::Race])), "update a");
        let with_kills = second(&[FaultKind::Race, FaultKind::Kill]);
        assert!(with_kills.iter().any(|test| test.fault == FaultKind::Kill));
    }

    #[test]
    fn process_needs_to_work_for_only_one_kind() {
        let silent = |roles: &[&str]| Coverage {
            gaps: roles
                .iter()
                .map(|role| Gap::NoCalls((*role).into()))
                .collect(),
            ..Coverage::default()
        };
        assert_eq!(
            combine(silent(&["a", "b"]), silent(&["b", "c"])),
            silent(&["b"])
        );
    }

    #[test]
    fn merging_loses_no_crash_point() {
        let kill = request(&[FaultKind::Kill]);
        let unmerged = plan(&Request {
            thorough: true,
            ..kill.clone()
        });
        let points = unmerged.tests.iter().flat_map(TestCase::points);
        assert_eq!(
            plan(&kill).points(),
            points.filter(|point| point.phase == Phase::Work).count()
        );
    }

    #[test]
    fn does_not_merge_across_the_gaps_in_which_files_are_written() {
        let traces = Traces {
            has_files: true,
            ..traces(&job())
        };
        let plan = plan_with(&request(&[FaultKind::Kill]), "", &routine(), traces);
        assert_eq!(
            sites(&plan.tests),
            "poll> read INSERT INSERT> DELETE DELETE>"
        );
    }

    #[test]
    fn idle_lock_is_tested_without_being_requested() {
        let mut lock = call("LOCK", 200);
        lock.call.takes_permanent_lock = true;
        let routine = routine_of(&[poll(150), lock, call("BEAT", 300)]);
        let idle_sites = |request| {
            let plan = plan_with(&request, "", &routine, traces(&[]));
            sites(&plan.tests)
        };
        let kill = request(&[FaultKind::Kill]);
        assert_eq!(idle_sites(kill.clone()), "LOCK>");
        assert_eq!(
            idle_sites(Request {
                thorough: true,
                ..kill
            }),
            "BEAT BEAT> LOCK LOCK> poll poll>"
        );
    }

    #[test]
    fn fault_that_cannot_be_injected_is_a_gap() {
        let every = Request {
            every: true,
            ..request(&[FaultKind::Paused])
        };
        assert_eq!(
            plan(&every).coverage.gaps,
            [Gap::NotRepeatable(FaultKind::Paused)]
        );

        let relay = rehearsal_core::ids::Incarnation {
            role: "relay".into(),
            ..worker(1, 1)
        };
        let calls = [&job()[..], &[by(relay, call("PUBLISH", 600))]].concat();
        let paused = request(&[FaultKind::Paused]);
        let plan = plan_with(
            &paused,
            "relay: { command: [relay] }",
            &routine(),
            traces(&calls),
        );
        let gap = Gap::Impossible {
            fault: FaultKind::Paused,
            process: "relay".into(),
            obstacle: Obstacle::SingleInstance,
        };
        assert_eq!(plan.coverage.gaps, [gap]);
    }

    #[test]
    fn silent_process_and_irregular_call_are_gaps() {
        let kill = request(&[FaultKind::Kill]);
        let gaps = |processes, traces| {
            plan_with(&kill, processes, &routine(), traces)
                .coverage
                .gaps
        };
        assert_eq!(gaps("", traces(&job())), []);
        assert_eq!(
            gaps("relay: { command: [relay] }", traces(&job())),
            [Gap::NoCalls("relay".into())]
        );
        assert_eq!(
            gaps("", traces(&[call("read", 300)])),
            [Gap::NoEffect("worker".into())]
        );
        let first_message = trace(&job()).intersect(&trace(&job()[..3]));
        let irregular = Traces {
            first_message,
            ..traces(&job())
        };
        assert_eq!(
            gaps("", irregular),
            [Gap::Irregular([normalized("DELETE")].into())]
        );
    }

    #[test]
    fn shards_divide_the_tests_whatever_their_order() {
        let plan = plan(&request(&[FaultKind::Kill, FaultKind::Rejected]));
        let mut reversed = plan.clone();
        reversed.tests.reverse();
        let keys = |plan: &TestPlan, number| -> BTreeSet<TestKey> {
            let tests = plan.for_shard(Some(Shard { number, of: 2 }));
            tests.into_iter().map(TestCase::key).collect()
        };
        assert!(keys(&plan, 1).is_disjoint(&keys(&reversed, 2)));
        assert_eq!(
            keys(&plan, 1).len() + keys(&reversed, 2).len(),
            plan.tests.len()
        );
    }

    #[test]
    fn missed_point_is_replaced_only_if_a_read_was_skipped() {
        let planned = trace(&job()[1..]);
        let kill = request(&[FaultKind::Kill]);
        let test = &plan_with(&kill, "", &routine(), traces(&job()[1..])).tests[0];
        let replacement = |made: &[_]| {
            substitute(test, &planned, &trace(made)).map(|point| point.call.to_string())
        };
        assert_eq!(replacement(&job()[2..]).as_deref(), Some("INSERT"));
        assert_eq!(
            replacement(&[call("INSERT", 400), call("OTHER", 500)]),
            None
        );
        assert_eq!(replacement(&[]), None);
    }

    #[test]
    fn pairs_start_with_the_calls_that_only_recovery_makes() {
        let request = request(&[FaultKind::Rejected, FaultKind::Paused]);
        let scope = Scope {
            manifest: &manifest(""),
            request: &request,
            routine: &routine(),
        };
        let recovery = trace(&[call("SETUP", 100), call("INSERT", 200), call("REPAIR", 300)]);
        let pairs = second_faults(scope, &plan(&request).tests[0], &recovery, &traces(&job()));
        assert_eq!(sites(&order_pairs(pairs, 1)), "REPAIR INSERT");
    }

    #[test]
    fn a_kill_at_a_write_runs_before_one_at_a_read() {
        let flow = flow("select, INSERT");
        let priority = |call| priority(&test(FaultKind::Kill, call), &flow);
        assert!(priority("INSERT") < priority("select"));
    }
}
