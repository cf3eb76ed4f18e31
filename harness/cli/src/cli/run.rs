//! `rehearse run`, the default command.

use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;

use clap::Args;
use rehearsal_gherkin::report::{
    Keep, ReportOptions, ReportRequest, Reports, Rerun, RerunCommand, Stream, Terminal,
    TerminalOptions, describe_errors,
};
use rehearsal_gherkin::{Exit, Plan, Project, RunInfo, RunOptions, Scenario, rehearse};

use super::known_failures::KnownFailures;
use super::options::{AcceptArguments, SystemArguments};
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
    pub(super) system: SystemArguments,
    /// Use the options from this profile, which the manifest defines under `profiles`
    #[arg(long, value_name = "NAME")]
    pub(super) profile: Option<String>,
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
    /// Write an additional report (can be repeated)
    ///
    /// KIND is html, junit, json, markdown, messages (Cucumber Messages) or rerun (a list of the
    /// scenarios that did not pass). Use `-` as FILE to write to stdout.
    #[arg(long, value_name = "KIND=FILE")]
    report: Vec<String>,
    /// Set how many files are kept for passing scenarios
    ///
    /// `all` keeps every file. `failed` keeps the timeline and a compressed history. `none` keeps
    /// only the timeline. A failing scenario always keeps every file.
    #[arg(long, value_name = "WHICH", default_value = "failed")]
    keep: Keep,
    /// Wait for visibility timeouts and similar delays in real time instead of skipping them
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

/// Parses the values of `--report`.
pub(super) fn parse_report_requests(texts: &[String]) -> Result<Vec<ReportRequest>, CommandError> {
    let parse_report_requests = texts.iter().map(|text| text.parse::<ReportRequest>());
    parse_report_requests
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| CommandError::invalid(miette::miette!("{error}")))
}

/// Returns an error if two reports have the same path, if a report's path is a directory, or if
/// `reports` exists but is not a directory.
fn check_report_paths(
    report_requests: &[ReportRequest],
    reports: &Path,
) -> Result<(), CommandError> {
    for (index, request) in report_requests.iter().enumerate() {
        if report_requests[..index]
            .iter()
            .any(|other| other.path == request.path)
        {
            return Err(CommandError::invalid(miette::miette!(
                help = "use a different path for each report",
                "two reports would be written to `{}`",
                request
                    .path
                    .as_ref()
                    .map_or("-".into(), |path| path.display().to_string())
            )));
        }
    }
    if let Some(path) = report_requests
        .iter()
        .filter_map(|request| request.path.as_ref())
        .find(|path| path.is_dir())
    {
        return Err(CommandError::invalid(miette::miette!(
            help = "pass a file path to `--report`",
            "cannot write a report to `{}`: it is a directory",
            path.display()
        )));
    }
    if reports.exists() && !reports.is_dir() {
        return Err(CommandError::invalid(miette::miette!(
            help = "pass an existing directory, or a path where one can be created",
            "invalid value `{}` for `--reports`: not a directory",
            reports.display()
        )));
    }
    Ok(())
}

/// Checks that the reports directory is writable, so that a long run does not fail at the very end.
fn check_writable(reports: &Path) -> Result<(), CommandError> {
    let result = std::fs::create_dir_all(reports).and_then(|()| {
        let mut probe = tempfile::tempfile_in(reports)?;
        std::io::Write::write_all(&mut probe, b"write test")
    });
    result.map_err(|error| {
        CommandError::harness_error(miette::miette!(
            help = "check the permissions and free space, or choose another directory with `--reports DIR`",
            "cannot write to the reports directory `{}`: {error}",
            reports.display()
        ))
    })
}

pub(super) fn run<A: Application>(
    application: &A,
    arguments: &RunArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let report_requests = parse_report_requests(&arguments.report)?;
    let reports_directory = arguments.system.reports();
    check_report_paths(&report_requests, &reports_directory)?;
    let known_failures = KnownFailures::open(&arguments.gate, &arguments.system.manifest)?;
    let (scenarios, is_full_suite) = match arguments.selection.pick(&arguments.system.manifest)? {
        Picked::Scenarios(scenarios, is_full_suite) => (scenarios, is_full_suite),
        Picked::EmptyRerunList(path) => return Ok(report_empty_rerun_list(&path, console)),
    };
    if arguments.list {
        return list::list(&scenarios, arguments.format, console);
    }
    let project = application
        .load(&arguments.system.manifest.path())
        .map_err(CommandError::invalid)?;
    let library = project
        .step_library()
        .compile()
        .map_err(|errors| CommandError::harness_error(miette::miette!("{errors}")))?;
    let run = Arc::new(RunInfo {
        is_full_suite,
        real_time: arguments.real_time,
        ..arguments.system.new_run(&project.system(), arguments.seed)
    });
    let shard = arguments
        .selection
        .shard(&arguments.system.manifest, &run.system)?;
    let scenarios = runnable(&project, &run, scenarios, console)?;
    let plan = Plan::new(&scenarios, &library, arguments.seed)
        .map_err(CommandError::invalid)?
        .repeated(arguments.repeat);
    // The compiled step patterns use megabytes of memory and are no longer needed.
    drop(library);
    let options = RunOptions {
        fail_fast: arguments.fail_fast,
        ..RunOptions::new(arguments.jobs, project.limits())
    };
    for warning in plan.warnings() {
        let _ = writeln!(console.err, "{}", rehearsal_core::warning::format(warning));
    }
    check_writable(&reports_directory)?;
    if let Some(shard) = shard {
        shard
            .write(&run.directory)
            .map_err(CommandError::harness_error)?;
    }
    let mut reports = reports(arguments, &run, (report_requests, is_full_suite), console);
    let interrupt = console.interrupt.clone();
    let result = rehearse(
        &Arc::new(project),
        &plan,
        &run,
        options,
        &interrupt,
        &mut reports,
    );
    let mut exit = known_failures.apply(&result, console)?;
    if !reports.errors().is_empty() {
        exit = exit.max(Exit::HarnessError);
    }
    for message in describe_errors(reports.errors()) {
        let help = "choose another location with `--reports DIR` or `--report KIND=FILE`";
        console.report(&miette::miette!(help = help, "{message}"));
    }
    Ok(exit)
}

/// Returns the scenarios that can run in this configuration, and prints the skipped ones.
fn runnable<P: Project>(
    project: &P,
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
    (report_requests, is_full_suite): (Vec<ReportRequest>, bool),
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
    let out = std::mem::replace(&mut console.out, Box::new(std::io::sink()));
    let out = Stream::new(out);
    // If a report is written to stdout, print progress to stderr, so that stdout contains only the
    // report.
    let has_stdout_report = report_requests.iter().any(|request| request.path.is_none());
    let report_options = ReportOptions {
        reports: arguments.system.reports(),
        rerun,
        keep: arguments.keep,
        ci: console.ci.clone(),
        requests: report_requests,
        out: out.clone(),
    };
    let progress = if has_stdout_report {
        let err = std::mem::replace(&mut console.err, Box::new(std::io::sink()));
        Stream::new(err)
    } else {
        out
    };
    console.out = Box::new(progress.clone());
    if has_stdout_report {
        console.err = Box::new(progress.clone());
    }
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
