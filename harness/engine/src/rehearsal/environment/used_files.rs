//! The files that the `prepare` commands have used, with what each held. Their cached result is stale
//! as soon as one of those changes, appears or disappears.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rehearsal_containment::{FileUse, is_tool_cache};
use rehearsal_core::state::digest;
use serde::{Deserialize, Serialize};

/// Directories that change although no input has changed.
const IGNORED: [&str; 2] = [".git", rehearsal_manifest::sample::DIRECTORY];
/// These show the kernel's state, which is never the same twice.
const VIRTUAL: [&str; 3] = ["/dev", "/proc", "/sys"];

/// Returns whether `path` is in one of the [`IGNORED`] directories, or in the cache of a tool.
pub(super) fn is_ignored(path: impl AsRef<Path>) -> bool {
    let path = path.as_ref();
    is_tool_cache(path)
        || path
            .iter()
            .any(|name| IGNORED.iter().any(|ignored| name == *ignored))
}

#[derive(Serialize, Deserialize)]
pub(super) struct UsedFiles {
    /// The manifest's directory.
    root: PathBuf,
    files: Vec<(PathBuf, FileState)>,
}

#[derive(PartialEq, Serialize, Deserialize)]
enum FileState {
    Missing,
    /// A directory that was not listed, a socket, or a file that cannot be read.
    Present,
    Names(BTreeSet<String>),
    /// A file of the project. A new checkout changes its time, and not its digest.
    Digest(String),
    /// An installed file. Reading all of them would take longer than most migrations.
    SizeAndTime(u64, Option<SystemTime>),
}

impl UsedFiles {
    /// Looks at the `files` that the commands of the run with the ID `run` have used since `started`.
    ///
    /// # Errors
    /// Fails if one has changed since then, because the commands may have read the older version.
    pub(super) fn new(
        files: BTreeMap<PathBuf, FileUse>,
        root: &Path,
        run: &str,
        started: SystemTime,
    ) -> io::Result<Self> {
        let mut used = Vec::new();
        for (path, usage) in files {
            let is_virtual =
                !path.starts_with(root) && VIRTUAL.iter().any(|top| path.starts_with(top));
            // The harness's own files, such as its certificate, are new in each run.
            let is_own = path.to_string_lossy().contains(run);
            if matches!(usage, FileUse::Appended | FileUse::Written)
                || is_virtual
                || is_own
                || is_ignored(&path)
            {
                continue;
            }
            if fs::metadata(&path)
                .is_ok_and(|file| file.is_file() && file.modified().ok() > Some(started))
            {
                return Err(io::Error::other(format!(
                    "{} changed during `prepare`",
                    path.display()
                )));
            }
            let content = FileState::read(&path, root, usage == FileUse::Read);
            used.push((path, content));
        }
        Ok(Self {
            root: root.to_owned(),
            files: used,
        })
    }

    /// # Errors
    /// Names the first file that has changed.
    pub(super) fn check(&self) -> io::Result<()> {
        for (path, content) in &self.files {
            let current = FileState::read(path, &self.root, matches!(content, FileState::Names(_)));
            if current != *content {
                return Err(io::Error::other(describe_change(path, content, &current)));
            }
        }
        Ok(())
    }
}

fn describe_change(path: &Path, before: &FileState, after: &FileState) -> String {
    let path = path.display();
    if let (FileState::Names(before), FileState::Names(after)) = (before, after)
        && let Some(name) = after.difference(before).next()
    {
        return format!("`prepare` lists {path}, which has a new entry `{name}`");
    }
    format!("{path} has changed")
}

impl FileState {
    fn read(path: &Path, root: &Path, is_listed: bool) -> Self {
        match fs::metadata(path) {
            Err(_) => Self::Missing,
            Ok(file) if file.is_dir() && is_listed => {
                let entries = fs::read_dir(path).into_iter().flatten().flatten();
                let names = entries
                    .map(|entry| entry.file_name())
                    .filter(|name| !is_ignored(name));
                Self::Names(
                    names
                        .map(|name| name.to_string_lossy().into_owned())
                        .collect(),
                )
            }
            Ok(file) if !file.is_file() => Self::Present,
            Ok(_) if path.starts_with(root) => File::open(path)
                .and_then(digest)
                .map_or(Self::Present, Self::Digest),
            Ok(file) => Self::SizeAndTime(file.len(), file.modified().ok()),
        }
    }
}

#[cfg(test)]
mod tests {
    use rehearsal_containment::FileUse::{Checked, Read, Written};

    use super::*;

    fn prepared(root: &Path, started: fn() -> SystemTime) -> io::Result<UsedFiles> {
        fs::create_dir(root.join("migrations")).unwrap();
        fs::write(root.join("models.py"), "old").unwrap();
        let files = [
            ("", Checked),
            ("models.py", Checked),
            ("local.py", Read),
            ("migrations", Read),
            ("log", Written),
        ];
        let files = files.map(|(name, usage)| (root.join(name), usage));
        UsedFiles::new(files.into(), root, "the-run-id", started())
    }

    #[test]
    fn only_a_change_to_what_was_used_makes_the_result_stale() {
        for (name, is_stale) in [
            ("models.py", true),
            ("local.py", true),
            ("migrations/2.sql", true),
            ("migrations/__pycache__", false),
            ("worker.py", false),
            ("log", false),
        ] {
            let root = tempfile::tempdir().unwrap();
            let used = prepared(root.path(), SystemTime::now).unwrap();
            fs::write(root.path().join(name), "new").unwrap();
            assert_eq!(used.check().is_err(), is_stale, "{name}");
        }
    }

    #[test]
    fn a_new_file_in_a_listed_directory_is_named() {
        let root = tempfile::tempdir().unwrap();
        let used = prepared(root.path(), SystemTime::now).unwrap();
        fs::write(root.path().join("migrations/2.sql"), "new").unwrap();
        assert!(used.check().unwrap_err().to_string().contains("`2.sql`"));
    }

    #[test]
    fn a_file_that_changes_during_the_commands_rules_out_the_cache() {
        let root = tempfile::tempdir().unwrap();
        assert!(prepared(root.path(), || SystemTime::UNIX_EPOCH).is_err());
    }

    #[test]
    fn only_a_whole_name_is_ignored() {
        assert!(is_ignored("/tmp/tsx-0/12.pipe"));
        assert!(is_ignored(".git"));
        assert!(!is_ignored(".github/seed.sql"));
        assert!(!is_ignored("/app/node_modules/tsx-4/cli.js"));
    }
}
