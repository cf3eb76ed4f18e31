//! Builds a [`Plan`] by matching the steps of the selected scenarios with their definitions.
//!
//! Building the plan fails if a step is undefined or ambiguous, or uses a name that the manifest
//! does not define.

use std::collections::{BTreeMap, HashSet};
use std::num::NonZeroUsize;
use std::sync::Arc;

use super::event::ScenarioId;
use super::outcome::ScenarioOutcome;
use super::world::ScenarioInfo;
use crate::library::definition::Handler;
use crate::library::lookup::Lookup;
use crate::{
    Arguments, CompiledLibrary, Inputs, Problem, ProblemKind, Problems, Scenario, ScenarioIssue,
    Step, StepError, StepIssue, StepText,
};

/// The validated scenarios of a run.
pub struct Plan<W> {
    /// The scenarios in start order.
    pub(crate) scenarios: Vec<Arc<PlannedScenario<W>>>,
    /// The results that are taken from an earlier run.
    pub(crate) reused: BTreeMap<ScenarioId, ScenarioOutcome>,
}

/// A scenario whose steps have all been matched.
pub(crate) struct PlannedScenario<W> {
    pub(crate) info: Arc<ScenarioInfo>,
    pub(crate) steps: Vec<PlannedStep<W>>,
}

/// A step with its handler and parsed arguments.
pub(crate) struct PlannedStep<W> {
    pub(crate) text: StepText,
    /// The expression of the matching step definition.
    pub(crate) expression: String,
    pub(crate) arguments: Arguments,
    pub(crate) run: Handler<W>,
}

impl<W> PlannedStep<W> {
    fn duplicate(&self) -> Self {
        Self {
            text: self.text.clone(),
            expression: self.expression.clone(),
            arguments: self.arguments.clone(),
            run: Arc::clone(&self.run),
        }
    }
}

impl<W> Plan<W> {
    /// Matches scenarios against a step library.
    ///
    /// # Errors
    /// Returns every problem in the scenarios. A problem in a `Background` or a `Scenario Outline`
    /// is reported only once, even though it affects several scenarios.
    pub fn new(
        scenarios: &[Arc<Scenario>],
        library: &CompiledLibrary<W>,
        seed: u64,
    ) -> Result<Self, Problems> {
        let mut problems: Vec<Problem> = Vec::new();
        let mut planned = Vec::new();
        for (number, scenario) in scenarios.iter().enumerate() {
            let mut steps = Vec::new();
            let mut expressions = Vec::new();
            for step in &scenario.steps {
                match library.find(step.kind, &step.text) {
                    Lookup::Match {
                        step: index,
                        arguments,
                    } => {
                        let definition = &library.steps()[index];
                        let issues = definition.validate(Inputs::new(&arguments, step));
                        problems.extend(issues.into_iter().map(|issue| {
                            let StepIssue { row, message, help } = issue;
                            check_problem(scenario, Some(step), row, message, help)
                        }));
                        expressions.push(definition.expression.as_str());
                        steps.push(PlannedStep {
                            expression: definition.expression.clone(),
                            text: step.clone(),
                            arguments,
                            run: Arc::clone(&definition.run),
                        });
                    }
                    other => problems.push(problem(scenario, step, library, other)),
                }
            }
            if steps.len() < scenario.steps.len() {
                continue;
            }
            let pairs: Vec<(&str, &Arguments)> = expressions
                .iter()
                .copied()
                .zip(steps.iter().map(|step| &step.arguments))
                .collect();
            for ScenarioIssue {
                step,
                row,
                line,
                message,
                help,
            } in library.check_scenario(scenario, &pairs)
            {
                let step = step.and_then(|step| scenario.steps.get(step));
                if step.is_some() {
                    problems.push(check_problem(scenario, step, row, message, help));
                } else {
                    let kind = ProblemKind::Check { message, help };
                    let line = line.unwrap_or(scenario.line);
                    problems.push(Problem::at_line(&scenario.text, line, kind));
                }
            }
            let info = Arc::new(info(ScenarioId(number), scenario, seed));
            planned.push(Arc::new(PlannedScenario { info, steps }));
        }
        if problems.is_empty() {
            return Ok(Self {
                scenarios: planned,
                reused: BTreeMap::new(),
            });
        }
        let mut reported = HashSet::new();
        problems.retain(|problem| reported.insert((problem.location(), problem.kind.to_string())));
        Err(Problems { problems })
    }

