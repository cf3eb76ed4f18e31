//! Sets up the external services of one rehearsal. A service is either a stub that the harness
//! runs, or a real service whose requests the harness sees through a proxy.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::protocol::http::Route;
use rehearsal_manifest::{Manifest, Provide};
use rehearsal_proxy::dependency::stub::{HandledRequest, ObservedService, Stub, StubRoute};
use rehearsal_proxy::smtp::{describe_stub_request, stub_routes};

use super::coordinator::CoordinatorSlot;
use super::error::RehearsalError;
use super::external_requests::ExternalRequests;
use super::messages::{ContentProvider, Contents};

pub(super) async fn start_stubs(
    manifest: &Manifest,
    settings: &BTreeMap<String, String>,
    contents: &Arc<Contents>,
    coordinator: &CoordinatorSlot,
    requests: &ExternalRequests,
) -> Result<BTreeMap<DependencyName, Arc<Stub>>, RehearsalError> {
    let mut stubs = BTreeMap::new();
    for (name, dependency) in &manifest.dependencies {
        if dependency.provide != Provide::Stub {
            continue;
        }
        let slot = coordinator.clone();
        let service = name.clone();
        let requests = requests.clone();
        let on_performed = move |performed: &HandledRequest| {
            requests.record(&service, performed);
            let Some(coordinator) = slot.get() else {
                return;
            };
            let request = describe_stub_request(&performed.request);
            let subject = performed.job.clone().or_else(|| performed.message.clone());
            coordinator
                .messages()
                .record_external_request(&service, request, subject, performed);
        };
        let stub_error = |source| RehearsalError::Stub {
            dependency: name.clone(),
            source,
        };
        let routes = resolve_routes(&stub_routes(manifest, name), settings).map_err(stub_error)?;
        let provider = Arc::new(ContentProvider::new(contents, coordinator));
        let stub = Stub::start(routes, provider, on_performed).await;
        let stub = stub.map_err(stub_error)?;
        stubs.insert(name.clone(), Arc::new(stub));
    }
    Ok(stubs)
}

/// Returns an [`ObservedService`] for each service that is not a stub. If a service has invalid
/// routes, the error includes that service's name.
pub(super) fn observed_services(
    manifest: &Manifest,
    settings: &BTreeMap<String, String>,
    contents: &Arc<Contents>,
    coordinator: &CoordinatorSlot,
    requests: &ExternalRequests,
) -> Result<BTreeMap<DependencyName, ObservedService>, (DependencyName, io::Error)> {
    let mut services = BTreeMap::new();
    for (name, dependency) in &manifest.dependencies {
        if dependency.protocol.is_service() && dependency.provide != Provide::Stub {
            let routes = resolve_routes(dependency.routes(), settings)
                .map_err(|error| (name.clone(), error))?;
            let provider = Arc::new(ContentProvider::new(contents, coordinator));
            let is_own = matches!(dependency.provide, Provide::Process { .. });
            let service = name.clone();
            let requests = requests.clone();
            let observed = ObservedService::new(routes, provider, is_own)
                .on_request(move |handled| requests.record(&service, handled));
            services.insert(name.clone(), observed);
        }
    }
    Ok(services)
}

fn resolve_routes(
    routes: &[Route],
    settings: &BTreeMap<String, String>,
) -> Result<Vec<StubRoute>, io::Error> {
    let lookup = |name: &str| settings.get(name).cloned();
    let routes = routes.iter();
    routes
        .map(|route| StubRoute::new(route.clone(), &lookup))
        .collect::<Result<_, _>>()
        .map_err(io::Error::other)
}
