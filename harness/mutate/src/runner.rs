//! Runs groups of scenarios for mutation testing. Each group gets its own database and queue
//! servers, as if it were a separate `rehearse run` command.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rehearsal::internal::steps::ScenarioWorld;
use rehearsal::internal::suite::Suite;
use rehearsal_core::private_dir::create_output_dir;
use rehearsal_gherkin as gherkin;
use rehearsal_gherkin::{
    CompiledLibrary, Limits, Plan, Project as _, RunEvent, RunInfo, RunOptions, Scenario,
    ScenarioOutcome, new_run_id,
};
use rehearsal_manifest::{Command, Manifest, Template};
use rehearsal_run::{Exit, Interrupt};

use crate::error::MutateError;
use crate::mutant::BuildChange;
use crate::progress::Progress;

/// A callback that is called whenever a scenario finishes. It receives the progress callback, the
/// scenario's index in the list that was run, and the outcome.
pub(crate) type OnFinished<'e> =
    dyn FnMut(&mut dyn FnMut(Progress<'_>), usize, &ScenarioOutcome) + 'e;

/// The state shared by all runs.
pub(crate) struct Runner<'a> {
    pub(crate) suite: &'a Suite,
    pub(crate) library: CompiledLibrary<ScenarioWorld>,
    pub(crate) scenarios: Vec<Arc<Scenario>>,
    pub(crate) info: &'a RunInfo,
    pub(crate) jobs: NonZeroUsize,
    pub(crate) idle_timeout: Duration,
    pub(crate) interrupt: &'a Interrupt,
    pub(crate) on_progress: &'a mut (dyn FnMut(Progress<'_>) + 'a),
    pub(crate) runs: usize,
    /// How long each scenario took without mutations, keyed by the scenario's index. The value is
    /// `None` if the scenario did not pass.
    pub(crate) baseline: BTreeMap<usize, Option<Duration>>,
}

