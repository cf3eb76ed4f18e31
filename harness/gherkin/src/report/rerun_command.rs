//! Builds the command that reruns a scenario.

use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;

use crate::ScenarioInfo;

/// Returns the name of a scenario under `cargo test`, such as `delivery/five::Poison is
/// dead-lettered`.
pub fn test_name(path: &str, name: &str, features: &Path) -> String {
    let path = Path::new(path)
        .strip_prefix(features)
        .unwrap_or(Path::new(path));
    format!("{}::{name}", path.with_extension("").display())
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

/// Returns a shell-quoted `rehearse` command line. `first` is the first argument, which is either a
/// subcommand or the `FILE:LINE` of a scenario.
pub fn command_line(first: &str, arguments: &[String]) -> String {
    let mut words = vec!["rehearse".to_owned(), quote(first)];
    words.extend(arguments.iter().map(|argument| quote(argument)));
    words.join(" ")
}

/// Quotes an argument for a POSIX shell if necessary.
fn quote(word: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "/._-:=@,+".contains(c);
    if !word.is_empty() && word.chars().all(is_safe) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_shell_arguments() {
        assert_eq!(quote("features/a.feature:3"), "features/a.feature:3");
        assert_eq!(quote("it's (so)"), r"'it'\''s (so)'");
        assert_eq!(quote(""), "''");
    }
}
