//! Detects CI integrations from environment variables.

use std::env;
use std::path::PathBuf;

/// The CI integrations that are enabled for a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ci {
    /// Whether to print GitHub Actions annotations.
    pub annotations: bool,
    /// The file that the CI system displays as the job summary.
    pub summary: Option<PathBuf>,
}

impl Ci {
    /// Reads `GITHUB_ACTIONS` and `GITHUB_STEP_SUMMARY`.
    pub fn from_env() -> Self {
        let variable = |name: &str| env::var_os(name).filter(|value| !value.is_empty());
        Self {
            annotations: variable("GITHUB_ACTIONS").is_some_and(|value| value == "true"),
            summary: variable("GITHUB_STEP_SUMMARY").map(PathBuf::from),
        }
    }
}
