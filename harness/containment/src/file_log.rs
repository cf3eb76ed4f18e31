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
//! | `FILE/.rehearse/untraced` | Functions of `FILE` may run without a report. |
//! | `/.rehearse/deferred` | This process sends the other reports only at its exit, or on `SIGWINCH`. |
//! | `/.rehearse/flushed` | It has just sent them. |

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const REPORT: &str = ".rehearse";
/// The extensions of the files that a hook can load.
const SOURCES: [&str; 5] = ["py", "rb", "js", "cjs", "mjs"];

/// What a process has done with a path, whether or not a file was there. A later variant outweighs
/// an earlier one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileUse {
    /// It has run the file, or asked for its metadata.
    #[default]
    Checked,
    /// It has only added to the end of the file, as to a log.
    Appended,
    Written,
    /// It has opened the file or directory for reading.
    Read,
}

/// What all processes of a log have done with one path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileNote {
    pub usage: FileUse,
    /// The first lines of the functions that have run.
    pub lines: BTreeSet<u32>,
    /// The number of uses that no hook has explained. A source file counts once for each process.
    unexplained: i64,
    /// Whether a process that defers its reports has used the file, which is explained only if it was loaded.
    is_deferred: bool,
    is_loaded: bool,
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
        self.unexplained <= 0 && (self.is_loaded || !self.is_deferred)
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
    /// The processes that have deferred reports.
    unflushed: BTreeSet<i32>,
    /// Those that have sent them.
    flushed: BTreeSet<i32>,
    branches: usize,
}

#[derive(Debug, Default)]
struct Notes {
    files: HashMap<Arc<Path>, FileNote>,
    has_gaps: bool,
    lacks_reports: bool,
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
        let files = files.map(|(path, note)| {
            let mut note = note.clone();
            note.is_loaded &= !notes.lacks_reports;
            (path.to_path_buf(), note)
        });
        (!notes.has_gaps).then(|| files.collect())
    }

    /// Records that a process may have used a file without a note.
    pub fn record_gap(&self) {
        self.shared().logs.entry(self.index).or_default().has_gaps = true;
    }

    /// Returns whether any process has deferred reports.
    pub fn has_deferred_reports(&self) -> bool {
        !self.shared().unflushed.is_empty()
    }

    /// Returns whether the process with this ID has deferred reports.
    pub fn awaits_reports(&self, process: i32) -> bool {
        self.shared().unflushed.contains(&process)
    }

    /// Expects further reports from a process that has sent its deferred ones, and now runs another test.
    pub fn await_more_reports(&self, process: i32) {
        let mut shared = self.shared();
        if shared.flushed.remove(&process) {
            shared.unflushed.insert(process);
        }
    }

    /// Records that such a process has not answered. Each file that it may have loaded then counts as a whole.
    pub fn record_missing_reports(&self) {
        let mut shared = self.shared();
        shared.logs.entry(self.index).or_default().lacks_reports = true;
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
    /// The processes that defer their reports.
    deferring: BTreeSet<i32>,
}

impl Drop for FileLogWriter {
    fn drop(&mut self) {
        // These processes are gone, and others can get their IDs.
        let unflushed = &mut self.log.shared().unflushed;
        unflushed.retain(|process| !self.deferring.contains(process));
    }
}

impl FileLogWriter {
    pub fn new(log: FileLog) -> Self {
        Self {
            log,
            sources: HashMap::new(),
            deferring: BTreeSet::new(),
        }
    }

    /// Notes that the process with the ID `process` has asked for the absolute `path`.
    pub fn note(&mut self, process: i32, path: PathBuf, usage: FileUse) {
        if let Some((subject, word)) = parse_report(&path) {
            return self.note_report(process, subject, word);
        }
        let extension = path.extension().and_then(OsStr::to_str);
        let is_source = extension.is_some_and(|extension| SOURCES.contains(&extension));
        let is_deferred = is_source && self.deferring.contains(&process);
        let key = (process, path);
        // Python only checks a source file if its compiled form is up to date.
        let counts = if is_source {
            !is_deferred && !self.sources.contains_key(&key)
        } else {
            usage == FileUse::Read
        };
        self.log.update(&key.1, |note| {
            note.usage = note.usage.max(usage);
            note.unexplained += i64::from(counts);
            note.is_deferred |= is_deferred;
        });
        if is_source && counts {
            self.sources.insert(key, false);
        }
    }

    fn note_report(&mut self, process: i32, path: &Path, word: &str) {
        let explained = match word {
            "deferred" => {
                self.deferring.insert(process);
                self.log.shared().unflushed.insert(process);
                return;
            }
            "flushed" => {
                let mut shared = self.log.shared();
                shared.unflushed.remove(&process);
                shared.flushed.insert(process);
                return;
            }
            "loaded" => {
                let known = self.sources.insert((process, path.to_owned()), true);
                i64::from(known == Some(false))
            }
            "searched" => 1,
            "untraced" => -1,
            _ => 0,
        };
        self.log.update(path, |note| {
            note.unexplained -= explained;
            note.is_loaded |= word == "loaded";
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
        let mut uses = vec![
            (1, "", Checked),
            (1, "", Read),
            (1, "/.rehearse/loaded", Checked),
            (1, "/.rehearse/loaded", Checked),
            (1, "", Read),
            (2, "/.rehearse/12", Checked),
        ];
        let note = note_of("/app/jobs.py", &uses);
        assert!(note.is_explained());
        assert_eq!(note.lines, [12].into());
        uses.push((3, "", Checked));
        assert!(!note_of("/app/jobs.py", &uses).is_explained());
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
    fn a_deferred_report_explains_a_file_unless_another_is_missing() {
        let log = FileLog::default();
        let mut writer = FileLogWriter::new(log.clone());
        let is_explained = |path| log.notes().unwrap()[Path::new(path)].is_explained();
        // The second process is killed by a fault.
        for process in [1, 2] {
            for path in ["/.rehearse/deferred", "/app.js", "/served.js"] {
                writer.note(process, path.into(), Read);
            }
        }
        assert!(log.awaits_reports(1));
        for path in ["/app.js/.rehearse/loaded", "/.rehearse/flushed"] {
            writer.note(1, path.into(), Checked);
        }
        assert!(!log.awaits_reports(1));
        for process in [1, 3] {
            log.await_more_reports(process);
        }
        assert!(log.awaits_reports(1) && !log.awaits_reports(3));
        assert_eq!(["/app.js", "/served.js"].map(is_explained), [true, false]);
        log.record_missing_reports();
        assert!(!is_explained("/app.js"));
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
