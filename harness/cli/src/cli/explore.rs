//! `rehearse explore`: finds the crash points of a system and tests each one.

pub(super) mod analyze;
mod progress;
mod scope;

use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use rehearsal::internal::suite::Suite;
use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::redact::printable;
use rehearsal_core::text::plural;
use rehearsal_explore::{Exploration, ExploreError, explore as run, read_run, repeat_suspects};
use rehearsal_gherkin::{Evidence, RunInfo, RunResult};
use rehearsal_manifest::Manifest;
use rehearsal_report::terminal::StatusBar;
use rehearsal_report::{
    Explored, FindingReport, ReportOptions, Section, Stream, TestCommand, Tested, is_derived,
};
use rehearsal_run::accepted::GateFiles;
use rehearsal_run::shards::{Command, ShardFile};
use rehearsal_run::{Exit, Shard, command_line};
use rehearsal_verdict::gate::{AcceptedFindings, GatedRun, Status};
use rehearsal_verdict::{
    Analysis, Effort, FaultKind, Journal, Mark, Outcome, Request, Severity, Summary,
};

use self::progress::{ProgressPrinter, with_progress};
use self::scope::{ScopeArguments, build_request};
use super::console::columns;
use super::merge::MergedShards;
use super::options::{GateArguments, SystemArguments, accept};
use super::output::{
    KeepArgument, ReportArgument, check_for_exploration, create_run_directory, print_tally, route,
    write_reports,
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
    /// Tests that only wait for a timer do not count. With 2 or more, further tests start while the
    /// CPU is idle.
    #[arg(long, short, value_name = "N", value_parser = super::number::parse_positive)]
    jobs: Option<NonZeroUsize>,
    /// Run only the test with this ID, which the `rerun:` line of a failure shows
    #[arg(long, value_name = "ID", conflicts_with_all = ["shard", "resume", "check", "accept"])]
    point: Option<String>,
    /// Keep the deployment of --point running after the test, and print its addresses
    #[arg(long, requires = "point")]
    inspect: bool,
    /// Give every test its own processes. To ignore saved results, use `--no-cache`
    #[arg(long)]
    no_reuse: bool,
    /// Show where the time went, and why tests skipped to the horizon
    #[arg(long)]
    timings: bool,
    #[command(flatten)]
    report: ReportArgument,
    #[command(flatten)]
    keep: KeepArgument,
    /// Resume the interrupted run that is saved in the directory RUN, using its original options
    ///
    /// A run whose results are saved needs no option, because the same command goes on with the missing
    /// tests. Use this one with `--thorough`, `--depth 2`, containers, or on another machine.
    #[arg(long, value_name = "RUN")]
    resume: Option<PathBuf>,
    #[command(flatten)]
    verbose: VerboseArgument,
    #[command(flatten)]
    gate: GateArguments,
}

