//! The files that the `prepare` commands have written, as a cache entry keeps them.
//!
//! Of a file that the commands have only appended to, the entry has only the new end. Otherwise each line
//! that the developer's own server logs would make the entry stale.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use rehearsal_containment::{Change, FileNote, FileNotes, FileUse, Tree, View};
use serde::{Deserialize, Serialize};

/// The directory that stands for `/`.
const ROOT: &str = "root";
const LIST: &str = "list.json";

#[derive(Serialize, Deserialize)]
enum Written {
    /// A directory whose changed entries are listed too.
    Directory,
    /// A file or a directory that was created, changed or deleted.
    Whole,
    Appended(Vec<u8>),
}

pub(super) struct WrittenFiles {
    tree: Tree,
    list: Vec<(PathBuf, Written)>,
}

impl WrittenFiles {
    /// Lists the changes in `view`. Adds each real file that a saved one will hide to the `used` files.
    pub(super) fn new(view: &View, used: &mut FileNotes) -> io::Result<Self> {
        let tree = view.tree();
        let mut list = Vec::new();
        for Change { path, is_whole } in view.changes()? {
            let usage = used.get(&path).map(|note| note.usage);
            let is_log = usage == Some(FileUse::Appended);
            let end = is_log
                .then(|| new_end(&path, &tree.locate(&path)))
                .flatten();
            let written = match end {
                Some(end) => Written::Appended(end),
                None if is_whole => Written::Whole,
                None => Written::Directory,
            };
            if matches!(written, Written::Whole) && usage < Some(FileUse::Read) {
                used.insert(path.clone(), FileNote::new(FileUse::Checked));
            }
            list.push((path, written));
        }
        Ok(Self { tree, list })
    }

    pub(super) fn save(&self, directory: &Path) -> io::Result<()> {
        let saved = Tree::new(directory.join(ROOT));
        fs::create_dir_all(directory)?;
        for change in self
            .list
            .iter()
            .filter_map(|(path, written)| written.change(path))
        {
            fs::create_dir_all(saved.locate(change.path.parent().unwrap_or(&change.path)))?;
            saved.copy_from(&self.tree, &change)?;
        }
        fs::write(directory.join(LIST), serde_json::to_vec(&self.list)?)
    }
}

impl Written {
    fn change(&self, path: &Path) -> Option<Change> {
        let change = Change {
            path: path.to_owned(),
            is_whole: matches!(self, Self::Whole),
        };
        (!matches!(self, Self::Appended(_))).then_some(change)
    }
}

/// Returns what `copy` has after the content of `real`, or `None` if it starts differently.
fn new_end(real: &Path, copy: &Path) -> Option<Vec<u8>> {
    let start = fs::read(real).unwrap_or_default();
    Some(
        fs::read(copy)
            .ok()?
            .strip_prefix(start.as_slice())?
            .to_vec(),
    )
}

/// Repeats in `view` the changes that were saved in `directory`.
pub(super) fn restore(directory: &Path, view: &View) -> io::Result<()> {
    let saved = Tree::new(directory.join(ROOT));
    let tree = view.tree();
    let list: Vec<(PathBuf, Written)> = serde_json::from_slice(&fs::read(directory.join(LIST))?)?;
    for (path, written) in list {
        if let Written::Appended(end) = &written {
            // The real file may have become a link since, which must not lead out of the view.
            let file = tree.locate(&tree.resolve(&path, true));
            File::options()
                .append(true)
                .create(true)
                .open(file)?
                .write_all(end)?;
        } else if let Some(change) = written.change(&path) {
            tree.copy_from(&saved, &change)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_new_end_of_a_log_is_kept() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            fs::write(directory.path().join(name), text).unwrap();
            directory.path().join(name)
        };
        let real = write("real", "old\n");
        assert_eq!(
            new_end(&real, &write("copy", "old\nnew\n")).unwrap(),
            b"new\n"
        );
        assert_eq!(new_end(&real, &write("rotated", "new\n")), None);
        assert_eq!(
            new_end(&directory.path().join("missing"), &real).unwrap(),
            b"old\n"
        );
    }
}
