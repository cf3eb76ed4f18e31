//! Faults that stop a process, which restarts at once.

use rehearsal_core::ids::RoleName;

use super::Fault;
use super::job::Job;
use super::overtaken;
use super::planner::{Group, Planner, Traces, Work};
use super::spot::{Spot, Worth};
use super::words::{Scene, Words};
use crate::model::coverage::Gap;
use crate::model::flow::{CallKind, Flow};
use crate::model::point::{CrashPoint, Site, TestCase};
use crate::model::trace::{Merge, Trace};

pub(super) struct Kill;

impl Fault for Kill {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        let mut tests = planner.at_each_call(work, gaps);
        if !planner.scope.request.every {
            tests.extend(overtaken_kills(planner, work.traces, work.flow));
        }
        tests
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene { process, place, .. } = scene;
        Words {
            trigger: "after a crash".to_owned(),
            event: format!("`{process}` dies {place}"),
            note: "killed".to_owned(),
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

    fn worth(&self, spot: &Spot<'_>) -> Worth {
        // The kills before and after each durable call leave the same states.
        if spot.is_amid_reads() {
            return Worth::NeededForFiles;
        }
        if !spot.earlier.is_empty() || !spot.flow.servers.contains(&spot.point.process) {
            return Worth::Needed;
        }
        // The client repeats a request that has done nothing yet. With files, a kill covers only
        // one call, and the request may have written one before it.
        let is_at_target = |point: &CrashPoint| {
            let calls = spot.flow.up_to(point);
            calls.is_none_or(|calls| calls.len() == 1)
        };
        Worth::needed_if(spot.point.reply.is_some() || spot.test.points().all(is_at_target))
    }

    fn priority(&self, test: &TestCase, flow: &Flow) -> u8 {
        // A process that writes files has a test at each read, but most bugs are next to a write.
        let target = flow.target(test);
        4 + u8::from(target.is_some_and(|call| call.kind == CallKind::Read))
    }
}

pub(super) struct Terminate;

impl Fault for Terminate {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene { process, place, .. } = scene;
        Words {
            trigger: "after SIGTERM".to_owned(),
            event: format!("`{process}` gets SIGTERM {place}"),
            note: "gets SIGTERM".to_owned(),
        }
    }

    fn groups<'t>(
        &self,
        planner: &Planner<'_>,
        role: &RoleName,
        trace: &'t Trace,
        _has_files: bool,
    ) -> Vec<Group<'t>> {
        // The process keeps running, and its reaction depends on the call in flight.
        merged(planner, role, trace, Merge::Never)
    }
}

pub(super) struct KillChild;

impl Fault for KillChild {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene { process, place, .. } = scene;
        Words {
            trigger: "after the crash of a child".to_owned(),
            event: format!("`{process}` loses a child process {place}"),
            note: "a child is killed".to_owned(),
        }
    }

    fn groups<'t>(
        &self,
        planner: &Planner<'_>,
        role: &RoleName,
        trace: &'t Trace,
        _has_files: bool,
    ) -> Vec<Group<'t>> {
        let is_child = |point: &CrashPoint| {
            let mut steps = trace.steps.iter();
            steps.any(|step| step.point == *point && step.is_from_child)
        };
        // The calls on both sides of a point can come from different processes.
        let mut groups = merged(planner, role, trace, Merge::WithinCalls);
        groups.retain(|group| is_child(group[0]));
        groups
    }
}

pub(super) struct Shutdown;

impl Fault for Shutdown {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, _gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        // A stub answers at once, so the slowest call is the one that is slow in production.
        let choose = |job: &Job<'_>| {
            let (call, point) = job.work(planner)?;
            let reply = Some(call.reply);
            Some(CrashPoint { reply, ..point })
        };
        let worker = |job: &Job<'_>| job.delivery.process.clone();
        let points = Job::once_for_each(planner, work, worker, choose);
        points
            .iter()
            .map(|point| planner.with_backlog(point))
            .collect()
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        Terminate.words(scene)
    }
}

/// Returns the groups of points between which `role` has no effect that outlives SIGKILL.
pub(super) fn kill_points<'t>(
    planner: &Planner<'_>,
    role: &RoleName,
    trace: &'t Trace,
    has_files: bool,
) -> Vec<Group<'t>> {
    // A whole application has that directory for the sake of a few jobs, and the others
    // would get twice the tests.
    let merge = if has_files || has_scratch(planner, role) && !planner.load.is_sample() {
        Merge::WithinCalls
    } else if planner.manifest().processes[role].listens {
        Merge::ExceptLast
    } else {
        Merge::Fully
    };
    merged(planner, role, trace, merge)
}

fn merged<'t>(
    planner: &Planner<'_>,
    role: &RoleName,
    trace: &'t Trace,
    merge: Merge,
) -> Vec<Group<'t>> {
    let request = planner.scope.request;
    let mut groups = trace.groups(
        role,
        if request.thorough {
            Merge::Never
        } else {
            merge
        },
    );
    // A fault that fires every time cannot single out a later occurrence.
    groups.retain(|group| !request.every || group[0].nth == 1);
    groups
}

/// Returns whether `role` can write temporary files, which the final state does not show.
fn has_scratch(planner: &Planner<'_>, role: &RoleName) -> bool {
    let command = &planner.manifest().processes[role].command;
    let mut templates = command.words.iter().chain(command.environment.values());
    templates.any(|template| template.placeholders().any(|name| name == "scratch"))
}

/// See [`overtaken`].
fn overtaken_kills(planner: &Planner<'_>, traces: &Traces, flow: &Flow) -> Vec<TestCase> {
    let roles = planner.roles();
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
                point.location(planner.known),
                awaited.describe()
            );
            tests.push(TestCase {
                awaits_acknowledgment: true,
                messages: awaited.messages(),
                ..planner.at(Site::Call(point.clone()), location)
            });
        }
    }
    // With `--messages`, there are no controls for a single message. Those for two run on demand.
    tests.retain(|test| test.messages > 1 || planner.load.messages == 1);
    tests
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{flow, test};
    use crate::model::fault_kind::FaultKind;

    #[test]
    fn a_kill_at_a_write_runs_before_one_at_a_read() {
        let flow = flow("select, INSERT");
        let priority = |call| Kill.priority(&test(FaultKind::Kill, call), &flow);
        assert!(priority("INSERT") < priority("select"));
    }
}
