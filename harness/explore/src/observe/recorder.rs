//! Makes the control runs that the verdict asks for, and adds them to the recording.

use std::cell::LazyCell;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use rehearsal_core::evidence::AnsweredCall;
use rehearsal_engine::rehearsal::{Environment, RehearsalError, Stride};
use rehearsal_manifest::Version;
use rehearsal_run::{Interrupt, Scheduler, Slot};
use rehearsal_verdict::behavior::Behavior;
use rehearsal_verdict::behavior::baseline::Baseline;
use rehearsal_verdict::behavior::sweepers::is_suspected;
use rehearsal_verdict::judge::warm::{can_share_processes, has_usual_effects};
use rehearsal_verdict::model::flow::SourcedCall;
use rehearsal_verdict::model::reuse::Kind;
use rehearsal_verdict::model::routine::Routine;
use rehearsal_verdict::recording::control::{
    Control, ControlId, FaultFree, FurtherControls, Serial, Unavailable, Variant,
};
use rehearsal_verdict::timing::progress::Loops;
use rehearsal_verdict::{Journal, JudgeError, Recording, Request};
use tokio::sync::watch;

use crate::error::ExploreError;
use crate::observe::control::{Controls, loads, run_controls};
use crate::observe::serial::{Setup, run_serial};
use crate::observe::shared::{SharedProcesses, Task};
use crate::observe::{stacks, sweepers};
use crate::saved::Earlier;
use crate::source::{self, Files, TracedCall};
use crate::system::budget::ControlBudget;
use crate::system::deployment::Context;
use crate::system::file_logs::{FileLogs, Subject};
use crate::system::on_demand::OnDemand;
use crate::system::refusals::Refusals;
use crate::system::start_limit::StartLimit;
use crate::system::timings::{Part, Timings};

/// A test does not wait for a library's slower timers, such as its search for stalled jobs. A race would do so
/// in real time, until the held job has lost its lease.
const MAX_AWAITED_UPKEEP: std::time::Duration = std::time::Duration::from_millis(2500);

/// A system whose first control runs are over. All tests share it.
pub(crate) struct Recorder {
    pub(crate) context: Context,
    pub(crate) behavior: Behavior,
    further: FurtherControls,
    /// The further controls that have begun. A test that needs one of them waits for it.
    begun: Mutex<BTreeMap<ControlId, Arc<OnceLock<()>>>>,
    /// The processes for the first runs of the further controls, and those for the second. A pair needs both, so
    /// that a value which belongs to a process varies. Each comes with the subject that it has served.
    shared: [Mutex<(Option<Subject>, SharedProcesses)>; 2],
    /// The calls for one message of each kind whose lookup has begun. They are `None` until it has succeeded.
    stacks: Mutex<BTreeMap<Kind, Option<Vec<TracedCall>>>>,
}

/// The results of one attempt at the first controls.
pub(crate) struct FirstRuns {
    pub(crate) recording: Recording,
    /// The earlier batches, with those of their valid tests that `recording` has not taken.
    pub(crate) batches: Vec<Recording>,
    /// The error says why the runs allow no test.
    pub(crate) baseline: Result<Baseline, JudgeError>,
    /// See the same field of `Controls`.
    pub(crate) afterward: Vec<AnsweredCall>,
}

/// The journal of earlier runs. An attempt at the first controls takes it apart, so a second attempt has
/// to parse it again.
#[derive(Clone)]
pub(crate) struct SavedJournal {
    texts: Arc<[String]>,
    parsed: Arc<Mutex<Option<Journal>>>,
}

impl SavedJournal {
    /// `texts` has one journal, or one for each shard.
    pub(crate) fn parse(texts: Vec<String>) -> std::io::Result<Self> {
        Ok(Self {
            parsed: Arc::new(Mutex::new(Some(Self::merge(&texts)?))),
            texts: texts.into(),
        })
    }

    fn merge(texts: &[String]) -> std::io::Result<Journal> {
        let journals: Result<Vec<_>, _> = texts.iter().map(|text| Journal::parse(text)).collect();
        let journal = Journal::merge(journals.map_err(std::io::Error::other)?);
        Ok(journal.ok_or(std::io::ErrorKind::NotFound)?)
    }

    /// Passes the journal to `read`, and keeps it for the next use.
    pub(crate) fn inspect<T>(&self, read: impl FnOnce(&Journal) -> T) -> T {
        let journal = self.take();
        let result = read(&journal);
        *self.parsed.lock().unwrap_or_else(PoisonError::into_inner) = Some(journal);
        result
    }

    fn take(&self) -> Journal {
        let mut parsed = self.parsed.lock().unwrap_or_else(PoisonError::into_inner);
        let parse = || Self::merge(&self.texts).expect("it was parsed before");
        parsed.take().unwrap_or_else(parse)
    }
}

