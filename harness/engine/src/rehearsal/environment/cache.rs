//! Keeps the result of the `prepare` commands between runs.
//!
//! An entry is a copy of the database server's data directory, so it includes roles and passwords.
//! It also has the files that the commands have written.
//! The entry's name is a digest of everything that the commands are known to depend on before they
//! run. It is valid only while the files that they then used stay the same.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rehearsal_containment::{FileLog, View};
use rehearsal_core::ids::RunId;
use rehearsal_core::private_dir::remove_tree;
use rehearsal_core::run_directory::RunDirectory;
use rehearsal_core::state::digest;
use rehearsal_core::text::hex;
use rehearsal_inputs::{CacheDirectory, Checkout, Inputs, is_ignored};
use rehearsal_manifest::{Command, Manifest};
use rehearsal_process::{Registry, Variables, cache_directory, is_allowed};
use sha2::{Digest as _, Sha256};

use super::command::display_command;
use super::written_files::{self, WrittenFiles};

const MAX_ENTRIES: usize = 8;

/// The subdirectories of the user's cache, for prepared databases and for the results of explorations.
const PREPARED: &str = "prepared";
const RESULTS: &str = "saved-results";
/// The variable that names another directory for [`RESULTS`].
const RESULTS_VARIABLE: &str = "REHEARSE_RESULTS";
pub(super) const NO_DIRECTORY: &str = "neither XDG_CACHE_HOME nor HOME is set";
const DATA: &str = "data";
/// The directory in an entry that has the written files.
const FILES: &str = "files";
const USED_FILES: &str = "used-files.json";
/// The file in an entry that holds the ID of the run that wrote it, and the digest of its data.
const RECORD: &str = "record";

/// The cache entry for one manifest's `prepare` commands. The entry may not exist yet.
pub(super) struct Cache {
    entry: PathBuf,
    inputs: Declared,
    inputs_digest: String,
    directory: CacheDirectory,
    opened: SystemTime,
}

/// An entry that is valid.
pub(super) struct Found {
    pub(super) data: PathBuf,
    /// The ID of the run that wrote the entry.
    pub(super) run: String,
    pub(super) used: Inputs,
}

impl Cache {
    /// Computes the entry's name and takes the shared lock. `format` describes the database server.
    /// It is part of the name, so that a different server gets a different entry.
    ///
    /// # Errors
    /// Returns the reason why the commands cannot be cached.
    pub(super) fn open(
        manifest: &Manifest,
        registry: &Registry,
        format: &str,
    ) -> Result<Self, String> {
        let inputs = Declared::new(manifest)?;
        let variables = registry.environment();
        let directory = cache_directory(variables).ok_or(NO_DIRECTORY)?;
        let open = || {
            let inputs_digest = inputs.digest()?;
            let commands = manifest.build.iter().chain(&manifest.prepare);
            let commands = commands.map(describe);
            let key = (
                (env!("CARGO_PKG_VERSION"), format, &inputs.root),
                inherited(variables).collect::<Vec<_>>(),
                commands.collect::<Vec<_>>(),
                &inputs_digest,
            );
            let name = hex(&Sha256::digest(format!("{key:?}")));
            let directory = CacheDirectory::open(directory.join(PREPARED), MAX_ENTRIES)?;
            io::Result::Ok((directory.entry(&name), inputs_digest, directory))
        };
        let (entry, inputs_digest, directory) = open().map_err(|error| error.to_string())?;
        Ok(Self {
            entry,
            inputs,
            inputs_digest,
            directory,
            opened: SystemTime::now(),
        })
    }

    /// Returns `None` if there is no entry, and an error if the entry is expired, outdated or damaged.
    pub(super) fn find(&self) -> io::Result<Option<Found>> {
        if !self.entry.exists() {
            return Ok(None);
        }
        if !self.directory.entries()?.contains(&self.entry) {
            return Err(io::Error::other("it has expired"));
        }
        let used: Inputs = serde_json::from_slice(&fs::read(self.entry.join(USED_FILES))?)?;
        if let Some(change) = used.find_change(&mut Checkout::new(&self.inputs.root)?) {
            return Err(io::Error::other(change.to_string()));
        }
        let data = self.entry.join(DATA);
        let record = fs::read_to_string(self.entry.join(RECORD))?;
        match record.split_once(' ') {
            Some((run, expected)) if expected == entry_digest(&self.entry)? => {
                let run = run.to_owned();
                Ok(Some(Found { data, run, used }))
            }
            _ => Err(io::Error::other("its files are damaged")),
        }
    }

    /// Makes the changes of the commands in `view`. Call this only after [`Self::find`].
    pub(super) fn restore_files(&self, view: Option<&View>) -> io::Result<()> {
        view.map_or(Ok(()), |view| {
            written_files::restore(&self.entry.join(FILES), view)
        })
    }

