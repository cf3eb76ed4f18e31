//! Remembers which runs have an account on an external server.
//!
//! The watchdog cannot remove such an account, because that would mean writing the server's password
//! to a file. The next run that uses the server has the password, and cleans up instead.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use rehearsal_proxy::dependency::RunNames;

const EXTENSION: &str = "external";

/// A file that is locked for as long as its run is alive.
pub(crate) struct ExternalRecord {
    names: RunNames,
    path: PathBuf,
    _lock: File,
}

impl ExternalRecord {
    /// `server` is any text that identifies the server.
    pub(crate) fn create(directory: &Path, server: &str, names: RunNames) -> io::Result<Self> {
        let path = directory.join(&names.user).with_extension(EXTENSION);
        let mut file = File::create(&path)?;
        // Other runs skip an empty file, so they cannot take this one before it is locked.
        file.lock()?;
        file.write_all(&serde_json::to_vec(&(server, &names))?)?;
        Ok(Self {
            names,
            path,
            _lock: file,
        })
    }

    /// Takes over the records of the runs that have ended without cleaning up `server`.
    pub(crate) fn abandoned(directory: &Path, server: &str) -> Vec<Self> {
        let take = |path: PathBuf| {
            let file = File::open(&path).ok()?;
            let (recorded, names): (String, RunNames) = serde_json::from_reader(&file).ok()?;
            let is_abandoned = recorded == server && file.try_lock().is_ok();
            is_abandoned.then_some(Self {
                names,
                path,
                _lock: file,
            })
        };
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        entries
            .map(|entry| entry.path())
            .filter(|path| path.extension() == Some(EXTENSION.as_ref()))
            .filter_map(take)
            .collect()
    }

    pub(crate) fn names(&self) -> &RunNames {
        &self.names
    }

    pub(crate) fn remove(&self) {
        // A record that stays only makes a later run clean up once more.
        let _ = fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_ended_run_on_the_same_server_is_abandoned() {
        let home = tempfile::tempdir().unwrap();
        let count = |server| ExternalRecord::abandoned(home.path(), server).len();
        let names = RunNames {
            prefix: "run-".into(),
            user: "user".into(),
        };
        let record = ExternalRecord::create(home.path(), "one", names).unwrap();
        assert_eq!(count("one"), 0);
        // A copy has no lock, like the record of a killed run.
        fs::copy(&record.path, home.path().join("killed.external")).unwrap();
        assert_eq!(["one", "other"].map(count), [1, 0]);
    }
}
