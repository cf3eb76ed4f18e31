//! Finds the container engine, negotiates its API version and starts containers.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use testcontainers::bollard::errors::Error as ApiError;
use testcontainers::bollard::models::ImageInspect;
use testcontainers::bollard::query_parameters::InspectImageOptions;
use testcontainers::bollard::{ClientVersion, Docker};
use testcontainers::core::client::docker_client_instance;
use testcontainers::runners::AsyncRunner as _;
use testcontainers::{ContainerAsync, ContainerRequest, GenericImage, ImageExt as _};
use tokio::runtime::Handle;
use tokio::sync::OnceCell;

use super::error::EngineError;
use super::image::{self, Image};
use super::label::Labels;
use crate::registry::{Leftover, Registry};
use crate::variables::Variables;

/// The oldest API version that has been tested.
const MIN_API_VERSION: ClientVersion = ClientVersion {
    major_version: 1,
    minor_version: 41,
};

const REQUEST_TIMEOUT_SECS: u64 = 60;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

const SCHEME: &str = "unix://";

/// A connection to the local container engine, for one run.
#[derive(Clone, Debug)]
pub struct Engine {
    host: String,
    docker: Docker,
    pub(super) labels: Labels,
    registry: Registry,
    /// The runtime for background tasks that outlive their callers.
    pub(super) runtime: Handle,
}

impl Engine {
    /// Connects to the engine. Also notes in `registry` that cleanup must look for this run's
    /// containers.
    ///
    /// # Errors
    /// Fails if the engine is unreachable, remote or too old.
    pub async fn connect(registry: &Registry) -> Result<Self, EngineError> {
        let host = host(registry.environment());
        let docker = open(&host).await?;
        let version = docker.client_version();
        if version < MIN_API_VERSION {
            return Err(EngineError::TooOld {
                host,
                version: format_version(&version),
                required: format_version(&MIN_API_VERSION),
            });
        }
        let labels = Labels::new(registry.run(), registry.directory());
        let engine = Self {
            host: host.clone(),
            docker,
            labels,
            registry: registry.clone(),
            runtime: Handle::current(),
        };
        registry
            .register(&Leftover::Engine { host })
            .map_err(|error| EngineError::Request {
                action: "register the run for cleanup".to_owned(),
                reason: error.to_string(),
            })?;
        Ok(engine)
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the engine's version.
    ///
    /// # Errors
    /// Fails if the engine does not respond.
    pub async fn version(&self) -> Result<String, EngineError> {
        let response = self.docker.version().await;
        let response = response.map_err(self.request_error("report its version"))?;
        Ok(response.version.unwrap_or_default())
    }

    /// Returns the digest that identifies the content of the image `name`.
    ///
    /// # Errors
    /// Fails if the engine lacks that image.
    pub async fn image_id(&self, name: &str) -> Result<String, EngineError> {
        let image = self.inspect_image(name).await;
        let image = image.map_err(self.request_error("inspect an image"))?;
        Ok(image.id.unwrap_or_else(|| name.to_owned()))
    }

    pub(super) async fn inspect_image(&self, name: &str) -> Result<ImageInspect, ApiError> {
        self.docker
            .inspect_image(name, None::<InspectImageOptions>)
            .await
    }

    pub(super) fn docker(&self) -> &Docker {
        &self.docker
    }

    pub(super) fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Returns a function that converts an API error into an [`EngineError`]. `action` describes
    /// the failed request.
    pub(super) fn request_error(&self, action: &str) -> impl Fn(ApiError) -> EngineError {
        let host = self.host.clone();
        let action = action.to_owned();
        move |error| EngineError::from_api(&host, &action, &error)
    }

    /// Starts a container and returns its ID. The container is removed if it fails to start.
    pub(super) async fn launch(
        &self,
        action: &str,
        name: &str,
        request: ContainerRequest<GenericImage>,
    ) -> Result<String, EngineError> {
        KEEP_ALIVE_CONTAINER
            .get_or_try_init(|| self.pin_api_version())
            .await?;
        let container = self.run(action, name, request).await?;
        let id = container.id().to_owned();
        // Leak the handle, because dropping it would remove the container. Dropping it outside a
        // Tokio runtime would also panic. The caller removes the container later, or else the
        // cleanup at the end of the run does.
        std::mem::forget(container);
        Ok(id)
    }

    async fn run(
        &self,
        action: &str,
        name: &str,
        request: ContainerRequest<GenericImage>,
    ) -> Result<ContainerAsync<GenericImage>, EngineError> {
        let started = request.with_container_name(name).start().await;
        match started {
            Ok(container) => Ok(container),
            Err(error) => {
                self.remove_container(name).await;
                Err(EngineError::from_start(&self.host, action, &error))
            }
        }
    }

    /// Makes `testcontainers` use the engine's API version.
    ///
    /// `testcontainers` has one shared Docker client. By default, that client uses the newest API
    /// version, which older engines reject. The client can negotiate an older version, but it
    /// exists only while some container handle exists. When the last handle is dropped, the client
    /// and its negotiated version are lost.
    ///
    /// This function therefore starts a temporary container, and negotiates the version while that
    /// container is starting. It returns the container's handle, which the caller must keep so that
    /// the client stays alive.
    async fn pin_api_version(&self) -> Result<ContainerAsync<GenericImage>, EngineError> {
        let name = self.labels.name("anchor");
        let (repository, tag) = image::split(Image::Process.name());
        let request = GenericImage::new(repository, tag)
            .with_labels(self.labels.for_purpose("anchor"))
            .with_host_config_modifier(|host| {
                negotiate_version();
                host.network_mode = Some("none".to_owned());
                host.publish_all_ports = Some(false);
            });
        let container = self.run("start a container", &name, request).await?;
        self.remove_container(&name).await;
        Ok(container)
    }

    /// Removes a container and its anonymous volumes. If this fails, the cleanup at the end of the
    /// run finds the container by its label.
    pub(super) async fn remove_container(&self, name: &str) {
        let options =
            testcontainers::bollard::query_parameters::RemoveContainerOptionsBuilder::new()
                .force(true)
                .v(true)
                .build();
        let _ = self.docker().remove_container(name, Some(options)).await;
    }
}

/// A container handle that is never dropped, so that `testcontainers` keeps its Docker client. See
/// `Engine::pin_api_version`.
static KEEP_ALIVE_CONTAINER: OnceCell<ContainerAsync<GenericImage>> = OnceCell::const_new();

/// Negotiates the API version. This uses another thread, because the caller is a synchronous
/// callback inside an async task and cannot await.
fn negotiate_version() {
    let request = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let Ok(runtime) = runtime else { return };
        // If this fails, the next request fails too and reports the cause.
        runtime.block_on(async {
            if let Ok(shared) = docker_client_instance().await {
                let _ = shared.negotiate_version().await;
            }
        });
    };
    std::thread::scope(|scope| {
        let _ = scope.spawn(request).join();
    });
}

