//! Puts the launcher of the `containment` crate into containers, and connects to it there.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use rehearsal_containment::{
    Helper, LAUNCHER, LaunchError, Routes, contain_launcher, needs_helper,
};
use testcontainers::bollard::models::VolumeCreateRequest;
use testcontainers::bollard::query_parameters::RemoveVolumeOptions;
use testcontainers::core::{AccessMode, Mount};
use testcontainers::{ContainerRequest, CopyTargetOptions, GenericImage, ImageExt as _};
use tokio::net::UnixListener;
use tokio::task::spawn_blocking;

use super::engine::Engine;
use super::error::EngineError;
use super::image::{self, Image};
use super::incarnation::exit_outcome;

// These paths are inside a container.
const VOLUME: &str = "/.rehearse/bin";
const PROGRAM: &str = "/.rehearse/bin/launcher";
const SOCKET: &str = "/.rehearse/socket";

/// The launcher of one run.
#[derive(Clone, Debug)]
pub(super) struct Launcher {
    engine: Engine,
    /// The name of the volume with the program, and of the helper's container. A file that is mounted
    /// from the temporary directory would keep that directory's `noexec`.
    name: String,
    helper: Option<Helper>,
}

impl Launcher {
    /// Creates the volume, and starts the helper if the harness needs it.
    pub(super) async fn install(engine: &Engine) -> Result<Self, EngineError> {
        let name = engine.labels.name("launcher");
        let labels = engine.labels.for_purpose("launcher");
        let volume = VolumeCreateRequest {
            name: Some(name.clone()),
            labels: Some(labels.clone()),
            ..VolumeCreateRequest::default()
        };
        let created = engine.docker().create_volume(volume).await;
        created.map_err(engine.request_error("create a volume"))?;

        // Docker fills a volume only through a container. Without arguments, that exits at once.
        let is_helper = needs_helper();
        let (repository, tag) = image::split(Image::Process.name());
        let target = CopyTargetOptions::new(PROGRAM).with_mode(0o755);
        let request = GenericImage::new(repository, tag)
            .with_entrypoint(PROGRAM)
            .with_labels(labels)
            .with_mount(Mount::volume_mount(&name, VOLUME))
            .with_copy_to(target, LAUNCHER.to_vec())
            .with_host_config_modifier(move |host| {
                host.network_mode = Some("none".to_owned());
                host.publish_all_ports = Some(false);
                host.cap_drop = Some(vec!["ALL".to_owned()]);
                if is_helper {
                    host.pid_mode = Some("host".to_owned());
                    host.cap_add = Some(Helper::CAPABILITIES.map(str::to_owned).into());
                }
            });
        let helper = if is_helper {
            Some(start_helper(engine, &name, request).await?)
        } else {
            engine
                .launch("install the launcher", &name, request)
                .await?;
            None
        };
        Ok(Self {
            engine: engine.clone(),
            name,
            helper,
        })
    }

    /// Returns a request for a container of `image` that waits on `channel`, and then runs `command`.
    pub(super) fn wrap(
        &self,
        image: GenericImage,
        command: impl Iterator<Item = String>,
        channel: &Channel,
    ) -> ContainerRequest<GenericImage> {
        let volume = Mount::volume_mount(&self.name, VOLUME);
        image
            .with_entrypoint(PROGRAM)
            .with_cmd(
                ["run", SOCKET]
                    .into_iter()
                    .map(str::to_owned)
                    .chain(command),
            )
            .with_mount(volume.with_access_mode(AccessMode::ReadOnly))
            .with_mount(channel.mount())
    }

    /// Lets the command of a waiting container start, under `routes`.
    pub(super) async fn release(
        &self,
        container: &str,
        channel: Channel,
        routes: Routes,
    ) -> Result<(), LaunchError> {
        let (connection, process) = channel.accept(&self.engine, container).await?;
        let helper = self.helper.clone();
        let containing =
            spawn_blocking(move || contain_launcher(connection, process, routes, helper));
        containing.await.map_err(io::Error::other)?
    }

    /// Removes the helper and the volume. No other container may be left that uses them.
    pub(super) async fn remove(&self) {
        self.engine.remove_container(&self.name).await;
        let docker = self.engine.docker();
        // If this fails, the cleanup at the end of the run finds the volume by its label.
        let _ = docker
            .remove_volume(&self.name, None::<RemoveVolumeOptions>)
            .await;
    }
}

async fn start_helper(
    engine: &Engine,
    name: &str,
    request: ContainerRequest<GenericImage>,
) -> Result<Helper, EngineError> {
    let channel = Channel::open(engine, name).map_err(EngineError::Uncontained)?;
    let request = request
        .with_cmd(["help", SOCKET])
        .with_mount(channel.mount());
    let action = "start the helper that `rehearse` needs if it is not root";
    let container = engine.launch(action, name, request).await?;
    let connecting = async {
        let (connection, process) = channel.accept(engine, &container).await?;
        spawn_blocking(move || Helper::new(connection, process)).await?
    };
    connecting.await.map_err(EngineError::Uncontained)
}

/// A Unix socket that only one container can reach, and that accepts one connection.
#[derive(Debug)]
pub(super) struct Channel {
    directory: PathBuf,
    listener: UnixListener,
}

impl Channel {
    pub(super) fn open(engine: &Engine, container_name: &str) -> io::Result<Self> {
        let directory = std::path::absolute(engine.registry().directory().join(container_name))?;
        DirBuilder::new().mode(0o700).create(&directory)?;
        // The real path can exceed the 108 bytes of a socket address.
        let handle = File::open(&directory)?;
        let path = format!("/proc/self/fd/{}/socket", handle.as_raw_fd());
        let listener = UnixListener::bind(&path)?;
        // An image may run as any user. The directory keeps the host's other users out.
        fs::set_permissions(path, Permissions::from_mode(0o666))?;
        Ok(Self {
            directory,
            listener,
        })
    }

    fn mount(&self) -> Mount {
        Mount::bind_mount(self.directory.join("socket").display().to_string(), SOCKET)
    }

    /// Returns a blocking connection to the launcher in `container`, and the launcher's PID.
    async fn accept(self, engine: &Engine, container: &str) -> io::Result<(UnixStream, i32)> {
        let (connection, _) = tokio::select! {
            biased;
            accepted = self.listener.accept() => accepted?,
            outcome = exit_outcome(engine, container) => {
                return Err(io::Error::other(format!("the launcher {outcome}")));
            }
        };
        // The kernel reports 0 for a process that the harness cannot see.
        let Some(process @ 1..) = connection.peer_cred()?.pid() else {
            return Err(io::Error::other("the engine is in another PID namespace"));
        };
        let connection = connection.into_std()?;
        connection.set_nonblocking(false)?;
        Ok((connection, process))
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        // If this fails, the directory goes with the run's record.
        let _ = fs::remove_dir_all(&self.directory);
    }
}
