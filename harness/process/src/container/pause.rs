//! Pause containers: idle containers that hold a network endpoint for other containers to share.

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

use super::addresses::Addresses;
use super::engine::Engine;
use super::error::EngineError;
use super::image::Image;
use super::network::Network;

/// The first port assigned to a process in a container.
const FIRST_PORT: u16 = 8000;

/// The pool of pause containers in one network.
#[derive(Clone, Debug)]
pub(super) struct PauseContainers(Arc<PauseInner>);

#[derive(Debug)]
struct PauseInner {
    engine: Engine,
    network: Network,
    part: String,
    made: AtomicU32,
    addresses: Mutex<Addresses>,
    idle: Mutex<Vec<Held>>,
    retiring: tokio_util::task::TaskTracker,
    /// Held while a container joins or leaves the network. If both happen at once, Docker 20.10 can
    /// miscount the endpoints and then never removes the network.
    door: tokio::sync::Mutex<()>,
}

/// A pause container that returns to the pool when dropped.
#[derive(Debug)]
pub(super) struct PauseContainer {
    pauses: PauseContainers,
    /// `None` only during `drop`.
    held: Option<Held>,
    cut: tokio::sync::Mutex<bool>,
    /// Whether it has ever been partitioned. If so, it is not reused.
    was_cut: std::sync::atomic::AtomicBool,
}

#[derive(Debug)]
struct Held {
    container: String,
    address: Ipv4Addr,
    port: AtomicU16,
}

impl PauseContainers {
    pub(super) fn new(engine: Engine, network: Network, part: &str) -> Result<Self, EngineError> {
        let addresses = Addresses::of(&network.subnet, network.gateway);
        let addresses = addresses.ok_or_else(|| {
            let (subnet, gateway) = (&network.subnet, network.gateway);
            no_place(&format!(
                "the subnet {subnet} with gateway {gateway} is not IPv4"
            ))
        })?;
        Ok(Self(Arc::new(PauseInner {
            engine,
            network,
            part: part.to_owned(),
            made: AtomicU32::new(0),
            addresses: Mutex::new(addresses),
            idle: Mutex::default(),
            retiring: tokio_util::task::TaskTracker::new(),
            door: tokio::sync::Mutex::default(),
        })))
    }

    pub(super) fn network(&self) -> &Network {
        &self.0.network
    }

    /// Takes an idle pause container, or creates one.
    pub(super) async fn take(&self) -> Result<PauseContainer, EngineError> {
        let idle = self
            .0
            .idle
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .pop();
        let held = match idle {
            Some(held) => held,
            None => self.make().await?,
        };
        Ok(PauseContainer {
            pauses: self.clone(),
            held: Some(held),
            cut: tokio::sync::Mutex::new(false),
            was_cut: false.into(),
        })
    }

    async fn make(&self) -> Result<Held, EngineError> {
        let PauseInner { network, part, .. } = &*self.0;
        let number = self.0.made.fetch_add(1, Ordering::Relaxed) + 1;
        let address = self.addresses().take().ok_or_else(|| {
            no_place(&format!(
                "all addresses in {} are in use",
                network.subnet
            ))
        })?;
        let held = Held {
            container: self.0.engine.labels.name(&format!("{part}-seat-{number}")),
            address,
            port: AtomicU16::new(FIRST_PORT),
        };
        match self.start(&held, &format!("{part}-{number}")).await {
            Ok(()) => Ok(held),
            Err(refusal) => {
                self.remove(&held).await;
                Err(refusal)
            }
        }
    }

    /// Starts a pause container through the Docker API, because `testcontainers` cannot request a
    /// fixed address.
    async fn start(&self, held: &Held, host_name: &str) -> Result<(), EngineError> {
        let PauseInner {
            engine, network, ..
        } = &*self.0;
        let body = ContainerCreateBody {
            image: Some(Image::Process.name().to_owned()),
            hostname: Some(host_name.to_owned()),
            labels: Some(engine.labels.of("seat")),
            host_config: Some(HostConfig {
                network_mode: Some(network.name.clone()),
                ipc_mode: Some("shareable".to_owned()),
                ..HostConfig::default()
            }),
            networking_config: Some(NetworkingConfig {
                endpoints_config: Some(HashMap::from([(network.name.clone(), at(held.address))])),
            }),
            ..ContainerCreateBody::default()
        };
        let options = CreateContainerOptionsBuilder::new()
            .name(&held.container)
            .build();
        engine
            .docker()
            .create_container(Some(options), body)
            .await
            .map_err(engine.refused(HOLD))?;
        let _door = self.0.door.lock().await;
        engine
            .docker()
            .start_container(&held.container, None::<StartContainerOptions>)
            .await
            .map_err(engine.refused(HOLD))
    }

