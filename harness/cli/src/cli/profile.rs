//! Applies a profile: a named set of options in the manifest. Command-line arguments and
//! environment variables override the profile.

use std::ffi::OsString;

use clap::parser::ValueSource;
use clap::{ArgMatches, FromArgMatches as _};
use rehearsal_gherkin::{ProfileOptions, Project as _};

use super::{Application, Arguments, Command, CommandError};

/// The reason that parsing did not produce a command to run.
pub(super) enum ParseError {
    /// The arguments are invalid, or the user passed `--help` or `--version`.
    Clap(clap::Error),
    /// The profile is unknown, or the manifest cannot be loaded.
    Profile(CommandError),
}

impl From<clap::Error> for ParseError {
    fn from(error: clap::Error) -> Self {
        Self::Clap(error)
    }
}

/// Parses the arguments. If they select a profile, adds the profile's options to the arguments and
/// parses again.
pub(super) fn parse<A: Application>(
    application: &A,
    command: impl Fn() -> clap::Command,
    args: Vec<OsString>,
) -> Result<Arguments, ParseError> {
    let matches = command().try_get_matches_from(&args)?;
    let arguments = Arguments::from_arg_matches(&matches)?;
    let (run, at) = match &arguments.command {
        None => (&arguments.run, 1),
        Some(Command::Run(run)) => (run, index_after_run(&args)),
        Some(_) => return Ok(arguments),
    };
    let Some(name) = &run.profile else {
        return Ok(arguments);
    };
    let project = application
        .load(&run.system.manifest.path())
        .map_err(|report| ParseError::Profile(CommandError::invalid(report)))?;
    let profiles = project.profiles();
    let Some((_, options)) = profiles.iter().find(|(known, _)| known == name) else {
        return Err(ParseError::Profile(unknown_profile(name, &profiles)));
    };
    let run_matches = matches.subcommand_matches("run").unwrap_or(&matches);
    let mut all = args;
    let added = options
        .iter()
        .filter(|(option, _)| !is_given(run_matches, option));
    let added: Vec<OsString> = added
        .flat_map(|(option, values)| to_args(option, values))
        .collect();
    all.splice(at..at, added);
    let matches = command().try_get_matches_from(&all)?;
    Ok(Arguments::from_arg_matches(&matches)?)
}

/// Returns the index just after the `run` subcommand.
fn index_after_run(args: &[OsString]) -> usize {
    let position = args.iter().position(|arg| arg == "run");
    position.map_or(1, |position| position + 1)
}

/// Returns whether the option was set on the command line or in the environment.
fn is_given(matches: &ArgMatches, option: &str) -> bool {
    matches!(
        matches.value_source(option),
        Some(ValueSource::CommandLine | ValueSource::EnvVariable)
    )
}

/// Converts a profile option to command-line arguments.
fn to_args(option: &str, values: &[String]) -> Vec<OsString> {
    let option = option.replace('_', "-");
    let arg = |value: &String| match value.as_str() {
        "true" => Some(format!("--{option}").into()),
        "false" => None,
        value => Some(format!("--{option}={value}").into()),
    };
    values.iter().filter_map(arg).collect()
}

fn unknown_profile(name: &str, profiles: &[(String, ProfileOptions)]) -> CommandError {
    let names: Vec<String> = profiles
        .iter()
        .map(|(name, _)| format!("`{name}`"))
        .collect();
    let help = if names.is_empty() {
        "the manifest defines no profiles; add one, such as `profiles: { ci: { jobs: 2 } }`"
            .to_owned()
    } else {
        format!("available profiles: {}", names.join(", "))
    };
    CommandError::invalid(miette::miette!(help = help, "unknown profile `{name}`"))
}
