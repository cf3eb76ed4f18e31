//! Chooses, once for a run, how the files of this machine are protected.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use rehearsal_containment::{
    Confinement, Layers, Refusal, RefusalCause, Sharing, Tree, Views, has_landlock,
};
use rehearsal_core::state::{HOME, PROJECT, TEMPORARY};
use rehearsal_manifest::{Backlog, Manifest, Version};
use rehearsal_process::Registry;

use super::{absolute_variable, sqlite};
use crate::rehearsal::network::role_of;
use rehearsal_core::evidence::{FileAccess, RefusedWrite};

/// Lists the paths to allow if the machine has no views, as `PATH` does. It is for a throwaway checkout.
const DISPOSABLE_VARIABLE: &str = "REHEARSE_DISPOSABLE";
const GUIDE: &str = "docs/concepts/files.md#without-views";

/// A failure to keep the system from changing real files.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    #[error(
        "cannot keep the system from changing your files, because this machine has no Landlock and \
         {0}; nothing was started; use Linux 5.13 or later, or run in a copy that you can lose and \
         add this line to the manifest:\n  files: {{ allow: [\"/\"] }}"
    )]
    Unprotected(String),
    #[error(
        "cannot give the rehearsal its own files: {0}; check the free space in /dev/shm and TMPDIR"
    )]
    Create(io::Error),
}

