//! Sets up the external services of one rehearsal: stubs, and real services that are observed
//! through their proxies.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::protocol::http::Route;
use rehearsal_manifest::{Manifest, Provide};
use rehearsal_proxy::dependency::stub::{Performed, PlayedRoute, Stub, Witnessed};

use super::coordinator::Late;
use super::error::RehearsalError;
use super::messages::{Contents, Served};

pub(super) async fn start_stubs(
    manifest: &Manifest,
    settings: &BTreeMap<String, String>,
    contents: &Arc<Contents>,
    coordinator: &Late,
) -> Result<BTreeMap<DependencyName, Arc<Stub>>, RehearsalError> {
    let mut stubs = BTreeMap::new();
    for (name, dependency) in &manifest.dependencies {
        if dependency.provide != Provide::Stub {
            continue;
        }
        let (told, of) = (coordinator.clone(), name.clone());
        let on_performed = move |performed: &Performed| {
            let Some(coordinator) = told.get() else {
                return;
            };
            let request = format!("{} {}", performed.request.method, performed.request.path);
            let subject = performed.job.clone().or_else(|| performed.message.clone());
            coordinator
                .messages()
                .performed(&of, request, subject, performed);
        };
        let unplayable = |source| RehearsalError::Stub {
            dependency: name.clone(),
            source,
        };
        let routes = played(dependency.routes(), settings).map_err(unplayable)?;
        let served = Arc::new(Served::new(contents, coordinator));
        let stub = Stub::start(routes, served, on_performed).await;
        let stub = stub.map_err(unplayable)?;
        stubs.insert(name.clone(), Arc::new(stub));
    }
    Ok(stubs)
}

/// Returns an observer for each service that is not a stub. An error includes the name of the
/// service whose routes are invalid.
pub(super) fn witnessed(
    manifest: &Manifest,
    settings: &BTreeMap<String, String>,
    contents: &Arc<Contents>,
    coordinator: &Late,
) -> Result<BTreeMap<DependencyName, Witnessed>, (DependencyName, io::Error)> {
    let mut services = BTreeMap::new();
    for (name, dependency) in &manifest.dependencies {
        if dependency.protocol.is_service() && dependency.provide != Provide::Stub {
            let routes =
                played(dependency.routes(), settings).map_err(|why| (name.clone(), why))?;
            let served = Arc::new(Served::new(contents, coordinator));
            let is_own = matches!(dependency.provide, Provide::Process { .. });
            services.insert(name.clone(), Witnessed::new(routes, served, is_own));
        }
    }
    Ok(services)
}

fn played(
    routes: &[Route],
    settings: &BTreeMap<String, String>,
) -> Result<Vec<PlayedRoute>, io::Error> {
    let lookup = |name: &str| settings.get(name).cloned();
    let routes = routes.iter();
    routes
        .map(|route| PlayedRoute::new(route.clone(), &lookup))
        .collect::<Result<_, _>>()
        .map_err(io::Error::other)
}
