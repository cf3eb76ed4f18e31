//! What each fault means to the plan and to a report.
//!
//! The [table](crate::faults) names the family of each fault. That module defines a unit struct for the
//! fault, which implements [`Fault`].

mod crash;
mod doom;
mod downtime;
mod error;
mod job;
mod overtaken;
pub(crate) mod planner;
mod race;
mod repeat;
mod server;
pub(crate) mod spot;
pub(crate) mod words;

use rehearsal_core::ids::RoleName;
use rehearsal_manifest::Manifest;

use self::planner::{Candidate, Group, Planner, Work};
use self::spot::{Spot, Worth};
use self::words::{Scene, Words};
use crate::faults;
use crate::model::coverage::{Gap, Obstacle};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::Flow;
use crate::model::point::TestCase;
use crate::model::trace::Trace;

pub(crate) use self::race::at_startup as races_at_startup;

/// The priority of a fault that is rarely the first to show a bug.
const LOW_PRIORITY: u8 = 6;

/// The parts of a fault that need no deployment.
pub(crate) trait Fault {
    /// Returns the tests for one kind of message. Adds the reasons for impossible ones to `gaps`.
    fn plan(&self, planner: &Planner<'_>, work: &Work<'_>, gaps: &mut Vec<Gap>) -> Vec<TestCase>;

    fn words(&self, scene: &Scene<'_>) -> Words;

    /// Returns whether the fault can be injected at a crash point.
    fn fits(&self, _planner: &Planner<'_>, candidate: Candidate<'_>) -> bool {
        candidate.point.reply.is_none()
    }

    /// Returns the crash points of `role` that get a test, each with those that are equivalent to it.
    fn groups<'t>(
        &self,
        planner: &Planner<'_>,
        role: &RoleName,
        trace: &'t Trace,
        _has_files: bool,
    ) -> Vec<Group<'t>> {
        planner.fitting_points(role, trace)
    }

    /// Returns whether the fault has a meaning for `role`.
    fn concerns(&self, _manifest: &Manifest, _role: &RoleName) -> bool {
        true
    }

    /// Returns the reason why the fault cannot be injected into any call of `role`.
    fn obstacle(&self, _manifest: &Manifest, _role: &RoleName) -> Option<Obstacle> {
        None
    }

    /// Says whether a run that takes shortcuts needs the test at `spot`.
    fn worth(&self, _spot: &Spot<'_>) -> Worth {
        Worth::Needed
    }

    /// Returns the order in which to run tests, so that the likeliest findings come first. It follows
    /// how often each cause occurs in public bug reports.
    fn priority(&self, _test: &TestCase, _flow: &Flow) -> u8 {
        LOW_PRIORITY
    }
}

pub(crate) fn of(kind: FaultKind) -> &'static dyn Fault {
    faults!(select kind)
}
