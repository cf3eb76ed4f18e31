//! The `Provider` trait, which starts the servers for a protocol. It also gives each rehearsal a
//! *lease*: its own database or queues on a server.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::{Manifest, Provide, QueryError};
use rehearsal_process::Registry;
use rehearsal_process::container::Engine;

use super::container::ContainerSpec;
use super::error::ProvideError;
use super::lease::Lease;
use super::server::{ManagedServer, Server};

/// Starts the servers of one dependency and gives each rehearsal a lease.
pub trait Provider: Send + Sync {
    /// Returns whether all rehearsals share one embedded server or container. Otherwise each
    /// rehearsal gets its own. An external server is always shared.
    fn is_shared(&self, provide: &Provide) -> bool;

    /// Starts a server on this machine and waits until it is ready.
    fn start_embedded<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        Box::pin(async { Err(context.error("this protocol has no embedded server")) })
    }

    /// Returns the settings for the server's container. `password` is generated for each run.
    fn container_spec(&self, _context: &ServerContext<'_>, _password: &str) -> ContainerSpec {
        ContainerSpec::default()
    }

    /// Returns the template database, if the protocol has one. The `prepare` commands fill it, and
    /// each lease gets a copy.
    fn template(
        &self,
        _context: &ServerContext<'_>,
        _server: &dyn Server,
    ) -> Option<Box<dyn DatabaseTemplate>> {
        None
    }

    /// Creates a rehearsal's resources on a server. Leaves nothing behind on failure.
    fn lease<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        request: LeaseRequest<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>>;
}

/// The run-wide resources needed to start servers.
pub struct RunResources {
    pub manifest: Arc<Manifest>,
    /// Tracks everything that is started or created, so that it is cleaned up after the run.
    pub registry: Registry,
    /// The harness's own executable, which also contains the embedded queue server.
    pub program: PathBuf,
    /// The run's log directory.
    pub logs: PathBuf,
    pub engine: Option<Engine>,
    pub relays: Relays,
}

impl RunResources {
    /// Returns the value of `PATH`, for finding server executables.
    pub fn path(&self) -> Option<&OsStr> {
        let path = self.registry.environment().get(OsStr::new("PATH"))?;
        (!path.is_empty()).then_some(path.as_os_str())
    }
}

/// The addresses of the harness's relays. A *relay* is a local proxy that encrypts the harness's
/// own connections to a dependency that requires TLS.
#[derive(Default)]
pub struct Relays {
    /// Maps each relay's address to the server's real address.
    pub servers: BTreeMap<SocketAddr, SocketAddr>,
    /// Maps each dependency to the relay for its management API, if it has such an API.
    pub management: BTreeMap<DependencyName, SocketAddr>,
}

impl Relays {
    /// Returns the server's real address if `address` is a relay. Otherwise returns `address`.
    pub fn server_address(&self, address: SocketAddr) -> SocketAddr {
        self.servers.get(&address).copied().unwrap_or(address)
    }
}

/// A template database. The `prepare` commands fill it, and each rehearsal gets a copy.
pub trait DatabaseTemplate: Send + Sync {
    fn dependency(&self) -> &DependencyName;

    /// Returns the address at which the harness reaches the server.
    fn address(&self) -> SocketAddr;

    /// Returns the placeholder values for a command that connects to `address`. `host` and `port`
    /// are not included.
    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)>;

    /// Creates the empty database.
    fn create(&self) -> BoxFuture<'_, Result<(), ProvideError>>;

    fn remove(&self) -> BoxFuture<'_, Result<(), ProvideError>>;

    /// Returns the queries that the database rejects, each with its index in the manifest.
    fn rejected_queries<'a>(
        &'a self,
        manifest: &'a Manifest,
    ) -> BoxFuture<'a, Result<Vec<(usize, QueryError)>, ProvideError>>;
}

/// A callback that prints a progress line during a slow operation.
pub type ProgressFn = std::sync::Arc<dyn Fn(&str) + Send + Sync>;

/// The dependency and the rehearsal that need a server.
pub struct ServerContext<'a> {
    pub resources: &'a RunResources,
    pub name: &'a DependencyName,
    /// The rehearsal's number, or `None` for a server that all rehearsals share.
    pub rehearsal: Option<u32>,
    pub progress: ProgressFn,
}

impl ServerContext<'_> {
    pub fn provide(&self) -> &Provide {
        &self.resources.manifest.dependencies[self.name].provide
    }

    /// Returns a label that distinguishes this server in file and container names.
    pub fn label(&self) -> String {
        match self.rehearsal {
            Some(number) => format!("{}-{number}", self.name),
            None => self.name.to_string(),
        }
    }

    /// Returns the path of the server's log. If all rehearsals share the server, the file is named
    /// after `shared_name`.
    pub fn log_path(&self, shared_name: &str) -> PathBuf {
        let label = self.rehearsal.map(|_| self.label());
        let name = label.as_deref().unwrap_or(shared_name);
        self.resources.logs.join(format!("{name}.log"))
    }

    /// Wraps an error with the name of the dependency.
    pub fn error(
        &self,
        cause: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> ProvideError {
        ProvideError::Server {
            dependency: self.name.clone(),
            source: cause.into(),
        }
    }
}

/// The parameters of a new lease.
pub struct LeaseRequest<'a> {
    pub server: &'a dyn Server,
    /// Whether the server is shared with other rehearsals or programs. A server that is not shared
    /// stops when the rehearsal ends.
    pub shared: bool,
    /// Identifies the run and the rehearsal. Everything created on a shared server must have this
    /// tag in its name.
    pub tag: String,
    /// Values for `${setting.…}`.
    pub settings: &'a BTreeMap<String, String>,
}

/// A provider for protocols that create nothing on the server and need only its address. It is also
/// its own lease.
#[derive(Clone, Copy)]
pub struct AddressOnly {
    /// The scheme of the dependency's `url`.
    pub scheme: &'static str,
}

impl Provider for AddressOnly {
    fn is_shared(&self, provide: &Provide) -> bool {
        matches!(provide, Provide::Container { .. })
    }

    fn lease<'a>(
        &'a self,
        _: &'a ServerContext<'a>,
        _: LeaseRequest<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>> {
        Box::pin(async { Ok(Box::new(*self) as _) })
    }
}

impl Lease for AddressOnly {
    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)> {
        vec![("url".to_owned(), format!("{}://{address}", self.scheme))]
    }
}
