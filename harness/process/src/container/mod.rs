//! Processes and dependencies in containers, through `testcontainers`.
//!
//! ```text
//!    harness: taps on the gateway's address
//!       │                                             ┌─ dependency (its own network)
//!   ────┴── the run's network, internal ──────        │  reached by the harness alone
//!       │               │
//!     pause           pause        a container that holds a network's end: address and name
//!       │               │
//!    worker-1#2      api-1#1       joined to it, one incarnation after the other
//! ```
//!
//! Making a network's end takes three times as long as starting a process, so pause
//! containers stay for the whole run and are used again by the next rehearsal. They also
//! keep the address of a process over its deaths, and let the kernel say goodbye for it:
//! the connections of a container that dies with its network end in silence.
//!
//! Everything made here bears the run's id as a label and in its name, and only what
//! bears both is ever touched, by a run that has a record of its own.

mod addresses;
mod dependency;
mod driver;
mod engine;
mod error;
mod image;
mod incarnation;
mod label;
mod network;
mod output;
mod pause;
mod sweep;

pub use dependency::{ContainerOptions, DependencyContainer};
pub use driver::Containers;
pub(crate) use driver::open;
pub use engine::Engine;
pub(crate) use engine::host;
pub use error::EngineError;
pub use image::Image;
pub(crate) use sweep::{remove_all, unrecorded};
