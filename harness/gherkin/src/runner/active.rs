//! Tracks the phase and deadline of each running scenario, so that the runner can abandon a
//! scenario whose thread is blocked.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rehearsal_report::{Evidence, RunEvent, ScenarioId, ScenarioOutcome};
use rehearsal_run::guard::INTERRUPT_GRACE;
use rehearsal_run::{Exit, Interrupt};

use super::plan::PlannedScenario;
use super::project::Limits;
use super::thread;

/// The scenarios that are currently running.
pub(super) struct ActiveScenarios {
    limits: Limits,
    running: BTreeMap<ScenarioId, Running>,
}

struct Running {
    started: Instant,
    /// The name of the current phase for error messages, such as `setup` or `teardown`.
    phase: String,
    deadline: Instant,
    interrupted: bool,
    /// The outcome to report if the thread stops responding.
    partial_outcome: ScenarioOutcome,
    step: Option<usize>,
}

impl ActiveScenarios {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            limits,
            running: BTreeMap::new(),
        }
    }

    pub(super) fn insert<W>(&mut self, scenario: &PlannedScenario<W>) {
        let now = Instant::now();
        let running = Running {
            started: now,
            phase: "setup".to_owned(),
            deadline: now + self.limits.scenario + self.limits.grace,
            interrupted: false,
            partial_outcome: ScenarioOutcome::started(thread::steps(scenario)),
            step: None,
        };
        self.running.insert(scenario.info.id, running);
    }

    /// Updates the state of the event's scenario. Returns false if that scenario was abandoned, so
    /// that reports skip the event.
    pub(super) fn record_event(&mut self, event: &RunEvent) -> bool {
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
                duration,
            } => {
                let Some(running) = self.running.get_mut(scenario) else {
                    return false;
                };
                let record = &mut running.partial_outcome.steps[*step];
                record.exit = Some(*exit);
                record.duration = *duration;
                running.step = None;
                true
            }
            RunEvent::ScenarioNote { scenario, .. } => self.running.contains_key(scenario),
            _ => true,
        }
    }

    pub(super) fn set_phase(&mut self, scenario: ScenarioId, phase: String, timeout: Duration) {
        if let Some(running) = self.running.get_mut(&scenario) {
            running.phase = phase;
            running.deadline = Instant::now() + timeout + self.limits.grace;
        }
    }

    pub(super) fn remove(&mut self, scenario: ScenarioId) {
        self.running.remove(&scenario);
    }

    /// Abandons the scenarios that are past their deadline and returns their outcomes.
    pub(super) fn abandon_blocked(
        &mut self,
        interrupt: &Interrupt,
    ) -> Vec<(ScenarioId, ScenarioOutcome)> {
        let now = Instant::now();
        let grace = self.limits.grace;
        // An interrupt brings the deadlines forward. The first interrupt does so once per scenario,
        // and lets a teardown finish. The second one (`is_urgent`) applies to every phase.
        for running in self.running.values_mut() {
            if interrupt.is_urgent() {
                running.deadline = running.deadline.min(now + grace);
            } else if interrupt.is_raised() && !running.interrupted && running.phase != "teardown" {
                running.interrupted = true;
                running.deadline = running.deadline.min(now + INTERRUPT_GRACE + grace);
            }
        }
        let blocked: Vec<ScenarioId> = self
            .running
            .iter()
            .filter(|(_, running)| running.deadline < now)
            .map(|(scenario, _)| *scenario)
            .collect();
        blocked
            .into_iter()
            .filter_map(|scenario| {
                let running = self.running.remove(&scenario)?;
                let mut outcome = running.partial_outcome;
                let message = format!(
                    "{} blocked its thread, so the scenario was abandoned without cleanup",
                    running.phase
                );
                outcome.add(Evidence::new(Exit::HarnessError, message).at_step(running.step));
                if let Some(step) = running.step {
                    outcome.steps[step].exit = Some(Exit::HarnessError);
                }
                outcome.duration = running.started.elapsed();
                Some((scenario, outcome))
            })
            .collect()
    }
}
