//! The list of tests: which fault to inject at which crash point.

use std::collections::{BTreeMap, BTreeSet};

use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rehearsal_core::call::ReplyKind;
use rehearsal_core::ids::RoleName;
use rehearsal_core::normalized::Signature;
use rehearsal_engine::rehearsal::Plan as RehearsalPlan;
use rehearsal_manifest::Manifest;
use rehearsal_run::Shard;
use serde::{Deserialize, Serialize};

use super::coverage::Coverage;
use super::deployment::Context;
use super::fault_kind::FaultKind;
use super::point::{CrashPoint, Phase, Site, TestCase};
use super::trace::{Merge, Step, Trace};

/// The tests of an exploration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The tests that inject one fault, ordered by process and call.
    pub tests: Vec<TestCase>,
    /// The number of possible fault pairs. It is known once the single faults have been tested.
    #[serde(default)]
    pub pairs: usize,
    pub coverage: Coverage,
}

/// The crash points of one workload.
pub(super) struct Traces {
    /// The points of the first message, if messages are submitted one at a time.
    pub(super) first_message: Trace,
    /// The points of all messages, if they are submitted at once.
    pub(super) all_messages: Trace,
    /// Whether the system writes files, which happens between calls.
    pub(super) has_files: bool,
}

impl Plan {
    /// Builds the plan from the crash points of each workload.
    pub(super) fn new(
        context: &Context,
        traces: &BTreeMap<u32, Traces>,
        mut coverage: Coverage,
    ) -> Self {
        let (manifest, request) = (context.manifest(), &context.request);
        let all = traces.values();
        let all = all.flat_map(|it| [it.all_messages.points(), it.first_message.points()]);
        let mut known: Vec<CrashPoint> = all.flatten().collect();
        let idle = idle_points(context);
        known.extend(idle.iter().cloned());
        let mut tests = Vec::new();
        for fault in &request.fault_kinds {
            let messages = request.messages_for(*fault);
            let planner = Planner {
                context,
                fault: *fault,
                messages,
                known: &known,
            };
            let found = planner.tests(&traces[&messages], &idle, &mut coverage.not_tried);
            tests.extend(found);
        }
        let position = |test: &TestCase| {
            let point = test.site.crash_point();
            let role = point.and_then(|point| manifest.processes.get_index_of(&point.process));
            let index = known.iter().position(|it| Some(it) == point);
            (role.is_none(), role, point.map(|point| point.phase), index)
        };
        tests.sort_by_cached_key(position);
        Self {
            tests,
            pairs: 0,
            coverage,
        }
    }

    /// Returns the number of crash points, counted once for each fault that applies to them.
    pub fn points(&self) -> usize {
        self.tests.iter().map(|test| 1 + test.merged.len()).sum()
    }

    /// Returns the tests of one shard. Tests are divided in the order of their names, because the
    /// plan's own order can depend on timing.
    pub fn for_shard(&self, shard: Option<Shard>) -> Vec<&TestCase> {
        let Some(shard) = shard else {
            return self.tests.iter().collect();
        };
        let keys: BTreeSet<String> = self.tests.iter().map(TestCase::key).collect();
        let own: BTreeSet<&String> = keys
            .iter()
            .skip(shard.number - 1)
            .step_by(shard.of)
            .collect();
        let tests = self.tests.iter();
        tests.filter(|test| own.contains(&test.key())).collect()
    }
}

/// Returns the second faults that can follow `first`. `recovery` has the calls that came after it.
/// The flag of each tells whether only recovery makes its call.
pub(super) fn second_faults(
    context: &Context,
    first: &TestCase,
    recovery: &Trace,
    fault_free: &Traces,
) -> Vec<(bool, TestCase)> {
    let known = recovery.points();
    let usual = |point: &CrashPoint| {
        let mut steps = fault_free.all_messages.steps.iter();
        steps.any(|it| it.point.call == point.call && it.point.reply == point.reply)
    };
    let mut recovery = recovery.clone();
    recovery
        .steps
        .retain(|step| !step.is_startup_reply || usual(&step.point));
    let faults = context.request.fault_kinds.iter();
    let tests = faults.filter(|fault| fault.can_follow()).flat_map(|fault| {
        let planner = Planner {
            context,
            fault: *fault,
            messages: first.messages,
            known: &known,
        };
        let roles = planner.roles().into_iter();
        let tests = roles.flat_map(|role| planner.at_calls(role, &recovery, fault_free.has_files));
        tests.collect::<Vec<_>>()
    });
    let is_new = |test: &TestCase| test.site.crash_point().is_some_and(|point| !usual(point));
    tests.map(|test| (is_new(&test), test)).collect()
}

