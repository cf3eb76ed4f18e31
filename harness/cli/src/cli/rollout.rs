//! `rehearse rollout`: tests whether a release can be deployed while jobs are in flight.

use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser as _};
use rehearsal_core::duration::describe;
use rehearsal_core::redact::printable;
use rehearsal_core::text::plural;
use rehearsal_explore::rollout::{self as driver, Progress, Rollout, RolloutError, Setup};
use rehearsal_gherkin::{Evidence, RunInfo, RunOptions};
use rehearsal_manifest::Manifest;
use rehearsal_report::{ReportOptions, RolledOut, Tested, is_derived};
use rehearsal_run::accepted::{GateFiles, write_file};
use rehearsal_run::shards::{Command, ShardFile};
use rehearsal_run::{Exit, Shard};
use rehearsal_verdict::Severity;
use rehearsal_verdict::gate::AcceptedFindings;
use rehearsal_verdict::rollout::{FILE, Gate, Journal, Judged, Order, Report, Request};

use super::merge::MergedShards;
use super::old_version::{FromArguments, Samples};
use super::options::{GateArguments, SystemArguments, accept};
use super::output::{
    KeepArgument, ReportArgument, check_for_exploration, create_run_directory, print_tally, route,
    write_reports,
};
use super::{Application, CommandError, Console, ManifestArgument, with_environment};

/// How often a rollout says that it is still running.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Args)]
pub(super) struct RolloutArguments {
    #[command(flatten)]
    from: FromArguments,
    /// The order in which you deploy, which decides what fails the run
    #[arg(long, value_name = "ORDER", default_value = "rolling", value_parser = order_parser())]
    deploy: Order,
    /// Also fail if the release cannot be rolled back
    #[arg(long)]
    rollback: bool,
    /// For how long old and new processes run side by side
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = rehearsal_core::duration::parse_nonzero)]
    overlap: Duration,
    /// Test only this kind of message, or the samples of this job (can be repeated)
    #[arg(long, value_name = "NAME")]
    job: Vec<String>,
    /// Split the kinds of message into N shards and run only shard K (see `rehearse merge`)
    #[arg(long, value_name = "K/N")]
    shard: Option<Shard>,
    /// Number of runs to make in parallel [default: two per CPU core]
    #[arg(long, short, value_name = "N", value_parser = super::number::parse_positive)]
    jobs: Option<NonZeroUsize>,
    /// Keep the kinds of message that the run in the directory RUN has finished, and test only the rest
    ///
    /// Pass the same options as for that run.
    #[arg(long, value_name = "RUN")]
    resume: Option<PathBuf>,
    /// Show where the time went
    #[arg(long)]
    timings: bool,
    #[command(flatten)]
    system: SystemArguments,
    #[command(flatten)]
    report: ReportArgument,
    #[command(flatten)]
    keep: KeepArgument,
    #[command(flatten)]
    gate: GateArguments,
}

fn order_parser() -> impl clap::builder::TypedValueParser<Value = Order> {
    let values = Order::ALL.map(|order| {
        PossibleValue::new(order.name()).help(match order {
            Order::Stop => "Stop all old processes, migrate, and start the new ones",
            Order::WorkersFirst => "Migrate, replace the workers, and then replace the servers",
            Order::Rolling => "Migrate, and then replace the processes in any order",
            Order::Unordered => "New processes may start before the migration",
        })
    });
    PossibleValuesParser::new(values).try_map(|name| {
        let found = Order::ALL.into_iter().find(|order| order.name() == name);
        found.ok_or("unknown order")
    })
}

impl RolloutArguments {
    /// Returns the request, and the arguments that choose its runs.
    fn to_request(&self) -> (Request, Vec<String>) {
        let request = Request {
            from: self.from.to_args(),
            overlap: self.overlap,
            order: self.deploy,
            needs_rollback: self.rollback,
            job_names: self.job.clone(),
            shard: self.shard,
        };
        let jobs = self.job.iter().map(|name| format!("--job={name}"));
        let selection = request.from.iter().cloned().chain(jobs);
        let selection = selection.chain(self.shard.map(Shard::to_arg)).collect();
        (request, selection)
    }
}

