//! Turns changed files into records. See [`StoreKind::Files`].

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;
use rehearsal_containment::{Change, Tree, is_tool_cache};
use rehearsal_core::state::{Record, Store, StoreKind, digest, text};

use super::sqlite;

/// A longer file is represented by its digest.
const MAX_TEXT_LEN: u64 = 4 << 20;

/// The records that files have gained and lost, by the name of their store.
#[derive(Clone, Debug, Default)]
pub(super) struct Difference(BTreeMap<String, Store>);

/// The versions of a file at the start and now. Each is the path by which the harness reaches it.
type Versions = [Option<PathBuf>; 2];

impl Difference {
    /// Adds the changes of the entry `name` of `store`. A directory includes its entries if `is_whole`.
    pub(super) async fn add(
        &mut self,
        store: &str,
        name: &Path,
        versions: Versions,
        is_whole: bool,
    ) -> io::Result<()> {
        let mut pending = vec![(name.to_owned(), versions)];
        while let Some((name, versions)) = pending.pop() {
            let versions = versions.map(|path| path.filter(|path| path.symlink_metadata().is_ok()));
            let mut entries: BTreeMap<_, Versions> = BTreeMap::new();
            for (index, version) in versions.iter().enumerate().filter(|_| is_whole) {
                for path in version.iter().flat_map(|directory| entries_of(directory)) {
                    let inner = name.join(path.file_name().unwrap_or_default());
                    entries.entry(inner).or_default()[index] = Some(path);
                }
            }
            entries.retain(|name, _| !is_tool_cache(name));
            pending.extend(entries.into_iter().rev());
            // The root of a store is the harness's own.
            if !name.as_os_str().is_empty() {
                self.add_entry(store, &text(name.as_os_str().as_bytes()), versions)
                    .await?;
            }
        }
        Ok(())
    }

    async fn add_entry(&mut self, store: &str, name: &str, versions: Versions) -> io::Result<()> {
        let failed =
            |error: io::Error| io::Error::new(error.kind(), format!("{store}/{name}: {error}"));
        if versions
            .iter()
            .flatten()
            .any(|path| sqlite::is_companion(path))
        {
            return Ok(());
        }
        if versions
            .iter()
            .flatten()
            .any(|path| sqlite::is_database(path))
        {
            // Many frameworks open their database for writing although they only read it.
            if let [Some(before), Some(after)] = &versions
                && sqlite::is_untouched(before, after)
            {
                return Ok(());
            }
            let address = format!("{store}/{name}");
            let mut tables = [Vec::new(), Vec::new()];
            for (tables, version) in tables.iter_mut().zip(&versions) {
                if let Some(path) = version.as_ref().filter(|path| sqlite::is_database(path)) {
                    *tables = sqlite::read(path, &address).await.map_err(failed)?;
                }
            }
            let [before, after] = tables;
            for table in after {
                self.insert(table);
            }
            for mut table in before {
                table.removed = std::mem::take(&mut table.records);
                self.insert(table);
            }
            return Ok(());
        }
        let record = |line: String| Record::new([("path", name.into()), ("line", line.into())]);
        if let [Some(before), Some(after)] = &versions
            && let Some(lines) = appended_lines(before, after)
        {
            let records = lines.into_iter().map(record).collect();
            self.insert(Store::new(StoreKind::Files, store.to_owned(), records));
            return Ok(());
        }
        // The lines of a deleted file would say nothing that its digest does not.
        let is_deleted = versions[1].is_none();
        let exists_in_both = versions.iter().all(Option::is_some);
        let read = |version: Option<PathBuf>| {
            let lines = version.map(|path| lines_of(&path, is_deleted, exists_in_both));
            let lines = match lines.transpose() {
                // The system can remove a file at any time.
                Err(error) if error.kind() == io::ErrorKind::NotFound => None,
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    Some(vec!["(not readable)".to_owned()])
                }
                lines => lines.map_err(failed)?,
            };
            io::Result::Ok(lines.into_iter().flatten().map(record).collect())
        };
        let [before, after] = versions;
        self.insert(Store {
            removed: read(before)?,
            ..Store::new(StoreKind::Files, store.to_owned(), read(after)?)
        });
        Ok(())
    }

    /// Notes that a process has opened a file for writing.
    pub(super) fn add_written(&mut self, store: &str, name: &Path) {
        let record = Record::new([("path", text(name.as_os_str().as_bytes()).into())]);
        self.insert(Store::new(StoreKind::Files, store.to_owned(), vec![record]));
    }

    /// Takes back the changes of an `earlier` moment.
    pub(super) fn subtract(&mut self, earlier: &Self) {
        for mut store in earlier.0.values().cloned() {
            std::mem::swap(&mut store.records, &mut store.removed);
            self.insert(store);
        }
    }

    fn insert(&mut self, store: Store) {
        match self.0.get_mut(&store.name) {
            Some(known) => {
                known.records.extend(store.records);
                known.removed.extend(store.removed);
            }
            None => drop(self.0.insert(store.name.clone(), store)),
        }
    }

    /// Returns the stores without the records that were both lost and gained.
    pub(super) fn into_stores(self) -> Vec<Store> {
        let mut stores: Vec<Store> = self.0.into_values().collect();
        for store in &mut stores {
            let mut balance: HashMap<_, isize> = HashMap::new();
            for record in &store.removed {
                *balance.entry(record.fields.clone()).or_default() += 1;
            }
            store
                .records
                .retain(|record| match balance.get_mut(&record.fields) {
                    Some(count @ 1..) => {
                        *count -= 1;
                        false
                    }
                    _ => true,
                });
            store.removed.retain(|record| {
                let count = balance.entry(record.fields.clone()).or_default();
                *count -= 1;
                *count >= 0
            });
        }
        stores
    }
}

