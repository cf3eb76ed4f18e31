//! Faults that repeat a call or a delivery.

use rehearsal_core::ids::RoleName;
use rehearsal_core::normalized::Signature;
use rehearsal_manifest::Manifest;

use super::Fault;
use super::planner::{Candidate, Planner, Work};
use super::spot::{Spot, Worth};
use super::words::{Scene, Words};
use crate::model::coverage::{Gap, Obstacle};
use crate::model::point::TestCase;

pub(super) struct Duplicated;

impl Fault for Duplicated {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            call,
            plain_call,
            ..
        } = scene;
        Words {
            trigger: "after a repeated call".to_owned(),
            event: format!("the network repeats {call} of `{process}`"),
            note: format!("{plain_call} arrives twice"),
        }
    }

    fn fits(&self, planner: &Planner<'_>, candidate: Candidate<'_>) -> bool {
        let point = candidate.point;
        let action = match &point.call.signature {
            Signature::Action { action, .. } => Some(action.as_str()),
            _ => None,
        };
        // Repeating a read changes nothing.
        point.reply.is_none()
            && candidate.is_durable
            && planner.protocol_at(point).check_duplication(action).is_ok()
    }
}

pub(super) struct Redelivered;

impl Fault for Redelivered {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            call,
            plain_call,
            ..
        } = scene;
        Words {
            trigger: "on a second delivery".to_owned(),
            event: format!("the message is delivered again while `{process}` is at {call}"),
            note: format!("held before {plain_call}"),
        }
    }

    fn fits(&self, _planner: &Planner<'_>, candidate: Candidate<'_>) -> bool {
        candidate.point.reply.is_none() && candidate.holds_message
    }

    fn concerns(&self, manifest: &Manifest, role: &RoleName) -> bool {
        !manifest.processes[role].consumes.is_empty()
    }

    fn obstacle(&self, manifest: &Manifest, role: &RoleName) -> Option<Obstacle> {
        let mut queues = manifest.processes[role].consumes.iter();
        let can_expire = queues.any(|(dependency, queue)| {
            manifest.dependencies[dependency]
                .config
                .has_visibility(queue)
        });
        obstacle_to_overlap(manifest, role).or((!can_expire).then_some(Obstacle::NoLease))
    }

    fn worth(&self, spot: &Spot<'_>) -> Worth {
        // An equal actor sees the same at the commit, and takes its locks in the same order.
        let is_like_commit = spot.is_between_writes();
        // At a library's call, the job has not begun or is over, and a kill repeats as much of it.
        let is_in_job = !spot.only_reads() && !spot.is_library();
        Worth::needed_if(is_in_job && !is_like_commit && !spot.only_fills_cache())
    }
}

pub(super) struct Paused;

impl Fault for Paused {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            call,
            plain_call,
            ..
        } = scene;
        Words {
            trigger: "on a second delivery".to_owned(),
            event: format!("another instance runs while `{process}` is paused at {call}"),
            note: format!("held before {plain_call}"),
        }
    }

    fn obstacle(&self, manifest: &Manifest, role: &RoleName) -> Option<Obstacle> {
        obstacle_to_overlap(manifest, role)
    }
}

pub(super) struct Rebalance;

impl Fault for Rebalance {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        planner.at_each_call(work, gaps)
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene { process, call, .. } = scene;
        Words {
            trigger: "after a rebalance".to_owned(),
            event: format!("the group rebalances while `{process}` is at {call}"),
            note: "the group rebalances".to_owned(),
        }
    }

    fn fits(&self, _planner: &Planner<'_>, candidate: Candidate<'_>) -> bool {
        candidate.point.reply.is_none() && candidate.holds_message
    }

    fn concerns(&self, manifest: &Manifest, role: &RoleName) -> bool {
        manifest.has_partitions(role)
    }

    fn obstacle(&self, manifest: &Manifest, role: &RoleName) -> Option<Obstacle> {
        obstacle_to_overlap(manifest, role)
    }
}

/// Returns the reason why no second instance of `role` can get the work of the first.
fn obstacle_to_overlap(manifest: &Manifest, role: &RoleName) -> Option<Obstacle> {
    let process = &manifest.processes[role];
    if process.consumes.is_empty() {
        (process.instances < 2).then_some(Obstacle::SingleInstance)
    } else {
        process.is_singleton.then_some(Obstacle::Singleton)
    }
}