impl Recorder {
    /// Adapts the waits of `context` to what the first controls have shown.
    pub(crate) fn new(
        mut context: Context,
        behavior: Behavior,
        recording: &Recording,
        afterward: &[AnsweredCall],
    ) -> Self {
        let manifest = Arc::clone(context.manifest());
        // `afterward` follows the work of the first kind that has run.
        let mut flows = behavior.flows.iter();
        let flow = flows.find(|flow| !behavior.reuse.kinds.contains(&flow.kind));
        let flow = flow.unwrap_or(&behavior.flows[0]);
        context.housekeeping = Arc::new(sweepers::housekeeping(afterward, flow));
        let workloads = behavior.baseline.workloads.values();
        context.loops = Arc::new(Loops::new(workloads.map(|one| &one.runs[0].calls[..])));
        let may_leap = context.stride == Stride::Fast && !is_suspected(&manifest, afterward, flow);
        context.longest_sleep = may_leap.then_some(std::time::Duration::MAX);
        context.has_recurring_job = recording.first.has_recurring_job;
        let mut routine = (*context.routine()).clone();
        routine.forget_slow_polls(MAX_AWAITED_UPKEEP, |call| {
            // Only with a preset do the queues show whether a job is waiting for such a poll.
            flow.is_upkeep(call)
                && (call.is_preparation()
                    || manifest.dependencies[&call.dependency].preset.is_some())
        });
        context.routine = watch::channel(Arc::new(routine)).1;
        Self {
            context,
            behavior,
            further: recording.further.clone(),
            begun: Mutex::default(),
            shared: Default::default(),
            stacks: Mutex::default(),
        }
    }

    /// Calls `derive` until it has the controls that it asks for.
    pub(crate) fn with_controls<T>(
        &self,
        context: &Context,
        slot: &Slot,
        derive: impl Fn() -> Result<T, Unavailable>,
    ) -> Result<T, JudgeError> {
        loop {
            match derive() {
                Ok(value) => return Ok(value),
                Err(Unavailable::Failed(error)) => return Err(error),
                Err(Unavailable::Missing(controls)) => self.record(controls, context, slot),
            }
        }
    }

    /// Runs each of `controls`, unless another test has already done so.
    pub(crate) fn record(&self, controls: Vec<Control>, context: &Context, slot: &Slot) {
        for Control { id, runs } in controls {
            let done = {
                let mut begun = self.begun.lock().unwrap_or_else(PoisonError::into_inner);
                Arc::clone(begun.entry(id.clone()).or_default())
            };
            done.get_or_init(|| {
                let on_shared = runs.iter().map(|run| self.run_shared(run, context, slot));
                let result = on_shared.collect::<Option<_>>().map_or_else(
                    || {
                        let result = slot.block_on(run_serial(context, &runs));
                        result.unwrap_or_else(|error| Err(RehearsalError::Thread(error).into()))
                    },
                    Ok,
                );
                self.further
                    .insert(id, result.map_err(ExploreError::into_recorded));
            });
        }
    }

    /// Makes `run` on processes that other controls share. Returns `None` if it needs fresh ones.
    fn run_shared(&self, run: &Serial, context: &Context, slot: &Slot) -> Option<FaultFree> {
        if !context.shares_processes() || !can_share_processes(run) {
            return None;
        }
        let task = Task {
            context,
            part: Part::FurtherControls,
            setup: Setup::of(run),
            run,
            inspect: |_, _, _| (),
        };
        // Waiting for another run takes less time than a start.
        let shared = self.shared[usize::from(run.variant.is_second)].lock();
        let (served, processes) = &mut *shared.unwrap_or_else(PoisonError::into_inner);
        let subject = Some(Subject::of(&run.load));
        // A process reports each function only once, so the saved result of a second subject would lack inputs.
        if context.file_logs.is_some() && *served != subject {
            processes.end();
        }
        *served = subject;
        let made = processes.run(&task, slot);
        if let Some(logs) = &context.file_logs {
            logs.of(&run.load).extend(made.new_notes);
        }
        let result = made.run.ok();
        result.filter(|result| has_usual_effects(&self.behavior, run, result))
    }

    fn stacks(&self) -> MutexGuard<'_, BTreeMap<Kind, Option<Vec<TracedCall>>>> {
        self.stacks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the stacks of those `kinds` that lack them, unless the manifest turns source lines off.
    pub(crate) fn record_stacks(&self, kinds: &BTreeSet<Kind>, slot: &Slot) {
        if (self.context.manifest().source.as_ref()).is_some_and(Vec::is_empty) {
            return;
        }
        let mut runs = Vec::new();
        for workload in self.behavior.baseline.workloads.values() {
            if kinds.contains(&workload.load.kind)
                && let Entry::Vacant(entry) = self.stacks().entry(workload.load.kind.clone())
            {
                entry.insert(None);
                runs.push(workload.serial(&[1], Variant::FIRST));
            }
        }
        let calls = stacks::record(&self.context, &self.behavior, &runs, slot);
        let kinds = runs.into_iter().map(|run| run.load.kind);
        self.stacks().extend(kinds.zip(calls));
    }

