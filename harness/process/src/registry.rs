//! The on-disk list of a run's resources, called the run's *record*.
//!
//! If the harness is killed, another process uses the record to clean up. A *sweep* cleans up after
//! all runs whose harness has exited.
//!
//! Directories are recorded before they are created, and processes right after they start.
//!
//! ```text
//! <state root>/lock              held while a run starts or a sweep looks for dead runs
//! <state root>/<run>/harness     identifies the harness; locked while the harness is running
//! <state root>/<run>/leftovers   one JSON object per line
//! ```

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use rehearsal_core::ids::RunId;
use rehearsal_core::private_dir::{PrivateDir, PrivateDirError};
use serde::{Deserialize, Serialize};

use crate::disks::Disks;
use crate::log_limit::LogLimiter;
use crate::procfs::StartTime;
use crate::variables::Variables;

/// The file that is locked while the run is alive.
pub(crate) const HARNESS_FILE: &str = "harness";

/// The file that lists the resources to clean up.
pub(crate) const LEFTOVERS_FILE: &str = "leftovers";

/// A resource to clean up when its run ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Leftover {
    /// A process and its process group.
    Process {
        name: String,
        pid: i32,
        /// The start time, which guards against PID reuse.
        started: StartTime,
    },
    /// All processes that run `program` in `directory`. This finds servers that leave their process
    /// group and erase the run ID from their environment.
    Server {
        name: String,
        program: PathBuf,
        directory: PathBuf,
    },
    /// All containers, networks and volumes that are labeled with the run ID. This entry is written
    /// before any such resource is created.
    Engine {
        /// The engine's address, such as `unix:///var/run/docker.sock`.
        host: String,
    },
    /// A directory and its contents. Its name must start with `rehearse-<run>-`.
    Directory { path: PathBuf },
}

/// An error from registering a resource.
#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    #[error("cannot write the list of resources to clean up to {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot create directory {}: {source}", path.display())]
    Directory { path: PathBuf, source: io::Error },
    /// Another user could replace the directory.
    #[error(transparent)]
    NotPrivate(#[from] PrivateDirError),
    /// The directory may not belong to the run, so it is not safe to remove.
    #[error("cannot register {} for cleanup: its name must start with `rehearse-{run}-`", path.display())]
    ForeignDirectory { path: PathBuf, run: RunId },
}

/// Records the resources of a run. Clones write to the same file.
#[derive(Clone, Debug)]
pub struct Registry(Arc<RegistryInner>);

#[derive(Debug)]
struct RegistryInner {
    run: RunId,
    directory: PathBuf,
    environment: Variables,
    leftovers: Mutex<File>,
    certificates: Mutex<Option<PathBuf>>,
    log_limiter: LogLimiter,
    disks: Disks,
}

impl Registry {
    pub(crate) fn create(
        run: RunId,
        directory: PathBuf,
        environment: Variables,
        disks: Disks,
    ) -> Result<Self, RegistryError> {
        let path = directory.join(LEFTOVERS_FILE);
        let open = OpenOptions::new().create(true).append(true).open(&path);
        let leftovers = Mutex::new(open.map_err(|source| RegistryError::Write { path, source })?);
        Ok(Self(Arc::new(RegistryInner {
            run,
            directory,
            environment,
            leftovers,
            certificates: Mutex::default(),
            log_limiter: LogLimiter::default(),
            disks,
        })))
    }

    pub fn run(&self) -> &RunId {
        &self.0.run
    }

    /// Returns the directory that holds the run's record. The directory is removed when the run
    /// ends.
    pub fn directory(&self) -> &Path {
        &self.0.directory
    }

    /// Returns the directory of trusted TLS certificates, if it has been created. Containers mount
    /// the directory at the same path as on the host.
    #[cfg(feature = "containers")]
    pub(crate) fn certificates(&self) -> Option<PathBuf> {
        let certificates = self.0.certificates.lock();
        certificates.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Creates the directory for [`certificates`](Self::certificates) if it does not exist yet.
    ///
    /// The directory is outside the private state directory, so that a process can still read it
    /// after dropping privileges.
    pub fn create_certificates(&self) -> io::Result<PathBuf> {
        let certificates = self.0.certificates.lock();
        let mut certificates = certificates.unwrap_or_else(PoisonError::into_inner);
        if let Some(directory) = &*certificates {
            return Ok(directory.clone());
        }
        let record = std::path::absolute(&self.0.directory)?;
        let state_root = record.parent().unwrap_or(&record);
        let outside = state_root.parent().unwrap_or(state_root);
        let created = self.create_directory(outside, "certificates");
        Ok(certificates
            .insert(created.map_err(io::Error::other)?)
            .clone())
    }

    pub(crate) fn log_limiter(&self) -> &LogLimiter {
        &self.0.log_limiter
    }

    /// Returns the disks that the run writes to.
    pub fn disks(&self) -> &Disks {
        &self.0.disks
    }

    /// Returns the harness's full environment, including variables that processes do not inherit.
    pub fn environment(&self) -> &Variables {
        &self.0.environment
    }

    /// Records a resource. Register a directory before creating it.
    ///
    /// # Errors
    /// Fails if the record cannot be written, or if a directory's name does not start with
    /// `rehearse-<run>-`.
    pub fn register(&self, leftover: &Leftover) -> Result<(), RegistryError> {
        if let Leftover::Directory { path } = leftover
            && !belongs_to_run(path, &self.0.run)
        {
            return Err(RegistryError::ForeignDirectory {
                path: path.clone(),
                run: self.0.run.clone(),
            });
        }
        let failed = |source| RegistryError::Write {
            path: self.0.directory.join(LEFTOVERS_FILE),
            source,
        };
        let mut line = serde_json::to_vec(leftover).map_err(|error| failed(error.into()))?;
        line.push(b'\n');
        let mut file = self
            .0
            .leftovers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let length = file.metadata().map_err(failed)?.len();
        file.write_all(&line).map_err(|error| {
            // A full disk can leave half a line, which would make the next one unreadable.
            let _ = file.set_len(length);
            failed(error)
        })
    }

    /// Registers and creates the private directory `rehearse-<run>-<label>` in `parent`.
    ///
    /// # Errors
    /// Fails if the directory already exists or cannot be created or registered.
    pub fn create_directory(&self, parent: &Path, label: &str) -> Result<PathBuf, RegistryError> {
        if !parent.starts_with(self.directory()) {
            self.disks().watch(parent);
        }
        let path = parent.join(format!("rehearse-{}-{label}", self.0.run));
        self.register(&Leftover::Directory { path: path.clone() })?;
        let created = fs::DirBuilder::new().mode(0o700).create(&path);
        created.map_err(|source| RegistryError::Directory {
            path: path.clone(),
            source,
        })?;
        PrivateDir::open(&path)?;
        Ok(path)
    }
}

/// Returns whether `path` is absolute and its last component starts with `rehearse-<run>-`.
pub(crate) fn belongs_to_run(path: &Path, run: &RunId) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    path.is_absolute()
        && !run.as_str().is_empty()
        && name.is_some_and(|name| name.starts_with(&format!("rehearse-{run}-")))
}

/// The identity of the harness process. To check whether the harness is alive, use the file lock
/// instead of these fields.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct HarnessIdentity {
    pub(crate) pid: i32,
    pub(crate) started: StartTime,
    pub(crate) boot: String,
}
