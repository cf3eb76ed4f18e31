//! `rehearse record`: runs a system without faults and suggests missing manifest entries.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use clap::Args;
use rehearsal_gherkin::{RunInfo, new_run_id};
use rehearsal_manifest::Manifest;
use rehearsal_run::Exit;

use super::options::SystemArguments;
use super::{
    Application, CommandError, Console, ManifestArgument, VerboseArgument, with_environment,
};
use crate::record::{ObservedRun, Recording, Step, record_round, table};

#[derive(Clone, Debug, Args)]
pub(super) struct RecordArguments {
    #[command(flatten)]
    system: SystemArguments,
    /// Add the suggested entries to the manifest, without changing existing ones
    #[arg(long)]
    write: bool,
    /// Seed for the random number generator
    #[arg(long, value_name = "N",
        value_parser = super::number::parse_unsigned, default_value_t = 1)]
    seed: u64,
    #[command(flatten)]
    verbose: VerboseArgument,
}

impl RecordArguments {
    /// Returns arguments equivalent to `record --write --manifest MANIFEST`. `init` uses them after
    /// it has created the manifest.
    pub(super) fn for_new_manifest(manifest: &Path) -> Self {
        Self {
            system: SystemArguments {
                manifest: ManifestArgument {
                    manifest: Some(manifest.to_owned()),
                },
                ..SystemArguments::default()
            },
            write: true,
            seed: 1,
            verbose: VerboseArgument::default(),
        }
    }
}

pub(super) fn record(
    application: &Application,
    arguments: &RecordArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let path = arguments.system.manifest.path();
    let text = fs::read_to_string(&path).map_err(|error| {
        CommandError::invalid(miette::miette!(
            help = "create a manifest with `rehearse init`, or pass its path with `--manifest`",
            "cannot read {}: {error}",
            path.display()
        ))
    })?;
    let info = arguments.system.new_run("", arguments.seed);
    let (recording, manifest, runs) = record_rounds(application, &path, &text, &info, console)?;
    let sql = arguments.verbose.sql();
    console.print(&table(
        &manifest,
        &runs,
        &Recording::submitted(&manifest),
        sql,
    ));
    let failed = runs.iter().find(|run| !run.problems.is_empty());
    let mut output = String::new();
    if recording.added().is_empty() && recording.rejected().is_empty() {
        output += "found nothing to add to the manifest\n";
    }
    for line in recording.added() {
        let _ = writeln!(output, "+ {line}");
    }
    if let Some(run) = failed {
        let reasons = sql.format_text(&run.problems.join("; "));
        let _ = writeln!(
            output,
            "? even without faults, the run does not pass: {reasons}"
        );
    }
    for line in recording.rejected() {
        let _ = writeln!(output, "? not added, because no run passed with it: {line}");
    }
    if !recording.added().is_empty() {
        output += &save(arguments, &path, &text, &recording)?;
    }
    console.print(&output);
    Ok(if failed.is_none() {
        Exit::Passed
    } else {
        Exit::Inconclusive
    })
}

/// Saves the manifest if `--write` was given, and returns a line to print.
fn save(
    arguments: &RecordArguments,
    path: &Path,
    text: &str,
    recording: &Recording,
) -> Result<String, CommandError> {
    if !arguments.write {
        return Ok("run again with `--write` to add these entries to the manifest\n".to_owned());
    }
    let on_disk = fs::read_to_string(path).unwrap_or_default();
    if on_disk != text {
        return Err(CommandError::invalid(miette::miette!(
            "cannot update {}: the file changed during the recording",
            path.display()
        )));
    }
    fs::write(path, recording.text()).map_err(|error| {
        CommandError::harness_error(miette::miette!("cannot write {}: {error}", path.display()))
    })?;
    Ok(format!("wrote {}\n", path.display()))
}

/// Repeatedly runs the system and extends the manifest, until there is nothing more to add.
pub(super) fn record_rounds(
    application: &Application,
    path: &Path,
    text: &str,
    info: &RunInfo,
    console: &mut Console,
) -> Result<(Recording, Manifest, Vec<ObservedRun>), CommandError> {
    let mut recording = Recording::new(path, text);
    let mut round = 0;
    loop {
        round += 1;
        let manifest = recording.manifest().map_err(CommandError::invalid)?;
        console.print(&format!("recording {}, round {round}\n", manifest.name));
        let suite = application.suite_from_manifest(manifest.clone());
        // Each round starts its own servers, so it needs its own run ID.
        let run = Arc::new(RunInfo {
            id: new_run_id(),
            directory: info.directory.join(format!("round-{round}")),
            ..info.clone()
        });
        let runs = with_environment(&Arc::new(suite), &run, console, |environment, console| {
            record_round(environment, &run, &console.interrupt)
                .map_err(|error| CommandError::harness_error(miette::miette!("{error}")))
        })?;
        let interrupted = || CommandError::interrupted("interrupted; the manifest was not changed");
        let runs = runs.flatten().ok_or_else(interrupted)?;
        if recording.learn(&manifest, &runs) == Step::Done {
            return Ok((recording, manifest, runs));
        }
    }
}
