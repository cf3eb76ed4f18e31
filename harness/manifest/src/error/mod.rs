//! The error returned when a manifest cannot be loaded, and its rendering.

pub(crate) mod help;
pub(crate) mod problem;
pub(crate) mod tls;

use std::fmt::{self, Write as _};
use std::io;
use std::path::PathBuf;

use miette::{Diagnostic, LabeledSpan, NamedSource, SourceCode, SourceSpan};

use self::problem::Mistake;
use crate::yaml::source::Spot;

/// The error returned when a manifest cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    #[error("cannot read the manifest `{}`: {source}", .path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    /// The file has one or more errors.
    #[error(transparent)]
    Invalid(Box<Invalid>),
}

impl ManifestError {
    /// Returns the errors in the file, sorted by location.
    pub fn problems(&self) -> &[Mistake] {
        match self {
            Self::Unreadable { .. } => &[],
            Self::Invalid(invalid) => &invalid.problems,
        }
    }

    /// Formats the errors as plain text, one per line: `file:line:column: error; hint`.
    pub fn plain(&self) -> String {
        let mut text = self.to_string();
        if let Self::Invalid(invalid) = self {
            for problem in &invalid.problems {
                let Spot { line, column, .. } = problem.spot;
                let (name, help) = (&invalid.name, problem.defect.help());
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
pub struct Invalid {
    /// The errors, sorted by location. Never empty.
    pub problems: Vec<Mistake>,
    name: String,
    text: NamedSource<String>,
}

impl Invalid {
    /// Collects the errors of one file. Secrets in `text` must already be masked.
    pub(crate) fn new(name: String, text: String, mut problems: Vec<Mistake>) -> Self {
        problems.sort_by_key(|problem| problem.spot);
        let text = NamedSource::new(&name, text).with_language("yaml");
        Self {
            problems,
            name,
            text,
        }
    }
}

impl std::error::Error for Invalid {}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match self.problems.len() {
            1 => write!(f, "`{name}` has 1 error"),
            count => write!(f, "`{name}` has {count} errors"),
        }
    }
}

impl Diagnostic for Invalid {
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

impl std::error::Error for Mistake {}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.defect.fmt(f)
    }
}

impl Diagnostic for Mistake {
    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        Some(Box::new(self.defect.help()))
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        let label = |spot: Spot, text: &str| {
            let span = SourceSpan::new(spot.span.offset.into(), spot.span.length);
            LabeledSpan::new_primary_with_span(Some(text.to_owned()), span)
        };
        let earlier = self.earlier.map(|spot| {
            let span = SourceSpan::new(spot.span.offset.into(), spot.span.length);
            LabeledSpan::new_with_span(Some("conflicts with this".to_owned()), span)
        });
        Some(Box::new(
            std::iter::once(label(self.spot, "here")).chain(earlier),
        ))
    }
}
