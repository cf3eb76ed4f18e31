//! The step library: collects step definitions, validates them and matches step text against them.

pub(crate) mod arguments;
pub(crate) mod definition;
pub(crate) mod error;
pub(crate) mod lookup;
mod matcher;
pub(crate) mod parameter;
pub(crate) mod signature;
pub(crate) mod similarity;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashSet};

use self::arguments::Arguments;
use self::definition::{Step, StepCategory};
use self::error::{DefinitionError, DefinitionErrors};
use self::lookup::Lookup;
use self::matcher::{MatchResult, Matcher, WordFilter};
use self::parameter::{Parameters, Value};
use crate::scenario::StepKind;
use crate::{Scenario, StepText};

/// A catch-all expression has only parameters, so it matches almost any text. Errors suggest
/// another definition instead if it is at least this similar.
const MIN_PREFERRED_SIMILARITY: f64 = 0.5;

/// An error found by checking a whole scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScenarioIssue {
    /// The 0-based index of the step, or `None` if the error concerns the whole scenario.
    pub step: Option<usize>,
    /// The 0-based row in the step's table, if any.
    pub row: Option<usize>,
    /// The 1-based line in the file. Used only if `step` is `None`.
    pub line: Option<usize>,
    pub message: String,
    /// A hint on how to fix the error.
    pub help: Option<String>,
}

type Check = Box<dyn Fn(&Scenario, &[(&str, &Arguments)]) -> Vec<ScenarioIssue> + Send + Sync>;

/// The step definitions that features can use.
pub struct StepLibrary<W> {
    names: Parameters,
    steps: Vec<Step<W>>,
    checks: Vec<Check>,
}

impl<W> StepLibrary<W> {
    /// Creates an empty library. `names` lists the valid values of parameters such as `{stage}`.
    pub fn new(names: Parameters) -> Self {
        Self {
            names,
            steps: Vec::new(),
            checks: Vec::new(),
        }
    }

    /// Adds step definitions.
    #[must_use]
    pub fn with(mut self, definitions: impl IntoIterator<Item = Step<W>>) -> Self {
        self.steps.extend(definitions);
        self
    }

    /// Adds a check that validates each scenario before the run starts. `check` receives the
    /// scenario and a list with one `(expression, arguments)` pair per step.
    #[must_use]
    pub fn with_check(
        mut self,
        check: impl Fn(&Scenario, &[(&str, &Arguments)]) -> Vec<ScenarioIssue> + Send + Sync + 'static,
    ) -> Self {
        self.checks.push(Box::new(check));
        self
    }

    /// Validates the definitions. A pattern is compiled later, when a step has all of its words.
    ///
    /// # Errors
    /// Returns an error for each definition that is invalid or duplicates another definition.
    pub fn compile(self) -> Result<CompiledLibrary<W>, DefinitionErrors> {
        let mut errors = Vec::new();
        let mut matchers = Vec::new();
        let mut valid_types = HashSet::new();
        for (index, step) in self.steps.iter().enumerate() {
            for expression in std::iter::once(&step.expression).chain(&step.aliases) {
                let matcher = match &step.regex {
                    Some(regex) => Matcher::custom(index, expression, regex),
                    None => {
                        Matcher::compile(index, expression, step, &self.names, &mut valid_types)
                    }
                };
                match matcher {
                    Ok(matcher) => matchers.push(matcher),
                    Err(reason) => errors.push(DefinitionError::InvalidExpression {
                        expression: expression.clone(),
                        location: step.location,
                        reason,
                    }),
                }
            }
        }
        let compiled = CompiledLibrary {
            names: self.names,
            steps: self.steps,
            matchers,
            checks: self.checks,
        };
        compiled.find_duplicates(&mut errors);
        if errors.is_empty() {
            Ok(compiled)
        } else {
            Err(DefinitionErrors(errors))
        }
    }
}

