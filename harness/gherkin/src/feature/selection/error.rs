//! Why nothing can be selected.

use std::path::PathBuf;

use miette::Diagnostic;

use crate::Problems;

/// Why nothing can be selected.
#[derive(Debug, thiserror::Error, Diagnostic)]
pub enum SelectionError {
    /// There is no such file or directory.
    #[error("`{}` does not exist", .path.display())]
    #[diagnostic(help("name a feature file, a directory with features, `FILE:LINE`, or `@LIST`"))]
    Missing { path: PathBuf },
    /// It cannot be read.
    #[error("cannot read `{}`", .path.display())]
    #[diagnostic(help("a feature is a text file in UTF-8 that this user may read"))]
    Unreadable {
        path: PathBuf,
        source: std::io::Error,
    },
    /// It is no feature file.
    #[error("`{}` is no feature file", .path.display())]
    #[diagnostic(help("feature files end in `.feature`; a list of places is written `@{}`", .path.display()))]
    NotAFeature { path: PathBuf },
    /// What follows the colon is no line.
    #[error("`{text}` names no line")]
    #[diagnostic(help("write `FILE:LINE`, with a line from 1"))]
    Line {
        /// As given.
        text: String,
    },
    /// Nothing stands on that line.
    #[error("no scenario stands on line {line} of `{}`", .path.display())]
    #[diagnostic(help("{}", nearby(.lines)))]
    NoScenario {
        /// The file.
        path: PathBuf,
        line: usize,
        /// Where its scenarios are.
        lines: Vec<usize>,
    },
    /// No tag expression.
    #[error("`{text}` is no tag expression")]
    #[diagnostic(help("write `@slow`, `not @slow`, `@a and @b`, `(@a or @b) and not @c`"))]
    TagExpression {
        /// As given.
        text: String,
    },
    /// No share.
    #[error("`{text}` is no share")]
    #[diagnostic(help("write `1/3`, `2/3`, `3/3`"))]
    Shard {
        /// As given.
        text: String,
    },
    /// No order.
    #[error("`{text}` is no order")]
    #[diagnostic(help("write `defined` or `random:SEED` with a number"))]
    Order {
        /// As given.
        text: String,
    },
    /// Everything was filtered away.
    #[error("nothing is selected: {}", reason(*.scenarios, *.features))]
    #[diagnostic(help("`rehearse --list` shows what a selection means"))]
    Nothing {
        /// In how many files.
        features: usize,
        /// How many scenarios there were before tags, names and shares.
        scenarios: usize,
    },
    /// A list of what is to run again holds nothing.
    #[error("nothing is to run again: `{}` lists nothing", .path.display())]
    NothingAgain {
        /// The list.
        path: PathBuf,
    },
    /// The features are faulty.
    #[error(transparent)]
    #[diagnostic(transparent)]
    Problems(#[from] Problems),
}

fn nearby(lines: &[usize]) -> String {
    let lines: Vec<String> = lines.iter().take(20).map(ToString::to_string).collect();
    match lines.as_slice() {
        [] => "the file has no scenario".to_owned(),
        lines => format!("its scenarios are on the lines {}", lines.join(", ")),
    }
}

fn reason(scenarios: usize, features: usize) -> String {
    match (features, scenarios) {
        (0, _) => "there is no feature file in the places given".to_owned(),
        (_, 0) => "the places given hold no scenario".to_owned(),
        (_, scenarios) => format!("none of {scenarios} scenarios has these tags, names and share"),
    }
}