/// Returns the regular files that `change` covers.
pub(super) fn files_at(tree: &Tree, change: &Change) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut pending = Vec::from_iter(change.is_whole.then(|| change.path.clone()));
    while let Some(path) = pending.pop().as_ref() {
        let file = tree.locate(path);
        let inner = entries_of(&file).filter_map(|entry| Some(path.join(entry.file_name()?)));
        pending.extend(inner.filter(|path| !is_tool_cache(path)));
        if file.symlink_metadata().is_ok_and(|found| found.is_file()) {
            files.push(path.clone());
        }
    }
    files
}

/// Lists `path` if it is a directory, and not a link to one.
fn entries_of(path: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let is_directory = path.symlink_metadata().is_ok_and(|found| found.is_dir());
    let entries = is_directory.then(|| fs::read_dir(path).ok()).flatten();
    entries
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
}

/// Returns the new lines if `after` only adds whole lines to `before`. A developer's log can be far too long
/// to read as lines.
fn appended_lines(before: &Path, after: &Path) -> Option<Vec<String>> {
    const BLOCK_LEN: usize = 64 << 10;
    let [old, new] =
        [before, after].map(|path| path.symlink_metadata().ok().filter(Metadata::is_file));
    let old = old.filter(|old| old.len() > 0)?;
    new.filter(|new| {
        new.permissions() == old.permissions() && new.len() < old.len() + MAX_TEXT_LEN
    })?;
    let mut before = File::open(before).ok()?;
    let mut after = File::open(after).ok()?;
    let mut blocks = [vec![0; BLOCK_LEN], vec![0; BLOCK_LEN]];
    let [expected, found] = &mut blocks;
    let mut last = None;
    while let length @ 1.. = before.read(expected).ok()? {
        after.read_exact(&mut found[..length]).ok()?;
        last = (expected[..length] == found[..length]).then_some(expected[length - 1]);
        last?;
    }
    let end = io::read_to_string(after).ok()?;
    let has_whole_lines =
        last == Some(b'\n') && (end.is_empty() || end.ends_with('\n')) && !end.contains('\0');
    has_whole_lines.then(|| end.split_terminator('\n').map(str::to_owned).collect())
}

