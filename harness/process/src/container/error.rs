//! Errors from the container engine.

use std::io;

use testcontainers::TestcontainersError;
use testcontainers::bollard::errors::Error as ApiError;

/// The hint appended to errors that prevent the use of containers.
const INSTEAD: &str =
    "or run without containers using `--driver processes` and `provide: embedded`";

/// An error from the container engine.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    #[error("cannot connect to a container engine at {host} ({reason}); start Docker, {INSTEAD}")]
    Absent {
        host: String,
        reason: String,
    },
    #[error(
        "permission denied for the container engine at {host}; add your user to the `docker` \
         group, {INSTEAD}"
    )]
    Denied { host: String },
    #[error(
        "the container engine at {host} has API version {version}, but {needed} (Docker 20.10) \
         is required; upgrade it, {INSTEAD}"
    )]
    TooOld {
        host: String,
        version: String,
        needed: String,
    },
    #[error(
        "the container engine at {host} is remote, so its containers cannot reach the proxies \
         on this machine; unset DOCKER_HOST to use a local engine, {INSTEAD}"
    )]
    Remote { host: String },
    /// A user-specified image is missing and cannot be pulled.
    #[error(
        "cannot pull image `{image}` ({reason}); check its name, pull or build it manually, {INSTEAD}"
    )]
    NoImage { image: String, reason: String },
    /// A built-in image could not be built.
    #[error("cannot build image `{image}` with docker/build: {output}\nfix the error above, {INSTEAD}")]
    Build {
        image: String,
        /// The last lines of the build output.
        output: String,
    },
    #[error(
        "the container engine is out of disk space ({reason}); free some with `docker image \
         prune`, {INSTEAD}"
    )]
    NoSpace {
        reason: String,
    },
    /// A dependency's container exited or never accepted connections.
    #[error("the container for `{name}` ({image}) did not become ready: {reason}\n{output}")]
    Dependency {
        name: String,
        image: String,
        reason: String,
        /// The last lines of the container's output.
        output: String,
    },
    /// Any other failed request.
    #[error("the container engine failed to {what}: {reason}")]
    Refused {
        /// The action, as a verb phrase such as `create a network`.
        what: String,
        reason: String,
    },
}

impl EngineError {
    /// Classifies an error from the Docker API.
    pub(super) fn of(host: &str, what: &str, refusal: &ApiError) -> Self {
        let reason = innermost(refusal);
        if let Some(kind) = io_kind(refusal) {
            return match kind {
                io::ErrorKind::PermissionDenied => Self::Denied {
                    host: host.to_owned(),
                },
                _ => Self::Absent {
                    host: host.to_owned(),
                    reason,
                },
            };
        }
        Self::of_reason(host, what, reason)
    }

    /// Classifies an error from starting a container with `testcontainers`.
    pub(super) fn of_start(host: &str, what: &str, error: &TestcontainersError) -> Self {
        if let TestcontainersError::Client(client) = error {
            let mut source: Option<&(dyn std::error::Error + 'static)> = Some(client);
            while let Some(error) = source {
                if let Some(refusal) = error.downcast_ref::<ApiError>() {
                    return Self::of(host, what, refusal);
                }
                source = error.source();
            }
        }
        Self::of_reason(host, what, innermost(error))
    }

    fn of_reason(_: &str, what: &str, reason: String) -> Self {
        if reason.contains("no space left on device") {
            return Self::NoSpace { reason };
        }
        Self::Refused {
            what: what.to_owned(),
            reason,
        }
    }
}

/// Returns whether the resource does not exist.
pub(super) fn is_missing(refusal: &ApiError) -> bool {
    has_status(refusal, 404)
}

pub(super) fn has_status(refusal: &ApiError, status: u16) -> bool {
    matches!(refusal, ApiError::DockerResponseServerError { status_code, .. } if *status_code == status)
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

fn innermost(error: &(dyn std::error::Error + 'static)) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_told_from_other_refusals() {
        let full = ApiError::DockerResponseServerError {
            status_code: 500,
            message: "mkdir /var/lib/docker: no space left on device".to_owned(),
        };
        let error = EngineError::of("unix:///x", "start a container", &full);
        assert!(matches!(error, EngineError::NoSpace { .. }), "{error}");
        let other = ApiError::DockerResponseServerError {
            status_code: 500,
            message: "no".to_owned(),
        };
        let error = EngineError::of("unix:///x", "start a container", &other);
        assert_eq!(
            error.to_string(),
            "the container engine failed to start a container: Docker responded with status \
             code 500: no"
        );
    }

    #[test]
    fn every_error_that_stops_a_run_says_what_to_do_instead() {
        let (host, reason) = ("unix:///x".to_owned(), String::new());
        for error in [
            EngineError::Absent {
                host: host.clone(),
                reason: reason.clone(),
            },
            EngineError::Denied { host: host.clone() },
            EngineError::TooOld {
                host: host.clone(),
                version: reason.clone(),
                needed: reason.clone(),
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
