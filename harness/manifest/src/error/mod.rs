//! Defines and formats the error that is returned when a manifest cannot be loaded.

pub(crate) mod help;
pub(crate) mod problem;
pub(crate) mod tls;

use std::fmt::{self, Write as _};
use std::io;
use std::path::PathBuf;

use miette::{Diagnostic, LabeledSpan, NamedSource, SourceCode, SourceSpan};

use self::problem::ManifestProblem;
use crate::yaml::source::SourceLocation;

/// The error returned when a manifest cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    #[error("cannot read the manifest `{}`: {source}", .path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    /// The file has one or more errors.
    #[error(transparent)]
    Invalid(Box<InvalidManifest>),
}

impl ManifestError {
    /// Returns the errors in the file, sorted by location.
    pub fn problems(&self) -> &[ManifestProblem] {
        match self {
            Self::Unreadable { .. } => &[],
            Self::Invalid(invalid) => &invalid.problems,
        }
    }

    /// Formats the errors as plain text, one per line: `file:line:column: error; hint`.
    pub fn to_plain_text(&self) -> String {
        let mut text = self.to_string();
        if let Self::Invalid(invalid) = self {
            for problem in &invalid.problems {
                let SourceLocation { line, column, .. } = problem.location;
                let name = &invalid.name;
                let help = problem.kind.help();
                let _ = write!(text, "\n{name}:{line}:{column}: {problem}; {help}");
            }
        }
        text
    }
}

impl Diagnostic for ManifestError {
    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        match self {
            Self::Unreadable { source, .. } => Some(Box::new(match source.kind() {
                io::ErrorKind::NotFound => {
                    "run the command in the directory that contains the manifest, or pass its \
                     path; `rehearse init` creates a new one"
                }
                io::ErrorKind::InvalidData => "save the file as UTF-8",
                io::ErrorKind::PermissionDenied => "check the file's permissions",
                _ => "pass the path of a readable file",
            })),
            Self::Invalid(invalid) => invalid.help(),
        }
    }

    fn source_code(&self) -> Option<&dyn SourceCode> {
        match self {
            Self::Unreadable { .. } => None,
            Self::Invalid(invalid) => invalid.source_code(),
        }
    }

    fn related<'a>(&'a self) -> Option<Box<dyn Iterator<Item = &'a dyn Diagnostic> + 'a>> {
        match self {
            Self::Unreadable { .. } => None,
            Self::Invalid(invalid) => invalid.related(),
        }
    }
}

/// All errors in a manifest, together with its source text.
#[derive(Debug)]
pub struct InvalidManifest {
    /// The errors, sorted by location. Never empty.
    pub problems: Vec<ManifestProblem>,
    name: String,
    text: NamedSource<String>,
}

impl InvalidManifest {
    /// Collects the errors of one file. Secrets in `text` must already be masked.
    pub(crate) fn new(name: String, text: String, mut problems: Vec<ManifestProblem>) -> Self {
        problems.sort_by_key(|problem| problem.location);
        let text = NamedSource::new(&name, text).with_language("yaml");
        Self {
            problems,
            name,
            text,
        }
    }
}

impl std::error::Error for InvalidManifest {}

impl fmt::Display for InvalidManifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match self.problems.len() {
            1 => write!(f, "`{name}` has 1 error"),
            count => write!(f, "`{name}` has {count} errors"),
        }
    }
}

impl Diagnostic for InvalidManifest {
    fn source_code(&self) -> Option<&dyn SourceCode> {
        Some(&self.text)
    }

    fn related<'a>(&'a self) -> Option<Box<dyn Iterator<Item = &'a dyn Diagnostic> + 'a>> {
        Some(Box::new(
            self.problems
                .iter()
                .map(|problem| problem as &dyn Diagnostic),
        ))
    }
}

impl std::error::Error for ManifestProblem {}

impl fmt::Display for ManifestProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.kind.fmt(f)
    }
}

impl Diagnostic for ManifestProblem {
    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        Some(Box::new(self.kind.help()))
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        let label = |location: SourceLocation, text: &str| {
            let span = SourceSpan::new(location.span.offset.into(), location.span.length);
            LabeledSpan::new_primary_with_span(Some(text.to_owned()), span)
        };
        let earlier = self.conflict.map(|location| {
            let span = SourceSpan::new(location.span.offset.into(), location.span.length);
            LabeledSpan::new_with_span(Some("conflicts with this".to_owned()), span)
        });
        Some(Box::new(
            std::iter::once(label(self.location, "here")).chain(earlier),
        ))
    }
}
