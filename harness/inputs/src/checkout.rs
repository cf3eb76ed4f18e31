//! The files as they are now.

use std::collections::{BTreeSet, HashMap};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use rehearsal_containment::is_tool_cache;
use rehearsal_core::run_directory::RunDirectory;

use crate::outline::Outline;
use crate::short_digest;

/// These show the kernel's state, or differ between equal machines. The harness looks up names itself.
const MACHINE: [&str; 8] = [
    "/dev",
    "/proc",
    "/sys",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/ld.so.cache",
    "/etc/machine-id",
    "/etc/resolv.conf",
];
/// The one place in [`MACHINE`] that has ordinary files.
const SHARED_MEMORY: &str = "/dev/shm";
/// Linux follows no more links in one path.
const MAX_LINKS: usize = 40;
/// Each sample is an input of its own tests only, even if the application searches all directories for its modules.
pub(crate) const SAMPLES: &str = "rehearsal-samples";

/// Directories that change although no input has changed.
const IGNORED: [&str; 2] = [".git", SAMPLES];
/// Installers write the checkout's path into scripts and settings, which are smaller than this.
const MAX_RELOCATED_LEN: u64 = 64 * 1024;
/// A larger file is data whose time of change is evidence enough.
const MAX_READ_LEN: u64 = 512 * 1024 * 1024;
/// The extensions of the entries that Python's imports and its search for packages can find.
const MODULES: [&str; 8] = [
    "py",
    "pyc",
    "so",
    "pth",
    "egg",
    "egg-link",
    "egg-info",
    "dist-info",
];

/// Returns whether `path` is in a directory that is not part of the application, such as the cache of a tool.
pub fn is_ignored(path: impl AsRef<Path>) -> bool {
    let path = path.as_ref();
    is_tool_cache(path)
        || path
            .iter()
            .any(|name| IGNORED.iter().any(|ignored| name == *ignored))
}

/// The way from a path to its file.
pub(crate) struct Route {
    /// The links on the way, and the directories that it leaves through `..`.
    pub(crate) stops: Vec<PathBuf>,
    pub(crate) end: End,
}

pub(crate) enum End {
    /// An absolute path without links. The file need not exist.
    File(PathBuf),
    /// A part of the machine, or a report of the harness.
    Ignored,
    /// Only the process knows, as with `/proc/self/cwd/settings.toml`.
    Unknown,
}

/// The project and the machine around it. It reads each file at most once, so use a new value after a run.
pub struct Checkout {
    root: PathBuf,
    repository: PathBuf,
    links: HashMap<PathBuf, Option<PathBuf>>,
    digests: HashMap<PathBuf, Option<String>>,
    outlines: HashMap<PathBuf, Option<Arc<Outline>>>,
}

