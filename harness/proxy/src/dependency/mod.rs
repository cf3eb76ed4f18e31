//! Provides the dependencies of the system under test.
//!
//! ```text
//! engine ── reads `provide:` to decide where each server comes from
//!   │
//!   ├─ Server: embedded, container, external, stub or process
//!   │     └─ ManagedServer: started by this run, so it can be suspended or killed
//!   │
//!   └─ Provider: protocol-specific server setup
//!         └─ Lease: one rehearsal's part of a server (database, queues, virtual host)
//! ```

pub mod container;
mod error;
pub mod external;
mod lease;
mod process;
mod provider;
mod runtime;
pub mod server;
pub mod stub;

pub use self::container::{BuiltinImage, ContainerSpec};
pub use self::error::ProvideError;
pub use self::external::{Account, RunNames};
pub use self::lease::{
    ClientPorts, Expiry, Lease, MessageTimer, QueryFailure, QueueCounts, QueueFailure, Queues,
    RedriveStep, SqlDatabase, UndeclaredQueue,
};
pub use self::process::{LaunchError, ServerProcess};
pub use self::provider::{
    AddressOnly, ClockScope, DatabaseTemplate, LeaseRequest, Partitioning, ProgressFn, Provider,
    Relays, RunResources, ServerContext,
};
pub use self::runtime::ProtocolRuntime;
pub use self::server::{ConnectionLog, Login, ManagedServer, Server};
