//! Removes a run's containers, networks and volumes. The entry points block.
//!
//! A label alone does not prove ownership, because containers inherit the labels of their image. A
//! resource is only removed if it has the labels and the name prefix of a run that has a record.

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
use super::label::{Filter, RECORDS, RUN, filter, is_name_of};

/// The time to wait for the next resource to be removed.
const REMOVAL: Duration = Duration::from_secs(20);
const TICK: Duration = Duration::from_millis(50);

/// The resources that were removed, and the errors for those that were not.
#[derive(Debug, Default)]
pub(crate) struct Removed {
    pub(crate) things: BTreeSet<String>,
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
pub(crate) fn remove_all(host: &str, run: &str, records: &str) -> Removed {
    let removing = blocking(host, async |docker| {
        let mine = |thing: &Thing| thing.run() == Some(run) && thing.is_of(records);
        remove(docker, run, &mine).await
    });
    removing.unwrap_or_else(|reason| Removed::failed(&reason))
}

/// Lists resources of runs that have no record, each with the command that removes it.
///
/// They are not removed automatically. A run creates its record first, so their owner is unknown.
pub(crate) fn unrecorded(host: &str, records: &Path) -> Vec<String> {
    let looking = blocking(host, async |docker| {
        find(docker, &filter(RECORDS, Some(&records.to_string_lossy()))).await
    });
    let found = looking.ok().and_then(Result::ok).unwrap_or_default();
    let unknown = |thing: &Thing| {
        let run = thing.run();
        thing.is_of(&records.to_string_lossy())
            && run.is_some_and(|run| !records.join(run).exists())
    };
    let unknown = found.into_iter().filter(unknown);
    unknown.map(|thing| thing.left_alone()).collect()
}

/// Removes containers first, because they keep networks and volumes in use.
///
/// Repeats until nothing is left, because a resource that was being created when the run was killed
/// can still appear.
async fn remove(docker: &Docker, run: &str, wanted: &dyn Fn(&Thing) -> bool) -> Removed {
    let mut things = BTreeSet::new();
    let mut problems = Vec::new();
    loop {
        let round = take_all_away(docker, run, wanted, &mut things, &mut problems);
        match tokio::time::timeout(REMOVAL, round).await {
            Ok(Ok(Round::Clean)) => problems.clear(),
            Ok(Ok(Round::Progress)) => continue,
            Ok(Err(refusal)) => problems.push(format!("cannot remove containers: {refusal}")),
            Err(_) if problems.is_empty() => problems.push(format!(
                "timed out after {REMOVAL:?} waiting for the engine to remove containers"
            )),
            Err(_) => {}
        }
        return Removed { things, problems };
    }
}

enum Round {
    /// Nothing is left.
    Clean,
    /// At least one resource was removed, and more may remain.
    Progress,
}

/// Retries until a resource is removed or none is left. `problems` holds the latest errors.
async fn take_all_away(
    docker: &Docker,
    run: &str,
    wanted: &dyn Fn(&Thing) -> bool,
    things: &mut BTreeSet<String>,
    problems: &mut Vec<String>,
) -> Result<Round, ApiError> {
    loop {
        let mut found = find(docker, &filter(RUN, Some(run))).await?;
        found.retain(wanted);
        if found.is_empty() {
            return Ok(Round::Clean);
        }
        let mut progress = false;
        problems.clear();
        for thing in found {
            match take_away(docker, &thing).await {
                Err(refusal) if !is_missing(&refusal) => {
                    problems.push(still_there(&thing, &refusal));
                }
                Ok(()) | Err(_) => progress |= things.insert(thing.to_string()),
            }
        }
        if progress {
            return Ok(Round::Progress);
        }
        tokio::time::sleep(TICK).await;
    }
}

fn still_there(thing: &Thing, refusal: &ApiError) -> String {
    let hint = match thing.kind {
        ResourceKind::Network if has_status(refusal, 403) => {
            "; if the network is empty, restart Docker to fix its endpoint count, then run \
             `rehearse clean`"
        }
        _ => "",
    };
    format!("cannot remove {thing}: {refusal}{hint}")
}

#[derive(Clone, Copy)]
enum ResourceKind {
    Container,
    Network,
    Volume,
}

/// A container, network or volume that has a rehearsal label.
struct Thing {
    kind: ResourceKind,
    id: String,
    name: String,
    labels: HashMap<String, String>,
}

impl Thing {
    /// Returns the ID of the run that created it, if its label and name agree.
    fn run(&self) -> Option<&str> {
        let run = self.labels.get(RUN)?;
        is_name_of(&self.name, run).then_some(run)
    }

    fn is_of(&self, records: &str) -> bool {
        self.labels.get(RECORDS).map(String::as_str) == Some(records)
    }

    fn left_alone(&self) -> String {
        let command = match self.kind {
            ResourceKind::Container => "docker rm --force --volumes",
            ResourceKind::Network => "docker network rm",
            ResourceKind::Volume => "docker volume rm",
        };
        let name = &self.name;
        format!(
            "skipped {self} because its run has no record on this machine; remove it with \
             `{command} {name}`"
        )
    }
}

impl fmt::Display for Thing {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            ResourceKind::Container => "container",
            ResourceKind::Network => "network",
            ResourceKind::Volume => "volume",
        };
        write!(out, "{kind} {}", self.name)
    }
}

async fn take_away(docker: &Docker, thing: &Thing) -> Result<(), ApiError> {
    match thing.kind {
        ResourceKind::Container => {
            let options = RemoveContainerOptionsBuilder::new()
                .force(true)
                .v(true)
                .build();
            docker.remove_container(&thing.id, Some(options)).await
        }
        ResourceKind::Network => docker.remove_network(&thing.id).await,
        ResourceKind::Volume => {
            let none = None::<RemoveVolumeOptions>;
            docker.remove_volume(&thing.id, none).await
        }
    }
}

async fn find(docker: &Docker, filters: &Filter) -> Result<Vec<Thing>, ApiError> {
    let mut found = Vec::new();
    let options = ListContainersOptionsBuilder::new()
        .all(true)
        .filters(filters)
        .build();
    for container in docker.list_containers(Some(options)).await? {
        // A linked container has several names. Its own name is the one without an inner slash.
        let mut names = container.names.unwrap_or_default().into_iter();
        let own = names.find(|name| !name.trim_start_matches('/').contains('/'));
        found.push(Thing {
            kind: ResourceKind::Container,
            id: container.id.unwrap_or_default(),
            name: own.unwrap_or_default().trim_start_matches('/').to_owned(),
            labels: container.labels.unwrap_or_default(),
        });
    }
    let options = ListNetworksOptionsBuilder::new().filters(filters).build();
    for network in docker.list_networks(Some(options)).await? {
        found.push(Thing {
            kind: ResourceKind::Network,
            id: network.id.unwrap_or_default(),
            name: network.name.unwrap_or_default(),
            labels: network.labels.unwrap_or_default(),
        });
    }
    let options = ListVolumesOptionsBuilder::new().filters(filters).build();
    let volumes = docker.list_volumes(Some(options)).await?.volumes;
    for volume in volumes.unwrap_or_default() {
        found.push(Thing {
            kind: ResourceKind::Volume,
            id: volume.name.clone(),
            name: volume.name,
            labels: volume.labels,
        });
    }
    Ok(found)
}
