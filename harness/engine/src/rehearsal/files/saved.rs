//! Brings the files of a rehearsal back to an earlier moment, while its processes keep them open.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::io;
use std::path::{Path, PathBuf};

use rehearsal_containment::{Change, Tree};
use rehearsal_core::private_dir::remove_tree;

use super::sqlite;

/// The contents are kept in memory.
const MAX_TOTAL_LEN: u64 = 32 << 20;

enum Entry {
    Directory,
    File(Vec<u8>, Permissions),
    /// It was deleted.
    Missing,
    /// A socket or a link, which is left as it is.
    Other,
}

/// The paths of one tree that differed from its start. Each directory comes before its entries.
#[derive(Default)]
pub(super) struct SavedFiles(BTreeMap<PathBuf, Entry>);

impl SavedFiles {
    pub(super) fn read(tree: &Tree, changes: Vec<Change>) -> io::Result<Self> {
        let mut saved = BTreeMap::new();
        let mut total = 0;
        let mut pending = changes;
        while let Some(Change { path, is_whole }) = pending.pop() {
            let file = tree.locate(&path);
            let entry = match file.symlink_metadata() {
                Err(_) => Entry::Missing,
                Ok(found) if found.is_dir() => {
                    let names = names_in(&file).into_iter().filter(|_| is_whole);
                    pending.extend(names.map(|name| whole(path.join(name))));
                    Entry::Directory
                }
                Ok(found) if found.is_file() => {
                    total += found.len();
                    if total > MAX_TOTAL_LEN {
                        return Err(io::Error::other("the files are too large to keep"));
                    }
                    Entry::File(fs::read(file)?, found.permissions())
                }
                Ok(_) => Entry::Other,
            };
            saved.insert(path, entry);
        }
        Ok(Self(saved))
    }

    /// Undoes what has happened since [`Self::read`]. `changes` has the paths at which `tree` may now differ
    /// from `start`. Without a `start`, the tree began empty.
    pub(super) fn restore(
        &self,
        tree: &Tree,
        start: Option<&Tree>,
        changes: Vec<Change>,
    ) -> io::Result<()> {
        // The directories come first, because a link in the place of one could lead to real files.
        for (path, entry) in &self.0 {
            let directory = tree.locate(path);
            if matches!(entry, Entry::Directory) && !is_directory(&directory) {
                remove_tree(&directory)?;
                fs::create_dir(directory)?;
            }
        }
        let mut pending: Vec<Change> = changes.into_iter().rev().collect();
        while let Some(change) = pending.pop() {
            let file = tree.locate(&change.path);
            let original = start.map(|start| start.locate(&change.path));
            match self.0.get(&change.path) {
                Some(Entry::Directory) if change.is_whole => {
                    let mut names = names_in(&file);
                    names.extend(original.iter().flat_map(|original| names_in(original)));
                    pending.extend(names.iter().map(|name| whole(change.path.join(name))));
                }
                Some(_) => {}
                None if is_sqlite(&file) => {
                    let original = original.and_then(|original| fs::read(original).ok());
                    check_unchanged(&file, original.as_deref())?;
                }
                None => match start {
                    Some(start) => tree.copy_from(start, &change)?,
                    None => remove_tree(&file)?,
                },
            }
        }
        for (path, entry) in &self.0 {
            match entry {
                Entry::File(content, permissions) => {
                    rewrite(&tree.locate(path), content, permissions)?;
                }
                Entry::Missing => remove_tree(&tree.locate(path))?,
                Entry::Directory | Entry::Other => {}
            }
        }
        Ok(())
    }
}

/// Writes in place, so that a process can keep the file open.
fn rewrite(file: &Path, content: &[u8], permissions: &Permissions) -> io::Result<()> {
    if is_sqlite(file) {
        return check_unchanged(file, Some(content));
    }
    if !file.symlink_metadata().is_ok_and(|found| found.is_file()) {
        remove_tree(file)?;
    }
    if fs::read(file).ok().as_deref() != Some(content) {
        fs::write(file, content)?;
    }
    fs::set_permissions(file, permissions.clone())
}

/// A connection to SQLite caches pages, and would mix them with those of the restored file.
fn check_unchanged(database: &Path, content: Option<&[u8]>) -> io::Result<()> {
    if fs::read(database).ok().as_deref() == content {
        return Ok(());
    }
    Err(io::Error::other("an SQLite file has changed"))
}

fn is_sqlite(file: &Path) -> bool {
    sqlite::is_database(file) || sqlite::is_companion(file)
}

pub(super) fn whole(path: PathBuf) -> Change {
    Change {
        path,
        is_whole: true,
    }
}

fn is_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| found.is_dir())
}

fn names_in(directory: &Path) -> BTreeSet<OsString> {
    let entries = is_directory(directory).then(|| fs::read_dir(directory).ok());
    let entries = entries.flatten().into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name()).collect()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    struct Project {
        root: tempfile::TempDir,
        saved: SavedFiles,
    }

    impl Project {
        /// Creates `start/app` and its copy `now/app`, runs `startup` in the copy, and saves that.
        fn new(startup: &str) -> Self {
            let mut project = Self {
                root: tempfile::tempdir().unwrap(),
                saved: SavedFiles::default(),
            };
            let files =
                "mkdir -p start/app/media real; echo old > start/app/media/a; cp -r start now";
            project.run(&format!("{files}; cd now/app; {startup}"));
            project.saved = SavedFiles::read(&project.tree("now"), changes()).unwrap();
            project
        }

        fn run(&self, script: &str) -> String {
            let mut shell = Command::new("sh");
            let output = shell.args(["-ec", script]).current_dir(&self.root).output();
            String::from_utf8(output.unwrap().stdout).unwrap()
        }

        fn tree(&self, name: &str) -> Tree {
            Tree::new(self.root.path().join(name))
        }

        fn restore(&self) -> io::Result<()> {
            let start = self.tree("start");
            self.saved
                .restore(&self.tree("now"), Some(&start), changes())
        }
    }

    fn changes() -> Vec<Change> {
        vec![whole("/app".into())]
    }

    #[test]
    fn a_file_from_the_startup_comes_back_and_stays_open() {
        let project = Project::new("echo started > log");
        let show = "find now real | sort; cat now/app/log now/app/media/a";
        let before = project.run(show);
        let log = fs::File::open(project.root.path().join("now/app/log")).unwrap();
        project.run("cd now/app; echo job >> log; touch new; rm -r media; ln -s ../../real media");
        project.restore().unwrap();
        assert_eq!(project.run(show), before);
        assert_eq!(io::read_to_string(log).unwrap(), "started\n");
    }

    #[test]
    fn a_changed_database_is_not_replaced() {
        let project = Project::new(r"printf 'SQLite format 3\0' > db");
        project.restore().unwrap();
        project.run("echo row >> now/app/db");
        assert!(project.restore().is_err());
    }
}