    /// Looks up the source lines of `kinds`, and returns all that are known. A failure only loses lines.
    pub(crate) fn find_sources(
        self: &Arc<Self>,
        kinds: BTreeSet<Kind>,
        interrupt: &Interrupt,
    ) -> Vec<(Kind, Vec<SourcedCall>)> {
        let recorder = Arc::clone(self);
        let job = move |slot: &Slot| recorder.record_stacks(&kinds, slot);
        let _ = run_jobs(vec![job], interrupt);
        let files = LazyCell::new(|| Files::new(self.context.manifest()));
        let stacks = self.stacks();
        let sources = self.behavior.flows.iter().filter_map(|flow| {
            let calls = stacks.get(&flow.kind)?.as_deref();
            // An interrupt is not a failure of the run.
            if calls.is_none() && interrupt.is_raised() {
                return None;
            }
            Some((flow.kind.clone(), source::find(flow, calls, &files)))
        });
        sources.collect()
    }
}

/// Returns a context that knows nothing about the system yet, and the sender for its routine.
pub(crate) fn new_context(
    environment: &Arc<Environment>,
    request: &Request,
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
        timings: Timings::new(request.measures_cpu),
        housekeeping: Arc::default(),
        loops: Arc::default(),
        longest_sleep: None,
        has_recurring_job: false,
        starts: StartLimit::new(std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN)),
        start_cost: Arc::default(),
        budget: ControlBudget::default(),
        refused_connections: Refusals::default(),
        file_logs: None,
        on_demand: OnDemand::default(),
        version: Version::New,
    };
    (context, sender)
}

/// Runs the first controls. The recording gets the runs of the reused kinds from `earlier`.
pub(crate) fn run_first_controls(
    environment: &Arc<Environment>,
    request: &Request,
    file_logs: Option<&FileLogs>,
    earlier: Option<&Earlier<SavedJournal>>,
    budget: ControlBudget,
    interrupt: &Interrupt,
) -> Result<(Context, FirstRuns), ExploreError> {
    if !environment.manifest().messages.can_be_submitted() {
        return Err(RehearsalError::NoSubmit.into());
    }
    let describe_failure = |runs: &Result<FirstRuns, ExploreError>| match runs {
        Ok(runs) => runs.baseline.as_ref().err().map(ToString::to_string),
        Err(error) => Some(error.to_string()),
    };
    let (mut context, sender) = new_context(environment, request);
    context.file_logs = file_logs.cloned();
    context.budget = budget;
    let runs = attempt(&context, sender, earlier.cloned(), interrupt)?;
    let mut refusals = context.refused_connections.fatal();
    // The error of a run starts with its own refusals.
    let error = describe_failure(&runs);
    refusals.retain(|refusal| error.as_ref().is_none_or(|error| !error.contains(refusal)));
    if refusals.is_empty() {
        return Ok((context, runs?));
    }
    Err(ExploreError::Refused { refusals, error })
}

/// Runs the first controls to their baseline. The outer error means that they did not run to their end.
fn attempt(
    context: &Context,
    sender: watch::Sender<Arc<Routine>>,
    earlier: Option<Earlier<SavedJournal>>,
    interrupt: &Interrupt,
) -> Result<Result<FirstRuns, ExploreError>, ExploreError> {
    let mut loads = loads(context.manifest(), &context.request);
    if loads.is_empty() {
        let names = context.request.job_names.join("`, `");
        let kinds = context.manifest().messages.kinds.keys();
        return Err(JudgeError::unknown_job(names, kinds).into());
    }
    if let Some(earlier) = &earlier {
        loads.retain(|load| !earlier.reuse.kinds.contains(&load.kind));
    }
    let context = context.clone();
    let job = move |slot: &Slot| {
        slot.block_on(async {
            let saved = earlier.map(|earlier| (earlier.results.take(), earlier));
            let controls = match &saved {
                Some((saved, _)) if loads.is_empty() => Controls {
                    recorded: saved.newest.first.without_loads(),
                    afterward: Vec::new(),
                },
                _ => run_controls(&context, &sender, &loads).await?,
            };
            let mut recording =
                Recording::new(context.manifest(), &context.request, controls.recorded);
            Ok(FirstRuns {
                batches: saved.map_or_default(|(saved, earlier)| {
                    saved.pass_on(&mut recording, &earlier.reuse)
                }),
                baseline: derive_baseline(&context, &recording).await,
                recording,
                afterward: controls.afterward,
            })
        })
    };
    let runs = run_jobs(vec![job], interrupt)?.remove(0);
    Ok(runs.map_err(RehearsalError::Thread)?)
}

/// Derives the baseline, and adds to `recording` the runs that this takes.
async fn derive_baseline(context: &Context, recording: &Recording) -> Result<Baseline, JudgeError> {
    loop {
        let controls = match Baseline::new(context.manifest(), recording) {
            Ok(baseline) => return Ok(baseline),
            Err(Unavailable::Failed(error)) => return Err(error),
            Err(Unavailable::Missing(controls)) => controls,
        };
        for Control { id, runs } in controls {
            let result = run_serial(&context.careful(), &runs).await;
            recording
                .further
                .insert(id, result.map_err(ExploreError::into_recorded));
        }
    }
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
