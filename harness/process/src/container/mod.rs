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
//! As in Kubernetes, a *pause container* is an idle container that only keeps a network namespace
//! alive. The container of a process joins that namespace. This has three benefits:
//!
//! - A new process can reuse an existing connection to the network. Connecting a container to the
//!   network takes three times as long as starting a process.
//! - A process keeps its address across restarts.
//! - When a process is killed, the kernel can still close its TCP connections. Without the
//!   namespace, the peers would never see the connections close.
//!
//! Every container, network and volume has the run ID both in a label and in its name. Cleanup
//! removes a resource only if both IDs match a run with a cleanup record.

mod addresses;
mod dependency;
mod driver;
mod engine;
mod error;
mod image;
mod incarnation;
mod label;
mod launcher;
mod network;
mod output;
mod pause;
mod preload;
mod sweep;

pub use dependency::{ContainerOptions, DependencyContainer};
pub use driver::Containers;
pub(crate) use driver::open;
pub use engine::Engine;
pub(crate) use engine::host;
pub use error::EngineError;
pub use image::Image;
pub(crate) use sweep::{remove_all, unrecorded};
