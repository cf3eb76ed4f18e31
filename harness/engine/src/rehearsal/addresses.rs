//! The *stable addresses* of a run. A stable address is the same for every process of every
//! rehearsal, so an application can hard-code it or store it in its database.

use std::collections::BTreeMap;
use std::io;

use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::http::HTTP;
use rehearsal_process::{DriverKind, STABLE_PORTS};
use rehearsal_proxy::intercept::SharedListener;
use sha2::{Digest as _, Sha256};

/// A failure to open a stable address.
#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    #[error(
        "cannot listen on port {port} for `dependencies.{dependency}.address` in {manifest}: \
         {source}; {}",
        if source.kind() == io::ErrorKind::AddrInUse {
            "stop the program that uses the port, or remove `address` and pass the dependency's \
             placeholders to your processes"
        } else {
            "use a port above 1023"
        }
    )]
    Fixed {
        dependency: DependencyName,
        manifest: String,
        port: u16,
        source: io::Error,
    },
    #[error("cannot open a port for `{dependency}`: {source}")]
    Derived {
        dependency: DependencyName,
        source: io::Error,
    },
    #[error(
        "`{dependency}` in {manifest} needs a stable address, because it has an `address` or \
         `prepare` uses its placeholders; containers cannot reach such an address, so use \
         `--driver processes`"
    )]
    Containers {
        dependency: DependencyName,
        manifest: String,
    },
}

/// The listeners of the dependencies that have a stable address.
#[derive(Default)]
pub(super) struct StableAddresses(BTreeMap<DependencyName, SharedListener>);

impl StableAddresses {
    pub(super) async fn bind(
        manifest: &Manifest,
        driver: DriverKind,
    ) -> Result<Self, AddressError> {
        let mut listeners = BTreeMap::new();
        for (name, declared) in &manifest.dependencies {
            // A submit command often shares a worker's environment without storing any address, so
            // it must not rule out containers.
            let submit = manifest.messages.commands();
            let submit = submit.filter(|_| driver != DriverKind::CONTAINERS);
            let mut commands = manifest.prepare.iter().chain(submit);
            let may_be_stored = commands.any(|it| manifest.passes_service_to(it, name));
            if declared.address.is_none() && !may_be_stored {
                continue;
            }
            let (dependency, path) = (name.clone(), manifest.path.display().to_string());
            if driver == DriverKind::CONTAINERS {
                return Err(AddressError::Containers {
                    dependency,
                    manifest: path,
                });
            }
            let listener = if let Some(port) = declared.address {
                let bound = listen(manifest, name, port).await;
                bound.map_err(|source| AddressError::Fixed {
                    dependency,
                    manifest: path,
                    port,
                    source,
                })?
            } else {
                let bound = listen_on_derived_port(manifest, name).await;
                bound.map_err(|source| AddressError::Derived { dependency, source })?
            };
            listeners.insert(name.clone(), listener);
        }
        Ok(Self(listeners))
    }

    pub(super) fn get(&self, name: &DependencyName) -> Option<&SharedListener> {
        self.0.get(name)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&DependencyName, &SharedListener)> {
        self.0.iter()
    }

    pub(super) async fn close(&self) {
        futures::future::join_all(self.0.values().map(SharedListener::close)).await;
    }
}

/// Listens on the first free port, starting at one that depends only on the names of the system and
/// the dependency. The `prepare` commands are then the same in every run.
async fn listen_on_derived_port(
    manifest: &Manifest,
    name: &DependencyName,
) -> io::Result<SharedListener> {
    let hash = Sha256::digest(format!("{}/{name}", manifest.name));
    let first = usize::from(u16::from_be_bytes([hash[0], hash[1]])) % STABLE_PORTS.len();
    for port in STABLE_PORTS.cycle().skip(first).take(STABLE_PORTS.len()) {
        match listen(manifest, name, port).await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            bound => return bound,
        }
    }
    Err(io::ErrorKind::AddrInUse.into())
}

async fn listen(
    manifest: &Manifest,
    name: &DependencyName,
    port: u16,
) -> io::Result<SharedListener> {
    let is_http = manifest.protocol_of(name) == HTTP;
    let reason = format!(
        "`{name}` only serves the processes of a running rehearsal; `prepare` can store its \
         address, but cannot send requests to it"
    );
    SharedListener::bind(port, move |client| {
        let reason = reason.clone();
        Box::pin(async move {
            if is_http {
                rehearsal_proxy::http::reject(client, reason).await;
            }
        })
    })
    .await
}
