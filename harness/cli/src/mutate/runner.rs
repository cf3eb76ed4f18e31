//! Runs batches of scenarios. Each batch gets its own servers, like a normal run of a suite.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rehearsal::internal::steps::ScenarioWorld;
use rehearsal::internal::suite::Suite;
use rehearsal_core::private_dir::create_output_dir;
use rehearsal_gherkin as gherkin;
use rehearsal_gherkin::{
    Compiled, Exit, Interrupt, Limits, Plan, Project as _, RunEvent, RunInfo, RunOptions, Scenario,
    ScenarioOutcome, Selection, Selector, new_run_id,
};
use rehearsal_manifest::{Command, Manifest, Template};

use super::course::{Progress, ProveError};
use super::variant::{Made, Variant};
use super::{claim, wire};

/// A callback for each finished scenario.
pub(super) type Ended<'e> = dyn FnMut(&mut dyn FnMut(Progress<'_>), usize, &ScenarioOutcome) + 'e;

/// The state shared by all runs.
pub(super) struct Runner<'a> {
    pub(super) suite: &'a Suite,
    pub(super) vocabulary: Compiled<ScenarioWorld>,
    pub(super) scenarios: Vec<Arc<Scenario>>,
    pub(super) info: &'a RunInfo,
    pub(super) jobs: NonZeroUsize,
    pub(super) patience: Duration,
    pub(super) interrupt: &'a Interrupt,
    pub(super) tell: &'a mut (dyn FnMut(Progress<'_>) + 'a),
    pub(super) runs: usize,
    /// The duration of each scenario that has run without mutations, or `None` if it did not pass.
    pub(super) baseline: BTreeMap<usize, Option<Duration>>,
}

