//! Removes a run's containers, networks and volumes. `remove_all` and `unrecorded` block the
//! calling thread.
//!
//! A label alone does not prove that a run created a resource, because containers inherit the
//! labels of their image. The resource's name must also start with `rehearsal-` and the run ID. The
//! run must also have a *record*: an on-disk list of its resources.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::path::Path;
use std::time::Duration;

use testcontainers::bollard::query_parameters::{
    ListContainersOptionsBuilder, ListNetworksOptionsBuilder, ListVolumesOptionsBuilder,
    RemoveContainerOptionsBuilder, RemoveVolumeOptions,
};
use testcontainers::bollard::{Docker, errors::Error as ApiError};

use super::engine::blocking;
use super::error::{has_status, is_missing};
use super::label::{Filter, RUN, STATE_ROOT, filter, has_run_prefix};

/// How long cleanup may go without removing a resource before it gives up.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The result of a cleanup: the resources that were removed, and the errors that occurred.
#[derive(Debug, Default)]
pub(crate) struct Removed {
    pub(crate) resources: BTreeSet<String>,
    pub(crate) problems: Vec<String>,
}

impl Removed {
    fn failed(reason: &str) -> Self {
        Self {
            problems: vec![format!("cannot remove containers: {reason}")],
            ..Self::default()
        }
    }
}

/// Removes all resources of a run.
pub(crate) fn remove_all(host: &str, run: &str, state_root: &str) -> Removed {
    let result = blocking(host, async |docker| {
        let is_owned = |resource: &Resource| {
            resource.run() == Some(run) && resource.has_state_root(state_root)
        };
        remove(docker, run, &is_owned).await
    });
    result.unwrap_or_else(|reason| Removed::failed(&reason))
}

/// Lists the resources of runs that have no record. Each entry includes a removal command.
///
/// A run writes its record before it creates any resource. Without a record, the owner is
/// uncertain, so the harness leaves the resource alone.
pub(crate) fn unrecorded(host: &str, state_root: &Path) -> Vec<String> {
    let result = blocking(host, async |docker| {
        find(
            docker,
            &filter(STATE_ROOT, Some(&state_root.to_string_lossy())),
        )
        .await
    });
    let found = result.ok().and_then(Result::ok).unwrap_or_default();
    let unknown = |resource: &Resource| {
        let run = resource.run();
        resource.has_state_root(&state_root.to_string_lossy())
            && run.is_some_and(|run| !state_root.join(run).exists())
    };
    let unknown = found.into_iter().filter(unknown);
    unknown.map(|resource| resource.skipped_message()).collect()
}

/// Removes the run's resources. Containers are removed first, because a network or volume cannot be
/// removed while a container uses it.
///
/// Repeats until no resources are left, because the engine may still be creating one for a killed
/// run.
async fn remove(docker: &Docker, run: &str, should_remove: &dyn Fn(&Resource) -> bool) -> Removed {
    let mut resources = BTreeSet::new();
    let mut problems = Vec::new();
    loop {
        let round = remove_round(docker, run, should_remove, &mut resources, &mut problems);
        match tokio::time::timeout(REMOVAL_TIMEOUT, round).await {
            Ok(Ok(Round::Clean)) => problems.clear(),
            Ok(Ok(Round::Progress)) => continue,
            Ok(Err(error)) => problems.push(format!("cannot remove containers: {error}")),
            Err(_) if problems.is_empty() => problems.push(format!(
                "timed out after {REMOVAL_TIMEOUT:?} waiting for the engine to remove containers"
            )),
            Err(_) => {}
        }
        return Removed {
            resources,
            problems,
        };
    }
}

enum Round {
    /// Nothing is left.
    Clean,
    /// At least one resource was removed, and more may remain.
    Progress,
}

