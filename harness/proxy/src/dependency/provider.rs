//! What a protocol knows of its servers.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::{Manifest, Provide, Refusal};
use rehearsal_process::Registry;
use rehearsal_process::container::Engine;

use super::container::ContainerSpec;
use super::error::ProvideError;
use super::lease::Lease;
use super::server::{ManagedServer, Server};

/// Starts the servers of one dependency, and gives each rehearsal its part of one.
pub trait Provider: Send + Sync {
    /// Whether one embedded server, or one container, serves all rehearsals. Otherwise each
    /// gets its own. An external server is always shared.
    fn shares(&self, provide: &Provide) -> bool;

    /// Starts a server on this machine, and returns when it serves.
    fn embedded<'a>(
        &'a self,
        site: &'a Site<'a>,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        Box::pin(async { Err(site.failed("the harness has no server of its own for it")) })
    }

    /// What its container is started with. `password` is this run's.
    fn container(&self, _site: &Site<'_>, _password: &str) -> ContainerSpec {
        ContainerSpec::default()
    }

    /// The database on a server that the commands of `prepare` fill, and that leases copy.
    fn template(
        &self,
        _site: &Site<'_>,
        _server: &dyn Server,
    ) -> Option<Box<dyn DatabaseTemplate>> {
        None
    }

    /// Makes a rehearsal's part of a server. Leaves nothing there when it fails.
    fn lease<'a>(
        &'a self,
        site: &'a Site<'a>,
        tenancy: Tenancy<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>>;
}

/// What the servers of a run are started with.
pub struct Means {
    pub manifest: Arc<Manifest>,
    /// Whatever is started or made is registered here, so that it goes with the run.
    pub registry: Registry,
    /// The harness's own program, which also serves queues.
    pub program: PathBuf,
    /// The directory of the run's logs.
    pub logs: PathBuf,
    pub engine: Option<Engine>,
    pub relays: Relays,
}

impl Means {
    /// The value of `PATH`, where server programs are looked for.
    pub fn path(&self) -> Option<&OsStr> {
        let path = self.registry.ambient().get(OsStr::new("PATH"))?;
        (!path.is_empty()).then_some(path.as_os_str())
    }
}

/// The loopback relays through which the harness reaches dependencies that require TLS.
#[derive(Default)]
pub struct Relays {
    /// The address of the server behind each relay.
    pub servers: BTreeMap<SocketAddr, SocketAddr>,
    /// The relay to the management API of each dependency that has one.
    pub management: BTreeMap<DependencyName, SocketAddr>,
}

impl Relays {
    /// Returns the address of the server that the harness reaches at `address`.
    pub fn behind(&self, address: SocketAddr) -> SocketAddr {
        self.servers.get(&address).copied().unwrap_or(address)
    }
}

/// A database that the `prepare` commands fill and that each rehearsal copies.
pub trait DatabaseTemplate: Send + Sync {
    fn dependency(&self) -> &DependencyName;

    /// The address at which the harness reaches its server.
    fn address(&self) -> SocketAddr;

    /// The placeholder values for a command that connects at `at`, without `host` and `port`.
    fn values(&self, at: SocketAddr) -> Vec<(String, String)>;

    /// Creates the empty database.
    fn make(&self) -> BoxFuture<'_, Result<(), ProvideError>>;

    fn remove(&self) -> BoxFuture<'_, Result<(), ProvideError>>;

    /// Returns the queries that the database rejects, each with its index in the manifest.
    fn rejected_queries<'a>(
        &'a self,
        manifest: &'a Manifest,
    ) -> BoxFuture<'a, Result<Vec<(usize, Refusal)>, ProvideError>>;
}

/// Gets a line for the terminal when something happens that takes long.
pub type Tell = std::sync::Arc<dyn Fn(&str) + Send + Sync>;

/// For whom a server is started or leased.
pub struct Site<'a> {
    pub means: &'a Means,
    pub name: &'a DependencyName,
    /// The number of the rehearsal; none for what all of them share.
    pub rehearsal: Option<u32>,
    /// Gets what is happening now.
    pub tell: Tell,
}

impl Site<'_> {
    pub fn provide(&self) -> &Provide {
        &self.means.manifest.dependencies[self.name].provide
    }

    /// Tells the servers of one dependency apart, in names of files and containers.
    pub fn label(&self) -> String {
        match self.rehearsal {
            Some(number) => format!("{}-{number}", self.name),
            None => self.name.to_string(),
        }
    }

    /// The log of its server; `shared` is its name where all rehearsals use it.
    pub fn log(&self, shared: &str) -> PathBuf {
        let own = self.rehearsal.map(|_| self.label());
        let name = own.as_deref().unwrap_or(shared);
        self.means.logs.join(format!("{name}.log"))
    }

    /// An error that names the dependency.
    pub fn failed(&self, why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> ProvideError {
        ProvideError::Server {
            dependency: self.name.clone(),
            source: why.into(),
        }
    }
}

/// What a lease is made of.
pub struct Tenancy<'a> {
    pub server: &'a dyn Server,
    /// Whether others use the server too. Otherwise it ends with the rehearsal.
    pub shared: bool,
    /// The run and the rehearsal's number. The name of all that is made on a shared server
    /// holds it.
    pub tag: String,
    /// Values for `${setting.…}`.
    pub settings: &'a BTreeMap<String, String>,
}

/// The provider of a protocol that needs nothing but an address, and its lease.
#[derive(Clone, Copy)]
pub struct AddressOnly {
    /// What the dependency's `url` begins with.
    pub scheme: &'static str,
}

impl Provider for AddressOnly {
    fn shares(&self, provide: &Provide) -> bool {
        matches!(provide, Provide::Container { .. })
    }

    fn lease<'a>(
        &'a self,
        _: &'a Site<'a>,
        _: Tenancy<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>> {
        Box::pin(async { Ok(Box::new(*self) as _) })
    }
}

impl Lease for AddressOnly {
    fn values(&self, at: SocketAddr) -> Vec<(String, String)> {
        vec![("url".to_owned(), format!("{}://{at}", self.scheme))]
    }
}
