//! Builds the command that reruns a scenario.

use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;

use rehearsal_core::escape;
use rehearsal_run::{command_line, quote};

use crate::ScenarioInfo;

/// Returns the name of a scenario under `cargo test`, such as `delivery/five::Poison is
/// dead-lettered`.
pub fn test_name(path: &str, name: &str, features: &Path) -> String {
    let path = Path::new(path)
        .strip_prefix(features)
        .unwrap_or(Path::new(path));
    let path = path.with_extension("");
    let [path, name] =
        [&*path.to_string_lossy(), name].map(|text| escape::terminal(text).into_owned());
    format!("{path}::{name}")
}

/// The form of the command that reruns a scenario.
#[derive(Clone, Debug)]
pub enum RerunCommand {
    /// `rehearse FILE:LINE …`
    Rehearse {
        /// The arguments of the original command that can affect the result. The rerun command
        /// repeats them.
        arguments: Vec<String>,
    },
    /// The commands saved by an earlier run, by scenario index.
    Recorded(Arc<Vec<String>>),
    /// A `cargo test` command that selects the scenario by name.
    Test {
        /// The target's name, as in `cargo test --test TARGET`.
        target: String,
        /// The directory that contains the feature files. Test names are relative to it.
        features: PathBuf,
    },
}

impl RerunCommand {
    /// Returns the command for one scenario.
    pub fn for_scenario(&self, scenario: &ScenarioInfo) -> String {
        match self {
            Self::Rehearse { arguments } => command_line(&scenario.location(), arguments),
            Self::Recorded(commands) => {
                let command = commands.get(scenario.id.0);
                command.cloned().unwrap_or_default()
            }
            Self::Test { target, features } => {
                let name = quote(&test_name(&scenario.path, &scenario.name, features));
                format!("cargo test --test {target} -- --exact {name}")
            }
        }
    }
}
