//! Why a dependency cannot be had.

use std::net::SocketAddr;

use rehearsal_core::ids::DependencyName;
use rehearsal_process::StartError;
use rehearsal_process::container::EngineError;
use rehearsal_process::readiness::NotReady;

use crate::tls::Remote;

/// A server, or a rehearsal's part of it, cannot be had.
#[derive(Debug, thiserror::Error)]
pub enum ProvideError {
    /// A provider's own error.
    #[error("`{dependency}`: {source}")]
    Server {
        dependency: DependencyName,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// No database of an external Redis.
    #[error(
        "`{dependency}` at {address}: no database can be had: {source}; start the server, or mend `url` of `{dependency}` in the manifest"
    )]
    Claim {
        dependency: DependencyName,
        address: SocketAddr,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// No Postgres.
    #[error(transparent)]
    Database(Box<dyn std::error::Error + Send + Sync>),
    /// The embedded queue server did not start.
    #[error("cannot start the embedded queue server: {0}")]
    QueueServer(#[source] StartError),
    /// The embedded queue server did not become ready.
    #[error(transparent)]
    QueueNotReady(Box<NotReady>),
    /// An address leads nowhere.
    #[error("`{dependency}`: {url} cannot be reached: {reason}")]
    Address {
        dependency: DependencyName,
        /// Without a password.
        url: String,
        reason: String,
    },
    /// A dependency could not be verified.
    #[error("`{dependency}` at {address}: no TLS connection: {cause}; {}", Remote::mending(.cause))]
    Tls {
        dependency: DependencyName,
        address: SocketAddr,
        cause: std::io::Error,
    },
    /// The run's certificate authority or a relay could not be made.
    #[error("cannot set up TLS for this run: {0}")]
    Encryption(std::io::Error),
    /// There is nothing to sign requests to AWS with.
    #[error(
        "`{dependency}`: its requests are signed, and {variable} holds no credential; export it, for example with `aws configure export-credentials --format env`"
    )]
    Credentials {
        dependency: DependencyName,
        variable: &'static str,
    },
    /// A database could not be made.
    #[error(
        "`{dependency}` at {address} (is the server up, and are its address, user and password right in the manifest?): cannot {what}: {reason}"
    )]
    Sql {
        dependency: DependencyName,
        address: SocketAddr,
        what: String,
        reason: String,
    },
    /// A queue could not be made.
    #[error(
        "`{dependency}` at {address}: cannot make the queue `{queue}`: {reason}; start the server, or mend `url` of `{dependency}` in the manifest"
    )]
    Queue {
        dependency: DependencyName,
        address: SocketAddr,
        queue: String,
        reason: String,
    },
}
