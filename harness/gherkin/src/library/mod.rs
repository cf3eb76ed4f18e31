//! The step library: collects step definitions, validates them and matches step text against them.

pub(crate) mod arguments;
pub(crate) mod definition;
mod equivalents;
pub(crate) mod error;
pub(crate) mod lookup;
mod matcher;
pub(crate) mod parameter;
pub(crate) mod search;
pub(crate) mod signature;
#[cfg(test)]
mod tests;
pub(crate) mod words;

use std::collections::HashSet;

use rehearsal_core::ids::MessageName;

use self::arguments::Arguments;
use self::definition::{Step, StepCategory};
use self::equivalents::Equivalents;
use self::error::{DefinitionError, DefinitionErrors};
use self::lookup::Lookup;
use self::matcher::{MatchResult, Matcher, WordFilter};
use self::parameter::{Parameters, Value};
use self::signature::Inputs;
use crate::scenario::StepKind;
use crate::{Scenario, StepText};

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

impl ScenarioIssue {
    /// Creates an error about the step with this 0-based index.
    pub fn at_step(step: usize, message: impl Into<String>, help: impl Into<String>) -> Self {
        Self {
            step: Some(step),
            row: None,
            line: None,
            message: message.into(),
            help: Some(help.into()),
        }
    }
}

type Check = Box<dyn Fn(&Scenario, &[(&str, &Arguments)]) -> Vec<ScenarioIssue> + Send + Sync>;

/// The step definitions that features can use.
pub struct StepLibrary<W> {
    names: Parameters,
    steps: Vec<Step<W>>,
    checks: Vec<Check>,
    equivalents: Equivalents,
}

impl<W> StepLibrary<W> {
    /// Creates an empty library. `names` lists the valid values of parameters such as `{stage}`.
    pub fn new(names: Parameters) -> Self {
        Self {
            names,
            steps: Vec::new(),
            checks: Vec::new(),
            equivalents: Equivalents::default(),
        }
    }

    /// Adds step definitions.
    #[must_use]
    pub fn with(mut self, definitions: impl IntoIterator<Item = Step<W>>) -> Self {
        self.steps.extend(definitions);
        self
    }

    /// Adds groups of phrases that mean the same, such as `is killed` and `crashes`. If a step matches
    /// no definition as it is written, it may match with other phrases from their groups.
    #[must_use]
    pub fn with_equivalents(mut self, groups: impl IntoIterator<Item = Vec<String>>) -> Self {
        self.equivalents.extend(groups);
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
            equivalents: self.equivalents,
        };
        compiled.report_duplicates(&mut errors);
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
    equivalents: Equivalents,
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

    /// Returns the steps that come closest to `text` and that `is_valid` accepts, best first.
    ///
    /// If `kind` is given, only steps for that keyword that keep the whole meaning of `text` are
    /// returned. `message` is used if `text` names no message. The default is M1.
    pub fn search(
        &self,
        kind: Option<StepKind>,
        text: &str,
        message: Option<&MessageName>,
        is_valid: impl Fn(&search::Suggestion) -> bool,
    ) -> Vec<search::Suggestion> {
        search::search(self, kind, text, message, is_valid)
    }

    /// Returns examples of the definitions that have most in common with `text`, best first. They use
    /// the names of this library. Unlike the results of [`Self::search`], they may mean something else.
    pub fn related(&self, kind: StepKind, text: &str) -> Vec<String> {
        search::related(self, kind, text)
    }

    /// Returns whether `step` is valid by itself, whatever the rest of its scenario does.
    pub fn accepts(&self, step: &StepText) -> bool {
        let found = self.definition_of(step);
        found.is_some_and(|(definition, arguments)| {
            definition
                .validate(Inputs::new(&arguments, step))
                .is_empty()
        })
    }

    /// Returns the definition that a step matches, with the values of its parameters.
    pub fn definition_of(&self, step: &StepText) -> Option<(&Step<W>, Arguments)> {
        match self.find_valid(step.kind, &step.text)? {
            Lookup::Match { step, arguments } => Some((&self.steps[step], arguments)),
            _ => None,
        }
    }

    /// Returns whether `{kind}` accepts any text in quotes besides its names.
    pub fn accepts_quoted(&self, kind: &str) -> bool {
        self.names.accepts_quoted(kind)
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
        let Some((definition, arguments)) = self.definition_of(step) else {
            return (StepCategory::Plain, None);
        };
        let mut values = arguments.values().iter();
        let target = values.find_map(|value| match value {
            Value::Process(process) => Some(process.role.to_string()),
            Value::Name(name) => Some(name.clone()),
            _ => None,
        });
        (definition.category, target)
    }

    fn matching(&self, text: &str) -> Vec<&Matcher> {
        let words = WordFilter::of_text(text);
        let matchers = self.matchers.iter();
        matchers
            .filter(|matcher| {
                words.includes(matcher.filter) && matcher.is_match(text, &matcher.strict)
            })
            .collect()
    }

    pub(crate) fn find(&self, kind: StepKind, text: &str) -> Lookup {
        let found = self.find_valid(kind, text);
        let found = found.or_else(|| {
            Some(Lookup::WrongKind {
                step: self.find_any(text)?,
            })
        });
        found.unwrap_or_else(|| self.diagnose_unmatched(kind, text))
    }