pub(super) fn rollout(
    application: &Application,
    arguments: &RolloutArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    if !arguments.from.is_given() {
        return Err(CommandError::invalid(miette::miette!(
            help = "pass the version that is deployed now, such as `--from origin/main` or `--from v1.4.0`",
            "`rehearse rollout` needs `--from` or `--from-image`"
        )));
    }
    let system = &arguments.system;
    let path = system.manifest.path();
    let new = Manifest::load(&path).map_err(CommandError::invalid)?;
    let new = new.with_samples().map_err(CommandError::invalid)?;
    let requests = arguments.report.requests(&system.reports())?;
    check_for_exploration(&requests)?;
    let files = open_gate(&arguments.gate, &system.manifest)?;
    let old = arguments.from.open(application, new, Samples::Included)?;
    let _checkout = old.guard;
    let suite = Arc::new(application.suite_from_manifest(old.united));
    let (request, selection) = arguments.to_request();
    let earlier = arguments
        .resume
        .as_ref()
        .map(|run| system.resumed_directory(run));
    let info = Arc::new(system.new_tested_run(&suite, 1, &selection));
    let _directory = create_run_directory(&info)?;
    let resumed = start(suite.manifest(), &request, &info, earlier.as_deref())?;
    let (mut options, _) = route(requests, system, console);
    options.keep = arguments.keep.keep;
    options
        .announce(&info)
        .map_err(CommandError::harness_error)?;
    console.print(&format!(
        "rolling out {} from {}\n",
        info.system, arguments.from
    ));
    if !old.has_manifest {
        console.print("the old version has no manifest of its own, so it uses the current one\n");
    }
    let exploration = rehearsal_verdict::Request {
        jobs: arguments.jobs.unwrap_or_else(RunOptions::default_jobs),
        measures_cpu: arguments.timings,
        ..rehearsal_verdict::Request::new(info.id.to_string(), info.directory.clone())
    };
    let setup = Setup {
        exploration: &exploration,
        request: &request,
        has_old_manifest: old.has_manifest,
        unbuilt: old.unbuilt,
        resumed: earlier.as_deref().zip(resumed),
    };
    let started = Instant::now();
    let interrupt = console.interrupt.clone();
    let ran = with_environment(&suite, &info, console, |environment, console| {
        let mut printer = ProgressPrinter::new(console);
        driver::run(environment, setup, &interrupt, &mut |progress| {
            printer.print(&progress);
        })
        .map_err(|error| to_command_error(&error))
    });
    let ran = ran
        .and_then(|ran| ran.ok_or_else(|| CommandError::interrupted("interrupted before any run")));
    let Rollout {
        journal,
        jobs,
        timings,
    } = match ran {
        Ok(ran) => ran,
        Err(error) => {
            let results = Tested::nothing().into_results(
                &info,
                &path,
                vec![error.to_evidence()],
                started.elapsed(),
            );
            write_reports(&results, options, console);
            return Err(error);
        }
    };
    if arguments.timings {
        console.print(&timings.to_string());
    }
    let interruption = interrupt
        .is_raised()
        .then(|| report_interrupt(&info, console));
    let conclusion = Conclusion {
        journal: &journal,
        jobs: &jobs,
        system,
        gate: &arguments.gate,
        info: &info,
        evidence: Vec::from_iter(interruption),
        duration: started.elapsed(),
    };
    let exit = conclusion.write(files, Some(options), console)?;
    if !interrupt.is_raised() {
        ShardFile::finish(&info.directory).map_err(CommandError::harness_error)?;
    }
    Ok(exit)
}

/// Says how to continue the run, and returns the same for the reports.
fn report_interrupt(info: &RunInfo, console: &mut Console) -> Evidence {
    let directory = info.directory.display();
    let message = format!("interrupted; to go on, add `--resume {directory}`");
    console.print(&format!("{message}\n"));
    Evidence::new(Exit::Interrupted, message)
}

fn open_gate(
    gate: &GateArguments,
    manifest: &ManifestArgument,
) -> Result<GateFiles<AcceptedFindings>, CommandError> {
    let name = AcceptedFindings::ROLLOUT_FILE;
    gate.files.open_with_default(manifest, name)
}

