//! Runs the controls, and derives from them what the later stages need.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::{Arc, OnceLock};

use rehearsal_engine::rehearsal::{Environment, RehearsalError, Stride};
use rehearsal_manifest::Submit;
use rehearsal_run::{Interrupt, Scheduler, Slot};
use tokio::sync::watch;

use crate::model::error::ExploreError;
use crate::model::flow::Flow;
use crate::model::jobs::JobCoverage;
use crate::model::kinds::{job_of, kinds, merge_kinds};
use crate::model::point::Phase;
use crate::model::request::Request;
use crate::model::routine::Routine;
use crate::model::trace::Trace;
use crate::observe::baseline::{Baseline, Workload};
use crate::observe::control::{loads, run_controls};
use crate::observe::serial::run_with_stacks;
use crate::observe::sweepers;
use crate::source::{self, Files, TracedCall};
use crate::system::deployment::Context;
use crate::system::refusals::Refusals;
use crate::system::start_limit::StartLimit;
use crate::system::timings::Timings;

/// A test does not wait for a library's slower timers, such as its search for stalled jobs. A race would do so
/// in real time, until the held job has lost its lease.
const MAX_AWAITED_UPKEEP: std::time::Duration = std::time::Duration::from_millis(2500);

/// What a system does without faults.
pub(crate) struct Behavior {
    pub(crate) context: Context,
    pub(crate) baseline: Baseline,
    /// The calls of each kind of message that is tested.
    pub(crate) flows: Vec<Flow>,
    /// The kinds that are not tested, because they cause the same calls as another.
    pub(crate) equivalent_kinds: Vec<String>,
    /// See [`Self::calls_with_stacks`].
    stacks: BTreeMap<Option<String>, OnceLock<Option<Vec<TracedCall>>>>,
}

impl Behavior {
    /// Calls `on_repeat` if the controls have to start again on fresh processes.
    pub(crate) fn observe(
        environment: &Arc<Environment>,
        request: &Request,
        interrupt: &Interrupt,
        on_repeat: &mut dyn FnMut(),
    ) -> Result<Self, ExploreError> {
        if !environment.manifest().messages.can_be_submitted() {
            return Err(RehearsalError::NoSubmit.into());
        }
        let (context, baseline) = find_baseline(environment, request, interrupt, on_repeat)?;
        let mut behavior = Self {
            context,
            baseline,
            flows: Vec::new(),
            equivalent_kinds: Vec::new(),
            stacks: kinds(environment.manifest())
                .into_iter()
                .map(|kind| (kind, OnceLock::new()))
                .collect(),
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
            let kinds = environment.manifest().messages.kinds.keys();
            return Err(ExploreError::unknown_job(name.clone(), kinds));
        }
        behavior.flows = flows;
        behavior.equivalent_kinds = merge_kinds(environment.manifest(), &mut behavior.flows);
        behavior.context.housekeeping = Arc::new(sweepers::housekeeping(
            &behavior.baseline.afterward,
            &behavior.flows[0],
        ));
        let manifest = environment.manifest();
        behavior.context.has_no_sweeper = behavior.context.stride == Stride::Fast
            && !sweepers::is_suspected(manifest, &behavior.baseline.afterward, &behavior.flows[0]);
        let mut routine = (*behavior.context.routine()).clone();
        routine.forget_slow_polls(MAX_AWAITED_UPKEEP, |call| {
            // Only with a preset do the queues show whether a job is waiting for such a poll.
            behavior.flows[0].is_upkeep(call)
                && (call.is_preparation()
                    || manifest.dependencies[&call.dependency].preset.is_some())
        });
        behavior.context.routine = watch::channel(Arc::new(routine)).1;
        Ok(behavior)
    }

