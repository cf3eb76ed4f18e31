//! Which phrase a sentence is, and what is told of one that is none.

use super::arguments::Arguments;
use super::matcher::{Matcher, Values};
use super::parameter::NotAValue;
use super::phrase::StepKind;
use super::plain::Meant;
use super::{Compiled, nearness};

/// A phrase that is so much like a sentence is meant rather than one of values alone.
const MEANT: f64 = 0.5;

/// What a step of a feature turned out to be.
pub(crate) enum Found {
    /// One phrase of the vocabulary, with its values.
    One {
        step: usize,
        arguments: Arguments,
    },
    /// None. The phrases that are near, the nearest first.
    None {
        nearest: Vec<String>,
        meant: Option<Meant>,
    },
    /// A phrase, but of another kind.
    OtherKind {
        step: usize,
    },
    Several {
        steps: Vec<usize>,
    },
    /// A phrase with a value that is none.
    WrongValue {
        kind: String,
        text: String,
        reason: NotAValue,
        within: std::ops::Range<usize>,
    },
}

impl Found {
    /// Whether what stands for a process, a dependency or messages has too many words for one.
    fn is_half_a_sentence(&self) -> bool {
        let Self::WrongValue { kind, text, .. } = self else {
            return false;
        };
        let named_in_a_word = ["process", "dependency", "message", "messages"];
        let lists = |word: &str| word.starts_with('M') || word == "and" || word == "to";
        named_in_a_word.contains(&kind.as_str())
            && text.split_whitespace().filter(|word| !lists(word)).count() > 2
    }

    /// Whether a name in it is nearly one.
    fn is_misspelt(&self) -> bool {
        let Self::WrongValue { reason, .. } = self else {
            return false;
        };
        matches!(
            reason,
            NotAValue::Unknown {
                nearest: Some(_),
                ..
            }
        )
    }
}

impl<W> Compiled<W> {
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
        let meant = self.meant(kind, text);
        let Some((phrase, wrong)) = self.nearly(kind, text) else {
            return Self::none(meant, near);
        };
        // A phrase of values alone takes any sentence that has its form.
        let takes_all = nearness::is_catch_all(&phrase.expression);
        let own = self.steps[phrase.step].expression.as_str();
        let is_likelier = |(likeness, phrase): &(f64, &str)| *likeness >= MEANT && *phrase != own;
        match meant {
            // The phrase is the right one, and a name in it is not.
            Some(meant) if !takes_all && wrong.is_misspelt() && meant.is_open() => wrong,
            Some(meant)
                if !takes_all
                    && meant.is_open()
                    && meant
                        .say
                        .iter()
                        .any(|say| phrase.lenient.regex().is_match(say)) =>
            {
                wrong
            }
            Some(meant) => Self::none(Some(meant), near),
            // What is no name at all swallowed half of a sentence of another form.
            None if wrong.is_half_a_sentence() => Self::none(None, near),
            None if takes_all && near().first().is_some_and(is_likelier) => Self::none(None, near),
            None => wrong,
        }
    }

    fn none<'v>(meant: Option<Meant>, near: impl Fn() -> Vec<(f64, &'v str)>) -> Found {
        let nearest = match &meant {
            Some(_) => Vec::new(),
            None => near()
                .into_iter()
                .map(|(_, phrase)| phrase.to_owned())
                .collect(),
        };
        Found::None { nearest, meant }
    }

    /// What a sentence means that is no phrase.
    fn meant(&self, kind: StepKind, text: &str) -> Option<Meant> {
        let plain = self.plain.as_ref()?;
        let normal = plain.normal(text);
        let is_phrase = normal != text
            && self.matching.matches(&normal).into_iter().any(|position| {
                let phrase = &self.phrases[position];
                self.steps[phrase.step].may_be(kind)
                    && matches!(phrase.values(&normal, &phrase.strict), Values::Right(_))
            });
        if is_phrase {
            return Some(Meant::step(normal));
        }
        plain.meant(kind, &normal)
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
            .min_by_key(|(count, phrase, _)| (*count, usize::MAX - phrase.literal))
            .map(|(_, phrase, wrong)| (phrase, wrong))
    }

    /// The phrase that a sentence is, if it is one.
    #[cfg(test)]
    pub(crate) fn meaning(&self, kind: StepKind, text: &str) -> Option<&str> {
        match self.find(kind, text) {
            Found::One { step, .. } => Some(&self.steps[step].expression),
            _ => None,
        }
    }

    /// What is told to whoever writes this: what it means, or the phrases that are near.
    #[cfg(test)]
    pub(crate) fn answer(&self, kind: StepKind, text: &str) -> Vec<String> {
        match self.find(kind, text) {
            Found::None {
                meant: Some(meant), ..
            } => meant.say.into_iter().chain(meant.remark).collect(),
            Found::None { nearest, .. } => nearest,
            Found::WrongValue { kind, text, .. } => vec![format!("no {kind}: {text}")],
            _ => Vec::new(),
        }
    }
}
