//! `rehearse mutate`: measures how many deliberate bugs the scenarios catch.

use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use rehearsal_gherkin::{PathFilter, Plan, Project as _, RunInfo, RunOptions, Scenario, Selection};
use rehearsal_mutate::{
    AcceptedMutants, Coverage, Journal, MutantKind, MutateError, MutationRequest, Progress,
    Results, Summary, mutate as run,
};
use rehearsal_report::terminal::results::plural;
use rehearsal_report::update_latest;
use rehearsal_run::accepted::FileError;
use rehearsal_run::accepted::GateFiles;
use rehearsal_run::shards::{Command, ShardFile, Shards};
use rehearsal_run::{Exit, Shard};

use super::options::{AcceptArguments, SystemArguments, accept};
use super::selection::parse_all;
use super::{Application, CommandError, Console, FEATURES};

/// The values of `--only`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Category {
    /// Run each scenario without its faults, to check that it depends on them
    Controls,
    /// Enable the bugs listed under `mutants` in the manifest
    Code,
}

impl Category {
    fn kinds(self) -> &'static [MutantKind] {
        match self {
            Self::Controls => &[MutantKind::Control, MutantKind::Line],
            Self::Code => &[MutantKind::Code],
        }
    }
}

#[derive(Clone, Debug, Args)]
pub(super) struct MutateArguments {
    /// Scenarios to use [default: features/ next to the manifest]
    ///
    /// Each value is a feature file, a directory or `FILE:LINE`. Use @LIST to read the values from
    /// a file named LIST, one per line.
    #[arg(value_name = "SELECTION")]
    paths: Vec<String>,
    #[command(flatten)]
    system: SystemArguments,
    /// Test only these kinds of mutant, separated by commas [default: all]
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    only: Vec<Category>,
    /// Use only scenarios that match this tag expression
    ///
    /// If you repeat this option, a scenario must match every expression.
    #[arg(long, value_name = "EXPRESSION")]
    tags: Vec<String>,
    /// Test only mutants whose name contains this text (can be repeated)
    #[arg(long, value_name = "TEXT")]
    mutant: Vec<String>,
    /// Test each mutant only with the scenarios that are expected to catch it
    ///
    /// A mutant without expected scenarios is tested with all selected scenarios.
    #[arg(long)]
    targeted_only: bool,
    /// Time to wait for a mutated system to become idle
    ///
    /// For a slow scenario, the timeout is raised to at least twice the scenario's normal duration.
    /// A scenario that times out is retried once, with a timeout that is three times as long.
    #[arg(long, value_name = "DURATION", default_value = "7s", value_parser = parse_idle_timeout)]
    idle_timeout: Duration,
    /// Number of scenarios to run in parallel [default: two per CPU core]
    #[arg(long, short, value_name = "N", value_parser = super::number::parse_positive)]
    jobs: Option<NonZeroUsize>,
    /// Split the mutants into N shards and test only shard K (see `rehearse merge`)
    #[arg(long, value_name = "K/N")]
    shard: Option<Shard>,
    /// Reuse the results of the interrupted run in the directory RUN, and test only the rest
    ///
    /// Pass the same selection and options as for that run.
    #[arg(long, value_name = "RUN")]
    resume: Option<PathBuf>,
    #[command(flatten)]
    gate: AcceptArguments,
    /// Seed for the random number generator
    #[arg(long, value_name = "N",
        value_parser = super::number::parse_unsigned, default_value_t = 1)]
    seed: u64,
}

impl MutateArguments {
    /// Returns whether all scenarios are selected.
    fn is_full_suite(&self) -> bool {
        let default_path = self.system.manifest.sibling(FEATURES);
        let is_default =
            |paths: &[String]| matches!(paths, [only] if Path::new(only) == default_path);
        self.tags.is_empty() && (self.paths.is_empty() || is_default(&self.paths))
    }
}

