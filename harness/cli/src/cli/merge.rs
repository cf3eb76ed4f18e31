//! `rehearse merge`: combines the shards of `run`, `explore` or `mutate`.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use rehearsal_core::private_dir::create_output_dir;
use rehearsal_gherkin::report;
use rehearsal_gherkin::report::{Recorded, Repeat};
use rehearsal_gherkin::{Exit, RunResult, ScenarioId};

use super::known_failures::KnownFailures;
use super::options::{GateArguments, SystemArguments};
use super::{Halt, Surroundings, explore, mutate};
use crate::accepted::FileError;
use crate::shards::{Command, Shards};

#[derive(Clone, Debug, Args)]
#[command(mut_arg("driver", |driver| driver.hide(true)))]
pub(super) struct MergeArguments {
    /// Run directories of the shards, as paths or as names under --reports
    #[arg(value_name = "RUN", required = true)]
    runs: Vec<PathBuf>,
    #[command(flatten)]
    system: SystemArguments,
    #[command(flatten)]
    gate: GateArguments,
    /// Update the results table in this Markdown file (requires --accept and shards of `mutate`)
    #[arg(long, value_name = "FILE", requires = "accept")]
    results_page: Option<PathBuf>,
}

pub(super) fn merge(
    arguments: &MergeArguments,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let MergeArguments { system, gate, .. } = arguments;
    let runs = arguments.runs.iter().map(|run| system.run_directory(run));
    let shards = Shards::read(&runs.collect::<Vec<_>>()).map_err(Halt::invalid)?;
    match (shards.check_complete(), shards.command()) {
        (Ok(()), _) => {}
        // `explore` knows which tests have not run, and cannot pass until they have.
        (Err(missing), Command::Explore) => surroundings.say(&format!("{missing}\n")),
        (Err(missing), _) => return Err(Halt::invalid(missing)),
    }
    let (runs, figures) = (shards.directories(), arguments.results_page.as_deref());
    match shards.command() {
        Command::Run | Command::Explore if figures.is_some() => Err(Halt::invalid(
            miette::miette!("`--results-page` can only be used with shards of `mutate`"),
        )),
        Command::Run => merge_runs(&runs, system, gate, surroundings),
        Command::Explore => explore::merge(&runs, &gate.open(&system.manifest)?, surroundings),
        Command::Prove => mutate::merge(&runs, system, gate, figures, surroundings),
    }
}

/// Writes the reports of all shards of `run` into the directory of a new run.
fn merge_runs(
    runs: &[&Path],
    system: &SystemArguments,
    gate: &GateArguments,
    surroundings: &mut Surroundings,
) -> Result<Exit, Halt> {
    let known_failures = KnownFailures::open(gate, &system.manifest)?;
    let shards: Result<Vec<_>, _> = runs.iter().map(|run| Recorded::read(run)).collect();
    let shards = shards.map_err(Halt::invalid)?;
    let run = system.new_run(&shards[0].run.system, shards[0].run.seed);
    let unwritable = |error| Halt::broken(FileError::new("write to", &run.directory, error));
    create_output_dir(&run.directory).map_err(unwritable)?;
    let results = || shards.iter().map(|shard| &shard.result);
    let mut result = RunResult {
        exit: results().map(|it| it.exit).fold(Exit::Passed, Exit::max),
        evidence: results().flat_map(|it| it.evidence.clone()).collect(),
        scenarios: Vec::new(),
        took: results().map(|it| it.took).max().unwrap_or_default(),
        remarks: results().flat_map(|it| it.remarks.clone()).collect(),
        directory: run.directory.clone(),
    };
    result.remarks.sort();
    result.remarks.dedup();
    let mut text = String::new();
    for shard in &shards {
        for (info, outcome) in &shard.result.scenarios {
            let mut info = Arc::clone(info);
            Arc::make_mut(&mut info).id = ScenarioId(result.scenarios.len());
            // The reports look for a scenario's timeline in the directory of their own run.
            if let Some(folder) = shard.folder_of(outcome)
                && let (Some(name), Ok(target)) = (folder.file_name(), folder.canonicalize())
                && !run.directory.join(name).exists()
            {
                std::os::unix::fs::symlink(target, run.directory.join(name)).map_err(unwritable)?;
            }
            if outcome.ran && outcome.verdict != Exit::Passed {
                let (verdict, place) = (outcome.verdict, info.selector());
                let _ = writeln!(text, "{verdict}  {place}");
            }
            result.scenarios.push((info, Arc::clone(outcome)));
        }
    }
    let _ = writeln!(
        text,
        "{} of {} scenarios passed\nreports: {}",
        result.count(Exit::Passed),
        result.scenarios.len(),
        run.directory.display()
    );
    let merged = Recorded {
        run: Arc::new(run),
        result: Arc::new(result),
        repeat: shards.into_iter().flat_map(|shard| shard.repeat).collect(),
    };
    let repeat = Repeat::Recorded(Arc::new(merged.repeat.clone()));
    let mut reports = report::files(&merged.run.directory, &repeat, true);
    merged.tell(&mut reports);
    surroundings.say(&text);
    let mut exit = known_failures.apply(&merged.result, surroundings)?;
    for error in reports.errors() {
        surroundings.report(&miette::miette!("{error}"));
        exit = exit.max(Exit::Broken);
    }
    Ok(exit)
}
