//! `rehearse merge`: combines the shards of `run`, `explore`, `rollout` or `mutate`.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use rehearsal_gherkin::{Evidence, KnownFailures, RunInfo, RunResult, ScenarioId, ScenarioOutcome};
use rehearsal_report::{RecordedResults, ReportOptions, is_derived};
use rehearsal_run::shards::{Command, SUMMARY, Shards, copy_files};
use rehearsal_run::{Exit, Origin};

use super::known_failures::conclude;
use super::options::{AcceptArguments, GateArguments, SystemArguments};
use super::output::{ReportArgument, route, write_reports};
use super::{CommandError, Console, VerboseArgument, explore, mutate, rollout};

#[derive(Clone, Debug, Args)]
#[command(mut_arg("driver", |driver| driver.hide(true)))]
pub(super) struct MergeArguments {
    /// Results of each shard: a path, or the name of a subdirectory of the reports directory
    ///
    /// If a shard is missing or did not finish, the results of the others are still shown. The exit
    /// code is then 1 if they contain a failure, and 4 otherwise.
    #[arg(value_name = "RUN", required = true)]
    runs: Vec<PathBuf>,
    #[command(flatten)]
    system: SystemArguments,
    #[command(flatten)]
    report: ReportArgument,
    #[command(flatten)]
    verbose: VerboseArgument,
    #[command(flatten)]
    gate: GateArguments,
}

pub(super) fn merge(
    arguments: &MergeArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let system = &arguments.system;
    let runs = arguments.runs.iter().map(|run| system.run_directory(run));
    let shards = Shards::read(&runs.collect::<Vec<_>>()).map_err(CommandError::invalid)?;
    // This is not an error, because the shards may have run in an image with other paths.
    if let Some(difference) = shards.difference_from(&system.manifest.path()) {
        console.eprint(&format!(
            "warning: these results may be out of date: the shards and this project differ in \
             {difference}\n"
        ));
    }
    let requests = arguments.report.requests(&system.reports())?;
    let runs = shards.directories();
    if !requests.is_empty() && shards.command() == Command::Mutate {
        return Err(CommandError::invalid(miette::miette!(
            "`--report` cannot be used when merging the results of `mutate`"
        )));
    }
    let (options, _) = route(requests, system, console);
    let gaps = shards.gaps().into_iter();
    let gaps: Vec<_> = gaps
        .map(|gap| Evidence::new(Exit::Inconclusive, gap))
        .collect();
    let mut gate = arguments.gate.clone();
    // The findings of a missing shard would be dropped from the accepted file.
    let is_not_saved = !gaps.is_empty() && gate.files.accept.is_some();
    if is_not_saved {
        gate.files.accept = None;
    }
    // A shard that was killed while it started has no summary.
    let summaries = runs.iter().filter(|run| run.join(SUMMARY).exists());
    let recorded: Result<Vec<_>, _> = summaries.map(|run| RecordedResults::read(run)).collect();
    let recorded = recorded.map_err(CommandError::invalid)?;
    let problems = combine_problems(&recorded, &gaps);
    let merged = MergedShards {
        shards: &shards,
        problems: problems.clone(),
        origin: Origin::of_shards(recorded.iter().flat_map(|shard| &shard.run.origin)),
    };
    let mut exit = match shards.command() {
        Command::Run => merge_runs(merged, &recorded, system, &gate.files, options, console)?,
        Command::Explore => {
            let sql = arguments.verbose.sql();
            explore::merge(merged, system, &gate, options, sql, console)?
        }
        Command::Rollout => rollout::merge(merged, system, &gate, options, console)?,
        Command::Mutate => mutate::merge(&shards, system, &gate.files, console)?,
    };
    shards.mark_merged();
    for problem in problems {
        console.print(&format!("{}: {}\n", problem.verdict, problem.message));
        exit = exit.max(problem.verdict);
    }
    if is_not_saved {
        console.print("`--accept` saved nothing, because the results are incomplete\n");
    }
    Ok(exit)
}

/// The shards of one run.
pub(super) struct MergedShards<'a> {
    pub(super) shards: &'a Shards,
    /// The problems that belong to no single test, such as a missing shard.
    pub(super) problems: Vec<Evidence>,
    /// What the shards have tested, which need not be the current checkout.
    pub(super) origin: Option<Origin>,
}

