//! A *sample* is a queue message or a request, saved with the rows and files that it needs.
//! `docs/reference/samples.md` specifies the file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rehearsal_core::format::{self, NewerFormat};
use rehearsal_core::rows::Tables;
use rehearsal_core::state::is_file_address;
use serde::{Deserialize, Serialize};

/// The directory of the samples, beside the manifest.
pub const DIRECTORY: &str = "rehearsal-samples";
/// The version of the file format.
pub const VERSION: u32 = 1;
/// Comes before the number in the name of a sample, as in `send_mail#2`. No kind in a manifest has it.
pub const SEPARATOR: char = '#';
/// Stands for the ID of a job, which differs for each message of a rehearsal.
pub const ID: &str = "${message.uuid}";

/// The content of a sample's file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Sample {
    #[serde(default = "first_version")]
    pub version: u32,
    /// The name of the job that the message is, or that the request enqueues.
    pub job: Option<String>,
    /// Where the sample is from, such as the name of a test.
    pub origin: String,
    /// Whose code has enqueued the message, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enqueued_by: Option<Producer>,
    /// The record that the input is about, such as `/feeds/7`. Samples with the same one race with each other.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    /// The Unix time in seconds at which the rows were read.
    pub time: Option<i64>,
    pub message: Option<Message>,
    pub request: Option<Request>,
    pub tables: Tables,
    /// The content of each file, by its address, such as `./media/a.jpg`.
    pub files: BTreeMap<PathBuf, Content>,
    /// The addresses of the directories that must exist although they have no file.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub directories: BTreeSet<PathBuf>,
}

/// The code that has enqueued a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Producer {
    Application,
    /// A test has enqueued or called the job itself, so production may never see such a message.
    Test,
}

/// A job as its library enqueues it. Each text in it can contain [`ID`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Message {
    /// The queue, as `dependency/queue`.
    pub queue: String,
    pub body: String,
    /// The fields of the Redis hashes that belong to the job, by key.
    #[serde(default)]
    pub hashes: BTreeMap<String, BTreeMap<String, Content>>,
}

/// An HTTP request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    pub process: String,
    pub method: String,
    /// The path with its query string.
    pub path: String,
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
    #[serde(default)]
    pub body: Content,
    /// A command that runs like the process, and prints further headers as `NAME: VALUE`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub login: Vec<String>,
}

impl Request {
    /// Returns the path without its query string and its IDs, such as `/orders/{}`.
    pub fn route(&self) -> String {
        let path = self.path.split('?').next().unwrap_or_default();
        rehearsal_core::normalized::path::without_ids(path, [])
    }

    /// Returns the path up to its first ID, such as `/feeds/7` for `/feeds/7/refresh`.
    pub fn resource(&self) -> Option<String> {
        let length = self
            .route()
            .split('/')
            .position(|segment| segment == "{}")?
            + 1;
        let segments: Vec<&str> = self.path.split(['/', '?']).take(length).collect();
        Some(segments.join("/"))
    }
}

/// Bytes. The file has a string if they are UTF-8, and otherwise `{ "base64": "..." }`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Encoded", into = "Encoded")]
pub struct Content(pub Vec<u8>);

#[derive(Serialize, Deserialize)]
#[serde(
    untagged,
    expecting = "expected a string, or an object with the key `base64`"
)]
enum Encoded {
    Text(String),
    Binary { base64: String },
}

impl From<Content> for Encoded {
    fn from(content: Content) -> Self {
        match String::from_utf8(content.0) {
            Ok(text) => Self::Text(text),
            Err(error) => Self::Binary {
                base64: BASE64_STANDARD.encode(error.as_bytes()),
            },
        }
    }
}

impl TryFrom<Encoded> for Content {
    type Error = base64::DecodeError;

    fn try_from(encoded: Encoded) -> Result<Self, Self::Error> {
        match encoded {
            Encoded::Text(text) => Ok(Self(text.into_bytes())),
            Encoded::Binary { base64 } => BASE64_STANDARD.decode(base64).map(Self),
        }
    }
}

/// A sample that cannot be read, or that does not fit the manifest.
#[derive(Debug, thiserror::Error, miette::Diagnostic)]
pub enum SampleError {
    #[error("invalid sample {}: {reason}", path.display())]
    #[diagnostic(help("correct or remove the file (see docs/reference/samples.md)"))]
    Invalid { path: PathBuf, reason: String },
    #[error("cannot read {}: {format}", path.display())]
    Newer { path: PathBuf, format: NewerFormat },
}

fn first_version() -> u32 {
    format::FIRST
}

