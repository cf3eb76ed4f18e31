//! Runs the scenarios of a plan in parallel, each on its own thread, and merges their events into
//! one ordered stream.
//!
//! ```text
//! scenario threads ──┐
//! prepare, finish ───┼─ messages ─▶ the thread that called `rehearse` ─▶ reports
//! signals ───────────┘              (starts scenarios, enforces deadlines)
//! ```

mod active;
pub(crate) mod close;
pub(crate) mod plan;
pub(crate) mod project;
pub(crate) mod run_id;
mod thread;
mod update;
pub(crate) mod world;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rehearsal_core::private_dir::create_output_dir;
use rehearsal_core::redact::printable;
use rehearsal_report::{
    Evidence, Listener, RunEvent, RunInfo, RunResult, ScenarioId, ScenarioOutcome,
};
use rehearsal_run::scheduler::{Scheduler, TICK};
use rehearsal_run::{Exit, Host, HostError, Interrupt};

use self::active::ActiveScenarios;
use self::plan::Plan;
use self::project::{Limits, Project, Shared};
use self::update::{Message, Update};
use self::world::{Context, Notes};

/// Options for running a plan.
#[derive(Clone, Copy, Debug)]
pub struct RunOptions {
    /// The number of scenarios to run in parallel.
    pub jobs: NonZeroUsize,
    /// How many scenarios may run in addition to `jobs` while the machine has idle CPU time.
    pub spare: usize,
    /// If set, no more scenarios are started once this many have finished with a verdict other than
    /// `passed`.
    pub fail_fast: Option<NonZeroUsize>,
    pub limits: Limits,
}

impl RunOptions {
    /// Creates options with `fail_fast` unset. If `jobs` is `None`, the number of parallel
    /// scenarios is [`Self::default_jobs`], plus up to four while the machine has idle CPU time.
    pub fn new(jobs: Option<NonZeroUsize>, limits: Limits) -> Self {
        Self {
            jobs: jobs.unwrap_or_else(Self::default_jobs),
            spare: if jobs.is_some() { 0 } else { 4 },
            fail_fast: None,
            limits,
        }
    }

    /// Returns twice the number of cores, because scenarios spend most of their time waiting.
    pub fn default_jobs() -> NonZeroUsize {
        std::thread::available_parallelism()
            .unwrap_or(NonZeroUsize::MIN)
            .saturating_mul(NonZeroUsize::MIN.saturating_add(1))
    }
}

/// Runs the scenarios in `plan` and sends their events to `listener`.
pub fn rehearse<P: Project>(
    project: &Arc<P>,
    plan: &Plan<P::World>,
    run: &Arc<RunInfo>,
    options: RunOptions,
    interrupt: &Interrupt,
    listener: &mut dyn Listener,
) -> RunResult {
    // Ignore any error here. If the directory cannot be created, writing the first report fails
    // too, and that error is more helpful because it includes the path.
    let _ = create_output_dir(&run.directory);
    let mut dispatcher = Dispatcher::new(options, interrupt, listener);
    dispatcher.outcomes = vec![None; plan.scenarios.len()];
    dispatcher.emit(&RunEvent::RunStarted {
        run: Arc::clone(run),
        scenarios: plan.infos().cloned().collect(),
        jobs: options.jobs.get(),
    });
    for (scenario, outcome) in &plan.reused {
        dispatcher.on_scenario_ended(*scenario, outcome.clone());
    }
    let hosted = dispatcher.with_shared(project, run, |dispatcher, shared| {
        dispatcher.run_scenarios(plan, run, shared, || project.breakdown(shared));
        let breakdown = project.breakdown(shared);
        dispatcher
            .evidence
            .extend(breakdown.map(|reason| Evidence::new(Exit::HarnessError, reason)));
        if !interrupt.is_raised() {
            dispatcher.warnings = project.run_warnings(run, shared);
        }
    });
    if let Err(error) = hosted {
        let evidence = Evidence::new(Exit::HarnessError, error.to_string());
        dispatcher.evidence.push(evidence);
    }
    dispatcher.into_result(plan, run)
}