impl Runner<'_> {
    /// Returns the scenarios in `wanted` that pass without mutations, fastest first. Results are
    /// cached, so each scenario runs only once.
    pub(crate) fn passing(&mut self, wanted: &BTreeSet<usize>) -> Result<Vec<usize>, MutateError> {
        let unknown = wanted
            .iter()
            .filter(|scenario| !self.baseline.contains_key(scenario));
        let unknown: Vec<usize> = unknown.copied().collect();
        if !unknown.is_empty() {
            self.run_baseline(&unknown)?;
        }
        let duration = |index: &usize| Some((self.baseline[index]?, *index));
        let mut passing: Vec<(Duration, usize)> = wanted.iter().filter_map(duration).collect();
        passing.sort_unstable();
        Ok(passing.into_iter().map(|(_, index)| index).collect())
    }

    fn run_baseline(&mut self, indexes: &[usize]) -> Result<(), MutateError> {
        let scenarios = indexes.len();
        (self.on_progress)(Progress::Baseline { scenarios });
        let unmutated: Vec<Arc<Scenario>> = indexes
            .iter()
            .map(|index| Arc::clone(&self.scenarios[*index]))
            .collect();
        let name = self.next_name("suite");
        let outcomes = self.run(&name, &unmutated, None, None, &mut |_, _, _| {})?;
        if self.interrupt.is_raised() {
            return Err(MutateError::Interrupted);
        }
        for (index, outcome) in indexes.iter().zip(outcomes) {
            let passed = outcome.verdict == Exit::Passed;
            self.baseline
                .insert(*index, passed.then_some(outcome.duration));
            if !passed {
                let scenario = &self.scenarios[*index];
                (self.on_progress)(Progress::BaselineFailed {
                    scenario,
                    outcome: &outcome,
                });
            }
        }
        Ok(())
    }

    /// Returns a unique directory name for the next run.
    pub(crate) fn next_name(&mut self, prefix: &str) -> String {
        self.runs += 1;
        format!("{prefix}-{}", self.runs)
    }

    pub(crate) fn is_valid(&self, scenario: &Arc<Scenario>) -> bool {
        let alone = std::slice::from_ref(scenario);
        Plan::new(alone, &self.library, self.info.seed).is_ok()
    }

    /// Returns the idle timeout for a mutated scenario. The configured timeout doubles until it
    /// reaches twice the scenario's normal duration.
    pub(crate) fn idle_timeout_for(&self, scenario: usize) -> Duration {
        let duration = self.baseline.get(&scenario).copied().flatten();
        scale_timeout(self.idle_timeout, duration.unwrap_or_default())
    }

    /// Runs scenarios with a fresh set of servers. If `idle_timeout` is `None`, the timeouts from
    /// the manifest are used unchanged.
    pub(crate) fn run(
        &mut self,
        name: &str,
        scenarios: &[Arc<Scenario>],
        build_change: Option<BuildChange>,
        idle_timeout: Option<Duration>,
        on_finished: &mut OnFinished<'_>,
    ) -> Result<Vec<Arc<ScenarioOutcome>>, MutateError> {
        if scenarios.is_empty() {
            return Ok(Vec::new());
        }
        let mut manifest = (**self.suite.manifest()).clone();
        if let Some(idle_timeout) = idle_timeout {
            let limits = &mut manifest.limits;
            limits.idle = limits.idle.min(idle_timeout);
            limits.step = limits.step.min(idle_timeout.mul_f64(4.0 / 3.0));
        }
        if let Some(BuildChange { build, prepare }) = build_change {
            apply_code_mutant(&mut manifest, &build, &prepare);
        }
        let suite = Arc::new(self.suite.with_manifest(manifest));
        let plan = Plan::new(scenarios, &self.library, self.info.seed)
            .map_err(|problems| MutateError::Invalid(problems.to_string()))?;
        let directory: PathBuf = self.info.directory.join(name);
        let failure = |error: std::io::Error| MutateError::Harness {
            reason: format!("cannot create {}: {error}", directory.display()),
        };
        create_output_dir(&directory).map_err(failure)?;
        let info = Arc::new(RunInfo {
            id: new_run_id(),
            directory,
            ..self.info.clone()
        });
        let options = RunOptions {
            fail_fast: None,
            jobs: self.jobs,
            spare: 0,
            // Keep the original step limit here, because a step may specify its own, longer
            // timeout.
            limits: Limits {
                step: self.suite.limits().step,
                ..suite.limits()
            },
        };
        let on_progress = &mut *self.on_progress;
        let mut listener = |event: &RunEvent| {
            if let RunEvent::ScenarioEnded { scenario, outcome } = event {
                on_finished(on_progress, scenario.0, outcome);
            }
        };
        let result =
            gherkin::rehearse(&suite, &plan, &info, options, self.interrupt, &mut listener);
        let failure = result.evidence.iter();
        let mut failure = failure.filter(|one| one.verdict != Exit::Passed);
        if let Some(evidence) = failure.next() {
            return Err(MutateError::Harness {
                reason: evidence.message.clone(),
            });
        }
        let outcomes = result.scenarios.into_iter();
        Ok(outcomes.map(|(_, outcome)| outcome).collect())
    }
}

fn scale_timeout(mut idle_timeout: Duration, duration: Duration) -> Duration {
    while idle_timeout < 2 * duration {
        idle_timeout *= 2;
    }
    idle_timeout
}

fn apply_code_mutant(
    manifest: &mut Manifest,
    build: &[String],
    prepare: &BTreeMap<String, String>,
) {
    if !build.is_empty() {
        manifest.build = build.iter().map(|line| shell(line)).collect();
    } else if let Some(build) = manifest.mutants.build.take() {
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
        inputs: None,
        image: None,
        line: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_is_at_least_twice_normal_duration() {
        let timeout_for = |duration| {
            scale_timeout(Duration::from_secs(15), Duration::from_secs(duration)).as_secs()
        };
        assert_eq!([0, 7, 8, 40].map(timeout_for), [15, 15, 30, 120]);
    }
}
