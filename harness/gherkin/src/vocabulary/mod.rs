//! The step library: collects step definitions, validates them and matches step text against them.

pub(crate) mod arguments;
pub(crate) mod error;
pub(crate) mod lookup;
mod matcher;
pub(crate) mod nearness;
pub(crate) mod parameter;
pub(crate) mod phrase;
pub(crate) mod signature;
#[cfg(test)]
mod tests;
mod upgrade;

use std::borrow::Cow;
use std::collections::BTreeMap;

use regex::{RegexSet, RegexSetBuilder};

use self::arguments::Arguments;
use self::error::{VocabularyError, VocabularyErrors};
use self::lookup::Found;
use self::matcher::{Matcher, SIZE_LIMIT, Values};
use self::parameter::{Parameter, Parameters, Value};
use self::phrase::{Deed, Step};
use crate::scenario::StepKind;
use crate::{Scenario, StepText};

/// The similarity at which another definition is preferred over a catch-all expression.
const MEANT: f64 = 0.5;

/// An error found by checking a whole scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Complaint {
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

type Check = Box<dyn Fn(&Scenario, &[(&str, &Arguments)]) -> Vec<Complaint> + Send + Sync>;

/// The step definitions that features can use.
pub struct Vocabulary<W> {
    names: Parameters,
    steps: Vec<Step<W>>,
    checks: Vec<Check>,
}

impl<W> Vocabulary<W> {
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
    pub fn with(mut self, pack: impl IntoIterator<Item = Step<W>>) -> Self {
        self.steps.extend(pack);
        self
    }

    /// Adds a check that validates each scenario before the run starts. It receives each step's
    /// expression and arguments.
    #[must_use]
    pub fn checked_by(
        mut self,
        check: impl Fn(&Scenario, &[(&str, &Arguments)]) -> Vec<Complaint> + Send + Sync + 'static,
    ) -> Self {
        self.checks.push(Box::new(check));
        self
    }

    /// Validates the definitions and compiles their patterns.
    ///
    /// # Errors
    /// Returns every definition that is invalid, is a duplicate or does not match its own example.
    pub fn compile(self) -> Result<Compiled<W>, VocabularyErrors> {
        let mut errors = Vec::new();
        let mut phrases = Vec::new();
        for (index, step) in self.steps.iter().enumerate() {
            if let Some(regex) = &step.regex {
                phrases.push(Matcher::custom(index, &step.expression, regex));
                continue;
            }
            for expression in std::iter::once(&step.expression).chain(&step.aliases) {
                match Matcher::compile(index, expression, step, &self.names) {
                    Ok(phrase) => phrases.push(phrase),
                    Err(reason) => errors.push(VocabularyError::Unreadable {
                        expression: expression.clone(),
                        location: step.location,
                        reason,
                    }),
                }
            }
        }
        let matching = all_at_once(&phrases).unwrap_or_else(|_| {
            phrases.retain(|phrase| {
                let error = phrase.strict.compile().err();
                errors.extend(error.as_ref().map(|error| VocabularyError::Unreadable {
                    expression: phrase.expression.clone(),
                    location: self.steps[phrase.step].location,
                    reason: error.to_string(),
                }));
                error.is_none()
            });
            all_at_once(&phrases).expect("each remaining pattern compiles on its own")
        });
        let compiled = Compiled {
            names: self.names,
            steps: self.steps,
            matching,
            phrases,
            checks: self.checks,
        };
        compiled.find_duplicates(&mut errors);
        compiled.check_examples(&mut errors);
        if errors.is_empty() {
            Ok(compiled)
        } else {
            Err(VocabularyErrors(errors))
        }
    }
}

fn all_at_once(phrases: &[Matcher]) -> Result<RegexSet, regex::Error> {
    /// The size limit of the lazy DFA's cache, in bytes.
    const DFA: usize = 1 << 26;
    RegexSetBuilder::new(phrases.iter().map(|phrase| &phrase.strict.text))
        .size_limit(SIZE_LIMIT)
        .dfa_size_limit(DFA)
        .build()
}

/// A validated step library.
pub struct Compiled<W> {
    names: Parameters,
    steps: Vec<Step<W>>,
    phrases: Vec<Matcher>,
    /// All patterns as one set, so that a step is matched in a single pass.
    matching: RegexSet,
    checks: Vec<Check>,
}

