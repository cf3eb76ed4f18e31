//! Builds a [`Plan`] by matching the steps of the selected scenarios with their definitions.
//!
//! Building the plan fails if a step is undefined or ambiguous, or uses a name that the manifest
//! does not define.

use std::collections::{BTreeMap, HashSet};
use std::num::NonZeroUsize;
use std::sync::Arc;

use rehearsal_core::ids::MessageName;
use rehearsal_report::{ScenarioId, ScenarioInfo, ScenarioOutcome};

use crate::feature::description;
use crate::library::definition::Handler;
use crate::library::lookup::Lookup;
use crate::{
    Arguments, CompiledLibrary, Inputs, Problem, ProblemKind, Problems, Scenario, ScenarioIssue,
    Step, StepError, StepIssue, StepText, Suggestion,
};

/// More suggestions than this are no longer a hint, but a list to study.
const MAX_SUGGESTIONS: usize = 3;

/// Only this many problems get suggestions. Each costs a search of the whole library, and a suite from
/// another project can have thousands of undefined steps.
const MAX_PROBLEMS_WITH_SUGGESTIONS: usize = 20;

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
    pub(crate) is_untimed: bool,
}

impl<W> PlannedStep<W> {
    fn duplicate(&self) -> Self {
        Self {
            text: self.text.clone(),
            expression: self.expression.clone(),
            arguments: self.arguments.clone(),
            run: Arc::clone(&self.run),
            is_untimed: self.is_untimed,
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
        let mut reported = HashSet::new();
        for (number, scenario) in scenarios.iter().enumerate() {
            let (steps, found) = match_scenario(scenario, library);
            for problem in ignored_steps(scenario, library).into_iter().chain(found) {
                if reported.insert((problem.location(), problem.kind.to_string())) {
                    problems.push(if problems.len() < MAX_PROBLEMS_WITH_SUGGESTIONS {
                        with_suggestions(problem, scenario, &steps, library)
                    } else {
                        problem
                    });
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

/// Matches the steps of `scenario`. Returns those that have a definition, and all problems.
fn match_scenario<W>(
    scenario: &Scenario,
    library: &CompiledLibrary<W>,
) -> (Vec<PlannedStep<W>>, Vec<Problem>) {
    let mut steps = Vec::<PlannedStep<W>>::new();
    let mut problems = Vec::new();
    for step in &scenario.steps {
        let (definition, mut arguments) = match library.find(step.kind, &step.text) {
            Lookup::Match { step, arguments } => (&library.steps()[step], arguments),
            other => {
                problems.push(problem(scenario, step, library, other));
                continue;
            }
        };
        let mut issues = Vec::new();
        if arguments.means_all_messages() {
            match messages_of(&steps) {
                Ok(messages) => arguments.set_all_messages(&messages),
                Err(error) => issues.push(error.into()),
            }
        }
        issues.extend(definition.validate(Inputs::new(&arguments, step)));
        problems.extend(issues.into_iter().map(|StepIssue { row, message, help }| {
            check_problem(scenario, Some(step), row, message, help)
        }));
        steps.push(PlannedStep {
            expression: definition.expression.clone(),
            text: step.clone(),
            arguments,
            run: Arc::clone(&definition.run),
            is_untimed: definition.is_untimed,
        });
    }
    // The checks of the whole scenario run only if every step has a definition.
    if steps.len() < scenario.steps.len() {
        return (steps, problems);
    }
    let pairs = steps
        .iter()
        .map(|step| (step.expression.as_str(), &step.arguments));
    for issue in library.check_scenario(scenario, &pairs.collect::<Vec<_>>()) {
        let ScenarioIssue {
            step,
            row,
            line,
            message,
            help,
        } = issue;
        let step = step.and_then(|step| scenario.steps.get(step));
        problems.push(if step.is_some() {
            check_problem(scenario, step, row, message, help)
        } else {
            let kind = ProblemKind::Check { message, help };
            Problem::at_line(&scenario.text, line.unwrap_or(scenario.line), kind)
        });
    }
    (steps, problems)
}

/// Returns what `all messages` means after the steps `earlier`.
fn messages_of<W>(earlier: &[PlannedStep<W>]) -> Result<Vec<MessageName>, StepError> {
    let mut seen = HashSet::new();
    let named = earlier.iter().flat_map(|step| step.arguments.messages());
    let named: Vec<MessageName> = named
        .filter(|message| seen.insert(*message))
        .cloned()
        .collect();
    // A custom step can declare messages, and an assertion must not silently leave them out.
    if named.is_empty() || earlier.iter().any(|step| step.arguments.is_custom()) {
        let error = StepError::invalid("cannot tell which messages `all messages` means here");
        return Err(error.with_help("declare them in an earlier step, or list them: `M1 to M5`"));
    }
    Ok(named)
}

/// Reports the lines of the descriptions that would be valid steps.
fn ignored_steps<W>(scenario: &Scenario, library: &CompiledLibrary<W>) -> Vec<Problem> {
    let problems = scenario.description.iter().filter_map(|line| {
        let written = &scenario.text.text[scenario.text.span(*line)];
        let mut texts = description::possible_steps(written, scenario).into_iter();
        let (index, text) = texts.find_map(|text| Some((library.find_any(&text)?, text)))?;
        let kind = library.steps()[index].kind;
        let step = (*line > scenario.line_ranges.scenario.start).then(|| format!("{kind} {text}"));
        Some(Problem::at_line(
            &scenario.text,
            *line,
            ProblemKind::IgnoredStep { step },
        ))
    });
    problems.collect()
}

/// If `problem` is an undefined step, adds the steps that mean the same and are valid in its place,
/// or else related steps. `matched` has the steps of `scenario` that are defined.
fn with_suggestions<W>(
    mut problem: Problem,
    scenario: &Scenario,
    matched: &[PlannedStep<W>],
    library: &CompiledLibrary<W>,
) -> Problem {
    let written = scenario.steps.iter().find(|step| step.span == problem.span);
    let (
        ProblemKind::Undefined {
            nearest, related, ..
        },
        Some(written),
    ) = (&mut problem.kind, written)
    else {
        return problem;
    };
    let earlier = matched
        .iter()
        .take_while(|step| step.text.line < written.line);
    let position = earlier.clone().count();
    let latest = earlier
        .filter_map(|step| step.arguments.messages().next())
        .last();
    let problems_with = |step: Option<StepText>| {
        let mut steps: Vec<StepText> = matched.iter().map(|planned| planned.text.clone()).collect();
        steps.splice(position..position, step);
        match_scenario(
            &Scenario {
                steps,
                ..scenario.clone()
            },
            library,
        )
        .1
    };
    // A suggestion is valid if it has no problem itself and does not increase the scenario's
    // problems. If another step is undefined too, the suggestion is checked on its own, because
    // that step may be the one that declares or submits the messages.
    let is_alone = matched.len() + 1 == scenario.steps.len();
    let others = problems_with(None).len();
    let is_valid = |suggestion: &Suggestion| {
        let step = StepText {
            text: suggestion.text.clone(),
            ..written.clone()
        };
        if !is_alone {
            return library.accepts(&step);
        }
        let problems = problems_with(Some(step));
        problems.len() <= others && problems.iter().all(|other| other.span != written.span)
    };
    let found = library.search(Some(written.kind), &written.text, latest, is_valid);
    let found = found.into_iter().take(MAX_SUGGESTIONS);
    *nearest = found
        .map(|suggestion| format!("{} {}", written.keyword, suggestion.text))
        .collect();
    if nearest.is_empty() {
        *related = library.related(written.kind, &written.text);
        related.truncate(MAX_SUGGESTIONS);
    }
    problem
}

fn info(id: ScenarioId, scenario: &Scenario, seed: u64) -> ScenarioInfo {
    // Every report takes its names from here, and some go to a terminal or a CI log.
    let plain = |text: &String| rehearsal_core::escape::terminal(text).into_owned();
    ScenarioInfo {
        id,
        path: plain(&scenario.text.path),
        feature: plain(&scenario.feature),
        rule: scenario.rule.as_ref().map(plain),
        name: plain(&scenario.name),
        line: scenario.line,
        tags: scenario.tags.iter().map(plain).collect(),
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
        Lookup::Undefined => ProblemKind::Undefined {
            text,
            kind: step.kind,
            nearest: Vec::new(),
            related: Vec::new(),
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