pub(super) fn explore(
    application: &Application,
    arguments: &ExploreArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let suite = application
        .suite(&arguments.system.manifest.path())
        .map_err(CommandError::invalid)?;
    let suite = suite.with_samples().map_err(CommandError::invalid)?;
    let system = &arguments.system;
    let requests = arguments.report.requests(&system.reports())?;
    check_for_exploration(&requests)?;
    // The *gate* compares the findings with the accepted ones (`--check` and `--accept`).
    let gate = arguments.gate.files.open(&system.manifest)?;
    let earlier = arguments
        .resume
        .as_ref()
        .map(|run| system.resumed_directory(run));
    let scope = match &earlier {
        Some(run) => arguments.scope.merge_with_saved(run)?,
        None => arguments.scope.clone(),
    };
    let selection = scope.describe(arguments.point.as_deref());
    let info = Arc::new(system.new_tested_run(&suite, scope.seed, &selection));
    let request = build_request(arguments, &scope, suite.manifest(), &info)?;
    let _directory = create_run_directory(&info)?;
    let resumed = start(&request, &scope, &info.system, earlier.as_deref(), system)?;
    // The *live line* is the status bar. A report without a path goes to the terminal, and the bar
    // would be mixed into it.
    let is_live = console.live && requests.iter().all(|report| report.path.is_some());
    let (mut options, stream) = route(requests, system, console);
    options.keep = request.keep;
    let started = Instant::now();
    let manifest = system.manifest.path();
    options
        .announce(&info)
        .map_err(CommandError::harness_error)?;
    console.print(&describe_request(&request, suite.manifest()));
    let sql = arguments.verbose.sql();
    let suite = Arc::new(suite);
    let deny = arguments.gate.deny;
    let rerun = TestCommand::Command([scope.to_args(), deny.to_args(), system.to_args()].concat());
    let printer = ProgressPrinter::new(suite.manifest(), sql, &rerun, gate.accepted.as_ref());
    let output = ProgressOutput {
        printer,
        live: is_live.then_some(stream),
        sql,
    };
    let prepared = PreparedRun {
        suite: &suite,
        info: &info,
        request: &request,
        accepted: gate.accepted.as_ref(),
        denies_warnings: deny.denies_warnings(),
    };
    let (exploration, repeated) = match run_tests(prepared, resumed, output, console) {
        Ok(results) => results,
        // The exploration ended without results. Still write the reports, with the error in them.
        Err(error) => {
            let results = Tested::nothing().into_results(
                &info,
                &manifest,
                vec![error.to_evidence()],
                started.elapsed(),
            );
            write_reports(&results, options, console);
            return Err(error);
        }
    };
    // Compare with the accepted findings, print the results, and write the reports.
    let run = GatedRun {
        repeated: &repeated,
        denies_warnings: deny.denies_warnings(),
        ..GatedRun::new(&exploration.plan, &exploration.outcomes, &request)
    };
    let computation = console.interrupt.computation();
    let report = summarize(&gate, &run, request.shard, rerun);
    drop(computation);
    print_results(&report, &exploration, &request, arguments, console)?;
    let interruption = exploration.interrupted.then(|| {
        let command = resume_command(arguments, &request);
        let message = format!("interrupted; resume with `{command}`");
        console.print(&format!("{message}\n"));
        Evidence::new(Exit::Interrupted, message)
    });
    let conclusion = Conclusion {
        report,
        run,
        accept_command: accept_command(&scope, system, &arguments.gate),
        evidence: Vec::from_iter(interruption),
        is_bounded: request.until.is_some(),
        duration: started.elapsed(),
    };
    let exit = conclusion.write(gate, &info, &manifest, Some(options), console)?;
    if !exploration.interrupted {
        ShardFile::finish(&request.directory).map_err(CommandError::harness_error)?;
    }
    Ok(exit)
}

/// Describes the run in its directory. Returns the journal of the `earlier` run, if that has one.
fn start(
    request: &Request,
    scope: &ScopeArguments,
    name: &str,
    earlier: Option<&Path>,
    system: &SystemArguments,
) -> Result<Option<Journal>, CommandError> {
    let mut shard =
        ShardFile::new(Command::Explore, name, request.shard).with_sources(&system.manifest.path());
    if let Some(run) = earlier {
        shard = shard.resuming(run).map_err(CommandError::invalid)?;
    }
    scope.save(&request.directory)?;
    let journal = earlier.map(read_run).transpose();
    let journal = journal
        .map_err(|error| CommandError::invalid(miette::miette!("cannot resume: {error}")))?;
    shard
        .write(&request.directory)
        .map_err(CommandError::harness_error)?;
    Ok(journal.flatten())
}

/// An exploration that is ready to run.
#[derive(Clone, Copy)]
struct PreparedRun<'a> {
    suite: &'a Arc<Suite>,
    info: &'a Arc<RunInfo>,
    request: &'a Request,
    /// The findings that `--check` accepts.
    accepted: Option<&'a AcceptedFindings>,
    denies_warnings: bool,
}

/// How to show the progress of an exploration.
struct ProgressOutput<'a> {
    printer: ProgressPrinter<'a>,
    /// The stream for the live line, if there is to be one.
    live: Option<Stream>,
    sql: SqlDetail,
}

