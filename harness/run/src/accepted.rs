//! Reads and writes *accepted results*: saved results that later runs must match. `--accept` saves
//! them to a file, and `--check` compares new results with that file. In this module, `mark` means
//! the result of one test, such as `survived` or `caught`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use rehearsal_core::private_dir::create_output_dir;
use rehearsal_core::redact::redactor;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Exit;

/// The category of an entry in an accepted-results file, such as a kind of fault or mutant.
pub trait EntryKind: Clone + fmt::Debug + Serialize + DeserializeOwned {
    /// The result of one test, such as `survived` or `caught`.
    type Mark: Copy + Eq + fmt::Debug + fmt::Display + Serialize + DeserializeOwned;

    /// The default path of the accepted-results file, relative to the manifest's directory.
    const DEFAULT_FILE: &'static str;

    /// Returns the exit status to use if the new result, `mark`, is worse than `accepted`. Returns
    /// `None` otherwise.
    fn regression(mark: Self::Mark, accepted: Option<Self::Mark>) -> Option<Exit>;
}

/// The contents of an accepted-results file.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(bound = "", deny_unknown_fields)]
pub struct Accepted<S: EntryKind> {
    /// The results, keyed by the name of the test.
    pub results: BTreeMap<String, Entry<S>>,
}

/// One accepted result.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(bound = "")]
pub struct Entry<S: EntryKind> {
    pub kind: S,
    pub mark: S::Mark,
    /// The rule or scenario that determined the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

/// A result that is worse than the accepted one.
#[derive(Debug, PartialEq, Eq)]
pub struct Regression {
    pub exit: Exit,
    pub name: String,
    now: String,
    accepted: Option<String>,
}

impl<S: EntryKind> Accepted<S> {
    /// Reads an accepted-results file.
    ///
    /// # Errors
    /// Fails if the file cannot be read or has the wrong format, for example because a different
    /// command wrote it.
    pub fn read(path: &Path) -> Result<Self, FileError> {
        read_json(path)
    }

    /// Writes the results to `path`.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn write(&self, path: &Path) -> Result<(), FileError> {
        write_json(path, self)
    }

    /// Lists the entries in `current_results` that are worse than the accepted ones. A missing
    /// entry also counts if `is_required` returns true for it.
    pub fn regressions(
        &self,
        current_results: &Self,
        is_required: impl Fn(&str, &S) -> bool,
    ) -> Vec<Regression> {
        let worse = current_results.results.iter().filter_map(|(name, entry)| {
            let accepted = self.results.get(name).map(|accepted| accepted.mark);
            let exit = S::regression(entry.mark, accepted)?;
            Some(self.regression(exit, name, entry.mark))
        });
        let removed = self.results.iter().filter(|(name, entry)| {
            !current_results.results.contains_key(*name) && is_required(name, &entry.kind)
        });
        let removed =
            removed.map(|(name, _)| self.regression(Exit::Failed, name, "no longer exists"));
        worse.chain(removed).collect()
    }

    /// Creates a `Regression` for the entry called `name`. `now` is that entry's result in the
    /// current run.
    pub fn regression(&self, exit: Exit, name: &str, now: impl fmt::Display) -> Regression {
        Regression {
            exit,
            name: name.to_owned(),
            now: now.to_string(),
            accepted: self.results.get(name).map(|entry| entry.mark.to_string()),
        }
    }
}

impl<S: EntryKind> Default for Accepted<S> {
    fn default() -> Self {
        Self::from_iter([])
    }
}

impl<S: EntryKind> FromIterator<(String, Entry<S>)> for Accepted<S> {
    fn from_iter<I: IntoIterator<Item = (String, Entry<S>)>>(results: I) -> Self {
        Self {
            results: results.into_iter().collect(),
        }
    }
}

impl<S: EntryKind> Entry<S> {
    /// Creates an entry in which `by` is `None`.
    pub fn new(kind: S, mark: S::Mark) -> Self {
        Self {
            kind,
            mark,
            by: None,
        }
    }
}

impl fmt::Display for Regression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} ", self.name, self.now)?;
        match &self.accepted {
            Some(accepted) => write!(f, "(accepted: {accepted})"),
            None => f.write_str("(not in the accepted results)"),
        }
    }
}

/// An error reading or writing a results file.
#[derive(Debug, thiserror::Error, miette::Diagnostic)]
#[error("cannot {action} {}: {cause}", .path.display())]
pub struct FileError {
    action: &'static str,
    path: PathBuf,
    cause: io::Error,
}

impl FileError {
    pub fn new(action: &'static str, path: &Path, cause: impl Into<io::Error>) -> Self {
        Self {
            action,
            path: path.to_owned(),
            cause: cause.into(),
        }
    }
}

pub fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T, FileError> {
    let text = fs::read(path).map_err(|error| FileError::new("read", path, error))?;
    serde_json::from_slice(&text).map_err(|error| FileError::new("read", path, error))
}

pub fn write_json(path: &Path, value: &impl Serialize) -> Result<(), FileError> {
    let text = serde_json::to_string_pretty(value);
    let text = text.map_err(|error| FileError::new("write", path, error))?;
    write_file(path, &(text + "\n"))
}

/// Like [`write_json`], but redacts the secrets of the system under test, and replaces the file
/// atomically. A run that is killed therefore never leaves half a file.
pub fn replace_json(path: &Path, value: &impl Serialize) -> Result<(), FileError> {
    let text = serde_json::to_string_pretty(value);
    let text = text.map_err(|error| FileError::new("write", path, error))?;
    let temporary = path.with_extension("partial");
    write_file(&temporary, &redactor().json(&(text + "\n")))?;
    fs::rename(temporary, path).map_err(|error| FileError::new("write", path, error))
}

/// Writes a file, and creates its directory if necessary.
pub fn write_file(path: &Path, text: &str) -> Result<(), FileError> {
    let created = path.parent().map_or(Ok(()), create_output_dir);
    let written = created.and_then(|()| fs::write(path, text));
    written.map_err(|error| FileError::new("write", path, error))
}
