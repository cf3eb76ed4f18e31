//! Lets `REHEARSE_*` environment variables set command-line options.

use clap::{Arg, Command};

/// The help says this once, instead of naming the variable of each option.
pub(super) const HELP: &str = "\
Environment:
  Every option has a variable, such as REHEARSE_FAIL_FAST for --fail-fast.";

/// Makes each long option of `command` and its subcommands fall back to an environment variable.
pub(super) fn with_env_fallbacks(command: Command) -> Command {
    command
        .mut_args(with_env_fallback)
        .mut_subcommands(with_env_fallbacks)
}

/// Returns the name of the environment variable for a long flag. For example, `--fail-fast` becomes
/// `REHEARSE_FAIL_FAST`.
pub(super) fn variable_name(flag: &str) -> String {
    let name = flag
        .trim_start_matches('-')
        .to_uppercase()
        .replace('-', "_");
    format!("REHEARSE_{name}")
}

fn with_env_fallback(argument: Arg) -> Arg {
    let name = argument.get_long().map(variable_name);
    match name {
        Some(name) if !is_help_or_version(&argument) => argument.env(name).hide_env(true),
        _ => argument,
    }
}

fn is_help_or_version(argument: &Arg) -> bool {
    matches!(argument.get_long(), Some("help" | "version"))
}