/// Describes the run in its directory. Returns the journal of the `earlier` run, if that has one.
fn start(
    manifest: &Manifest,
    request: &Request,
    info: &RunInfo,
    earlier: Option<&Path>,
) -> Result<Option<Journal>, CommandError> {
    let options = Request {
        shard: None,
        ..request.clone()
    };
    let mut work = driver::selected_kinds(manifest, request);
    work.push(format!("{options:?}"));
    let file = ShardFile::new(Command::Rollout, &manifest.name, request.shard);
    let mut file = file.with_sources(&manifest.path).with_work(work);
    if let Some(run) = earlier {
        file = file.resuming(run).map_err(CommandError::invalid)?;
    }
    let written = file.write(&info.directory);
    written.map_err(CommandError::harness_error)?;
    earlier.map_or(Ok(None), read_run)
}

/// A run that has ended early has no journal.
fn read_run(directory: &Path) -> Result<Option<Journal>, CommandError> {
    let path = directory.join(FILE);
    let journal = path.exists().then(|| driver::read_journal(&path));
    journal.transpose().map_err(CommandError::invalid)
}

fn to_command_error(error: &RolloutError) -> CommandError {
    CommandError::from_evidence(Evidence {
        help: error.help(),
        ..Evidence::new(error.exit(), error.to_string())
    })
}

struct ProgressPrinter<'a> {
    console: &'a mut Console,
    printed: Instant,
    done: usize,
}

impl<'a> ProgressPrinter<'a> {
    fn new(console: &'a mut Console) -> Self {
        Self {
            console,
            printed: Instant::now(),
            done: 0,
        }
    }

    fn print(&mut self, progress: &Progress<'_>) {
        let (kind, run) = match progress {
            Progress::Resumed(count) => {
                let kinds = plural(*count, "kind");
                return self.console.print(&format!(
                    "resumed: {kinds} of message (not run again, even if the system has changed)\n"
                ));
            }
            Progress::Idle => return self.console.print("starting each version without work\n"),
            Progress::Ran { kind, run } => (kind, run),
        };
        self.done += 1;
        if self.printed.elapsed() >= PROGRESS_INTERVAL {
            self.printed = Instant::now();
            self.console.print(&format!(
                "{} done; the latest is {kind}: {run}\n",
                plural(self.done, "run")
            ));
        }
    }
}

/// Judges the recording in the file at `path` again.
pub(super) fn analyze(
    path: &Path,
    manifest: &ManifestArgument,
    gate: &GateArguments,
    console: &mut Console,
) -> Result<Exit, CommandError> {
    let files = open_gate(gate, manifest)?;
    let current = manifest
        .is_available()
        .then(|| Manifest::load(&manifest.path()));
    let current = current.transpose().map_err(CommandError::invalid)?;
    let journal = driver::read_journal(path).map_err(CommandError::invalid)?;
    let jobs = judge(&journal, current.as_ref())?;
    let system = SystemArguments {
        manifest: manifest.clone(),
        ..SystemArguments::default()
    };
    let conclusion = Conclusion {
        journal: &journal,
        jobs: &jobs,
        system: &system,
        gate,
        info: &system.new_run("", 1),
        evidence: Vec::new(),
        duration: Duration::ZERO,
    };
    conclusion.write(files, None, console)
}

fn recorded_manifests(journal: &Journal) -> Result<[Manifest; 2], CommandError> {
    let saved = journal.newest.manifests.each_ref();
    let [old, new] = saved.map(|saved| saved.restore().map_err(CommandError::invalid));
    Ok([old?, new?])
}