impl Checkout {
    /// `root` is the directory of the manifest.
    ///
    /// # Errors
    /// If it does not exist.
    pub fn new(root: &Path) -> io::Result<Self> {
        let root = Path::new(".").join(root).canonicalize()?;
        let repository = root.ancestors().find(|top| top.join(".git").exists());
        Ok(Self {
            repository: repository.unwrap_or(&root).to_owned(),
            root,
            links: HashMap::new(),
            digests: HashMap::new(),
            outlines: HashMap::new(),
        })
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the top of the Git checkout around the root, or else the root.
    pub(crate) fn repository(&self) -> &Path {
        &self.repository
    }

    /// Returns the name that the absolute `path` has in every checkout. In the repository, it starts at the root.
    pub(crate) fn name_of(&self, path: &Path) -> PathBuf {
        if path.starts_with(&self.repository) {
            relative(path, &self.root)
        } else {
            path.to_owned()
        }
    }

    /// Follows `path` as the kernel does. It starts at the root unless it is absolute.
    pub(crate) fn follow(&mut self, path: &Path) -> Route {
        let mut stops = Vec::new();
        let mut links = 0;
        let mut file = PathBuf::new();
        let mut rest = reversed(&self.root.join(path));
        let end = loop {
            let Some(name) = rest.pop() else {
                break End::File(file);
            };
            if name == ".." {
                stops.push(file.clone());
                file.pop();
                continue;
            }
            file.push(name);
            if is_machine(&file, rest.last()) {
                let names: Vec<_> = rest.iter().map(Path::new).rev().collect();
                break end_in_machine(&names);
            }
            if RunDirectory::is_at(&file) && !self.root.starts_with(&file) {
                break End::Ignored;
            }
            if let Some(target) = self.link(&file).filter(|_| links < MAX_LINKS) {
                links += 1;
                stops.push(file.clone());
                file.pop();
                rest.extend(reversed(&target));
            }
        };
        Route { stops, end }
    }

    /// Returns the target of the link at `path`, which starts at the root unless it is absolute.
    pub(crate) fn link(&mut self, path: &Path) -> Option<PathBuf> {
        let known = self.links.entry(self.root.join(path));
        let target = known.or_insert_with_key(|path| fs::read_link(path).ok());
        target.clone()
    }

    /// Returns a digest of `text` that is the same in a checkout at another path.
    pub fn digest_text(&self, text: &str) -> String {
        short_digest(text.replace(&*self.repository.to_string_lossy(), "${root}"))
    }

    /// Returns a digest of the file at `path`, which starts at the root unless it is absolute. Returns
    /// `None` if there is no regular file that can be read.
    pub fn digest(&mut self, path: &Path) -> Option<String> {
        if !self.digests.contains_key(path) {
            self.digests.insert(path.to_owned(), self.read_digest(path));
        }
        self.digests[path].clone()
    }

    /// Returns a digest of the names and contents of all files under `path`. It follows no link to a directory.
    pub fn digest_tree(&mut self, path: &Path) -> String {
        let mut listing = Vec::new();
        for name in self.entries(path) {
            let entry = path.join(&name);
            let below = self
                .link(&entry)
                .is_none()
                .then(|| self.digest_tree(&entry));
            listing.push((name, self.digest(&entry), below));
        }
        short_digest(format!("{listing:?}"))
    }

    fn read_digest(&self, path: &Path) -> Option<String> {
        let path = self.root.join(path);
        let file = fs::metadata(&path).ok().filter(fs::Metadata::is_file)?;
        Some(match file.len() {
            ..MAX_RELOCATED_LEN => match String::from_utf8(fs::read(path).ok()?) {
                Ok(text) => self.digest_text(&text),
                Err(error) => short_digest(error.as_bytes()),
            },
            MAX_RELOCATED_LEN..MAX_READ_LEN => {
                rehearsal_core::state::digest(File::open(path).ok()?).ok()?
            }
            length => format!("{length} {:?}", file.modified().ok()),
        })
    }

    /// Returns `None` if the file is not valid source code in a language that has a hook.
    pub(crate) fn outline(&mut self, path: &Path) -> Option<Arc<Outline>> {
        let outline = self.outlines.entry(path.to_owned()).or_insert_with(|| {
            let text = fs::read(self.root.join(path)).ok()?;
            Outline::parse(path.extension()?.to_str()?, &text).map(Arc::new)
        });
        outline.clone()
    }

    pub(crate) fn metadata(&self, path: &Path) -> Option<fs::Metadata> {
        fs::metadata(self.root.join(path)).ok()
    }

    pub(crate) fn entries(&self, directory: &Path) -> BTreeSet<String> {
        let entries = fs::read_dir(self.root.join(directory));
        let entries = entries.into_iter().flatten().flatten();
        let entries = entries.filter(|entry| !RunDirectory::is_at(&entry.path()));
        let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.filter(|name| !is_ignored(name)).collect()
    }

    /// Returns the entries that a search for Python modules can find.
    pub(crate) fn modules(&self, directory: &Path) -> BTreeSet<String> {
        let is_module = |name: &String| {
            let extension = Path::new(name).extension().and_then(OsStr::to_str);
            extension.is_some_and(|extension| MODULES.contains(&extension))
        };
        let mut names = self.entries(directory);
        // Any directory can be imported as a namespace.
        let is_package =
            |name: &String| !name.contains('.') && self.root.join(directory).join(name).is_dir();
        names.retain(|name| is_module(name) || is_package(name));
        names
    }
}

/// Returns the path that leads from the directory `start` to `path`. Both are absolute.
pub(crate) fn relative(path: &Path, start: &Path) -> PathBuf {
    let mut up = PathBuf::new();
    for top in start.ancestors() {
        if let Ok(down) = path.strip_prefix(top) {
            return up.join(down);
        }
        up.push("..");
    }
    path.to_owned()
}

fn reversed(path: &Path) -> Vec<OsString> {
    let parts = path.components().filter(|part| *part != Component::CurDir);
    parts.rev().map(|part| part.as_os_str().into()).collect()
}

/// `next` is the name that follows `path`.
fn is_machine(path: &Path, next: Option<&OsString>) -> bool {
    let is_shared_memory = || next.is_some_and(|next| path.join(next) == Path::new(SHARED_MEMORY));
    MACHINE.iter().any(|top| path == Path::new(top)) && !is_shared_memory()
}

/// Tells a part of the machine from a path that only passes through it. `names` follow its top directory.
fn end_in_machine(names: &[&Path]) -> End {
    let leaves = names.iter().enumerate().any(|(index, name)| {
        let further = names.len() - index - 1;
        match name.to_str() {
            Some("cwd" | "root") => further > 0,
            Some("fd") => further > 1,
            _ => false,
        }
    });
    if leaves { End::Unknown } else { End::Ignored }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_name_is_ignored() {
        assert!(is_ignored("/tmp/tsx-0/12.pipe"));
        assert!(is_ignored(".git"));
        assert!(!is_ignored(".github/seed.sql"));
        assert!(!is_ignored("/app/node_modules/tsx-4/cli.js"));
    }
}
