//! `rehearse init`: creates a manifest from a Compose file or from command-line options.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;
use rehearsal_init::{CreateError, InitError, NewManifest, Options, create};
use rehearsal_run::Exit;

use super::record::{RecordArguments, record};
use super::{Application, CommandError, Console, MANIFEST};

#[derive(Clone, Debug, Args)]
pub(super) struct InitArguments {
    #[command(flatten)]
    options: Options,
    /// Path of the manifest to create
    #[arg(long, value_name = "FILE", default_value = MANIFEST)]
    manifest: PathBuf,
    /// Overwrite an existing manifest
    #[arg(long)]
    force: bool,
    /// Write the manifest without running the system
    ///
    /// You can complete the manifest later with `rehearse record --write`.
    #[arg(long)]
    no_record: bool,
}

pub(super) fn init(
    application: &Application,
    arguments: &InitArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let path = &arguments.manifest;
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
        result = record(
            application,
            &RecordArguments::for_new_manifest(path, !gaps.is_empty()),
            console,
        );
    }
    let mut output = String::new();
    if !gaps.is_empty() {
        output += "\nthe system cannot run until you fill in these gaps:\n";
        for (gap, number) in gaps.iter().zip(1..) {
            let _ = writeln!(output, "{number}. {gap}");
        }
        output += "then ";
    } else if is_recorded && !matches!(result, Ok(Exit::Passed)) {
        output += "the recording has failed; after you have fixed the cause, ";
    }
    if !is_recorded || !output.is_empty() {
        console.print(&(output + "run `rehearse record --write` to complete the manifest\n"));
    }
    result
}
