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
mod provider;
mod runtime;
pub mod server;
pub mod stub;

pub use self::container::{ContainerSpec, OwnImage};
pub use self::error::ProvideError;
pub use self::lease::{
    CopyTimer, Expiry, Lease, QueryFailure, QueueCounts, QueueFailure, Queues, RedriveStep,
    SqlDatabase, TableContents, Unlisted, Visitors,
};
pub use self::provider::{
    AddressOnly, DatabaseTemplate, Means, Provider, Relays, Site, Tell, Tenancy,
};
pub use self::runtime::ProtocolRuntime;
pub use self::server::{Login, ManagedServer, Server, VisitorLog};
