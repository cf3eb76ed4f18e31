//! The parts of the files that a result depends on.
//!
//! | Use | The result depends on |
//! |---|---|
//! | A path was looked for, or only written | Whether it exists |
//! | A file was read or checked | Its content |
//! | A source file was loaded at startup | Its top level, and the functions that ran |
//! | A job ran another function of that file | Its content |
//! | A directory was listed | Its entries, or only its modules if imports have listed it |

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fmt, io};

use rehearsal_containment::{FileNote, FileNotes, FileUse};
use serde::{Deserialize, Serialize};

use crate::checkout::{Checkout, is_ignored};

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

/// What some processes have found in the files that they used.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Inputs {
    /// The paths in the project are relative, so that another checkout has the same ones.
    files: BTreeMap<PathBuf, Fingerprint>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Fingerprint {
    Missing,
    Present,
    Entries(BTreeSet<String>),
    Modules(BTreeSet<String>),
    Content(String),
    Source(Source),
}

/// The parts of a source file that have run. See [`crate::outline::Outline`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Source {
    content: String,
    top: String,
    plain: BTreeMap<String, String>,
    bodies: BTreeMap<String, String>,
}

/// How a checkout compares with some [`Inputs`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Freshness {
    Same,
    /// Source files differ, but only in functions that have not run.
    Edited,
    Stale(Change),
}

/// The first difference that makes a result stale.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Added(PathBuf),
    Removed(PathBuf),
    Content(PathBuf),
    TopLevel(PathBuf),
    /// The body of a function that has run. Its name is empty if it has none.
    Function(PathBuf, String),
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Added(path) => write!(f, "{} is new", path.display()),
            Self::Removed(path) => write!(f, "{} is gone", path.display()),
            Self::TopLevel(path) => write!(f, "the top level of {} has changed", path.display()),
            Self::Function(path, name) if !name.is_empty() => {
                write!(f, "`{name}` in {} has changed", path.display())
            }
            Self::Content(path) | Self::Function(path, _) => {
                write!(f, "{} has changed", path.display())
            }
        }
    }
}

impl Inputs {
    /// Looks at the files in the `notes` of the run with the ID `run`.
    pub fn new(notes: &FileNotes, run: &str, checkout: &mut Checkout) -> Self {
        let files = relevant(notes, run, checkout.root().to_owned()).map(|(path, note)| {
            let source = Source::read(&path, note, checkout).map(Fingerprint::Source);
            let fingerprint = source.unwrap_or_else(|| Fingerprint::read(&path, note, checkout));
            (path, fingerprint)
        });
        Self {
            files: files.collect(),
        }
    }

    /// Returns what the `notes` of a job add to these inputs, which are those of the startup.
    ///
    /// A job depends on the whole of each file in which it has run a function of its own. That covers
    /// names that it looks up at run time, and costs few reruns more than a choice by function would.
    #[must_use]
    pub fn additions(&self, notes: &FileNotes, run: &str, checkout: &mut Checkout) -> Self {
        let mut files = BTreeMap::new();
        for (path, note) in relevant(notes, run, checkout.root().to_owned()) {
            let shared = self.files.get(&path);
            if let Some(Fingerprint::Source(startup)) = shared
                && Source::read(&path, note, checkout).is_some_and(|own| {
                    own.bodies
                        .keys()
                        .all(|key| startup.bodies.contains_key(key))
                })
            {
                continue;
            }
            let own = Fingerprint::read(&path, note, checkout);
            if shared != Some(&own) {
                files.insert(path, own);
            }
        }
        Self { files }
    }

    /// Checks that the processes have seen the files as they are recorded here.
    ///
    /// # Errors
    /// Names a file that has changed since the processes `started`.
    pub fn check_unchanged_since(
        &self,
        started: SystemTime,
        checkout: &Checkout,
    ) -> io::Result<()> {
        let read = self.files.iter().filter(|(_, fingerprint)| {
            matches!(
                fingerprint,
                Fingerprint::Content(_) | Fingerprint::Source(_)
            )
        });
        let mut paths = read.map(|(path, _)| path);
        match paths.find(|path| checkout.has_changed_since(path, started)) {
            Some(path) => Err(io::Error::other(format!(
                "{} changed during the run",
                path.display()
            ))),
            None => Ok(()),
        }
    }

    /// Compares these inputs with the files in `checkout`.
    pub fn compare(&self, checkout: &mut Checkout) -> Freshness {
        let mut freshness = Freshness::Same;
        // A file of the project is the better explanation, and a relative path sorts last.
        for (path, fingerprint) in self.files.iter().rev() {
            match fingerprint.compare(path, checkout) {
                Freshness::Same => {}
                Freshness::Edited => freshness = Freshness::Edited,
                stale @ Freshness::Stale(_) => return stale,
            }
        }
        freshness
    }
}

