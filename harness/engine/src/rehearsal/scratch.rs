//! The `${scratch}` directory, in which the processes of one rehearsal keep files.
//!
//! The files are part of the state that is compared, so this module also reads them as records.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use nix::fcntl::OFlag;
use rehearsal_core::state::{Record, Store, StoreKind, digest, text};
use rehearsal_manifest::sample::Content;
use rehearsal_process::Registry;
use rehearsal_process::snapshot::Snapshots;

/// The name of the placeholder and of the store.
pub(super) const NAME: &str = "scratch";

/// A longer file is represented by its digest.
const MAX_TEXT_LEN: u64 = 4 << 20;

pub(super) struct Scratch {
    /// A private directory around `path`, which keeps other users of this machine out.
    parent: PathBuf,
    /// Writable by every user, because a container can run as any user.
    path: PathBuf,
    /// The label in the directory's name, and the snapshots to which `drop` returns that label. A
    /// snapshot remembers the scratch path, so it serves only rehearsals with the same label.
    loan: Option<(String, Arc<Snapshots>)>,
    /// The records of the files that a sample has brought.
    initial: OnceLock<Vec<Record>>,
}

impl Scratch {
    /// Creates an empty directory, if possible at a path for which `snapshots` has snapshots.
    pub(super) fn create(
        registry: &Registry,
        snapshots: Option<Arc<Snapshots>>,
    ) -> io::Result<Self> {
        let label = snapshots.as_deref().and_then(Snapshots::take_label);
        let label =
            label.unwrap_or_else(|| uuid::Uuid::new_v4().simple().to_string()[..12].to_owned());
        let parent = registry.create_directory(&std::path::absolute(registry.directory())?, &label);
        let parent = parent.map_err(io::Error::other)?;
        let path = parent.join(NAME);
        fs::create_dir(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(0o777))?;
        let loan = snapshots.map(|snapshots| (label, snapshots));
        Ok(Self {
            parent,
            path,
            loan,
            initial: OnceLock::new(),
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn placeholder_value(&self) -> String {
        self.path.display().to_string()
    }

    pub(super) fn remove(&self) -> io::Result<()> {
        ignore_missing(fs::remove_dir_all(&self.parent))
    }

    /// Writes the files of a sample. [`Self::read`] then reports only the changes to them.
    pub(super) fn load(&self, files: &BTreeMap<PathBuf, Content>) -> io::Result<()> {
        for (name, content) in files {
            let path = self.path.join(name);
            fs::create_dir_all(path.parent().unwrap_or(&self.path))?;
            fs::write(path, &content.0)?;
        }
        let mut records = Vec::new();
        read_entry(&self.path, "", &mut records)?;
        self.initial.get_or_init(|| records);
        Ok(())
    }

    /// Returns the content of each regular file.
    pub(super) fn dump(&self) -> io::Result<BTreeMap<PathBuf, Content>> {
        let mut files = BTreeMap::new();
        let mut directories = vec![PathBuf::new()];
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(self.path.join(&directory))? {
                let entry = entry?;
                let name = directory.join(entry.file_name());
                if entry.file_type()?.is_dir() {
                    directories.push(name);
                } else if entry.file_type()?.is_file() {
                    files.insert(name, Content(fs::read(entry.path())?));
                }
            }
        }
        Ok(files)
    }

    /// Returns the records that were added or removed since `load`, or all records if no sample was
    /// loaded.
    pub(super) async fn read(&self) -> io::Result<Store> {
        let initial = self.initial.get().cloned().unwrap_or_default();
        let path = self.path.clone();
        let reading = tokio::task::spawn_blocking(move || {
            let mut records = Vec::new();
            ignore_missing(read_entry(&path, "", &mut records))?;
            Ok(changes(initial, records))
        });
        reading.await?
    }
}

impl Drop for Scratch {
    // Only now is it certain that this rehearsal will not read or remove the next one's files.
    fn drop(&mut self) {
        if let Some((label, snapshots)) = self.loan.take()
            && !self.parent.exists()
        {
            snapshots.return_label(label);
        }
    }
}

fn changes(mut initial: Vec<Record>, current: Vec<Record>) -> Store {
    let mut added = Vec::new();
    for record in current {
        match initial.iter().position(|earlier| *earlier == record) {
            Some(unchanged) => drop(initial.remove(unchanged)),
            None => added.push(record),
        }
    }
    Store {
        removed: initial,
        ..Store::new(StoreKind::Files, NAME.to_owned(), added)
    }
}

/// The system can remove a file at any time.
fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Adds the records for `path`, whose relative path is `name`. Sockets and FIFOs have no content.
///
/// Each record has a `path` and a `line`. A text file gives one record per line, and a binary or
/// very long file gives one with its digest. Other facts are written as a line in parentheses, such
/// as `(empty file)` or `(mode 600)`.
fn read_entry(path: &Path, name: &str, records: &mut Vec<Record>) -> io::Result<()> {
    let record = |line: &str| Record::new([("path", name.into()), ("line", line.into())]);
    let metadata = fs::symlink_metadata(path)?;
    let kind = metadata.file_type();
    let mode = metadata.permissions().mode() & 0o7777;
    let is_unusual = kind.is_file() && mode != 0o644 || kind.is_dir() && mode != 0o755;
    if is_unusual && !name.is_empty() {
        records.push(record(&format!("(mode {mode:o})")));
    }
    if kind.is_symlink() {
        let target = text(fs::read_link(path)?.as_os_str().as_bytes());
        records.push(record(&format!("(symbolic link to {target})")));
    } else if kind.is_dir() {
        let entries = fs::read_dir(path)?.map(|entry| Ok(entry?.file_name()));
        let mut entries = entries.collect::<io::Result<Vec<_>>>()?;
        entries.sort();
        if entries.is_empty() && !name.is_empty() {
            records.push(record("(empty directory)"));
        }
        let separator = if name.is_empty() { "" } else { "/" };
        for entry in entries {
            let name = format!("{name}{separator}{}", text(entry.as_bytes()));
            ignore_missing(read_entry(&path.join(entry), &name, records))?;
        }
    } else if kind.is_file() {
        // The flags matter if the system has just replaced the file with a link or a FIFO.
        let flags = (OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits();
        let mut file = (OpenOptions::new().read(true).custom_flags(flags)).open(path)?;
        let mut start = Vec::new();
        let length = file.by_ref().take(MAX_TEXT_LEN).read_to_end(&mut start)?;
        match str::from_utf8(&start) {
            Ok("") => records.push(record("(empty file)")),
            Ok(text) if (length as u64) < MAX_TEXT_LEN && !text.contains('\0') => {
                records.extend(text.split_terminator('\n').map(record));
                if !text.ends_with('\n') {
                    records.push(record("(no newline at end of file)"));
                }
            }
            _ => records.push(record(&digest(start.chain(file))?)),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_to_the_files_of_a_sample_count() {
        let lines = |text: &str| -> Vec<Record> {
            text.split(' ')
                .map(|line| Record::new([("line", line.into())]))
                .collect()
        };
        let store = changes(lines("kept deleted"), lines("kept kept new"));
        assert_eq!(store.records, lines("kept new"));
        assert_eq!(store.removed, lines("deleted"));
    }
}