    /// Returns the job types that `flow` runs.
    fn jobs_of<'a>(&'a self, flow: &'a Flow) -> Vec<&'a String> {
        let mut jobs: Vec<_> = flow.jobs().collect();
        // A sample knows its job even if the preset does not. A request may no longer lead to one, though.
        if jobs.is_empty() && flow.calls.iter().any(|call| call.kind.is_delivery()) {
            jobs.extend(job_of(self.context.manifest(), flow.kind.as_ref()));
        }
        jobs
    }

    pub(crate) fn job_coverage(&self) -> JobCoverage {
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
        coverage.is_selection = !self.context.request.job_names.is_empty();
        coverage
    }

    pub(crate) fn flow_of(&self, kind: Option<&String>) -> &Flow {
        let flow = self.flows.iter().find(|flow| flow.kind.as_ref() == kind);
        flow.expect("each kind that is tested has a flow")
    }

    pub(crate) fn trace_first_message(&self, workload: &Workload) -> Trace {
        let routine = self.context.routine();
        let generated = &self.baseline.generated_names;
        let submit = self
            .context
            .manifest()
            .messages
            .submit_of(workload.load.kind.as_deref());
        // A command can go on for a long time after it has got its reply.
        let server = submit
            .role()
            .filter(|_| !matches!(submit, Submit::Command(_)));
        let trace = |index: usize| {
            let run = &workload.runs[index];
            let mut trace = Trace::new(&run.calls, &routine, generated, (Phase::Work, None), 1);
            if let Some((server, accepted)) = server.zip(run.accepted) {
                trace.mark_request(server, &run.calls, accepted);
            }
            trace
        };
        // A test can rely only on the points that both fault-free runs have reached.
        trace(0).intersect(&trace(1))
    }

    /// Returns the flow of each kind of message, which is the same in all workloads of that kind.
    fn find_flows(&self) -> Vec<Flow> {
        let manifest = self.context.manifest();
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

    /// Returns the calls for one message of `kind`, each with its stacks. The first use costs a
    /// rehearsal. Returns `None` if that fails, or the manifest turns source lines off.
    pub(crate) fn calls_with_stacks(
        &self,
        kind: Option<&String>,
        slot: &Slot,
    ) -> Option<&[TracedCall]> {
        if self
            .context
            .manifest()
            .source
            .as_ref()
            .is_some_and(Vec::is_empty)
        {
            return None;
        }
        let mut workloads = self.baseline.workloads.values();
        let workload = workloads.find(|workload| workload.load.kind.as_ref() == kind)?;
        let rehearse = || {
            // The hooks need snapshots of their own, which pay off only if several kinds use them.
            let mut context = self.context.careful();
            if self.flows.len() > 1 {
                context.snapshots.clone_from(&self.context.snapshots);
            }
            slot.block_on(run_with_stacks(&context, &workload.serial(&[1], 0)))
                .ok()?
        };
        self.stacks[&workload.load.kind]
            .get_or_init(rehearse)
            .as_deref()
    }

    /// Adds source lines to the `flows` of `kinds`. A failure only loses those lines.
    pub(crate) fn attach_sources(
        self: &Arc<Self>,
        flows: &mut [Flow],
        kinds: &[Option<String>],
        interrupt: &Interrupt,
    ) {
        let jobs = kinds
            .iter()
            .cloned()
            .collect::<BTreeSet<_>>()
            .into_iter()
            .map(|kind| {
                let behavior = Arc::clone(self);
                move |slot: &Slot| _ = behavior.calls_with_stacks(kind.as_ref(), slot)
            });
        let scheduler = Scheduler::new(self.context.request.jobs, 0);
        scheduler
            .run(jobs.enumerate(), || interrupt.is_raised())
            .for_each(drop);
        let files = LazyCell::new(|| Files::new(self.context.manifest()));
        for flow in flows {
            if let Some(Some(calls)) = self.stacks[&flow.kind].get() {
                source::attach(flow, calls, &files);
            }
        }
    }
}

/// Returns a context that knows nothing about the system yet, and the sender for its routine.
pub(crate) fn new_context(
    environment: &Arc<Environment>,
    request: &Request,
    may_fork: bool,
) -> (Context, watch::Sender<Arc<Routine>>) {
    let (sender, routine) = watch::channel(Arc::default());
    // A shortcut would change the time that a recovery takes.
    let may_hurry = request.takes_shortcuts() && environment.manifest().limits.recovery.is_none();
    let context = Context {
        environment: Arc::clone(environment),
        request: Arc::new(request.clone()),
        routine,
        stride: if may_hurry {
            Stride::Fast
        } else {
            Stride::Careful
        },
        snapshots: (may_hurry && may_fork)
            .then(|| std::array::from_fn(|_| Arc::new(environment.snapshots()))),
        timings: Timings::default(),
        housekeeping: Arc::default(),
        has_no_sweeper: false,
        starts: StartLimit::new(std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN)),
        refused_connections: Refusals::default(),
    };
    (context, sender)
}

