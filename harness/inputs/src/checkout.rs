//! The files as they are now.

use std::collections::{BTreeSet, HashMap};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use rehearsal_containment::is_tool_cache;

use crate::outline::Outline;
use crate::short_digest;

/// Directories that change although no input has changed. Each sample is an input of its own tests only.
const IGNORED: [&str; 2] = [".git", "rehearsal-samples"];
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

/// Returns whether `path` is in a directory that no result depends on, such as the cache of a tool.
pub fn is_ignored(path: impl AsRef<Path>) -> bool {
    let path = path.as_ref();
    is_tool_cache(path)
        || path
            .iter()
            .any(|name| IGNORED.iter().any(|ignored| name == *ignored))
}

/// The project and the machine around it. It reads each file at most once, so use a new value after a run.
pub struct Checkout {
    root: PathBuf,
    digests: HashMap<PathBuf, Option<String>>,
    outlines: HashMap<PathBuf, Option<Arc<Outline>>>,
}

impl Checkout {
    /// `root` is the directory of the manifest.
    ///
    /// # Errors
    /// If it does not exist.
    pub fn new(root: &Path) -> io::Result<Self> {
        Ok(Self {
            root: Path::new(".").join(root).canonicalize()?,
            digests: HashMap::new(),
            outlines: HashMap::new(),
        })
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns a digest of `text` that is the same in a checkout at another path.
    pub fn digest_text(&self, text: &str) -> String {
        short_digest(text.replace(&*self.root.to_string_lossy(), "${root}"))
    }

    /// Returns a digest of the file at `path`, which starts at the root unless it is absolute. Returns
    /// `None` if there is no regular file that can be read.
    pub fn digest(&mut self, path: &Path) -> Option<String> {
        if !self.digests.contains_key(path) {
            self.digests.insert(path.to_owned(), self.read_digest(path));
        }
        self.digests[path].clone()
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

    pub(crate) fn has_changed_since(&self, path: &Path, time: SystemTime) -> bool {
        self.metadata(path)
            .is_some_and(|file| file.is_file() && file.modified().ok() > Some(time))
    }

    pub(crate) fn entries(&self, directory: &Path) -> BTreeSet<String> {
        let entries = fs::read_dir(self.root.join(directory));
        let entries = entries.into_iter().flatten().flatten();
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
        names.retain(|name| {
            is_module(name)
                || !name.contains('.') && self.entries(&directory.join(name)).iter().any(is_module)
        });
        names
    }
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
