//! The `containers` driver, which creates one network per run.
//!
//! Each process instance gets a *pause container*: an idle container that keeps the instance's
//! network address while the process restarts.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use futures::future::BoxFuture;
use rehearsal_core::driver::ContainerSettings;
use tokio_util::task::TaskTracker;

use super::engine::Engine;
use super::error::EngineError;
use super::image::Image;
use super::incarnation;
use super::launcher::Launcher;
use super::network::Network;
use super::pause::{PauseContainer, PausePool};
use super::preload;
use crate::{Child, Driver, OpenFuture, Placement, PlacementError, Port, ProcessSpec, StartError};

/// The driver that runs each process in its own container.
#[derive(Clone, Debug)]
pub struct Containers {
    engine: Engine,
    launcher: Launcher,
    pause_pool: PausePool,
    /// The images that the manifest names.
    images: Arc<BTreeSet<String>>,
    started: Arc<AtomicU32>,
    watchers: TaskTracker,
}

#[derive(Debug)]
struct Pod {
    driver: Containers,
    pause: PauseContainer,
}

pub(crate) fn open<'a>(
    engine: Option<&'a Engine>,
    settings: &'a [&'a ContainerSettings],
    progress: &'a (dyn Fn(&str) + Send + Sync),
) -> OpenFuture<'a> {
    Box::pin(async move {
        let engine = engine.expect("this driver sets `needs_engine`");
        let opened = Containers::open(engine, settings, progress).await?;
        Ok(Arc::new(opened) as _)
    })
}

impl Containers {
    /// Creates the run's network, and builds or pulls any missing images.
    ///
    /// # Errors
    /// Fails if an image is unavailable or the network or the launcher cannot be created.
    pub async fn open(
        engine: &Engine,
        settings: &[&ContainerSettings],
        progress: &(dyn Fn(&str) + Send + Sync),
    ) -> Result<Self, EngineError> {
        let named: BTreeSet<String> = settings
            .iter()
            .filter_map(|container| container.image.clone())
            .collect();
        Image::Process.ensure(engine, progress).await?;
        for name in &named {
            Image::Named(name.clone()).ensure(engine, progress).await?;
        }
        let network = Network::create(engine, "processes").await?;
        Ok(Self {
            engine: engine.clone(),
            launcher: Launcher::install(engine).await?,
            pause_pool: PausePool::new(engine.clone(), network, "processes")?,
            images: Arc::new(named),
            started: Arc::default(),
            watchers: TaskTracker::new(),
        })
    }
}

impl Driver for Containers {
    fn host_address(&self) -> IpAddr {
        self.pause_pool.network().gateway
    }

    fn placement(&self) -> BoxFuture<'_, Result<Arc<dyn Placement>, StartError>> {
        Box::pin(async {
            let pause = self
                .pause_pool
                .take()
                .await
                .map_err(|source| StartError::Engine {
                    name: "pause container".to_owned(),
                    source: Box::new(source),
                })?;
            let driver = self.clone();
            Ok(Arc::new(Pod { driver, pause }) as _)
        })
    }

    fn incompatible_images<'a>(&'a self, library: &'a Path) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async {
            let mut incompatible = Vec::new();
            for image in self.images.iter() {
                if !preload::can_load(&self.engine, image, library).await {
                    incompatible.push(image.clone());
                }
            }
            incompatible
        })
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.watchers.close();
            self.watchers.wait().await;
            tokio::join!(self.launcher.remove(), self.pause_pool.close());
        })
    }
}

impl Placement for Pod {
    fn start<'a>(
        &'a self,
        mut spec: ProcessSpec,
        settings: &'a ContainerSettings,
    ) -> BoxFuture<'a, Result<Child, StartError>> {
        Box::pin(async move {
            let Containers {
                engine,
                launcher,
                started,
                watchers,
                ..
            } = &self.driver;
            let number = started.fetch_add(1, Ordering::Relaxed) + 1;
            let safe_name = spec
                .name
                .replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
            let name = engine.labels.name(&format!("{number}-{safe_name}"));
            if let (Some(image), Some(library)) = (&settings.image, &settings.library) {
                preload::keep_defaults(engine, image, library, &mut spec.environment).await;
            }
            incarnation::start(
                engine,
                launcher,
                watchers,
                &self.pause,
                &name,
                spec,
                settings,
            )
            .await
        })
    }

    fn port(&self) -> io::Result<Port> {
        let port = self.pause.next_port();
        Ok(Port {
            listen: (Ipv4Addr::UNSPECIFIED, port).into(),
            connect: (self.pause.address(), port).into(),
        })
    }

    fn is_host(&self) -> bool {
        false
    }

    fn partition(&self) -> BoxFuture<'_, Result<(), PlacementError>> {
        Box::pin(async { self.pause.partition().await.map_err(driver_error) })
    }

    fn is_partitioned(&self) -> BoxFuture<'_, Result<bool, PlacementError>> {
        Box::pin(async { self.pause.is_partitioned().await.map_err(driver_error) })
    }

    fn heal(&self) -> BoxFuture<'_, Result<(), PlacementError>> {
        Box::pin(async { self.pause.heal().await.map_err(driver_error) })
    }
}

fn driver_error(error: EngineError) -> PlacementError {
    PlacementError::Driver(error.into())
}
