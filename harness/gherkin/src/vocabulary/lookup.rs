//! The result of looking up a step's text in the step library.

use super::arguments::Arguments;
use super::parameter::NotAValue;

/// The result of a step lookup.
pub(crate) enum Found {
    /// Exactly one definition matches.
    One {
        step: usize,
        arguments: Arguments,
    },
    /// No definition matches. `nearest` lists similar expressions, best match first.
    None {
        nearest: Vec<String>,
    },
    /// A definition matches, but has another kind (`Given`, `When` or `Then`).
    OtherKind {
        step: usize,
    },
    Several {
        steps: Vec<usize>,
    },
    /// A definition matches except for an invalid value.
    WrongValue {
        kind: String,
        text: String,
        reason: NotAValue,
        within: std::ops::Range<usize>,
    },
}

impl Found {
    /// Returns whether the invalid value has too many words to be a name or a message list.
    pub(super) fn is_half_a_sentence(&self) -> bool {
        let Self::WrongValue { kind, text, .. } = self else {
            return false;
        };
        let named_in_a_word = ["process", "dependency", "message", "messages"];
        let lists = |word: &str| word.starts_with('M') || word == "and" || word == "to";
        named_in_a_word.contains(&kind.as_str())
            && text.split_whitespace().filter(|word| !lists(word)).count() > 2
    }

    /// Returns whether the wrong value is a single word that resembles a known name.
    pub(super) fn is_typo(&self) -> bool {
        let Self::WrongValue { text, reason, .. } = self else {
            return false;
        };
        let has_suggestion =
            matches!(reason, NotAValue::Unknown { nearest, .. } if nearest.is_some());
        has_suggestion && !text.contains(' ')
    }
}
