//! The errors that end a mutation run.

use rehearsal_manifest::ManifestError;

/// The reason that a mutation run produced no results.
#[derive(Debug, thiserror::Error)]
pub enum MutateError {
    /// The code mutants cannot be loaded.
    #[error(transparent)]
    Manifest(Box<ManifestError>),
    /// The manifest says that a code mutant is caught by a scenario that does not exist.
    #[error("mutant `{name}` targets `{selector}`, which matches no scenario")]
    UnknownScenario { name: String, selector: String },
    /// The manifest does not say how to enable a code mutant.
    #[error("mutant `{name}` changes nothing because it sets neither `environment` nor `build`")]
    NoEffect { name: String },
    #[error("found no mutants to test")]
    NoMutants,
    /// The step library or the original scenarios are invalid.
    #[error("{0}")]
    Invalid(String),
    /// The system could not be built or started.
    #[error("{reason}")]
    Harness { reason: String },
    /// The run was interrupted before it had any results.
    #[error("interrupted")]
    Interrupted,
}