/// A `current` manifest of the same system replaces the recorded `explore` section.
fn judge(journal: &Journal, current: Option<&Manifest>) -> Result<Vec<Judged>, CommandError> {
    let [old, mut new] = recorded_manifests(journal)?;
    if let Some(current) = current.filter(|current| current.name == new.name) {
        new.explore = current.explore.clone();
    }
    let jobs = journal.judge([&old, &new]);
    jobs.map_err(|error| to_command_error(&error.into()))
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
    console: &mut Console,
) -> Result<Exit, CommandError> {
    check_for_exploration(&options.requests)?;
    let files = open_gate(gate, &system.manifest)?;
    let info = RunInfo {
        origin,
        ..system.new_run(shards.system(), 1)
    };
    let _directory = create_run_directory(&info)?;
    let mut runs = Vec::new();
    for directory in shards.directories() {
        if let Some(mut journal) = read_run(directory)? {
            // `problems` has the error of a kind that cannot be judged.
            journal.retain(recorded_manifests(&journal)?.each_ref(), |_| true);
            runs.push((directory, journal));
        }
    }
    let merged = driver::merge(runs, &info.directory).map_err(CommandError::harness_error)?;
    let Some(mut journal) = merged else {
        return Ok(Exit::Inconclusive);
    };
    let jobs = judge(&journal, None)?;
    let duration = journal.observations_mut().map(|one| one.duration).sum();
    let conclusion = Conclusion {
        journal: &journal,
        jobs: &jobs,
        system,
        gate,
        info: &info,
        evidence: problems,
        duration,
    };
    conclusion.write(files, Some(options), console)
}

/// A finished rollout, or the merged shards of one.
struct Conclusion<'a> {
    journal: &'a Journal,
    jobs: &'a [Judged],
    system: &'a SystemArguments,
    gate: &'a GateArguments,
    info: &'a RunInfo,
    /// The problems that belong to no run.
    evidence: Vec<Evidence>,
    duration: Duration,
}

impl Conclusion<'_> {
    /// Prints the results, writes the reports if there are `options`, and applies `--accept`. Returns the verdict.
    fn write(
        self,
        files: GateFiles<AcceptedFindings>,
        options: Option<ReportOptions>,
        console: &mut Console,
    ) -> Result<Exit, CommandError> {
        let arguments = [self.gate.deny.to_args(), self.system.to_args()].concat();
        let report = Report {
            request: &self.journal.newest.request,
            jobs: self.jobs,
            unbuilt: &self.journal.newest.unbuilt,
            migrates: self.journal.migrates(),
            is_partial: !self.evidence.is_empty(),
            gate: Gate {
                accepted: None,
                denies_warnings: self.gate.deny.denies_warnings(),
            },
        };
        let checked = Report {
            gate: Gate {
                accepted: files.accepted.as_ref(),
                ..report.gate
            },
            ..report
        };
        let path = self.system.manifest.path();
        let checked = RolledOut {
            report: checked,
            system: &arguments,
        };
        let results = checked
            .tested()
            .into_results(self.info, &path, self.evidence, self.duration);
        let result = &results.result;
        let mut text = checked.text();
        let subjects = self.journal.batches().flat_map(|batch| &batch.subjects);
        let runs: usize = subjects.map(|subject| subject.runs.len()).sum();
        if options.is_some() {
            let _ = writeln!(
                text,
                "{} in {}",
                plural(runs, "run"),
                describe(self.duration)
            );
            write_file(&self.info.directory.join("report.txt"), &printable(&text))
                .map_err(CommandError::harness_error)?;
        }
        console.print(&text);
        print_tally(&results, console);
        let written = options.map_or(Exit::Passed, |options| {
            write_reports(&results, options, console)
        });
        let has_verdicts = result
            .findings
            .iter()
            .all(|finding| matches!(finding.verdict, Exit::Passed | Exit::Failed));
        let is_complete =
            has_verdicts && report.shortfall().is_none() && result.evidence.iter().all(is_derived);
        if result
            .findings
            .iter()
            .any(|finding| finding.status.as_deref() == Some("new"))
        {
            let accept = self.gate.files.to_accept_args().join(" ");
            console.print(&format!(
                "if you deploy it anyway, accept the findings: {} {accept}\n",
                checked.rerun(None)
            ));
        }
        accept(
            files,
            result.exit,
            is_complete,
            |file| report.accept(file),
            console,
        )?;
        let exit = result.exit.max(written);
        let warnings = result
            .findings
            .iter()
            .filter(|finding| finding.severity == Severity::Warning)
            .count();
        let mut counts = vec![plural(result.findings.len() - warnings, "error")];
        counts.extend((warnings > 0).then(|| plural(warnings, "warning")));
        let verdict = console.painter().verdict(exit, &exit.to_string());
        console.print_styled(&format!("verdict: {verdict} ({})\n", counts.join(", ")));
        Ok(exit)
    }
}