/// Returns the notes that a result can depend on, with the paths as [`Inputs`] keeps them.
fn relevant<'a>(
    notes: &'a FileNotes,
    run: &'a str,
    root: PathBuf,
) -> impl Iterator<Item = (PathBuf, &'a FileNote)> {
    notes.iter().filter_map(move |(path, note)| {
        let own = path.strip_prefix(&root).ok();
        let is_machine = own.is_none() && MACHINE.iter().any(|top| path.starts_with(top));
        // Resolving a path checks each directory above it.
        let is_above = root.starts_with(path) && note.usage != FileUse::Read;
        // The harness's own files, such as its certificate, are new in each run.
        let is_harness = path.to_string_lossy().contains(run);
        let path = own.unwrap_or(path);
        let is_log = note.usage == FileUse::Appended;
        (!is_machine && !is_above && !is_harness && !is_log && !is_ignored(path))
            .then(|| (path.to_owned(), note))
    })
}

impl Fingerprint {
    fn read(path: &Path, note: &FileNote, checkout: &mut Checkout) -> Self {
        let Some(metadata) = checkout.metadata(path) else {
            return Self::Missing;
        };
        match (metadata.is_dir(), note.usage) {
            (true, FileUse::Read) if note.is_explained() => Self::Modules(checkout.modules(path)),
            (true, FileUse::Read) => Self::Entries(checkout.entries(path)),
            (true, _) | (false, FileUse::Written) => Self::Present,
            (false, _) => checkout.digest(path).map_or(Self::Present, Self::Content),
        }
    }

    fn compare(&self, path: &Path, checkout: &mut Checkout) -> Freshness {
        let change = match (self, checkout.metadata(path)) {
            (Self::Missing, None) | (Self::Present, Some(_)) => None,
            (Self::Missing, Some(_)) => Some(Change::Added(path.to_owned())),
            (_, None) => Some(Change::Removed(path.to_owned())),
            (Self::Entries(names), _) => compare_names(path, names, &checkout.entries(path)),
            (Self::Modules(names), _) => compare_names(path, names, &checkout.modules(path)),
            (Self::Content(content) | Self::Source(Source { content, .. }), _)
                if checkout.digest(path).as_ref() == Some(content) =>
            {
                None
            }
            (Self::Content(_), _) => Some(Change::Content(path.to_owned())),
            (Self::Source(source), _) => {
                let change = source.find_change(path, checkout);
                return change.map_or(Freshness::Edited, Freshness::Stale);
            }
        };
        change.map_or(Freshness::Same, Freshness::Stale)
    }
}

fn compare_names(
    directory: &Path,
    before: &BTreeSet<String>,
    after: &BTreeSet<String>,
) -> Option<Change> {
    let added = after.difference(before).next();
    let removed = before.difference(after).next();
    let added = added.map(|name| Change::Added(directory.join(name)));
    added.or(removed.map(|name| Change::Removed(directory.join(name))))
}

impl Source {
    /// Returns `None` unless a hook has reported all that ran in the file.
    fn read(path: &Path, note: &FileNote, checkout: &mut Checkout) -> Option<Self> {
        let outline = note.is_explained().then(|| checkout.outline(path))??;
        let bodies = outline.functions_at(&note.lines);
        Some(Self {
            content: checkout.digest(path)?,
            top: outline.top.clone(),
            plain: outline.plain.clone(),
            bodies: bodies
                .map(|(key, function)| (key.clone(), function.body.clone()))
                .collect(),
        })
    }