/// Returns each problem of the shards once, followed by the `gaps` between them.
fn combine_problems(recorded: &[RecordedResults], gaps: &[Evidence]) -> Vec<Evidence> {
    let mut problems = Vec::new();
    let of_shards = recorded.iter().flat_map(|shard| &shard.result.evidence);
    for evidence in of_shards.chain(gaps) {
        // An interrupted shard is among the gaps, and the merge derives evidence again from all tests.
        let is_replaced = evidence.verdict == Exit::Interrupted || is_derived(evidence);
        if !is_replaced && !problems.contains(evidence) {
            problems.push(evidence.clone());
        }
    }
    problems
}

/// Combines the shards of `rehearse run`, and writes the reports into a new run directory.
fn merge_runs(
    MergedShards {
        shards,
        problems,
        origin,
    }: MergedShards<'_>,
    recorded: &[RecordedResults],
    system: &SystemArguments,
    gate: &AcceptArguments,
    options: ReportOptions,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let gate = gate.open::<KnownFailures>(&system.manifest)?;
    let seed = recorded.first().map_or(0, |shard| shard.run.seed);
    let run = RunInfo {
        origin,
        ..system.new_run(shards.system(), seed)
    };
    let _directory = super::output::create_run_directory(&run)?;
    let results = || recorded.iter().map(|shard| &shard.result);
    let verdicts = problems.iter().map(|problem| problem.verdict);
    let mut result = RunResult {
        exit: verdicts.fold(Exit::Passed, Exit::max),
        evidence: problems,
        scenarios: Vec::new(),
        duration: results()
            .map(|result| result.duration)
            .max()
            .unwrap_or_default(),
        warnings: results()
            .flat_map(|result| result.warnings.clone())
            .collect(),
        directory: run.directory.clone(),
        coverage: None,
        guarantees: Vec::new(),
        jobs: Vec::new(),
        findings: Vec::new(),
    };
    result.warnings.sort();
    result.warnings.dedup();
    let mut entries = Vec::new();
    for shard in recorded {
        let scenarios = shard.result.scenarios.iter().zip(&shard.rerun);
        entries.extend(scenarios.map(|((info, outcome), rerun)| (info, outcome, rerun, shard)));
    }
    entries.sort_by_key(|(info, ..)| (info.repetition, info.path.clone(), info.line));
    let mut rerun = Vec::new();
    for (info, outcome, command, shard) in entries {
        let mut info = Arc::clone(info);
        Arc::make_mut(&mut info).id = ScenarioId(result.scenarios.len());
        let mut outcome = ScenarioOutcome::clone(outcome);
        // The shard may have been checked against another accepted file than this merge is.
        outcome.restore();
        let history = outcome.history.as_deref();
        outcome.history = copy_files(history, &shard.run.directory, &run.directory)
            .map_err(CommandError::harness_error)?;
        if outcome.verdict == Exit::Interrupted {
            // The scenario has no result, which the problems of its shard already say.
            outcome.ran = false;
        } else {
            result.exit = result.exit.max(outcome.verdict);
        }
        result.scenarios.push((info, Arc::new(outcome)));
        rerun.push(command.clone());
    }
    let checked = gate
        .accepted
        .as_ref()
        .map_or_else(|| result.clone(), |accepted| accepted.check(&result));
    let mut text = String::new();
    for (info, outcome) in checked.scenarios.iter().filter(|(_, outcome)| outcome.ran) {
        let status = match outcome.verdict {
            Exit::Passed if outcome.known.is_empty() => continue,
            Exit::Passed => "known".to_owned(),
            verdict => verdict.to_string(),
        };
        let _ = writeln!(text, "{status}  {}  {}", info.location(), info.name);
    }
    let passed = checked.count(Exit::Passed);
    let all = checked.scenarios.len();
    console.print(&format!("{text}{passed} of {all} scenarios passed\n"));
    let results = RecordedResults::new(run, checked, rerun);
    super::output::print_tally(&results, console);
    let written = write_reports(&results, options, console);
    // `conclude` applies the accepted file itself, and `--accept` needs the failures as they were.
    Ok(conclude(gate, &result, console)?.max(written))
}
