//! What a system does without faults: its calls, and the states in which it must end.

pub mod baseline;
mod error_path;
pub mod recheck;
pub mod servers;
pub mod sweepers;
pub mod workload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::evidence::FileAccess;
use rehearsal_manifest::{Manifest, Submit, nearest};

use self::baseline::Baseline;
use self::workload::Workload;
use crate::fault::planner::{Scope, Traces};
use crate::model::coverage::Gap;
use crate::model::error::JudgeError;
use crate::model::flow::Flow;
use crate::model::health::are_workers_idle;
use crate::model::jobs::JobCoverage;
use crate::model::kinds::{job_of, kinds, merge_kinds};
use crate::model::outcome::Outcome;
use crate::model::point::{Load, TestCase, select};
use crate::model::request::Request;
use crate::model::reuse::Reuse;
use crate::model::routine::Routine;
use crate::model::trace::{Span, Trace};
use crate::plan::observed::{combine, trace_coverage};
use crate::plan::pairs::order_pairs;
use crate::plan::{TestPlan, selection, uncompared};
use crate::recording::Recording;

/// What a system does without faults.
pub struct Behavior {
    pub(crate) manifest: Arc<Manifest>,
    pub(crate) request: Request,
    routine: Arc<Routine>,
    /// See the same field of [`FirstControls`](crate::recording::control::FirstControls).
    periods: BTreeMap<String, Duration>,
    pub reuse: Reuse,
    pub baseline: Baseline,
    /// The calls of each kind of message that is tested.
    pub flows: Vec<Flow>,
    /// The kinds that are not tested, because they cause the same calls as another.
    equivalent_kinds: Vec<String>,
    /// The crash points of each workload that is tested.
    traces: BTreeMap<Load, Traces>,
}

impl Behavior {
    /// Derives the flows and the crash points from the `baseline` of `recording`. Add the points of
    /// the [concurrent loads](Self::concurrent_loads) before you plan.
    pub fn new(
        manifest: &Arc<Manifest>,
        recording: &Recording,
        baseline: Baseline,
    ) -> Result<Self, JudgeError> {
        let request = &recording.request;
        let mut behavior = Self {
            manifest: Arc::clone(manifest),
            request: request.clone(),
            routine: Arc::clone(&recording.first.routine),
            reuse: recording.reuse.clone(),
            periods: recording.first.periods.clone(),
            baseline,
            flows: Vec::new(),
            equivalent_kinds: Vec::new(),
            traces: BTreeMap::new(),
        };
        let mut flows = behavior.find_flows();
        flows
            .retain(|flow| request.selects_kind(flow.kind.as_ref(), Some(&behavior.jobs_of(flow))));
        let is_found = |name: &&String| {
            flows.iter().any(|flow| {
                flow.kind.as_ref() == Some(name) || behavior.jobs_of(flow).contains(name)
            })
        };
        if let Some(name) = request.job_names.iter().find(|name| !is_found(name)) {
            let kinds = manifest.messages.kinds.keys();
            return Err(JudgeError::unknown_job(name.clone(), kinds));
        }
        for flow in &mut flows {
            flow.is_periodic = behavior.period_of(flow.kind.as_ref()).is_some();
            let mut workloads = behavior.baseline.workloads.iter();
            flow.has_files =
                workloads.any(|(load, own)| load.kind == flow.kind && own.writes_files());
        }
        behavior.flows = flows;
        behavior.check_periodic(&recording.first.registered_jobs)?;
        behavior.equivalent_kinds = merge_kinds(manifest, &mut behavior.flows);
        for (load, workload) in &behavior.baseline.workloads {
            if behavior.flows.iter().any(|flow| flow.kind == load.kind) {
                let first_message = behavior.trace_first_message(workload);
                let traces = Traces {
                    all_messages: first_message.clone(),
                    first_message,
                    has_files: workload.writes_files(),
                };
                behavior.traces.insert(load.clone(), traces);
            }
        }
        Ok(behavior)
    }

    /// Fails if `explore.periodic` names neither a kind of message nor a job.
    fn check_periodic(&self, registered: &BTreeSet<String>) -> Result<(), JudgeError> {
        let manifest = &*self.manifest;
        let kinds = manifest.messages.kinds.keys();
        let jobs = kinds
            .clone()
            .filter_map(|kind| job_of(manifest, Some(kind)));
        let known: BTreeSet<&str> = kinds
            .chain(jobs)
            .chain(registered)
            .map(String::as_str)
            .collect();
        match manifest
            .explore
            .periodic
            .keys()
            .find(|name| !known.contains(name.as_str()))
        {
            Some(name) => Err(JudgeError::UnknownPeriodic {
                name: name.clone(),
                nearest: nearest(name, known),
            }),
            None => Ok(()),
        }
    }

