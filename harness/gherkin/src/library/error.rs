//! Errors in step definitions, as opposed to errors in feature files.

use std::fmt;
use std::panic::Location;

/// An invalid step definition.
#[derive(Debug, thiserror::Error)]
pub enum DefinitionError {
    /// The expression has a syntax error, uses an unknown parameter type or does not match its
    /// handler's signature.
    #[error("invalid step expression `{expression}` ({location}): {reason}")]
    InvalidExpression {
        expression: String,
        location: &'static Location<'static>,
        reason: String,
    },
    #[error("step `{expression}` is defined twice, at {first} and {location}")]
    Duplicate {
        expression: String,
        location: &'static Location<'static>,
        first: &'static Location<'static>,
    },
    #[error("example `{example}` does not match its step `{expression}` ({location})")]
    ExampleMismatch {
        expression: String,
        location: &'static Location<'static>,
        example: String,
    },
    #[error("example `{example}` ({location}) also matches step `{other}` ({other_location})")]
    Overlap {
        example: String,
        location: &'static Location<'static>,
        other: String,
        other_location: &'static Location<'static>,
    },
}

/// All errors found in a step library.
#[derive(Debug)]
pub struct DefinitionErrors(pub Vec<DefinitionError>);

impl fmt::Display for DefinitionErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid step definitions:")?;
        self.0.iter().try_for_each(|error| write!(f, "\n- {error}"))
    }
}

impl std::error::Error for DefinitionErrors {}
