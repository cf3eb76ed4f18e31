//! The files of a rehearsal: which ones its processes may change, and what they have changed.
//!
//! The `containment` crate enforces the limits. This module chooses them from the manifest and the
//! machine, and turns the changes into records.
//!
//! An *address* names a file the same way on every machine, such as `./media/a.jpg` or `~/ledger.txt`.

mod protection;
mod records;
mod saved;
mod scratch;
mod sqlite;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::{fs, io};

use rehearsal_containment::{Change, Confinement, Layers, Tree, View};
use rehearsal_core::private_dir::remove_tree;
use rehearsal_core::state::{PROJECT, SCRATCH, Store, StoreKind, TEMPORARY};
use rehearsal_manifest::Version;
use rehearsal_manifest::sample::{Content, Sample};
use rehearsal_process::{JAVA_OPTIONS, ProcessSpec, Registry};

pub use self::protection::FilesError;
pub(super) use self::protection::Protection;
use self::protection::Roots;
use self::records::Difference;
use self::saved::{SavedFiles, whole};
use self::scratch::Scratch;
use rehearsal_core::evidence::FileAccess;

/// A larger file would be copied into every rehearsal of its sample.
const MAX_SAMPLE_FILE_LEN: u64 = 16 << 20;

/// The files of one rehearsal, or of the `prepare` commands.
pub(super) struct Files {
    protection: Arc<Protection>,
    roots: Roots,
    /// `None` if the manifest allows all files, or all commands run in containers.
    confinement: Option<Arc<Confinement>>,
    /// `None` if the manifest does not use `${scratch}`.
    scratch: Option<Scratch>,
    /// The value of `TMPDIR`, if the usual directory has no view.
    temporary: Option<PathBuf>,
    /// What a sample has brought.
    loaded: Mutex<Option<Difference>>,
    /// See [`FileAccess::unloaded`].
    unloaded: OnceLock<BTreeSet<String>>,
    /// The files that had been written or refused when the processes became ready.
    at_startup: OnceLock<BTreeSet<PathBuf>>,
    saved: OnceLock<Saved>,
}

/// What [`Files::reset`] returns to.
struct Saved {
    own: SavedFiles,
    view: SavedFiles,
    written: BTreeSet<PathBuf>,
}

impl Files {
    pub(super) fn for_rehearsal(
        protection: &Arc<Protection>,
        registry: &Registry,
    ) -> Result<Self, FilesError> {
        let scratch = (protection.uses_scratch()).then(|| Scratch::create(registry));
        let scratch = scratch.transpose().map_err(FilesError::Create)?;
        Self::create(protection, Layers::Prepared, scratch)
    }

    pub(super) fn for_prepare(
        protection: &Arc<Protection>,
        layers: Layers,
    ) -> Result<Self, FilesError> {
        Self::create(protection, layers, None)
    }

    fn create(
        protection: &Arc<Protection>,
        layers: Layers,
        scratch: Option<Scratch>,
    ) -> Result<Self, FilesError> {
        let temporary = protection.create_temporary().map_err(FilesError::Create)?;
        let own = [
            (
                SCRATCH,
                scratch.as_ref().map(|scratch| scratch.path().to_owned()),
            ),
            (TEMPORARY, temporary.clone()),
        ];
        let own: Vec<_> = own
            .into_iter()
            .filter_map(|(store, path)| Some((store, path?)))
            .collect();
        let directories = own.iter().map(|(_, path)| path.clone()).collect();
        let confinement = protection
            .confine(layers, directories)
            .map_err(FilesError::Create)?;
        Ok(Self {
            protection: Arc::clone(protection),
            roots: protection.roots().with(own),
            confinement: confinement.map(Arc::new),
            scratch,
            temporary,
            loaded: Mutex::default(),
            unloaded: OnceLock::new(),
            at_startup: OnceLock::new(),
            saved: OnceLock::new(),
        })
    }

    pub(super) fn scratch(&self) -> Option<&Path> {
        self.scratch.as_ref().map(Scratch::path)
    }

