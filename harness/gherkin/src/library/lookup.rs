//! The result of looking up a step's text in the step library.

use super::arguments::Arguments;
use super::parameter::{Parameters, ValueError};

/// The result of a step lookup.
pub(crate) enum Lookup {
    /// Exactly one definition matches.
    Match {
        step: usize,
        arguments: Arguments,
    },
    /// No definition matches.
    Undefined,
    /// A definition matches, but it requires a different keyword (`Given`, `When` or `Then`).
    WrongKind {
        step: usize,
    },
    Ambiguous {
        steps: Vec<usize>,
    },
    /// A definition matches, but one of the arguments is invalid.
    InvalidValue {
        kind: String,
        text: String,
        reason: ValueError,
        range: std::ops::Range<usize>,
    },
}

/// A name is a misspelling of another one from this Jaro-Winkler similarity on.
const MIN_TYPO_SIMILARITY: f64 = 0.88;

impl Lookup {
    /// Returns whether this is a match in which a list of messages was written as `all messages`.
    pub(super) fn means_all_messages(&self) -> bool {
        matches!(self, Self::Match { arguments, .. } if arguments.means_all_messages())
    }

    /// Returns whether an invalid value is a misspelling of a known name. It must be similar to
    /// that name, and have no more words than it.
    pub(crate) fn is_typo(&self) -> bool {
        matches!(self, Self::InvalidValue { text, reason: ValueError::Unknown { nearest: Some(name), .. }, .. }
            if strsim::jaro_winkler(text, name) >= MIN_TYPO_SIMILARITY
                && text.split(' ').count() <= name.split([' ', '-']).count())
    }

    /// Returns whether an invalid value is a wrong value in the right step. Otherwise the author
    /// meant another step, which only happens to fit around the value. `is_catch_all` is whether
    /// the expression has nothing but parameters and very common words.
    pub(super) fn is_wrong_value(&self, is_catch_all: bool, names: &Parameters) -> bool {
        let Self::InvalidValue { text, reason, .. } = self else {
            return false;
        };
        match reason {
            ValueError::Unknown { .. } => {
                // A known name of another kind points to another step. Otherwise, a typo is a wrong
                // value, and so is a single word if the expression has distinctive words of its
                // own.
                let is_other_name = names.all().any(|(_, known)| known.contains(text));
                !is_other_name && (self.is_typo() || !is_catch_all && !text.contains(' '))
            }
            ValueError::Format(_) => {
                let is_value =
                    |word: &str| word.contains(|character: char| character.is_ascii_digit());
                // A value such as `at least 2` or `2 parsecs` has at most two other words.
                let others = text.split(' ').filter(|word| !is_value(word)).count();
                is_value(text) && others <= if is_catch_all { 0 } else { 2 }
            }
        }
    }
}