    /// Returns a plan that runs every scenario the given number of times.
    ///
    /// All repetitions of a scenario use the same seed. Different results therefore cannot be
    /// caused by the harness's random choices.
    #[must_use]
    pub fn repeated(self, times: NonZeroUsize) -> Self {
        let times = times.get();
        if times == 1 {
            return self;
        }
        let mut scenarios = Vec::with_capacity(self.scenarios.len() * times);
        for repetition in 1..=times {
            for scenario in &self.scenarios {
                let info = ScenarioInfo {
                    id: ScenarioId(scenarios.len()),
                    name: format!("{} ({repetition} of {times})", scenario.info.name),
                    repetition: Some(repetition),
                    ..ScenarioInfo::clone(&scenario.info)
                };
                scenarios.push(Arc::new(PlannedScenario {
                    info: Arc::new(info),
                    steps: scenario.steps.iter().map(PlannedStep::duplicate).collect(),
                }));
            }
        }
        Self { scenarios, ..self }
    }

    /// Reports `outcome` for a scenario instead of running it.
    pub fn reuse(&mut self, scenario: ScenarioId, outcome: ScenarioOutcome) {
        self.reused.insert(scenario, outcome);
    }

    /// Runs all steps on an existing [`World`](crate::World) and stops at the first error.
    pub async fn run_steps(&self, world: &mut W) -> Result<(), StepError> {
        for step in self.scenarios.iter().flat_map(|scenario| &scenario.steps) {
            (step.run)(world, Inputs::new(&step.arguments, &step.text)).await?;
        }
        Ok(())
    }

    pub fn infos(&self) -> impl Iterator<Item = &Arc<ScenarioInfo>> {
        self.scenarios.iter().map(|scenario| &scenario.info)
    }
}

fn info(id: ScenarioId, scenario: &Scenario, seed: u64) -> ScenarioInfo {
    ScenarioInfo {
        id,
        path: scenario.text.path.clone(),
        feature: scenario.feature.clone(),
        rule: scenario.rule.clone(),
        name: scenario.name.clone(),
        line: scenario.line,
        tags: scenario.tags.clone(),
        seed: scenario_seed(seed, &scenario.feature, &scenario.name),
        repetition: None,
        cell: None,
    }
}

/// Computes a scenario's seed by hashing the run's seed, the feature name and the scenario name.
/// The hash function is FNV-1a, because its output is the same on all machines and Rust versions.
fn scenario_seed(seed: u64, feature: &str, name: &str) -> u64 {
    let bytes = seed
        .to_le_bytes()
        .into_iter()
        .chain(feature.bytes())
        .chain([0])
        .chain(name.bytes());
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// Converts a validation error into a [`Problem`] that points to the table row or the step.
fn check_problem(
    scenario: &Scenario,
    step: Option<&StepText>,
    row: Option<usize>,
    message: String,
    help: Option<String>,
) -> Problem {
    let table = step.and_then(|step| step.table.as_ref());
    let line = row.and_then(|row| table?.lines.get(row).copied());
    let kind = ProblemKind::Check { message, help };
    match line {
        Some(line) => Problem::at_line(&scenario.text, line, kind),
        None => Problem {
            kind,
            text: Arc::clone(&scenario.text),
            span: step.map_or(0..0, |step| step.span.clone()),
        },
    }
}

fn problem<W>(
    scenario: &Scenario,
    step: &StepText,
    library: &CompiledLibrary<W>,
    lookup: Lookup,
) -> Problem {
    let text = step.text.clone();
    let mut span = step.span.clone();
    let kind = match lookup {
        Lookup::Undefined { nearest } => ProblemKind::Undefined {
            text,
            kind: step.kind,
            nearest,
        },
        Lookup::WrongKind { step: index } => ProblemKind::WrongKind {
            text,
            expected: library.steps()[index].kind,
            actual: step.kind,
        },
        Lookup::Ambiguous { steps } => ProblemKind::Ambiguous {
            text,
            expressions: steps
                .iter()
                .map(|index| &library.steps()[*index])
                .map(Step::label)
                .collect(),
        },
        Lookup::InvalidValue {
            kind,
            text,
            reason,
            range,
        } => {
            if step.verbatim {
                span = step.text_start + range.start..step.text_start + range.end;
            }
            ProblemKind::from_value_error(kind, text, reason)
        }
        Lookup::Match { .. } => unreachable!("a matched step is not a problem"),
    };
    Problem {
        kind,
        text: Arc::clone(&scenario.text),
        span,
    }
}
