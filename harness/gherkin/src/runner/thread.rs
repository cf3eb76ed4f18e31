//! Runs one scenario on its own thread: opens the world, runs the steps and closes the world.

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use super::event::{Message, RunEvent, ScenarioId};
use super::guard::{self, Ended, guarded};
use super::outcome::{Closing, Evidence, ScenarioOutcome, StepRecord};
use super::plan::Planned;
use super::project::Limits;
use super::scheduler::{Slot, block_on};
use super::world::{Context, World};
use crate::Exit;
use crate::Inputs;

/// Returns a record for each step, marked as not run.
pub(super) fn steps<W>(scenario: &Planned<W>) -> Vec<StepRecord> {
    let steps = scenario.steps.iter().map(|step| &step.text);
    let record = |step: &crate::scenario::StepText| StepRecord {
        text: format!("{} {}", step.keyword, step.text),
        line: step.line,
        exit: None,
        took: Duration::ZERO,
    };
    steps.map(record).collect()
}

/// Runs a scenario on the current thread.
pub(super) fn run<W: World>(
    scenario: &Planned<W>,
    context: &Context<W::Shared>,
    limits: Limits,
    slot: &Slot,
) -> ScenarioOutcome {
    let begun = Instant::now();
    let mut act = Act {
        scenario,
        limits,
        to: &context.notes.to,
        slot,
        begun,
        lingered: Duration::ZERO,
        outcome: ScenarioOutcome::begun(steps(scenario)),
    };
    let (result, _) = guard::watching(|| {
        let result = std::panic::catch_unwind(AssertUnwindSafe(|| act.run(context)));
        result.map_err(|panic| guard::describe(&*panic, &guard::panics(), "the scenario"))
    });
    let problem = match result {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(format!("cannot start the async runtime: {error}")),
        Err(panic) => Some(panic),
    };
    if let Some(problem) = problem {
        act.outcome.add(Evidence::new(Exit::Broken, problem));
    }
    act.outcome.took = begun.elapsed().saturating_sub(act.lingered);
    act.outcome
}

struct Act<'a, W> {
    scenario: &'a Planned<W>,
    limits: Limits,
    to: &'a Sender<Message>,
    slot: &'a Slot,
    begun: Instant,
    /// The length of the observation period, which is excluded from the scenario's duration.
    lingered: Duration,
    outcome: ScenarioOutcome,
}