/// Runs the first controls. If they fail on forked processes, runs them again on fresh ones.
fn find_baseline(
    environment: &Arc<Environment>,
    request: &Request,
    interrupt: &Interrupt,
    on_repeat: &mut dyn FnMut(),
) -> Result<(Context, Baseline), ExploreError> {
    let (mut context, sender) = new_context(environment, request, request.fork);
    let mut baseline = run_baseline(&context, sender, interrupt)?;
    let mut discarded = Refusals::default();
    if baseline.is_err() && context.has_forked() {
        on_repeat();
        let may_fork = false;
        let (fresh, sender) = new_context(environment, request, may_fork);
        discarded = std::mem::replace(&mut context, fresh).refused_connections;
        baseline = run_baseline(&context, sender, interrupt)?;
    }
    let mut refusals = context.refused_connections.fatal(&discarded);
    // The error of a run starts with its own refusals.
    let error = baseline.as_ref().err().map(ToString::to_string);
    refusals.retain(|refusal| error.as_ref().is_none_or(|error| !error.contains(refusal)));
    if refusals.is_empty() {
        return Ok((context, baseline?));
    }
    Err(ExploreError::Refused { refusals, error })
}

/// Makes one attempt at the first controls. The outer error means that they did not run to their end.
fn run_baseline(
    context: &Context,
    sender: watch::Sender<Arc<Routine>>,
    interrupt: &Interrupt,
) -> Result<Result<Baseline, ExploreError>, ExploreError> {
    let loads = loads(context);
    if loads.is_empty() {
        let names = context.request.job_names.join("`, `");
        let kinds = context.manifest().messages.kinds.keys();
        return Err(ExploreError::unknown_job(names, kinds));
    }
    let job_context = context.clone();
    let job = move |slot: &Slot| {
        slot.block_on(async {
            Baseline::new(
                &job_context,
                run_controls(&job_context, &sender, &loads).await?,
            )
            .await
        })
    };
    let baseline = run_jobs(vec![job], interrupt)?.remove(0);
    Ok(baseline.map_err(RehearsalError::Thread)?)
}

/// Runs all `jobs` at once, and returns their results in order.
pub(crate) fn run_jobs<T: Send + 'static>(
    jobs: Vec<impl FnOnce(&Slot) -> T + Send + 'static>,
    interrupt: &Interrupt,
) -> Result<Vec<T>, ExploreError> {
    let count = jobs.len();
    let scheduler = Scheduler::new(NonZeroUsize::new(count).unwrap_or(NonZeroUsize::MIN), 0);
    let results = scheduler.run(jobs.into_iter().enumerate(), || interrupt.is_raised());
    let results: BTreeMap<_, _> = results.collect();
    if results.len() < count {
        return Err(ExploreError::Interrupted);
    }
    let results = results.into_values().collect::<Result<_, _>>();
    Ok(results.map_err(RehearsalError::Thread)?)
}
