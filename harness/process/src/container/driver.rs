//! The `containers` driver. It creates one network per run and one pause container per placement.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use futures::future::BoxFuture;
use rehearsal_core::driver::Room;
use tokio_util::task::TaskTracker;

use super::engine::Engine;
use super::error::EngineError;
use super::image::Image;
use super::incarnation;
use super::network::Network;
use super::pause::{PauseContainer, PauseContainers};
use crate::{Child, Driver, Opened, Placement, PlacementError, Port, Start, StartError};

/// The driver that runs each process in its own container.
#[derive(Clone, Debug)]
pub struct Containers {
    engine: Engine,
    pauses: PauseContainers,
    started: Arc<AtomicU32>,
    watched: TaskTracker,
}

#[derive(Debug)]
struct Pod {
    driver: Containers,
    pause: PauseContainer,
}

pub(crate) fn open<'a>(
    engine: Option<&'a Engine>,
    rooms: &'a [&'a Room],
    tell: &'a (dyn Fn(&str) + Send + Sync),
) -> Opened<'a> {
    Box::pin(async move {
        let engine = engine.expect("this driver sets `needs_engine`");
        let opened = Containers::open(engine, rooms, tell).await?;
        Ok(Arc::new(opened) as _)
    })
}

impl Containers {
    /// Creates the run's network, and builds or pulls any missing images.
    ///
    /// # Errors
    /// Fails if an image is unavailable or the network cannot be created.
    pub async fn open(
        engine: &Engine,
        rooms: &[&Room],
        tell: &(dyn Fn(&str) + Send + Sync),
    ) -> Result<Self, EngineError> {
        let named: BTreeSet<String> = rooms.iter().filter_map(|room| room.image.clone()).collect();
        Image::Process.ensure(engine, tell).await?;
        for name in named {
            Image::Named(name).ensure(engine, tell).await?;
        }
        let network = Network::make(engine, "processes").await?;
        Ok(Self {
            engine: engine.clone(),
            pauses: PauseContainers::new(engine.clone(), network, "processes")?,
            started: Arc::default(),
            watched: TaskTracker::new(),
        })
    }
}

impl Driver for Containers {
    fn near_side(&self) -> IpAddr {
        self.pauses.network().gateway
    }

    fn placement(&self) -> BoxFuture<'_, Result<Arc<dyn Placement>, StartError>> {
        Box::pin(async {
            let pause = self
                .pauses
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

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.watched.close();
            self.watched.wait().await;
            self.pauses.close().await;
        })
    }
}

impl Placement for Pod {
    fn start<'a>(
        &'a self,
        start: Start,
        room: &'a Room,
    ) -> BoxFuture<'a, Result<Child, StartError>> {
        Box::pin(async move {
            let Containers {
                engine,
                started,
                watched,
                ..
            } = &self.driver;
            let number = started.fetch_add(1, Ordering::Relaxed) + 1;
            let plain = start
                .name
                .replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
            let name = engine.labels.name(&format!("{number}-{plain}"));
            incarnation::start(engine, watched, &self.pause, &name, start, room).await
        })
    }

    fn port(&self) -> io::Result<Port> {
        let port = self.pause.next_port();
        Ok(Port {
            listen: (Ipv4Addr::UNSPECIFIED, port).into(),
            reached: (self.pause.address(), port).into(),
        })
    }

    fn is_host(&self) -> bool {
        false
    }

    fn cut_off(&self) -> BoxFuture<'_, Result<(), PlacementError>> {
        Box::pin(async { self.pause.cut_off().await.map_err(refused) })
    }

    fn is_cut_off(&self) -> BoxFuture<'_, Result<bool, PlacementError>> {
        Box::pin(async { self.pause.is_cut_off().await.map_err(refused) })
    }

    fn join(&self) -> BoxFuture<'_, Result<(), PlacementError>> {
        Box::pin(async { self.pause.join().await.map_err(refused) })
    }
}

fn refused(error: EngineError) -> PlacementError {
    PlacementError::Driver(error.into())
}
