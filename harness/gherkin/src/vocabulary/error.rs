//! What can be wrong with a vocabulary: a bug of its steps.

use std::fmt;
use std::panic::Location;

/// A phrase of a step pack cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum VocabularyError {
    /// It is no cucumber expression, names a parameter that there is not, or does not fit the
    /// step's functions.
    #[error("`{expression}` ({location}) is no phrase: {reason}")]
    Unreadable {
        expression: String,
        location: &'static Location<'static>,
        reason: String,
    },
    /// Two steps have it.
    #[error("`{expression}` stands in the vocabulary twice: {first} and {location}")]
    Twice {
        expression: String,
        location: &'static Location<'static>,
        first: &'static Location<'static>,
    },
    /// Its example is none.
    #[error("the example `{example}` does not fit its phrase `{expression}` ({location})")]
    Example {
        expression: String,
        location: &'static Location<'static>,
        example: String,
    },
    /// Its example also fits another phrase.
    #[error(
        "the example `{example}` ({location}) also fits the phrase `{other}` ({other_location})"
    )]
    Overlap {
        example: String,
        location: &'static Location<'static>,
        other: String,
        other_location: &'static Location<'static>,
    },
}

/// All that is wrong with a vocabulary.
#[derive(Debug)]
pub struct VocabularyErrors(pub Vec<VocabularyError>);

impl fmt::Display for VocabularyErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the step vocabulary is faulty")?;
        self.0.iter().try_for_each(|error| write!(f, "\n- {error}"))
    }
}

impl std::error::Error for VocabularyErrors {}
