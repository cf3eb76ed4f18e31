//! Copy-on-write views of the places. The kernel's `overlayfs.rst` describes the layers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsString;
use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use nix::unistd::{Gid, Uid};
use rehearsal_core::private_dir::remove_tree;
use rustix::fs::XattrFlags;

use super::caches::{is_compiled, is_tool_cache};
use super::kernel::{self, Namespace};
use super::tree::{Change, Tree, copy_attributes, names_in};

pub(super) const SHARED_MEMORY: &str = "/dev/shm";
/// Marks a directory of a layer that hides the one below it.
const OPAQUE: &str = "user.overlay.opaque";
/// Bounds the search for directories of other users. Those nearest to the root come first.
const MAX_SEARCHED_DIRECTORIES: usize = 2000;
/// Large directories in which no application keeps its state.
const UNSEARCHED: [&str; 4] = [".git", "node_modules", "site-packages", "target"];
/// The directories that a tool creates on the way to its cache.
const CACHE_PARENTS: [&str; 3] = [".cache", "cache", "tmp"];

/// What a view has at a path.
#[derive(Debug)]
pub(super) enum Mount {
    Overlay {
        base: Option<PathBuf>,
        upper: PathBuf,
        work: PathBuf,
    },
    /// This real directory or file.
    Bind(PathBuf),
    /// The real mount at that path, which an overlay around it would hide.
    ReadOnly,
}

/// Creates the views of one run.
#[derive(Debug)]
pub struct Views {
    /// Holds the layers.
    directory: PathBuf,
    /// The user namespace, which all views share.
    user: Option<OwnedFd>,
    places: Vec<PathBuf>,
    /// The mounts below the places that are not places themselves.
    read_only: Vec<PathBuf>,
    count: AtomicU32,
    /// See [`Self::start`].
    start: OnceLock<Namespace>,
    /// Held while caches move into the base layer.
    sharing: Mutex<()>,
}

/// The files as the processes of one rehearsal see them.
#[derive(Debug)]
pub struct View {
    views: Arc<Views>,
    pub(super) namespace: Namespace,
    directory: PathBuf,
    /// Has one upper layer for each place.
    upper: PathBuf,
}

/// Which layers a view has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layers {
    /// It starts from what `prepare` has written.
    Prepared,
    /// It starts from the real files, and its changes become the start of later views.
    Preparing,
    /// It starts from the real files.
    Unprepared,
}

impl Views {
    /// Finds out which of `project` and the `other` directories can have an overlay. All paths must be
    /// canonical. `directory` must be empty and outside them, and its caller removes it after the run.
    ///
    /// # Errors
    /// Fails if this user cannot mount overlays with layers in `directory`.
    pub fn open(directory: &Path, project: Option<&Path>, other: &[PathBuf]) -> io::Result<Self> {
        // Without attributes, an overlay mounts but later fails to replace a directory.
        rustix::fs::setxattr(directory, "user.rehearsal", b"", XattrFlags::empty())?;
        let mounts = mount_points(&fs::read("/proc/self/mountinfo")?);
        // Uploads on another disk are still part of the project.
        let inside = mounts.iter().filter(|mount| {
            project.is_some_and(|project| mount.starts_with(project)) && mount.is_dir()
        });
        let wanted: BTreeSet<&Path> = (other.iter().chain(inside))
            .map(PathBuf::as_path)
            .chain(project)
            .collect();
        let mut views = Self {
            directory: directory.to_owned(),
            user: kernel::user_namespace()?,
            places: Vec::new(),
            read_only: Vec::new(),
            count: AtomicU32::new(0),
            start: OnceLock::new(),
            sharing: Mutex::default(),
        };
        let mut places = Vec::new();
        let mut failure = io::Error::other("there is no directory to protect");
        // In a user namespace, the kernel refuses an overlay that would uncover what a mount hides.
        for place in wanted {
            views.places = vec![place.to_owned()];
            let trial = views.new_directory();
            match views.mount(&trial, Layers::Unprepared, BTreeMap::new()) {
                Ok(_) => places.push(place.to_owned()),
                Err(error) => failure = error,
            }
        }
        if places.is_empty() {
            return Err(failure);
        }
        let is_hidden = |mount: &PathBuf| {
            !places.contains(mount) && places.iter().any(|place| mount.starts_with(place))
        };
        views.read_only = mounts.into_iter().filter(is_hidden).collect();
        views.places = places;
        for (index, place) in views.places.iter().enumerate() {
            let base = layer(&views.base(), index);
            create_layer(&base, place)?;
            if project.is_some_and(|project| place.starts_with(project)) {
                views.adopt_directories(place, &base);
            }
        }
        Ok(views)
    }

    /// Returns the directories that have an overlay, each before those inside it.
    pub fn places(&self) -> &[PathBuf] {
        &self.places
    }

