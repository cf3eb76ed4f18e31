//! `rehearse explore`: finds the crash points of a system and tests each one.

mod scope;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use rehearsal::internal::deprecation::warn_once;
use rehearsal::internal::suite::Suite;
use rehearsal_core::normalized::SqlDetail;
use rehearsal_gherkin as gherkin;
use rehearsal_gherkin::report::command_line;
use rehearsal_gherkin::{
    Exit, Interrupt, PathFilter, Plan, Project as _, RunEvent, RunInfo, RunOptions, Selection,
    Shard, new_run_id,
};
use rehearsal_manifest::Manifest;

use self::scope::{ScopeArguments, build_request};
use super::options::{AcceptArguments, AcceptedFiles, SystemArguments, report_regressions};
use super::{Application, CommandError, Console, VerboseArgument, with_environment};
use crate::explore::gate::{self, TestCategory};
use crate::explore::{
    Exploration, ExploreError, Outcome, Progress, Request, Rerun, Summary, collect_reruns,
    explore as run, save_report, write_counterexamples,
};

#[derive(Clone, Debug, Args)]
pub(super) struct ExploreArguments {
    #[command(flatten)]
    system: SystemArguments,
    #[command(flatten)]
    scope: ScopeArguments,
    /// Number of tests to run in parallel [default: two per CPU core]
    #[arg(long, short, value_name = "N", value_parser = super::number::parse_positive)]
    jobs: Option<NonZeroUsize>,
    /// Split the tests into N shards and run only shard K (see `rehearse merge`)
    #[arg(long, value_name = "K/N")]
    shard: Option<Shard>,
    /// Resume the interrupted run that is saved in the directory RUN, using its original options
    #[arg(long, value_name = "RUN")]
    resume: Option<PathBuf>,
    #[command(flatten)]
    verbose: VerboseArgument,
    #[command(flatten)]
    gate: AcceptArguments,
}

pub(super) fn explore<A: Application>(
    application: &A,
    arguments: &ExploreArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let suite = application
        .suite(&arguments.system.manifest.path())
        .map_err(CommandError::invalid)?;
    let system = &arguments.system;
    let gate = arguments.gate.open(&system.manifest)?;
    let scope = match &arguments.resume {
        Some(run) => arguments
            .scope
            .merge_with_saved(&system.run_directory(run))?,
        None => arguments.scope.clone(),
    };
    let info = Arc::new(system.new_run(&suite.manifest().name, scope.seed));
    let request = build_request(arguments, &scope, suite.manifest(), &info)?;
    scope.save(&request.directory)?;
    console.print(&describe_request(&request, suite.manifest()));
    let suite = Arc::new(suite);
    let sql = arguments.verbose.sql();
    let interrupt = console.interrupt.clone();
    let exploration = with_environment(&suite, &info, &interrupt, |environment| {
        let mut on_progress = |progress: Progress<'_>| {
            console.print(&sql.format_text(&describe_progress(&progress)));
        };
        run(environment, &request, &interrupt, &mut on_progress)
            .map_err(|error| to_command_error(&error, sql))
    })?;
    let exploration =
        exploration.ok_or_else(|| to_command_error(&ExploreError::Interrupted, sql))?;
    let rerun_time = Instant::now();
    let reruns = confirm_failures(arguments, &suite, &info, &request, &exploration, console)?;
    let rerun_time = rerun_time.elapsed();
    let report = Summary {
        plan: &exploration.plan,
        outcomes: &exploration.outcomes,
        reruns,
    };
    let mut text = write_report(&report, &exploration, rerun_time, &request, sql)?;
    if exploration.interrupted {
        let command = resume_command(arguments, &request);
        let _ = writeln!(text, "interrupted; resume with `{command}`");
    }
    console.print(&text);
    if exploration.interrupted {
        return Ok(Exit::Interrupted);
    }
    conclude(&gate, &scope, &report, request.shard, console)
}

