//! `rehearse merge`: combines the shards of `run`, `explore` or `mutate`.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use rehearsal_core::private_dir::create_output_dir;
use rehearsal_gherkin::report;
use rehearsal_gherkin::report::{RecordedResults, RerunCommand};
use rehearsal_gherkin::{Exit, RunResult, ScenarioId};

use super::known_failures::KnownFailures;
use super::options::{AcceptArguments, SystemArguments};
use super::{CommandError, Console, VerboseArgument, explore, mutate};
use crate::accepted::FileError;
use crate::shards::{Command, Shards};

#[derive(Clone, Debug, Args)]
#[command(mut_arg("driver", |driver| driver.hide(true)))]
pub(super) struct MergeArguments {
    /// Results of each shard: a path, or the name of a subdirectory of the reports directory
    #[arg(value_name = "RUN", required = true)]
    runs: Vec<PathBuf>,
    #[command(flatten)]
    system: SystemArguments,
    #[command(flatten)]
    verbose: VerboseArgument,
    #[command(flatten)]
    gate: AcceptArguments,
    /// Update the results table in this Markdown file
    ///
    /// This option applies only to the results of `mutate`, and requires --accept.
    #[arg(long, value_name = "FILE", requires = "accept")]
    results_page: Option<PathBuf>,
}

pub(super) fn merge(
    arguments: &MergeArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let MergeArguments { system, gate, .. } = arguments;
    let runs = arguments.runs.iter().map(|run| system.run_directory(run));
    let shards = Shards::read(&runs.collect::<Vec<_>>()).map_err(CommandError::invalid)?;
    match (shards.check_complete(), shards.command()) {
        (Ok(()), _) => {}
        // For `explore`, a missing shard is only a warning. The merged summary shows that shard's
        // tests as not tested, and the exit status is not 0.
        (Err(missing), Command::Explore) => console.print(&format!(
            "{}\n",
            rehearsal_core::warning::format(&missing.to_string())
        )),
        (Err(missing), _) => return Err(CommandError::invalid(missing)),
    }
    let (runs, results_page) = (shards.directories(), arguments.results_page.as_deref());
    match shards.command() {
        Command::Run | Command::Explore if results_page.is_some() => {
            Err(CommandError::invalid(miette::miette!(
                "`--results-page` can only be used when merging the results of `mutate`"
            )))
        }
        Command::Run => merge_runs(&runs, system, gate, console),
        Command::Explore => explore::merge(
            &runs,
            &gate.open(&system.manifest)?,
            arguments.verbose.sql(),
            console,
        ),
        Command::Mutate => mutate::merge(&runs, system, gate, results_page, console),
    }
}

/// Combines the shards of `rehearse run`, and writes the reports into a new run directory.
fn merge_runs(
    runs: &[&Path],
    system: &SystemArguments,
    gate: &AcceptArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let known_failures = KnownFailures::open(gate, &system.manifest)?;
    let shards: Result<Vec<_>, _> = runs.iter().map(|run| RecordedResults::read(run)).collect();
    let shards = shards.map_err(CommandError::invalid)?;
    let run = system.new_run(&shards[0].run.system, shards[0].run.seed);
    let to_write_error =
        |error| CommandError::harness_error(FileError::new("write to", &run.directory, error));
    create_output_dir(&run.directory).map_err(to_write_error)?;
    let results = || shards.iter().map(|shard| &shard.result);
    let mut result = RunResult {
        exit: results().map(|it| it.exit).fold(Exit::Passed, Exit::max),
        evidence: results().flat_map(|it| it.evidence.clone()).collect(),
        scenarios: Vec::new(),
        duration: results().map(|it| it.duration).max().unwrap_or_default(),
        warnings: results().flat_map(|it| it.warnings.clone()).collect(),
        directory: run.directory.clone(),
    };
    result.warnings.sort();
    result.warnings.dedup();
    let mut text = String::new();
    for shard in &shards {
        for (info, outcome) in &shard.result.scenarios {
            let mut info = Arc::clone(info);
            Arc::make_mut(&mut info).id = ScenarioId(result.scenarios.len());
            // The reports look for each scenario's directory inside the new run directory, so
            // create a symlink to the shard's copy.
            if let Some(dir) = shard.scenario_directory(outcome)
                && let (Some(name), Ok(target)) = (dir.file_name(), dir.canonicalize())
                && !run.directory.join(name).exists()
            {
                std::os::unix::fs::symlink(target, run.directory.join(name))
                    .map_err(to_write_error)?;
            }
            if outcome.ran && outcome.verdict != Exit::Passed {
                let (verdict, location) = (outcome.verdict, info.location());
                let _ = writeln!(text, "{verdict}  {location}");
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
    let merged = RecordedResults {
        run: Arc::new(run),
        result: Arc::new(result),
        rerun: shards.into_iter().flat_map(|shard| shard.rerun).collect(),
    };
    let rerun_command = RerunCommand::Recorded(Arc::new(merged.rerun.clone()));
    let mut reports = report::standard_reports(&merged.run.directory, &rerun_command, true);
    merged.replay(&mut reports);
    console.print(&text);
    let mut exit = known_failures.apply(&merged.result, console)?;
    for error in reports.errors() {
        console.report(&miette::miette!("{error}"));
        exit = exit.max(Exit::HarnessError);
    }
    Ok(exit)
}