/// Starts the shared servers, runs the exploration and prints its progress. Also returns the outcomes of
/// the tests that the gate has asked to repeat.
fn run_tests(
    prepared: PreparedRun<'_>,
    resumed: Option<Journal>,
    output: ProgressOutput<'_>,
    console: &mut Console,
) -> Result<(Exploration, Vec<Outcome>), CommandError> {
    let PreparedRun {
        suite,
        info,
        request,
        ..
    } = prepared;
    let ProgressOutput {
        mut printer,
        live,
        sql,
    } = output;
    let interrupt = console.interrupt.clone();
    let exploration = with_environment(suite, info, console, move |environment, console| {
        printer.set_bar(live.map(|stream| StatusBar::new(stream, columns)));
        let exploration = with_progress(&mut printer, console, |on_progress| {
            run(environment, request, resumed, &interrupt, on_progress)
        })
        .map_err(|error| to_gate_error(&error, sql, prepared.accepted.is_some()))?;
        printer.set_bar(None);
        let run = GatedRun {
            denies_warnings: prepared.denies_warnings,
            ..GatedRun::new(&exploration.plan, &exploration.outcomes, request)
        };
        let mut announce = |count| {
            let count = plural(count, "test");
            console.print(&format!(
                "repeating {count} with new damage, after fresh control runs\n"
            ));
        };
        let repeated = prepared.accepted.map_or_default(|accepted| {
            repeat_suspects(
                environment,
                request,
                accepted,
                run,
                &interrupt,
                &mut announce,
            )
        });
        Ok((exploration, repeated))
    })?;
    exploration.ok_or_else(|| to_command_error(&ExploreError::Interrupted, sql))
}

/// Like [`to_command_error`], with the exit code that the error has under `--check` if `is_gated`.
fn to_gate_error(error: &ExploreError, sql: SqlDetail, is_gated: bool) -> CommandError {
    CommandError {
        exit: if is_gated {
            error.exit_of_gate()
        } else {
            error.exit()
        },
        ..to_command_error(error, sql)
    }
}

pub(super) fn to_command_error(error: &ExploreError, sql: SqlDetail) -> CommandError {
    let exit = error.exit();
    let help = error.help();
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

/// Writes the full report to the run directory, and prints a shorter one.
fn print_results(
    report: &Explored<'_>,
    exploration: &Exploration,
    request: &Request,
    arguments: &ExploreArguments,
    console: &mut Console,
) -> Result<(), CommandError> {
    let sql = arguments.verbose.sql();
    report
        .save(&exploration.effort, &request.directory)
        .map_err(CommandError::harness_error)?;
    print_findings(report, sql, console);
    let mut text = report.ending(&exploration.effort, sql);
    let planned = report.summary.tests().len();
    let untested = report.summary.not_run();
    let postponed = exploration.plan.coverage.jobs.postponed().len();
    if untested + postponed > 0 && request.until.is_some() && !exploration.interrupted {
        let command = resume_command(arguments, request);
        let left = [
            (untested > 0).then(|| format!("{untested} of {planned} tests")),
            (postponed > 0).then(|| format!("all tests of {}", plural(postponed, "sample"))),
        ];
        let left = Vec::from_iter(left.into_iter().flatten()).join(", and ");
        let _ = writeln!(
            text,
            "out of time: `--for` left out {left}; go on with `{command}`"
        );
    }
    if arguments.timings {
        text += &sql.format_text(&exploration.timings.to_string());
    }
    console.print(&text);
    Ok(())
}

fn print_findings(report: &Explored<'_>, sql: SqlDetail, console: &mut Console) {
    console.print("\n");
    let mut is_spaced = true;
    for Section {
        verdict,
        heading,
        body,
    } in report.sections(sql)
    {
        let heading = printable(&heading);
        let heading = match verdict {
            Exit::Passed => heading,
            _ => console.painter().verdict(verdict, &heading),
        };
        console.print_styled(&heading);
        console.print(&format!("\n{body}"));
        is_spaced = !body.is_empty();
    }
    if !is_spaced {
        console.print("\n");
    }
}

/// Applies `--deny` and `--check`. If every shard ended during its control runs, there is no plan to
/// compare.
fn summarize<'a>(
    files: &GateFiles<AcceptedFindings>,
    run: &GatedRun<'a>,
    shard: Option<Shard>,
    rerun: TestCommand,
) -> Explored<'a> {
    let accepted = files
        .accepted
        .as_ref()
        .filter(|_| !run.plan.tests.is_empty());
    let summary = Summary::new(run.plan, run.outcomes)
        .with_shard(shard)
        .with_denied_warnings(run.denies_warnings)
        .with_gate(accepted.map(|accepted| accepted.check(run)));
    Explored { summary, rerun }
}

