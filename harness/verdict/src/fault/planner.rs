//! Builds the tests of one fault from the crash points of a workload.

use rehearsal_core::ids::RoleName;
use rehearsal_core::normalized::Verb;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::Protocol;

use crate::model::coverage::Gap;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::Flow;
use crate::model::point::{CrashPoint, Load, Phase, Site, TestCase};
use crate::model::request::Request;
use crate::model::routine::Routine;
use crate::model::trace::{Step, Trace};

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

/// What the system does for one kind of message.
pub(crate) struct Work<'a> {
    pub(crate) traces: &'a Traces,
    pub(crate) flow: &'a Flow,
    /// The flows of all kinds that are tested.
    pub(crate) flows: &'a [Flow],
    /// The points at startup and while idle. Only the first kind has them.
    pub(crate) idle: &'a [CrashPoint],
}

impl<'a> Work<'a> {
    /// Returns the flows before this one, and those after it.
    pub(super) fn other_flows(&self) -> [&'a [Flow]; 2] {
        let earlier = self.flows.iter();
        let position = earlier.take_while(|other| other.kind != self.flow.kind);
        let (earlier, rest) = self.flows.split_at(position.count());
        [earlier, rest.get(1..).unwrap_or_default()]
    }
}

/// A crash point that may get a test.
#[derive(Clone, Copy)]
pub(crate) struct Candidate<'a> {
    pub(super) point: &'a CrashPoint,
    pub(super) is_durable: bool,
    pub(super) holds_message: bool,
}

/// Crash points at which a fault has the same result. The first one is tested.
pub(crate) type Group<'t> = Vec<&'t CrashPoint>;

/// Plans the tests of one kind of fault.
pub(crate) struct Planner<'a> {
    pub(crate) scope: Scope<'a>,
    pub(crate) fault: FaultKind,
    pub(crate) load: &'a Load,
    /// All crash points, from which each location must be told apart.
    pub(crate) known: &'a [CrashPoint],
}

impl Planner<'_> {
    pub(super) fn manifest(&self) -> &Manifest {
        self.scope.manifest
    }

    pub(super) fn protocol_at(&self, point: &CrashPoint) -> &dyn Protocol {
        self.manifest().protocol_of(&point.call.dependency)
    }

    /// Returns whether the run has the default faults, which are injected only where they are common.
    pub(super) fn has_default_faults(&self) -> bool {
        FaultKind::extend_default(&self.scope.request.fault_kinds)
    }

    /// Returns the tests at all calls that the fault fits.
    pub(super) fn at_each_call(&self, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        let fault = self.fault;
        let traces = work.traces;
        // Such a test holds the first message before it submits the others.
        let trace = if fault.overlaps() {
            &traces.first_message
        } else {
            &traces.all_messages
        };
        let mut tests = Vec::new();
        for role in self.roles() {
            match super::of(fault).obstacle(self.manifest(), role) {
                Some(obstacle) => gaps.push(Gap::Impossible {
                    fault,
                    process: role.clone(),
                    obstacle,
                }),
                None => tests.extend(self.at_calls(role, trace, traces.has_files)),
            }
            let idle = work.idle.iter();
            let idle =
                idle.filter(|point| point.process == *role && self.tests_without_work(point));
            tests.extend(idle.map(|point| self.at_call(&[point])));
        }
        tests
    }

    /// Returns whether the fault is tested at one of the [`Work::idle`] points.
    fn tests_without_work(&self, point: &CrashPoint) -> bool {
        if !self.scope.request.thorough {
            return self.fault == FaultKind::Kill;
        }
        let candidate = Candidate {
            point,
            is_durable: true,
            holds_message: false,
        };
        self.fault.stops_process()
            || point.phase == Phase::Idle
                && self.fault.can_follow()
                && super::of(self.fault).fits(self, candidate)
    }

    /// Returns the roles into whose calls the fault is injected.
    pub(crate) fn roles(&self) -> Vec<&RoleName> {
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
            request.selects(role)
                && process.instances > 0
                && !is_pointless
                && super::of(self.fault).concerns(manifest, role)
        });
        roles.map(|(role, _)| role).collect()
    }

    /// Returns one test for each group of equivalent crash points of `role` in `trace`.
    pub(crate) fn at_calls(
        &self,
        role: &RoleName,
        trace: &Trace,
        has_files: bool,
    ) -> Vec<TestCase> {
        let groups = super::of(self.fault).groups(self, role, trace, has_files);
        groups.iter().map(|group| self.at_call(group)).collect()
    }

    /// Returns the points of `role` that the fault fits. Each is a group of its own, except that the
    /// statements of one transaction can share one.
    pub(super) fn fitting_points<'t>(&self, role: &RoleName, trace: &'t Trace) -> Vec<Group<'t>> {
        let applies = |step: &&Step| {
            let candidate = Candidate {
                point: &step.point,
                is_durable: step.is_durable,
                holds_message: step.holds_message,
            };
            step.point.process == *role
                && (step.point.nth == 1 || !self.fault.is_once_per_call())
                && super::of(self.fault).fits(self, candidate)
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
        groups
    }

    /// Returns a test at `point` in which several jobs wait. The copies of a sample are not separate jobs.
    pub(super) fn with_backlog(&self, point: &CrashPoint) -> TestCase {
        let request = self.scope.request;
        let messages = match request.messages {
            _ if self.load.is_sample() => self.load.messages,
            _ if self.fault.has_victim() => Load::WITH_VICTIM,
            Some(messages) => messages,
            None => request.backlog,
        };
        TestCase {
            messages,
            ..self.at_call(&[point])
        }
    }

    /// Returns a test at the first point of `group`, which stands for the other points too.
    pub(crate) fn at_call(&self, group: &[&CrashPoint]) -> TestCase {
        let location = |point: &&CrashPoint| point.location(self.known);
        TestCase {
            merged: group[1..].iter().map(location).collect(),
            equivalents: group[1..].iter().copied().cloned().collect(),
            ..self.at(Site::Call(group[0].clone()), location(&group[0]))
        }
    }

    pub(super) fn at(&self, site: Site, location: String) -> TestCase {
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
            races_its_twin: false,
            awaits_acknowledgment: false,
            messages: self.load.messages,
            every: self.scope.request.every,
            then: None,
        }
    }
}
