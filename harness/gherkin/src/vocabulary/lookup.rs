//! Which phrase a sentence is, and what is told of one that is none.

use super::arguments::Arguments;
use super::parameter::NotAValue;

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