    pub(super) fn read_only(&self) -> &[PathBuf] {
        &self.read_only
    }

    /// Returns the files with which each rehearsal starts. Call this only after `prepare`.
    ///
    /// # Errors
    /// Fails if the view cannot be mounted.
    pub fn start(&self) -> io::Result<Tree> {
        if self.start.get().is_none() {
            let mounted = self.mount(&self.new_directory(), Layers::Prepared, BTreeMap::new())?;
            self.start.get_or_init(|| mounted);
        }
        Ok(tree_of(self.start.wait()))
    }

    /// Creates a view in which the `real` paths are those of the machine.
    pub(super) fn create(self: &Arc<Self>, layers: Layers, real: &[PathBuf]) -> io::Result<View> {
        let directory = self.new_directory();
        let mut binds: BTreeMap<_, _> = (real.iter())
            .map(|path| (path.clone(), Mount::Bind(path.clone())))
            .collect();
        // Python's `multiprocessing` keeps its semaphores there, and a killed process leaves them behind.
        let mut needed = real.iter().chain(&self.places);
        if !needed.any(|path| path.starts_with(SHARED_MEMORY)) && is_plain_directory(SHARED_MEMORY)
        {
            let own = directory.join("shm");
            fs::create_dir_all(&own)?;
            fs::set_permissions(&own, Permissions::from_mode(0o1777))?;
            binds.insert(SHARED_MEMORY.into(), Mount::Bind(own));
        }
        Ok(View {
            namespace: self.mount(&directory, layers, binds)?,
            upper: self.upper(&directory, layers),
            views: Arc::clone(self),
            directory,
        })
    }

    fn mount(
        &self,
        directory: &Path,
        layers: Layers,
        mut mounts: BTreeMap<PathBuf, Mount>,
    ) -> io::Result<Namespace> {
        for (index, place) in self.places.iter().enumerate() {
            let upper = layer(&self.upper(directory, layers), index);
            let work = layer(&directory.join("work"), index);
            create_layer(&upper, place)?;
            fs::create_dir_all(&work)?;
            let base = (layers == Layers::Prepared).then(|| layer(&self.base(), index));
            // A build may really change a place of its own.
            let overlay = Mount::Overlay { base, upper, work };
            mounts.entry(place.clone()).or_insert(overlay);
        }
        for mount in &self.read_only {
            mounts.entry(mount.clone()).or_insert(Mount::ReadOnly);
        }
        kernel::mount_namespace(self.user.as_ref(), &Vec::from_iter(mounts))
    }

    fn new_directory(&self) -> PathBuf {
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        self.directory.join(number.to_string())
    }

    fn base(&self) -> PathBuf {
        self.directory.join("base")
    }

    fn upper(&self, directory: &Path, layers: Layers) -> PathBuf {
        match layers {
            Layers::Preparing => self.base(),
            Layers::Prepared | Layers::Unprepared => directory.join("upper"),
        }
    }

    /// Returns whether an overlay cannot copy this file to the upper layer. A user namespace has only one
    /// user and one group, so the copy could not keep any other.
    fn is_foreign(&self, file: &Metadata) -> bool {
        let is_own =
            file.uid() == Uid::effective().as_raw() && file.gid() == Gid::effective().as_raw();
        self.user.is_some() && !is_own
    }

    /// Gives `base` a directory of this user for each foreign one, so that files in it can be changed.
    /// A directory that this misses is named when a process writes to it.
    fn adopt_directories(&self, place: &Path, base: &Path) {
        let mut pending = VecDeque::from_iter(self.user.as_ref().map(|_| PathBuf::new()));
        for _ in 0..MAX_SEARCHED_DIRECTORIES {
            let Some(directory) = pending.pop_front() else {
                return;
            };
            for entry in fs::read_dir(place.join(&directory))
                .into_iter()
                .flatten()
                .flatten()
            {
                let is_searched = entry.file_type().is_ok_and(|kind| kind.is_dir())
                    && !UNSEARCHED.iter().any(|name| entry.file_name() == *name);
                if !is_searched {
                    continue;
                }
                let path = directory.join(entry.file_name());
                if entry.metadata().is_ok_and(|found| self.is_foreign(&found)) {
                    let _ = create_like(place, base, &path);
                }
                pending.push_back(path);
            }
        }
    }

    /// Moves the compiled code below `path` from one layer of `place` to another.
    fn move_caches(&self, place: &Path, layers: [&Path; 2], path: &Path) -> io::Result<()> {
        let [upper, base] = layers;
        let start = self.start()?;
        for name in names_in(&upper.join(path))? {
            let is_parent = CACHE_PARENTS.iter().any(|parent| name == *parent);
            let inner = path.join(name);
            let found = fs::symlink_metadata(upper.join(&inner))?;
            let whole = place.join(&inner);
            if found.is_file() && is_compiled(&whole) {
                create_like(upper, base, path)?;
                fs::rename(upper.join(&inner), base.join(&inner))?;
            // A directory that the test has created must not appear in the next one.
            } else if found.is_dir()
                && (is_parent || is_compiled(&whole) || start.locate(&whole).is_dir())
            {
                self.move_caches(place, layers, &inner)?;
            }
        }
        Ok(())
    }
}

