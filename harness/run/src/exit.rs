//! The exit codes of a run.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The verdict of a scenario or a run.
///
/// The variants are listed from lowest to highest precedence. If the scenarios of a run have
/// different verdicts, the run gets the verdict with the highest precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Exit {
    /// All selected scenarios passed.
    Passed,
    /// The harness could not confirm that a fault took effect, saw no calls from the system, or
    /// has only some of the results.
    Inconclusive,
    /// The harness or its environment failed.
    #[serde(rename = "error")]
    HarnessError,
    /// The system violated an invariant or failed an assertion.
    Failed,
    /// The command line, a feature file or the manifest is invalid.
    Invalid,
    /// The run received Ctrl-C or SIGTERM.
    Interrupted,
}

impl Exit {
    /// All verdicts, ordered by exit code.
    pub const ALL: [Self; 6] = [
        Self::Passed,
        Self::Failed,
        Self::Invalid,
        Self::HarnessError,
        Self::Inconclusive,
        Self::Interrupted,
    ];

    /// Returns the process exit code.
    pub fn code(self) -> u8 {
        match self {
            Self::Passed => 0,
            Self::Failed => 1,
            Self::Invalid => 2,
            Self::HarnessError => 3,
            Self::Inconclusive => 4,
            Self::Interrupted => 130,
        }
    }

    /// Returns the description shown in `--help` and in reports.
    pub fn description(self) -> &'static str {
        match self {
            Self::Passed => "all selected tests passed, apart from warnings and accepted failures",
            Self::Failed => "the system violated an invariant or failed an assertion",
            Self::Invalid => "the command line, a feature file or the manifest is invalid",
            Self::HarnessError => "the harness or its environment failed",
            Self::Inconclusive => {
                "inconclusive: a fault was not confirmed, no calls were seen, or results are missing"
            }
            Self::Interrupted => "interrupted",
        }
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::Invalid => "invalid",
            Self::HarnessError => "error",
            Self::Inconclusive => "inconclusive",
            Self::Interrupted => "interrupted",
        })
    }
}

impl From<Exit> for std::process::ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_sort_by_precedence() {
        let mut verdicts = Exit::ALL;
        verdicts.sort();
        verdicts.reverse();
        let codes: Vec<u8> = verdicts.iter().map(|exit| exit.code()).collect();
        assert_eq!(codes, [130, 2, 1, 3, 4, 0]);
    }
}
