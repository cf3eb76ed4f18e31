//! Runs a dependency in a container that only the harness can reach.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use testcontainers::bollard::query_parameters::{
    KillContainerOptions, StartContainerOptions, WaitContainerOptionsBuilder,
};
use testcontainers::core::Mount;
use testcontainers::{GenericImage, ImageExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use super::engine::{Engine, blocking};
use super::error::EngineError;
use super::image::{self, Image};
use super::network::Network;
use super::output::{Copied, spawn_copy_to_logs};
use super::pause::{PauseContainer, PausePool};
use crate::output::Logs;

/// The interval between retries.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// How long to keep retrying if the engine fails to suspend the container.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The configuration of a dependency container.
#[derive(Clone, Debug)]
pub struct ContainerOptions {
    /// The dependency's name, used in errors and container names.
    pub name: String,
    pub image: Image,
    /// The port that the server listens on.
    pub port: u16,
    pub environment: BTreeMap<String, String>,
    /// Arguments for the image's entry point.
    pub arguments: Vec<String>,
    /// The files to copy into the container before it starts. Each entry holds a path and the
    /// file's content.
    pub files: Vec<(String, String)>,
    pub logs: Logs,
}

/// A running dependency container.
#[derive(Debug)]
pub struct DependencyContainer {
    engine: Engine,
    options: ContainerOptions,
    container: String,
    pause_pool: PausePool,
    /// The idle container that holds this dependency's network address. `None` after `remove` has
    /// been called.
    pause: Mutex<Option<PauseContainer>>,
    address: SocketAddr,
    volumes: Vec<String>,
    /// The task that copies the container's output, and the number of bytes copied before the last
    /// restart.
    output: tokio::sync::Mutex<Output>,
}

#[derive(Debug, Default)]
struct Output {
    copying: Option<JoinHandle<Copied>>,
    copied: Copied,
}

impl DependencyContainer {
    /// Starts the container in its own network and waits until its port accepts connections.
    ///
    /// # Errors
    /// Fails if the container cannot start, exits, or does not listen within the timeout.
    pub async fn start(
        engine: &Engine,
        options: ContainerOptions,
        timeout: Duration,
        progress: &(dyn Fn(&str) + Send + Sync),
    ) -> Result<Self, EngineError> {
        Image::Process.ensure(engine, progress).await?;
        options.image.ensure(engine, progress).await?;
        progress(&format!(
            "starting {} for `{}`",
            options.image.name(),
            options.name
        ));
        let purpose = format!("dependency-{}", options.name);
        let network = Network::create(engine, &purpose).await?;
        let pause_pool = PausePool::new(engine.clone(), network, &purpose)?;
        let pause = pause_pool.take().await?;
        let volumes = create_volumes(engine, &options).await?;
        let name = engine.labels.name(&format!("{purpose}-server"));
        let (repository, tag) = image::split(options.image.name());
        let network_mode = format!("container:{}", pause.id());
        let mut request = GenericImage::new(repository, tag)
            .with_cmd(options.arguments.iter())
            .with_labels(engine.labels.for_purpose(&purpose))
            .with_host_config_modifier(move |host| {
                host.network_mode = Some(network_mode.clone());
                host.publish_all_ports = Some(false);
            });
        for (name, value) in &options.environment {
            request = request.with_env_var(name, value);
        }
        for (path, content) in &options.files {
            request = request.with_copy_to(path.clone(), content.clone().into_bytes());
        }
        for (volume, path) in &volumes {
            request = request.with_mount(Mount::volume_mount(volume, path));
        }
        let container = engine.launch("start a dependency", &name, request).await?;
        let output = Output {
            copying: spawn_copy_to_logs(engine, &container, &options.logs, Copied::default()),
            copied: Copied::default(),
        };
        let address = (pause.address(), options.port).into();
        let started = Self {
            engine: engine.clone(),
            options,
            container,
            pause_pool,
            pause: Mutex::new(Some(pause)),
            address,
            volumes: volumes.into_iter().map(|(volume, _)| volume).collect(),
            output: tokio::sync::Mutex::new(output),
        };
        started.wait_until_listening(timeout).await?;
        Ok(started)
    }

    /// Returns the server's address, which stays the same across restarts.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the logs, which include the output from before any restart.
    pub fn logs(&self) -> &Logs {
        &self.options.logs
    }

    /// Waits until the port accepts connections.
    ///
    /// # Errors
    /// Fails if the container exits or does not listen within the timeout.
    pub async fn wait_until_listening(&self, timeout: Duration) -> Result<(), EngineError> {
        let failed = |reason: String| EngineError::Dependency {
            name: self.options.name.clone(),
            image: self.options.image.name().to_owned(),
            reason,
            output: self.options.logs.last_lines(10).join("\n"),
        };
        let connected = async {
            while TcpStream::connect(self.address()).await.is_err() {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        };
        tokio::select! {
            () = connected => Ok(()),
            () = self.exited() => Err(failed("it exited before accepting connections".to_owned())),
            () = tokio::time::sleep(timeout) => {
                Err(failed(format!("port {} did not accept connections within {timeout:?}", self.options.port)))
            }
        }
    }

    async fn exited(&self) {
        use futures::StreamExt as _;
        let options = WaitContainerOptionsBuilder::new()
            .condition("not-running")
            .build();
        let mut waiting = Box::pin(
            self.engine
                .docker()
                .wait_container(&self.container, Some(options)),
        );
        waiting.next().await;
    }

    /// Suspends the container. Its connections stay open but get no replies.
    ///
    /// # Errors
    /// Fails if the engine rejects the request.
    pub async fn pause(&self) -> Result<(), EngineError> {
        let started_at = tokio::time::Instant::now();
        loop {
            let paused = self.engine.docker().pause_container(&self.container).await;
            match paused {
                // Under load, the kernel can fail to freeze a container that uses cgroup v1. The
                // container then keeps running, so try again.
                Err(error)
                    if error.to_string().contains("unable to freeze")
                        && started_at.elapsed() < PAUSE_TIMEOUT =>
                {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                paused => return paused.map_err(self.engine.request_error("pause a dependency")),
            }
        }
    }

    /// Resumes the container and blocks until the engine responds. Does nothing if the container is
    /// not suspended.
    pub fn unpause(&self) {
        let _ = blocking(self.engine.host(), async |docker| {
            docker.unpause_container(&self.container).await
        });
    }

    /// Kills the container without letting it flush its data.
    ///
    /// # Errors
    /// Fails if the engine rejects the request.
    pub async fn kill(&self) -> Result<(), EngineError> {
        let killed = self
            .engine
            .docker()
            .kill_container(&self.container, None::<KillContainerOptions>)
            .await;
        killed.map_err(self.engine.request_error("kill a dependency"))?;
        self.exited().await;
        Ok(())
    }

    /// Restarts the container after [`DependencyContainer::kill`], keeping its data.
    ///
    /// # Errors
    /// Fails if the engine rejects the request or the server does not listen within the timeout.
    pub async fn restart(&self, timeout: Duration) -> Result<(), EngineError> {
        let started = self
            .engine
            .docker()
            .start_container(&self.container, None::<StartContainerOptions>)
            .await;
        started.map_err(self.engine.request_error("restart a dependency"))?;
        {
            let mut output = self.output.lock().await;
            if let Some(copying) = output.copying.take() {
                output.copied = copying.await.unwrap_or_default();
            }
            let engine = &self.engine;
            let logs = &self.options.logs;
            output.copying = spawn_copy_to_logs(engine, &self.container, logs, output.copied);
        }
        self.wait_until_listening(timeout).await
    }

    /// Removes the container, its volumes and its network.
    pub async fn remove(&self) {
        self.engine.remove_container(&self.container).await;
        let pause = self
            .pause
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        drop(pause);
        self.pause_pool.close().await;
        for volume in &self.volumes {
            let none = None::<testcontainers::bollard::query_parameters::RemoveVolumeOptions>;
            // If this fails, the cleanup at the end of the run finds the volume by its label.
            let _ = self.engine.docker().remove_volume(volume, none).await;
        }
    }
}

/// Creates a labeled volume for each `VOLUME` path of the image. Otherwise the engine would create
/// anonymous volumes, which cleanup could not find because they have no labels.
async fn create_volumes(
    engine: &Engine,
    options: &ContainerOptions,
) -> Result<Vec<(String, String)>, EngineError> {
    let image = engine.inspect_image(options.image.name()).await;
    let image = image.map_err(engine.request_error("inspect an image"))?;
    let paths = image
        .config
        .and_then(|config| config.volumes)
        .unwrap_or_default();
    let mut volumes = Vec::new();
    for (number, path) in paths.into_iter().enumerate() {
        let name = engine.labels.name(&format!("{}-{number}", options.name));
        let request = testcontainers::bollard::models::VolumeCreateRequest {
            name: Some(name.clone()),
            labels: Some(engine.labels.for_purpose("data")),
            ..Default::default()
        };
        let created = engine.docker().create_volume(request).await;
        created.map_err(engine.request_error("create a volume"))?;
        volumes.push((name, path));
    }
    Ok(volumes)
}
