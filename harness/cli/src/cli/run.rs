//! `rehearse run`, the default command.

use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use rehearsal::internal::suite::Suite;
use rehearsal_gherkin::{
    Plan, Project as _, RunInfo, RunOptions, Scenario, ScenarioInfo, ScenarioOutcome, rehearse,
};
use rehearsal_manifest::Manifest;
use rehearsal_report::{
    RecordedResults, ReportRequest, Reports, Rerun, RerunCommand, Terminal, TerminalOptions,
};
use rehearsal_run::Exit;
use rehearsal_run::shards::{ShardFile, copy_files};

use super::known_failures::{Gated, conclude};
use super::old_version::{FromArguments, Samples};
use super::options::{AcceptArguments, SystemArguments};
use super::output::{KeepArgument, ReportArgument, create_run_directory, report_errors, route};
use super::selection::{Picked, SelectionArguments, report_empty_rerun_list};
use super::{Application, CommandError, Console, REPORTS, list};

const DEFAULT_SEED: u64 = 1;

#[derive(Clone, Debug, Args)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each bool is a command-line flag"
)]
pub(super) struct RunArguments {
    #[command(flatten)]
    selection: SelectionArguments,
    #[command(flatten)]
    system: SystemArguments,
    #[command(flatten)]
    from: FromArguments,
    /// Number of scenarios to run in parallel [default: two per CPU core]
    ///
    /// If the CPU is idle, rehearse may exceed the default by four. It never exceeds a value that
    /// you set.
    #[arg(long, short, value_name = "N", value_parser = super::number::parse_positive)]
    jobs: Option<NonZeroUsize>,
    /// Stop starting new scenarios after N failures (N defaults to 1)
    ///
    /// Any verdict other than `passed` counts as a failure.
    #[arg(
        long,
        value_name = "N",
        value_parser = super::number::parse_positive,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "1"
    )]
    fail_fast: Option<NonZeroUsize>,
    /// Run each scenario N times and report flaky ones
    #[arg(long, value_name = "N", value_parser = super::number::parse_positive, default_value = "1")]
    repeat: NonZeroUsize,
    #[command(flatten)]
    report: ReportArgument,
    #[command(flatten)]
    keep: KeepArgument,
    /// Reuse the results of the interrupted run in the directory RUN, and run only the rest
    ///
    /// Pass the same selection and options as for that run.
    #[arg(long, value_name = "RUN")]
    resume: Option<PathBuf>,
    /// Wait for visibility timeouts and long durations in real time instead of skipping them
    #[arg(long)]
    real_time: bool,
    /// List the selected scenarios without running them
    #[arg(long)]
    list: bool,
    /// Output format for --list
    #[arg(long, value_name = "FORMAT", default_value = "text", requires = "list")]
    format: list::Format,
    /// Show full SQL statements, and show totals even for passing scenarios
    #[arg(long, short)]
    verbose: bool,
    /// Show only the summary and the scenarios that did not pass
    #[arg(long, short, conflicts_with = "verbose")]
    quiet: bool,
    /// Seed for the random number generator
    #[arg(long, value_name = "N", value_parser = super::number::parse_unsigned, default_value_t = DEFAULT_SEED)]
    seed: u64,
    #[command(flatten)]
    gate: AcceptArguments,
}

pub(super) fn run(
    application: &Application,
    arguments: &RunArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let reports_directory = arguments.system.reports();
    let report_requests = arguments.report.requests(&reports_directory)?;
    let gate = arguments.gate.open(&arguments.system.manifest)?;
    let (scenarios, is_full_suite) = match arguments.selection.pick(&arguments.system.manifest)? {
        Picked::Scenarios(scenarios, is_full_suite) => (scenarios, is_full_suite),
        Picked::EmptyRerunList(path) => return Ok(report_empty_rerun_list(&path, console)),
    };
    if arguments.list {
        return list::list(&scenarios, arguments.format, console);
    }
    let manifest =
        Manifest::load(&arguments.system.manifest.path()).map_err(CommandError::invalid)?;
    let (manifest, _checkout) = if arguments.from.is_given() {
        let old = arguments
            .from
            .open(application, manifest, Samples::Omitted)?;
        (old.united, old.guard)
    } else {
        (manifest, None)
    };
    let project = application.suite_from_manifest(manifest);
    let library = project
        .step_library()
        .compile()
        .map_err(|errors| CommandError::harness_error(miette::miette!("{errors}")))?;
    let run = Arc::new(RunInfo {
        is_full_suite,
        real_time: arguments.real_time,
        ..arguments
            .system
            .new_tested_run(&project, arguments.seed, &arguments.selection.to_args())
    });
    let mut shard = arguments
        .selection
        .shard(&arguments.system.manifest, &run.system)?;
    let scenarios = runnable(&project, &run, scenarios, console)?;
    let mut plan = Plan::new(&scenarios, &library, arguments.seed)
        .map_err(CommandError::invalid)?
        .repeated(arguments.repeat);
    // The compiled step patterns use megabytes of memory and are no longer needed.
    drop(library);
    let options = RunOptions {
        fail_fast: arguments.fail_fast,
        ..RunOptions::new(arguments.jobs, project.limits())
    };
    let _directory = create_run_directory(&run)?;
    if let Some(earlier) = &arguments.resume {
        let earlier = arguments.system.run_directory(earlier);
        shard = shard.resuming(&earlier).map_err(CommandError::invalid)?;
        reuse_results(&earlier, &run, &mut plan)?;
    }
    shard
        .write(&run.directory)
        .map_err(CommandError::harness_error)?;
    let mut reports = reports(arguments, &run, report_requests, is_full_suite, console);
    let interrupt = console.interrupt.clone();
    let result = rehearse(
        &Arc::new(project),
        &plan,
        &run,
        options,
        &interrupt,
        &mut Gated {
            known: gate.accepted.as_ref(),
            reports: &mut reports,
            start: None,
        },
    );
    if result.exit != Exit::Interrupted && result.skipped() == 0 && reports.errors().is_empty() {
        ShardFile::finish(&run.directory).map_err(CommandError::harness_error)?;
    }
    let exit = conclude(gate, &result, console)?;
    Ok(exit.max(report_errors(&reports, console)))
}