/// A validated step library.
pub struct CompiledLibrary<W> {
    names: Parameters,
    steps: Vec<Step<W>>,
    matchers: Vec<Matcher>,
    checks: Vec<Check>,
}

impl<W> CompiledLibrary<W> {
    /// Returns the definitions in the order they were added.
    pub fn steps(&self) -> &[Step<W>] {
        &self.steps
    }

    /// Returns the valid names for each parameter type, such as all stage names for `{stage}`.
    pub fn names(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.names.all()
    }

    /// Returns the pattern of each parameter type that the definitions use.
    pub fn parameters(&self) -> BTreeMap<String, String> {
        let mut parameters = BTreeMap::new();
        for matcher in &self.matchers {
            for parameter in &matcher.parameters {
                parameters.insert(parameter.kind().to_owned(), parameter.strict());
            }
        }
        parameters
    }

    /// Returns the description that the manifest gives for `name`, if any. `kind` is a parameter
    /// type, such as `stage`.
    pub fn name_description(&self, kind: &str, name: &str) -> Option<&str> {
        self.names.doc(kind, name)
    }

    /// Runs the checks that were added with [`StepLibrary::with_check`].
    pub(crate) fn check_scenario(
        &self,
        scenario: &Scenario,
        steps: &[(&str, &Arguments)],
    ) -> Vec<ScenarioIssue> {
        self.checks
            .iter()
            .flat_map(|check| check(scenario, steps))
            .collect()
    }

    /// Returns a step's category and the process or dependency that it targets.
    pub fn category(&self, step: &StepText) -> (StepCategory, Option<String>) {
        let Lookup::Match {
            step: index,
            arguments,
        } = self.find(step.kind, &step.text)
        else {
            return (StepCategory::Plain, None);
        };
        let mut values = arguments.values().iter();
        let target = values.find_map(|value| match value {
            Value::Process(process) => Some(process.role.to_string()),
            Value::Name(name) => Some(name.clone()),
            _ => None,
        });
        (self.steps[index].category, target)
    }

    fn matching(&self, text: &str) -> Vec<&Matcher> {
        let words = WordFilter::of_text(text);
        let matchers = self.matchers.iter();
        matchers
            .filter(|it| words.includes(it.filter) && it.is_match(text, &it.strict))
            .collect()
    }

    pub(crate) fn find(&self, kind: StepKind, text: &str) -> Lookup {
        let matching = self.matching(text);
        let same_kind: Vec<&Matcher> = matching
            .iter()
            .copied()
            .filter(|matcher| self.steps[matcher.step].allows(kind))
            .collect();
        match same_kind.as_slice() {
            [matcher] => {
                return matcher
                    .values(text, &matcher.strict)
                    .into_lookup(matcher.step);
            }
            [] => {}
            [first, others @ ..] if others.iter().all(|other| other.step == first.step) => {
                return first.values(text, &first.strict).into_lookup(first.step);
            }
            several => {
                return Lookup::Ambiguous {
                    steps: several.iter().map(|matcher| matcher.step).collect(),
                };
            }
        }
        if let [matcher, ..] = matching.as_slice() {
            return Lookup::WrongKind { step: matcher.step };
        }
        self.diagnose_unmatched(kind, text)
    }

    /// Explains why `text` matches no definition: either one of its values is invalid, or the step
    /// is undefined.
    fn diagnose_unmatched(&self, kind: StepKind, text: &str) -> Lookup {
        let similar = || similarity::nearest(&self.steps, &self.names, (kind, text));
        let undefined = || Lookup::Undefined {
            nearest: similar().into_iter().map(|(_, it)| it.to_owned()).collect(),
        };
        let Some((candidate, invalid)) = self.find_lenient(kind, text) else {
            return undefined();
        };
        // An expression that consists only of parameters matches almost any text, so a similar
        // definition may be a better guess at what the user meant.
        let is_catch_all = similarity::is_catch_all(&candidate.expression);
        let candidate_expression = self.steps[candidate.step].expression.as_str();
        let is_better_match = |(similarity, candidate): &(f64, &str)| {
            *similarity >= MIN_PREFERRED_SIMILARITY && *candidate != candidate_expression
        };
        if invalid.is_value_too_long()
            || is_catch_all && similar().first().is_some_and(is_better_match)
        {
            return undefined();
        }
        invalid
    }

