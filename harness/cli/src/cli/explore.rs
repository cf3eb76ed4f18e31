//! `rehearse explore`: finds the crash points of a system and tests each one.

mod scope;

use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use rehearsal::internal::suite::Suite;
use rehearsal::internal::to_results;
use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::redact::printable;
use rehearsal_core::text::plural;
use rehearsal_explore::gate::{AcceptedFindings, GateResult, GatedRun, Status};
use rehearsal_explore::{
    Exploration, ExploreError, Inspection, Mark, Outcomes, Progress, Request, Rerun, Summary,
    explore as run, resume,
};
use rehearsal_gherkin::report::ReportOptions;
use rehearsal_gherkin::{Evidence, RunInfo};
use rehearsal_manifest::{Manifest, Provide};
use rehearsal_run::shards::{Command, ShardFile, Shards};
use rehearsal_run::{Exit, Shard, command_line};

use self::scope::{ScopeArguments, build_request};
use super::options::{AcceptArguments, AcceptedFiles, SystemArguments};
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
            let results = to_results(
                &info,
                &manifest,
                None,
                &GateResult::default(),
                evidence,
                started.elapsed(),
            );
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
    let conclusion = Conclusion {
        summary,
        shard: request.shard,
        scope: &scope,
        accept_command: accept_command(&scope, system, &arguments.gate),
        evidence: Vec::from_iter(interruption),
        duration: started.elapsed(),
    };
    let exit = conclusion.write(gate, &info, &manifest, options, console)?;
    if !exploration.interrupted {
        ShardFile::finish(&request.directory).map_err(CommandError::harness_error)?;
    }
    Ok(exit)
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
    let full_report = summary.save(exploration, &request.directory);
    let full_report = full_report.map_err(CommandError::harness_error)?;
    let mut text = format!("\n{}", summary.text(exploration, sql));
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

/// A finished exploration, or the merged shards of one.
struct Conclusion<'a> {
    summary: Summary<'a>,
    shard: Option<Shard>,
    scope: &'a ScopeArguments,
    /// The command that accepts the current findings.
    accept_command: String,
    /// The problems that belong to no test.
    evidence: Vec<Evidence>,
    duration: Duration,
}

impl Conclusion<'_> {
    /// Applies `--check`, writes the reports with its verdict, and applies `--accept`. Returns the
    /// verdict.
    fn write(
        self,
        files: AcceptedFiles<AcceptedFindings>,
        info: &RunInfo,
        manifest: &Path,
        options: ReportOptions,
        console: &mut Console,
    ) -> Result<Exit, CommandError> {
        let (faults, processes) = (self.scope.fault_kinds()?, self.scope.processes());
        let run = GatedRun {
            plan: self.summary.plan,
            outcomes: self.summary.outcomes,
            faults: &faults,
            processes: &processes,
            every: self.scope.is_every_time(),
        };
        // If every shard ended during its control runs, there is no plan to compare.
        let accepted = files
            .accepted
            .as_ref()
            .filter(|_| !run.plan.tests.is_empty());
        let gate = accepted.map(|it| it.check(&run)).unwrap_or_default();
        // A test with a harness error may have been the only one to show a finding.
        let is_complete = self.evidence.is_empty()
            && self.summary.shortfall(self.shard).is_none()
            && run.outcomes.iter().all(|it| it.mark != Mark::Error);
        let tests = Some((&self.summary, self.shard));
        let results = to_results(info, manifest, tests, &gate, self.evidence, self.duration);
        let exit = results.result.exit;
        if accepted.is_some() {
            let text = describe_gate(&gate, exit, &self.accept_command);
            console.print(&SqlDetail::Short.format_text(&text));
        }
        let written = write_reports(&results, options, console);
        files.save(exit, is_complete, |it| it.accept(&run), console)?;
        Ok(exit.max(written))
    }
}

fn describe_gate(gate: &GateResult, exit: Exit, accept_command: &str) -> String {
    let mut text = "\n".to_owned();
    for (status, line) in &gate.lines {
        let _ = writeln!(text, "{status}: {line}");
    }
    let count = |status| gate.with_status(status).count();
    let counts = [Status::New, Status::Unchecked, Status::Known, Status::Fixed];
    let counts = counts
        .into_iter()
        .filter(|it| *it != Status::Unchecked || count(*it) > 0);
    let counts: Vec<String> = counts.map(|it| format!("{} {it}", count(it))).collect();
    let _ = writeln!(text, "check: {exit} ({})", counts.join(", "));
    if count(Status::New) + count(Status::Unchecked) > 0 {
        let _ = writeln!(
            text,
            "if these changes are intended, accept them: {accept_command}"
        );
    } else if count(Status::Fixed) > 0 {
        let _ = writeln!(
            text,
            "remove the fixed findings, so that they cannot return: {accept_command}"
        );
    }
    text
}

fn accept_command(
    scope: &ScopeArguments,
    system: &SystemArguments,
    gate: &AcceptArguments,
) -> String {
    let arguments = [
        scope.to_fault_args(),
        scope.to_args(),
        system.to_args(),
        gate.to_accept_args(),
    ];
    command_line("explore", &arguments.concat())
}

/// Combines the results of all shards, prints them, and writes the reports of a new run.
pub(super) fn merge(
    (shards, problems): (&Shards, Vec<Evidence>),
    system: &SystemArguments,
    gate: &AcceptArguments,
    options: ReportOptions,
    sql: SqlDetail,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    check_for_exploration(&options.requests)?;
    let (files, runs) = (gate.open(&system.manifest)?, shards.directories());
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
    let conclusion = Conclusion {
        summary,
        shard: None,
        scope: &scope,
        accept_command: accept_command(&scope, system, gate),
        evidence: problems,
        duration,
    };
    conclusion.write(files, &info, &system.manifest.path(), options, console)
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
