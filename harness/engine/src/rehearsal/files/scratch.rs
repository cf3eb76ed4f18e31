//! The `${scratch}` directory, which the processes of one rehearsal share even if they are in containers.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use rehearsal_core::private_dir::remove_tree;
use rehearsal_core::state::SCRATCH;
use rehearsal_process::Registry;

pub(super) struct Scratch {
    /// A private directory around `path`, which keeps other users of this machine out.
    parent: PathBuf,
    /// Writable by every user, because a container can run as any user.
    path: PathBuf,
}

impl Scratch {
    /// Creates an empty directory.
    pub(super) fn create(registry: &Registry) -> io::Result<Self> {
        let label = uuid::Uuid::new_v4().simple().to_string()[..12].to_owned();
        let parent = registry.create_directory(&registry.directory().canonicalize()?, &label);
        let parent = parent.map_err(io::Error::other)?;
        let path = parent.join(SCRATCH);
        fs::create_dir(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(0o777))?;
        Ok(Self { parent, path })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn remove(&self) -> io::Result<()> {
        remove_tree(&self.parent)
    }
}
