//! Directories that other local users cannot change.
//!
//! The harness keeps its state, templates and downloads in directories. Files in those directories
//! determine which processes it kills, what it deletes and which programs it runs. [`PrivateDir`]
//! verifies that no other user can change such a directory before the harness reads from it.

use std::fs::{self, DirBuilder, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use nix::unistd::{Gid, Group, Uid, User};

const PRIVATE: u32 = 0o700;
const SEARCHABLE: u32 = 0o711;
const STICKY: u32 = 0o1000;
const GROUP_WRITE: u32 = 0o020;
const OTHER_WRITE: u32 = 0o002;
/// The kernel's limit on symbolic links in one path.
const MAX_LINKS: usize = 40;

/// A directory that belongs to the current user and is not a symbolic link. No other user can write
/// to the directory or replace it.
#[derive(Clone, Debug)]
pub struct PrivateDir(PathBuf);

/// The reason why a directory cannot be trusted or created.
#[derive(Debug, thiserror::Error)]
pub enum PrivateDirError {
    #[error(
        "refusing to use {}: it is a symbolic link or not a directory; remove it and run again",
        path.display()
    )]
    NotADirectory { path: PathBuf },
    #[error(
        "refusing to use {}: it belongs to another user (uid {owner}); remove it and run again",
        path.display()
    )]
    Owner { path: PathBuf, owner: u32 },
    #[error(
        "refusing to use {}: other users can write to it (mode {mode:o}); remove it and run again",
        path.display()
    )]
    Writable { path: PathBuf, mode: u32 },
    #[error(
        "refusing to use {}: another user can replace it by modifying {}; take ownership of that \
         directory and run `chmod go-w` on it, or choose another location with TMPDIR or \
         XDG_CACHE_HOME",
        path.display(),
        ancestor.display()
    )]
    Ancestor { path: PathBuf, ancestor: PathBuf },
    #[error("cannot use the directory {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

impl PrivateDir {
    /// Checks the directory, and creates it with mode 0700 if it is missing.
    pub fn create(path: &Path) -> Result<Self, PrivateDirError> {
        Self::create_with(path, PRIVATE)
    }

    /// Like [`create`](Self::create), but with mode 0711. This mode lets a server that runs as
    /// another user open the files in the directory.
    pub fn create_searchable(path: &Path) -> Result<Self, PrivateDirError> {
        Self::create_with(path, SEARCHABLE)
    }

    /// Checks the directory without changing it. Returns `None` if it does not exist.
    pub fn open(path: &Path) -> Result<Option<Self>, PrivateDirError> {
        let metadata = match fs::symlink_metadata(path) {
            Ok(metadata) => metadata,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(io_error(path)(error)),
        };
        let absolute = std::path::absolute(path).map_err(io_error(path))?;
        let parent = absolute.parent().unwrap_or(&absolute);
        let ancestor = unsafe_ancestor(parent, MAX_LINKS).map_err(io_error(path))?;
        let path = path.to_owned();
        if let Some(ancestor) = ancestor {
            Err(PrivateDirError::Ancestor { path, ancestor })
        } else if !metadata.is_dir() {
            Err(PrivateDirError::NotADirectory { path })
        } else if metadata.uid() != Uid::effective().as_raw() {
            let owner = metadata.uid();
            Err(PrivateDirError::Owner { path, owner })
        } else if is_writable_by_others(&metadata) {
            let mode = metadata.mode() & 0o7777;
            Err(PrivateDirError::Writable { path, mode })
        } else {
            Ok(Some(Self(path)))
        }
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    fn create_with(path: &Path, mode: u32) -> Result<Self, PrivateDirError> {
        let created = DirBuilder::new().recursive(true).mode(mode).create(path);
        // If a file or link is in the way, `open` gives a better error than `mkdir`.
        let Some(directory) = Self::open(path)? else {
            let error = created.err();
            return Err(io_error(path)(
                error.unwrap_or_else(|| io::ErrorKind::NotFound.into()),
            ));
        };
        fs::set_permissions(path, Permissions::from_mode(mode)).map_err(io_error(path))?;
        Ok(directory)
    }
}

/// Creates an output directory and its missing parents with mode 0700. If the directory already
/// exists, its owner and mode are not checked, because the user chose the location.
pub fn create_output_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(PRIVATE).create(path)
}

