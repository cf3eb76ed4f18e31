//! Manages *pause containers*. A pause container is an idle container that is connected to a
//! network and has an IP address. Other containers share its network namespace, so the address
//! survives when they exit.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicU16, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use testcontainers::bollard::models::{
    ContainerCreateBody, EndpointIpamConfig, EndpointSettings, HostConfig, NetworkConnectRequest,
    NetworkDisconnectRequest, NetworkingConfig,
};
use testcontainers::bollard::query_parameters::{
    CreateContainerOptionsBuilder, InspectContainerOptions, StartContainerOptions,
};

use super::addresses::AddressPool;
use super::engine::Engine;
use super::error::EngineError;
use super::image::Image;
use super::network::Network;
use crate::admission::Membership;

/// The first port assigned to a process in a container.
const FIRST_PORT: u16 = 8000;

/// The pool of pause containers in one network.
#[derive(Clone, Debug)]
pub(super) struct PausePool(Arc<PoolInner>);

#[derive(Debug)]
struct PoolInner {
    engine: Engine,
    network: Network,
    purpose: String,
    created: AtomicU32,
    addresses: Mutex<AddressPool>,
    idle: Mutex<Vec<Endpoint>>,
    retiring: tokio_util::task::TaskTracker,
    /// This lock is held while a container joins or leaves the network. If one container joins
    /// while another leaves, Docker 20.10 can miscount the connected containers. It then refuses to
    /// remove the network.
    membership_lock: tokio::sync::Mutex<()>,
}

/// A pause container that returns to the pool when dropped.
#[derive(Debug)]
pub(super) struct PauseContainer {
    pool: PausePool,
    /// `None` only during `drop`.
    endpoint: Option<Endpoint>,
    partitioned: tokio::sync::Mutex<bool>,
    /// Whether the container was ever partitioned. Such a container never returns to the pool.
    was_partitioned: std::sync::atomic::AtomicBool,
}

#[derive(Debug)]
struct Endpoint {
    container: String,
    address: Ipv4Addr,
    port: AtomicU16,
    _membership: Membership,
}

impl PausePool {
    pub(super) fn new(
        engine: Engine,
        network: Network,
        purpose: &str,
    ) -> Result<Self, EngineError> {
        let addresses = AddressPool::new(&network.subnet, network.gateway);
        let addresses = addresses.ok_or_else(|| {
            let subnet = &network.subnet;
            let gateway = network.gateway;
            start_error(&format!(
                "the subnet {subnet} with gateway {gateway} is not IPv4"
            ))
        })?;
        Ok(Self(Arc::new(PoolInner {
            engine,
            network,
            purpose: purpose.to_owned(),
            created: AtomicU32::new(0),
            addresses: Mutex::new(addresses),
            idle: Mutex::default(),
            retiring: tokio_util::task::TaskTracker::new(),
            membership_lock: tokio::sync::Mutex::default(),
        })))
    }

    pub(super) fn network(&self) -> &Network {
        &self.0.network
    }

    /// Takes an unused pause container from the pool, or creates one if there is none.
    pub(super) async fn take(&self) -> Result<PauseContainer, EngineError> {
        let idle = self
            .0
            .idle
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .pop();
        let endpoint = match idle {
            Some(endpoint) => endpoint,
            None => self.create().await?,
        };
        Ok(PauseContainer {
            pool: self.clone(),
            endpoint: Some(endpoint),
            partitioned: tokio::sync::Mutex::new(false),
            was_partitioned: false.into(),
        })
    }

    async fn create(&self) -> Result<Endpoint, EngineError> {
        let PoolInner {
            network, purpose, ..
        } = &*self.0;
        let number = self.0.created.fetch_add(1, Ordering::Relaxed) + 1;
        let address = self.addresses().allocate().ok_or_else(|| {
            start_error(&format!("all addresses in {} are in use", network.subnet))
        })?;
        let endpoint = Endpoint {
            container: self
                .0
                .engine
                .labels
                .name(&format!("{purpose}-pause-{number}")),
            address,
            port: AtomicU16::new(FIRST_PORT),
            _membership: Membership::new(address.into(), network.gateway),
        };
        match self.start(&endpoint, &format!("{purpose}-{number}")).await {
            Ok(()) => Ok(endpoint),
            Err(error) => {
                self.remove(&endpoint).await;
                Err(error)
            }
        }
    }

    /// Starts a pause container through the Docker API, because `testcontainers` cannot request a
    /// fixed address.
    async fn start(&self, endpoint: &Endpoint, host_name: &str) -> Result<(), EngineError> {
        let PoolInner {
            engine, network, ..
        } = &*self.0;
        let body = ContainerCreateBody {
            image: Some(Image::Process.name().to_owned()),
            hostname: Some(host_name.to_owned()),
            labels: Some(engine.labels.for_purpose("pause")),
            host_config: Some(HostConfig {
                network_mode: Some(network.name.clone()),
                ipc_mode: Some("shareable".to_owned()),
                ..HostConfig::default()
            }),
            networking_config: Some(NetworkingConfig {
                endpoints_config: Some(HashMap::from([(
                    network.name.clone(),
                    endpoint_settings(endpoint.address),
                )])),
            }),
            ..ContainerCreateBody::default()
        };
        let options = CreateContainerOptionsBuilder::new()
            .name(&endpoint.container)
            .build();
        engine
            .docker()
            .create_container(Some(options), body)
            .await
            .map_err(engine.request_error(START_ACTION))?;
        let _guard = self.0.membership_lock.lock().await;
        engine
            .docker()
            .start_container(&endpoint.container, None::<StartContainerOptions>)
            .await
            .map_err(engine.request_error(START_ACTION))?;
        Ok(())
    }

