//! Reads and changes files by the paths that a process in a view has for them.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt as _, lchown, symlink};
use std::path::{Component, Path, PathBuf};

use nix::unistd::Uid;
use rehearsal_core::private_dir::remove_tree;

/// The kernel's limit on symbolic links in one path.
const MAX_LINKS: usize = 40;

/// A directory that stands for `/`.
#[derive(Clone, Debug)]
pub struct Tree(PathBuf);

/// A path at which a view may differ from its start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub path: PathBuf,
    /// Whether everything below the path may differ too. Otherwise this is a directory, and each of its
    /// changed entries has its own change.
    pub is_whole: bool,
}

impl Tree {
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self(root.into())
    }

    /// Returns the path by which the harness reaches `path`. A symbolic link in `path` could lead out of
    /// the tree, so [resolve](Self::resolve) a path that may have one.
    pub fn locate(&self, path: &Path) -> PathBuf {
        self.0.join(path.strip_prefix("/").unwrap_or(path))
    }

    pub(crate) fn metadata(&self, path: &Path) -> Option<Metadata> {
        fs::symlink_metadata(self.locate(path)).ok()
    }

    /// Replaces the symbolic links in an absolute path, whether or not its file exists.
    pub fn resolve(&self, path: &Path, follows_last: bool) -> PathBuf {
        let names = |path: &Path| -> Vec<OsString> {
            let parts = path.components().rev();
            let parts =
                parts.filter(|part| matches!(part, Component::Normal(_) | Component::ParentDir));
            parts.map(|part| part.as_os_str().to_owned()).collect()
        };
        let mut resolved = PathBuf::from("/");
        let mut pending = names(path);
        let mut links = 0;
        while let Some(name) = pending.pop() {
            if name == ".." {
                resolved.pop();
                continue;
            }
            resolved.push(name);
            // The links in `/proc/self` would be those of the harness.
            let follows = (follows_last || !pending.is_empty()) && !resolved.starts_with("/proc");
            if follows
                && links < MAX_LINKS
                && let Ok(target) = fs::read_link(self.locate(&resolved))
            {
                links += 1;
                resolved.pop();
                if target.is_absolute() {
                    resolved.push("/");
                }
                pending.extend(names(&target));
            }
        }
        resolved
    }

    /// Makes the path of `change` as it is in `source`. A directory must come before its entries.
    ///
    /// # Errors
    /// Fails if a file cannot be read or written.
    pub fn copy_from(&self, source: &Self, change: &Change) -> io::Result<()> {
        let from = source.locate(&change.path);
        mirror(&from, &self.locate(&change.path), change.is_whole)
    }
}

/// Makes `to` like `from`, which may be missing. A file is rewritten in place, so that a process can keep
/// it open. Sockets and FIFOs are left out.
pub(crate) fn mirror(from: &Path, to: &Path, with_entries: bool) -> io::Result<()> {
    let wanted = fs::symlink_metadata(from).ok();
    let kind = wanted.as_ref().map(Metadata::file_type);
    let mut present = fs::symlink_metadata(to).ok();
    let is_in_the_way = |old: &mut Metadata| {
        let is_read_only = old.is_file() && old.permissions().readonly();
        Some(old.file_type()) != kind || old.is_symlink() || is_read_only
    };
    if present.take_if(is_in_the_way).is_some() {
        remove_tree(to)?;
    }
    let Some(wanted) = wanted else {
        return Ok(());
    };
    if wanted.is_symlink() {
        return symlink(fs::read_link(from)?, to);
    } else if wanted.is_file() {
        let mut copy = File::create(to)?;
        io::copy(&mut File::open(from)?, &mut copy)?;
        copy.set_modified(wanted.modified()?)?;
    } else if wanted.is_dir() {
        if present.is_none() {
            fs::create_dir(to)?;
        }
        if with_entries {
            for name in names_in(from)?.union(&names_in(to)?) {
                mirror(&from.join(name), &to.join(name), true)?;
            }
        }
    } else {
        return Ok(());
    }
    copy_attributes(&wanted, to)
}

pub(super) fn copy_attributes(from: &Metadata, to: &Path) -> io::Result<()> {
    // Any other user has a user namespace, in which a file of a second group could not be changed.
    if Uid::effective().is_root() {
        let _ = lchown(to, Some(from.uid()), Some(from.gid()));
    }
    fs::set_permissions(to, from.permissions())
}

/// Lists a directory. A running process may have removed it.
pub(super) fn names_in(directory: &Path) -> io::Result<BTreeSet<OsString>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        entries => entries?.map(|entry| Ok(entry?.file_name())).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_stay_inside_the_tree() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("app")).unwrap();
        symlink("/srv/media", root.path().join("app/media")).unwrap();
        symlink("../../app/media", root.path().join("app/up")).unwrap();
        symlink("loop", root.path().join("loop")).unwrap();
        let tree = Tree::new(root.path());
        for (path, follows_last, expected) in [
            ("/app/media/a.jpg", false, "/srv/media/a.jpg"),
            ("/app/./up/../a", false, "/srv/a"),
            ("/app/media", false, "/app/media"),
            ("/app/media", true, "/srv/media"),
            ("/loop", true, "/loop"),
        ] {
            assert_eq!(
                tree.resolve(Path::new(path), follows_last),
                Path::new(expected)
            );
        }
    }

    #[test]
    fn a_mirror_replaces_a_link_and_leaves_its_target_alone() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        for directory in ["from", "to"] {
            fs::create_dir(path(directory)).unwrap();
        }
        for file in ["from/a", "to/extra", "real"] {
            fs::write(path(file), file).unwrap();
        }
        symlink(path("real"), path("to/a")).unwrap();
        mirror(&path("from"), &path("to"), true).unwrap();
        assert_eq!(fs::read_to_string(path("to/a")).unwrap(), "from/a");
        assert_eq!(fs::read_to_string(path("real")).unwrap(), "real");
        assert!(!path("to/extra").exists());
    }
}