/// Orders pairs of faults randomly, but with the calls that only recovery makes first.
pub(super) fn order_pairs(mut pairs: Vec<(bool, TestCase)>, seed: u64) -> Vec<TestCase> {
    pairs.sort_by_cached_key(|(_, test)| test.key());
    pairs.shuffle(&mut StdRng::seed_from_u64(seed));
    pairs.sort_by_key(|(is_recovery_only, _)| !is_recovery_only);
    pairs.into_iter().map(|(_, test)| test).collect()
}

/// Returns the points at startup and while idle, if they were requested. The point after a
/// periodic lock is always included, because a kill at any other point hits that lock by chance.
fn idle_points(context: &Context) -> Vec<CrashPoint> {
    let routine = context.routine.borrow();
    let mut points = Vec::new();
    for role in context.manifest().processes.keys() {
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
    points.retain(|point| {
        context.request.idle_points
            || point.reply == Some(ReplyKind::Data)
                && routine.is_idle_lock(&point.process, &point.call)
    });
    points
}

/// Plans the tests of one kind of fault.
struct Planner<'a> {
    context: &'a Context,
    fault: FaultKind,
    messages: u32,
    /// All crash points, from which each location must be told apart.
    known: &'a [CrashPoint],
}

impl Planner<'_> {
    fn manifest(&self) -> &Manifest {
        self.context.manifest()
    }

    /// Returns the tests. Adds the reasons for the tests that are impossible to `not_tried`.
    fn tests(
        &self,
        traces: &Traces,
        idle: &[CrashPoint],
        not_tried: &mut Vec<String>,
    ) -> Vec<TestCase> {
        let fault = self.fault;
        if self.context.request.every && !fault.can_follow() {
            not_tried.push(format!(
                "`{fault}`: it cannot be combined with `--times every`"
            ));
            return Vec::new();
        }
        let (mut tests, mut reasons) = (Vec::new(), Vec::new());
        for role in self.roles() {
            let trace = if fault.overlaps() {
                &traces.first_message
            } else {
                &traces.all_messages
            };
            match self.obstacle(role) {
                Some(reason) => reasons.push(format!("`{fault}` for `{role}`: {reason}")),
                None => tests.extend(self.at_calls(role, trace, traces.has_files)),
            }
            let idle = idle.iter().filter(|point| {
                point.process == *role
                    && (self.context.request.idle_points || fault == FaultKind::Kill)
                    && (fault.stops_process()
                        || point.phase == Phase::Idle
                            && fault.can_follow()
                            && self.fits(point, true))
            });
            tests.extend(idle.map(|point| self.at_call(&[point])));
        }
        if fault == FaultKind::Restart {
            self.add_restarts(&mut tests, &mut reasons);
        }
        if tests.is_empty() && reasons.is_empty() {
            reasons.push(format!(
                "`{fault}`: it applies to none of the calls that were made"
            ));
        }
        not_tried.extend(reasons);
        tests
    }

    /// Returns the roles into whose calls the fault is injected.
    fn roles(&self) -> Vec<&RoleName> {
        let (manifest, request) = (self.manifest(), &self.context.request);
        let roles = manifest.processes.iter().filter(|(role, process)| {
            let consumes = !process.consumes.is_empty();
            // An API that fails on every attempt accepts no message, so it cannot lose one. It has
            // no lease either.
            let only_accepts = manifest.messages.submit.role() == Some(role) && !consumes;
            let is_pointless = only_accepts
                && (request.every || self.fault.overlaps())
                && request.processes.is_empty()
                && manifest.processes.len() > 1;
            request.selects(role) && process.instances > 0 && !is_pointless
        });
        roles.map(|(role, _)| role).collect()
    }

    /// Returns the reason why the fault cannot be injected into any call of `role`.
    fn obstacle(&self, role: &RoleName) -> Option<&'static str> {
        let process = &self.manifest().processes[role];
        let can_expire = process.consumes.iter().any(|(dependency, queue)| {
            let config = &self.manifest().dependencies[dependency].config;
            config.has_visibility(queue)
        });
        if self.fault.overlaps() && process.fixed_port.is_some() {
            Some("it needs a second instance, but the process listens on a fixed port")
        } else if self.fault.overlaps() && process.consumes.is_empty() && process.instances < 2 {
            Some("it has one instance and consumes no queue; set `consumes` or `instances: 2`")
        } else if self.fault == FaultKind::Redelivered && !can_expire {
            Some("its queue has no lease that the harness can end; `paused` waits for the lease")
        } else {
            None
        }
    }

    /// Returns whether `role` can write temporary files, which the final state does not show.
    fn has_scratch(&self, role: &RoleName) -> bool {
        let command = &self.manifest().processes[role].command;
        let mut templates = command.words.iter().chain(command.environment.values());
        templates.any(|it| it.placeholders().any(|name| name == "scratch"))
    }

    fn at_calls(&self, role: &RoleName, trace: &Trace, has_files: bool) -> Vec<TestCase> {
        if self.fault.stops_process() {
            let merge = match self.fault {
                _ if self.context.request.unmerged => Merge::Never,
                // The process keeps running, and its reaction depends on the call in flight.
                FaultKind::Terminate => Merge::Never,
                _ if has_files || self.has_scratch(role) => Merge::WithinCalls,
                _ if self.manifest().processes[role].listens => Merge::ExceptLast,
                _ => Merge::Fully,
            };
            let groups = trace.groups(role, merge).into_iter();
            let groups = groups.filter(|group| !self.context.request.every || group[0].nth == 1);
            return groups.map(|group| self.at_call(&group)).collect();
        }
        let applies = |step: &&Step| {
            step.point.process == *role
                && self.fits(&step.point, step.is_durable)
                && (self.fault != FaultKind::Redelivered || step.holds_message)
        };
        let steps = trace.steps.iter().filter(applies);
        steps.map(|step| self.at_call(&[&step.point])).collect()
    }

    /// Returns whether a fault that does not stop the process can be injected at `point`.
    fn fits(&self, point: &CrashPoint, is_durable: bool) -> bool {
        let action = match &point.call.signature {
            Signature::Action { action, .. } => Some(action.as_str()),
            _ => None,
        };
        let protocol = self.manifest().protocol_of(&point.call.dependency);
        match self.fault {
            FaultKind::LostReply | FaultKind::Unanswered => point.reply.is_some(),
            FaultKind::Restart => is_durable && point.reply.is_some(),
            FaultKind::Duplicated => {
                point.reply.is_none() && is_durable && protocol.check_duplication(action).is_ok()
            }
            _ => point.reply.is_none(),
        }
    }

    /// Adds the restarts before and after the workload, and removes those that are impossible.
    fn add_restarts(&self, tests: &mut Vec<TestCase>, reasons: &mut Vec<String>) {
        for (name, dependency) in &self.manifest().dependencies {
            if let Err(reason) = RehearsalPlan::default().prepare_restart(self.manifest(), name) {
                tests.retain(|test| test.site.dependency() != name);
                // A service keeps no state for the system, and other faults cover its downtime.
                if !dependency.protocol.is_service() {
                    reasons.push(format!("`restart` of `{name}`: {reason}"));
                }
                continue;
            }
            let before = (Site::BeforeWorkload(name.clone()), "before the workload");
            let after = (Site::AfterWorkload(name.clone()), "after the workload");
            tests.extend([before, after].map(|(site, it)| self.at(site, it.to_owned())));
        }
    }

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
            messages: self.messages,
            every: self.context.request.every,
            then: None,
        }
    }
}
