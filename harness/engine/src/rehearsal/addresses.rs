//! The *stable addresses* of a run. A stable address is the same for every process of every
//! rehearsal, so an application can store it in its database or in a job.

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
    #[error("cannot open a port for `{dependency}`: {source}")]
    Derived {
        dependency: DependencyName,
        source: io::Error,
    },
    #[error(
        "a `prepare` command in {manifest} has a placeholder of `{dependency}`, whose value \
         containers cannot reach; give `{dependency}` an `address`, and write that in its place"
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
        for name in manifest.dependencies.keys() {
            // A submit command often shares a worker's environment without storing any address, so
            // it must not rule out containers.
            let submit = manifest.messages.commands();
            let submit = submit.filter(|_| driver != DriverKind::CONTAINERS);
            let mut commands = manifest.prepare.iter().chain(submit);
            let may_be_stored = commands.any(|command| manifest.passes_service_to(command, name));
            if !may_be_stored {
                continue;
            }
            let dependency = name.clone();
            let path = manifest.path.display().to_string();
            if driver == DriverKind::CONTAINERS {
                return Err(AddressError::Containers {
                    dependency,
                    manifest: path,
                });
            }
            let bound = listen_on_derived_port(manifest, name).await;
            let listener = bound.map_err(|source| AddressError::Derived { dependency, source })?;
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
    let reason = format!("`{name}` only serves the processes and commands of a running rehearsal");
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
