//! Reads and writes the files that hold results. One kind is the *accepted file* of a release gate:
//! `--accept` saves the current failures to it, and `--check` passes a run that has no others.

use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use rehearsal_core::format::{self, Head, NewerFormat};
use rehearsal_core::private_dir::create_output_dir;
use rehearsal_core::redact::redactor;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::exit::Exit;

/// The file in a run's directory that describes the run.
pub(crate) const SHARD_FILE: &str = "shard.json";
/// The version in [`SHARD_FILE`]. It is also that of the run's other files that have none of their own.
pub(crate) const RUN_VERSION: u32 = 1;

/// The contents of an accepted file.
pub trait AcceptedFile: Default + DeserializeOwned {
    /// The default path, relative to the manifest's directory.
    const DEFAULT_FILE: &'static str;
    /// The version of the format, which the file has as a [`format::Version`].
    const VERSION: u32;

    /// Returns the text of the file.
    fn to_yaml(&self) -> String;
}

/// An accepted file that cannot be used.
#[derive(Debug, thiserror::Error, miette::Diagnostic)]
pub enum AcceptedFileError {
    #[error(transparent)]
    #[diagnostic(help(
        "to create the file, run the same command with `--accept` instead of `--check`"
    ))]
    Unreadable(FileError),
    #[error("{} is not a valid accepted file for this command: {cause}", .path.display())]
    #[diagnostic(help(
        "correct that line; if another command wrote the file, give `--accept` and `--check` a \
         different one"
    ))]
    Invalid { path: PathBuf, cause: String },
    #[error("cannot read {}: {format}", .path.display())]
    Newer { path: PathBuf, format: NewerFormat },
}

/// Reads an accepted file.
///
/// # Errors
/// Fails if the file cannot be read or has the wrong format. The error then names the line.
pub fn read_accepted<T: AcceptedFile>(path: &Path) -> Result<T, AcceptedFileError> {
    let text = fs::read_to_string(path).map_err(|error| FileError::new("read", path, error));
    let text = text.map_err(AcceptedFileError::Unreadable)?;
    let path = path.to_owned();
    if let Ok(head) = parse::<Head>(&text)
        && let Err(format) = head.check(T::VERSION)
    {
        return Err(AcceptedFileError::Newer { path, format });
    }
    parse(&text).map_err(|cause| AcceptedFileError::Invalid { path, cause })
}

/// The files of `--check` and `--accept`.
pub struct GateFiles<T> {
    /// The contents of the `--check` file.
    pub accepted: Option<T>,
    /// The current contents of the `--accept` file, and its path.
    output: Option<(T, PathBuf)>,
}

/// What has become of the `--accept` file.
#[derive(Debug, PartialEq, Eq)]
pub enum Acceptance {
    Written(PathBuf),
    Incomplete,
    /// `--check` did not pass.
    Rejected,
}

impl fmt::Display for Acceptance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self {
            Self::Written(file) => {
                return write!(f, "wrote accepted results to {}", file.display());
            }
            Self::Incomplete => "the results are incomplete",
            Self::Rejected => "`--check` did not pass",
        };
        write!(f, "`--accept` saved nothing, because {reason}")
    }
}

impl<T: AcceptedFile> GateFiles<T> {
    /// Reads the files. Call this before the run starts.
    ///
    /// # Errors
    /// If a file has another format, so that `accept` never overwrites the results of another command.
    pub fn open(check: Option<&Path>, accept: Option<&Path>) -> Result<Self, AcceptedFileError> {
        let output = match accept {
            Some(file) if file.exists() => Some((read_accepted(file)?, file.to_owned())),
            file => file.map(|file| (T::default(), file.to_owned())),
        };
        Ok(Self {
            accepted: check.map(read_accepted).transpose()?,
            output,
        })
    }

    /// Updates the `--accept` file if there is one, unless the results are incomplete or `exit` shows that
    /// `--check` has rejected them.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn accept(
        self,
        exit: Exit,
        is_complete: bool,
        update: impl FnOnce(&mut T),
    ) -> Result<Option<Acceptance>, FileError> {
        let Some((mut contents, file)) = self.output else {
            return Ok(None);
        };
        Ok(Some(if !is_complete {
            Acceptance::Incomplete
        } else if self.accepted.is_some() && exit != Exit::Passed {
            Acceptance::Rejected
        } else {
            update(&mut contents);
            write_file(&file, &contents.to_yaml())?;
            Acceptance::Written(file)
        }))
    }
}

/// Parses the text of an accepted file.
///
/// # Errors
/// Returns the mistake with its line and column.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let options = serde_yaml::options! { with_snippet: false };
    serde_yaml::from_str_with_options(text, options).map_err(|error| error.to_string())
}

/// Returns `text` as a YAML scalar, with quotes unless it clearly needs none.
pub fn scalar(text: &str) -> String {
    const KEYWORDS: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || " _./-".contains(c))
        && !text.ends_with(' ')
        && !KEYWORDS.contains(&text.to_ascii_lowercase().as_str());
    if is_plain {
        text.to_owned()
    } else {
        serde_json::Value::from(text).to_string()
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

/// Checks the version of the run in `directory`.
///
/// # Errors
/// If a newer release has written it.
pub fn check_run_version(directory: &Path) -> Result<(), FileError> {
    let shard = directory.join(SHARD_FILE);
    format::check_json(&fs::read_to_string(&shard).unwrap_or_default(), RUN_VERSION)
        .map_err(|newer| FileError::new("read", &shard, io::Error::other(newer)))
}

/// Reads a file in a run's directory.
///
/// # Errors
/// If the file cannot be read or is invalid, or if a newer release has written the run.
pub fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T, FileError> {
    check_run_version(path.parent().unwrap_or(path))?;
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