impl<W> Compiled<W> {
    /// Returns the definitions in the order they were added.
    pub fn steps(&self) -> &[Step<W>] {
        &self.steps
    }

    /// Returns the valid names for each parameter kind.
    pub fn names(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.names.all()
    }

    /// Returns the pattern of each parameter kind that the definitions use.
    pub fn parameters(&self) -> BTreeMap<String, String> {
        let mut parameters = BTreeMap::new();
        for phrase in &self.phrases {
            for parameter in &phrase.parameters {
                parameters.insert(parameter.kind().to_owned(), parameter.strict());
            }
        }
        parameters
    }

    /// Returns the description of a name, if it has one.
    pub fn doc_of(&self, kind: &str, name: &str) -> Option<&str> {
        self.names.doc(kind, name)
    }

    /// Runs the scenario-level checks.
    pub(crate) fn complaints(
        &self,
        scenario: &Scenario,
        steps: &[(&str, &Arguments)],
    ) -> Vec<Complaint> {
        self.checks
            .iter()
            .flat_map(|check| check(scenario, steps))
            .collect()
    }

    /// Returns a step's category and the process or dependency that it targets.
    pub fn deed(&self, step: &StepText) -> (Deed, Option<String>) {
        let (step, _) = self.upgrade(step);
        let Found::One {
            step: index,
            arguments,
        } = self.find(step.kind, &step.text)
        else {
            return (Deed::Plain, None);
        };
        let mut values = arguments.values().iter();
        let whom = values.find_map(|value| match value {
            Value::Process(process) => Some(process.role.to_string()),
            Value::Name(name) => Some(name.clone()),
            _ => None,
        });
        (self.steps[index].deed, whom)
    }

    /// Returns the kind and value of each manifest name in a step.
    pub fn names_in(&self, step: &StepText) -> Vec<(&str, &str)> {
        let (step, _) = self.upgrade(step);
        let Found::One { step: index, .. } = self.find(step.kind, &step.text) else {
            return Vec::new();
        };
        let mut phrases = self.phrases.iter().filter(|phrase| phrase.step == index);
        let read = phrases.find_map(|phrase| match phrase.values(&step.text, &phrase.strict) {
            Values::Right(arguments) => Some((phrase, arguments)),
            _ => None,
        });
        let Some((phrase, arguments)) = read else {
            return Vec::new();
        };
        let values = phrase.parameters.iter().zip(arguments.values());
        values
            .filter_map(|(parameter, value)| match (parameter, value) {
                (Parameter::Name { kind, known }, Value::Name(name)) => {
                    let name = known.iter().find(|one| *one == name)?;
                    Some((kind.as_str(), name.as_str()))
                }
                _ => None,
            })
            .collect()
    }

    pub(crate) fn find(&self, kind: StepKind, text: &str) -> Found {
        let matching: Vec<&Matcher> = self
            .matching
            .matches(text)
            .into_iter()
            .map(|position| &self.phrases[position])
            .collect();
        let fitting: Vec<&Matcher> = matching
            .iter()
            .copied()
            .filter(|phrase| self.steps[phrase.step].may_be(kind))
            .collect();
        match fitting.as_slice() {
            [phrase] => return phrase.values(text, &phrase.strict).into_found(phrase.step),
            [] => {}
            [first, others @ ..] if others.iter().all(|other| other.step == first.step) => {
                return first.values(text, &first.strict).into_found(first.step);
            }
            several => {
                return Found::Several {
                    steps: several.iter().map(|phrase| phrase.step).collect(),
                };
            }
        }
        if let [phrase, ..] = matching.as_slice() {
            return Found::OtherKind { step: phrase.step };
        }
        self.no_phrase(kind, text)
    }

