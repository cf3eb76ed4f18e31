//! Sets up a run on this machine and cleans up after it.
//!
//! Each run has a *record*: a directory that lists the resources to clean up. A *sweep* uses the
//! records to clean up after runs whose harness has exited.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use nix::unistd::Pid;
use rehearsal_core::ids::RunId;
use rehearsal_core::private_dir::{PrivateDir, PrivateDirError};

use crate::disks::Disks;
use crate::procfs::{self, StartTime};
use crate::registry::{HARNESS_FILE, HarnessIdentity, Registry, RegistryError};
use crate::sweep::{self, SweptRun};
use crate::variables::Variables;
use crate::watchdog::{Watchdog, WatchdogCommand};

/// The options for starting a run.
#[derive(Clone, Debug)]
pub struct RunOptions {
    pub run: RunId,
    /// The directory that contains the record of each run. It is created if missing. A user's runs
    /// must all share this directory, so a sweep can find them.
    pub state_root: PathBuf,
    /// The harness's environment. Processes inherit only the variables on the allow list.
    pub environment: Variables,
    /// The command that starts the watchdog.
    pub watchdog: WatchdogCommand,
    /// Gets the disk of each directory that the run creates.
    pub disks: Disks,
}

/// An error from starting a run.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The harness needs Linux features to kill processes at exact points and to clean up reliably.
    #[error(
        "running a system requires Linux; run `rehearse` in its container image, as described \
         under \"Use macOS or Windows\" in docs/installation.md"
    )]
    NotLinux,
    #[error("cannot start run `{run}`: cannot create {}: {source}; check that the parent directory is \
     writable", path.display())]
    Record {
        run: RunId,
        path: PathBuf,
        source: io::Error,
    },
    /// Other users may have access to the `state_root` directory.
    #[error(transparent)]
    StateDirectory(#[from] PrivateDirError),
    #[error("cannot start run `{run}`: {} already exists; choose another run ID", path.display())]
    AlreadyExists { run: RunId, path: PathBuf },
    /// The run ID is not safe to use as a directory name.
    #[error("invalid run ID `{run}`: use 6 to 64 letters, digits and hyphens")]
    Id { run: RunId },
    #[error("cannot start run `{run}`: {source}")]
    Registry { run: RunId, source: RegistryError },
    #[error("cannot start run `{run}`: cannot start the watchdog {}: {source}", program.display())]
    Watchdog {
        run: RunId,
        program: PathBuf,
        source: io::Error,
    },
}

/// A guard that cleans up a run's resources. Call [`RunGuard::finish`] to clean up and find out
/// what was removed. Dropping the guard also cleans up, but ignores errors.
///
/// If the harness is killed, a separate watchdog process cleans up. If the watchdog is also killed,
/// the next sweep cleans up.
#[must_use = "dropping it ends the run"]
#[derive(Debug)]
pub struct RunGuard {
    registry: Registry,
    state: Option<RunState>,
}

/// The resources that are held for the duration of the run.
#[derive(Debug)]
struct RunState {
    directory: PathBuf,
    watchdog: Watchdog,
    /// The `harness` file. A sweep skips the run while this file is locked.
    harness: File,
}

impl RunGuard {
    /// Creates the run's record and starts its watchdog. To clean up earlier runs, call
    /// [`sweep::sweep`].
    ///
    /// # Errors
    /// Fails if the record cannot be created or the watchdog cannot be started.
    pub fn begin(options: RunOptions) -> Result<Self, RunError> {
        let RunOptions {
            run,
            state_root,
            environment,
            watchdog,
            disks,
        } = options;
        if !cfg!(target_os = "linux") {
            return Err(RunError::NotLinux);
        }
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        if !(6..=64).contains(&run.as_str().len()) || !run.as_str().bytes().all(is_allowed) {
            return Err(RunError::Id { run });
        }
        let directory = state_root.join(run.as_str());
        let failed = |source: io::Error| match source.kind() {
            io::ErrorKind::AlreadyExists => RunError::AlreadyExists {
                run: run.clone(),
                path: directory.clone(),
            },
            _ => RunError::Record {
                run: run.clone(),
                path: directory.clone(),
                source,
            },
        };
        PrivateDir::create(&state_root)?;
        disks.watch(&state_root);
        // Hold `root_lock` until the `harness` file is locked. Otherwise a sweep could mistake this
        // run for a dead one.
        let root_lock = sweep::lock_root(&state_root).map_err(failed)?;
        let created = fs::DirBuilder::new().mode(0o700).create(&directory);
        created.map_err(failed)?;
        let harness = record_harness(&directory).map_err(failed)?;
        drop(root_lock);
        let registry = Registry::create(run.clone(), directory.clone(), environment, disks)
            .map_err(|source| RunError::Registry {
                run: run.clone(),
                source,
            })?;
        let watchdog = Watchdog::start(&watchdog, &directory).map_err(|source| {
            let _ = fs::remove_dir_all(&directory);
            RunError::Watchdog {
                run: run.clone(),
                program: watchdog.program.clone(),
                source,
            }
        })?;
        let state = Some(RunState {
            directory,
            watchdog,
            harness,
        });
        Ok(Self { registry, state })
    }

    pub fn id(&self) -> &RunId {
        self.registry.run()
    }

    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Kills and removes the run's remaining resources and returns a list of them. After a normal
    /// shutdown, there are only directories to remove.
    pub async fn finish(mut self) -> SweptRun {
        let run = self.registry.run().clone();
        let state = self.state.take();
        let log_limiter = self.registry.log_limiter().clone();
        let cleanup = tokio::task::spawn_blocking(move || {
            let swept = state.map(RunState::clean);
            log_limiter.compact();
            swept
        })
        .await;
        cleanup
            .ok()
            .flatten()
            .unwrap_or_else(|| SweptRun::failed(run, "the cleanup thread panicked"))
    }
}

impl Drop for RunGuard {
    fn drop(&mut self) {
        if let Some(state) = self.state.take() {
            state.clean();
        }
    }
}

impl RunState {
    fn clean(self) -> SweptRun {
        let swept = sweep::clean(&self.directory);
        // Unlock the `harness` file. If something could not be removed, the watchdog then locks the
        // file and retries the cleanup.
        drop(self.harness);
        self.watchdog.stop();
        swept
    }
}

fn record_harness(directory: &Path) -> io::Result<File> {
    let mut file = OpenOptions::new()
        .create_new(true)
        .write(true)
        .open(directory.join(HARNESS_FILE))?;
    file.lock()?;
    let pid = Pid::this();
    let started = procfs::stat(pid).map_or(StartTime(0), |stat| stat.started);
    let harness = HarnessIdentity {
        pid: pid.as_raw(),
        started,
        boot: procfs::boot_id()?,
    };
    file.write_all(&serde_json::to_vec(&harness)?)?;
    Ok(file)
}