impl<W: World> Act<'_, W> {
    fn id(&self) -> ScenarioId {
        self.scenario.info.id
    }

    fn run(&mut self, context: &Context<W::Shared>) -> io::Result<()> {
        block_on(async {
            if let Some(mut world) = self.open(context).await {
                self.steps(&mut world, context).await;
                self.settle(&mut world, context).await;
                self.linger(&world, context).await;
                self.close(&mut world, context).await;
            }
        })?;
        self.stray_panics("a background task", None);
        Ok(())
    }

    fn phase(&self, what: &str, within: Duration) {
        let _ = self.to.send(Message::Phase {
            scenario: self.id(),
            what: what.to_owned(),
            within,
        });
    }

    fn event(&self, event: RunEvent) {
        let _ = self.to.send(Message::Event(event));
    }

    fn left(&self) -> Duration {
        self.limits.scenario.saturating_sub(self.begun.elapsed())
    }

    async fn open(&mut self, context: &Context<W::Shared>) -> Option<W> {
        let limit = self.left();
        self.phase("setup", limit);
        let opening = W::open(context, &self.scenario.info);
        let opened = guarded(opening, limit, guard::ended(&context.interrupt)).await;
        let evidence = match opened {
            Ended::Well(Ok(world)) => return Some(world),
            Ended::Well(Err(error)) => error.into(),
            other => self.cut_short(&other, "setup", limit, Exit::Broken),
        };
        self.outcome.add(evidence);
        None
    }

    async fn steps(&mut self, world: &mut W, context: &Context<W::Shared>) {
        for step in &self.scenario.steps {
            world.foresee(&step.phrase, &step.arguments, step.text.table.as_ref());
        }
        for (position, step) in self.scenario.steps.iter().enumerate() {
            let begun = Instant::now();
            let limit = self.limits.step.min(self.left());
            let text = self.outcome.steps[position].text.clone();
            self.phase(&format!("step `{text}`"), limit);
            self.event(RunEvent::StepStarted {
                scenario: self.id(),
                step: position,
                text: text.clone(),
            });
            // Call the handler inside the future to also catch a panic before its first await.
            let running =
                async { (step.run)(world, Inputs::new(&step.arguments, &step.text)).await };
            let ended = guarded(running, limit, context.interrupt.raised()).await;
            let evidence = match ended {
                Ended::Well(Ok(())) => None,
                Ended::Well(Err(error)) => Some(error.into()),
                other => {
                    Some(self.cut_short(&other, &format!("step `{text}`"), limit, Exit::Broken))
                }
            };
            let before = self.outcome.evidence.len();
            if let Some(evidence) = evidence {
                self.outcome.add(evidence.at(Some(position)));
            }
            self.stray_panics("a background task", Some(position));
            let exit = self.outcome.evidence[before..]
                .iter()
                .map(|one| one.verdict)
                .max();
            let exit = exit.unwrap_or(Exit::Passed);
            let record = &mut self.outcome.steps[position];
            (record.exit, record.took) = (Some(exit), begun.elapsed());
            let took = record.took;
            self.event(RunEvent::StepEnded {
                scenario: self.id(),
                step: position,
                exit,
                took,
            });
            if exit != Exit::Passed {
                return;
            }
        }
    }

    /// Runs the world's final checks after the last step.
    async fn settle(&mut self, world: &mut W, context: &Context<W::Shared>) {
        let limit = self.limits.close;
        self.phase("the final check", limit);
        let so_far = self.outcome.clone();
        let settling = async { world.settle(&so_far).await };
        match guarded(settling, limit, guard::ended(&context.interrupt)).await {
            Ended::Well(evidence) => evidence
                .into_iter()
                .for_each(|evidence| self.outcome.add(evidence)),
            other => {
                let evidence = self.cut_short(&other, "the final check", limit, Exit::Broken);
                self.outcome.add(evidence);
            }
        }
    }

    /// Waits for the observation period, and lets another scenario start in the meantime.
    async fn linger(&mut self, world: &W, context: &Context<W::Shared>) {
        let lingers = world.lingers(&self.outcome);
        if lingers.is_zero() {
            return;
        }
        self.phase("the observation period", lingers);
        self.slot.release();
        let begun = Instant::now();
        let watching = tokio::time::sleep(lingers);
        let interrupted = context.interrupt.raised();
        tokio::select! {
            () = watching => {}
            () = interrupted => {
                let message = "interrupted during the observation period";
                self.outcome.add(Evidence::new(Exit::Interrupted, message));
            }
        }
        self.lingered = begun.elapsed();
    }

    async fn close(&mut self, world: &mut W, context: &Context<W::Shared>) {
        self.outcome.took = self.begun.elapsed().saturating_sub(self.lingered);
        let limit = self.limits.close;
        self.phase("teardown", limit);
        let so_far = self.outcome.clone();
        let closing = async { world.close(&so_far).await };
        match guarded(closing, limit, context.interrupt.urgent()).await {
            Ended::Well(Closing {
                evidence,
                warnings,
                figures,
                history,
                excerpt,
                doubted,
                void,
            }) => {
                // List an ambiguous observation first, because it explains the apparent failures.
                let mut earlier = Vec::new();
                if doubted {
                    self.outcome.doubt();
                    earlier = std::mem::take(&mut self.outcome.evidence);
                }
                for evidence in evidence.into_iter().chain(earlier) {
                    self.outcome.add(evidence);
                }
                if let Some(reason) = void {
                    self.outcome.void(reason);
                }
                self.outcome.warnings = warnings;
                self.outcome.figures = figures;
                self.outcome.history = history;
                self.outcome.excerpt = excerpt;
            }
            other => {
                let evidence = self.cut_short(&other, "teardown", limit, Exit::Broken);
                self.outcome.add(evidence);
            }
        }
    }

    fn cut_short<T>(&self, ended: &Ended<T>, what: &str, limit: Duration, late: Exit) -> Evidence {
        match ended {
            Ended::Panicked(panic) => Evidence::new(
                Exit::Broken,
                guard::describe(&**panic, &guard::panics(), what),
            ),
            Ended::Interrupted => {
                Evidence::new(Exit::Interrupted, format!("interrupted during {what}"))
            }
            Ended::TooLate | Ended::Well(_)
                if self.left().is_zero() && !matches!(what, "teardown" | "the final check") =>
            {
                let limit = self.limits.scenario;
                Evidence::new(
                    late,
                    format!("the scenario timed out after {limit:?} during {what}"),
                )
            }
            Ended::TooLate | Ended::Well(_) => {
                Evidence::new(late, format!("{what} timed out after {limit:?}"))
            }
        }
    }

    /// Records panics of tasks that were spawned on this thread and never awaited.
    fn stray_panics(&mut self, what: &str, step: Option<usize>) {
        for panic in guard::panics() {
            let message = format!("the harness panicked in {what}: {panic}");
            self.outcome
                .add(Evidence::new(Exit::Broken, message).at(step));
        }
    }
}
