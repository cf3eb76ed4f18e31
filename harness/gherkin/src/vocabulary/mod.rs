//! All phrases of a deployment, as values: listed, checked at start, and matched.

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

/// A phrase that is so much like a sentence is meant rather than one of values alone.
const MEANT: f64 = 0.5;

/// A complaint about a whole scenario: where, what is wrong, and how to mend it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Complaint {
    /// Which of the scenario's steps, from 0; none: the scenario itself.
    pub step: Option<usize>,
    /// Which row of its table, from 0, if one is meant.
    pub row: Option<usize>,
    /// Which line of the file, from 1, where it is no step's.
    pub line: Option<usize>,
    /// What is wrong.
    pub message: String,
    /// How to mend it.
    pub help: Option<String>,
}

type Check = Box<dyn Fn(&Scenario, &[(&str, &Arguments)]) -> Vec<Complaint> + Send + Sync>;

/// The phrases that features may use.
pub struct Vocabulary<W> {
    names: Parameters,
    steps: Vec<Step<W>>,
    checks: Vec<Check>,
}

impl<W> Vocabulary<W> {
    /// No phrases yet. The names are those that `{stage}` and its like may take.
    pub fn new(names: Parameters) -> Self {
        Self {
            names,
            steps: Vec::new(),
            checks: Vec::new(),
        }
    }

    /// Adds a pack of phrases.
    #[must_use]
    pub fn with(mut self, pack: impl IntoIterator<Item = Step<W>>) -> Self {
        self.steps.extend(pack);
        self
    }

    /// Adds a check of whole scenarios that runs before anything is started. It gets
    /// each step's phrase and values.
    #[must_use]
    pub fn checked_by(
        mut self,
        check: impl Fn(&Scenario, &[(&str, &Arguments)]) -> Vec<Complaint> + Send + Sync + 'static,
    ) -> Self {
        self.checks.push(Box::new(check));
        self
    }

    /// Makes the vocabulary ready to match.
    ///
    /// # Errors
    /// All phrases that cannot be read, stand there twice, or lack a fitting example.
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
            all_at_once(&phrases).expect("each pattern was compiled alone")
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
    /// How many bytes of it are kept ready while it matches.
    const DFA: usize = 1 << 26;
    RegexSetBuilder::new(phrases.iter().map(|phrase| &phrase.strict.text))
        .size_limit(SIZE_LIMIT)
        .dfa_size_limit(DFA)
        .build()
}

/// A vocabulary that was checked and can match.
pub struct Compiled<W> {
    names: Parameters,
    steps: Vec<Step<W>>,
    phrases: Vec<Matcher>,
    /// All phrases at once: a large feature asks them for each step.
    matching: RegexSet,
    checks: Vec<Check>,
}

impl<W> Compiled<W> {
    /// The phrases, in the order in which they were added.
    pub fn steps(&self) -> &[Step<W>] {
        &self.steps
    }

    /// The names that phrases may take, by kind.
    pub fn names(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.names.all()
    }

    /// Each kind of parameter that the phrases use, with the pattern of its values.
    pub fn parameters(&self) -> BTreeMap<String, String> {
        let mut parameters = BTreeMap::new();
        for phrase in &self.phrases {
            for parameter in &phrase.parameters {
                parameters.insert(parameter.kind().to_owned(), parameter.strict());
            }
        }
        parameters
    }

    /// What a name means, if that was said.
    pub fn doc_of(&self, kind: &str, name: &str) -> Option<&str> {
        self.names.doc(kind, name)
    }

    /// Runs the checks of whole scenarios.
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

    /// What a step does to the deployment, and to which process or dependency.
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

    /// The names of the manifest that a step holds, each with its kind.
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

    /// What is to be told of a sentence that is no phrase: a value of it that is wrong, what
    /// it means, or what is near.
    fn no_phrase(&self, kind: StepKind, text: &str) -> Found {
        let near = || nearness::nearest(&self.steps, &self.names, (kind, text));
        let undefined = || Found::None {
            nearest: near().into_iter().map(|(_, it)| it.to_owned()).collect(),
        };
        let Some((phrase, wrong)) = self.nearly(kind, text) else {
            return undefined();
        };
        // A phrase of values alone takes any sentence that has its form.
        let takes_all = nearness::is_catch_all(&phrase.expression);
        let own = self.steps[phrase.step].expression.as_str();
        let is_likelier = |(likeness, phrase): &(f64, &str)| *likeness >= MEANT && *phrase != own;
        if wrong.is_half_a_sentence() || takes_all && near().first().is_some_and(is_likelier) {
            return undefined();
        }
        wrong
    }

    /// The phrase that fits but for its values, and which of them is wrong.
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

    /// The phrase that a sentence is, if it is one.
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

    /// Custom steps are exempt here and from the check of examples: an ambiguous one is reported
    /// where a feature uses it.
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

    /// An example may name things that this manifest does not have: the lenient pattern of its
    /// phrase is enough.
    fn check_examples(&self, errors: &mut Vec<VocabularyError>) {
        // What is compiled and learnt for examples takes 7 MB, and goes with them.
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
