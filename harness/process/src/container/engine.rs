//! Finds the container engine, negotiates its API version and starts containers.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use testcontainers::bollard::errors::Error as ApiError;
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
const NEEDED: ClientVersion = ClientVersion {
    major_version: 1,
    minor_version: 41,
};

const PATIENCE: u64 = 60;

const GREETING: Duration = Duration::from_secs(10);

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
    /// Connects to the engine and records that the run may have containers to clean up.
    ///
    /// # Errors
    /// Fails if the engine is unreachable, remote or too old.
    pub async fn connect(registry: &Registry) -> Result<Self, EngineError> {
        let host = host(registry.ambient());
        let docker = open(&host).await?;
        let version = docker.client_version();
        if version < NEEDED {
            return Err(EngineError::TooOld {
                host,
                version: shown(&version),
                needed: shown(&NEEDED),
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
            .map_err(|error| EngineError::Refused {
                what: "register the run for cleanup".to_owned(),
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
        let answer = self.docker.version().await;
        let answer = answer.map_err(self.refused("report its version"))?;
        Ok(answer.version.unwrap_or_default())
    }

    pub(super) fn docker(&self) -> &Docker {
        &self.docker
    }

    pub(super) fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Returns a function that converts an API error from the given action into an [`EngineError`].
    pub(super) fn refused(&self, what: &str) -> impl Fn(ApiError) -> EngineError {
        let (host, what) = (self.host.clone(), what.to_owned());
        move |refusal| EngineError::of(&host, &what, &refusal)
    }

    /// Starts a container and returns its ID. The container is removed if it fails to start.
    pub(super) async fn launch(
        &self,
        what: &str,
        name: &str,
        request: ContainerRequest<GenericImage>,
    ) -> Result<String, EngineError> {
        ANCHOR.get_or_try_init(|| self.anchor()).await?;
        let container = self.run(what, name, request).await?;
        let id = container.id().to_owned();
        // Dropping the handle would remove the container, and would panic outside a runtime. The
        // caller removes it instead, or else the cleanup at the end of the run.
        std::mem::forget(container);
        Ok(id)
    }

    async fn run(
        &self,
        what: &str,
        name: &str,
        request: ContainerRequest<GenericImage>,
    ) -> Result<ContainerAsync<GenericImage>, EngineError> {
        let started = request.with_container_name(name).start().await;
        match started {
            Ok(container) => Ok(container),
            Err(error) => {
                self.remove_container(name).await;
                Err(EngineError::of_start(&self.host, what, &error))
            }
        }
    }

    /// Makes `testcontainers` use the engine's API version.
    ///
    /// Its client defaults to the newest version, which older engines reject, and only lives as
    /// long as a container handle does. So this negotiates the version while starting a throwaway
    /// container, and returns that container's handle to keep the client alive.
    async fn anchor(&self) -> Result<ContainerAsync<GenericImage>, EngineError> {
        let name = self.labels.name("anchor");
        let (repository, tag) = image::split(Image::Process.name());
        let request = GenericImage::new(repository, tag)
            .with_labels(self.labels.of("anchor"))
            .with_host_config_modifier(|host| {
                agree_on_version();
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

/// Keeps the `testcontainers` client alive.
static ANCHOR: OnceCell<ContainerAsync<GenericImage>> = OnceCell::const_new();

/// Negotiates the API version on another thread, because the caller is inside an async poll.
fn agree_on_version() {
    let asking = || {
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
        let _ = scope.spawn(asking).join();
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
    asking: impl AsyncFnOnce(&Docker) -> T + Send,
) -> Result<T, String> {
    let work = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| error.to_string())?;
        runtime.block_on(async {
            let docker = open(host).await.map_err(|error| error.to_string())?;
            Ok(asking(&docker).await)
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
    let absent = |reason: String| EngineError::Absent {
        host: host.to_owned(),
        reason,
    };
    let refused = |refusal: ApiError| match EngineError::of(host, "report its version", &refusal) {
        EngineError::Refused { reason, .. } => {
            absent(format!("the socket is not a container engine: {reason}"))
        }
        other => other,
    };
    if !Path::new(path).exists() {
        return Err(absent("the socket does not exist".to_owned()));
    }
    let newest = testcontainers::bollard::API_DEFAULT_VERSION;
    let docker = Docker::connect_with_unix(path, PATIENCE, newest).map_err(refused)?;
    match tokio::time::timeout(GREETING, docker.negotiate_version()).await {
        Ok(agreed) => agreed.map_err(refused),
        Err(_) => Err(absent(format!("no response within {GREETING:?}"))),
    }
}

/// Returns `DOCKER_HOST`, or else the first default socket that exists. `testcontainers` uses the
/// same rules.
pub(crate) fn host(ambient: &Variables) -> String {
    let variable = |name: &str| {
        ambient
            .get(OsStr::new(name))
            .filter(|value| !value.is_empty())
    };
    if let Some(host) = variable("DOCKER_HOST") {
        return host.to_string_lossy().into_owned();
    }
    let below = |name: &str, path: &str| Some(PathBuf::from(variable(name)?).join(path));
    let usual = Some(PathBuf::from("/var/run/docker.sock"));
    let places = [
        usual.clone(),
        below("XDG_RUNTIME_DIR", ".docker/run/docker.sock"),
        below("HOME", ".docker/run/docker.sock"),
        below("HOME", ".docker/desktop/docker.sock"),
    ];
    let found = places.into_iter().flatten().find(|place| place.exists());
    let place = found.or(usual).unwrap_or_default();
    format!("{SCHEME}{}", place.display())
}

fn shown(version: &ClientVersion) -> String {
    format!("{}.{}", version.major_version, version.minor_version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_says_where_the_engine_is() {
        let ambient = Variables::from([("DOCKER_HOST".into(), "tcp://10.0.0.1:2375".into())]);
        assert_eq!(host(&ambient), "tcp://10.0.0.1:2375");
        let empty = Variables::from([("DOCKER_HOST".into(), "".into())]);
        assert!(host(&empty).starts_with("unix:///"));
    }

    #[tokio::test]
    async fn an_engine_elsewhere_or_nowhere_is_refused_in_words() {
        let error = open("tcp://10.0.0.1:2375").await.unwrap_err();
        assert!(matches!(error, EngineError::Remote { .. }));
        let error = open("unix:///nonexistent/docker.sock").await.unwrap_err();
        let expected = "cannot connect to a container engine at unix:///nonexistent/docker.sock (the socket \
         does not exist); start Docker, or run without containers using `--driver processes` \
         and `provide: embedded`";
        assert_eq!(error.to_string(), expected);
        let directory = tempfile::tempdir().unwrap();
        let deaf = directory.path().join("docker.sock");
        drop(std::os::unix::net::UnixListener::bind(&deaf).unwrap());
        let error = open(&format!("unix://{}", deaf.display()))
            .await
            .unwrap_err();
        assert!(matches!(error, EngineError::Absent { .. }), "{error}");
    }
}
