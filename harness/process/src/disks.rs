//! Notices when a disk that a run writes to fills up.
//!
//! A full disk has no single symptom. A server crashes, a process cannot start, or a log loses its end,
//! and each of those can look like a bug in the system. The space often returns when the failed test
//! is cleaned up, so the disks are polled, and the first shortage is remembered.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::thread;
use std::time::Duration;

use nix::sys::statvfs::statvfs;

use crate::capture::lock;

/// A disk counts as full below this many bytes, because a write can fail before the last block is used.
const MIN_FREE_BYTES: u64 = 1 << 20;
const MIN_FREE_FILES: u64 = 16;
/// This is shorter than the time from a failed write to the cleanup of its test.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A disk has had too little space at some time during the run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the disk of {} is full, so the run has stopped; free some space, or choose another directory \
     with TMPDIR or `--reports`",
    directory.display()
)]
pub struct DiskFull {
    pub directory: PathBuf,
}

/// The disks of one run. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Disks(Arc<Watched>);

#[derive(Debug, Default)]
struct Watched {
    /// The bytes that must stay free in each directory.
    directories: Mutex<BTreeMap<PathBuf, u64>>,
    full: OnceLock<DiskFull>,
}

impl Disks {
    /// Watches the disk of `directory` until the last clone is dropped.
    pub fn watch(&self, directory: &Path) {
        self.watch_for(directory, MIN_FREE_BYTES);
    }

    /// Like [`Self::watch`], for a server that fails unless it can write `bytes` at once.
    pub fn watch_for(&self, directory: &Path, bytes: u64) {
        let mut directories = lock(&self.0.directories);
        if directories.is_empty() {
            let watched = Arc::downgrade(&self.0);
            // Without the thread, `check` still sees a disk that stays full.
            let _ = thread::Builder::new()
                .name("disks".to_owned())
                .spawn(move || poll(&watched));
        }
        let needed = directories.entry(directory.to_owned()).or_default();
        *needed = bytes.max(*needed);
    }

    /// Call this before you trust a result.
    ///
    /// # Errors
    /// If a disk is full, or has been since it was first watched.
    pub fn check(&self) -> Result<(), DiskFull> {
        let directories = lock(&self.0.directories);
        let mut watched = directories.iter();
        if let Some((directory, _)) = watched.find(|(directory, bytes)| is_full(directory, **bytes))
        {
            let directory = directory.clone();
            self.0.full.get_or_init(|| DiskFull { directory });
        }
        self.0.full.get().cloned().map_or(Ok(()), Err)
    }
}

fn poll(watched: &Weak<Watched>) {
    while watched
        .upgrade()
        .is_some_and(|watched| Disks(watched).check().is_ok())
    {
        thread::sleep(POLL_INTERVAL);
    }
}

fn is_full(directory: &Path, bytes: u64) -> bool {
    statvfs(directory).is_ok_and(|disk| {
        // The integer types differ between platforms.
        let free = u128::from(disk.blocks_available()) * u128::from(disk.fragment_size());
        // A file system without a limit reports a total of zero.
        disk.blocks() > 0 && free < bytes.into()
            || disk.files() > 0 && u128::from(disk.files_available()) < MIN_FREE_FILES.into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_is_remembered_after_it_has_passed() {
        let directory = tempfile::tempdir().unwrap();
        let disks = Disks::default();
        disks.watch(directory.path());
        assert_eq!(disks.check(), Ok(()));
        disks.watch_for(directory.path(), u64::MAX);
        let full = disks.check().unwrap_err();
        assert_eq!(full.directory, directory.path());
        lock(&disks.0.directories).clear();
        assert_eq!(disks.check(), Err(full));
    }

    #[test]
    fn a_file_system_without_a_size_is_never_full() {
        assert!(!is_full(Path::new("/proc"), MIN_FREE_BYTES));
    }
}
