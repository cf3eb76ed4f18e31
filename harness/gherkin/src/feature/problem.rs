//! Diagnostics for feature files.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use miette::{Diagnostic, LabeledSpan, SourceCode};

use super::description;
use crate::StepKind;
use crate::library::parameter::ValueError;
use crate::scenario::FeatureText;

/// An error in a feature file.
#[derive(Debug)]
pub struct Problem {
    pub kind: ProblemKind,
    pub text: Arc<FeatureText>,
    /// The byte range in the file.
    pub span: Range<usize>,
}

impl Problem {
    pub(crate) fn at_line(text: &Arc<FeatureText>, line: usize, kind: ProblemKind) -> Self {
        Self {
            kind,
            text: Arc::clone(text),
            span: text.span(line),
        }
    }

    /// Returns the texts that could replace [`Self::span`] to fix the error. The best is first.
    pub fn replacements(&self) -> Vec<String> {
        let written = &self.text.text[self.span.clone()];
        match &self.kind {
            // A replacement would put the values of one example in place of the placeholders.
            ProblemKind::Undefined { nearest, .. } if !written.contains('<') => nearest.clone(),
            ProblemKind::UnknownName { text, nearest, .. } if text == written => {
                Vec::from_iter(nearest.clone())
            }
            ProblemKind::IgnoredStep { step } => Vec::from_iter(step.clone()),
            ProblemKind::MisspelledKeyword { keyword } => {
                let rest = description::strip_keyword(written, keyword)
                    .filter(|_| !description::starts_with_typo(written, keyword))
                    .or_else(|| Some(written.split_once(char::is_whitespace)?.1));
                let rest = description::trim_marks(rest.unwrap_or_default());
                vec![format!("{keyword} {rest}")]
            }
            _ => Vec::new(),
        }
    }

    /// Returns the location as `FILE:LINE`, such as `features/a.feature:12`.
    pub fn location(&self) -> String {
        format!("{}:{}", self.text.path, self.text.line(self.span.start))
    }
}

/// The kinds of error in a feature file.
#[derive(Debug, thiserror::Error)]
pub enum ProblemKind {
    #[error("invalid Gherkin syntax")]
    Syntax {
        /// A hint derived from the contents of the line.
        help: Option<String>,
    },
    #[error("unsupported Gherkin language")]
    UnsupportedLanguage,
    #[error("no feature found in this file")]
    NoFeature,
    #[error("expected {expected} cells in this row, found {cells}")]
    UnevenRow {
        cells: usize,
        /// The number of cells in the first row.
        expected: usize,
    },
    #[error("the `Examples` table has no data rows")]
    NoRows,
    #[error("this scenario outline has no examples")]
    NoExamples,
    /// A placeholder without a matching column.
    #[error("the `Examples` table has no column `{name}`")]
    NoColumn {
        name: String,
        /// The most similar column name.
        nearest: Option<String>,
    },
    #[error("no step uses the column `{name}`")]
    UnusedColumn { name: String },
    #[error("the `Examples` table has two columns `{name}`")]
    RepeatedColumn { name: String },
    #[error("the text after the opening delimiter of this doc string would be ignored")]
    TextAfterFence,
    #[error("this line contains a Unicode line separator, which does not end a line in Gherkin")]
    LineSeparator,
    /// A heading that the parser treats as description text, because it cannot stand there.
    #[error("this heading is part of the description above it, and would be ignored")]
    IgnoredHeading,
    /// A line of a description that reads like a step.
    #[error("this line looks like a step, but it is part of a description and would be ignored")]
    IgnoredStep {
        /// The line with a keyword, if it is inside a scenario or a background.
        step: Option<String>,
    },
    #[error("this scenario has no steps")]
    NoSteps,
    /// A step with a misspelled keyword. The parser treats such a line as description text.
    #[error("this line would be ignored because it does not start with `{keyword}`")]
    MisspelledKeyword {
        /// The suggested keyword.
        keyword: String,
    },
    /// A misspelled heading. The parser treats such a line as description text.
    #[error("this line would be ignored because it does not start with `{keyword}:`")]
    MisspelledHeading {
        /// The suggested heading.
        keyword: &'static str,
    },
    #[error("undefined step `{text}`")]
    Undefined {
        text: String,
        kind: StepKind,
        /// Complete steps, with their keyword, that are valid in its place. The best is first.
        nearest: Vec<String>,
        /// Examples of steps that mean something else. It is filled only if `nearest` is empty.
        related: Vec<String>,
    },
    #[error("ambiguous step `{text}`")]
    Ambiguous {
        text: String,
        expressions: Vec<String>,
    },
    #[error("`{text}` is a {expected} step, but is used as a {actual} step")]
    WrongKind {
        text: String,
        expected: StepKind,
        actual: StepKind,
    },
    #[error("unknown {kind} `{text}`")]
    UnknownName {
        /// The kind of name that was expected, such as `stage`.
        kind: String,
        text: String,
        /// The most similar known name.
        nearest: Option<String>,
        known: Vec<String>,
    },
    #[error("`{text}` is not a valid {kind}")]
    InvalidValue {
        kind: String,
        text: String,
        /// A description of the expected format.
        expected_format: &'static str,
    },
    /// A step or scenario failed a check before the run.
    #[error("{message}")]
    Check {
        message: String,
        help: Option<String>,
    },
}