struct Dispatcher<'a> {
    started: Instant,
    limits: Limits,
    fail_fast: Option<NonZeroUsize>,
    interrupt: Interrupt,
    listener: &'a mut dyn Listener,
    scheduler: Scheduler<ScenarioOutcome, Update>,
    interrupt_reported: bool,
    evidence: Vec<Evidence>,
    warnings: Vec<String>,
    outcomes: Vec<Option<Arc<ScenarioOutcome>>>,
}

impl<'a> Dispatcher<'a> {
    fn new(options: RunOptions, interrupt: &Interrupt, listener: &'a mut dyn Listener) -> Self {
        Self {
            started: Instant::now(),
            limits: options.limits,
            fail_fast: options.fail_fast,
            interrupt: interrupt.clone(),
            listener,
            scheduler: Scheduler::new(options.jobs, options.spare),
            interrupt_reported: false,
            evidence: Vec::new(),
            warnings: Vec::new(),
            outcomes: Vec::new(),
        }
    }

    /// Starts the resources that the project's scenarios share, passes them to `work`, and shuts them down.
    fn with_shared<P: Project>(
        &mut self,
        project: &Arc<P>,
        run: &Arc<RunInfo>,
        work: impl FnOnce(&mut Self, &Arc<Shared<P>>),
    ) -> Result<(), HostError> {
        let host = Host::start(&self.interrupt, self.limits.grace)?;
        let setup = {
            let (project, run) = (Arc::clone(project), Arc::clone(run));
            let notes = Notes {
                scenario: None,
                sender: self.scheduler.sender(),
            };
            let interrupt = self.interrupt.clone();
            async move { project.prepare(&run, &notes, &interrupt).await }
        };
        let prepared = host.set_up(setup, |timeout| self.forward_event(timeout));
        self.drain();
        let shared = match prepared? {
            Some(Ok(shared)) => Arc::new(shared),
            failed => {
                self.evidence
                    .extend(failed.and_then(Result::err).map(Evidence::from));
                return Ok(());
            }
        };
        work(self, &shared);
        let project = Arc::clone(project);
        let teardown = async move { project.finish(shared).await };
        let finished = host.tear_down(teardown, self.limits.close, |timeout| {
            self.forward_event(timeout);
        });
        self.drain();
        self.evidence
            .extend(finished?.and_then(Result::err).map(Evidence::from));
        Ok(())
    }

    fn emit(&mut self, event: &RunEvent) {
        let mut event = event.clone();
        if let RunEvent::RunNote { text }
        | RunEvent::ScenarioNote { text, .. }
        | RunEvent::StepStarted { text, .. } = &mut event
        {
            *text = printable(text);
        }
        self.listener.event(&event);
    }

    /// Returns the next message, or `None` if no message arrives within `timeout`.
    fn next_message(&mut self, timeout: Duration) -> Option<Message> {
        if self.interrupt.is_raised() && !self.interrupt_reported {
            self.interrupt_reported = true;
            self.emit(&RunEvent::Interrupted);
        }
        let message = self.scheduler.receive(timeout);
        if message.is_none() {
            self.listener.tick();
        }
        message
    }

    fn forward_event(&mut self, timeout: Duration) {
        if let Some(Message::Event(Update::Run(event))) = self.next_message(timeout) {
            self.emit(&event);
        }
    }

    fn drain(&mut self) {
        while let Some(message) = self.scheduler.receive(Duration::ZERO) {
            if let Message::Event(Update::Run(event)) = message {
                self.emit(&event);
            }
        }
    }