    pub(super) fn view(&self) -> Option<&View> {
        self.confinement.as_ref()?.view()
    }

    /// Confines a host process.
    pub(super) fn attach(&self, spec: &mut ProcessSpec) {
        spec.files.clone_from(&self.confinement);
        let Some(temporary) = &self.temporary else {
            return;
        };
        spec.environment
            .entry("TMPDIR".into())
            .or_insert_with(|| temporary.into());
        // The JVM ignores `TMPDIR`.
        if spec.program.ends_with("java") {
            let options = spec.environment.entry(JAVA_OPTIONS.into()).or_default();
            *options = format!(
                "-Djava.io.tmpdir={} {}",
                temporary.display(),
                options.display()
            )
            .into();
        }
    }

    /// Returns whether a process can create files in `/tmp`, whatever `TMPDIR` says.
    pub(super) fn has_usual_temporary(&self) -> bool {
        self.temporary.is_none()
    }

    /// Notes that the processes are ready.
    pub(super) fn end_startup(&self) {
        let Some(files) = &self.confinement else {
            return;
        };
        let refused = files.refusals().into_iter().map(|refusal| refusal.path);
        self.at_startup.get_or_init(|| {
            refused
                .chain(files.written())
                .chain(files.written_for_real())
                .collect()
        });
    }

    fn is_from_startup(&self, path: &Path) -> bool {
        self.at_startup
            .get()
            .is_some_and(|paths| paths.contains(path))
    }

    /// Moves the files that were created in the other version's directory to that of `version`, as if the two
    /// shared a volume. Returns the addresses of the changed files that cannot move, because they are part of
    /// the other version.
    pub(super) fn hand_over(&self, version: Version) -> io::Result<BTreeSet<String>> {
        let mut unshared = BTreeSet::new();
        let Some((target, start)) = self.roots.project_of(version).zip(self.protection.start()?)
        else {
            return Ok(unshared);
        };
        for (tree, change) in self.changes()? {
            for path in records::files_at(&tree, &change) {
                let Some((PROJECT, name)) = self.roots.find(&path) else {
                    continue;
                };
                let moved = target.join(name);
                if leads_to(&tree, &moved, &path)
                    || self.is_from_startup(&path)
                    || rehearsal_inputs::is_ignored(&path)
                {
                    continue;
                }
                let place = self
                    .confinement
                    .as_ref()
                    .and_then(|files| files.locate_private(&moved));
                let Some(place) = place.filter(|_| !start.locate(&path).exists()) else {
                    unshared.insert(self.roots.describe(&path));
                    continue;
                };
                fs::create_dir_all(place.parent().unwrap_or(&place))?;
                fs::copy(tree.locate(&path), place)?;
                fs::remove_file(tree.locate(&path))?;
            }
        }
        Ok(unshared)
    }

    /// Returns the writes that have not gone to this rehearsal's own files.
    pub(super) fn access(&self) -> FileAccess {
        let has_containers = self.protection.has_containers();
        let Some(files) = &self.confinement else {
            return FileAccess {
                has_containers,
                ..FileAccess::default()
            };
        };
        // These are the files that a view would compare. The others are logs, PID files and caches.
        let is_state = |path: &PathBuf| {
            (!self.is_from_startup(path) || sqlite::is_database(path))
                && !sqlite::is_companion(path)
                && !path.is_dir()
                && !rehearsal_inputs::is_ignored(path)
        };
        let uncompared = files.written_for_real().into_iter().filter(is_state);
        let uncompared = uncompared.filter(|path| !self.protection.is_declared(path));
        let refused = files.refusals().into_iter().map(|refusal| {
            let is_from_startup = self.is_from_startup(&refusal.path);
            self.protection.explain(&refusal, is_from_startup)
        });
        let shared = files.shared().into_iter();
        FileAccess {
            refused: refused.collect(),
            uncompared: uncompared
                .map(|path| self.protection.roots().describe(&path))
                .collect(),
            has_containers,
            unloaded: self.unloaded.get().cloned().unwrap_or_default(),
            shared: shared
                .map(|path| self.protection.roots().describe(&path))
                .collect(),
        }
    }