    fn addresses(&self) -> MutexGuard<'_, AddressPool> {
        self.0
            .addresses
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    async fn remove(&self, endpoint: &Endpoint) {
        {
            let _guard = self.0.membership_lock.lock().await;
            self.0.engine.remove_container(&endpoint.container).await;
        }
        self.addresses().release(endpoint.address);
    }

    /// Removes the unused pause containers and the network.
    pub(super) async fn close(&self) {
        self.0.retiring.close();
        self.0.retiring.wait().await;
        let idle = std::mem::take(&mut *self.0.idle.lock().unwrap_or_else(PoisonError::into_inner));
        for endpoint in idle {
            self.remove(&endpoint).await;
        }
        // If this fails, the cleanup at the end of the run finds the network by its label.
        let _ = self.0.network.remove(&self.0.engine).await;
    }
}

/// The text that completes the error message "the container engine failed to ...".
const START_ACTION: &str = "start a pause container";

fn start_error(reason: &str) -> EngineError {
    EngineError::Request {
        action: START_ACTION.to_owned(),
        reason: reason.to_owned(),
    }
}

/// Returns the settings for an endpoint with a fixed address.
fn endpoint_settings(address: Ipv4Addr) -> EndpointSettings {
    EndpointSettings {
        ipam_config: Some(EndpointIpamConfig {
            ipv4_address: Some(address.to_string()),
            ..EndpointIpamConfig::default()
        }),
        ..EndpointSettings::default()
    }
}

impl PauseContainer {
    fn endpoint(&self) -> &Endpoint {
        self.endpoint
            .as_ref()
            .expect("only `drop` takes the endpoint")
    }

    /// Returns the IP address, which is shared by all containers in this network namespace.
    pub(super) fn address(&self) -> IpAddr {
        self.endpoint().address.into()
    }

    /// Returns the container's name, which other containers use to join its namespaces.
    pub(super) fn id(&self) -> &str {
        &self.endpoint().container
    }

    pub(super) fn next_port(&self) -> u16 {
        self.endpoint().port.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) async fn partition(&self) -> Result<(), EngineError> {
        let PoolInner {
            engine, network, ..
        } = &*self.pool.0;
        let mut partitioned = self.partitioned.lock().await;
        if *partitioned {
            return Ok(());
        }
        self.was_partitioned.store(true, Ordering::Relaxed);
        let _guard = self.pool.0.membership_lock.lock().await;
        let request = NetworkDisconnectRequest {
            container: self.id().to_owned(),
            force: Some(true),
        };
        engine
            .docker()
            .disconnect_network(&network.name, request)
            .await
            .map_err(engine.request_error("disconnect a container"))?;
        *partitioned = true;
        Ok(())
    }

    /// Returns whether the container is disconnected from all networks, according to the engine.
    pub(super) async fn is_partitioned(&self) -> Result<bool, EngineError> {
        let PoolInner { engine, .. } = &*self.pool.0;
        let inspected = engine
            .docker()
            .inspect_container(self.id(), None::<InspectContainerOptions>)
            .await
            .map_err(engine.request_error("inspect a container"))?;
        let networks = inspected
            .network_settings
            .and_then(|settings| settings.networks);
        Ok(networks.is_none_or(|networks| networks.is_empty()))
    }

    pub(super) async fn heal(&self) -> Result<(), EngineError> {
        let PoolInner {
            engine, network, ..
        } = &*self.pool.0;
        let mut partitioned = self.partitioned.lock().await;
        if !*partitioned {
            return Ok(());
        }
        let request = NetworkConnectRequest {
            container: self.id().to_owned(),
            endpoint_config: Some(endpoint_settings(self.endpoint().address)),
        };
        let _guard = self.pool.0.membership_lock.lock().await;
        engine
            .docker()
            .connect_network(&network.name, request)
            .await
            .map_err(engine.request_error("reconnect a container"))?;
        *partitioned = false;
        Ok(())
    }
}

impl Drop for PauseContainer {
    fn drop(&mut self) {
        let Some(endpoint) = self.endpoint.take() else {
            return;
        };
        let inner = &self.pool.0;
        if self.was_partitioned.load(Ordering::Relaxed) {
            let pool = self.pool.clone();
            inner.retiring.spawn_on(
                async move { pool.remove(&endpoint).await },
                &inner.engine.runtime,
            );
        } else {
            inner
                .idle
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(endpoint);
        }
    }
}
