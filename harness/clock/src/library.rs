//! Installs the preloaded library for a run.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::obstacle::Obstacle;

const CONTENT: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/preload.so"));

/// Environment variables, by name.
pub type Variables = BTreeMap<OsString, OsString>;

/// A directory with the library, in which the clocks of a run keep their tables.
#[derive(Clone, Debug)]
pub struct Library {
    directory: PathBuf,
}

impl Library {
    /// Writes the library into `directory`, which every process of the run must be able to search.
    ///
    /// # Errors
    /// Fails if the platform is not supported, or the file cannot be written.
    pub fn install(directory: PathBuf) -> Result<Self, Obstacle> {
        let unavailable = |reason: &str| Obstacle::Unavailable(reason.to_owned());
        if CONTENT.is_empty() {
            return Err(unavailable("it needs glibc on x86-64 or ARM64"));
        }
        if !Path::new("/proc/thread-self/children").exists() {
            return Err(unavailable("the kernel does not list a process's children"));
        }
        let library = Self { directory };
        fs::write(library.file(), CONTENT)
            .and_then(|()| fs::set_permissions(library.file(), fs::Permissions::from_mode(0o755)))
            .map_err(|error| unavailable(&error.to_string()))?;
        Ok(library)
    }

    pub fn file(&self) -> PathBuf {
        self.directory.join("preload.so")
    }

    pub(crate) fn table_path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Adds the library to the variables of a process, after any that it preloads already.
    pub(crate) fn preload(&self, variables: &mut Variables) {
        let libraries = variables.entry("LD_PRELOAD".into()).or_default();
        if !libraries.is_empty() {
            libraries.push(":");
        }
        libraries.push(self.file());
    }

    /// Returns the variables for a PostgreSQL server. Each of its sessions follows the clock that
    /// was shared under the name of its database, if there is one.
    pub fn database_variables(&self) -> Variables {
        let mut variables =
            Variables::from([("REHEARSE_CLOCKS".into(), self.directory.clone().into())]);
        self.preload(&mut variables);
        variables
    }
}
