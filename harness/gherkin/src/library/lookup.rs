//! The result of looking up a step's text in the step library.

use super::arguments::Arguments;
use super::parameter::ValueError;

/// The result of a step lookup.
pub(crate) enum Lookup {
    /// Exactly one definition matches.
    Match {
        step: usize,
        arguments: Arguments,
    },
    /// No definition matches. `nearest` lists similar expressions, best match first.
    Undefined {
        nearest: Vec<String>,
    },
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

impl Lookup {
    /// Returns whether an invalid value has too many words for a name or message list.
    pub(super) fn is_value_too_long(&self) -> bool {
        let Self::InvalidValue { kind, text, .. } = self else {
            return false;
        };
        let single_word_kinds = ["process", "dependency", "message", "messages"];
        let is_list_word = |word: &str| word.starts_with('M') || word == "and" || word == "to";
        single_word_kinds.contains(&kind.as_str())
            && text
                .split_whitespace()
                .filter(|word| !is_list_word(word))
                .count()
                > 2
    }

    /// Returns whether an invalid value is one word and resembles a known name.
    pub(super) fn is_typo(&self) -> bool {
        let Self::InvalidValue { text, reason, .. } = self else {
            return false;
        };
        let has_suggestion =
            matches!(reason, ValueError::Unknown { nearest, .. } if nearest.is_some());
        has_suggestion && !text.contains(' ')
    }
}
