//! Errors from the container engine.

use std::io;

use rehearsal_core::text::root_cause;
use testcontainers::TestcontainersError;
use testcontainers::bollard::errors::Error as ApiError;

/// The hint that is appended to an error if containers cannot be used at all.
const WITHOUT_CONTAINERS: &str =
    "or run without containers using `--driver processes` and `provide: embedded`";

/// An error from the container engine.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    #[error(
        "cannot connect to a container engine at {host} ({reason}); start Docker, {WITHOUT_CONTAINERS}"
    )]
    Unreachable { host: String, reason: String },
    #[error(
        "permission denied for the container engine at {host}; add your user to the `docker` \
         group, {WITHOUT_CONTAINERS}"
    )]
    PermissionDenied { host: String },
    #[error(
        "the container engine at {host} has API version {version}, but {required} (Docker 20.10) \
         is required; upgrade the engine, {WITHOUT_CONTAINERS}"
    )]
    TooOld {
        host: String,
        version: String,
        required: String,
    },
    #[error(
        "the container engine at {host} is remote, so its containers cannot reach the proxies \
         on this machine; unset DOCKER_HOST to use a local engine, {WITHOUT_CONTAINERS}"
    )]
    Remote { host: String },
    /// A user-specified image is missing and cannot be pulled.
    #[error(
        "cannot pull image `{image}` ({reason}); check the name or build the image manually, {WITHOUT_CONTAINERS}"
    )]
    NoImage { image: String, reason: String },
    /// A built-in image could not be built.
    #[error("cannot build image `{image}`: {output}\nfix the error above, {WITHOUT_CONTAINERS}")]
    Build {
        image: String,
        /// The last lines of the build output.
        output: String,
    },
    #[error(
        "the container engine is out of disk space ({reason}); check usage with `docker system \
         df` and free some with `docker image prune`, {WITHOUT_CONTAINERS}"
    )]
    NoSpace { reason: String },
    /// A dependency's container exited or never accepted connections.
    #[error("the container for `{name}` ({image}) did not become ready: {reason}\n{output}")]
    Dependency {
        name: String,
        image: String,
        reason: String,
        /// The last lines of the container's output.
        output: String,
    },
    /// The launcher or its helper has failed, so the container's program was not started.
    #[error(
        "cannot keep a container from reaching real servers ({0}); run `rehearse` directly on the \
         engine's machine, with Linux 5.9 or later and Docker's default runtime, {WITHOUT_CONTAINERS}"
    )]
    Uncontained(io::Error),
    /// Any other failed request.
    #[error("the container engine failed to {action}: {reason}")]
    Request {
        /// The action, as a verb phrase such as `create a network`.
        action: String,
        reason: String,
    },
}

impl EngineError {
    /// Classifies an error from the Docker API.
    pub(super) fn from_api(host: &str, action: &str, api_error: &ApiError) -> Self {
        let reason = root_cause(api_error);
        if let Some(kind) = io_kind(api_error) {
            return match kind {
                io::ErrorKind::PermissionDenied => Self::PermissionDenied {
                    host: host.to_owned(),
                },
                _ => Self::Unreachable {
                    host: host.to_owned(),
                    reason,
                },
            };
        }
        Self::from_reason(host, action, reason)
    }

    /// Classifies an error from starting a container with `testcontainers`.
    pub(super) fn from_start(host: &str, action: &str, error: &TestcontainersError) -> Self {
        if let TestcontainersError::Client(client) = error {
            let mut source: Option<&(dyn std::error::Error + 'static)> = Some(client);
            while let Some(error) = source {
                if let Some(api_error) = error.downcast_ref::<ApiError>() {
                    return Self::from_api(host, action, api_error);
                }
                source = error.source();
            }
        }
        Self::from_reason(host, action, root_cause(error))
    }

    fn from_reason(_: &str, action: &str, reason: String) -> Self {
        if reason.contains("no space left on device") {
            return Self::NoSpace { reason };
        }
        Self::Request {
            action: action.to_owned(),
            reason,
        }
    }
}

/// Returns whether the error means that the requested container, image or other resource does not
/// exist.
pub(super) fn is_missing(api_error: &ApiError) -> bool {
    has_status(api_error, 404)
}

pub(super) fn has_status(api_error: &ApiError, status: u16) -> bool {
    matches!(api_error, ApiError::DockerResponseServerError { status_code, .. } if *status_code == status)
}

fn io_kind(error: &(dyn std::error::Error + 'static)) -> Option<io::ErrorKind> {
    let mut source = Some(error);
    while let Some(error) = source {
        if let Some(error) = error.downcast_ref::<io::Error>() {
            return Some(error.kind());
        }
        source = error.source();
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_full_disk() {
        let full = ApiError::DockerResponseServerError {
            status_code: 500,
            message: "mkdir /var/lib/docker: no space left on device".to_owned(),
        };
        let error = EngineError::from_api("unix:///x", "start a container", &full);
        assert!(matches!(error, EngineError::NoSpace { .. }), "{error}");
        let other = ApiError::DockerResponseServerError {
            status_code: 500,
            message: "no".to_owned(),
        };
        let error = EngineError::from_api("unix:///x", "start a container", &other);
        assert_eq!(
            error.to_string(),
            "the container engine failed to start a container: Docker responded with status \
             code 500: no"
        );
    }

    #[test]
    fn fatal_errors_suggest_processes_driver() {
        let host = "unix:///x".to_owned();
        let reason = String::new();
        for error in [
            EngineError::Unreachable {
                host: host.clone(),
                reason: reason.clone(),
            },
            EngineError::PermissionDenied { host: host.clone() },
            EngineError::TooOld {
                host: host.clone(),
                version: reason.clone(),
                required: reason.clone(),
            },
            EngineError::Remote { host },
            EngineError::NoImage {
                image: reason.clone(),
                reason: reason.clone(),
            },
            EngineError::Build {
                image: reason.clone(),
                output: reason.clone(),
            },
            EngineError::NoSpace { reason },
        ] {
            assert!(error.to_string().contains("--driver processes"), "{error}");
        }
    }
}
