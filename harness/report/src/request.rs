//! Parses `--report KIND=PATH` arguments, such as `junit=target/junit.xml`.

use std::path::PathBuf;
use std::str::FromStr;

/// A report format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportKind {
    Html,
    Junit,
    Json,
    Markdown,
    /// Cucumber Messages.
    Messages,
    /// A list of the scenarios that did not pass.
    Rerun,
    /// The format of code scanning services.
    Sarif,
}

impl ReportKind {
    /// All formats with their command-line names.
    pub const ALL: [(&'static str, Self); 7] = [
        ("html", Self::Html),
        ("junit", Self::Junit),
        ("json", Self::Json),
        ("markdown", Self::Markdown),
        ("messages", Self::Messages),
        ("rerun", Self::Rerun),
        ("sarif", Self::Sarif),
    ];
}

/// A report to write in addition to those in the run directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportRequest {
    pub kind: ReportKind,
    /// The output file, or `None` for standard output.
    pub path: Option<PathBuf>,
}

/// An invalid `--report` value.
#[derive(Debug, thiserror::Error)]
#[error("invalid report `{0}`: expected KIND=FILE, or KIND=- for standard output; KIND is one of \
{kinds}", kinds = kinds())]
pub struct ReportRequestError(String);

fn kinds() -> String {
    let names = ReportKind::ALL.iter().map(|(name, _)| format!("`{name}`"));
    names.collect::<Vec<_>>().join(", ")
}

impl FromStr for ReportRequest {
    type Err = ReportRequestError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || ReportRequestError(text.to_owned());
        let (kind, path) = text.split_once('=').ok_or_else(error)?;
        let known = ReportKind::ALL.iter().find(|(name, _)| *name == kind);
        let (_, kind) = known.ok_or_else(error)?;
        if path.is_empty() {
            return Err(error());
        }
        Ok(Self {
            kind: *kind,
            path: (path != "-").then(|| path.into()),
        })
    }
}
