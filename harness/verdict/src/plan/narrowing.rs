//! Remembers which tests the options of a run leave out, so that no report calls a job safe without them.

use std::collections::BTreeSet;

use rehearsal_core::ids::RoleName;
use serde::{Deserialize, Serialize};

use crate::model::fault_kind::{FaultClass, FaultKind};
use crate::model::request::Request;
use crate::plan::TestPlan;

/// How a plan differs from that of a run with the default options. The default value leaves out nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Narrowing {
    /// The default faults without their usual tests.
    faults: BTreeSet<FaultKind>,
    /// The selected processes. Empty means all.
    processes: Vec<RoleName>,
    /// The selected job types and kinds of message. Empty means all.
    job_names: Vec<String>,
}

impl Narrowing {
    pub(crate) fn of(request: &Request) -> Self {
        let has_usual_tests = |fault: &FaultKind| {
            request.fault_kinds.contains(fault) && !request.every && request.point.is_none()
        };
        // Even a default run has a system-wide fault for only a few jobs.
        let of_each_job = FaultKind::DEFAULT
            .into_iter()
            .filter(|fault| !fault.is_system_wide());
        Self {
            faults: of_each_job
                .filter(|fault| !has_usual_tests(fault))
                .collect(),
            processes: request.processes.clone(),
            job_names: request.job_names.clone(),
        }
    }

    /// Returns whether the usual tests of a default `fault` are left out.
    pub(crate) fn lacks(&self, fault: FaultKind) -> bool {
        self.faults.contains(&fault)
    }

    /// Returns whether only some processes or jobs are tested.
    pub(crate) fn is_selection(&self) -> bool {
        !self.processes.is_empty() || !self.job_names.is_empty()
    }

    /// Returns whether a default run may have tests of `class` for `job` that `plan` lacks.
    pub(crate) fn affects(&self, plan: &TestPlan, job: &str, class: FaultClass) -> bool {
        self.faults.iter().any(|fault| fault.class() == class)
            || self.omits_process(plan, job)
            || self.omits_kind(plan, job, class)
    }

    fn omits_process(&self, plan: &TestPlan, job: &str) -> bool {
        if self.processes.is_empty() {
            return false;
        }
        let mut calls = plan.flows.iter().flat_map(|flow| &flow.calls);
        let runs_elsewhere = calls.any(|call| {
            call.kind.is_delivery()
                && call.job.as_deref() == Some(job)
                && !self.processes.contains(&call.process)
        });
        // The outage of an idle system counts for its first job, whichever process runs that.
        let mut at_calls = plan
            .tests
            .iter()
            .filter(|test| test.site.crash_point().is_some());
        runs_elsewhere || !at_calls.any(|test| plan.flow_of(test).job_at(test) == job)
    }

    /// Returns whether a kind of message that is not selected may lead to `job`, or race with it.
    fn omits_kind(&self, plan: &TestPlan, job: &str, class: FaultClass) -> bool {
        if self.job_names.is_empty() {
            return false;
        }
        // A job without a name of its own is named after its process and its kind of message.
        let is_named_after = |name: &String| {
            let mut calls = plan.flows.iter().flat_map(|flow| &flow.calls);
            calls.any(|call| job == format!("{} ({name})", call.process))
        };
        let mut names = self.job_names.iter();
        class == FaultClass::Race || !names.any(|name| name == job || is_named_after(name))
    }
}
