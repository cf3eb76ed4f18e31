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
//! As in Kubernetes, a *pause container* does nothing but hold a network namespace open. This has
//! three benefits:
//!
//! - Network endpoints can be reused. Creating one takes three times as long as starting a process.
//! - A process keeps its address across restarts.
//! - When a process is killed, the kernel can still close its connections. If the network
//!   disappeared with the process, its peers would never see the connections close.
//!
//! Every resource has the run ID in a label and in its name. Cleanup only removes a resource if
//! both match a run that has a cleanup record on disk.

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
