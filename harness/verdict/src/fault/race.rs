//! Faults that change the order of two actors.

use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::{Manifest, OPERATOR, Submit};

use super::Fault;
use super::planner::{Planner, Work};
use super::spot::{Spot, Worth, has_effect, is_library};
use super::words::{Scene, Words};
use crate::model::conflict::{
    actor, checked_writes, conflict, follows_enqueue, is_hold, is_queued_hold, is_work, is_write,
    may_share_memory,
};
use crate::model::coverage::{Gap, Obstacle};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Flow, FlowCall};
use crate::model::kinds::can_share_rehearsal;
use crate::model::point::{CrashPoint, Phase, Site, TestCase};
use crate::model::trace::Trace;

/// A job sets a shared variable from its arguments or from its first read, so holds at its first two calls
/// let another job overwrite it.
const MAX_MEMORY_RACES: usize = 2;

pub(super) struct Race;

impl Fault for Race {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        races(planner, work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            flow,
            test,
            process,
            call,
            plain_call,
            ..
        } = scene;
        let note = format!("held before {plain_call}");
        if test.races_at_startup() {
            return Words {
                trigger: "in a race at startup".to_owned(),
                event: format!("two instances of `{process}` start together and both reach {call}"),
                note,
            };
        }
        let named = match &test.against {
            Some(kind) => Some(format!("`{kind}`")),
            None => test.races_its_job.then(|| "its job".to_owned()),
        };
        let unnamed = if test.races_its_repeat() {
            "a repeat of the request"
        } else if test.races_its_twin {
            "a second instance"
        } else if flow.calls_of(process).any(|call| call.kind.is_delivery()) {
            "another job"
        } else {
            "a job or request"
        };
        let other = named.as_deref().unwrap_or(unnamed);
        let held = match *process {
            OPERATOR => "the submit command".to_owned(),
            process => format!("`{process}`"),
        };
        Words {
            event: format!("{other} runs while {held} is about to send {call}"),
            trigger: format!(
                "in a race{}",
                named.map_or_default(|other| format!(" with {other}"))
            ),
            note,
        }
    }

    fn worth(&self, spot: &Spot<'_>) -> Worth {
        let Spot {
            test, flow, target, ..
        } = spot;
        // No proxy sees the state that these jobs share.
        if test.in_one_process {
            return Worth::Needed;
        }
        // An equal actor sees the same at the commit.
        let is_like_commit = spot.is_between_writes() && test.against.is_none();
        let has_written = spot.earlier.iter().any(|call| {
            // The order of such requests is not compared, and no other read sees them.
            let is_unseen =
                call.kind == CallKind::Request && call.call.dependency != target.call.dependency;
            has_effect(call) && !is_library(flow, call) && !is_unseen
        });
        // Two equal actors that have only read so far have not got in each other's way yet.
        let may_conflict = !spot.only_reads() || has_written || test.against.is_some();
        if test.races_its_job || may_conflict && !is_like_commit && !spot.only_fills_cache() {
            Worth::NeededForEachKind
        } else if is_like_commit && spot.is_between_locks() {
            Worth::NeededForLocks
        } else {
            Worth::Needless
        }
    }

    fn priority(&self, test: &TestCase, flow: &Flow) -> u8 {
        let earlier = test.site.crash_point().and_then(|point| flow.up_to(point));
        let mut earlier = earlier.iter().flatten();
        // A write that follows the enqueue of its own job is nearly always a finding.
        u8::from(!earlier.any(|call| call.kind == CallKind::Enqueue))
    }
}

pub(super) struct Reordered;

impl Fault for Reordered {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, _gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        let [_, newer] = work.other_flows();
        let trace = &work.traces.first_message;
        let tests = newer.iter();
        tests
            .filter_map(|newer| reordering(planner, trace, work.flow, newer))
            .collect()
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene { test, call, .. } = scene;
        let newer = test.against.as_deref().unwrap_or("message");
        Words {
            trigger: format!("if it is delivered after the newer `{newer}`"),
            event: format!("the newer `{newer}` is delivered first, and then {call} overwrites it"),
            note: "gets the newer message first".to_owned(),
        }
    }
}