/// Removes a file, or a directory with everything in it. Unlike [`fs::remove_dir_all`], this also removes
/// directories that are not writable, such as Go's module cache. A missing path is not an error.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let remove = || {
        if !fs::symlink_metadata(path)?.is_dir() {
            return fs::remove_file(path);
        }
        if fs::remove_dir_all(path).is_ok() {
            return Ok(());
        }
        fs::set_permissions(path, Permissions::from_mode(PRIVATE))?;
        for entry in fs::read_dir(path)? {
            remove_tree(&entry?.path())?;
        }
        fs::remove_dir(path)
    };
    match remove() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> PrivateDirError {
    let path = path.to_owned();
    move |source| PrivateDirError::Io { path, source }
}

/// Returns the first directory or link along `path` that another user owns or can modify.
fn unsafe_ancestor(path: &Path, links_left: usize) -> io::Result<Option<PathBuf>> {
    for ancestor in path.ancestors() {
        let metadata = fs::symlink_metadata(ancestor)?;
        let trusted_owner = [0, Uid::effective().as_raw()].contains(&metadata.uid());
        // In a sticky directory such as /tmp, only the owner of an entry can rename it.
        let open =
            metadata.is_dir() && metadata.mode() & STICKY == 0 && is_writable_by_others(&metadata);
        if !trusted_owner || open || links_left == 0 {
            return Ok(Some(ancestor.to_owned()));
        }
        if metadata.is_symlink() {
            let parent = ancestor.parent().unwrap_or(ancestor);
            // Rebuilding the path from its components removes any trailing slash. If the path ended
            // in a slash, `symlink_metadata` would follow a link instead of describing it.
            let target: PathBuf = parent.join(fs::read_link(ancestor)?).components().collect();
            if let Some(found) = unsafe_ancestor(&target, links_left - 1)? {
                return Ok(Some(found));
            }
        }
    }
    Ok(None)
}

fn is_writable_by_others(metadata: &Metadata) -> bool {
    metadata.mode() & OTHER_WRITE != 0
        || (metadata.mode() & GROUP_WRITE != 0 && !is_personal_group(metadata.gid()))
}

/// Returns whether the group is named after the current user and has no other members. Many Linux
/// distributions create such a group for each user and make new files group-writable. That gives no
/// other user access.
fn is_personal_group(gid: u32) -> bool {
    let user = User::from_uid(Uid::effective()).ok().flatten();
    let group = Group::from_gid(Gid::from_raw(gid)).ok().flatten();
    user.zip(group).is_some_and(|(user, group)| {
        user.name == group.name && group.mem.iter().all(|member| *member == user.name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_mode(path: PathBuf, mode: u32) -> PathBuf {
        fs::create_dir(&path).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        path
    }

    #[test]
    fn new_and_readable_directories_become_private() {
        let root = tempfile::tempdir().unwrap();
        let readable = with_mode(root.path().join("readable"), 0o755);
        for path in [root.path().join("new/nested"), readable] {
            PrivateDir::create(&path).unwrap();
            assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o700);
        }
    }

    #[test]
    fn links_and_writable_directories_are_rejected() {
        let root = tempfile::tempdir().unwrap();
        let link = root.path().join("link");
        std::os::unix::fs::symlink(root.path(), &link).unwrap();
        let error = PrivateDir::create(&link).unwrap_err();
        assert!(matches!(error, PrivateDirError::NotADirectory { .. }));
        let error = PrivateDir::create(&with_mode(root.path().join("open"), 0o1777)).unwrap_err();
        assert!(matches!(error, PrivateDirError::Writable { .. }));
    }

    #[test]
    fn writable_ancestor_must_be_sticky() {
        let root = tempfile::tempdir().unwrap();
        let sticky = with_mode(root.path().join("sticky"), 0o1777);
        PrivateDir::create(&sticky.join("state")).unwrap();
        let open = with_mode(root.path().join("open"), 0o777);
        let link = root.path().join("link");
        std::os::unix::fs::symlink(with_mode(open.join("inner"), 0o700), &link).unwrap();
        for parent in [open, link] {
            let error = PrivateDir::create(&parent.join("state")).unwrap_err();
            assert!(matches!(error, PrivateDirError::Ancestor { .. }), "{error}");
        }
    }
}