/// Tries to remove the run's resources until at least one removal succeeds or no resources are
/// left. Stores the errors of the last attempt in `problems`.
async fn remove_round(
    docker: &Docker,
    run: &str,
    should_remove: &dyn Fn(&Resource) -> bool,
    resources: &mut BTreeSet<String>,
    problems: &mut Vec<String>,
) -> Result<Round, ApiError> {
    loop {
        let mut found = find(docker, &filter(RUN, Some(run))).await?;
        found.retain(should_remove);
        if found.is_empty() {
            return Ok(Round::Clean);
        }
        let mut progress = false;
        problems.clear();
        for resource in found {
            match remove_resource(docker, &resource).await {
                Err(error) if !is_missing(&error) => {
                    problems.push(removal_error(&resource, &error));
                }
                Ok(()) | Err(_) => progress |= resources.insert(resource.to_string()),
            }
        }
        if progress {
            return Ok(Round::Progress);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn removal_error(resource: &Resource, error: &ApiError) -> String {
    let hint = match resource.kind {
        ResourceKind::Network if has_status(error, 403) => {
            "; if the network is empty, restart Docker to fix its endpoint count, then run \
             `rehearse clean`"
        }
        _ => "",
    };
    format!("cannot remove {resource}: {error}{hint}")
}

#[derive(Clone, Copy)]
enum ResourceKind {
    Container,
    Network,
    Volume,
}

/// A container, network or volume that has a rehearsal label.
struct Resource {
    kind: ResourceKind,
    id: String,
    name: String,
    labels: HashMap<String, String>,
}

impl Resource {
    /// Returns the ID of the run that created the resource. Returns `None` unless the resource's
    /// label and its name both contain that ID.
    fn run(&self) -> Option<&str> {
        let run = self.labels.get(RUN)?;
        has_run_prefix(&self.name, run).then_some(run)
    }

    fn has_state_root(&self, state_root: &str) -> bool {
        self.labels.get(STATE_ROOT).map(String::as_str) == Some(state_root)
    }

    fn skipped_message(&self) -> String {
        let command = match self.kind {
            ResourceKind::Container => "docker rm --force --volumes",
            ResourceKind::Network => "docker network rm",
            ResourceKind::Volume => "docker volume rm",
        };
        let name = &self.name;
        format!(
            "skipped {self} because it belongs to an unknown run; remove it with `{command} {name}`"
        )
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            ResourceKind::Container => "container",
            ResourceKind::Network => "network",
            ResourceKind::Volume => "volume",
        };
        write!(out, "{kind} {}", self.name)
    }
}

async fn remove_resource(docker: &Docker, resource: &Resource) -> Result<(), ApiError> {
    match resource.kind {
        ResourceKind::Container => {
            let options = RemoveContainerOptionsBuilder::new()
                .force(true)
                .v(true)
                .build();
            docker.remove_container(&resource.id, Some(options)).await
        }
        ResourceKind::Network => docker.remove_network(&resource.id).await,
        ResourceKind::Volume => {
            let none = None::<RemoveVolumeOptions>;
            docker.remove_volume(&resource.id, none).await
        }
    }
}

async fn find(docker: &Docker, filters: &Filter) -> Result<Vec<Resource>, ApiError> {
    let mut found = Vec::new();
    let options = ListContainersOptionsBuilder::new()
        .all(true)
        .filters(filters)
        .build();
    for container in docker.list_containers(Some(options)).await? {
        // A container that other containers link to has extra names of the form `/other/alias`. Its
        // own name has the form `/name`.
        let mut names = container.names.unwrap_or_default().into_iter();
        let own = names.find(|name| !name.trim_start_matches('/').contains('/'));
        found.push(Resource {
            kind: ResourceKind::Container,
            id: container.id.unwrap_or_default(),
            name: own.unwrap_or_default().trim_start_matches('/').to_owned(),
            labels: container.labels.unwrap_or_default(),
        });
    }
    let options = ListNetworksOptionsBuilder::new().filters(filters).build();
    for network in docker.list_networks(Some(options)).await? {
        found.push(Resource {
            kind: ResourceKind::Network,
            id: network.id.unwrap_or_default(),
            name: network.name.unwrap_or_default(),
            labels: network.labels.unwrap_or_default(),
        });
    }
    let options = ListVolumesOptionsBuilder::new().filters(filters).build();
    let volumes = docker.list_volumes(Some(options)).await?.volumes;
    for volume in volumes.unwrap_or_default() {
        found.push(Resource {
            kind: ResourceKind::Volume,
            id: volume.name.clone(),
            name: volume.name,
            labels: volume.labels,
        });
    }
    Ok(found)
}
