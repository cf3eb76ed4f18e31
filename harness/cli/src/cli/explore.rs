//! `rehearse explore`: finds the crash points of a system and tests each one.

mod scope;

use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use clap::Args;
use rehearsal::internal::suite::Suite;
use rehearsal::internal::to_results;
use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::redact::printable;
use rehearsal_core::text::plural;
use rehearsal_explore::gate::{self, TestCategory};
use rehearsal_explore::{
    Exploration, ExploreError, Inspection, Outcomes, Progress, Request, Rerun, Summary, TestCase,
    explore as run, resume, save_report,
};
use rehearsal_gherkin::report::ReportOptions;
use rehearsal_gherkin::{Evidence, RunInfo};
use rehearsal_manifest::{Manifest, Provide};
use rehearsal_run::shards::{Command, ShardFile, Shards};
use rehearsal_run::{Exit, command_line};

use self::scope::{ScopeArguments, build_request};
use super::options::{AcceptArguments, AcceptedFiles, SystemArguments, report_regressions};
use super::output::{
    KeepArgument, ReportArgument, check_for_exploration, check_writable, route, write_reports,
};
use super::{Application, CommandError, Console, VerboseArgument, with_environment};

#[derive(Clone, Debug, Args)]
pub(super) struct ExploreArguments {
    #[command(flatten)]
    system: SystemArguments,
    #[command(flatten)]
    scope: ScopeArguments,
    /// Number of tests to run in parallel [default: two per CPU core]
    ///
    /// This does not limit the control runs, which come first and run at the same time. Tests that
    /// only wait for a timer do not count, up to three for each parallel test.
    #[arg(long, short, value_name = "N", value_parser = super::number::parse_positive)]
    jobs: Option<NonZeroUsize>,
    /// Run only the test with this ID, which the `rerun:` line of a failure shows
    #[arg(long, value_name = "ID", conflicts_with_all = ["shard", "resume", "check", "accept"])]
    point: Option<String>,
    /// Keep the deployment of --point running after the test, and print its addresses
    #[arg(long, requires = "point")]
    inspect: bool,
    #[command(flatten)]
    report: ReportArgument,
    #[command(flatten)]
    keep: KeepArgument,
    /// Resume the interrupted run that is saved in the directory RUN, using its original options
    #[arg(long, value_name = "RUN")]
    resume: Option<PathBuf>,
    #[command(flatten)]
    verbose: VerboseArgument,
    #[command(flatten)]
    gate: AcceptArguments,
}

pub(super) fn explore(
    application: &Application,
    arguments: &ExploreArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let suite = application
        .suite(&arguments.system.manifest.path())
        .map_err(CommandError::invalid)?;
    let system = &arguments.system;
    let requests = arguments.report.requests(&system.reports())?;
    check_for_exploration(&requests)?;
    let gate = arguments.gate.open(&system.manifest)?;
    let earlier = arguments.resume.as_ref().map(|it| system.run_directory(it));
    let scope = match &earlier {
        Some(run) => arguments.scope.merge_with_saved(run)?,
        None => arguments.scope.clone(),
    };
    let info = Arc::new(system.new_run(&suite.manifest().name, scope.seed));
    let request = build_request(arguments, &scope, suite.manifest(), &info)?;
    let done = start(&request, &scope, &info.system, earlier.as_deref(), system)?;
    let (mut options, _) = route(requests, system, console);
    options.keep = request.keep;
    let (started, manifest) = (Instant::now(), system.manifest.path());
    options
        .announce(&info)
        .map_err(CommandError::harness_error)?;
    console.print(&describe_request(&request, suite.manifest()));
    let sql = arguments.verbose.sql();
    let exploration = match run_tests(&Arc::new(suite), &info, &request, &done, sql, console) {
        Ok(exploration) => exploration,
        Err(error) => {
            let evidence = vec![Evidence {
                help: error.report.help().map(|help| help.to_string()),
                ..Evidence::new(error.exit, error.report.to_string())
            }];
            let results = to_results(&info, &manifest, None, evidence, started.elapsed());
            write_reports(&results, options, console);
            return Err(error);
        }
    };
    let summary = Summary {
        plan: &exploration.plan,
        outcomes: &exploration.outcomes,
        rerun: Rerun::Command([scope.to_args(), system.to_args()].concat()),
    };
    console.print(&write_report(&summary, &exploration, &request, sql)?);
    let interruption = exploration.interrupted.then(|| {
        let command = resume_command(arguments, &request);
        let message = format!("interrupted; resume with `{command}`");
        console.print(&format!("{message}\n"));
        Evidence::new(Exit::Interrupted, message)
    });
    let (tests, evidence) = (
        Some((&summary, request.shard)),
        Vec::from_iter(interruption),
    );
    let results = to_results(&info, &manifest, tests, evidence, started.elapsed());
    let written = write_reports(&results, options, console);
    if exploration.interrupted {
        return Ok(Exit::Interrupted);
    }
    ShardFile::finish(&request.directory).map_err(CommandError::harness_error)?;
    let required = summary.plan.for_shard(request.shard);
    let exit = summary.exit(request.shard);
    Ok(conclude(&gate, &scope, &summary, (exit, &required), console)?.max(written))
}