/// Adds the results of the run `earlier` to `plan`, and copies their files. A scenario that was
/// interrupted or had a harness error runs again.
fn reuse_results<W>(earlier: &Path, run: &RunInfo, plan: &mut Plan<W>) -> Result<(), CommandError> {
    let recorded = RecordedResults::read(earlier).map_err(CommandError::invalid)?;
    let key = |info: &ScenarioInfo| (info.location(), info.name.clone(), info.seed);
    let ids: HashMap<_, _> = plan.infos().map(|info| (key(info), info.id)).collect();
    for (info, outcome) in &recorded.result.scenarios {
        if let Some(id) = ids.get(&key(info))
            && matches!(
                outcome.verdict,
                Exit::Passed | Exit::Failed | Exit::Inconclusive
            )
        {
            let mut outcome = ScenarioOutcome::clone(outcome);
            outcome.restore();
            outcome.history = copy_files(outcome.history.as_deref(), earlier, &run.directory)
                .map_err(CommandError::harness_error)?;
            plan.reuse(*id, outcome);
        }
    }
    Ok(())
}

/// Returns the scenarios that can run in this configuration, and prints the skipped ones.
fn runnable(
    project: &Suite,
    run: &RunInfo,
    scenarios: Vec<Arc<Scenario>>,
    console: &mut Console,
) -> Result<Vec<Arc<Scenario>>, CommandError> {
    let mut runnable = Vec::with_capacity(scenarios.len());
    let mut last_skip_reason = None;
    for scenario in scenarios {
        let Some(reason) = project.skip_reason(run, &scenario.tags) else {
            runnable.push(scenario);
            continue;
        };
        let selector = scenario.location();
        console.print(&format!(
            "- skipped  {}  {selector}: {reason}\n",
            scenario.name
        ));
        last_skip_reason = Some(reason);
    }
    match last_skip_reason {
        Some(reason) if runnable.is_empty() => Err(CommandError::invalid(miette::miette!(
            "all selected scenarios were skipped: {reason}"
        ))),
        _ => Ok(runnable),
    }
}

fn reports(
    arguments: &RunArguments,
    run: &RunInfo,
    report_requests: Vec<ReportRequest>,
    is_full_suite: bool,
    console: &mut Console,
) -> Reports {
    let rerun = RerunCommand::Rehearse {
        arguments: rerun_args(arguments),
    };
    let options = TerminalOptions {
        color: console.use_color_on_out(),
        live: console.live && !arguments.quiet,
        width: super::console::columns,
        verbose: arguments.verbose,
        quiet: arguments.quiet,
        rerun: rerun.clone(),
    };
    let (mut report_options, progress) = route(report_requests, &arguments.system, console);
    report_options.rerun = rerun;
    report_options.keep = arguments.keep.keep;
    // Add the terminal report last. It prints the paths of the other reports, so those files must
    // already exist.
    report_options
        .into_reports(run)
        .with(Rerun::new(arguments.system.reports().join("rerun.txt")).partial(!is_full_suite))
        .with(Terminal::new(progress, options))
}

/// Returns the arguments needed to rerun one scenario with the same options.
fn rerun_args(arguments: &RunArguments) -> Vec<String> {
    let mut args = arguments.system.manifest.to_args();
    if let Some(reports) = &arguments.system.reports
        && *reports != arguments.system.manifest.sibling(REPORTS)
    {
        args.extend(["--reports".to_owned(), reports.display().to_string()]);
    }
    args.extend(arguments.from.to_args());
    if arguments.seed != DEFAULT_SEED {
        args.extend(["--seed".to_owned(), arguments.seed.to_string()]);
    }
    if let Some(driver) = arguments.system.driver {
        args.extend(["--driver".to_owned(), driver.to_string()]);
    }
    if arguments.real_time {
        args.push("--real-time".to_owned());
    }
    args
}