/// Returns the command that resumes an interrupted run.
fn resume_command(arguments: &ExploreArguments, request: &Request) -> String {
    let mut args = vec![
        "--resume".to_owned(),
        request.directory.display().to_string(),
    ];
    // `--jobs 1` can be what keeps two deployments from sharing a file.
    if let Some(jobs) = arguments.jobs {
        args.extend(["--jobs".to_owned(), jobs.to_string()]);
    }
    args.extend(arguments.system.to_args());
    args.extend(arguments.gate.to_args());
    command_line("explore", &args)
}

/// A finished exploration, or the merged shards of one.
struct Conclusion<'a> {
    report: Explored<'a>,
    run: GatedRun<'a>,
    /// The command that accepts the current findings.
    accept_command: String,
    /// The problems that belong to no test.
    evidence: Vec<Evidence>,
    /// Whether tests are missing on purpose, because of `--for`.
    is_bounded: bool,
    duration: Duration,
}

impl Conclusion<'_> {
    /// Writes the reports if there are `options`, applies `--accept` and prints the verdict. Returns the
    /// verdict.
    fn write(
        self,
        files: GateFiles<AcceptedFindings>,
        info: &RunInfo,
        manifest: &Path,
        options: Option<ReportOptions>,
        console: &mut Console,
    ) -> Result<Exit, CommandError> {
        let is_complete = self.evidence.is_empty()
            && (self.report.summary.shortfall().is_none()
                || self.is_bounded && self.report.summary.obstacle().is_none())
            && !self.run.has_harness_error();
        let results =
            self.report
                .tested()
                .into_results(info, manifest, self.evidence, self.duration);
        let exit = results.result.exit;
        print_tally(&results, console);
        let written = options.map_or(Exit::Passed, |options| {
            write_reports(&results, options, console)
        });
        accept(
            files,
            exit,
            is_complete,
            |accepted| accepted.accept(&self.run),
            console,
        )?;
        let exit = exit.max(written);
        print_verdict(
            &results.result,
            exit,
            &self.report.summary,
            &self.accept_command,
            console,
        );
        Ok(exit)
    }
}

/// Prints the last lines of an exploration: the results that belong to no finding, and the verdict.
fn print_verdict(
    result: &RunResult,
    exit: Exit,
    summary: &Summary<'_>,
    accept_command: &str,
    console: &mut Console,
) {
    let mut text = String::new();
    for evidence in result
        .evidence
        .iter()
        .filter(|evidence| is_derived(evidence))
    {
        let _ = writeln!(text, "{}", evidence.message);
    }
    let count = |fits: &dyn Fn(&FindingReport) -> bool| {
        result
            .findings
            .iter()
            .filter(|finding| fits(finding))
            .count()
    };
    let warnings = count(&|finding| finding.severity == Severity::Warning);
    let unknown = count(&|finding| {
        finding.severity == Severity::Error && finding.verdict == Exit::Inconclusive
    });
    let mut counts = vec![plural(result.findings.len() - warnings - unknown, "error")];
    counts.extend((unknown > 0).then(|| format!("{unknown} inconclusive")));
    if let Some(gate) = summary.gate() {
        for (status, line) in gate
            .lines
            .iter()
            .filter(|(status, _)| !status.is_blind_spot())
        {
            let _ = writeln!(text, "{status}: {line}");
        }
        let [new, known, flaky] = [Status::New, Status::Known, Status::NotRepeated]
            .map(|status| count(&|finding| finding.status == Some(status.to_string())));
        let [unchecked, untested, fixed] = [Status::Unchecked, Status::Untested, Status::Fixed]
            .map(|status| gate.with_status(status).count());
        counts = vec![format!("{new} new, {known} known, {fixed} fixed")];
        let gone = gate.with_status(Status::Gone).count();
        counts.extend((gone > 0).then(|| format!("{gone} {}", Status::Gone)));
        counts.extend((flaky > 0).then(|| format!("{flaky} {}", Status::NotRepeated)));
        counts.extend((unchecked > 0).then(|| format!("{unchecked} {}", Status::Unchecked)));
        counts.extend((untested > 0).then(|| format!("{untested} {}", Status::Untested)));
        if new + unchecked + untested > 0 {
            let _ = writeln!(
                text,
                "if these changes are intended, accept them: {accept_command}"
            );
        } else if fixed > 0 {
            let _ = writeln!(
                text,
                "remove the fixed findings, so that they cannot return: {accept_command}"
            );
        }
    }
    counts.extend((warnings > 0).then(|| plural(warnings, "warning")));
    let outcomes = summary.outcomes.iter();
    let once = outcomes.filter(|one| one.mark == Mark::Unconfirmed).count();
    counts.extend((once > 0).then(|| format!("{} unconfirmed", plural(once, "test"))));
    let not_run = summary.not_run();
    counts.extend((not_run > 0).then(|| format!("{} not run", plural(not_run, "test"))));
    console.print(&SqlDetail::Short.format_text(&text));
    let verdict = console.painter().verdict(exit, &exit.to_string());
    console.print_styled(&format!("verdict: {verdict} ({})\n", counts.join(", ")));
}