    fn addresses(&self) -> MutexGuard<'_, Addresses> {
        self.0
            .addresses
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    async fn remove(&self, held: &Held) {
        {
            let _door = self.0.door.lock().await;
            self.0.engine.remove_container(&held.container).await;
        }
        self.addresses().give_back(held.address);
    }

    /// Removes the idle pause containers and the network.
    pub(super) async fn close(&self) {
        self.0.retiring.close();
        self.0.retiring.wait().await;
        let idle = std::mem::take(&mut *self.0.idle.lock().unwrap_or_else(PoisonError::into_inner));
        for held in idle {
            self.remove(&held).await;
        }
        // If this fails, the cleanup at the end of the run finds the network by its label.
        let _ = self.0.network.remove(&self.0.engine).await;
    }
}

/// The action named in error messages.
const HOLD: &str = "start a pause container";

fn no_place(reason: &str) -> EngineError {
    EngineError::Refused {
        what: HOLD.to_owned(),
        reason: reason.to_owned(),
    }
}

/// Returns the settings for an endpoint with a fixed address.
fn at(address: Ipv4Addr) -> EndpointSettings {
    EndpointSettings {
        ipam_config: Some(EndpointIpamConfig {
            ipv4_address: Some(address.to_string()),
            ..EndpointIpamConfig::default()
        }),
        ..EndpointSettings::default()
    }
}

impl PauseContainer {
    fn held(&self) -> &Held {
        self.held.as_ref().expect("only `drop` takes the endpoint")
    }

    /// Returns the address, which is shared by the containers that join it.
    pub(super) fn address(&self) -> IpAddr {
        self.held().address.into()
    }

    /// Returns the name by which other containers join it.
    pub(super) fn id(&self) -> &str {
        &self.held().container
    }

    pub(super) fn next_port(&self) -> u16 {
        self.held().port.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) async fn cut_off(&self) -> Result<(), EngineError> {
        let PauseInner {
            engine, network, ..
        } = &*self.pauses.0;
        let mut cut = self.cut.lock().await;
        if *cut {
            return Ok(());
        }
        self.was_cut.store(true, Ordering::Relaxed);
        let _door = self.pauses.0.door.lock().await;
        let request = NetworkDisconnectRequest {
            container: self.id().to_owned(),
            force: Some(true),
        };
        engine
            .docker()
            .disconnect_network(&network.name, request)
            .await
            .map_err(engine.refused("disconnect a container"))?;
        *cut = true;
        Ok(())
    }

    /// Returns whether the engine reports the container as having no networks.
    pub(super) async fn is_cut_off(&self) -> Result<bool, EngineError> {
        let PauseInner { engine, .. } = &*self.pauses.0;
        let told = engine
            .docker()
            .inspect_container(self.id(), None::<InspectContainerOptions>)
            .await
            .map_err(engine.refused("inspect a container"))?;
        let networks = told.network_settings.and_then(|settings| settings.networks);
        Ok(networks.is_none_or(|networks| networks.is_empty()))
    }

    pub(super) async fn join(&self) -> Result<(), EngineError> {
        let PauseInner {
            engine, network, ..
        } = &*self.pauses.0;
        let mut cut = self.cut.lock().await;
        if !*cut {
            return Ok(());
        }
        let request = NetworkConnectRequest {
            container: self.id().to_owned(),
            endpoint_config: Some(at(self.held().address)),
        };
        let _door = self.pauses.0.door.lock().await;
        engine
            .docker()
            .connect_network(&network.name, request)
            .await
            .map_err(engine.refused("reconnect a container"))?;
        *cut = false;
        Ok(())
    }
}

impl Drop for PauseContainer {
    fn drop(&mut self) {
        let Some(held) = self.held.take() else { return };
        let inner = &self.pauses.0;
        if self.was_cut.load(Ordering::Relaxed) {
            let pauses = self.pauses.clone();
            inner.retiring.spawn_on(
                async move { pauses.remove(&held).await },
                &inner.engine.runtime,
            );
        } else {
            inner
                .idle
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(held);
        }
    }
}