    fn run_scenarios<W: self::world::World>(
        &mut self,
        plan: &Plan<W>,
        run: &Arc<RunInfo>,
        shared: &Arc<W::Shared>,
        breakdown: impl Fn() -> Option<String>,
    ) {
        let checked = |mut outcome: ScenarioOutcome| {
            if let Some(reason) = breakdown() {
                outcome.invalidate(reason);
            }
            outcome
        };
        let waiting = plan.scenarios.iter();
        let mut waiting = waiting.filter(|scenario| !plan.reused.contains_key(&scenario.info.id));
        let mut active = ActiveScenarios::new(self.limits);
        loop {
            while self.scheduler.has_free_slot()
                && !self.interrupt.is_raised()
                && !self.is_fail_fast_reached()
                && breakdown().is_none()
            {
                let Some(scenario) = waiting.next() else {
                    break;
                };
                let context = Context {
                    run: Arc::clone(run),
                    shared: Arc::clone(shared),
                    directory: run.directory.join(scenario.info.slug()),
                    notes: Notes {
                        scenario: Some(scenario.info.id),
                        sender: self.scheduler.sender(),
                    },
                    interrupt: self.interrupt.clone(),
                };
                self.emit(&RunEvent::ScenarioStarted {
                    scenario: scenario.info.id,
                });
                let planned = Arc::clone(scenario);
                let limits = self.limits;
                let info = &scenario.info;
                let spawned = self
                    .scheduler
                    .spawn(info.id.0, info.location(), move |slot| {
                        thread::run(&planned, &context, limits, slot)
                    });
                match spawned {
                    Ok(()) => active.insert(scenario),
                    Err(error) => {
                        let mut outcome = ScenarioOutcome::started(thread::steps(scenario));
                        outcome.add(Evidence::new(
                            Exit::HarnessError,
                            format!("cannot start a thread: {error}"),
                        ));
                        self.on_scenario_ended(scenario.info.id, outcome);
                    }
                }
            }
            if self.scheduler.is_empty() {
                return;
            }
            match self.next_message(TICK) {
                Some(Message::Event(Update::Run(event))) if active.record_event(&event) => {
                    self.emit(&event);
                }
                Some(Message::Event(Update::Phase {
                    scenario,
                    name: phase,
                    timeout,
                })) => active.set_phase(scenario, phase, timeout),
                Some(Message::Exited(id)) => {
                    active.remove(ScenarioId(id));
                    if let Some(outcome) = self.scheduler.join(id) {
                        self.on_scenario_ended(ScenarioId(id), checked(outcome));
                    }
                }
                Some(Message::Event(_) | Message::Released(_)) | None => {}
            }
            for (scenario, outcome) in active.abandon_blocked(&self.interrupt) {
                self.scheduler.abandon(scenario.0);
                self.on_scenario_ended(scenario, checked(outcome));
            }
        }
    }

    /// Returns whether the `--fail-fast` limit has been reached.
    fn is_fail_fast_reached(&self) -> bool {
        let ended = self.outcomes.iter().flatten();
        let failures = ended
            .filter(|outcome| outcome.verdict != Exit::Passed)
            .count();
        self.fail_fast.is_some_and(|max| failures >= max.get())
    }

    fn on_scenario_ended(&mut self, scenario: ScenarioId, mut outcome: ScenarioOutcome) {
        outcome.sanitize();
        let outcome = Arc::new(outcome);
        self.outcomes[scenario.0] = Some(Arc::clone(&outcome));
        self.emit(&RunEvent::ScenarioEnded { scenario, outcome });
    }

    fn into_result<W>(mut self, plan: &Plan<W>, run: &Arc<RunInfo>) -> RunResult {
        for scenario in &plan.scenarios {
            if self.outcomes[scenario.info.id.0].is_none() {
                let mut outcome = ScenarioOutcome::started(thread::steps(scenario));
                outcome.ran = false;
                outcome.verdict = Exit::Interrupted;
                self.on_scenario_ended(scenario.info.id, outcome);
            }
        }
        let outcomes = std::mem::take(&mut self.outcomes).into_iter().flatten();
        let scenarios: Vec<_> = plan.infos().cloned().zip(outcomes).collect();
        let verdicts = scenarios
            .iter()
            .filter(|(_, outcome)| outcome.ran)
            .map(|(_, outcome)| outcome.verdict)
            .chain(self.evidence.iter().map(|evidence| evidence.verdict));
        let worst = verdicts.max().unwrap_or(Exit::Passed);
        let exit = if self.interrupt.is_raised() {
            Exit::Interrupted
        } else {
            worst
        };
        self.evidence.iter_mut().for_each(Evidence::sanitize);
        let result = RunResult {
            exit,
            evidence: std::mem::take(&mut self.evidence),
            warnings: self.warnings.iter().map(|text| printable(text)).collect(),
            scenarios,
            duration: self.started.elapsed(),
            directory: run.directory.clone(),
            coverage: None,
            jobs: Vec::new(),
            guarantees: Vec::new(),
            findings: Vec::new(),
        };
        self.emit(&RunEvent::RunEnded {
            result: Arc::new(result.clone()),
        });
        result
    }
}