/// Creates the run's directory, and copies the results of the `earlier` run into it. Returns those
/// results.
fn start(
    request: &Request,
    scope: &ScopeArguments,
    name: &str,
    earlier: Option<&Path>,
    system: &SystemArguments,
) -> Result<Outcomes, CommandError> {
    check_writable(&system.reports())?;
    let mut shard =
        ShardFile::new(Command::Explore, name, request.shard).with_sources(&system.manifest.path());
    if let Some(run) = earlier {
        shard = shard.resuming(run).map_err(CommandError::invalid)?;
    }
    scope.save(&request.directory)?;
    let done = earlier
        .map(|run| resume(run, &request.directory))
        .transpose();
    let done =
        done.map_err(|error| CommandError::invalid(miette::miette!("cannot resume: {error}")))?;
    shard
        .write(&request.directory)
        .map_err(CommandError::harness_error)?;
    Ok(done.unwrap_or_default())
}

/// Starts the shared servers, runs the exploration and prints its progress.
fn run_tests(
    suite: &Arc<Suite>,
    info: &Arc<RunInfo>,
    request: &Request,
    done: &Outcomes,
    sql: SqlDetail,
    console: &mut Console,
) -> Result<Exploration, CommandError> {
    let interrupt = console.interrupt.clone();
    let exploration = with_environment(suite, info, console, |environment, console| {
        let mut on_progress = |progress: Progress<'_>| {
            console.print(&sql.format_text(&describe_progress(&progress)));
            if let Progress::Inspecting(inspection) = progress {
                console.print_styled(&describe_addresses(inspection, suite.manifest()));
            }
        };
        run(environment, request, done, &interrupt, &mut on_progress)
            .map_err(|error| to_command_error(&error, sql))
    })?;
    exploration.ok_or_else(|| to_command_error(&ExploreError::Interrupted, sql))
}

fn to_command_error(error: &ExploreError, sql: SqlDetail) -> CommandError {
    let (exit, help) = (error.exit(), error.help());
    if exit == Exit::Interrupted {
        return CommandError::interrupted("interrupted before any test started");
    }
    let message = sql.format_text(&error.to_string());
    let report = match help {
        Some(help) => miette::miette!(help = help, "{message}"),
        None => miette::miette!("{message}"),
    };
    CommandError { exit, report }
}

/// Writes the full report to the run directory and returns a shorter one for the terminal.
fn write_report(
    summary: &Summary<'_>,
    exploration: &Exploration,
    request: &Request,
    sql: SqlDetail,
) -> Result<String, CommandError> {
    let results = |sql| {
        format!(
            "\n{}{}\n{}time: control runs {:.2} s, tests {:.2} s\n",
            summary.tables(sql),
            summary.failures(sql),
            summary.overview(exploration.tested, exploration.duration, sql),
            exploration.control_time.as_secs_f64(),
            exploration.duration.as_secs_f64(),
        )
    };
    let full_report = format!(
        "{}\n{}",
        results(SqlDetail::Full),
        summary.describe_merges()
    );
    let full_report = save_report(&request.directory, full_report.trim_start())
        .map_err(CommandError::harness_error)?;
    let mut text = results(sql);
    let _ = writeln!(text, "full text: {}", full_report.display());
    let _ = writeln!(text, "results: {}", request.directory.display());
    Ok(text)
}