/// Sends a request to the engine and blocks until it completes.
///
/// This uses its own thread and runtime, because blocking on the caller's runtime could deadlock.
///
/// # Errors
/// Fails if the engine is unreachable.
pub(super) fn blocking<T: Send>(
    host: &str,
    request: impl AsyncFnOnce(&Docker) -> T + Send,
) -> Result<T, String> {
    let work = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| error.to_string())?;
        runtime.block_on(async {
            let docker = open(host).await.map_err(|error| error.to_string())?;
            Ok(request(&docker).await)
        })
    };
    std::thread::scope(|scope| scope.spawn(work).join())
        .unwrap_or_else(|_| Err("the request thread panicked".to_owned()))
}

/// Connects to the engine at `host` and negotiates the API version.
pub(super) async fn open(host: &str) -> Result<Docker, EngineError> {
    let Some(path) = host.strip_prefix(SCHEME) else {
        return Err(EngineError::Remote {
            host: host.to_owned(),
        });
    };
    let unreachable = |reason: String| EngineError::Unreachable {
        host: host.to_owned(),
        reason,
    };
    let request_error =
        |error: ApiError| match EngineError::from_api(host, "report its version", &error) {
            EngineError::Request { reason, .. } => unreachable(format!(
                "the server on this socket is not a container engine: {reason}"
            )),
            other => other,
        };
    if !Path::new(path).exists() {
        return Err(unreachable("the socket does not exist".to_owned()));
    }
    let newest = testcontainers::bollard::API_DEFAULT_VERSION;
    let docker =
        Docker::connect_with_unix(path, REQUEST_TIMEOUT_SECS, newest).map_err(request_error)?;
    match tokio::time::timeout(CONNECT_TIMEOUT, docker.negotiate_version()).await {
        Ok(negotiated) => negotiated.map_err(request_error),
        Err(_) => Err(unreachable(format!(
            "no response within {CONNECT_TIMEOUT:?}"
        ))),
    }
}

/// Returns the engine's address: `DOCKER_HOST` if set, or else a standard Docker socket.
/// `testcontainers` finds the engine in the same way.
pub(crate) fn host(environment: &Variables) -> String {
    let variable = |name: &str| {
        environment
            .get(OsStr::new(name))
            .filter(|value| !value.is_empty())
    };
    if let Some(host) = variable("DOCKER_HOST") {
        return host.to_string_lossy().into_owned();
    }
    let under = |name: &str, path: &str| Some(PathBuf::from(variable(name)?).join(path));
    let default = Some(PathBuf::from("/var/run/docker.sock"));
    let candidates = [
        default.clone(),
        under("XDG_RUNTIME_DIR", ".docker/run/docker.sock"),
        under("HOME", ".docker/run/docker.sock"),
        under("HOME", ".docker/desktop/docker.sock"),
    ];
    let found = candidates
        .into_iter()
        .flatten()
        .find(|socket| socket.exists());
    let socket = found.or(default).unwrap_or_default();
    format!("{SCHEME}{}", socket.display())
}

fn format_version(version: &ClientVersion) -> String {
    format!("{}.{}", version.major_version, version.minor_version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docker_host_overrides_default_socket() {
        let environment = Variables::from([("DOCKER_HOST".into(), "tcp://10.0.0.1:2375".into())]);
        assert_eq!(host(&environment), "tcp://10.0.0.1:2375");
        let empty = Variables::from([("DOCKER_HOST".into(), "".into())]);
        assert!(host(&empty).starts_with("unix:///"));
    }

    #[tokio::test]
    async fn rejects_remote_or_missing_engine() {
        let error = open("tcp://10.0.0.1:2375").await.unwrap_err();
        assert!(matches!(error, EngineError::Remote { .. }));
        let error = open("unix:///nonexistent/docker.sock").await.unwrap_err();
        let expected = "cannot connect to a container engine at unix:///nonexistent/docker.sock (the socket \
         does not exist); start Docker, or run without containers using `--driver processes` \
         and `provide: embedded`";
        assert_eq!(error.to_string(), expected);
        let directory = tempfile::tempdir().unwrap();
        let closed_socket = directory.path().join("docker.sock");
        drop(std::os::unix::net::UnixListener::bind(&closed_socket).unwrap());
        let error = open(&format!("unix://{}", closed_socket.display()))
            .await
            .unwrap_err();
        assert!(matches!(error, EngineError::Unreachable { .. }), "{error}");
    }
}