    /// Removes an unusable entry. If that fails, the next run also finds the entry unusable.
    pub(super) fn discard(&self) {
        let _ = remove_tree(&self.entry);
    }

    /// Creates the entry from the `data` and the `view` that `run` has prepared, and evicts old entries.
    pub(super) fn store(
        self,
        data: &Path,
        view: Option<&View>,
        log: &FileLog,
        run: &RunId,
    ) -> io::Result<()> {
        let mut files = log.notes().ok_or_else(|| {
            io::Error::other("the harness cannot see which files the commands read")
        })?;
        let written = view
            .map(|view| WrittenFiles::new(view, &mut files))
            .transpose()?;
        let mut checkout = Checkout::new(&self.inputs.root)?;
        let used = Inputs::new(&files, run.as_str(), &mut checkout)?;
        used.check_unchanged_since(self.opened)?;
        // The entry's name was computed before the commands ran, and must still describe their
        // inputs.
        if self.inputs.digest()? != self.inputs_digest {
            return Err(io::Error::other("its `inputs` changed during `prepare`"));
        }
        let unfinished = self.entry.with_extension(run.as_str());
        let write = || {
            copy_tree(data, &unfinished.join(DATA))?;
            written
                .iter()
                .try_for_each(|written| written.save(&unfinished.join(FILES)))?;
            let record = format!("{run} {}", entry_digest(&unfinished)?);
            fs::write(unfinished.join(RECORD), record)?;
            fs::write(unfinished.join(USED_FILES), serde_json::to_vec(&used)?)?;
            fs::rename(&unfinished, &self.entry)
        };
        if let Err(error) = write() {
            let _ = remove_tree(&unfinished);
            // A concurrent run may have stored the same entry first.
            if !self.entry.exists() {
                return Err(error);
            }
        }
        self.directory.close()
    }
}

/// Removes all cached databases and results, unless a run is using them. Returns the removed paths.
pub fn clean_cache(variables: &Variables) -> io::Result<Vec<PathBuf>> {
    let prepared = cache_directory(variables).map(|directory| directory.join(PREPARED));
    let mut removed = Vec::new();
    for directory in prepared.into_iter().chain(results_directory(variables)) {
        removed.extend(CacheDirectory::clear(&directory)?);
    }
    Ok(removed)
}

pub(super) fn results_directory(variables: &Variables) -> Option<PathBuf> {
    let chosen = variables.get(OsStr::new(RESULTS_VARIABLE));
    // Eviction removes subdirectories, so the cache never is a directory that the user has named.
    let chosen = chosen.and_then(|directory| std::path::absolute(directory).ok());
    Some(chosen.or_else(|| cache_directory(variables))?.join(RESULTS))
}

/// Returns the variables that the processes inherit, and that can change a result.
pub(super) fn inherited(variables: &Variables) -> impl Iterator<Item = (&OsString, &OsString)> {
    let variables = variables.iter();
    variables.filter(|(name, _)| is_allowed(name) && *name != "TERM" && *name != "TMPDIR")
}

/// Renders a command with the names of its placeholders, whose values differ in every run.
fn describe(command: &Command) -> String {
    let rendered = command.render(&|name: &str| Some(format!("${{{name}}}")));
    format!("{rendered:?} {:?}", command.image)
}

/// The files that the manifest names as inputs of the `prepare` commands.
struct Declared {
    root: PathBuf,
    patterns: Vec<String>,
    /// The words of the commands. A word that names a file, such as a script, is an input too.
    words: Vec<String>,
}

impl Declared {
    fn new(manifest: &Manifest) -> Result<Self, String> {
        let root = Path::new(".").join(&manifest.root).canonicalize();
        let root = root.map_err(|error| error.to_string())?;
        let mut patterns = Vec::new();
        let mut words = Vec::new();
        for command in &manifest.prepare {
            let missing = || format!("`{}` has no `inputs`", display_command(command));
            patterns.extend(command.inputs.clone().ok_or_else(missing)?);
            let lookup = |name: &str| (name == "root").then(|| ".".to_owned());
            words.extend(command.words.iter().flat_map(|word| word.render(&lookup)));
        }
        Ok(Self {
            root,
            patterns,
            words,
        })
    }