fn describe_progress(progress: &Progress<'_>) -> String {
    match progress {
        Progress::Planned {
            plan,
            selected,
            done,
            duration,
        } => {
            let mut text = format!(
                "control runs finished in {:.2} s and found {}: {}",
                duration.as_secs_f64(),
                plural(plan.points(), "crash point"),
                plural(plan.tests.len(), "test"),
            );
            if *selected < plan.tests.len() {
                let _ = write!(text, ", {selected} in this shard");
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
            "[{done:>3}/{total}] {:<12}  {}  {:.2} s, about {} s left\n",
            outcome.mark,
            outcome.test,
            outcome.duration.as_secs_f64(),
            remaining.as_secs(),
        ),
        Progress::Inspecting(inspection) => {
            let mut text = String::new();
            for difference in &inspection.differences {
                let _ = writeln!(text, "{difference}");
            }
            text
        }
    }
}

/// Lists the addresses of a running deployment. They include the passwords that the harness
/// generated for this run, but not those of external servers.
fn describe_addresses(inspection: &Inspection, manifest: &Manifest) -> String {
    let mut text = "the test is over, and its deployment is still running:\n".to_owned();
    for (name, address) in &inspection.addresses {
        let owner = name.split('.').next();
        let is_external = manifest.dependencies.iter().any(|(name, dependency)| {
            Some(name.as_str()) == owner && matches!(dependency.provide, Provide::External { .. })
        });
        let address = if is_external {
            printable(address)
        } else {
            rehearsal_core::escape::terminal(address).into_owned()
        };
        let _ = writeln!(text, "  {name}: {address}");
    }
    text + "press Ctrl-C to stop it\n"
}

/// Returns the command that resumes an interrupted run.
fn resume_command(arguments: &ExploreArguments, request: &Request) -> String {
    let mut args = vec![
        "--resume".to_owned(),
        request.directory.display().to_string(),
    ];
    args.extend(arguments.system.to_args());
    command_line("explore", &args)
}

/// Applies `--check` and `--accept`, and returns the exit status. `exit` is the status without
/// `--check`. With `--check`, each of the `required` tests must have a result.
fn conclude(
    gate: &AcceptedFiles<TestCategory>,
    scope: &ScopeArguments,
    report: &Summary<'_>,
    (mut exit, required): (Exit, &[&TestCase]),
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let found = gate::to_accepted(report.outcomes);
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
        let regressions = gate::regressions(&selected, &found, report.plan, required);
        exit = report_regressions(&regressions, console);
    }
    if let Some(file) = &gate.output {
        found.write(file).map_err(CommandError::harness_error)?;
        console.print(&format!("wrote accepted results to {}\n", file.display()));
    }
    Ok(exit)
}

/// Combines the results of all shards, prints them, and writes the reports of a new run.
pub(super) fn merge(
    (shards, problems): (&Shards, Vec<Evidence>),
    system: &SystemArguments,
    gate: &AcceptedFiles<TestCategory>,
    options: ReportOptions,
    sql: SqlDetail,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    check_for_exploration(&options.requests)?;
    let runs = shards.directories();
    let scope = ScopeArguments::read(runs[0])?;
    let info = system.new_run(shards.system(), scope.seed);
    let merged = rehearsal_explore::merge(&runs, &info.directory).map_err(CommandError::invalid)?;
    let summary = Summary {
        plan: &merged.plan,
        outcomes: &merged.outcomes,
        rerun: Rerun::Command([scope.to_args(), system.to_args()].concat()),
    };
    let duration = merged.outcomes.iter().map(|outcome| outcome.duration).sum();
    console.print(&format!(
        "{}{}\n{}",
        summary.tables(sql),
        summary.failures(sql),
        summary.overview(merged.outcomes.len(), duration, sql),
    ));
    let (manifest, tests) = (system.manifest.path(), Some((&summary, None)));
    let results = to_results(&info, &manifest, tests, problems, duration);
    let written = write_reports(&results, options, console);
    // The tests of an incomplete shard are not regressions, and without a plan nothing is known.
    let required = match shards.gaps().is_empty() {
        true => merged.plan.for_shard(None),
        false if merged.plan.tests.is_empty() => return Ok(results.result.exit.max(written)),
        false => Vec::new(),
    };
    let exit = conclude(
        gate,
        &scope,
        &summary,
        (summary.exit(None), &required),
        console,
    )?;
    Ok(exit.max(written))
}

/// Returns the text that is printed at the start of a run, which lists the options in effect.
fn describe_request(request: &Request, manifest: &Manifest) -> String {
    let fault_names: Vec<&str> = request
        .fault_kinds
        .iter()
        .map(|fault| fault.name())
        .collect();
    let messages = request
        .messages
        .map(|count| plural(count, "message") + ", ");
    format!(
        "exploring {}: {}fault {}, {} in parallel, seed {}\n",
        manifest.name,
        messages.unwrap_or_default(),
        fault_names.join(", "),
        if manifest.is_serial() {
            1
        } else {
            request.jobs.get()
        },
        request.seed,
    )
}
