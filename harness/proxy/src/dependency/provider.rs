//! The `Provider` trait, which starts the servers for a protocol. A provider also gives each
//! rehearsal a *lease*, which is a database or a set of queues that only this rehearsal uses.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::BoxFuture;
use rehearsal_clock::{Library, Time};
use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::{Manifest, Provide, QueryError};
use rehearsal_process::Registry;
use rehearsal_process::container::Engine;

use super::container::ContainerSpec;
use super::error::ProvideError;
use super::external::{Account, RunNames};
use super::lease::Lease;
use super::server::{ManagedServer, Server};
use crate::intercept::{Proxy, ProxyContext};

/// Starts the servers of one dependency and creates a [`Lease`] for each rehearsal.
pub trait Provider: Send + Sync {
    /// Returns whether all rehearsals share one embedded server or container. If not, each
    /// rehearsal gets its own server. An external server is always shared.
    fn is_shared(&self, provide: &Provide) -> bool;

    /// Returns whether each rehearsal gets its own embedded server, although `prepare` has a shared one.
    fn is_always_dedicated(&self) -> bool {
        false
    }

    /// Returns how the embedded server follows the clock of a rehearsal, if it can.
    fn clock_scope(&self) -> Option<ClockScope> {
        None
    }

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

    /// Creates the system's account on an external server, without any rights yet.
    fn create_account<'a>(
        &'a self,
        _context: &'a ServerContext<'a>,
        _server: &'a dyn Server,
        _account: &'a Account,
    ) -> BoxFuture<'a, Result<(), ProvideError>> {
        Box::pin(async { Ok(()) })
    }

    /// Removes the account of a run from an external server, with everything that it still owns.
    /// That run has either finished or been killed.
    fn remove_run<'a>(
        &'a self,
        _context: &'a ServerContext<'a>,
        _server: &'a dyn Server,
        _names: &'a RunNames,
    ) -> BoxFuture<'a, Result<(), ProvideError>> {
        Box::pin(async { Ok(()) })
    }

    /// Returns the template database, if the protocol has one. The manifest's `prepare` commands
    /// initialize the template, and each lease gets a copy of it.
    fn template(
        &self,
        _context: &ServerContext<'_>,
        _server: &dyn Server,
    ) -> Option<Box<dyn DatabaseTemplate>> {
        None
    }

    /// Saves the data of the shared `server` after the `prepare` commands have run. Returns whether
    /// every dedicated server now starts with a copy of that data, including the template.
    fn save_prepared<'a>(
        &'a self,
        _server: &'a dyn Server,
    ) -> BoxFuture<'a, Result<bool, ProvideError>> {
        Box::pin(async { Ok(false) })
    }

    /// Returns the directory that [`Self::save_prepared`] wrote.
    fn prepared_data(&self) -> Option<&Path> {
        None
    }

    /// Returns a text that is equal for two servers if one can use the other's data. Returns `None`
    /// if the data of `server` cannot be copied.
    fn data_format(&self, _server: &dyn Server) -> Option<String> {
        None
    }

    /// Starts an embedded server with a copy of the [`Self::prepared_data`] of an earlier run.
    fn start_with_data<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        _data: &'a Path,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        Box::pin(async { Err(context.error("this protocol cannot restore data")) })
    }

    /// Creates a rehearsal's resources on a server. On failure, removes any resources that it has
    /// already created.
    fn lease<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        request: LeaseRequest<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>>;
}

/// The part of a server that follows one clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockScope {
    /// The whole server, which the rehearsal therefore does not share. See [`ServerContext::time`].
    Server,
    /// The sessions of one lease. See [`RunResources::library`].
    Lease,
    /// None of it, but its proxy hides that. See [`Lease::is_ready_to_skip`].
    Proxy,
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
    /// The preloaded library, or the reason why it is not available.
    pub library: Result<Library, String>,
}

impl RunResources {
    /// Returns the value of `PATH`, for finding server executables.
    pub fn path(&self) -> Option<&OsStr> {
        let path = self.registry.environment().get(OsStr::new("PATH"))?;
        (!path.is_empty()).then_some(path.as_os_str())
    }
}

/// The addresses of the harness's relays. A *relay* is a local proxy that adds TLS to the harness's
/// own connections.
#[derive(Default)]
pub struct Relays {
    /// Maps each relay's address to the server's real address.
    pub servers: BTreeMap<SocketAddr, SocketAddr>,
    /// The address of the relay for each dependency's management API. Dependencies without such an
    /// API have no entry.
    pub management: BTreeMap<DependencyName, SocketAddr>,
}

impl Relays {
    /// Returns the server's real address if `address` is a relay. Otherwise returns `address`.
    pub fn server_address(&self, address: SocketAddr) -> SocketAddr {
        self.servers.get(&address).copied().unwrap_or(address)
    }
}

/// A template database. The manifest's `prepare` commands initialize it, and each rehearsal gets a
/// copy.
pub trait DatabaseTemplate: Send + Sync {
    fn dependency(&self) -> &DependencyName;

    /// Returns the address at which the harness reaches the server.
    fn address(&self) -> SocketAddr;

    /// Returns the values of manifest placeholders, such as `${database.url}`, for a `prepare`
    /// command that connects to `address`. The placeholders `host` and `port` are not included.
    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)>;

    /// Opens a proxy in front of the database, for a `prepare` command.
    fn open_proxy(&self, context: ProxyContext) -> BoxFuture<'_, io::Result<Proxy>>;

    /// Creates the empty database.
    fn create(&self) -> BoxFuture<'_, Result<(), ProvideError>>;

    /// Takes over the template that the earlier `run` created on this server.
    fn adopt<'a>(&'a self, run: &'a str) -> BoxFuture<'a, Result<(), ProvideError>>;

    fn remove(&self) -> BoxFuture<'_, Result<(), ProvideError>>;

    /// Validates the manifest's SQL queries against the database. Returns the index and the error
    /// of each rejected query.
    fn rejected_queries<'a>(
        &'a self,
        manifest: &'a Manifest,
    ) -> BoxFuture<'a, Result<Vec<(usize, QueryError)>, ProvideError>>;
}

/// A callback that prints a progress line during a slow operation.
pub type ProgressFn = std::sync::Arc<dyn Fn(&str) + Send + Sync>;

/// Identifies the dependency and the rehearsal for which a server is started.
pub struct ServerContext<'a> {
    pub resources: &'a RunResources,
    pub name: &'a DependencyName,
    /// The rehearsal's number, or `None` for a server that all rehearsals share.
    pub rehearsal: Option<u32>,
    /// The time of that rehearsal.
    pub time: Time,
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

    /// Returns the path of the server's log. The file is named `<shared_name>.log` if all
    /// rehearsals share the server, and `<label>.log` otherwise (see [`Self::label`]).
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
    /// Identifies the run and the rehearsal. On a shared server, every resource name must contain
    /// this tag.
    pub tag: String,
    /// The values of the manifest's `${setting.NAME}` placeholders, by name.
    pub settings: &'a BTreeMap<String, String>,
    pub partitioning: Partitioning,
}

/// How a broker with partitions places the messages of a rehearsal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Partitioning {
    /// Each producer decides.
    #[default]
    Natural,
    /// They go to different consumers, unless their keys are equal.
    Apart,
    /// They all go to one partition.
    Together,
}

/// A provider for protocols that need only the server's address. It also serves as its own
/// stateless [`Lease`].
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
    fn save_state(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)> {
        vec![("url".to_owned(), format!("{}://{address}", self.scheme))]
    }
}
