//! Generates an initial manifest from a Compose file, or from command-line options and the
//! programs' source code. `rehearse record` then completes the manifest by observing the system's
//! traffic.

mod compose;
mod draft;
mod flags;
mod image;
mod scan;
mod services;
mod submit;
mod substitute;
mod values;

pub use compose::{Compose, ComposeError};
pub use draft::Draft;
pub use flags::{Flags, from_flags};
pub use services::from_compose;

/// The reason that a manifest cannot be generated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct InitError {
    pub message: String,
    /// A hint on how to fix the problem. May be empty.
    pub help: String,
}

impl InitError {
    fn new(message: impl Into<String>, help: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            help: help.into(),
        }
    }
}