/// Returns the lines of a text file, or the digest of any other file. Other facts are lines in parentheses,
/// such as `(empty file)` or `(mode 600)`. Sockets and FIFOs have no content.
fn lines_of(path: &Path, as_digest: bool, exists_in_both: bool) -> io::Result<Vec<String>> {
    let metadata = fs::symlink_metadata(path)?;
    let kind = metadata.file_type();
    let mode = metadata.permissions().mode() & 0o7777;
    let mut lines = Vec::new();
    if kind.is_file() && mode != 0o644 || kind.is_dir() && mode != 0o755 {
        lines.push(format!("(mode {mode:o})"));
    }
    if kind.is_symlink() {
        let target = text(fs::read_link(path)?.as_os_str().as_bytes());
        lines.push(format!("(symbolic link to {target})"));
    } else if kind.is_dir() && !exists_in_both && fs::read_dir(path)?.next().is_none() {
        lines.push(rehearsal_core::state::EMPTY_DIRECTORY.to_owned());
    } else if kind.is_file() {
        // The flags matter if the system has just replaced the file with a link or a FIFO.
        let flags = (OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits();
        let mut file = (OpenOptions::new().read(true).custom_flags(flags)).open(path)?;
        let mut start = Vec::new();
        let length = file.by_ref().take(MAX_TEXT_LEN).read_to_end(&mut start)?;
        match str::from_utf8(&start) {
            Ok("") => lines.push("(empty file)".to_owned()),
            Ok(text) if !as_digest && (length as u64) < MAX_TEXT_LEN && !text.contains('\0') => {
                lines.extend(text.split_terminator('\n').map(str::to_owned));
                if !text.ends_with('\n') {
                    lines.push("(no newline at end of file)".to_owned());
                }
            }
            _ => lines.push(digest(start.chain(file))?),
        }
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares two directories, each given as the paths and contents of its files.
    async fn compare(before: &[(&str, &str)], after: &[(&str, &str)]) -> Difference {
        let root = tempfile::tempdir().unwrap();
        let versions = [("before", before), ("after", after)].map(|(version, files)| {
            for (name, content) in files {
                let path = root.path().join(version).join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(&path, content).unwrap();
                fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
            }
            Some(root.path().join(version))
        });
        let mut difference = Difference::default();
        difference
            .add(".", Path::new(""), versions, true)
            .await
            .unwrap();
        difference
    }

    /// Returns the gained and the lost records as `path: line`.
    fn lines(difference: Difference) -> [Vec<String>; 2] {
        let store = difference.into_stores().remove(0);
        let describe = |record: &Record| {
            let field = |name: &str| record.fields[name].as_str().unwrap();
            format!("{}: {}", field("path"), field("line"))
        };
        [store.records, store.removed].map(|records| records.iter().map(describe).collect())
    }

    #[tokio::test]
    async fn only_the_changed_lines_count() {
        let before = [("ledger", "kept\nlost\n"), ("same", "a\n")];
        let after = [
            ("ledger", "kept\nkept\n"),
            ("same", "a\n"),
            ("__pycache__/a.pyc", ""),
        ];
        assert_eq!(
            lines(compare(&before, &after).await),
            [["ledger: kept"], ["ledger: lost"]]
        );
    }

    #[tokio::test]
    async fn lines_that_are_added_to_a_long_file_count_one_by_one() {
        let long = "old line\n".repeat(1 << 20);
        let after = format!("{long}sold\nsold\n");
        let difference = compare(&[("ledger", &long)], &[("ledger", &after)]).await;
        assert_eq!(lines(difference), [vec!["ledger: sold"; 2], vec![]]);
    }

    #[tokio::test]
    async fn a_deleted_file_is_one_record() {
        let [gained, lost] = lines(compare(&[("a", "1\n2\n")], &[]).await);
        assert!(gained.is_empty());
        assert!(
            matches!(&lost[..], [line] if line.starts_with("a: 4 bytes")),
            "{lost:?}"
        );
    }

    #[tokio::test]
    async fn the_files_of_a_sample_count_only_if_they_change() {
        let loaded = compare(&[], &[("kept", "a\n"), ("deleted", "b\n")]).await;
        let mut now = compare(&[], &[("kept", "a\n")]).await;
        now.subtract(&loaded);
        assert_eq!(lines(now), [vec![], vec!["deleted: b"]]);
    }
}