impl ProblemKind {
    pub(crate) fn from_value_error(kind: String, text: String, reason: ValueError) -> Self {
        match reason {
            ValueError::Unknown { nearest, known } => Self::UnknownName {
                kind,
                text,
                nearest,
                known,
            },
            ValueError::Format(expected_format) => Self::InvalidValue {
                kind,
                text,
                expected_format,
            },
        }
    }

    fn help(&self) -> Option<String> {
        Some(match self {
            Self::Syntax { help } => help.clone().unwrap_or_else(|| {
                "a step must start with Given, When, Then, And or But, and only tags and \
                 comments can precede `Feature:`"
                    .to_owned()
            }),
            Self::UnsupportedLanguage => {
                "use `# language: en` or another language that Gherkin supports".to_owned()
            }
            Self::NoFeature => "start the file with `Feature: …`".to_owned(),
            Self::UnevenRow { .. } => {
                "every row must have the same number of cells as the first row".to_owned()
            }
            Self::NoRows => "add at least one row below the header, or remove the table".to_owned(),
            Self::NoExamples => {
                "add an `Examples:` table, or change the keyword to `Scenario`".to_owned()
            }
            Self::NoColumn { nearest, .. } => suggestion(nearest.as_deref())
                .unwrap_or_else(|| "add the column to the `Examples` table".to_owned()),
            Self::UnusedColumn { name } => {
                format!("use `<{name}>` in a step or in the scenario's name, or remove the column")
            }
            Self::RepeatedColumn { .. } => "rename or remove one of them".to_owned(),
            Self::TextAfterFence => "start the content on the next line".to_owned(),
            Self::LineSeparator => "replace it with an ordinary line break".to_owned(),
            Self::IgnoredHeading => {
                "remove any empty section above it, and put a `Background:` before the scenarios"
                    .to_owned()
            }
            Self::IgnoredStep { step: Some(step) } => format!("did you mean `{step}`?"),
            Self::IgnoredStep { step: None } => {
                "move it into a `Scenario:` or a `Background:`, or start the line with `#`"
                    .to_owned()
            }
            Self::NoSteps => "add a step, or remove the scenario".to_owned(),
            Self::MisspelledKeyword { keyword } => format!("did you mean `{keyword} …`?"),
            Self::MisspelledHeading { keyword } => format!("did you mean `{keyword}: …`?"),
            Self::Undefined {
                nearest, related, ..
            } => {
                let suggestion = match nearest.as_slice() {
                    [] if related.is_empty() => "no step has this meaning\n".to_owned(),
                    [] => {
                        let lines = related.iter().flat_map(|example| example.lines());
                        let lines: Vec<&str> = lines.collect();
                        format!(
                            "no step keeps the whole meaning of this one; examples of related \
                             steps:\n  {}\n",
                            lines.join("\n  ")
                        )
                    }
                    [nearest] => format!("did you mean `{nearest}`?\n"),
                    [first, others @ ..] => {
                        let others = others.iter().map(|other| format!("\n  or `{other}`"));
                        let others: String = others.collect();
                        format!("did you mean `{first}`{others}?\n")
                    }
                };
                format!(
                    "{suggestion}run `rehearse steps` to list all steps, or `rehearse steps \
                     WORDS` to search"
                )
            }
            Self::Ambiguous { expressions, .. } => {
                let mut lines = vec![
                    "reword the step so that it matches only one of these definitions:".to_owned(),
                ];
                lines.extend(
                    expressions
                        .iter()
                        .map(|expression| format!("- `{expression}`")),
                );
                lines.join("\n")
            }
            Self::WrongKind { expected, .. } => {
                format!("move it to the {expected} section of the scenario")
            }
            Self::UnknownName {
                kind,
                nearest,
                known,
                ..
            } => {
                let known_names = if known.is_empty() {
                    format!("no {kind} is defined")
                } else {
                    format!("expected one of {}", quote_names(known))
                };
                match suggestion(nearest.as_deref()) {
                    Some(suggestion) => format!("{suggestion} ({known_names})"),
                    None => known_names,
                }
            }
            Self::InvalidValue {
                expected_format, ..
            } => format!("expected {expected_format}"),
            Self::Check { help, .. } => help.clone()?,
        })
    }