fn to_command_error(error: &ExploreError, sql: SqlDetail) -> CommandError {
    let exit = match error {
        ExploreError::Rehearsal(_) | ExploreError::Results(_) => Exit::HarnessError,
        ExploreError::BaselineFailed { mark, .. } => mark.exit(),
        ExploreError::UnknownIgnore { .. } | ExploreError::NoPoints { .. } => Exit::Invalid,
        ExploreError::NothingToCompare => Exit::Inconclusive,
        ExploreError::Interrupted => {
            return CommandError::interrupted("interrupted before any test started");
        }
    };
    let help = match error {
        ExploreError::BaselineFailed { .. } => Some(
            "make the system pass without faults first, because `explore` uses that run as the \
             expected result",
        ),
        ExploreError::NothingToCompare => Some(
            "define a terminal state under `terminal` (`rehearse record` suggests one), or \
             remove entries from `explore.ignore`",
        ),
        _ => None,
    };
    let message = sql.format_text(&error.to_string());
    let report = match help {
        Some(help) => miette::miette!(help = help, "{message}"),
        None => miette::miette!("{message}"),
    };
    CommandError { exit, report }
}

/// Writes a counterexample (a scenario that reproduces the failure) for each failed test. Then runs
/// each counterexample to confirm that it also fails.
fn confirm_failures(
    arguments: &ExploreArguments,
    suite: &Arc<Suite>,
    info: &RunInfo,
    request: &Request,
    exploration: &Exploration,
    console: &mut Console,
) -> Result<BTreeMap<String, Rerun>, CommandError> {
    let failed: Vec<&Outcome> = exploration
        .outcomes
        .iter()
        .filter(|outcome| outcome.mark.is_failure())
        .collect();
    if failed.is_empty() || exploration.interrupted {
        return Ok(BTreeMap::new());
    }
    let directory = request.directory.join("counterexamples");
    let files = write_counterexamples(&directory, failed.iter().copied()).map_err(|error| {
        CommandError::harness_error(miette::miette!("cannot write counterexamples: {error}"))
    })?;
    console.print(&format!(
        "\nrerunning {} counterexample{}\n",
        files.len(),
        if files.len() == 1 { "" } else { "s" }
    ));
    let result = rerun(suite, info, &directory, &console.interrupt.clone())?;
    let reruns = collect_reruns(&files, &arguments.system.to_args(), &result);
    let keys = failed.iter().map(|outcome| outcome.point.key());
    Ok(keys.zip(reruns).collect())
}

fn rerun(
    suite: &Arc<Suite>,
    info: &RunInfo,
    directory: &Path,
    interrupt: &Interrupt,
) -> Result<gherkin::RunResult, CommandError> {
    let selection = Selection {
        paths: vec![PathFilter::Path(directory.to_owned())],
        ..Selection::default()
    };
    let scenarios = selection.select().map_err(CommandError::invalid)?;
    let library = suite
        .step_library()
        .compile()
        .map_err(|errors| CommandError::harness_error(miette::miette!("{errors}")))?;
    let plan = Plan::new(&scenarios, &library, info.seed).map_err(CommandError::invalid)?;
    warn_once(plan.warnings());
    let run = Arc::new(RunInfo {
        id: new_run_id(),
        directory: directory.join("runs"),
        ..info.clone()
    });
    let options = RunOptions::new(None, suite.limits());
    let mut ignore_events = |_: &RunEvent| {};
    Ok(gherkin::rehearse(
        suite,
        &plan,
        &run,
        options,
        interrupt,
        &mut ignore_events,
    ))
}

/// Writes the full report to the run directory and returns a shorter one for the terminal.
fn write_report(
    summary: &Summary<'_>,
    exploration: &Exploration,
    rerun_time: Duration,
    request: &Request,
    sql: SqlDetail,
) -> Result<String, CommandError> {
    let results = |sql| format!("\n{}{}\n", summary.tables(sql), summary.failures(sql));
    let mut text = summary.overview(exploration.tested, exploration.duration);
    let _ = writeln!(
        text,
        "time: baseline {:.2} s, tests {:.2} s, counterexamples {:.2} s",
        exploration.baseline_time.as_secs_f64(),
        exploration.duration.as_secs_f64(),
        rerun_time.as_secs_f64(),
    );
    text += &summary.limitations();
    let full_report = format!(
        "{}{text}\n{}",
        results(SqlDetail::Full),
        summary.describe_merges()
    );
    let full_report = save_report(
        &request.directory,
        full_report.trim_start(),
        &summary.reruns,
    )
    .map_err(CommandError::harness_error)?;
    let _ = writeln!(text, "full report: {}", full_report.display());
    let _ = writeln!(text, "results: {}", request.directory.display());
    Ok(results(sql) + &text)
}

