//! The AMQP broker of a rehearsal: a virtual host on a shared server, or a server of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use super::{Environment, EnvironmentError, Means};
use crate::dependency::amqp::RabbitServer;
use crate::deployment::Registry;
use crate::ids::DependencyName;
use crate::manifest::{Manifest, Protocol, Provide};
use crate::protocol::amqp::{Access, Broker, BrokerError, MANAGEMENT_PORT, Management};
use crate::rehearsal::own::OwnServer;

fn failed(name: &DependencyName) -> impl FnOnce(BrokerError) -> EnvironmentError {
    let dependency = name.clone();
    |source| EnvironmentError::Broker { dependency, source }
}

/// Starts the server of one rehearsal, or without a number the one that all share.
pub(super) async fn start_server(
    name: &DependencyName,
    number: Option<u32>,
    means: &Means,
    registry: &Registry,
) -> Result<RabbitServer, EnvironmentError> {
    let log = number.map_or_else(
        || "rabbitmq.log".to_owned(),
        |it| format!("{name}-{it}.log"),
    );
    let (path, log) = (means.search.path.as_deref(), means.logs.join(log));
    let access = Access::own(&uuid::Uuid::new_v4().simple().to_string());
    let started = RabbitServer::start(path, log, registry, access, number.is_none());
    Box::pin(started).await.map_err(failed(name))
}

impl Environment {
    pub(super) async fn brokers(
        &self,
        manifest: &Manifest,
        number: u32,
        own: &BTreeSet<DependencyName>,
        servers: &mut BTreeMap<DependencyName, OwnServer>,
    ) -> Result<BTreeMap<DependencyName, Broker>, EnvironmentError> {
        let mut brokers = BTreeMap::new();
        for (name, dependency) in &manifest.dependencies {
            let Protocol::Amqp {
                queues,
                management_port,
            } = &dependency.protocol
            else {
                continue;
            };
            let (door, management, server) = match (&dependency.provide, &self.rabbit) {
                (Provide::External { url }, _) if !own.contains(name) => {
                    let (address, access) = (self.addresses[name], Access::of_url(url));
                    let relay = self.encryption.management(name);
                    let port = management_port.unwrap_or(MANAGEMENT_PORT);
                    let management = Management {
                        address: relay.unwrap_or(SocketAddr::new(address.ip(), port)),
                        access: access.clone(),
                    };
                    ((address, access), Some(management), None)
                }
                (Provide::Embedded, Some(shared)) if !own.contains(name) => {
                    (shared.door(), shared.management(), Some(shared.clone()))
                }
                // An image need not have a management API, so no container is shared.
                _ => {
                    if let Some(provided) = self.own_container(name, number).await? {
                        let door = (
                            provided.container.address(),
                            Access::own(&provided.password),
                        );
                        servers.insert(
                            name.clone(),
                            OwnServer::Container(Arc::new(provided.container)),
                        );
                        (door, None, None)
                    } else {
                        let server =
                            start_server(name, Some(number), &self.means, &self.registry).await?;
                        servers.insert(name.clone(), OwnServer::Rabbit(server.clone()));
                        (server.door(), None, Some(server))
                    }
                }
            };
            let shared =
                management.map(|it| (it, format!("rehearse-{}-{number}-{name}", self.run)));
            let opened = Broker::open(name.as_str(), door, shared, queues.clone()).await;
            let mut broker = opened.map_err(failed(name))?;
            broker.server = server;
            brokers.insert(name.clone(), broker);
        }
        Ok(brokers)
    }
}
