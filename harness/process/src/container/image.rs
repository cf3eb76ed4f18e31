//! Builds the built-in images from files on the host, and pulls user-specified images.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use futures::TryStreamExt as _;
use sha2::{Digest as _, Sha256};
use testcontainers::bollard::models::ImageInspect;
use testcontainers::bollard::query_parameters::CreateImageOptionsBuilder;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::engine::Engine;
use super::error::{EngineError, is_missing};
use super::label::RUN;
use crate::variables;
use crate::variables::RUN_ID_VARIABLE;

/// The script that builds the built-in images. It can also be run manually.
const BUILD_SCRIPT: &str = include_str!("../../reference/docker-build");
const PROCESS: &str = "rehearsal/process:1";
const POSTGRES: &str = "rehearsal/postgres:1";
const QUEUE: &str = "rehearsal/queue";
/// The number of lines of build output to include in an error.
const ERROR_LINES: usize = 8;

/// A container image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Image {
    /// A base image with the host's shared libraries, for running programs that were built on the
    /// host.
    Process,
    /// A PostgreSQL server.
    Postgres,
    /// The embedded SQS server. The first field is the path of the `rehearse` binary, and the
    /// second is the image name.
    Queue(PathBuf, String),
    /// A user-specified image.
    Named(String),
}

impl Image {
    /// Returns the image for the embedded SQS server. The image's tag changes whenever the binary
    /// at `program` changes.
    pub fn queue(program: &Path) -> Self {
        let metadata = std::fs::metadata(program).map(|file| (file.len(), file.modified().ok()));
        let digest = Sha256::digest(format!("{}{metadata:?}", program.display()));
        let tag = digest
            .iter()
            .take(6)
            .fold(String::new(), |tag, byte| format!("{tag}{byte:02x}"));
        Self::Queue(program.to_owned(), format!("{QUEUE}:{tag}"))
    }

    pub fn name(&self) -> &str {
        match self {
            Self::Process => PROCESS,
            Self::Postgres => POSTGRES,
            Self::Queue(_, name) | Self::Named(name) => name,
        }
    }

    /// Builds or pulls the image if the engine does not have it.
    ///
    /// # Errors
    /// Fails if the image cannot be built or pulled.
    pub async fn ensure(
        &self,
        engine: &Engine,
        progress: &(dyn Fn(&str) + Send + Sync),
    ) -> Result<(), EngineError> {
        match engine.inspect_image(self.name()).await {
            Ok(image) if !self.has_stale_labels(&image) => return Ok(()),
            Ok(_) => {}
            Err(error) if is_missing(&error) => {}
            Err(error) => return Err(engine.request_error("inspect an image")(error)),
        }
        match self {
            Self::Named(name) => {
                progress(&format!("pulling image {name}"));
                pull(engine, name).await
            }
            Self::Process => self.build(engine, &["process"], progress).await,
            Self::Postgres => self.build(engine, &["postgres"], progress).await,
            Self::Queue(program, _) => {
                let program = program.display().to_string();
                self.build(engine, &["queue", &program], progress).await
            }
        }
    }

    /// Returns whether a built-in image carries an earlier run's label. Such an image must be
    /// rebuilt, or new containers would inherit the label.
    fn has_stale_labels(&self, image: &ImageInspect) -> bool {
        let labels = image
            .config
            .as_ref()
            .and_then(|config| config.labels.as_ref());
        !matches!(self, Self::Named(_)) && labels.is_some_and(|labels| labels.contains_key(RUN))
    }

    async fn build(
        &self,
        engine: &Engine,
        arguments: &[&str],
        progress: &(dyn Fn(&str) + Send + Sync),
    ) -> Result<(), EngineError> {
        progress(&format!("building image {}", self.name()));
        let failed = |output: String| EngineError::Build {
            image: self.name().to_owned(),
            output,
        };
        let environment = engine.registry().environment().clone();
        let allowed = environment
            .into_iter()
            .filter(|(name, _)| variables::is_allowed(name));
        let mut builder = Command::new("sh")
            .arg("-s")
            .arg("--")
            .args(arguments)
            .env_clear()
            .envs(allowed)
            .env("DOCKER_HOST", engine.host())
            .env("IMAGE", self.name())
            .env(
                "LABELS",
                engine
                    .labels
                    .for_purpose("build")
                    .iter()
                    .fold(String::new(), |labels, (name, value)| {
                        format!("{labels} --label {name}={value}")
                    }),
            )
            .env(RUN_ID_VARIABLE, engine.labels.run())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| failed(error.to_string()))?;
        if let Some(mut input) = builder.stdin.take() {
            // Ignore a write error. It means that the script exited early, and the script's stderr
            // is reported below.
            let _ = input.write_all(BUILD_SCRIPT.as_bytes()).await;
        }
        let built = builder
            .wait_with_output()
            .await
            .map_err(|error| failed(error.to_string()))?;
        if built.status.success() {
            return Ok(());
        }
        let stderr = String::from_utf8_lossy(&built.stderr);
        let lines: Vec<&str> = stderr.lines().collect();
        let last = lines[lines.len().saturating_sub(ERROR_LINES)..].join("\n");
        if last.to_lowercase().contains("no space left on device") {
            return Err(EngineError::NoSpace { reason: last });
        }
        Err(failed(last))
    }
}

async fn pull(engine: &Engine, name: &str) -> Result<(), EngineError> {
    let (repository, tag) = split(name);
    let options = CreateImageOptionsBuilder::new()
        .from_image(&repository)
        .tag(&tag)
        .build();
    let pulled = engine
        .docker()
        .create_image(Some(options), None, None)
        .try_for_each(|_| async { Ok(()) });
    pulled.await.map_err(|error| {
        let engine_error = engine.request_error("pull an image")(error);
        match engine_error {
            EngineError::Request { reason, .. } => EngineError::NoImage {
                image: name.to_owned(),
                reason,
            },
            other => other,
        }
    })
}

/// Splits an image reference into name and tag. The tag defaults to `latest`.
///
/// The port of a registry, as in `localhost:5000/app`, is not mistaken for a tag. A reference with
/// a digest is split at the colon, so `app@sha256:abc` becomes `app@sha256` and `abc`.
pub(super) fn split(image: &str) -> (String, String) {
    match image.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => (name.to_owned(), tag.to_owned()),
        _ => (image.to_owned(), "latest".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_name_and_tag() {
        let split = |image| {
            let (name, tag) = split(image);
            format!("{name} {tag}")
        };
        assert_eq!(split("postgres"), "postgres latest");
        assert_eq!(split("postgres:18"), "postgres 18");
        assert_eq!(split("localhost:5000/app"), "localhost:5000/app latest");
        assert_eq!(split("localhost:5000/app:2"), "localhost:5000/app 2");
        assert_eq!(split("app@sha256:abc"), "app@sha256 abc");
    }

    #[test]
    fn queue_image_changes_with_binary() {
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join("rehearse");
        std::fs::write(&program, "one").unwrap();
        let one = Image::queue(&program);
        assert_eq!(one, Image::queue(&program));
        std::fs::write(&program, "another").unwrap();
        assert_ne!(one, Image::queue(&program));
    }
}