    /// Finds the best definition that would match if the step's values were valid. Also returns the
    /// first invalid value.
    fn find_lenient(&self, kind: StepKind, text: &str) -> Option<(&Matcher, Lookup)> {
        self.matchers
            .iter()
            .filter(|matcher| self.steps[matcher.step].allows(kind))
            .filter_map(|matcher| match matcher.values(text, &matcher.lenient) {
                MatchResult::Invalid { count, first } => Some((count, matcher, first)),
                _ => None,
            })
            .min_by_key(|(count, matcher, invalid)| {
                (*count, !invalid.is_typo(), usize::MAX - matcher.literal_len)
            })
            .map(|(_, matcher, invalid)| (matcher, invalid))
    }

    /// Reports duplicate expressions. Steps that were created with [`Step::custom`] are skipped. If
    /// such a step overlaps with another, the error is reported only when a feature uses the step.
    fn find_duplicates(&self, errors: &mut Vec<DefinitionError>) {
        for (position, matcher) in self.matchers.iter().enumerate() {
            let step = &self.steps[matcher.step];
            if step.regex.is_some() {
                continue;
            }
            let duplicate = self.matchers[..position].iter().find(|other| {
                other.strict.text == matcher.strict.text
                    && [StepKind::Given, StepKind::When, StepKind::Then]
                        .iter()
                        .any(|kind| step.allows(*kind) && self.steps[other.step].allows(*kind))
            });
            if let Some(duplicate) = duplicate {
                errors.push(DefinitionError::Duplicate {
                    expression: matcher.expression.clone(),
                    location: step.location,
                    first: self.steps[duplicate.step].location,
                });
            }
        }
    }

    /// Checks that each example matches its own definition and no other.
    ///
    /// An example may use names that the user's manifest does not define. It is therefore enough
    /// for the example to match its definition's lenient pattern, which accepts any name.
    ///
    /// This compiles most patterns, so only tests call it. Custom steps have no examples.
    ///
    /// # Errors
    /// Returns an error for each example that fails the check.
    pub fn check_examples(&self) -> Result<(), DefinitionErrors> {
        let mut errors = Vec::new();
        for (index, step) in self.steps.iter().enumerate() {
            if step.regex.is_some() {
                continue;
            }
            let text = step
                .example
                .lines()
                .next()
                .and_then(|line| line.trim().split_once(' '))
                .map_or("", |(_, text)| text);
            let mut matching = self.matching(text).into_iter();
            let mut own_matchers = self.matchers.iter().filter(|matcher| matcher.step == index);
            if own_matchers.clone().next().is_some()
                && !matching.clone().any(|matcher| matcher.step == index)
                && !own_matchers.any(|matcher| matcher.is_match(text, &matcher.lenient))
            {
                errors.push(DefinitionError::ExampleMismatch {
                    expression: step.expression.clone(),
                    location: step.location,
                    example: step.example.clone(),
                });
                continue;
            }
            let is_other = |matcher: &&Matcher| {
                let other = &self.steps[matcher.step];
                matcher.step != index && other.regex.is_none() && other.allows(step.kind)
            };
            if let Some(other) = matching.find(is_other) {
                errors.push(DefinitionError::Overlap {
                    example: step.example.clone(),
                    location: step.location,
                    other: other.expression.clone(),
                    other_location: self.steps[other.step].location,
                });
            }
        }
        if errors.is_empty() {
            Ok(())
        } else {
            Err(DefinitionErrors(errors))
        }
    }
}
