//! Errors from setting up a dependency.

use std::net::SocketAddr;

use rehearsal_core::ids::DependencyName;
use rehearsal_process::container::EngineError;

use super::process::LaunchError;
use crate::tls::Remote;

/// An error while starting a server, or while creating a rehearsal's database or queues on it.
#[derive(Debug, thiserror::Error)]
pub enum ProvideError {
    /// A provider-specific error.
    #[error("`{dependency}`: {source}")]
    Server {
        dependency: DependencyName,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The container engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// No database could be reserved on an external Redis server.
    #[error(
        "cannot reserve a database on `{dependency}` at {address}: {source}; start the server, \
         or fix the dependency's `url` in the manifest"
    )]
    Claim {
        dependency: DependencyName,
        address: SocketAddr,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The embedded PostgreSQL server failed.
    #[error(transparent)]
    Database(Box<dyn std::error::Error + Send + Sync>),
    #[error("cannot start the embedded queue server: {0}")]
    QueueServer(#[source] LaunchError),
    /// A URL is invalid or does not resolve.
    #[error("cannot reach `{dependency}` at {url}: {reason}")]
    Address {
        dependency: DependencyName,
        /// The URL without its password.
        url: String,
        reason: String,
    },
    #[error("cannot connect to `{dependency}` at {address} over TLS: {cause}; {}", Remote::hint(.cause))]
    Tls {
        dependency: DependencyName,
        address: SocketAddr,
        cause: std::io::Error,
    },
    /// The run's certificate authority or a TLS proxy could not be created.
    #[error("cannot set up TLS for this run: {0}")]
    TlsSetup(std::io::Error),
    /// AWS credentials are missing.
    #[error(
        "missing AWS credentials for `{dependency}`: {variable} is not set; export it, for \
         example with `aws configure export-credentials --format env`"
    )]
    Credentials {
        dependency: DependencyName,
        variable: &'static str,
    },
    /// The user in the URL of an external server cannot set up the system's account.
    #[error(
        "cannot give the system its own account on `{dependency}`: {reason}; the account keeps it \
         from changing other data, so grant {rights} to the user in `url`, or use `provide: embedded`"
    )]
    Account {
        dependency: DependencyName,
        rights: &'static str,
        reason: String,
    },
    /// An administrative SQL statement failed.
    #[error(
        "cannot {action} for `{dependency}` at {address}: {reason}; check that the server is \
         running and that its address, user and password in the manifest are correct"
    )]
    Sql {
        dependency: DependencyName,
        address: SocketAddr,
        action: String,
        reason: String,
    },
    #[error(
        "cannot create queue `{queue}` on `{dependency}` at {address}: {reason}; start the \
         server, or fix the dependency's `url` in the manifest"
    )]
    Queue {
        dependency: DependencyName,
        address: SocketAddr,
        queue: String,
        reason: String,
    },
}
