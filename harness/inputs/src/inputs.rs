//! The parts of the files that a result depends on.
//!
//! | Use | The result depends on |
//! |---|---|
//! | Any | Whether the file exists, its type and its mode |
//! | A link was followed | Its target |
//! | A file was read or checked | Its content |
//! | A source file was loaded at startup | Its top level, and the functions that ran |
//! | A job ran another function of that file | Its content |
//! | A directory was listed | Its entries, or only its modules if imports have listed it |

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fmt, fs, io};

use rehearsal_containment::{FileNote, FileNotes, FileUse};
use serde::{Deserialize, Serialize};

use crate::checkout::{Checkout, End, relative};
use crate::used::used_files;

/// The bits of a mode that depend on the umask with which a checkout was made.
const UMASK: u32 = 0o022;

/// What some processes have found in the files that they used.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Inputs {
    /// The root of the checkout in which the processes ran.
    root: PathBuf,
    /// The paths in the repository start at the root, so that another checkout has the same ones.
    files: BTreeMap<PathBuf, Fingerprint>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Fingerprint {
    Missing,
    /// A digest of the target.
    Link(String),
    /// The type and the mode of a file, and the part that matters.
    Found(u32, Part),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Part {
    None,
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
    bodies: BTreeMap<String, String>,
}

/// The first difference that makes a result stale.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Added(PathBuf),
    Removed(PathBuf),
    Mode(PathBuf),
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
            Self::Mode(path) => write!(f, "the mode of {} has changed", path.display()),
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
    ///
    /// # Errors
    /// If the processes may have read more files than can be compared.
    pub fn new(notes: &FileNotes, run: &str, checkout: &mut Checkout) -> io::Result<Self> {
        let mut inputs = Self::empty(checkout);
        for (file, note) in used_files(notes, run, checkout)? {
            let path = checkout.name_of(&file);
            let mut fingerprint = Fingerprint::read(&path, &note, checkout);
            if let Fingerprint::Found(_, part @ Part::Content(_)) = &mut fingerprint
                && let Some(source) = Source::read(&path, &note, checkout)
            {
                *part = Part::Source(source);
            }
            inputs.files.insert(path, fingerprint);
        }
        Ok(inputs)
    }

    fn empty(checkout: &Checkout) -> Self {
        Self {
            root: checkout.root().to_owned(),
            files: BTreeMap::new(),
        }
    }

    /// Returns what the `notes` of a job add to these inputs, which are those of the startup.
    ///
    /// A job depends on the whole of each file in which it has run a function of its own. That covers
    /// names that it looks up at run time, and costs few reruns more than a choice by function would.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub fn additions(
        &self,
        notes: &FileNotes,
        run: &str,
        checkout: &mut Checkout,
    ) -> io::Result<Self> {
        let mut additions = Self::empty(checkout);
        for (file, note) in used_files(notes, run, checkout)? {
            let path = checkout.name_of(&file);
            let shared = self.files.get(&path);
            if let Some(Fingerprint::Found(_, Part::Source(startup))) = shared
                && startup.covers(&path, &note, checkout)
            {
                continue;
            }
            let own = Fingerprint::read(&path, &note, checkout);
            if shared != Some(&own) {
                additions.files.insert(path, own);
            }
        }
        Ok(additions)
    }

    /// Returns a file in `notes` whose content none of the `known` inputs covers.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub fn find_unknown(
        known: &[&Self],
        notes: &FileNotes,
        run: &str,
        checkout: &mut Checkout,
    ) -> io::Result<Option<PathBuf>> {
        // The old version of a rollout reaches the packages of the new one through links.
        let root = checkout.root().to_owned();
        let reached = LazyCell::new(|| {
            let names = known.iter().flat_map(|inputs| inputs.files.keys());
            let reached = names.filter_map(|name| {
                let file = root.join(name).canonicalize().ok()?;
                Some((file, name))
            });
            reached.collect::<BTreeMap<_, _>>()
        });
        for (file, note) in used_files(notes, run, checkout)? {
            let path = checkout.name_of(&file);
            let has_content = checkout.link(&path).is_none()
                && checkout
                    .metadata(&path)
                    .is_some_and(|found| found.is_file())
                && note.usage != FileUse::Written;
            let mut is_covered = |name: &Path| {
                let mut all = known.iter().filter_map(|inputs| inputs.files.get(name));
                all.any(|fingerprint| match fingerprint {
                    Fingerprint::Found(_, Part::Source(source)) => {
                        source.covers(name, &note, checkout)
                    }
                    _ => true,
                })
            };
            if has_content
                && !is_covered(&path)
                && !reached.get(&file).is_some_and(|name| is_covered(name))
            {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    /// Checks that the processes have seen the files as they are recorded here.
    ///
    /// # Errors
    /// Names a file that has changed since the processes `started`.
    pub fn check_unchanged_since(&self, started: SystemTime) -> io::Result<()> {
        for (path, fingerprint) in &self.files {
            let found = |path: &Path| fs::symlink_metadata(self.root.join(path)).ok();
            let is_new = |path: &PathBuf| {
                found(path).is_some_and(|found| found.created().ok() > Some(started))
            };
            let changed = match fingerprint {
                Fingerprint::Missing | Fingerprint::Found(_, Part::None) => None,
                Fingerprint::Found(_, Part::Entries(names) | Part::Modules(names)) => {
                    names.iter().map(|name| path.join(name)).find(is_new)
                }
                Fingerprint::Link(_)
                | Fingerprint::Found(_, Part::Content(_) | Part::Source(_)) => {
                    let is_changed = found(path).is_some_and(|found| changed_at(&found) > started);
                    is_changed.then(|| path.clone())
                }
            };
            if let Some(path) = changed {
                let path = path.display();
                return Err(io::Error::other(format!("{path} changed during the run")));
            }
        }
        Ok(())
    }

    /// Compares these inputs with the files in `checkout`.
    pub fn find_change(&self, checkout: &mut Checkout) -> Option<Change> {
        // A file of the project is the better explanation, and a relative path sorts last.
        self.files.iter().rev().find_map(|(path, fingerprint)| {
            let change = fingerprint.find_change(path, checkout);
            change.or_else(|| fingerprint.find_change(&self.counterpart(path, checkout)?, checkout))
        })
    }

    /// Returns the other file that a `path` outside the repository may mean in a checkout at another place.
    /// The processes may have found it from the root, as with `../libs`.
    fn counterpart(&self, path: &Path, checkout: &mut Checkout) -> Option<PathBuf> {
        if path.is_relative() || self.root == checkout.root() {
            return None;
        }
        let from_root = relative(path, &self.root);
        let parts = from_root.components();
        let ups = parts.clone().filter(|part| *part == Component::ParentDir);
        let neighbor: PathBuf = parts.clone().take(ups.count() + 1).collect();
        checkout.metadata(&neighbor)?;
        let End::File(file) = checkout.follow(&neighbor).end else {
            return None;
        };
        (!path.starts_with(file)).then_some(from_root)
    }
}

/// Returns the time of the last change. Unlike the time of modification, no program can set it.
fn changed_at(file: &fs::Metadata) -> SystemTime {
    let seconds = Duration::from_secs(file.ctime().try_into().unwrap_or_default());
    let nanoseconds = Duration::from_nanos(file.ctime_nsec().try_into().unwrap_or_default());
    SystemTime::UNIX_EPOCH + seconds + nanoseconds
}

impl Fingerprint {
    fn read(path: &Path, note: &FileNote, checkout: &mut Checkout) -> Self {
        if let Some(link) = Self::read_link(path, checkout) {
            return link;
        }
        let Some(found) = checkout.metadata(path) else {
            return Self::Missing;
        };
        let is_read = note.usage >= FileUse::Read;
        let part = match found.is_dir() {
            true if is_read && note.is_explained() => Part::Modules(checkout.modules(path)),
            true if is_read => Part::Entries(checkout.entries(path)),
            false if note.usage != FileUse::Written => {
                checkout.digest(path).map_or(Part::None, Part::Content)
            }
            _ => Part::None,
        };
        Self::Found(found.mode() & !UMASK, part)
    }

    fn read_link(path: &Path, checkout: &mut Checkout) -> Option<Self> {
        let target = checkout.link(path)?;
        Some(Self::Link(checkout.digest_text(&target.to_string_lossy())))
    }

    fn find_change(&self, path: &Path, checkout: &mut Checkout) -> Option<Change> {
        let change: fn(PathBuf) -> Change = match (self, checkout.metadata(path)) {
            (Self::Link(_), _) if Self::read_link(path, checkout).as_ref() == Some(self) => {
                return None;
            }
            (Self::Missing, None) => return None,
            (Self::Missing, Some(_)) => Change::Added,
            (Self::Link(_), _) => Change::Content,
            (Self::Found(..), None) => Change::Removed,
            (Self::Found(mode, _), Some(found)) if found.mode() & !UMASK != *mode => Change::Mode,
            (Self::Found(_, part), Some(_)) => return part.find_change(path, checkout),
        };
        Some(change(path.to_owned()))
    }
}

impl Part {
    fn find_change(&self, path: &Path, checkout: &mut Checkout) -> Option<Change> {
        match self {
            Self::None => None,
            Self::Entries(names) => compare_names(path, names, &checkout.entries(path)),
            Self::Modules(names) => compare_names(path, names, &checkout.modules(path)),
            Self::Content(content) | Self::Source(Source { content, .. })
                if checkout.digest(path).as_ref() == Some(content) =>
            {
                None
            }
            Self::Content(_) => Some(Change::Content(path.to_owned())),
            Self::Source(source) => source.find_change(path, checkout),
        }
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
            bodies: bodies
                .map(|(key, function)| (key.clone(), function.body.clone()))
                .collect(),
        })
    }

    /// Returns whether no other function has run according to `note`.
    fn covers(&self, path: &Path, note: &FileNote, checkout: &mut Checkout) -> bool {
        Self::read(path, note, checkout)
            .is_some_and(|other| other.bodies.keys().all(|key| self.bodies.contains_key(key)))
    }

    fn find_change(&self, path: &Path, checkout: &mut Checkout) -> Option<Change> {
        let Some(outline) = checkout.outline(path) else {
            return Some(Change::Content(path.to_owned()));
        };
        if outline.top != self.top {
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
mod tests;
