//! Runs one scenario on its own thread: creates its [`World`], runs the steps and cleans up.

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use rehearsal_report::{Evidence, RunEvent, ScenarioId, ScenarioOutcome, StepRecord};
use rehearsal_run::Exit;
use rehearsal_run::guard::{self, Guarded, guarded};
use rehearsal_run::scheduler::{Slot, block_on};

use super::close::CloseResult;
use super::plan::PlannedScenario;
use super::project::Limits;
use super::update::{Message, Update};
use super::world::{Context, World};
use crate::Inputs;

/// The time limit of a step that keeps its own. `Duration::MAX` would overflow a deadline.
const NO_LIMIT: Duration = Duration::from_hours(24 * 365);

/// Returns a record for each step, marked as not run.
pub(super) fn steps<W>(scenario: &PlannedScenario<W>) -> Vec<StepRecord> {
    let steps = scenario.steps.iter().map(|step| &step.text);
    let record = |step: &crate::scenario::StepText| StepRecord {
        text: format!("{} {}", step.keyword, step.text),
        line: step.line,
        exit: None,
        duration: Duration::ZERO,
    };
    steps.map(record).collect()
}

/// Runs a scenario on the current thread.
pub(super) fn run<W: World>(
    scenario: &PlannedScenario<W>,
    context: &Context<W::Shared>,
    limits: Limits,
    slot: &Slot,
) -> ScenarioOutcome {
    let started = Instant::now();
    let mut scenario_run = ScenarioRun {
        scenario,
        limits,
        sender: &context.notes.sender,
        slot,
        started,
        observed_for: Duration::ZERO,
        outcome: ScenarioOutcome::started(steps(scenario)),
    };
    let (result, _) = guard::capture_panics(|| {
        let result = std::panic::catch_unwind(AssertUnwindSafe(|| scenario_run.run(context)));
        result.map_err(|panic| guard::describe_panic(&*panic, &guard::panics(), "the scenario"))
    });
    let problem = match result {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(format!("cannot start the async runtime: {error}")),
        Err(panic) => Some(panic),
    };
    if let Some(problem) = problem {
        scenario_run
            .outcome
            .add(Evidence::new(Exit::HarnessError, problem));
    }
    scenario_run.outcome.duration = started.elapsed().saturating_sub(scenario_run.observed_for);
    scenario_run.outcome
}

struct ScenarioRun<'a, W> {
    scenario: &'a PlannedScenario<W>,
    limits: Limits,
    sender: &'a Sender<Message>,
    slot: &'a Slot,
    started: Instant,
    /// The length of the observation period, which is excluded from the scenario's duration.
    observed_for: Duration,
    outcome: ScenarioOutcome,
}