/// Applies `--check` and `--accept` to the results, and returns the exit status.
fn apply_gate(
    files: GateFiles<AcceptedMutants>,
    results: &Results,
    coverage: &Coverage,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let exit = match &files.accepted {
        Some(accepted) => {
            let regressions = coverage.regressions(accepted, results);
            for regression in &regressions {
                console.print(&format!("regression: {regression}\n"));
            }
            if regressions.is_empty() {
                Exit::Passed
            } else {
                Exit::Failed
            }
        }
        None => Summary { results }.exit(),
    };
    accept(
        files,
        exit,
        true,
        |accepted| coverage.accept(accepted, results),
        console,
    )?;
    let verdict = console.painter().verdict(exit, &exit.to_string());
    console.print_styled(&format!("verdict: {verdict}\n"));
    Ok(exit)
}

/// Writes the results into a run's directory and prints them.
fn report(results: &Results, run: &Path, console: &mut Console) -> Result<(), CommandError> {
    let file = results.save(run).map_err(CommandError::harness_error)?;
    let summary = Summary { results };
    let mut text = format!("\n{}{}", summary.gaps(), summary.slow());
    text += &summary.table();
    text += &summary.score();
    let _ = writeln!(text, "results: {}", file.display());
    console.print(&text);
    Ok(())
}

fn parse_idle_timeout(text: &str) -> Result<Duration, String> {
    let parsed = rehearsal_core::duration::parse(text)
        .ok()
        .filter(|duration| !duration.is_zero());
    parsed.ok_or_else(|| "expected a positive duration with a unit, such as `15s`".to_owned())
}

/// Creates the run's directory with the results that `--resume` provides.
fn start_journal(
    arguments: &MutateArguments,
    info: &RunInfo,
    scenarios: &[Arc<Scenario>],
) -> Result<Journal, CommandError> {
    let system = &arguments.system;
    let earlier = arguments
        .resume
        .as_ref()
        .map(|run| system.run_directory(run));
    let mut shard = ShardFile::new(Command::Mutate, &info.system, arguments.shard)
        .with_sources(&system.manifest.path());
    if let Some(earlier) = &earlier {
        shard = shard.resuming(earlier).map_err(CommandError::invalid)?;
    }
    let mut journal = Journal::new(info, shard, scenarios, &arguments.mutant);
    if let Some(earlier) = &earlier {
        journal.resume(earlier).map_err(CommandError::invalid)?;
    }
    journal.start().map_err(CommandError::harness_error)?;
    mark_latest(&system.reports(), info.id.as_str())?;
    Ok(journal)
}

fn mark_latest(reports: &Path, run: &str) -> Result<(), CommandError> {
    update_latest(reports, run)
        .map_err(|error| CommandError::harness_error(FileError::new("write to", reports, error)))
}

pub(super) fn mutate(
    application: &Application,
    arguments: &MutateArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let manifest = &arguments.system.manifest;
    let suite = application
        .suite(&manifest.path())
        .map_err(CommandError::invalid)?;
    let info = arguments
        .system
        .new_run(&suite.manifest().name, arguments.seed);
    let files = arguments.gate.open(manifest)?;
    let mut scenarios = selection(arguments)?
        .select()
        .map_err(CommandError::invalid)?;
    scenarios.retain(|scenario| suite.skip_reason(&info, &scenario.tags).is_none());
    let library = suite.step_library().compile();
    let library =
        library.map_err(|errors| CommandError::harness_error(miette::miette!("{errors}")))?;
    Plan::new(&scenarios, &library, info.seed).map_err(CommandError::invalid)?;
    let mut request = build_request(arguments);
    let _directory = super::output::create_run_directory(&info)?;
    let mut journal = start_journal(arguments, &info, &scenarios)?;
    request.done = journal.done().to_vec();
    console.print(&format!(
        "mutation testing {}: {}, {} in parallel, seed {}\n",
        suite.manifest().name,
        plural(scenarios.len(), "scenario"),
        request.jobs,
        info.seed,
    ));
    let interrupt = console.interrupt.clone();
    let mut on_progress = |progress: Progress<'_>| {
        if let Err(error) = journal.record(&progress) {
            console.report(&miette::miette!("{error}"));
        }
        console.print(&describe_progress(&progress));
    };
    let mutation_run = run(
        &suite,
        &scenarios,
        &info,
        &request,
        &interrupt,
        &mut on_progress,
    );
    let mutation_run = mutation_run.map_err(|error| to_command_error(&error))?;
    let results = mutation_run.results;
    report(&results, &info.directory, console)?;
    if mutation_run.interrupted {
        return Ok(Exit::Interrupted);
    }
    ShardFile::finish(&info.directory).map_err(CommandError::harness_error)?;
    let coverage = Coverage::of_run(request, mutation_run.all_keys, arguments.is_full_suite());
    apply_gate(files, &results, &coverage, console)
}