    fn find_valid(&self, kind: StepKind, text: &str) -> Option<Lookup> {
        // Many people end a step with a colon if a table or a doc string follows it.
        if let Some(without_colon) = text.strip_suffix(':') {
            let custom = self.find_exact(text, |step| step.allows(kind) && step.regex.is_some());
            return custom.or_else(|| self.find_valid(kind, without_colon));
        }
        // Quotes are added last, so that `is 3` keeps matching `is {int}` and not `is {string}`.
        self.find_reworded(kind, text)
            .or_else(|| self.find_unquoted(kind, text))
    }

    /// Looks for a definition that matches if one word of `text` is a `{string}` without its quotes.
    fn find_unquoted(&self, kind: StepKind, text: &str) -> Option<Lookup> {
        let matchers: Vec<&Matcher> = self
            .matchers
            .iter()
            .filter(|matcher| matcher.expression.contains("{string}"))
            .filter(|matcher| self.steps[matcher.step].allows(kind))
            .collect();
        let words: Vec<&str> = text.split(' ').collect();
        for (position, word) in words.iter().enumerate().rev() {
            let quoted = format!("\"{word}\"");
            let mut sentence: Vec<&str> = words.clone();
            sentence[position] = &quoted;
            let sentence = sentence.join(" ");
            let value = Value::Text((*word).to_owned());
            let others = self.equivalents.exchange_one(&sentence);
            for wording in std::iter::once(&sentence).chain(&others) {
                for matcher in &matchers {
                    // Quotes around a misspelled stage would turn it into a call pattern.
                    if let MatchResult::Valid(arguments) = matcher.values(wording, &matcher.strict)
                        && arguments.values().contains(&value)
                    {
                        return Some(Lookup::Match {
                            step: matcher.step,
                            arguments,
                        });
                    }
                }
            }
        }
        None
    }

    /// Looks for the definitions that match `text` or a wording with the same meaning.
    fn find_reworded(&self, kind: StepKind, text: &str) -> Option<Lookup> {
        self.find_exact(text, |step| step.allows(kind)).or_else(|| {
            // Another tense must not turn an action into an assertion, as in `crashes 3 times`.
            // A custom step's handler matches the written text again, so it has no other wordings.
            let is_meant = |step: &Step<W>| {
                step.allows(kind)
                    && (step.kind == StepKind::Then) == (kind == StepKind::Then)
                    && step.regex.is_none()
            };
            let mut wordings = self.equivalents.wordings(text);
            wordings.find_map(|wording| match self.find_exact(&wording, is_meant)? {
                // The range of an invalid value would not be that of the written text.
                Lookup::InvalidValue { .. } => None,
                found => Some(found),
            })
        })
    }

    /// Returns the index of a definition that matches `text` with any keyword.
    pub(crate) fn find_any(&self, text: &str) -> Option<usize> {
        let first = |text: &str| self.matching(text).first().map(|matcher| matcher.step);
        let built_in =
            |text: String| first(&text).filter(|index| self.steps[*index].regex.is_none());
        first(text).or_else(|| self.equivalents.wordings(text).find_map(built_in))
    }

    fn find_exact(&self, text: &str, is_allowed: impl Fn(&Step<W>) -> bool) -> Option<Lookup> {
        let matching = self.matching(text).into_iter();
        let mut found: Vec<(usize, Lookup)> = matching
            .filter(|matcher| is_allowed(&self.steps[matcher.step]))
            .map(|matcher| {
                (
                    matcher.step,
                    matcher
                        .values(text, &matcher.strict)
                        .into_lookup(matcher.step),
                )
            })
            .collect();
        found.dedup_by_key(|(step, _)| *step);
        // A definition that spells out `all messages` is the more specific one.
        if !found.iter().all(|(_, lookup)| lookup.means_all_messages()) {
            found.retain(|(_, lookup)| !lookup.means_all_messages());
        }
        if found.len() > 1 {
            let steps = found.into_iter().map(|(step, _)| step).collect();
            return Some(Lookup::Ambiguous { steps });
        }
        found.pop().map(|(_, lookup)| lookup)
    }

    /// Explains why `text` matches no definition: either one of its values is invalid, or the step
    /// is undefined.
    fn diagnose_unmatched(&self, kind: StepKind, text: &str) -> Lookup {
        let wrong = self.find_lenient(kind, text).filter(|(matcher, invalid)| {
            // A number at the end makes even `the batch size is 3` a specific sentence.
            let ends_in_number = text
                .rsplit(' ')
                .next()
                .is_some_and(|word| word.parse::<f64>().is_ok());
            let is_setting = kind == StepKind::Given && ends_in_number;
            let is_catch_all = words::is_catch_all(&matcher.expression);
            is_catch_all && is_setting || invalid.is_wrong_value(is_catch_all, &self.names)
        });
        wrong.map_or(Lookup::Undefined, |(_, invalid)| invalid)
    }

    /// Finds the best definition that would match if the step's values were valid. Also returns the
    /// first invalid value.
    fn find_lenient(&self, kind: StepKind, text: &str) -> Option<(&Matcher, Lookup)> {
        self.matchers
            .iter()
            .filter(|matcher| self.steps[matcher.step].allows(kind))
            .filter_map(|matcher| match matcher.values(text, &matcher.lenient) {
                // Such an expression fits any text if several of its values may be wrong.
                MatchResult::Invalid { count: 2.., .. }
                    if words::is_catch_all(&matcher.expression) =>
                {
                    None
                }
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
    fn report_duplicates(&self, errors: &mut Vec<DefinitionError>) {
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
                let lookup = || {
                    matcher
                        .values(text, &matcher.strict)
                        .into_lookup(matcher.step)
                };
                matcher.step != index
                    && other.regex.is_none()
                    && other.allows(step.kind)
                    && !lookup().means_all_messages()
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