impl Sample {
    /// Reads a file. The result has either a message or a request.
    ///
    /// # Errors
    /// If the file cannot be read or is invalid.
    pub fn read(path: &Path) -> Result<Self, SampleError> {
        let invalid = |reason| SampleError::Invalid {
            path: path.to_owned(),
            reason,
        };
        let text = fs::read_to_string(path).map_err(|error| invalid(error.to_string()))?;
        format::check_json(&text, VERSION).map_err(|format| SampleError::Newer {
            path: path.to_owned(),
            format,
        })?;
        Self::parse(&text).map_err(invalid)
    }

    fn parse(text: &str) -> Result<Self, String> {
        let sample: Self = serde_json::from_str(text).map_err(|error| error.to_string())?;
        if sample.version != VERSION {
            return Err(format!("`version` must be {VERSION}"));
        }
        if sample.message.is_some() == sample.request.is_some() {
            return Err("it needs either `message` or `request`".to_owned());
        }
        // Any other start would become part of the host in the URL.
        if sample
            .request
            .as_ref()
            .is_some_and(|request| !request.path.starts_with('/'))
        {
            return Err("`request.path` must start with `/`".to_owned());
        }
        let is_invalid = |path: &&PathBuf| {
            !is_file_address(&path.to_string_lossy())
                || path.components().any(|part| part == Component::ParentDir)
        };
        let mut paths = sample.files.keys().chain(&sample.directories);
        match paths.find(is_invalid) {
            Some(path) => Err(format!(
                "the path `{}` must start with `./`, `~/`, `/tmp/` or `scratch/`, and have no `..`",
                path.display()
            )),
            None => Ok(sample),
        }
    }
}

/// Returns whether `kind` is the name of a sample, and not that of a kind in the manifest.
pub fn is_sample(kind: &str) -> bool {
    kind.contains(SEPARATOR)
}

/// Returns `kind` without the part that tells the samples of one job apart. Another harvest can change
/// that part.
pub fn action_of(kind: &str) -> &str {
    kind.split(SEPARATOR).next().unwrap_or(kind)
}

/// Returns the name of the sample in the file at `path`.
pub fn name_of(path: &Path) -> String {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    if is_sample(&stem) {
        stem.into_owned()
    } else {
        format!("{stem}{SEPARATOR}0")
    }
}

/// Returns the paths of the samples in `directory`, in order. A missing directory has none.
///
/// # Errors
/// If the directory cannot be read.
pub fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    if !directory.exists() {
        return Ok(Vec::new());
    }
    let mut paths = fs::read_dir(directory)?
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| {
        path.extension()
            .is_some_and(|extension| extension == "json")
    });
    paths.sort();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn bytes_survive_the_file() {
        for bytes in [&b"text"[..], &[0, 255]] {
            let content = Content(bytes.to_vec());
            assert_eq!(
                serde_json::from_value::<Content>(json!(content)).unwrap(),
                content
            );
        }
    }

    #[test]
    fn rejects_what_could_leave_the_rehearsal() {
        let is_valid = |path: &str, file: &str| {
            let request = json!({ "process": "api", "method": "POST", "path": path });
            Sample::parse(
                &json!({ "version": 1, "request": request, "files": { file: "" } }).to_string(),
            )
            .is_ok()
        };
        assert!(is_valid("/orders", "./media/a"));
        assert!(!is_valid("@example.org/", "./media/a"));
        assert!(!is_valid("/orders", "./media/../../a"));
        assert!(!is_valid("/orders", "/etc/a"));
        let message = json!({ "queue": "a/b", "body": "" });
        let outside = json!({ "version": 1, "message": message, "directories": ["./../a"] });
        assert!(Sample::parse(&outside.to_string()).is_err());
    }

    #[test]
    fn a_request_is_about_its_first_id() {
        let resource = |path| {
            let request = json!({ "process": "api", "method": "PUT", "path": path });
            serde_json::from_value::<Request>(request)
                .unwrap()
                .resource()
        };
        for path in [
            "/v1/feeds/7",
            "/v1/feeds/7?force=1",
            "/v1/feeds/7/entries/8",
        ] {
            assert_eq!(resource(path).unwrap(), "/v1/feeds/7");
        }
        assert_eq!(resource("/v1/feeds?after=7"), None);
    }

    #[test]
    fn needs_an_input_but_no_version() {
        assert!(Sample::parse(r#"{"version": 1}"#).is_err());
        assert!(Sample::parse(r#"{"message": {"queue": "a/b", "body": ""}}"#).is_ok());
    }
}
