//! `rehearse record`: a system is watched without faults, and its manifest gets what it does
//! not say yet.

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
    /// Put what is missing into the manifest; what stands there stays as it is
    #[arg(long)]
    write: bool,
    /// Every random choice comes from it
    #[arg(long, value_name = "N",
        value_parser = super::figure::whole, default_value_t = 1)]
    seed: u64,
}

impl RecordArguments {
    /// Of a manifest that was just made.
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
            help = "`rehearse init` makes one; `--manifest` says where it is",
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
        told += "the manifest lacks nothing that can be learnt\n";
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

/// Writes what was learnt, if that was asked for.
fn kept(
    arguments: &RecordArguments,
    path: &Path,
    text: &str,
    recording: &Recording,
) -> Result<String, Halt> {
    if !arguments.write {
        return Ok("`--write` puts this into the manifest\n".to_owned());
    }
    let here = fs::read_to_string(path).unwrap_or_default();
    if here != text {
        return Err(Halt::invalid(miette::miette!(
            "{} was changed while the system was watched: nothing was written",
            path.display()
        )));
    }
    fs::write(path, recording.text()).map_err(|error| {
        Halt::broken(miette::miette!("cannot write {}: {error}", path.display()))
    })?;
    Ok(format!("written: {}\n", path.display()))
}

/// Watches the system until nothing more can be learnt.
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
        surroundings.say(&format!("watching {}, time {round}\n", manifest.name));
        let suite = application
            .suite_of(manifest.clone())
            .map_err(Halt::invalid)?;
        // Each has servers of its own, and so is a run of its own.
        let run = Arc::new(RunInfo {
            id: new_run_id(),
            directory: info.directory.join(format!("watch-{round}")),
            ..info.clone()
        });
        let interrupt = &surroundings.interrupt;
        let runs = on_environment(&Arc::new(suite), &run, interrupt, |environment| {
            watch(environment, &run, interrupt)
                .map_err(|error| Halt::broken(miette::miette!("{error}")))
        })?;
        let interrupted = || Halt::interrupted("interrupted; nothing was written");
        let runs = runs.flatten().ok_or_else(interrupted)?;
        if recording.learn(&manifest, &runs) == Step::Done {
            return Ok((recording, manifest, runs));
        }
    }
}