/// The directories from which addresses start, each with the name of its store.
#[derive(Clone, Debug, Default)]
pub(super) struct Roots(Vec<(&'static str, PathBuf)>);

impl Roots {
    /// A later root wins over an earlier one with the same path or store.
    pub(super) fn with(&self, others: Vec<(&'static str, PathBuf)>) -> Self {
        Self([self.0.clone(), others].concat())
    }

    /// Returns the store of `path`, and its path in that store.
    pub(super) fn find<'p>(&self, path: &'p Path) -> Option<(&'static str, &'p Path)> {
        let roots = self.0.iter().rev();
        let found = roots.filter_map(|(store, root)| Some((*store, path.strip_prefix(root).ok()?)));
        found.min_by_key(|(_, rest)| rest.as_os_str().len())
    }

    /// Returns the store and the path of the file at `address`.
    pub(super) fn path_of(&self, address: &Path) -> Option<(&'static str, PathBuf)> {
        let mut roots = self.0.iter().rev();
        roots.find_map(|(store, root)| Some((*store, root.join(address.strip_prefix(store).ok()?))))
    }

    /// Writes `path` as `files.allow` takes it.
    pub(super) fn describe(&self, path: &Path) -> String {
        match self.find(path).filter(|(store, _)| *store != TEMPORARY) {
            Some((store, rest)) if rest.as_os_str().is_empty() => store.to_owned(),
            Some((store, rest)) => format!("{store}/{}", rest.display()),
            None => path.display().to_string(),
        }
    }

    /// Returns the directory of the project's `version`. The old one comes first.
    pub(super) fn project_of(&self, version: Version) -> Option<&Path> {
        let mut projects = self.0.iter().filter(|(store, _)| *store == PROJECT);
        let root = match version {
            Version::Old => projects.next(),
            Version::New => projects.next_back(),
        };
        root.map(|(_, path)| path.as_path())
    }

    fn get(&self, store: &str) -> Option<&Path> {
        let root = self.0.iter().rfind(|(name, _)| *name == store);
        root.map(|(_, path)| path.as_path())
    }
}

/// How the rehearsals of one run are kept from the real files.
pub(in crate::rehearsal) struct Protection {
    roots: Roots,
    /// Whether any process is confined.
    is_needed: bool,
    /// Whether the processes run on the host, so that their files are in the views.
    has_host_processes: bool,
    uses_scratch: bool,
    /// The views, or the reason why there are none.
    views: Result<Arc<Views>, String>,
    /// A path may appear only during the build, so these are not canonical yet.
    allowed: Vec<PathBuf>,
    /// Those of them that the manifest lists.
    declared: Vec<PathBuf>,
    harmless: Vec<PathBuf>,
    /// Holds the temporary directories.
    directory: PathBuf,
    count: AtomicU32,
    /// The access of the rehearsals that have ended.
    access: Mutex<FileAccess>,
}

impl Protection {
    /// `library` is the directory of the files that the harness shares with the processes.
    pub(in crate::rehearsal) fn open(
        manifest: &Manifest,
        registry: &Registry,
        library: Option<&Path>,
        has_containers: bool,
    ) -> Result<Self, FilesError> {
        let roots = find_roots(manifest, registry);
        let project = roots.get(PROJECT).unwrap_or(Path::new("/"));
        let expand = |entry: &String| {
            let in_home = roots
                .path_of(entry.as_ref())
                .filter(|(store, _)| *store == HOME);
            in_home.map_or_else(|| project.join(entry), |(_, path)| path)
        };
        let mut allowed: Vec<PathBuf> = manifest.files.allow.iter().map(expand).collect();
        let declared = allowed.clone();
        let is_needed =
            !is_allowed(&allowed, Path::new("/")) && has_host_commands(manifest, has_containers);
        let views = if is_needed {
            open_views(&roots, &allowed, registry)
        } else {
            Err("none are needed".to_owned())
        };
        if let Err(reason) = &views
            && is_needed
            && !has_landlock()
        {
            return Err(FilesError::Unprotected(reason.clone()));
        }
        let places = views.as_ref().map_or(&[][..], |views| views.places());
        let disposable = registry.environment().get(OsStr::new(DISPOSABLE_VARIABLE));
        let disposable = disposable.into_iter().flat_map(std::env::split_paths);
        let disposable = disposable.filter(|path| !path.as_os_str().is_empty());
        allowed.extend(canonical(disposable).filter(|path| {
            !places
                .iter()
                .any(|place| place.starts_with(path) || path.starts_with(place))
        }));
        let sockets = manifest
            .network
            .allow
            .iter()
            .filter(|address| address.is_socket());
        let harmless = sockets.map(|socket| PathBuf::from(&socket.host));
        Ok(Self {
            is_needed,
            has_host_processes: !has_containers,
            uses_scratch: manifest.uses_scratch,
            views,
            allowed,
            declared,
            harmless: harmless.chain(library.map(Path::to_owned)).collect(),
            directory: registry
                .directory()
                .canonicalize()
                .map_err(FilesError::Create)?,
            count: AtomicU32::new(0),
            access: Mutex::default(),
            roots,
        })
    }

    pub(super) fn roots(&self) -> &Roots {
        &self.roots
    }

    /// Creates the confinement for the build of an old version, which may really change only its `checkout`.
    /// `root` is the directory of its manifest, which otherwise has a view.
    pub(in crate::rehearsal) fn confine_build(
        &self,
        checkout: &Path,
        root: &Path,
    ) -> Result<(Option<Confinement>, Option<PathBuf>), FilesError> {
        let temporary = self.create_temporary().map_err(FilesError::Create)?;
        let own = canonical([checkout, root])
            .chain(temporary.clone())
            .collect();
        let confinement = self.confine(Layers::Unprepared, own);
        Ok((confinement.map_err(FilesError::Create)?, temporary))
    }

    pub(super) fn uses_scratch(&self) -> bool {
        self.uses_scratch
    }

    pub(super) fn has_containers(&self) -> bool {
        !self.has_host_processes
    }

    /// Returns whether `files.allow` accepts that `path` is not compared.
    pub(super) fn is_declared(&self, path: &Path) -> bool {
        is_allowed(&self.declared, path)
    }

    fn has_view(&self, path: &Path) -> bool {
        let mut places = self.views.iter().flat_map(|views| views.places());
        places.any(|place| place == path)
    }

    /// Describes what decides where the writes of `prepare` go, for the name of its cache entry.
    pub(in crate::rehearsal) fn describe(&self) -> String {
        let places = self.views.as_ref().ok().map(|views| views.places());
        format!("{places:?} {:?}", self.allowed)
    }

    /// Returns the stores in which the changes of the processes can be read.
    pub(super) fn compared(&self) -> BTreeSet<&'static str> {
        let roots = self.roots.0.iter().filter(|_| self.has_host_processes);
        let visible = roots.filter(|(store, root)| {
            self.has_view(root) || *store == TEMPORARY && self.needs_temporary()
        });
        visible.map(|(store, _)| *store).collect()
    }

    /// See [`Views::start`].
    pub(super) fn start(&self) -> io::Result<Option<Tree>> {
        self.views
            .as_ref()
            .ok()
            .map(|views| views.start())
            .transpose()
    }

    fn needs_temporary(&self) -> bool {
        let usual = self.roots.get(TEMPORARY);
        self.is_needed
            && !usual.is_some_and(|usual| self.has_view(usual) || is_allowed(&self.allowed, usual))
    }

    /// Creates a directory for `TMPDIR`, if the usual one cannot be written.
    pub(super) fn create_temporary(&self) -> io::Result<Option<PathBuf>> {
        if !self.needs_temporary() {
            return Ok(None);
        }
        // The path of a Unix socket in it can have only 107 bytes.
        let path = self
            .directory
            .join(format!("t{}", self.count.fetch_add(1, Ordering::Relaxed)));
        fs::create_dir(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(0o1777))?;
        Ok(Some(path))
    }

    /// Creates the confinement of a rehearsal that has the `own` directories.
    pub(super) fn confine(
        &self,
        layers: Layers,
        own: Vec<PathBuf>,
    ) -> io::Result<Option<Confinement>> {
        let sharing = Sharing {
            own,
            allowed: canonical(&self.allowed).collect(),
            harmless: canonical(&self.harmless).collect(),
        };
        let confine = || Confinement::new(self.views.as_ref().ok(), layers, sharing);
        self.is_needed.then(confine).transpose()
    }

    pub(super) fn explain(&self, refusal: &Refusal, is_from_startup: bool) -> RefusedWrite {
        let store = self.roots.find(&refusal.path).map(|(store, _)| store);
        let elsewhere =
            format!("point the system to `${{scratch}}`, or make a copy possible ({GUIDE})");
        let (reason, remedy) = match (refusal.cause, &self.views) {
            (RefusalCause::Foreign, _) => (
                "a directory on the way to it belongs to another user or group",
                "change that with `chown`".to_owned(),
            ),
            (RefusalCause::Link, _) => (
                "a hard link cannot connect the copies of two directories",
                "keep both files in the project".to_owned(),
            ),
            _ if store.is_none() => (
                "it is outside the project, the home directory and /tmp",
                "point the system to one of those".to_owned(),
            ),
            (_, Err(reason)) => (reason.as_str(), elsewhere),
            _ => ("another file system is mounted there or nearby", elsewhere),
        };
        let entry = narrowest_entry(refusal);
        RefusedWrite {
            role: role_of(&refusal.process).to_owned(),
            path: self.roots.describe(&refusal.path),
            entry: self.roots.describe(entry),
            is_entry_missing: !entry.exists(),
            explanation: format!("{reason}; {remedy}"),
            is_from_startup,
        }
    }

    pub(super) fn record(&self, access: FileAccess) {
        self.access
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .extend(access);
    }

    /// Returns the access of all rehearsals that have ended.
    pub(in crate::rehearsal) fn access(&self) -> FileAccess {
        self.access
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

/// Returns the least that `files.allow` needs for the write.
fn narrowest_entry(refusal: &Refusal) -> &Path {
    // A database gets a journal beside it.
    let is_enough = refusal.is_self_contained && !sqlite::is_database(&refusal.path);
    let directory = refusal.path.parent().filter(|_| !is_enough);
    directory.unwrap_or(&refusal.path)
}

fn find_roots(manifest: &Manifest, registry: &Registry) -> Roots {
    let roots = [
        (TEMPORARY, Some(PathBuf::from(TEMPORARY))),
        (TEMPORARY, absolute_variable(registry, "TMPDIR")),
        (HOME, absolute_variable(registry, "HOME")),
        // Both versions name their files alike, so that their states can be compared.
        (
            PROJECT,
            manifest
                .old_checkout()
                .map(|_| Path::new(".").join(&manifest.of(Version::Old).root)),
        ),
        (PROJECT, Some(Path::new(".").join(&manifest.root))),
    ];
    let roots = roots
        .into_iter()
        .filter_map(|(store, path)| Some((store, path?.canonicalize().ok()?)));
    // A user without an account has `/` as home directory, which cannot have an overlay.
    Roots(
        roots
            .filter(|(_, path)| path.parent().is_some() && path.is_dir())
            .collect(),
    )
}

/// Leaves out the paths that do not exist.
fn canonical(paths: impl IntoIterator<Item: AsRef<Path>>) -> impl Iterator<Item = PathBuf> {
    paths
        .into_iter()
        .filter_map(|path| path.as_ref().canonicalize().ok())
}

fn is_allowed(allowed: &[PathBuf], path: &Path) -> bool {
    canonical(allowed).any(|entry| path.starts_with(entry))
}

fn has_host_commands(manifest: &Manifest, has_containers: bool) -> bool {
    let mut backlogs = manifest.background.iter().map(|task| &task.backlog);
    !has_containers
        || manifest
            .prepare
            .iter()
            .any(|command| command.image.is_none())
        || backlogs.any(|backlog| matches!(backlog, Some(Backlog::Command(_))))
}

/// Puts the layers in the first directory that can hold them.
fn open_views(
    roots: &Roots,
    allowed: &[PathBuf],
    registry: &Registry,
) -> Result<Arc<Views>, String> {
    let wanted = roots
        .0
        .iter()
        .filter(|(_, root)| !is_allowed(allowed, root));
    let is_project = |(_, root): &&(_, PathBuf)| Some(root.as_path()) == roots.get(PROJECT);
    let (project, other): (Vec<_>, Vec<_>) = wanted.partition(is_project);
    let project = project.first().map(|(_, path)| path.as_path());
    let other: Vec<PathBuf> = other.into_iter().map(|(_, path)| path.clone()).collect();
    let mut failure = "no directory can hold their layers".to_owned();
    for (number, base) in canonical(rehearsal_process::layer_bases()).enumerate() {
        // An overlay refuses a layer that is inside another.
        if roots.find(&base).is_some() {
            continue;
        }
        let Ok(directory) = registry.create_directory(&base, &format!("layers{number}")) else {
            continue;
        };
        match Views::open(&directory, project, &other) {
            Ok(views) => return Ok(Arc::new(views)),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return Err(
                    "this machine does not let `rehearse` mount a copy of the files".to_owned(),
                );
            }
            Err(error) => failure = error.to_string(),
        }
    }
    Err(format!(
        "`rehearse` cannot mount a copy of the files: {failure}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roots() -> Roots {
        let roots = [
            (TEMPORARY, "/tmp"),
            (HOME, "/home/a"),
            (PROJECT, "/home/a/shop"),
        ];
        Roots(roots.map(|(store, path)| (store, path.into())).into())
    }

    #[test]
    fn a_path_is_written_from_its_nearest_root() {
        for (path, expected) in [
            ("/home/a/shop/media/a.jpg", "./media/a.jpg"),
            ("/home/a/shop", "."),
            ("/home/a/shopping", "~/shopping"),
            ("/tmp/a", "/tmp/a"),
            ("/var/log", "/var/log"),
        ] {
            assert_eq!(roots().describe(Path::new(path)), expected);
        }
    }

    #[test]
    fn an_address_leads_to_the_latest_root_of_its_store() {
        let roots = roots().with(vec![(TEMPORARY, "/run/t1".into())]);
        let path = |address: &str| roots.path_of(Path::new(address)).map(|(_, path)| path);
        assert_eq!(path("./media/a"), Some("/home/a/shop/media/a".into()));
        assert_eq!(path("/tmp/a"), Some("/run/t1/a".into()));
        assert_eq!(path("scratch/a"), None);
    }
}