    /// Returns one digest of the paths and contents of all inputs. Fails if a pattern matches
    /// no file.
    fn digest(&self) -> io::Result<String> {
        let files = self.words.iter().map(|word| self.root.join(word));
        let mut paths: BTreeSet<PathBuf> = files.filter(|path| path.is_file()).collect();
        let root = PathBuf::from(glob::Pattern::escape(&self.root.to_string_lossy()));
        for pattern in &self.patterns {
            let invalid = |reason: &dyn std::fmt::Display| {
                io::Error::other(format!("the input `{pattern}` {reason}"))
            };
            // A path such as `app/[id].sql` is not meant as a glob if it exists.
            if self.root.join(pattern).exists() {
                paths.insert(self.root.join(pattern));
                continue;
            }
            // A final `**` matches only directories, which would leave out the files next to them.
            let files = if pattern.ends_with("**") { "/*" } else { "" };
            let full = root.join(format!("{pattern}{files}"));
            let matches = glob::glob(&full.to_string_lossy());
            let matches =
                matches.map_err(|error| invalid(&format!("is invalid: {}", error.msg)))?;
            let matches = matches.collect::<Result<Vec<_>, _>>();
            let matches = matches.map_err(io::Error::other)?;
            if matches.is_empty() {
                return Err(invalid(&"matches no file"));
            }
            paths.extend(matches);
        }
        let mut listing = Vec::new();
        let mut visited = BTreeSet::new();
        for path in paths {
            let below_root = path.strip_prefix(&self.root).unwrap_or(&path);
            if !is_ignored(below_root) && !path.ancestors().any(RunDirectory::is_at) {
                list(&path, &path, &mut visited, &mut listing)?;
            }
        }
        digest(format!("{listing:?}").as_bytes())
    }
}

/// Returns one digest of what an entry restores. A saved link can lead anywhere, so none is followed.
fn entry_digest(entry: &Path) -> io::Result<String> {
    let mut listing = Vec::new();
    let mut pending = Vec::from([DATA, FILES].map(|name| entry.join(name)));
    while let Some(path) = pending.pop() {
        let content = match fs::read_link(&path) {
            Ok(target) => target.to_string_lossy().into_owned(),
            Err(_) if path.is_file() => File::open(&path).and_then(digest)?,
            Err(_) if path.is_dir() => {
                pending.extend(children(&path)?);
                String::new()
            }
            Err(_) => continue,
        };
        listing.push((
            path.strip_prefix(entry).unwrap_or(&path).to_owned(),
            content,
        ));
    }
    digest(format!("{listing:?}").as_bytes())
}

/// Adds `name` and the digest of the file at `path` to `listing`. Follows symbolic links, and lists
/// the contents of each directory once.
fn list(
    path: &Path,
    name: &Path,
    visited: &mut BTreeSet<PathBuf>,
    listing: &mut Vec<(PathBuf, String)>,
) -> io::Result<()> {
    let unreadable = |error| io::Error::other(format!("cannot read {}: {error}", path.display()));
    let content = if path.is_file() {
        File::open(path).and_then(digest).map_err(unreadable)?
    } else {
        let target = fs::read_link(path).unwrap_or_default();
        target.to_string_lossy().into_owned()
    };
    listing.push((name.to_owned(), content));
    if path.is_dir() && visited.insert(path.canonicalize()?) {
        for child in children(path).map_err(unreadable)? {
            let last = child.file_name().filter(|last| !is_ignored(last));
            if let Some(last) = last.filter(|_| !RunDirectory::is_at(&child)) {
                list(&child, &name.join(last), visited, listing)?;
            }
        }
    }
    Ok(())
}

fn children(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    // Digests depend on the order, which `read_dir` leaves open.
    paths.sort();
    Ok(paths)
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        return fs::copy(from, to).map(drop);
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        copy_tree(&from.join(&name), &to.join(&name))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_changes_with_every_input() {
        for pattern in ["sql", "sql/**", "**/*.sql"] {
            let root = tempfile::tempdir().unwrap();
            let inputs = Declared {
                root: root.path().to_owned(),
                patterns: vec![pattern.to_owned()],
                words: vec!["python3".to_owned(), "seed.py".to_owned()],
            };
            assert!(inputs.digest().is_err(), "{pattern} matches no file");
            let write = |name: &str, text: &str| {
                let path = root.path().join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
                inputs.digest().unwrap()
            };
            let mut digests = vec![
                write("sql/1.sql", "a"),
                write("sql/1.sql", "b"),
                write("sql/more/2.sql", "b"),
                write("seed.py", "a"),
            ];
            assert_eq!(write("sql/__pycache__/1.pyc", "a"), digests[3]);
            assert_eq!(write("README", "a"), digests[3]);
            let run = "sql/20270101-000000-abcdef";
            drop(RunDirectory::create(&root.path().join(run)).unwrap());
            assert_eq!(write(&format!("{run}/slow.sql"), "a"), digests[3]);
            fs::remove_file(root.path().join("sql/1.sql")).unwrap();
            digests.push(inputs.digest().unwrap());
            assert_eq!(BTreeSet::from_iter(digests).len(), 5, "{pattern}");
        }
    }
}