fn describe_progress(progress: &Progress<'_>) -> String {
    match progress {
        Progress::Planned {
            plan,
            in_shard,
            done,
            duration,
            excluded,
        } => {
            let mut text = String::new();
            for line in excluded {
                let _ = writeln!(text, "{line}");
            }
            let _ = write!(
                text,
                "baseline finished in {:.2} s: {} crash points, {} tests",
                duration.as_secs_f64(),
                plan.order.len(),
                plan.points.len(),
            );
            if in_shard < &plan.points.len() {
                let _ = write!(text, ", {in_shard} in this shard");
            }
            if *done > 0 {
                let _ = write!(
                    text,
                    ", {done} reused from the earlier run (not rerun, even if the system has changed)"
                );
            }
            text + "\n"
        }
        Progress::Tested {
            outcome,
            done,
            total,
            remaining,
        } => format!(
            "[{done:>3}/{total}] {:<12}  {}: {}  {:.2} s, about {} s left\n",
            outcome.mark,
            outcome.point.fault,
            describe_location(outcome),
            outcome.duration.as_secs_f64(),
            remaining.as_secs(),
        ),
    }
}

/// Returns the command that resumes an interrupted run.
fn resume_command(arguments: &ExploreArguments, request: &Request) -> String {
    let mut args = vec![
        "--resume".to_owned(),
        request.directory.display().to_string(),
    ];
    if let Some(shard) = request.shard {
        args.extend([
            "--shard".to_owned(),
            format!("{}/{}", shard.number, shard.of),
        ]);
    }
    args.extend(arguments.system.to_args());
    command_line("explore", &args)
}

/// Applies `--check` and `--accept`, and returns the exit status.
fn conclude(
    gate: &AcceptedFiles<TestCategory>,
    scope: &ScopeArguments,
    report: &Summary<'_>,
    shard: Option<Shard>,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let found = gate::to_accepted(report.outcomes);
    let mut exit = report.exit(shard);
    if let Some(accepted) = &gate.accepted {
        let selected = scope.select(accepted)?;
        if selected.results.len() < accepted.results.len() {
            console.print(&format!(
                "compared with {} of {} accepted results; the rest are for other faults or \
                 processes\n",
                selected.results.len(),
                accepted.results.len()
            ));
        }
        let regressions = gate::regressions(&selected, &found, report.plan, shard);
        exit = report_regressions(&regressions, console);
    }
    if let Some(file) = &gate.output {
        found.write(file).map_err(CommandError::harness_error)?;
        console.print(&format!("wrote accepted results to {}\n", file.display()));
    }
    Ok(exit)
}

/// Combines the results of all shards and prints the report.
pub(super) fn merge(
    runs: &[&Path],
    gate: &AcceptedFiles<TestCategory>,
    sql: SqlDetail,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let merged = crate::explore::merge(runs).map_err(CommandError::invalid)?;
    let report = Summary {
        plan: &merged.plan,
        outcomes: &merged.outcomes,
        reruns: merged.reruns,
    };
    let duration = merged.outcomes.iter().map(|outcome| outcome.duration).sum();
    console.print(&format!(
        "{}{}\n{}{}",
        report.tables(sql),
        report.failures(sql),
        report.overview(merged.outcomes.len(), duration),
        report.limitations()
    ));
    conclude(
        gate,
        &ScopeArguments::read(runs[0])?,
        &report,
        None,
        console,
    )
}

/// Returns the text that is printed at the start of a run, which lists the options in effect.
fn describe_request(request: &Request, manifest: &Manifest) -> String {
    let fault_names: Vec<&str> = request
        .fault_kinds
        .iter()
        .map(|fault| fault.name())
        .collect();
    let mut text = format!(
        "exploring {}: {} message{}, target {}, fault {}, {} in parallel, seed {}\n",
        manifest.name,
        request.messages,
        if request.messages == 1 { "" } else { "s" },
        request.target,
        fault_names.join(", "),
        request.jobs,
        request.seed,
    );
    if manifest.terminal.is_empty() {
        text += "the manifest has no `terminal` states, so only durable state is compared\n";
    }
    text
}

/// Describes where a test injected its fault. If the test injected a second fault, describes that
/// fault too.
fn describe_location(outcome: &Outcome) -> String {
    let mut location = outcome.point.group.crash_point.to_string();
    if let Some(then) = &outcome.point.then {
        let _ = write!(
            location,
            ", then {}: {}",
            then.fault, then.group.crash_point
        );
    }
    location
}
