//! The `${scratch}` directory, which the processes of one rehearsal share even if they are in containers.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rehearsal_core::private_dir::remove_tree;
use rehearsal_core::state::SCRATCH;
use rehearsal_process::Registry;
use rehearsal_process::snapshot::Snapshots;

pub(super) struct Scratch {
    /// A private directory around `path`, which keeps other users of this machine out.
    parent: PathBuf,
    /// Writable by every user, because a container can run as any user.
    path: PathBuf,
    /// The label in the directory's name, and the snapshots to which `drop` returns that label. A
    /// snapshot remembers the scratch path, so it serves only rehearsals with the same label.
    loan: Option<(String, Arc<Snapshots>)>,
}

impl Scratch {
    /// Creates an empty directory, if possible at a path for which `snapshots` has snapshots.
    pub(super) fn create(
        registry: &Registry,
        snapshots: Option<Arc<Snapshots>>,
    ) -> io::Result<Self> {
        let label = snapshots.as_deref().and_then(Snapshots::take_label);
        let label =
            label.unwrap_or_else(|| uuid::Uuid::new_v4().simple().to_string()[..12].to_owned());
        let parent = registry.create_directory(&registry.directory().canonicalize()?, &label);
        let parent = parent.map_err(io::Error::other)?;
        let path = parent.join(SCRATCH);
        fs::create_dir(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(0o777))?;
        let loan = snapshots.map(|snapshots| (label, snapshots));
        Ok(Self { parent, path, loan })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn remove(&self) -> io::Result<()> {
        remove_tree(&self.parent)
    }
}

impl Drop for Scratch {
    // Only now is it certain that this rehearsal will not read or remove the next one's files.
    fn drop(&mut self) {
        if let Some((label, snapshots)) = self.loan.take()
            && !self.parent.exists()
        {
            snapshots.return_label(label);
        }
    }
}
