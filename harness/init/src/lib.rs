//! Writes the manifest of a system, for `rehearse init`.
//!
//! [`create`] drafts a manifest from a Compose file, a `Procfile` or command-line options, without running
//! anything. The [`record`] module then runs the system without faults, and adds the dependencies,
//! queues and routes that its traffic reveals. This crate prints nothing.

mod compose;
mod compose_tags;
mod draft;
mod embedded;
mod error;
mod flags;
mod generate;
mod image;
mod library;
mod listen;
mod options;
mod procfile;
pub mod record;
mod secrets;
mod services;
mod submit;
mod unproxied;

pub use draft::Draft;
pub use error::{CreateError, InitError};
pub use generate::{NewManifest, create, generate};
pub use options::Options;
