//! A directory whose subdirectories are cache entries.
//!
//! An entry is written under a name with an extension, and then renamed. Runs hold a shared lock while
//! they read or write entries, and eviction needs the exclusive lock.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rehearsal_core::private_dir::{PrivateDir, remove_tree};

/// Limits how far the date of a cached result can be from today's.
pub const MAX_AGE: Duration = Duration::from_hours(7 * 24);
const LOCK: &str = "lock";

/// An open cache. No entry is evicted while this value exists.
#[derive(Debug)]
pub struct CacheDirectory {
    path: PathBuf,
    lock: File,
    capacity: usize,
}

impl CacheDirectory {
    /// Opens or creates a cache that keeps `capacity` entries.
    ///
    /// # Errors
    /// If the directory cannot be created, or other users can write to it.
    pub fn open(path: PathBuf, capacity: usize) -> io::Result<Self> {
        PrivateDir::create(&path).map_err(io::Error::other)?;
        // Evict first, because this run's own shared lock would prevent it.
        evict(&path, capacity)?;
        let lock = File::create(path.join(LOCK))?;
        lock.lock_shared()?;
        Ok(Self {
            path,
            lock,
            capacity,
        })
    }

    /// Removes all entries of the cache at `path`, unless a run is using it. Returns their paths.
    ///
    /// # Errors
    /// If an entry cannot be removed.
    pub fn clear(path: &Path) -> io::Result<Vec<PathBuf>> {
        match PrivateDir::open(path).map_err(io::Error::other)? {
            Some(directory) => evict(directory.path(), 0),
            None => Ok(Vec::new()),
        }
    }

    /// Returns the path of the entry `name`, which need not exist.
    pub fn entry(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Returns the entries that are finished and have not expired, the newest first.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn entries(&self) -> io::Result<Vec<PathBuf>> {
        let mut entries = by_age(&self.path)?;
        entries.retain(|path| is_usable(path));
        Ok(entries)
    }

    /// Evicts the entries beyond the capacity, unless another run is using the cache.
    ///
    /// # Errors
    /// If an entry cannot be removed.
    pub fn close(self) -> io::Result<()> {
        self.lock.unlock()?;
        evict(&self.path, self.capacity).map(drop)
    }
}

/// Removes unfinished and expired entries, and all but the `keep` newest. Does nothing while a run
/// is using the cache.
fn evict(directory: &Path, keep: usize) -> io::Result<Vec<PathBuf>> {
    let lock = File::create(directory.join(LOCK))?;
    if lock.try_lock().is_err() {
        return Ok(Vec::new());
    }
    let mut kept = 0;
    let mut removed = Vec::new();
    for path in by_age(directory)? {
        // The writer of an unfinished entry is gone, since no run holds the lock.
        if kept < keep && is_usable(&path) {
            kept += 1;
        } else {
            remove_tree(&path)?;
            removed.push(path);
        }
    }
    Ok(removed)
}

fn by_age(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.is_dir());
    paths.sort_by_cached_key(|path| age(path));
    Ok(paths)
}

fn is_usable(entry: &Path) -> bool {
    entry.extension().is_none() && age(entry) <= MAX_AGE
}

fn age(entry: &Path) -> Duration {
    let written = fs::metadata(entry).and_then(|metadata| metadata.modified());
    written.map_or(Duration::MAX, |time| time.elapsed().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn evicts_old_and_unfinished_entries_unless_in_use() {
        let root = tempfile::tempdir().unwrap();
        let cache = CacheDirectory::open(root.path().join("cache"), 8).unwrap();
        let path = cache.path.clone();
        for (name, days) in [("new.run", 0), ("a", 1), ("b", 2), ("expired", 8)] {
            fs::create_dir(cache.entry(name)).unwrap();
            let written = SystemTime::now() - Duration::from_hours(24 * days);
            let entry = File::open(cache.entry(name)).unwrap();
            entry.set_modified(written).unwrap();
        }
        assert_eq!(
            cache.entries().unwrap(),
            ["a", "b"].map(|name| path.join(name))
        );
        assert!(CacheDirectory::clear(&path).unwrap().is_empty());
        cache.lock.unlock().unwrap();
        assert_eq!(
            evict(&path, 8).unwrap(),
            ["new.run", "expired"].map(|name| path.join(name))
        );
        assert_eq!(evict(&path, 1).unwrap(), [path.join("b")]);
    }
}