impl<W: World> ScenarioRun<'_, W> {
    fn id(&self) -> ScenarioId {
        self.scenario.info.id
    }

    fn run(&mut self, context: &Context<W::Shared>) -> io::Result<()> {
        block_on(async {
            if let Some(mut world) = self.open(context).await {
                self.run_steps(&mut world, context).await;
                self.run_final_checks(&mut world, context).await;
                self.observe(&world, context).await;
                self.close(&mut world, context).await;
            }
        })?;
        self.record_task_panics("a background task", None);
        Ok(())
    }

    fn enter_phase(&self, phase: &str, timeout: Duration) {
        let _ = self.sender.send(Message::Event(Update::Phase {
            scenario: self.id(),
            name: phase.to_owned(),
            timeout,
        }));
    }

    fn emit(&self, event: RunEvent) {
        let _ = self.sender.send(Message::Event(Update::Run(event)));
    }

    fn time_left(&self) -> Duration {
        self.limits.scenario.saturating_sub(self.started.elapsed())
    }

    async fn open(&mut self, context: &Context<W::Shared>) -> Option<W> {
        let limit = self.time_left();
        self.enter_phase("setup", limit);
        let open_future = W::open(context, &self.scenario.info);
        let opened = guarded(
            open_future,
            limit,
            guard::interrupt_grace_expired(&context.interrupt),
        )
        .await;
        let evidence = match opened {
            Guarded::Completed(Ok(world)) => return Some(world),
            Guarded::Completed(Err(error)) => error.into(),
            other => self.describe_abort(&other, "setup", limit, Exit::HarnessError),
        };
        self.outcome.add(evidence);
        None
    }

    async fn run_steps(&mut self, world: &mut W, context: &Context<W::Shared>) {
        for step in &self.scenario.steps {
            world.preview_step(&step.expression, &step.arguments, &step.text);
        }
        for (position, step) in self.scenario.steps.iter().enumerate() {
            let started = Instant::now();
            let limit = if step.is_untimed {
                NO_LIMIT
            } else {
                self.limits.step.min(self.time_left())
            };
            let text = self.outcome.steps[position].text.clone();
            self.enter_phase(&format!("step `{text}`"), limit);
            self.emit(RunEvent::StepStarted {
                scenario: self.id(),
                step: position,
                text: text.clone(),
            });
            // The handler can panic before it returns its future. The `async` block lets `guarded`
            // catch that too.
            let step_future =
                async { (step.run)(world, Inputs::new(&step.arguments, &step.text)).await };
            let ended = guarded(step_future, limit, context.interrupt.raised()).await;
            if step.is_untimed {
                self.limits.scenario += started.elapsed();
            }
            let evidence = match ended {
                Guarded::Completed(Ok(())) => None,
                Guarded::Completed(Err(error)) => Some(error.into()),
                other => Some(self.describe_abort(
                    &other,
                    &format!("step `{text}`"),
                    limit,
                    Exit::HarnessError,
                )),
            };
            let evidence_count = self.outcome.evidence.len();
            if let Some(evidence) = evidence {
                self.outcome.add(evidence.at_step(Some(position)));
            }
            self.record_task_panics("a background task", Some(position));
            let exit = self.outcome.evidence[evidence_count..]
                .iter()
                .map(|item| item.verdict)
                .max();
            let exit = exit.unwrap_or(Exit::Passed);
            let record = &mut self.outcome.steps[position];
            record.exit = Some(exit);
            record.duration = started.elapsed();
            let duration = record.duration;
            self.emit(RunEvent::StepEnded {
                scenario: self.id(),
                step: position,
                exit,
                duration,
            });
            if exit != Exit::Passed {
                return;
            }
        }
    }

    /// Runs the final checks after the last step.
    async fn run_final_checks(&mut self, world: &mut W, context: &Context<W::Shared>) {
        let limit = self.limits.close;
        self.enter_phase("the final check", limit);
        let partial_outcome = self.outcome.clone();
        let checking = async { world.run_final_checks(&partial_outcome).await };
        match guarded(
            checking,
            limit,
            guard::interrupt_grace_expired(&context.interrupt),
        )
        .await
        {
            Guarded::Completed(evidence) => evidence
                .into_iter()
                .for_each(|evidence| self.outcome.add(evidence)),
            other => {
                let evidence =
                    self.describe_abort(&other, "the final check", limit, Exit::HarnessError);
                self.outcome.add(evidence);
            }
        }
    }

    /// Keeps the system running for the observation period, to catch late activity. Another
    /// scenario can start in the meantime.
    async fn observe(&mut self, world: &W, context: &Context<W::Shared>) {
        let period = world.observation_period(&self.outcome);
        if period.is_zero() {
            return;
        }
        self.enter_phase("the observation period", period);
        self.slot.release();
        let started = Instant::now();
        let sleep = tokio::time::sleep(period);
        let interrupted = context.interrupt.raised();
        tokio::select! {
            () = sleep => {}
            () = interrupted => {
                let message = "interrupted during the observation period";
                self.outcome.add(Evidence::new(Exit::Interrupted, message));
            }
        }
        self.observed_for = started.elapsed();
    }

    async fn close(&mut self, world: &mut W, context: &Context<W::Shared>) {
        self.outcome.duration = self.started.elapsed().saturating_sub(self.observed_for);
        let limit = self.limits.close;
        self.enter_phase("teardown", limit);
        let partial_outcome = self.outcome.clone();
        let close_future = async { world.close(&partial_outcome).await };
        match guarded(close_future, limit, context.interrupt.urgent()).await {
            Guarded::Completed(CloseResult {
                evidence,
                warnings,
                totals,
                history,
                context,
                excerpt,
                ambiguous,
                invalid_reason,
                excuses,
            }) => {
                self.outcome.excuse(excuses);
                // List ambiguous calls first, because they may explain the failed steps.
                let mut earlier = Vec::new();
                if ambiguous {
                    self.outcome.mark_ambiguous();
                    earlier = std::mem::take(&mut self.outcome.evidence);
                }
                for evidence in evidence.into_iter().chain(earlier) {
                    self.outcome.add(evidence);
                }
                // A violation that no excuse covers is the cause, and the excuses only follow from it.
                if self.outcome.verdict == Exit::Failed {
                    self.outcome
                        .evidence
                        .sort_by_key(|evidence| evidence.verdict == Exit::Inconclusive);
                }
                if let Some(reason) = invalid_reason {
                    self.outcome.invalidate(reason);
                }
                self.outcome.warnings = warnings;
                self.outcome.totals = totals;
                self.outcome.history = history;
                self.outcome.context = context;
                self.outcome.excerpt = excerpt;
            }
            other => {
                let evidence = self.describe_abort(&other, "teardown", limit, Exit::HarnessError);
                self.outcome.add(evidence);
            }
        }
    }

    fn describe_abort<T>(
        &self,
        ended: &Guarded<T>,
        phase: &str,
        limit: Duration,
        timeout_verdict: Exit,
    ) -> Evidence {
        match ended {
            Guarded::Panicked(panic) => Evidence::new(
                Exit::HarnessError,
                guard::describe_panic(&**panic, &guard::panics(), phase),
            ),
            Guarded::Interrupted => {
                Evidence::new(Exit::Interrupted, format!("interrupted during {phase}"))
            }
            Guarded::TimedOut | Guarded::Completed(_)
                if self.time_left().is_zero()
                    && !matches!(phase, "teardown" | "the final check") =>
            {
                let limit = self.limits.scenario;
                Evidence::new(
                    timeout_verdict,
                    format!("the scenario timed out after {limit:?} during {phase}"),
                )
            }
            Guarded::TimedOut | Guarded::Completed(_) => Evidence::new(
                timeout_verdict,
                format!("{phase} timed out after {limit:?}"),
            ),
        }
    }

    /// Records a harness error for each panic in a background task on this thread. Nothing awaits
    /// these tasks, so their panics would otherwise go unnoticed.
    fn record_task_panics(&mut self, phase: &str, step: Option<usize>) {
        for panic in guard::panics() {
            let message = format!("the harness panicked in {phase}: {panic}");
            self.outcome
                .add(Evidence::new(Exit::HarnessError, message).at_step(step));
        }
    }
}
