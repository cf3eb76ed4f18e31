//! Finds the files that the system leaves in the project's directory. All tests run there, so a
//! file such as a lock reaches the next test.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

/// Directories that tools fill, and that no application keeps its state in.
const SKIPPED: [&str; 5] = [
    ".git",
    "__pycache__",
    "node_modules",
    "site-packages",
    "target",
];
/// Bounds the cost in a large repository. The directories nearest to the root come first.
const MAX_DIRECTORIES: usize = 500;

/// The entries of a project's directories at one moment.
pub(crate) struct ProjectFiles {
    root: PathBuf,
    directories: Vec<PathBuf>,
    entries: BTreeSet<PathBuf>,
}

impl ProjectFiles {
    /// Lists `root`, apart from the directory that leads to the run's `results`.
    pub(crate) fn list(root: &Path, results: &Path) -> Self {
        let absolute = |path: &Path| Path::new(".").join(path).canonicalize().unwrap_or_default();
        let results = absolute(results);
        let mut files = Self {
            root: absolute(root),
            directories: Vec::new(),
            entries: BTreeSet::new(),
        };
        let mut pending = VecDeque::from([files.root.clone()]);
        while files.directories.len() < MAX_DIRECTORIES
            && let Some(directory) = pending.pop_front()
        {
            for path in entries(&directory) {
                if path.is_dir() && !path.is_symlink() && !results.starts_with(&path) {
                    pending.push_back(path.clone());
                }
                files.entries.insert(path);
            }
            files.directories.push(directory);
        }
        files
    }

    /// Returns the relative paths of the entries that are new since the listing.
    pub(crate) fn added(&self) -> BTreeSet<String> {
        let current = self
            .directories
            .iter()
            .flat_map(|directory| entries(directory));
        let added = current.filter(|path| !self.entries.contains(path));
        added
            .filter_map(|path| Some(path.strip_prefix(&self.root).ok()?.display().to_string()))
            .collect()
    }
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let paths = fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    paths.filter(|path| !SKIPPED.iter().any(|name| path.ends_with(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_only_new_files_of_the_application() {
        let root = tempfile::tempdir().unwrap();
        let create = |name: &str| {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        };
        create("shop/app.py");
        create("reports/run/options.json");
        let files = ProjectFiles::list(root.path(), &root.path().join("reports/run"));
        for name in [
            "shop/send.lock",
            "shop/__pycache__/app.pyc",
            "reports/run/plan.json",
        ] {
            create(name);
        }
        assert_eq!(files.added(), ["shop/send.lock".to_owned()].into());
    }
}