/// Returns the tests in which an actor of `flow` is held while each kind of message runs. If no
/// calls conflict, there is nothing to test.
fn races(planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
    let Work {
        traces,
        flow,
        flows,
        ..
    } = *work;
    let request = planner.scope.request;
    let roles = planner.roles();
    let points = traces.first_message.steps.iter().map(|step| &step.point);
    // A submit command is the system's own code, such as a sweeper or a call of its library.
    let points = points.filter(|point| {
        roles.contains(&&point.process)
            || point.process.as_str() == OPERATOR && request.processes.is_empty()
    });
    let at = |point: &CrashPoint, other: &Flow| {
        let against = other.kind.clone().filter(|_| other.kind != flow.kind);
        let suffix = against.as_ref().map(|kind| format!(", against {kind}"));
        let location = point.location(planner.known) + &suffix.unwrap_or_default();
        TestCase {
            messages: 2,
            races_its_twin: against.is_none() && is_relaying(planner, flow, point),
            against,
            ..planner.at(Site::Call(point.clone()), location)
        }
    };
    // No proxy sees which files a job uses, so any of its calls may separate two that conflict.
    let is_in_doubt = |point: &CrashPoint| {
        let held = flow.up_to(point).and_then(|mut calls| calls.pop());
        let is_own = held.is_some_and(|call| !flow.is_library_call(call));
        (traces.has_files && is_own || request.thorough) && is_work(flow, point)
    };
    let mut tests = Vec::new();
    for other in flows.iter().filter(|other| {
        can_share_rehearsal(planner.manifest(), flow.kind.as_ref(), other.kind.as_ref())
    }) {
        let holds = points.clone().filter(|point| {
            is_in_doubt(point) || is_hold(flow, point, other) || is_queued_hold(flow, point, other)
        });
        tests.extend(holds.map(|point| at(point, other)));
    }
    // Two jobs in one process can also race on its memory, which no call shows.
    let shared = points.clone().filter(|point| {
        planner.manifest().is_concurrent(&point.process) && may_share_memory(flow, point)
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
    let submit = planner.manifest().messages.submit_of(flow.kind.as_deref());
    if let Some(api) = submit.role()
        && submit.is_idempotent()
        && planner.load.messages == 1
    {
        let holds = points
            .clone()
            .filter(|point| point.process == *api && is_hold(flow, point, flow));
        tests.extend(holds.map(|point| {
            let location = point.location(planner.known) + ", against its repeat";
            planner.at(Site::Call(point.clone()), location)
        }));
    }
    // The second copy of a sample works on the same rows, and so does what an early job has missed.
    if planner.load.is_sample() && planner.load.messages == 1 {
        let hold = points.clone().find(|point| follows_enqueue(flow, point));
        tests.extend(hold.map(|point| TestCase {
            races_its_job: true,
            ..planner.at(
                Site::Call(point.clone()),
                point.location(planner.known) + ", against its job",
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
    for (role, process) in &planner.manifest().processes {
        let is_held = tests.iter().any(|test| test.site.owner() == role.as_str());
        if is_held && process.is_singleton && !process.consumes.is_empty() {
            gaps.push(Gap::Impossible {
                fault: planner.fault,
                process: role.clone(),
                obstacle: Obstacle::Singleton,
            });
        }
    }
    tests
}

/// Returns whether a server has reached `point` with work that it has polled for, as the relay of an outbox does.
fn is_relaying(planner: &Planner<'_>, flow: &Flow, point: &CrashPoint) -> bool {
    let process = planner.manifest().processes.get(&point.process);
    let may_have_twin = process.is_some_and(|process| {
        process.listens && process.consumes.is_empty() && !process.is_singleton
    });
    let earlier = actor(flow, point).map_or_default(|(_, earlier)| earlier);
    let has_found_work = |(index, poll): (usize, &&FlowCall)| {
        planner.scope.routine.polls_with(&point.process, &poll.call)
            && earlier[..index]
                .iter()
                .any(|call| is_write(call) && conflict(call, poll))
    };
    may_have_twin && earlier.iter().enumerate().any(has_found_work)
}

/// Returns the races of two instances that start together. `startup` has the calls of one start.
pub(crate) fn at_startup(
    planner: &Planner<'_>,
    flow: &Flow,
    startup: &[FlowCall],
) -> Vec<TestCase> {
    let mut tests = Vec::new();
    for role in planner.roles() {
        if planner.manifest().processes[role].is_singleton {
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
            tests.push(planner.at_call(&[&point]));
        }
    }
    tests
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
