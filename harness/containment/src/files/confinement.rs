//! Where the processes of one rehearsal may write, and what they have written.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::kernel;
use super::tree::Tree;
use super::view::{Layers, SHARED_MEMORY, View, Views};
use super::zones::{Zone, Zones};

/// Bounds the memory for a process that writes a new file again and again.
const MAX_PATHS: usize = 10_000;
const MAX_REFUSALS: usize = 100;

/// The real files and directories that processes may use. All paths must be canonical.
#[derive(Clone, Debug, Default)]
pub struct Sharing {
    /// The directories that belong to this rehearsal.
    pub own: Vec<PathBuf>,
    /// The paths that the manifest allows.
    pub allowed: Vec<PathBuf>,
    /// The harness's files, and the Unix sockets of real servers. An overlay would show a copy of the
    /// former, and refuse connections to the latter.
    pub harmless: Vec<PathBuf>,
}

/// A write that has failed only because of the confinement.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refusal {
    /// The name in [`crate::Table::process`].
    pub process: String,
    pub path: PathBuf,
    /// Whether the write needs only `path`. A new file or a deletion needs the directory around it.
    pub is_self_contained: bool,
    pub cause: RefusalCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusalCause {
    /// The path has no overlay, and is not allowed.
    Outside,
    /// A directory on the way to it belongs to another user or group.
    Foreign,
    /// A hard link would connect two overlays.
    Link,
}

/// The limits on the writes of one rehearsal, or of the `prepare` commands.
#[derive(Debug)]
pub struct Confinement {
    view: Option<View>,
    zones: Zones,
    ruleset: Option<OwnedFd>,
    log: Mutex<Log>,
}

#[derive(Debug, Default)]
struct Log {
    written: BTreeSet<PathBuf>,
    shared: BTreeSet<PathBuf>,
    real: BTreeSet<PathBuf>,
    refusals: Vec<Refusal>,
}

impl Confinement {
    /// Mounts a view if there are `views`, and lets Landlock refuse all other writes if the kernel has it.
    ///
    /// # Errors
    /// Fails if the view cannot be mounted, or if neither mechanism is available.
    pub fn new(views: Option<&Arc<Views>>, layers: Layers, sharing: Sharing) -> io::Result<Self> {
        let Sharing {
            own,
            allowed,
            harmless,
        } = sharing;
        let real = [&own[..], &allowed, &harmless].concat();
        let view = views.map(|views| views.create(layers, &real)).transpose()?;
        let places = views.map_or(&[][..], |views| views.places());
        let read_only = views.map_or(&[][..], |views| views.read_only());
        let zones = [
            (vec![SHARED_MEMORY.into()], Zone::Harmless),
            (read_only.to_vec(), Zone::Refused),
            (places.to_vec(), Zone::Viewed),
            (harmless, Zone::Harmless),
            (allowed, Zone::Allowed),
            (own, Zone::Own),
        ];
        let zones = zones
            .into_iter()
            .flat_map(|(paths, zone)| paths.into_iter().map(move |path| (path, zone)));
        let mut confinement = Self {
            view,
            zones: Zones::new(zones),
            ruleset: None,
            log: Mutex::default(),
        };
        // The read-only mounts of a view protect every file, and Landlock adds only the devices.
        if views.is_none() || kernel::landlock_allows_moves() {
            let tree = confinement.tree();
            let paths = confinement.zones.writable().map(|path| tree.locate(path));
            let ruleset = kernel::ruleset(paths)?;
            confinement.ruleset = Some(ruleset.ok_or(io::ErrorKind::Unsupported)?);
        }
        Ok(confinement)
    }

    pub fn view(&self) -> Option<&View> {
        self.view.as_ref()
    }

    /// Returns the files as the processes see them.
    pub fn tree(&self) -> Tree {
        self.view
            .as_ref()
            .map_or_else(|| Tree::new("/"), View::tree)
    }

    /// Confines the calling process, which must have one thread. Its working directory may change. This
    /// does not allocate, so a child can call it before `exec`.
    ///
    /// # Errors
    /// Returns the kernel's error. The process must then not run its program.
    pub fn enter(&self) -> nix::Result<()> {
        if let Some(view) = &self.view {
            kernel::enter(view.user_namespace(), &view.namespace)?;
        }
        self.ruleset.as_ref().map_or(Ok(()), kernel::restrict)
    }

    /// Returns the path by which the harness can create a file that only this rehearsal sees.
    pub fn locate_private(&self, path: &Path) -> Option<PathBuf> {
        let tree = self.tree();
        let path = tree.resolve(path, true);
        matches!(self.zone(&path).0, Zone::Viewed | Zone::Own).then(|| tree.locate(&path))
    }

    /// Returns the files in the view or the rehearsal's directories that a process has opened for writing,
    /// even if they are unchanged or gone by now.
    pub fn written(&self) -> BTreeSet<PathBuf> {
        self.log().written.clone()
    }

    /// Takes back the writes since [`Self::written`] returned `earlier`.
    pub fn reset_written(&self, earlier: BTreeSet<PathBuf>) {
        self.log().written = earlier;
    }

    /// Returns the entries of [`Sharing::allowed`] that a process has written to.
    pub fn shared(&self) -> BTreeSet<PathBuf> {
        self.log().shared.clone()
    }

    /// Returns the paths in those entries that a process has written to.
    pub fn written_for_real(&self) -> BTreeSet<PathBuf> {
        self.log().real.clone()
    }

    /// Returns the first refusal of each path, in their order.
    pub fn refusals(&self) -> Vec<Refusal> {
        self.log().refusals.clone()
    }

    /// Removes the view's changes. Call this after all processes have exited.
    ///
    /// # Errors
    /// Fails if a file cannot be removed.
    pub fn discard(&self) -> io::Result<()> {
        self.view.as_ref().map_or(Ok(()), View::discard)
    }

    /// See [`Zones::find`].
    pub(crate) fn zone<'p>(&self, path: &'p Path) -> (Zone, &'p Path) {
        self.zones.find(path)
    }

    pub(crate) fn record_write(&self, path: &Path) {
        let mut log = self.log();
        match self.zone(path) {
            (Zone::Allowed, entry) => {
                log.shared.insert(entry.to_owned());
                if log.real.len() < MAX_PATHS {
                    log.real.insert(path.to_owned());
                }
            }
            _ if log.written.len() < MAX_PATHS => drop(log.written.insert(path.to_owned())),
            _ => {}
        }
    }

    pub(crate) fn record_refusal(&self, refusal: Refusal) {
        let mut log = self.log();
        let is_known = |known: &Refusal| known.path == refusal.path;
        if log.refusals.len() < MAX_REFUSALS && !log.refusals.iter().any(is_known) {
            log.refusals.push(refusal);
        }
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