/// Combines the results of all shards and prints the report.
pub(super) fn merge(
    shards: &Shards,
    system: &SystemArguments,
    gate: &AcceptArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let mut results = Results::merge(&shards.directories()).map_err(CommandError::invalid)?;
    results.incomplete = shards.gaps();
    let files = gate.open(&system.manifest)?;
    let reports = system.reports();
    let id = rehearsal_gherkin::new_run_id();
    report(&results, &reports.join(id.as_str()), console)?;
    mark_latest(&reports, id.as_str())?;
    apply_gate(files, &results, &Coverage::of_shards(&results), console)
}

fn selection(arguments: &MutateArguments) -> Result<Selection, CommandError> {
    let default_path = || {
        arguments
            .system
            .manifest
            .sibling(FEATURES)
            .display()
            .to_string()
    };
    let paths = if arguments.paths.is_empty() {
        &[default_path()][..]
    } else {
        &arguments.paths
    };
    Ok(Selection {
        paths: parse_all::<PathFilter>(paths)?,
        tags: parse_all(&arguments.tags)?,
        ..Selection::default()
    })
}

fn build_request(arguments: &MutateArguments) -> MutationRequest {
    let only = if arguments.only.is_empty() {
        Category::value_variants()
    } else {
        &arguments.only
    };
    let kinds = only.iter().flat_map(|category| category.kinds());
    MutationRequest {
        kinds: kinds.copied().collect(),
        names: arguments.mutant.clone(),
        jobs: arguments.jobs.unwrap_or_else(RunOptions::default_jobs),
        idle_timeout: arguments.idle_timeout,
        shard: arguments.shard,
        try_other_scenarios: !arguments.targeted_only,
        done: Vec::new(),
    }
}

fn describe_progress(progress: &Progress<'_>) -> String {
    match progress {
        Progress::Baseline { scenarios } => {
            format!(
                "running {} without mutations\n",
                plural(*scenarios, "scenario")
            )
        }
        Progress::BaselineFailed { scenario, outcome } => {
            let cause = outcome
                .cause()
                .and_then(|evidence| evidence.message.lines().next());
            format!(
                "{}  skipping {} because it does not pass without mutations: {}\n",
                outcome.verdict,
                scenario.location(),
                cause.unwrap_or("it did not run"),
            )
        }
        Progress::RoundStarted { runs, mutants } => {
            format!(
                "testing {} in {}\n",
                plural(*mutants, "mutant"),
                plural(*runs, "run")
            )
        }
        Progress::Tested {
            mutant,
            scenario,
            mark,
            done: (done, total),
        } => format!(
            "[{done:>4}/{total}] {mark:<15} {}: {}  {}\n",
            mutant.kind,
            mutant.name,
            scenario.location()
        ),
        Progress::Planned(_) | Progress::Settled(_) => String::new(),
    }
}

fn to_command_error(error: &MutateError) -> CommandError {
    match error {
        MutateError::Interrupted => {
            CommandError::interrupted("interrupted before any mutant was tested")
        }
        MutateError::Harness { .. } => CommandError::harness_error(miette::miette!("{error}")),
        MutateError::UnknownScenario { .. } => CommandError::invalid(miette::miette!(
            help = "use a feature file (`features/retry.feature`), FILE:LINE, or `FEATURE: part of a \
             scenario name`",
            "{error}"
        )),
        MutateError::NoEffect { .. } => CommandError::invalid(miette::miette!(
            help = "under `mutants` in the manifest, set the environment variable that enables the \
             mutant, such as `environment: { MUTANT: \"${{mutant}}\" }`",
            "{error}"
        )),
        MutateError::NoMutants => CommandError::invalid(miette::miette!(
            help = "check the values of `--only` and `--mutant`; `--only controls` needs at least one \
             scenario that injects a fault",
            "{error}"
        )),
        MutateError::Manifest(error) => {
            CommandError::invalid(miette::miette!("{}", error.to_plain_text()))
        }
        MutateError::Invalid(_) => CommandError::invalid(miette::miette!("{error}")),
    }
}
