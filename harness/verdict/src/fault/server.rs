//! Faults of a dependency's server that are over at once.

use rehearsal_manifest::protocol::ReceiveMode;

use super::Fault;
use super::planner::{Candidate, Planner, Work};
use super::words::{Scene, Words};
use crate::model::coverage::Gap;
use crate::model::point::{Site, TestCase};

pub(super) struct Restart;

impl Fault for Restart {
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        let mut tests = planner.at_each_call(work, gaps);
        add_restarts(planner, &mut tests, gaps);
        tests
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene {
            process,
            dependency,
            place,
            call,
            ..
        } = scene;
        Words {
            trigger: format!("after a restart of `{dependency}`"),
            event: if scene.is_at_call() {
                format!("`{dependency}` restarts after {call} of `{process}`")
            } else {
                format!("`{dependency}` restarts {place}")
            },
            note: format!("{dependency} restarts"),
        }
    }

    fn fits(&self, _planner: &Planner<'_>, candidate: Candidate<'_>) -> bool {
        // A crash of the server can lose or keep a write, but does nothing to a read.
        candidate.is_durable && candidate.point.reply.is_some()
    }
}

pub(super) struct CancelConsumer;

impl Fault for CancelConsumer {
    fn plan(&self, planner: &Planner<'_>, _work: &Work<'_>, _gaps: &mut Vec<Gap>) -> Vec<TestCase> {
        let dependencies = planner.manifest().dependencies.iter();
        let brokers = dependencies.filter(|(_, dependency)| {
            dependency.protocol.receive_mode() == Some(ReceiveMode::Pushed)
        });
        let sites = brokers.map(|(name, _)| Site::BeforeWorkload(name.clone()));
        sites
            .map(|site| planner.at(site, "before the workload".to_owned()))
            .collect()
    }

    fn words(&self, scene: &Scene<'_>) -> Words {
        let Scene { dependency, .. } = scene;
        Words {
            trigger: "after its subscription is canceled".to_owned(),
            event: format!("`{dependency}` cancels its consumers"),
            note: "the consumer is canceled".to_owned(),
        }
    }
}

/// Adds the restarts before and after the workload, and removes those that are impossible.
fn add_restarts(planner: &Planner<'_>, tests: &mut Vec<TestCase>, reasons: &mut Vec<Gap>) {
    for (name, dependency) in &planner.manifest().dependencies {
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
        tests.extend([before, after].map(|(site, location)| planner.at(site, location.to_owned())));
    }
}
