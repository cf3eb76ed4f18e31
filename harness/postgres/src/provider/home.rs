//! The data directory of one server, which is either temporary or persistent.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use nix::sys::statvfs::statvfs;
use rehearsal_core::private_dir::PrivateDir;
use rehearsal_process::{Account, Registry};

use super::copy;
use super::error::DatabaseError;
use super::installation::Installation;
use super::server::blocking;
use super::template::PASSWORD_FILE;

/// The space that all servers and databases of a run may need.
const ROOM: u64 = 1 << 30;
/// A file system that is backed by memory.
const MEMORY: &str = "/dev/shm";

/// Returns the default parent directory for temporary data. It is in memory if there is enough
/// space, but containers have only 64 MiB there by default.
pub(super) fn usual_base() -> PathBuf {
    if free(Path::new(MEMORY)).is_some_and(|free| free >= ROOM) {
        PathBuf::from(MEMORY)
    } else {
        std::env::temp_dir()
    }
}

/// Returns every directory that [`default_base`] can choose.
pub fn usual_bases() -> [PathBuf; 2] {
    [PathBuf::from(MEMORY), std::env::temp_dir()]
}

/// Returns the free space in a directory's file system, in bytes.
fn free(directory: &Path) -> Option<u64> {
    let told = statvfs(directory).ok()?;
    // The integer widths differ between platforms.
    let free = u128::from(told.blocks_available()) * u128::from(told.fragment_size());
    u64::try_from(free).ok()
}

/// The data directory of one server.
#[derive(Clone, Debug)]
pub(super) struct Home {
    /// The canonical path.
    pub(super) data: PathBuf,
    /// The directory to remove when the server stops, if the data is temporary.
    pub(super) throwaway: Option<PathBuf>,
    /// PostgreSQL's own lock file does not work across PID namespaces. Each server is process 1, so
    /// it mistakes the other's lock for its own.
    _lock: Option<Arc<File>>,
}

impl Home {
    /// Creates a copy of the template that is removed after the run.
    pub(super) async fn throwaway(
        base: &Path,
        template: PathBuf,
        account: Option<Account>,
        registry: &Registry,
    ) -> Result<Self, DatabaseError> {
        let directory = server_directory(base, account, registry)?;
        let data = directory.join("data");
        let target = data.clone();
        blocking(move || copy::tree(&template, &target, account)).await?;
        Ok(Self {
            data,
            throwaway: Some(directory),
            _lock: None,
        })
    }

    /// Opens a directory that outlives the server. It is filled from the template if it is empty or
    /// missing.
    pub(super) async fn kept(
        data: PathBuf,
        template: PathBuf,
        installation: &Installation,
        account: Option<Account>,
    ) -> Result<Self, DatabaseError> {
        let invalid = |reason: String| DatabaseError::Data {
            path: data.clone(),
            reason,
        };
        match is_empty(&data) {
            Ok(true) => {
                let target = data.clone();
                blocking(move || {
                    // The copy creates the directory itself, with the right owner and mode.
                    match fs::remove_dir(&target) {
                        Err(error) if error.kind() != io::ErrorKind::NotFound => {
                            return Err(DatabaseError::file("replace", &target)(error));
                        }
                        _ => {}
                    }
                    copy::tree(&template, &target, account)
                })
                .await?;
            }
            Ok(false) => {}
            Err(error) => return Err(DatabaseError::file("read", &data)(error)),
        }
        let data = data
            .canonicalize()
            .map_err(DatabaseError::file("find", &data))?;
        let made_for = fs::read_to_string(data.join("PG_VERSION")).map_err(|_| {
            invalid("it contains other files; choose an empty or new directory".to_owned())
        })?;
        let version = &installation.version;
        if made_for.trim() != version.major.to_string() {
            return Err(invalid(format!(
                "it was created by PostgreSQL {}, but this is version {version}",
                made_for.trim()
            )));
        }
        if !data.join(PASSWORD_FILE).exists() {
            return Err(invalid(
                "it was created by another program; choose an empty or new directory".to_owned(),
            ));
        }
        let lock_path = data.join("rehearsal.lock");
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&lock_path);
        let lock = lock.map_err(DatabaseError::file("open", &lock_path))?;
        lock.try_lock()
            .map_err(|_| invalid("another server is using it".to_owned()))?;
        Ok(Self {
            data,
            throwaway: None,
            _lock: Some(Arc::new(lock)),
        })
    }
}

/// Creates a directory below `base` that the server's account can enter. The run removes it.
pub(super) fn server_directory(
    base: &Path,
    account: Option<Account>,
    registry: &Registry,
) -> Result<PathBuf, DatabaseError> {
    static NUMBER: AtomicU32 = AtomicU32::new(1);
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    let base = base
        .canonicalize()
        .map_err(DatabaseError::file("find", base))?;
    let directory = registry.make_directory(&base, &format!("database-{number}"))?;
    if account.is_some() {
        PrivateDir::create_searchable(&directory)?;
    }
    Ok(directory)
}

fn is_empty(directory: &Path) -> io::Result<bool> {
    match fs::read_dir(directory) {
        Ok(mut entries) => Ok(entries.next().is_none()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(error) => Err(error),
    }
}