    fn find_change(&self, path: &Path, checkout: &mut Checkout) -> Option<Change> {
        let Some(outline) = checkout.outline(path) else {
            return Some(Change::Content(path.to_owned()));
        };
        // Another module may import a plain function, so each must stay.
        let mut plain = self.plain.iter();
        if outline.top != self.top || plain.any(|(name, old)| outline.plain.get(name) != Some(old))
        {
            return Some(Change::TopLevel(path.to_owned()));
        }
        let (key, _) = self.bodies.iter().find(|(key, old)| {
            let function = outline.functions.get(*key);
            function.is_none_or(|function| function.body != **old)
        })?;
        let name = key.rsplit_once('#').map_or("", |(name, _)| name);
        Some(Change::Function(path.to_owned(), name.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rehearsal_containment::FileUse::{Appended, Checked, Read, Written};
    use rehearsal_containment::{FileLog, FileLogWriter};

    use super::*;

    const JOBS: &str =
        "LIMIT = 1\ndef setup():\n    a\ndef charge():\n    b\ndef unused():\n    c\n";

    fn project() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("migrations")).unwrap();
        for name in ["jobs.py", "untraced.py", "lazy.py", "out"] {
            fs::write(root.path().join(name), JOBS).unwrap();
        }
        let script = format!("#!{}/python", root.path().display());
        fs::write(root.path().join("run"), script).unwrap();
        root
    }

    fn notes(root: &Path, uses: &[(&str, FileUse)]) -> FileNotes {
        let log = FileLog::default();
        let mut writer = FileLogWriter::new(log.clone());
        for (name, usage) in uses {
            writer.note(1, root.join(name), *usage);
        }
        log.notes().unwrap()
    }

    /// Returns the inputs of the startup, and the additions of a job.
    fn record(root: &Path) -> [Inputs; 2] {
        let mut checkout = Checkout::new(root).unwrap();
        let mut uses = vec![
            (".rehearse/searched", Checked),
            ("", Read),
            ("migrations", Read),
            ("run", Read),
            ("local.py", Checked),
            ("untraced.py", Checked),
            ("jobs.py", Checked),
            ("jobs.py/.rehearse/loaded", Checked),
            ("jobs.py/.rehearse/2", Checked),
            ("log", Appended),
            ("out", Written),
            ("the-run-id.pem", Read),
        ];
        let startup = Inputs::new(&notes(root, &uses), "the-run-id", &mut checkout);
        let same = startup.additions(&notes(root, &uses), "the-run-id", &mut checkout);
        assert_eq!(same.files, BTreeMap::new());
        uses.extend([
            ("jobs.py/.rehearse/4", Checked),
            ("lazy.py", Checked),
            ("lazy.py/.rehearse/loaded", Checked),
            ("mail.txt", Read),
        ]);
        let job = startup.additions(&notes(root, &uses), "the-run-id", &mut checkout);
        [startup, job]
    }

    fn describe(inputs: &Inputs, root: &Path) -> String {
        match inputs.compare(&mut Checkout::new(root).unwrap()) {
            Freshness::Same => "same".to_owned(),
            Freshness::Edited => "edited".to_owned(),
            Freshness::Stale(change) => change.to_string(),
        }
    }

    #[test]
    fn a_change_affects_the_startup_or_a_job_or_nothing() {
        let whole = "jobs.py has changed";
        let top = "the top level of jobs.py has changed";
        for (name, [old, new], expected) in [
            ("README.md", ["", ""], ["same", "same"]),
            ("reports/run/report.txt", ["", ""], ["same", "same"]),
            ("migrations/__pycache__", ["", ""], ["same", "same"]),
            ("log", ["", ""], ["same", "same"]),
            ("out", ["c\n", "d\n"], ["same", "same"]),
            ("the-run-id.pem", ["", ""], ["same", "same"]),
            ("jobs.py", ["  b", "  d"], ["edited", whole]),
            (
                "jobs.py",
                ["def unused", "def new():\n    d\ndef unused"],
                ["edited", whole],
            ),
            (
                "jobs.py",
                ["  a", "  d"],
                ["`setup` in jobs.py has changed", whole],
            ),
            ("jobs.py", ["= 1", "= 2"], [top, whole]),
            ("jobs.py", ["unused", "renamed"], [top, whole]),
            ("jobs.py", ["  c", "  (c"], [whole, whole]),
            (
                "untraced.py",
                ["  c", "  d"],
                ["untraced.py has changed", "same"],
            ),
            ("lazy.py", ["  c", "  d"], ["same", "lazy.py has changed"]),
            ("mail.txt", ["", ""], ["same", "mail.txt is new"]),
            ("local.py", ["", ""], ["local.py is new", "same"]),
            ("json/__init__.py", ["", ""], ["json is new", "same"]),
            (
                "migrations/2.sql",
                ["", ""],
                ["migrations/2.sql is new", "same"],
            ),
        ] {
            let root = project();
            let recorded = record(root.path());
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, JOBS.replace(old, new)).unwrap();
            let found = recorded.map(|inputs| describe(&inputs, root.path()));
            assert_eq!(found, expected, "{name}: {new}");
        }
    }

    #[test]
    fn a_checkout_at_another_path_has_the_same_inputs() {
        let recorded = record(project().path());
        let other = project();
        assert_eq!(
            recorded.map(|inputs| describe(&inputs, other.path())),
            ["same", "same"]
        );
    }

    #[test]
    fn a_file_that_changes_during_the_run_rules_out_the_cache() {
        let root = project();
        let [startup, _] = record(root.path());
        let checkout = Checkout::new(root.path()).unwrap();
        let check = |started| startup.check_unchanged_since(started, &checkout);
        assert!(check(SystemTime::now()).is_ok());
        assert!(check(SystemTime::UNIX_EPOCH).is_err());
    }
}
