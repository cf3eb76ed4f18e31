//! The files that processes have used, and the functions that they have run.
//!
//! The supervisor sees each `open` and `stat`. A hook inside an interpreter knows more, and reports it by
//! asking for a path that cannot exist. Such a report needs no file of its own, and survives a kill.
//!
//! | Path | Meaning |
//! |---|---|
//! | `FILE/.rehearse/loaded` | This process has loaded `FILE`, and will report each of its functions that runs. |
//! | `FILE/.rehearse/LINE` | The function that starts at `LINE` has run. |
//! | `DIRECTORY/.rehearse/searched` | One listing of `DIRECTORY` only looks for modules. |
//!
//! A file without such a report counts as a whole. So does each file of Node.js, which could tell only at its
//! exit which functions have run.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const REPORT: &str = ".rehearse";
/// The extensions of the files that a hook can load.
const SOURCES: [&str; 2] = ["py", "rb"];

/// What a process has done with a path, whether or not a file was there. A later variant outweighs
/// an earlier one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileUse {
    /// It has asked for the metadata of the file, changed that, or removed the file.
    #[default]
    Checked,
    /// It has only added to the end of the file, as to a log.
    Appended,
    Written,
    /// It has run the file, or opened the file or directory for reading.
    Read,
    /// It has given the file or directory another name, under which it can be read without a note.
    Renamed,
    /// It has made a symbolic link to the path. The link exists only in its own view of the files.
    Linked,
}

/// What all processes of a log have done with one path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileNote {
    pub usage: FileUse,
    /// The first lines of the functions that have run.
    pub lines: BTreeSet<u32>,
    /// The number of uses that no hook has explained. To load a source file counts once for each process.
    unexplained: i64,
}

impl FileNote {
    /// Describes a use that no hook has explained.
    pub fn new(usage: FileUse) -> Self {
        Self {
            usage,
            unexplained: 1,
            ..Self::default()
        }
    }

    /// Returns whether a source file was only loaded by processes with a hook, or a directory was only
    /// searched for modules.
    pub fn is_explained(&self) -> bool {
        self.unexplained <= 0
    }

    /// Adds the uses of `other`, which is the note for another path to the same file.
    pub fn merge(&mut self, other: &Self) {
        self.usage = self.usage.max(other.usage);
        self.lines.extend(&other.lines);
        self.unexplained = self.unexplained.max(0) + other.unexplained.max(0);
    }
}

/// The used files by their absolute paths.
pub type FileNotes = BTreeMap<PathBuf, FileNote>;

/// The destination for the notes of some processes. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct FileLog {
    shared: Arc<Mutex<Shared>>,
    /// The index into [`Shared::logs`].
    index: usize,
}

/// A log and its branches. Nearly all of them have the same thousands of paths.
#[derive(Debug, Default)]
struct Shared {
    paths: HashSet<Arc<Path>>,
    logs: BTreeMap<usize, Notes>,
    branches: usize,
}

#[derive(Debug, Default)]
struct Notes {
    files: HashMap<Arc<Path>, FileNote>,
    has_gaps: bool,
}

impl FileLog {
    /// Returns an empty log that shares the memory for its paths with this one.
    #[must_use]
    pub fn branch(&self) -> Self {
        let mut shared = self.shared();
        shared.branches += 1;
        Self {
            shared: Arc::clone(&self.shared),
            index: shared.branches,
        }
    }

    /// Returns the notes so far, or `None` if any may be missing.
    pub fn notes(&self) -> Option<FileNotes> {
        let mut shared = self.shared();
        let notes = shared.logs.entry(self.index).or_default();
        let files = notes.files.iter();
        let files = files.map(|(path, note)| (path.to_path_buf(), note.clone()));
        (!notes.has_gaps).then(|| files.collect())
    }

    /// Adds the result of [`Self::notes`] for another log.
    pub fn extend(&self, notes: Option<FileNotes>) {
        let Some(notes) = notes else {
            return self.record_gap();
        };
        for (path, note) in notes {
            self.update(&path, |own| own.merge(&note));
        }
    }

    /// Records that a process may have used a file without a note.
    pub fn record_gap(&self) {
        self.shared().logs.entry(self.index).or_default().has_gaps = true;
    }