    /// Writes the files of a sample. [`Self::read`] then reports only the changes to them.
    pub(super) async fn load(&self, sample: &Sample) -> io::Result<()> {
        let addresses = sample.directories.iter();
        for directory in addresses.filter_map(|address| self.locate(address)) {
            fs::create_dir_all(directory)?;
        }
        let mut unloaded = BTreeSet::new();
        for (address, content) in &sample.files {
            let Some(file) = self.locate(address) else {
                unloaded.extend(address.parent().map(|parent| parent.display().to_string()));
                continue;
            };
            fs::create_dir_all(file.parent().unwrap_or(&file))?;
            fs::write(file, &content.0)?;
        }
        // With a scratch directory, `harvest` saves each upload for both places.
        unloaded.retain(|directory| self.scratch.is_none() && !directory.starts_with(SCRATCH));
        self.unloaded.get_or_init(|| unloaded);
        let loaded = self.difference().await?;
        *self.loaded() = Some(loaded);
        Ok(())
    }

    /// Makes [`Self::read`] report the files of a sample as changes again.
    pub(super) fn forget_load(&self) {
        *self.loaded() = None;
    }

    fn loaded(&self) -> MutexGuard<'_, Option<Difference>> {
        self.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns where to write the file at `address`, or `None` if this rehearsal has no such place.
    fn locate(&self, address: &Path) -> Option<PathBuf> {
        let (store, path) = self.roots.path_of(address)?;
        if store == SCRATCH {
            return Some(path);
        }
        self.confinement.as_ref()?.locate_private(&path)
    }

    /// Returns the address of `path` and whether a file is there, if a sample could put one there.
    pub(super) fn probe(&self, path: &Path) -> Option<(PathBuf, bool)> {
        let (store, name) = self.roots.find(path)?;
        let address = Path::new(store).join(name);
        let exists = self.locate(&address)?.exists();
        Some((address, exists))
    }

    /// Returns the content of each file that the system has written, by its address.
    pub(super) fn dump(&self) -> io::Result<BTreeMap<PathBuf, Content>> {
        let mut files = BTreeMap::new();
        for (tree, change) in self.changes()? {
            for path in records::files_at(&tree, &change) {
                let Some((store, name)) = self.roots.find(&path) else {
                    continue;
                };
                let file = tree.locate(&path);
                // An old PID file could keep a server from starting.
                let is_database = sqlite::is_database(&file) || sqlite::is_companion(&file);
                let is_bookkeeping = self.is_from_startup(&path) && !is_database;
                if store != TEMPORARY
                    && !is_bookkeeping
                    && file.metadata()?.len() <= MAX_SAMPLE_FILE_LEN
                {
                    files.insert(Path::new(store).join(name), Content(fs::read(file)?));
                }
            }
        }
        Ok(files)
    }

    /// Returns the changes since the start, or since `load`.
    pub(super) async fn read(&self) -> io::Result<Vec<Store>> {
        let mut difference = self.difference().await?;
        if let Some(loaded) = &*self.loaded() {
            difference.subtract(loaded);
        }
        for path in self.confinement.iter().flat_map(|files| files.written()) {
            if let Some((store, name)) = self.roots.find(&path) {
                difference.add_written(store, name);
            }
        }
        let mut stores = difference.into_stores();
        // A store without changes still shows that it is compared.
        for name in self.compared() {
            if !stores.iter().any(|store| store.name == name) {
                stores.push(Store::new(StoreKind::Files, name.to_owned(), Vec::new()));
            }
        }
        stores.sort_by_key(|store| (store.name != PROJECT, store.name.clone()));
        Ok(stores)
    }