impl View {
    pub fn tree(&self) -> Tree {
        tree_of(&self.namespace)
    }

    pub(super) fn user_namespace(&self) -> Option<&OwnedFd> {
        self.views.user.as_ref()
    }

    /// See [`Views::is_foreign`].
    pub(crate) fn is_foreign(&self, path: &Path) -> bool {
        let found = self.tree().metadata(path);
        found.is_some_and(|found| self.views.is_foreign(&found))
    }

    /// Returns the paths that the processes have written to, apart from the caches of tools. A directory
    /// comes before its entries.
    ///
    /// # Errors
    /// Fails if a layer cannot be read.
    pub fn changes(&self) -> io::Result<Vec<Change>> {
        let mut changes = Vec::new();
        for (index, place) in self.views.places.iter().enumerate() {
            list_changes(&layer(&self.upper, index), place, &mut changes)?;
        }
        Ok(changes)
    }

    /// Removes the changes after all processes have exited. Later views get the compiled code.
    pub(super) fn discard(&self) -> io::Result<()> {
        let views = &self.views;
        // While `prepare` runs, there is no start yet.
        if self.upper != views.base() {
            let _guard = views.sharing.lock().unwrap_or_else(PoisonError::into_inner);
            for (index, place) in views.places.iter().enumerate() {
                let layers = [&*layer(&self.upper, index), &layer(&views.base(), index)];
                // A failure only leaves the next start as slow as this one.
                let _ = views.move_caches(place, layers, Path::new(""));
            }
        }
        remove_tree(&self.directory)
    }
}

fn tree_of(namespace: &Namespace) -> Tree {
    Tree::new(format!("/proc/self/fd/{}", namespace.root.as_raw_fd()))
}

fn layer(layers: &Path, index: usize) -> PathBuf {
    layers.join(index.to_string())
}

fn is_plain_directory(path: &str) -> bool {
    fs::symlink_metadata(path).is_ok_and(|found| found.is_dir())
}

/// The root of an overlay has the owner and the mode of its top layer.
fn create_layer(layer: &Path, place: &Path) -> io::Result<()> {
    fs::create_dir_all(layer)?;
    copy_attributes(&fs::metadata(place)?, layer)
}

/// Creates the relative `path` in `to`, with the attributes that its directories have in `from`.
fn create_like(from: &Path, to: &Path, path: &Path) -> io::Result<()> {
    let mut directory = PathBuf::new();
    for name in path {
        directory.push(name);
        let copy = to.join(&directory);
        match fs::symlink_metadata(&copy) {
            Ok(found) if found.is_dir() => {}
            // This fails for a link, which could lead out of the layer.
            _ => {
                fs::create_dir(&copy)?;
                copy_attributes(&fs::metadata(from.join(&directory))?, &copy)?;
            }
        }
    }
    Ok(())
}

fn list_changes(upper: &Path, directory: &Path, changes: &mut Vec<Change>) -> io::Result<()> {
    for name in names_in(upper)? {
        let entry = upper.join(&name);
        let path = directory.join(name);
        if is_tool_cache(&path) {
            continue;
        }
        let mut value = [0];
        let is_opaque = rustix::fs::lgetxattr(&entry, OPAQUE, &mut value).is_ok() && value == *b"y";
        let is_merged =
            !is_opaque && fs::symlink_metadata(&entry).is_ok_and(|found| found.is_dir());
        changes.push(Change {
            path: path.clone(),
            is_whole: !is_merged,
        });
        if is_merged {
            list_changes(&entry, &path, changes)?;
        }
    }
    Ok(())
}

/// Reads the fifth field of `proc_pid_mountinfo(5)`, which has octal escapes.
fn mount_points(table: &[u8]) -> BTreeSet<PathBuf> {
    let unescape = |field: &[u8]| {
        let mut parts = field.split(|byte| *byte == b'\\');
        let mut path = parts.next()?.to_vec();
        for part in parts {
            let (code, rest) = part.split_at_checked(3)?;
            path.push(u8::from_str_radix(str::from_utf8(code).ok()?, 8).ok()?);
            path.extend(rest);
        }
        Some(OsString::from_vec(path).into())
    };
    let lines = table.split(|byte| *byte == b'\n');
    lines
        .filter_map(|line| unescape(line.split(|byte| *byte == b' ').nth(4)?))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_point_can_have_a_space() {
        let table = b"36 35 98:0 / /home/a/my\\040disk rw - ext4 /dev/sda rw\n";
        assert_eq!(mount_points(table), ["/home/a/my disk".into()].into());
    }
}
