//! `rehearse init`: creates a manifest, or completes an existing one.

mod record;

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;
use rehearsal_init::{CreateError, InitError, NewManifest, Options, create};
use rehearsal_run::Exit;

use self::record::record;
use super::{Application, CommandError, Console, MANIFEST, VerboseArgument};

#[derive(Clone, Debug, Args)]
#[command(mut_arg("verbose", |verbose| verbose.help("Show SQL statements in full")))]
pub(super) struct InitArguments {
    #[command(flatten)]
    options: Options,
    /// Path of the manifest
    #[arg(long, value_name = "FILE", default_value = MANIFEST)]
    manifest: PathBuf,
    /// Overwrite an existing manifest
    #[arg(long)]
    force: bool,
    /// Write the manifest without running the system
    ///
    /// You can complete the manifest later with `rehearse init`.
    #[arg(long)]
    no_record: bool,
    /// Show the entries that an existing manifest lacks, without adding them
    #[arg(long, conflicts_with_all = ["force", "no_record", "Options"])]
    dry_run: bool,
    #[command(flatten)]
    verbose: VerboseArgument,
}

pub(super) fn init(
    application: &Application,
    arguments: &InitArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let path = &arguments.manifest;
    let wants_draft = arguments.options.describe_system() || arguments.force || arguments.no_record;
    if arguments.dry_run || path.exists() && !wants_draft {
        return record(application, arguments, console);
    }
    let env = std::env::vars().collect();
    let NewManifest {
        notes,
        gaps,
        can_start,
    } = create(&arguments.options, path, arguments.force, &env).map_err(|error| match error {
        CreateError::Invalid(InitError { message, help }) => {
            CommandError::invalid(miette::miette!(help = help, "{message}"))
        }
        CreateError::Write { .. } => CommandError::harness_error(miette::miette!("{error}")),
    })?;
    let mut output = format!("wrote {}\n", path.display());
    for note in notes {
        let _ = writeln!(output, "- {note}");
    }
    console.print(&output);
    let mut result = Ok(Exit::Passed);
    let is_recorded = can_start && !arguments.no_record;
    if is_recorded {
        result = record(application, arguments, console);
    }
    let has_passed = is_recorded.then_some(matches!(result, Ok(Exit::Passed)));
    console.print(&next_steps(&gaps, has_passed));
    result
}

/// Tells the user what is left to do. `has_passed` is the result of the recording, if there was one.
fn next_steps(gaps: &[impl std::fmt::Display], has_passed: Option<bool>) -> String {
    let mut text = String::new();
    // A system that has run can lack only its workload, as it does before `harvest`.
    if has_passed == Some(true) {
        for gap in gaps {
            let _ = writeln!(text, "\nthe system starts; to give it work, {gap}");
        }
        return text;
    }
    if !gaps.is_empty() {
        text += "\nthe system cannot run until you fill in these gaps:\n";
        for (gap, number) in gaps.iter().zip(1..) {
            let _ = writeln!(text, "{number}. {gap}");
        }
    }
    let lead = match has_passed {
        _ if !gaps.is_empty() => "then ",
        Some(_) => "the recording has failed; after you have fixed the cause, ",
        None => "",
    };
    text + lead + "run `rehearse init` to complete the manifest\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_system_that_starts_needs_no_second_init() {
        let gaps = ["run `rehearse harvest`"];
        assert!(!next_steps(&gaps, Some(true)).contains("rehearse init"));
        assert!(next_steps(&gaps, Some(true)).contains(gaps[0]));
        assert!(next_steps(&gaps, Some(false)).contains("rehearse init"));
    }
}
