//! `rehearse init`: creates a manifest from a Compose file or from command-line options.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use rehearsal_manifest::Manifest;
use rehearsal_run::Exit;

use super::record::{RecordArguments, record};
use super::{Application, CommandError, Console, MANIFEST};
use crate::init::{InitError, Options, generate};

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
    if path.exists() && !arguments.force {
        return Err(CommandError::invalid(miette::miette!(
            help = "use `--force` to overwrite it, or `rehearse record --write` to add missing entries",
            "{} already exists",
            path.display()
        )));
    }
    let root = path.parent().filter(|it| !it.as_os_str().is_empty());
    let root = root.unwrap_or(Path::new("."));
    let draft = generate(&arguments.options, root, &std::env::vars().collect()).map_err(
        |InitError { message, help }| {
            CommandError::invalid(miette::miette!(help = help, "{message}"))
        },
    )?;
    let text = draft.to_yaml();
    fs::write(path, &text).map_err(|error| {
        CommandError::harness_error(miette::miette!("cannot write {}: {error}", path.display()))
    })?;
    let mut gaps = draft.gaps();
    let mut notes = draft.notes();
    match Manifest::parse(path, &text) {
        Ok(manifest) => notes.extend(
            manifest
                .dependencies
                .keys()
                .filter_map(|name| manifest.slow_recovery(name)),
        ),
        Err(error) if gaps.is_empty() => {
            gaps.extend(error.to_plain_text().lines().skip(1).map(str::to_owned));
        }
        Err(_) => {}
    }
    let mut output = format!("wrote {}\n", path.display());
    for note in notes {
        let _ = writeln!(output, "- {note}");
    }
    if !gaps.is_empty() {
        output += "\nthe system cannot run until you fill in these gaps:\n";
        for (gap, number) in gaps.iter().zip(1..) {
            let _ = writeln!(output, "{number}. {gap}");
        }
        output += "then ";
    }
    console.print(&output);
    if arguments.no_record || !gaps.is_empty() {
        console.print("run `rehearse record --write` to complete the manifest\n");
        return Ok(Exit::Passed);
    }
    record(
        application,
        &RecordArguments::for_new_manifest(path),
        console,
    )
}