    /// Returns the loads with several messages. These make other calls if they arrive at once, so each
    /// takes two more fault-free runs.
    pub fn concurrent_loads(&self) -> Vec<Load> {
        self.traces
            .keys()
            .filter(|load| load.messages > 1)
            .cloned()
            .collect()
    }

    /// Adds the crash points of the two runs of a concurrent `load`.
    pub fn add_concurrent_runs(&mut self, load: &Load, traces: Vec<Trace>) {
        // A point that only one run has depends on timing, so a test could not rely on reaching it.
        let common = traces
            .into_iter()
            .reduce(|one, other| one.intersect(&other));
        if let Some((traces, common)) = self.traces.get_mut(load).zip(common) {
            traces.all_messages = common;
        }
    }

    /// Returns the crash points that `load` is planned from. A race has those of its first message.
    pub(crate) fn traces_of(&self, load: &Load) -> &Traces {
        let own = self.traces.get(load);
        own.unwrap_or_else(|| self.first_traces(load.kind.as_ref()))
    }

    /// Returns the crash points of the smallest workload of `kind`.
    fn first_traces(&self, kind: Option<&String>) -> &Traces {
        let first = self
            .traces
            .iter()
            .find(|(load, _)| load.kind.as_ref() == kind);
        first.expect("each kind has a workload").1
    }