fn accept_command(
    scope: &ScopeArguments,
    system: &SystemArguments,
    gate: &GateArguments,
) -> String {
    let arguments = [
        scope.to_selection_args(),
        scope.to_args(),
        system.to_args(),
        gate.to_accept_args(),
    ];
    command_line("explore", &arguments.concat())
}

/// Combines the results of all shards, prints them, and writes the reports of a new run.
pub(super) fn merge(
    MergedShards {
        shards,
        problems,
        origin,
    }: MergedShards<'_>,
    system: &SystemArguments,
    gate: &GateArguments,
    options: ReportOptions,
    sql: SqlDetail,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    check_for_exploration(&options.requests)?;
    let files = gate.files.open(&system.manifest)?;
    let runs = shards.directories();
    let scope = ScopeArguments::read(runs[0])?;
    let info = RunInfo {
        origin,
        ..system.new_run(shards.system(), scope.seed)
    };
    let _directory = create_run_directory(&info)?;
    scope.save(&info.directory)?;
    let merged = merge_journals(&runs, &info.directory)?;
    let faults = scope.fault_kinds()?;
    let processes = scope.processes();
    let run = GatedRun {
        plan: &merged.plan,
        outcomes: &merged.outcomes,
        faults: &faults,
        processes: &processes,
        jobs: scope.jobs(),
        every: scope.is_every_time(),
        repeated: &[],
        denies_warnings: gate.deny.denies_warnings(),
    };
    let rerun =
        TestCommand::Command([scope.to_args(), gate.deny.to_args(), system.to_args()].concat());
    let report = summarize(&files, &run, None, rerun);
    let duration = merged.outcomes.iter().map(|outcome| outcome.duration).sum();
    print_findings(&report, sql, console);
    let effort = Effort {
        tested: merged.outcomes.len(),
        duration,
        ..Effort::default()
    };
    console.print(&report.ending(&effort, sql));
    let conclusion = Conclusion {
        report,
        run,
        accept_command: accept_command(&scope, system, gate),
        evidence: problems,
        is_bounded: false,
        duration,
    };
    conclusion.write(
        files,
        &info,
        &system.manifest.path(),
        Some(options),
        console,
    )
}

/// Writes the journal of all `runs` to `directory`, and judges it.
fn merge_journals(runs: &[&Path], directory: &Path) -> Result<Analysis, CommandError> {
    let journals = runs.iter().filter_map(|run| read_run(run).transpose());
    let journals = journals.collect::<Result<_, _>>();
    let journal = rehearsal_explore::merge(journals.map_err(CommandError::invalid)?, directory);
    let Some(journal) = journal.map_err(CommandError::harness_error)? else {
        return Ok(Analysis::default());
    };
    let manifest = analyze::recorded_manifest(&journal)?;
    // If the control runs allow no test, the summaries of the shards have that error.
    Ok(journal.analyze(&Arc::new(manifest)).unwrap_or_default())
}

/// Returns the text that is printed at the start of a run, which lists the options in effect.
fn describe_request(request: &Request, manifest: &Manifest) -> String {
    let fault_names: Vec<&str> = request
        .fault_kinds
        .iter()
        .map(|fault| fault.name())
        .collect();
    let faults = if request.fault_kinds == FaultKind::DEFAULT {
        "the default faults".to_owned()
    } else {
        format!("fault {}", fault_names.join(", "))
    };
    let messages = request
        .messages
        .map(|count| plural(count, "message") + ", ");
    format!(
        "exploring {}: {}{faults}, {} in parallel, seed {}\n",
        manifest.name,
        messages.unwrap_or_default(),
        request.jobs,
        request.seed,
    )
}