    fn compared(&self) -> BTreeSet<&'static str> {
        let mut stores = self.protection.compared();
        stores.extend(self.scratch.as_ref().map(|_| SCRATCH));
        stores
    }

    async fn difference(&self) -> io::Result<Difference> {
        let start = self.protection.start()?;
        let mut difference = Difference::default();
        for (tree, change) in self.changes()? {
            let Some((store, name)) = self.roots.find(&change.path) else {
                continue;
            };
            let is_own = self.own_directories().any(|own| own == change.path);
            let before = start
                .as_ref()
                .filter(|_| !is_own)
                .map(|start| start.locate(&change.path));
            let paths = [before, Some(tree.locate(&change.path))];
            difference.add(store, name, paths, change.is_whole).await?;
        }
        Ok(difference)
    }

    fn own_directories(&self) -> impl Iterator<Item = &Path> {
        self.scratch().into_iter().chain(self.temporary.as_deref())
    }

    fn own_changes(&self) -> Vec<Change> {
        let directories = self.own_directories();
        directories.map(|path| whole(path.to_owned())).collect()
    }

    /// Remembers the current files for [`Self::reset`].
    pub(super) fn save_state(&self) -> io::Result<()> {
        let view = self.view();
        let view = view.map(|view| SavedFiles::read(&view.tree(), view.changes()?));
        let written = self.confinement.iter().flat_map(|files| files.written());
        let saved = Saved {
            own: SavedFiles::read(&Tree::new("/"), self.own_changes())?,
            view: view.transpose()?.unwrap_or_default(),
            written: written.collect(),
        };
        self.saved.get_or_init(|| saved);
        Ok(())
    }

    /// Returns to the saved files, if there are any. The processes must not write meanwhile.
    pub(super) fn reset(&self) -> io::Result<()> {
        let Some(saved) = self.saved.get() else {
            return Ok(());
        };
        saved
            .own
            .restore(&Tree::new("/"), None, self.own_changes())?;
        if let Some((view, start)) = self.view().zip(self.protection.start()?) {
            saved
                .view
                .restore(&view.tree(), Some(&start), view.changes()?)?;
        }
        if let Some(files) = &self.confinement {
            files.reset_written(saved.written.clone());
        }
        Ok(())
    }

    /// Returns the paths that may have changed, each with the tree in which to read it.
    fn changes(&self) -> io::Result<Vec<(Tree, Change)>> {
        let own = self.own_changes().into_iter();
        let mut changes: Vec<_> = own.map(|change| (Tree::new("/"), change)).collect();
        if let Some(view) = self.view() {
            changes.extend(
                view.changes()?
                    .into_iter()
                    .map(|change| (view.tree(), change)),
            );
        }
        Ok(changes)
    }

    /// Removes all that the processes have written. Call this after they have exited.
    pub(super) fn discard(&self) -> io::Result<()> {
        self.protection.record(self.access());
        self.confinement
            .iter()
            .try_for_each(|files| files.discard())?;
        self.temporary
            .iter()
            .try_for_each(|path| remove_tree(path))?;
        self.scratch.iter().try_for_each(Scratch::remove)
    }
}

/// Returns whether `path` is `file` or a link to it. The checkout of an old version has links to what Git
/// ignores, so both versions may already share an upload.
fn leads_to(tree: &Tree, path: &Path, file: &Path) -> bool {
    path == file || tree.resolve(path, true) == file
}

/// Returns the path in a variable of the harness, if it is absolute.
fn absolute_variable(registry: &Registry, name: &str) -> Option<PathBuf> {
    let path = PathBuf::from(registry.environment().get(OsStr::new(name))?);
    path.is_absolute().then_some(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_linked_directory_shares_its_files() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("new/media")).unwrap();
        fs::create_dir_all(root.path().join("old/uploads")).unwrap();
        std::os::unix::fs::symlink("/new/media", root.path().join("old/media")).unwrap();
        let tree = Tree::new(root.path());
        let leads = |path, file| leads_to(&tree, Path::new(path), Path::new(file));
        assert!(leads("/old/media/a.png", "/new/media/a.png"));
        assert!(leads("/new/media/a.png", "/new/media/a.png"));
        assert!(!leads("/old/uploads/a.png", "/new/uploads/a.png"));
    }
}
