//! What the processes of a system talk to, and how the harness provides it.
//!
//! ```text
//! Supply ── one for the run: asks `provide:` where a server comes from
//!   │
//!   ├─ Server: embedded, container, external, stub or process
//!   │     └─ ManagedServer: one that the run started; only such are frozen or killed
//!   │
//!   └─ Provider: what a protocol knows of its servers
//!         └─ Lease: a rehearsal's part of a server (database, queues, virtual host)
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
