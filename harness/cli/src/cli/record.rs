//! `rehearse record`: runs a system without faults and suggests missing manifest entries.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use clap::Args;
use rehearsal_gherkin::{Exit, RunInfo, new_run_id};
use rehearsal_manifest::Manifest;

use super::options::SystemArguments;
use super::{Application, Halt, ManifestArgument, Surroundings, on_environment};
use crate::record::{Recording, Seen, Step, table, watch};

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
}

impl RecordArguments {
    /// Returns the arguments of `record --write` for a manifest that `init` just created.
    pub(super) fn writing(manifest: &Path) -> Self {
        Self {
            system: SystemArguments {
                manifest: ManifestArgument {
                    manifest: Some(manifest.to_owned()),
                },
                ..SystemArguments::default()
            },
            write: true,
            seed: 1,
        }
    }
}

pub(super) fn record<A: Application>(
    application: &A,
    arguments: &RecordArguments,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let path = arguments.system.manifest.path();
    let text = fs::read_to_string(&path).map_err(|error| {
        Halt::invalid(miette::miette!(
            help = "create a manifest with `rehearse init`, or pass its path with `--manifest`",
            "cannot read {}: {error}",
            path.display()
        ))
    })?;
    let info = arguments.system.new_run("", arguments.seed);
    let (recording, manifest, runs) = watched(application, &path, &text, &info, surroundings)?;
    surroundings.say(&table(&manifest, &runs, &Recording::submitted(&manifest)));
    let doubts = recording.doubts(&manifest, &runs);
    let mut told = String::new();
    if recording.added().is_empty() {
        told += "found nothing to add to the manifest\n";
    }
    for line in recording.added() {
        let _ = writeln!(told, "+ {line}");
    }
    for doubt in &doubts {
        let _ = writeln!(told, "? {doubt}");
    }
    if !recording.added().is_empty() {
        told += &kept(arguments, &path, &text, &recording)?;
    }
    surroundings.say(&told);
    Ok(if doubts.is_empty() {
        Exit::Passed
    } else {
        Exit::Unproven
    })
}

/// Saves the manifest if `--write` was given, and returns a line to print.
fn kept(
    arguments: &RecordArguments,
    path: &Path,
    text: &str,
    recording: &Recording,
) -> Result<String, Halt> {
    if !arguments.write {
        return Ok("run again with `--write` to add these entries to the manifest\n".to_owned());
    }
    let here = fs::read_to_string(path).unwrap_or_default();
    if here != text {
        return Err(Halt::invalid(miette::miette!(
            "cannot update {}: the file changed during the recording",
            path.display()
        )));
    }
    fs::write(path, recording.text()).map_err(|error| {
        Halt::broken(miette::miette!("cannot write {}: {error}", path.display()))
    })?;
    Ok(format!("wrote {}\n", path.display()))
}

/// Records the system repeatedly until a round adds nothing to the manifest.
pub(super) fn watched<A: Application>(
    application: &A,
    path: &Path,
    text: &str,
    info: &RunInfo,
    surroundings: &mut Surroundings,
) -> Result<(Recording, Manifest, Vec<Seen>), Halt> {
    let mut recording = Recording::new(path, text);
    let mut round = 0;
    loop {
        round += 1;
        let manifest = recording.manifest().map_err(Halt::invalid)?;
        surroundings.say(&format!("recording {}, round {round}\n", manifest.name));
        let suite = application
            .suite_of(manifest.clone())
            .map_err(Halt::invalid)?;
        // Each round starts its own servers, so it needs its own run ID.
        let run = Arc::new(RunInfo {
            id: new_run_id(),
            directory: info.directory.join(format!("round-{round}")),
            ..info.clone()
        });
        let interrupt = &surroundings.interrupt;
        let runs = on_environment(&Arc::new(suite), &run, interrupt, |environment| {
            watch(environment, &run, interrupt)
                .map_err(|error| Halt::broken(miette::miette!("{error}")))
        })?;
        let interrupted = || Halt::interrupted("interrupted; the manifest was not changed");
        let runs = runs.flatten().ok_or_else(interrupted)?;
        if recording.learn(&manifest, &runs) == Step::Done {
            return Ok((recording, manifest, runs));
        }
    }
}
