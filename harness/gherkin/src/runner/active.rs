//! Tracks the phase and deadline of each running scenario, so that a blocked one can be abandoned.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::event::{RunEvent, ScenarioId};
use super::guard::COURTESY;
use super::interrupt::Interrupt;
use super::outcome::{Evidence, ScenarioOutcome};
use super::plan::Planned;
use super::project::Limits;
use super::thread;
use crate::Exit;

/// The scenarios that are currently running.
pub(super) struct Active {
    limits: Limits,
    running: BTreeMap<ScenarioId, Running>,
}

struct Running {
    begun: Instant,
    /// The current phase, as named in error messages.
    phase: String,
    until: Instant,
    interrupted: bool,
    /// The outcome to report if the thread stops responding.
    so_far: ScenarioOutcome,
    step: Option<usize>,
}

impl Active {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            limits,
            running: BTreeMap::new(),
        }
    }

    pub(super) fn enter<W>(&mut self, scenario: &Planned<W>) {
        let now = Instant::now();
        let running = Running {
            begun: now,
            phase: "setup".to_owned(),
            until: now + self.limits.scenario + self.limits.grace,
            interrupted: false,
            so_far: ScenarioOutcome::begun(thread::steps(scenario)),
            step: None,
        };
        self.running.insert(scenario.info.id, running);
    }

    /// Records an event and returns whether to forward it. Events of abandoned scenarios are
    /// dropped.
    pub(super) fn follow(&mut self, event: &RunEvent) -> bool {
        match event {
            RunEvent::StepStarted { scenario, step, .. } => self
                .running
                .get_mut(scenario)
                .map(|running| running.step = Some(*step))
                .is_some(),
            RunEvent::StepEnded {
                scenario,
                step,
                exit,
                took,
            } => {
                let Some(running) = self.running.get_mut(scenario) else {
                    return false;
                };
                let record = &mut running.so_far.steps[*step];
                (record.exit, record.took) = (Some(*exit), *took);
                running.step = None;
                true
            }
            RunEvent::ScenarioNote { scenario, .. } => self.running.contains_key(scenario),
            _ => true,
        }
    }

    pub(super) fn phase(&mut self, scenario: ScenarioId, what: String, within: Duration) {
        if let Some(running) = self.running.get_mut(&scenario) {
            running.phase = what;
            running.until = Instant::now() + within + self.limits.grace;
        }
    }

    pub(super) fn leave(&mut self, scenario: ScenarioId) {
        self.running.remove(&scenario);
    }

    /// Abandons the scenarios that are past their deadline and returns their outcomes.
    pub(super) fn abandon_blocked(
        &mut self,
        interrupt: &Interrupt,
    ) -> Vec<(ScenarioId, ScenarioOutcome)> {
        let now = Instant::now();
        let grace = self.limits.grace;
        for running in self.running.values_mut() {
            if interrupt.is_urgent() {
                running.until = running.until.min(now + grace);
            } else if interrupt.is_raised() && !running.interrupted && running.phase != "teardown" {
                running.interrupted = true;
                running.until = running.until.min(now + COURTESY + grace);
            }
        }
        let blocked: Vec<ScenarioId> = self
            .running
            .iter()
            .filter(|(_, running)| running.until < now)
            .map(|(scenario, _)| *scenario)
            .collect();
        blocked
            .into_iter()
            .filter_map(|scenario| {
                let running = self.running.remove(&scenario)?;
                let mut outcome = running.so_far;
                let message = format!(
                    "{} blocked its thread, so the scenario was abandoned without cleanup",
                    running.phase
                );
                outcome.add(Evidence::new(Exit::Broken, message).at(running.step));
                if let Some(step) = running.step {
                    outcome.steps[step].exit = Some(Exit::Broken);
                }
                outcome.took = running.begun.elapsed();
                Some((scenario, outcome))
            })
            .collect()
    }
}