    fn label(&self) -> &'static str {
        match self {
            Self::Syntax { .. }
            | Self::MisspelledKeyword { .. }
            | Self::MisspelledHeading { .. }
            | Self::IgnoredStep { .. }
            | Self::IgnoredHeading
            | Self::TextAfterFence
            | Self::LineSeparator
            | Self::NoFeature => "this line",
            Self::UnsupportedLanguage | Self::Check { .. } => "here",
            Self::UnevenRow { .. } | Self::UnusedColumn { .. } | Self::RepeatedColumn { .. } => {
                "this row"
            }
            Self::NoRows => "these examples",
            Self::NoExamples | Self::NoSteps => "this scenario",
            Self::NoColumn { .. } => "this placeholder",
            Self::Undefined { .. } | Self::Ambiguous { .. } | Self::WrongKind { .. } => "this step",
            Self::UnknownName { .. } => "this name",
            Self::InvalidValue { .. } => "this value",
        }
    }
}

fn suggestion(nearest: Option<&str>) -> Option<String> {
    nearest.map(|nearest| format!("did you mean `{nearest}`?"))
}

fn quote_names(names: &[String]) -> String {
    const MAX_NAMES: usize = 12;
    let mut shown: Vec<String> = names
        .iter()
        .take(MAX_NAMES)
        .map(|name| format!("`{name}`"))
        .collect();
    if names.len() > MAX_NAMES {
        shown.push(format!("and {} more", names.len() - MAX_NAMES));
    }
    shown.join(", ")
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.kind.fmt(f)
    }
}

impl std::error::Error for Problem {}

impl Diagnostic for Problem {
    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        self.kind
            .help()
            .map(|help| Box::new(help) as Box<dyn fmt::Display>)
    }

    fn source_code(&self) -> Option<&dyn SourceCode> {
        Some(&self.text.source)
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        let label = self.kind.label().to_owned();
        let label = LabeledSpan::new(Some(label), self.span.start, self.span.len());
        Some(Box::new(std::iter::once(label)))
    }
}

/// All errors found in the selected feature files.
#[derive(Debug, thiserror::Error, Diagnostic)]
#[error("{}", summary(.problems.len()))]
pub struct Problems {
    /// The individual errors.
    #[related]
    pub problems: Vec<Problem>,
}

fn summary(problems: usize) -> String {
    match problems {
        1 => "found 1 error in the feature files; no scenarios were run".to_owned(),
        total => format!("found {total} errors in the feature files; no scenarios were run"),
    }
}
