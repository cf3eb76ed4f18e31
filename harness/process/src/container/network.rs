//! The private network between a run's containers and the harness.

use std::net::{IpAddr, SocketAddr, TcpListener};

use testcontainers::bollard::models::{Ipam, IpamConfig, NetworkCreateRequest};
use testcontainers::bollard::query_parameters::InspectNetworkOptions;

use super::engine::Engine;
use super::error::{EngineError, has_status};

/// The maximum number of attempts to create a network. An attempt fails if a concurrent run takes
/// the chosen subnet first.
const MAX_ATTEMPTS: u32 = 20;

/// An internal Docker network. Its containers can reach each other and the host, but nothing else.
#[derive(Clone, Debug)]
pub(super) struct Network {
    pub(super) name: String,
    /// The subnet, such as `172.18.0.0/16`.
    pub(super) subnet: String,
    /// The host's address in the network.
    pub(super) gateway: IpAddr,
}

impl Network {
    /// Creates the network. The subnet is set explicitly, because otherwise containers cannot
    /// request a fixed address.
    pub(super) async fn create(engine: &Engine, purpose: &str) -> Result<Self, EngineError> {
        let name = engine.labels.name(purpose);
        for _ in 0..MAX_ATTEMPTS {
            let (subnet, gateway) = find_free_subnet(engine, &name, purpose).await?;
            let range = IpamConfig {
                subnet: Some(subnet.clone()),
                gateway: Some(gateway.to_string()),
                ..IpamConfig::default()
            };
            let created =
                engine
                    .docker()
                    .create_network(request(engine, &name, purpose, Some(range)));
            match created.await {
                Ok(_) => {
                    let network = Self {
                        name,
                        subnet,
                        gateway,
                    };
                    network.check_gateway_is_local(engine)?;
                    return Ok(network);
                }
                // Another run took the same subnet in the meantime.
                Err(error) if has_status(&error, 403) => {}
                Err(error) => return Err(engine.request_error("create a network")(error)),
            }
        }
        Err(EngineError::Request {
            action: "create a network".to_owned(),
            reason: format!("no free subnet found after {MAX_ATTEMPTS} attempts"),
        })
    }

    /// Checks that the harness can listen on the gateway address. It cannot if the engine runs in a
    /// virtual machine, because the address then belongs to that virtual machine.
    fn check_gateway_is_local(&self, engine: &Engine) -> Result<(), EngineError> {
        TcpListener::bind(SocketAddr::from((self.gateway, 0)))
            .map(drop)
            .map_err(|_| EngineError::Remote {
                host: engine.host().to_owned(),
            })
    }

    /// Removes the network, which must have no containers left.
    pub(super) async fn remove(&self, engine: &Engine) -> Result<(), EngineError> {
        let removed = engine.docker().remove_network(&self.name).await;
        removed.map_err(engine.request_error("remove a network"))
    }
}

fn request(
    engine: &Engine,
    name: &str,
    purpose: &str,
    range: Option<IpamConfig>,
) -> NetworkCreateRequest {
    NetworkCreateRequest {
        name: name.to_owned(),
        driver: Some("bridge".to_owned()),
        internal: Some(true),
        labels: Some(engine.labels.for_purpose(purpose)),
        ipam: range.map(|range| Ipam {
            config: Some(vec![range]),
            ..Ipam::default()
        }),
        ..NetworkCreateRequest::default()
    }
}

/// Finds a free subnet by letting the engine choose one for a temporary network. The engine avoids
/// subnets that other networks or the host's routes already use.
async fn find_free_subnet(
    engine: &Engine,
    name: &str,
    purpose: &str,
) -> Result<(String, IpAddr), EngineError> {
    let docker = engine.docker();
    let probe = format!("{name}-probe");
    docker
        .create_network(request(engine, &probe, purpose, None))
        .await
        .map_err(engine.request_error("create a network"))?;
    let found = docker
        .inspect_network(&probe, None::<InspectNetworkOptions>)
        .await;
    docker
        .remove_network(&probe)
        .await
        .map_err(engine.request_error("remove a network"))?;
    let found = found.map_err(engine.request_error("inspect a network"))?;
    let ranges = found.ipam.and_then(|ipam| ipam.config).unwrap_or_default();
    let range = ranges.into_iter().find_map(|range| {
        let gateway: IpAddr = range.gateway?.parse().ok()?;
        Some((range.subnet?, gateway))
    });
    range.ok_or_else(|| EngineError::Request {
        action: "create a network".to_owned(),
        reason: "the network was not assigned a subnet".to_owned(),
    })
}
