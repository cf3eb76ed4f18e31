//! Runs processes and dependencies in containers, using `testcontainers`.
//!
//! ```text
//!    harness: proxies on the gateway address
//!       │                                             ┌─ dependency (its own network)
//!   ────┴── the run's internal network ───────        │  reachable only by the harness
//!       │               │
//!     pause           pause        holds a network endpoint: an address and a host name
//!       │               │
//!    worker-1#2      api-1#1       shares that endpoint, one incarnation at a time
//! ```
//!
//! As in Kubernetes, a *pause container* does nothing but hold a network namespace open. Creating a
//! network endpoint takes three times as long as starting a process, so pause containers are reused
//! for the whole run. They also keep a process's address stable across restarts, and let the kernel
//! close its connections when it is killed. If the network went away with the process, its peers
//! would never see the connections close.
//!
//! Every resource has the run ID in both a label and its name. Cleanup only touches resources that
//! have both, and only for runs that have a record on disk.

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