    fn update(&self, path: &Path, change: impl FnOnce(&mut FileNote)) {
        let shared = &mut *self.shared();
        let path = shared.paths.get(path).cloned().unwrap_or_else(|| {
            let path = Arc::from(path);
            shared.paths.insert(Arc::clone(&path));
            path
        });
        let notes = shared.logs.entry(self.index).or_default();
        change(notes.files.entry(path).or_default());
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writes the uses and reports of one process and its descendants to a log.
#[derive(Debug)]
pub struct FileLogWriter {
    log: FileLog,
    /// The source files that each process has used, and whether it has loaded them.
    sources: HashMap<(i32, PathBuf), bool>,
}

impl FileLogWriter {
    pub fn new(log: FileLog) -> Self {
        Self {
            log,
            sources: HashMap::new(),
        }
    }

    /// Notes that the process with the ID `process` has asked for the absolute `path`.
    pub fn note(&mut self, process: i32, path: PathBuf, usage: FileUse) {
        if let Some((subject, word)) = parse_report(&path) {
            return self.note_report(process, subject, word);
        }
        let extension = path.extension().and_then(OsStr::to_str);
        let is_source = extension.is_some_and(|extension| SOURCES.contains(&extension));
        let key = (process, path);
        let is_read = usage >= FileUse::Read;
        let counts = match self.sources.get(&key) {
            // Python only checks a source file if its compiled form is up to date.
            None if is_source => true,
            // A file that is opened again after it was loaded may be read as data.
            Some(is_loaded) => is_read && *is_loaded,
            None => is_read,
        };
        self.log.update(&key.1, |note| {
            note.usage = note.usage.max(usage);
            note.unexplained += i64::from(counts);
        });
        if is_source {
            self.sources.entry(key).or_insert(false);
        }
    }

    /// Notes that the process with the ID `process` starts another program, which may have no hook.
    pub fn note_exec(&mut self, process: i32) {
        self.sources.retain(|(own, _), _| *own != process);
    }

    fn note_report(&mut self, process: i32, path: &Path, word: &str) {
        let explained = match word {
            "loaded" => {
                let known = self.sources.insert((process, path.to_owned()), true);
                i64::from(known == Some(false))
            }
            "searched" => 1,
            _ => 0,
        };
        self.log.update(path, |note| {
            note.unexplained -= explained;
            note.lines.extend(word.parse::<u32>());
        });
    }
}

fn parse_report(path: &Path) -> Option<(&Path, &str)> {
    let directory = path.parent().filter(|parent| parent.ends_with(REPORT))?;
    Some((directory.parent()?, path.file_name()?.to_str()?))
}

#[cfg(test)]
mod tests {
    use super::FileUse::{Checked, Read};
    use super::*;

    fn note_of(path: &str, uses: &[(i32, &str, FileUse)]) -> FileNote {
        let log = FileLog::default();
        let mut writer = FileLogWriter::new(log.clone());
        for (process, suffix, usage) in uses {
            writer.note(*process, format!("{path}{suffix}").into(), *usage);
        }
        let mut notes = log.notes().unwrap();
        assert_eq!(notes.len(), 1);
        notes.remove(Path::new(path)).unwrap()
    }

    #[test]
    fn a_source_file_is_explained_if_each_process_that_uses_it_has_loaded_it() {
        let uses = [
            (1, "", Checked),
            (1, "", Read),
            (1, "/.rehearse/loaded", Checked),
            (1, "/.rehearse/loaded", Checked),
            (1, "", Checked),
            (2, "/.rehearse/12", Checked),
        ];
        let note = note_of("/app/jobs.py", &uses);
        assert!(note.is_explained());
        assert_eq!(note.lines, [12].into());
        for further in [(3, "", Checked), (1, "", Read)] {
            let uses = [&uses[..], &[further]].concat();
            assert!(!note_of("/app/jobs.py", &uses).is_explained());
        }
    }

    #[test]
    fn a_report_does_not_explain_the_next_program_of_its_process() {
        let log = FileLog::default();
        let mut writer = FileLogWriter::new(log.clone());
        let is_explained = || log.notes().unwrap()[Path::new("/jobs.py")].is_explained();
        writer.note(1, "/jobs.py".into(), Checked);
        writer.note(1, "/jobs.py/.rehearse/loaded".into(), Checked);
        writer.note_exec(1);
        assert!(is_explained());
        writer.note(1, "/jobs.py".into(), Checked);
        assert!(!is_explained());
    }

    #[test]
    fn each_listing_of_a_directory_needs_its_own_report() {
        let mut uses = vec![
            (1, "", Checked),
            (1, "/.rehearse/searched", Checked),
            (1, "", Read),
        ];
        assert!(note_of("/app", &uses).is_explained());
        uses.push((1, "", Read));
        assert!(!note_of("/app", &uses).is_explained());
    }

    #[test]
    fn a_branch_has_its_own_notes_and_gaps() {
        let trunk = FileLog::default();
        let [one, other] = [trunk.branch(), trunk.branch()];
        FileLogWriter::new(trunk.clone()).note(1, "/a".into(), Read);
        other.record_gap();
        assert_eq!(trunk.notes().unwrap().len(), 1);
        assert_eq!(one.notes(), Some(FileNotes::new()));
        assert_eq!(other.notes(), None);
    }
}