    pub(crate) fn scope(&self) -> Scope<'_> {
        Scope {
            manifest: &self.manifest,
            request: &self.request,
            routine: &self.routine,
        }
    }

    /// Chooses the tests, and records what they leave uncovered.
    pub fn plan(&self, file_access: &FileAccess) -> Result<TestPlan, JudgeError> {
        let Self {
            baseline,
            flows,
            request,
            ..
        } = self;
        let manifest = &*self.manifest;
        let scope = self.scope();
        let coverages = flows.iter().map(|flow| {
            trace_coverage(scope, self.first_traces(flow.kind.as_ref()), |dependency| {
                baseline.has_keys_in(dependency)
            })
        });
        let mut coverage = coverages
            .reduce(combine)
            .expect("there is a kind of message");
        coverage.jobs = self.job_coverage();
        coverage.reuse.clone_from(&self.reuse);
        if coverage.jobs.is_selection {
            let is_tested = |kind: &_| flows.iter().any(|flow| flow.kind == *kind);
            coverage.reuse.retain(is_tested);
        }
        coverage.equivalent_kinds.clone_from(&self.equivalent_kinds);
        baseline.record_comparison(manifest, &mut coverage);
        let workloads = flows.iter().filter_map(|flow| {
            let mut all = baseline.workloads.values();
            all.find(|workload| workload.load.kind == flow.kind)
        });
        let error_paths = workloads.filter_map(|workload| error_path::find(manifest, workload));
        coverage.gaps.extend(error_paths);
        let uncompared = uncompared::find(manifest, flows, &coverage);
        coverage.gaps.extend(uncompared);
        let runs = baseline.workloads.values().flat_map(|one| &one.runs);
        coverage
            .gaps
            .extend(uncompared::find_files(runs, &baseline.filter));
        coverage.add_file_access(file_access);
        if baseline.has_unawaited_job {
            coverage.gaps.push(Gap::NotAwaited);
        }
        if are_workers_idle(manifest, flows) {
            coverage.gaps.push(Gap::NoWork);
        }
        let mut plan = TestPlan::new(scope, &self.traces, flows.clone(), coverage);
        plan.add_startup_races(scope, &baseline.startup);
        // The planners of the other faults give their own reasons.
        plan.explain_untested(&request.fault_kinds, |_| Gap::NoConflict);
        if !request.only.is_empty() {
            plan.tests.retain(|test| request.only.contains(&test.key()));
        } else if request.takes_shortcuts() && !request.each_call {
            selection::reduce(&mut plan, request);
            plan.explain_untested(&request.fault_kinds, Gap::LeftOut);
        }
        if plan.tests.is_empty() {
            return Err(JudgeError::NoPoints(plan.coverage.gaps));
        }
        if let Some(id) = &request.point {
            // The ID of a pair of faults has the form `FIRST-SECOND`. A pair is planned from the
            // outcome of its first fault, so that fault is tested alone first.
            let first = id.split('-').next().unwrap_or_default();
            let test = select(std::mem::take(&mut plan.tests), first);
            plan.tests = vec![test.ok_or_else(|| JudgeError::UnknownPoint(id.clone()))?];
        }
        Ok(plan)
    }

    /// Returns the pairs of faults that can follow the `outcomes` of single faults, in the order in
    /// which to test them.
    pub fn pairs_after(&self, outcomes: &[Outcome]) -> Vec<TestCase> {
        let pairs = outcomes.iter().flat_map(Outcome::pairs).collect();
        let pairs = order_pairs(pairs, self.request.seed);
        match &self.request.point {
            Some(id) => Vec::from_iter(select(pairs, id)),
            None => pairs,
        }
    }

    /// Returns the job types that `flow` runs.
    fn jobs_of<'a>(&'a self, flow: &'a Flow) -> Vec<&'a String> {
        let mut jobs: Vec<_> = flow.jobs().collect();
        // A sample knows its job even if the preset does not. A request may no longer lead to one, though.
        if jobs.is_empty() && flow.calls.iter().any(|call| call.kind.is_delivery()) {
            jobs.extend(job_of(&self.manifest, flow.kind.as_ref()));
        }
        jobs
    }

    fn job_coverage(&self) -> JobCoverage {
        let mut coverage = self.baseline.jobs.clone();
        for flow in &self.flows {
            for job in self.jobs_of(flow) {
                coverage
                    .explored
                    .entry(job.clone())
                    .or_default()
                    .insert(flow.kind.clone());
            }
        }
        coverage.is_selection = !self.request.job_names.is_empty();
        coverage
    }

    /// Returns the time between two scheduled submissions of `kind`, if it is periodic.
    pub(crate) fn period_of(&self, kind: Option<&String>) -> Option<Duration> {
        let manifest = &*self.manifest;
        let own = kind.or(manifest.messages.kinds.keys().next());
        // A request that leads to a periodic job is not sent again by a schedule.
        let job = job_of(manifest, kind).filter(|_| {
            manifest
                .messages
                .submit_of(kind.map(String::as_str))
                .is_direct()
        });
        let declared = own
            .into_iter()
            .chain(job)
            .find_map(|name| manifest.explore.periodic.get(name));
        declared
            .or_else(|| self.periods.get(kind.map_or("", String::as_str)))
            .copied()
    }

    pub fn flow_of(&self, kind: Option<&String>) -> &Flow {
        let flow = self.flows.iter().find(|flow| flow.kind.as_ref() == kind);
        flow.expect("each kind that is tested has a flow")
    }

    fn trace_first_message(&self, workload: &Workload) -> Trace {
        let routine = workload.routine();
        let generated = &self.baseline.generated_names;
        let submit = self
            .manifest
            .messages
            .submit_of(workload.load.kind.as_deref());
        // A command can go on for a long time after it has got its reply.
        let server = submit
            .role()
            .filter(|_| !matches!(submit, Submit::Command(_)));
        let trace = |index: usize| {
            let run = &workload.runs[index];
            let mut trace = Trace::new(&run.calls, routine, generated, Span::ONE_MESSAGE);
            if let Some((server, accepted)) = server.zip(run.accepted) {
                trace.mark_request(server, &run.calls, accepted);
            }
            trace
        };
        // A test can rely only on the points that both fault-free runs have reached.
        let mut trace = trace(0).intersect(&trace(1));
        // The time of day decides which run meets a timer.
        trace
            .irregular
            .retain(|point| !workload.is_timer_call(&point.call));
        trace
    }

    /// Returns the flow of each kind of message, which is the same in all workloads of that kind.
    fn find_flows(&self) -> Vec<Flow> {
        let manifest = &*self.manifest;
        let baseline = &self.baseline;
        let flows = kinds(manifest).into_iter().filter_map(|kind| {
            let workload = baseline
                .workloads
                .values()
                .find(|workload| workload.load.kind == kind)?;
            let trace = self.trace_first_message(workload);
            let calls = &workload.runs[0].calls;
            Some(Flow::new(
                manifest,
                kind,
                &trace,
                calls,
                &baseline.libraries,
            ))
        });
        flows.collect()
    }
}