impl Runner<'_> {
    /// Runs a scenario without faults and derives the protocol mutants from its calls. Also returns
    /// that scenario, which the caller must append to the suite.
    pub(super) fn wires(&mut self) -> Result<(Arc<Scenario>, Vec<Variant>), ProveError> {
        let directory = self.info.directory.join("protocol");
        let broken = |error: std::io::Error| ProveError::Broken {
            reason: format!("cannot write {}: {error}", directory.display()),
        };
        create_output_dir(&directory).map_err(broken)?;
        let file = directory.join("protocol.feature");
        fs::write(&file, wire::PLAIN).map_err(broken)?;
        let selection = Selection {
            places: vec![Selector::Path(file)],
            ..Selection::default()
        };
        let picked = selection.pick();
        let picked = picked.map_err(|error| ProveError::Invalid(error.to_string()))?;
        let outcomes = self.run("protocol", &picked, None, None, &mut |_, _, _| {})?;
        let history = outcomes.first().and_then(|outcome| outcome.history.clone());
        let entries = history.and_then(|history| wire::entries(&history));
        let Some((entries, scenario)) = entries.zip(picked.into_iter().next()) else {
            let reason =
                "cannot generate protocol mutants: the run without faults produced no history"
                    .to_owned();
            return Err(ProveError::Broken { reason });
        };
        let variants = wire::wire(self.suite.manifest(), &entries, &self.scenarios);
        Ok((scenario, variants))
    }

    /// Returns the scenarios in `wanted` that pass without mutations, fastest first. Each scenario
    /// runs once, when it is first needed.
    pub(super) fn green(&mut self, wanted: &BTreeSet<usize>) -> Result<Vec<usize>, ProveError> {
        let unknown = wanted.iter().filter(|it| !self.baseline.contains_key(it));
        let unknown: Vec<usize> = unknown.copied().collect();
        if !unknown.is_empty() {
            self.run_unchanged(&unknown)?;
        }
        let took = |place: &usize| Some((self.baseline[place]?, *place));
        let mut green: Vec<(Duration, usize)> = wanted.iter().filter_map(took).collect();
        green.sort_unstable();
        Ok(green.into_iter().map(|(_, place)| place).collect())
    }

    fn run_unchanged(&mut self, places: &[usize]) -> Result<(), ProveError> {
        let scenarios = places.len();
        (self.tell)(Progress::Suite { scenarios });
        let plain: Vec<Arc<Scenario>> = places
            .iter()
            .map(|place| Arc::clone(&self.scenarios[*place]))
            .collect();
        let name = self.next_name("suite");
        let outcomes = self.run(&name, &plain, None, None, &mut |_, _, _| {})?;
        if self.interrupt.is_raised() {
            return Err(ProveError::Interrupted);
        }
        for (place, outcome) in places.iter().zip(outcomes) {
            let is_green = outcome.verdict == Exit::Passed;
            self.baseline
                .insert(*place, is_green.then_some(outcome.took));
            if !is_green {
                let scenario = &self.scenarios[*place];
                (self.tell)(Progress::NotGreen {
                    scenario,
                    outcome: &outcome,
                });
            }
        }
        Ok(())
    }

    /// Returns a unique directory name for the next run.
    pub(super) fn next_name(&mut self, of: &str) -> String {
        self.runs += 1;
        format!("{of}-{}", self.runs)
    }

    pub(super) fn is_valid(&self, scenario: &Arc<Scenario>) -> bool {
        let alone = std::slice::from_ref(scenario);
        Plan::new(alone, &self.vocabulary, self.info.seed).is_ok()
    }

    /// Returns the idle timeout for a mutated scenario: the configured value, doubled until it is
    /// at least twice the scenario's normal duration.
    pub(super) fn patience_with(&self, scenario: usize) -> Duration {
        let took = self.baseline.get(&scenario).copied().flatten();
        enough(self.patience, took.unwrap_or_default())
    }

    /// Runs scenarios in a fresh environment. Without an idle timeout, the manifest's limits apply.
    pub(super) fn run(
        &mut self,
        name: &str,
        scenarios: &[Arc<Scenario>],
        made: Option<Made>,
        patience: Option<Duration>,
        ended: &mut Ended<'_>,
    ) -> Result<Vec<Arc<ScenarioOutcome>>, ProveError> {
        if scenarios.is_empty() {
            return Ok(Vec::new());
        }
        let mut manifest = (**self.suite.manifest()).clone();
        if let Some(patience) = patience {
            let limits = &mut manifest.limits;
            limits.quiet = limits.quiet.min(patience);
            limits.step = limits.step.min(patience.mul_f64(4.0 / 3.0));
        }
        match made {
            Some(Made::Defect { build, prepare }) => with_defects(&mut manifest, &build, &prepare),
            Some(Made::Claim(name)) => claim::raise(&mut manifest, &name),
            None => {}
        }
        let suite = Arc::new(self.suite.with(manifest));
        let plan = Plan::new(scenarios, &self.vocabulary, self.info.seed)
            .map_err(|problems| ProveError::Invalid(problems.to_string()))?;
        let directory: PathBuf = self.info.directory.join(name);
        let broken = |error: std::io::Error| ProveError::Broken {
            reason: format!("cannot create {}: {error}", directory.display()),
        };
        create_output_dir(&directory).map_err(broken)?;
        let info = Arc::new(RunInfo {
            id: new_run_id(),
            directory,
            ..self.info.clone()
        });
        let options = RunOptions {
            fail_fast: None,
            jobs: self.jobs,
            spare: 0,
            // Keep the original hard limit, so that a step with an explicit timeout is not cut
            // short.
            limits: Limits {
                step: self.suite.limits().step,
                ..suite.limits()
            },
        };
        let tell = &mut *self.tell;
        let mut listener = |event: &RunEvent| {
            if let RunEvent::ScenarioEnded { scenario, outcome } = event {
                ended(tell, scenario.0, outcome);
            }
        };
        let result =
            gherkin::rehearse(&suite, &plan, &info, options, self.interrupt, &mut listener);
        let broken = result.evidence.iter();
        let mut broken = broken.filter(|one| one.verdict != Exit::Passed);
        if let Some(evidence) = broken.next() {
            return Err(ProveError::Broken {
                reason: evidence.message.clone(),
            });
        }
        let outcomes = result.scenarios.into_iter();
        Ok(outcomes.map(|(_, outcome)| outcome).collect())
    }
}

fn enough(mut patience: Duration, took: Duration) -> Duration {
    while patience < 2 * took {
        patience *= 2;
    }
    patience
}

fn with_defects(manifest: &mut Manifest, build: &[String], prepare: &BTreeMap<String, String>) {
    if !build.is_empty() {
        manifest.build = build.iter().map(|line| shell(line)).collect();
    } else if let Some(build) = manifest.defects.build.take() {
        manifest.build = build;
    }
    for (name, value) in prepare {
        for command in &mut manifest.prepare {
            let value = Template::literal(value);
            command.environment.insert(name.clone(), value);
        }
    }
}

/// Wraps a mutant's build command in a shell.
fn shell(line: &str) -> Command {
    let words = ["sh", "-c", line].map(Template::literal);
    Command {
        words: words.to_vec(),
        environment: BTreeMap::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_scenario_gets_twice_its_own_time_at_least() {
        let of = |took| enough(Duration::from_secs(15), Duration::from_secs(took)).as_secs();
        assert_eq!([0, 7, 8, 40].map(of), [15, 15, 30, 120]);
    }
}