    /// Diagnoses text that matches no definition, as either an invalid value or an undefined step.
    fn no_phrase(&self, kind: StepKind, text: &str) -> Found {
        let near = || nearness::nearest(&self.steps, &self.names, (kind, text));
        let undefined = || Found::None {
            nearest: near().into_iter().map(|(_, it)| it.to_owned()).collect(),
        };
        let Some((phrase, wrong)) = self.nearly(kind, text) else {
            return undefined();
        };
        // An expression that consists only of parameters matches almost any text.
        let takes_all = nearness::is_catch_all(&phrase.expression);
        let own = self.steps[phrase.step].expression.as_str();
        let is_likelier = |(likeness, phrase): &(f64, &str)| *likeness >= MEANT && *phrase != own;
        if wrong.is_half_a_sentence() || takes_all && near().first().is_some_and(is_likelier) {
            return undefined();
        }
        wrong
    }

    /// Finds the definition that matches except for its values, and returns the first invalid
    /// value.
    fn nearly(&self, kind: StepKind, text: &str) -> Option<(&Matcher, Found)> {
        self.phrases
            .iter()
            .filter(|phrase| self.steps[phrase.step].may_be(kind))
            .filter_map(|phrase| match phrase.values(text, &phrase.lenient) {
                Values::Wrong { count, first } => Some((count, phrase, first)),
                _ => None,
            })
            .min_by_key(|(count, phrase, wrong)| {
                (*count, !wrong.is_typo(), usize::MAX - phrase.literal)
            })
            .map(|(_, phrase, wrong)| (phrase, wrong))
    }

    /// Returns the expression that matches the text, if there is exactly one.
    pub fn meaning(&self, kind: StepKind, text: &str) -> Option<&str> {
        match self.find(kind, text) {
            Found::One { step, .. } => Some(&self.steps[step].expression),
            _ => None,
        }
    }

    /// Returns the step in its current spelling, and a warning for each old spelling in it.
    ///
    /// A step that is defined as written is never rewritten, so a custom step can use any text.
    pub(crate) fn upgrade<'s>(&self, step: &'s StepText) -> (Cow<'s, StepText>, Vec<String>) {
        upgrade::apply(step, |text| match self.find(step.kind, text) {
            Found::One { arguments, .. } => Some(arguments),
            _ => None,
        })
    }

    /// Reports duplicate expressions. Custom steps are skipped, because an ambiguous one is
    /// reported where a feature uses it.
    fn find_duplicates(&self, errors: &mut Vec<VocabularyError>) {
        for (position, phrase) in self.phrases.iter().enumerate() {
            let step = &self.steps[phrase.step];
            if step.regex.is_some() {
                continue;
            }
            let twin = self.phrases[..position].iter().find(|other| {
                other.strict.text == phrase.strict.text
                    && [StepKind::Given, StepKind::When, StepKind::Then]
                        .iter()
                        .any(|kind| step.may_be(*kind) && self.steps[other.step].may_be(*kind))
            });
            if let Some(twin) = twin {
                errors.push(VocabularyError::Twice {
                    expression: phrase.expression.clone(),
                    location: step.location,
                    first: self.steps[twin.step].location,
                });
            }
        }
    }

    /// Checks that each example matches its own definition and no other.
    ///
    /// A lenient match is enough, because an example may use names that this manifest does not
    /// define.
    fn check_examples(&self, errors: &mut Vec<VocabularyError>) {
        // Matching the examples fills about 7 MB of caches. Use a clone so that they are freed
        // afterward.
        let all = self.matching.clone();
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
            let matches = all.matches(text);
            let mut matching = matches.iter().map(|position| &self.phrases[position]);
            let mut own = self.phrases.iter().filter(|phrase| phrase.step == index);
            if own.clone().next().is_some()
                && !matching.clone().any(|phrase| phrase.step == index)
                && !own.any(|phrase| phrase.lenient.compile().is_ok_and(|it| it.is_match(text)))
            {
                errors.push(VocabularyError::Example {
                    expression: step.expression.clone(),
                    location: step.location,
                    example: step.example.clone(),
                });
                continue;
            }
            let is_other = |phrase: &&Matcher| {
                let other = &self.steps[phrase.step];
                phrase.step != index && other.regex.is_none() && other.may_be(step.kind)
            };
            if let Some(other) = matching.find(is_other) {
                errors.push(VocabularyError::Overlap {
                    example: step.example.clone(),
                    location: step.location,
                    other: other.expression.clone(),
                    other_location: self.steps[other.step].location,
                });
            }
        }
    }
}
