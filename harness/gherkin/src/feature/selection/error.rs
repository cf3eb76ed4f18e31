//! Errors from selecting scenarios.

use std::path::PathBuf;

use miette::Diagnostic;

use crate::Problems;

/// An error from selecting scenarios.
#[derive(Debug, thiserror::Error, Diagnostic)]
pub enum SelectionError {
    #[error("`{}` does not exist", .path.display())]
    #[diagnostic(help("pass a feature file, a directory, `FILE:LINE` or `@LIST`"))]
    Missing { path: PathBuf },
    #[error("cannot read `{}`", .path.display())]
    #[diagnostic(help("check that the file is readable and contains UTF-8 text"))]
    Unreadable {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("`{}` is not a feature file", .path.display())]
    #[diagnostic(help("feature files end in `.feature`; to run the scenarios listed in this file, use `@{}`", .path.display()))]
    NotAFeature { path: PathBuf },
    #[error("invalid line number in `{text}`")]
    #[diagnostic(help("use `FILE:LINE`, where lines start at 1"))]
    Line { text: String },
    #[error("no scenario at line {line} of `{}`", .path.display())]
    #[diagnostic(help("{}", describe_lines(.lines)))]
    NoScenario {
        path: PathBuf,
        line: usize,
        /// The line number at which each scenario in the file starts.
        lines: Vec<usize>,
    },
    #[error("invalid tag expression `{text}`")]
    #[diagnostic(help(
        "use an expression such as `@slow`, `not @slow` or `(@a or @b) and not @c`"
    ))]
    TagExpression { text: String },
    #[error("invalid order `{text}`")]
    #[diagnostic(help("use `defined` or `random:SEED`, where SEED is a number"))]
    Order { text: String },
    #[error("no scenarios to run: {}", reason(*.scenarios, *.features))]
    #[diagnostic(help("use `rehearse --list` to preview a selection"))]
    NoMatch {
        /// The number of feature files that were read.
        features: usize,
        /// The number of scenarios before filtering by tag, name and shard.
        scenarios: usize,
    },
    #[error("no scenarios to rerun: `{}` is empty", .path.display())]
    EmptyRerunList { path: PathBuf },
    #[error(transparent)]
    #[diagnostic(transparent)]
    Problems(#[from] Problems),
}

fn describe_lines(lines: &[usize]) -> String {
    let lines: Vec<String> = lines.iter().take(20).map(ToString::to_string).collect();
    match lines.as_slice() {
        [] => "the file has no scenarios".to_owned(),
        lines => format!("scenarios start at these lines: {}", lines.join(", ")),
    }
}

fn reason(scenarios: usize, features: usize) -> String {
    match (features, scenarios) {
        (0, _) => "no feature files found in the given paths".to_owned(),
        (_, 0) => "the given paths contain no scenarios".to_owned(),
        (_, scenarios) => {
            format!("the tag, name and shard filters excluded every scenario ({scenarios} found)")
        }
    }
}
