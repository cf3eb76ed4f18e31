//! The data directory of one server, which is either temporary or persistent.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use rehearsal_core::private_dir::PrivateDir;
use rehearsal_process::{Account, Registry};

use super::copy;
use super::error::DatabaseError;
use super::installation::Installation;
use super::server::blocking;
use super::template::PASSWORD_FILE;

/// The data directory of one server.
#[derive(Clone, Debug)]
pub(super) struct DataDir {
    /// The canonical path.
    pub(super) path: PathBuf,
    /// The directory to remove when the server stops, if the data is temporary.
    pub(super) temporary: Option<PathBuf>,
    /// A file lock that stops other servers from using the directory. PostgreSQL's own lock file is
    /// not enough, because it identifies a server by its PID. Servers that run in separate PID
    /// namespaces all have PID 1.
    _lock: Option<Arc<File>>,
}

impl DataDir {
    /// Creates a temporary data directory by copying the `template` directory. The copy is removed
    /// after the run.
    pub(super) async fn temporary(
        base: &Path,
        template: PathBuf,
        account: Option<Account>,
        registry: &Registry,
    ) -> Result<Self, DatabaseError> {
        let directory = create_server_directory(base, account, registry)?;
        let path = directory.join("data");
        let target = path.clone();
        blocking(move || copy::copy_tree(&template, &target, account)).await?;
        Ok(Self {
            path,
            temporary: Some(directory),
            _lock: None,
        })
    }

    /// Opens a data directory that is kept after the server stops. If the directory is empty or
    /// missing, `template` is copied into it first.
    pub(super) async fn persistent(
        data: PathBuf,
        template: PathBuf,
        installation: &Installation,
        account: Option<Account>,
    ) -> Result<Self, DatabaseError> {
        let invalid = |reason: String| DatabaseError::DataDirectory {
            path: data.clone(),
            reason,
        };
        match is_empty(&data) {
            Ok(true) => {
                let target = data.clone();
                blocking(move || {
                    // Remove the empty directory, so that `copy_tree` can create it with the right
                    // owner and mode.
                    match fs::remove_dir(&target) {
                        Err(error) if error.kind() != io::ErrorKind::NotFound => {
                            return Err(DatabaseError::file("replace", &target)(error));
                        }
                        _ => {}
                    }
                    copy::copy_tree(&template, &target, account)
                })
                .await?;
            }
            Ok(false) => {}
            Err(error) => return Err(DatabaseError::file("read", &data)(error)),
        }
        let path = data
            .canonicalize()
            .map_err(DatabaseError::file("find", &data))?;
        let data_version = fs::read_to_string(path.join("PG_VERSION")).map_err(|_| {
            invalid("it contains other files; choose an empty or new directory".to_owned())
        })?;
        let version = &installation.version;
        if data_version.trim() != version.major.to_string() {
            return Err(invalid(format!(
                "it was created by PostgreSQL {}, but this is version {version}",
                data_version.trim()
            )));
        }
        if !path.join(PASSWORD_FILE).exists() {
            return Err(invalid(
                "it was created by another program; choose an empty or new directory".to_owned(),
            ));
        }
        let lock_path = path.join("rehearsal.lock");
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&lock_path);
        let lock = lock.map_err(DatabaseError::file("open", &lock_path))?;
        lock.try_lock()
            .map_err(|_| invalid("another server is using it".to_owned()))?;
        Ok(Self {
            path,
            temporary: None,
            _lock: Some(Arc::new(lock)),
        })
    }
}

/// Creates a directory below `base` and lets the server's account enter it. The directory is
/// removed when the run ends.
pub(super) fn create_server_directory(
    base: &Path,
    account: Option<Account>,
    registry: &Registry,
) -> Result<PathBuf, DatabaseError> {
    static NUMBER: AtomicU32 = AtomicU32::new(1);
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    let base = base
        .canonicalize()
        .map_err(DatabaseError::file("find", base))?;
    // The server crashes if it cannot add a file of this size to its write-ahead log.
    registry.disks().watch_for(&base, 16 << 20);
    let directory = registry.create_directory(&base, &format!("database-{number}"))?;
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
