//! Runs dependency servers in containers.

use std::path::PathBuf;
use std::sync::Arc;

use super::error::ProvideError;
use super::provider::ServerContext;
use super::server::{Login, ManagedServer};

/// Container settings that a provider adds to those in the manifest.
#[derive(Default)]
pub struct ContainerSpec {
    /// The image to use if the manifest specifies none.
    pub image: BuiltinImage,
    /// Arguments for the image's entry point.
    pub arguments: Vec<String>,
    /// Files to copy into the container before it starts, as `(path, content)` pairs.
    pub files: Vec<(String, String)>,
    pub variables: Vec<(String, String)>,
    /// The credentials for logging in to the server. They must match those set in `variables` and
    /// `files`.
    pub login: Login,
}

/// A server image that the harness builds itself.
#[derive(Default)]
pub enum BuiltinImage {
    #[default]
    None,
    Postgres,
    /// The embedded queue server, run from the executable at this path.
    Queue(PathBuf),
}

/// Starts the container for a dependency with `provide: container`.
#[cfg(feature = "containers")]
pub async fn start(
    context: &ServerContext<'_>,
    spec: ContainerSpec,
) -> Result<Arc<dyn ManagedServer>, ProvideError> {
    let engine = context.resources.engine.as_ref();
    let engine = engine.expect("a run that uses containers has a container engine");
    Ok(Arc::new(
        server::ContainerServer::start(engine, context, spec).await?,
    ))
}

#[cfg(not(feature = "containers"))]
pub async fn start(
    _: &ServerContext<'_>,
    _: ContainerSpec,
) -> Result<Arc<dyn ManagedServer>, ProvideError> {
    Err(rehearsal_process::container::EngineError.into())
}

#[cfg(feature = "containers")]
mod server {
    use std::net::SocketAddr;

    use futures::future::BoxFuture;
    use nix::unistd::Pid;

    use super::{BuiltinImage, ContainerSpec};
    use crate::dependency::provider::ServerContext;
    use crate::dependency::server::{
        CONTAINER_START_TIMEOUT, ConnectionLog, Login, ManagedServer, Server,
    };
    use rehearsal_manifest::Provide;
    use rehearsal_process::Logs;
    use rehearsal_process::container::{
        ContainerOptions, DependencyContainer, Engine, EngineError, Image,
    };

    pub(super) struct ContainerServer {
        container: DependencyContainer,
        login: Login,
    }

    impl ContainerServer {
        pub(super) async fn start(
            engine: &Engine,
            context: &ServerContext<'_>,
            spec: ContainerSpec,
        ) -> Result<Self, EngineError> {
            let Provide::Container {
                image,
                port,
                environment,
            } = context.provide()
            else {
                unreachable!(
                    "only dependencies with `provide: container` are started in a container"
                );
            };
            let image = match (image, spec.image) {
                (Some(name), _) => Image::Named(name.clone()),
                (None, BuiltinImage::None) => Image::Process,
                (None, BuiltinImage::Postgres) => Image::Postgres,
                (None, BuiltinImage::Queue(program)) => Image::queue(&program),
            };
            let log = format!("{}-{}.log", context.name, context.label());
            let options = ContainerOptions {
                name: context.label(),
                image,
                port: *port,
                environment: environment
                    .clone()
                    .into_iter()
                    .chain(spec.variables)
                    .collect(),
                arguments: spec.arguments,
                files: spec.files,
                logs: Logs::combined(context.resources.logs.join(log)),
            };
            let started = DependencyContainer::start(
                engine,
                options,
                CONTAINER_START_TIMEOUT,
                &*context.progress,
            );
            Ok(Self {
                container: started.await?,
                login: spec.login,
            })
        }
    }

    impl Server for ContainerServer {
        fn address(&self) -> SocketAddr {
            self.container.address()
        }

        fn login(&self) -> Login {
            self.login.clone()
        }

        fn connection_log(&self) -> ConnectionLog {
            ConnectionLog::Relayed(self.container.logs().clone())
        }

        fn stop(&self) -> BoxFuture<'_, Result<(), String>> {
            Box::pin(async {
                self.container.remove().await;
                Ok(())
            })
        }
    }

    impl ManagedServer for ContainerServer {
        fn display_name(&self) -> &'static str {
            "the containerized server"
        }

        /// Returns an empty list. The harness never needs to signal the server's processes, because
        /// it asks the container engine to suspend and resume them.
        fn processes(&self) -> Vec<Pid> {
            Vec::new()
        }

        fn suspend(&self) -> BoxFuture<'_, Result<String, String>> {
            Box::pin(async {
                let paused = self.container.pause().await;
                paused.map_err(|error| error.to_string())?;
                Ok("the container is suspended".to_owned())
            })
        }

        fn resume(&self) {
            self.container.unpause();
        }

        fn kill(&self) -> BoxFuture<'_, Result<String, String>> {
            Box::pin(async {
                let killed = self.container.kill().await;
                killed.map_err(|error| error.to_string())?;
                Ok("the server's container was killed".to_owned())
            })
        }

        fn restart(&self) -> BoxFuture<'_, Result<(), String>> {
            Box::pin(async {
                let restarted = self.container.restart(CONTAINER_START_TIMEOUT).await;
                restarted.map_err(|error| error.to_string())
            })
        }
    }
}
