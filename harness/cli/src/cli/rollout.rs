//! `rehearse rollout`: tests whether a release can be deployed while jobs are in flight.

use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser as _};
use rehearsal_core::duration::describe;
use rehearsal_core::redact::printable;
use rehearsal_core::text::plural;
use rehearsal_explore::rollout::{self as driver, Progress, RolloutError, Setup};
use rehearsal_gherkin::{Evidence, RunInfo, RunOptions};
use rehearsal_manifest::Manifest;
use rehearsal_report::{ReportOptions, RolledOut, Tested, is_derived};
use rehearsal_run::accepted::{GateFiles, write_file};
use rehearsal_run::shards::{Command, ShardFile, copy_files};
use rehearsal_run::{Exit, Shard};
use rehearsal_verdict::Severity;
use rehearsal_verdict::gate::AcceptedFindings;
use rehearsal_verdict::rollout::{FILE, Gate, Judged, Order, Recording, Report, Request, judge};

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
    let request = Request {
        from: arguments.from.to_args(),
        overlap: arguments.overlap,
        order: arguments.deploy,
        needs_rollback: arguments.rollback,
        job_names: arguments.job.clone(),
        shard: arguments.shard,
    };
    let jobs = arguments.job.iter().map(|name| format!("--job={name}"));
    let selection = request.from.iter().cloned().chain(jobs);
    let selection = selection
        .chain(arguments.shard.map(Shard::to_arg))
        .collect::<Vec<_>>();
    let info = Arc::new(system.new_tested_run(&suite, 1, &selection));
    let _directory = create_run_directory(&info)?;
    write_shard_file(suite.manifest(), &request, &info)?;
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
        ..rehearsal_verdict::Request::new(info.id.to_string(), info.directory.clone())
    };
    let setup = Setup {
        exploration: &exploration,
        request: &request,
        has_old_manifest: old.has_manifest,
        unbuilt: old.unbuilt,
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
    let (recording, jobs) = match ran {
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
    let interruption = interrupt
        .is_raised()
        .then(|| Evidence::new(Exit::Interrupted, "interrupted"));
    let conclusion = Conclusion {
        recording: &recording,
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

fn open_gate(
    gate: &GateArguments,
    manifest: &ManifestArgument,
) -> Result<GateFiles<AcceptedFindings>, CommandError> {
    let name = AcceptedFindings::ROLLOUT_FILE;
    gate.files.open_with_default(manifest, name)
}

fn write_shard_file(
    manifest: &Manifest,
    request: &Request,
    info: &RunInfo,
) -> Result<(), CommandError> {
    let options = Request {
        shard: None,
        ..request.clone()
    };
    let mut work = driver::selected_kinds(manifest, request);
    work.push(format!("{options:?}"));
    let file = ShardFile::new(Command::Rollout, &manifest.name, request.shard);
    let written = file
        .with_sources(&manifest.path)
        .with_work(work)
        .write(&info.directory);
    written.map_err(CommandError::harness_error)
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
        let Progress::Ran { kind, run } = progress else {
            return self.console.print("starting each version without work\n");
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
    let (recording, jobs) = read(path, current.as_ref())?;
    let system = SystemArguments {
        manifest: manifest.clone(),
        ..SystemArguments::default()
    };
    let conclusion = Conclusion {
        recording: &recording,
        jobs: &jobs,
        system: &system,
        gate,
        info: &system.new_run("", 1),
        evidence: Vec::new(),
        duration: Duration::ZERO,
    };
    conclusion.write(files, None, console)
}

/// Reads and judges a recording. A `current` manifest of the same system replaces its `explore` section.
fn read(path: &Path, current: Option<&Manifest>) -> Result<(Recording, Vec<Judged>), CommandError> {
    let recording = driver::read_recording(path).map_err(CommandError::invalid)?;
    let [old, new] = recording
        .manifests
        .each_ref()
        .map(|saved| saved.restore().map_err(CommandError::invalid));
    let [old, mut new] = [old?, new?];
    if let Some(current) = current.filter(|current| current.name == new.name) {
        new.explore = current.explore.clone();
    }
    let subjects = recording.subjects.iter();
    let jobs: Result<_, _> = subjects
        .map(|subject| judge([&old, &new], &recording, subject))
        .collect();
    let jobs = jobs.map_err(|error| to_command_error(&error.into()))?;
    Ok((recording, jobs))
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
    let mut merged: Option<Recording> = None;
    let mut jobs = Vec::new();
    // A shard that has ended early has no recording, which `problems` says.
    for directory in shards
        .directories()
        .into_iter()
        .filter(|run| run.join(FILE).exists())
    {
        let (mut recording, mut own) = read(&directory.join(FILE), None)?;
        for outcome in own.iter_mut().flat_map(|job| &mut job.outcomes) {
            let copied = copy_files(outcome.history.as_deref(), directory, &info.directory);
            outcome.history = copied.map_err(CommandError::harness_error)?;
        }
        jobs.append(&mut own);
        recording.request.shard = None;
        if let Some(mut earlier) = merged {
            recording.migrates |= earlier.migrates;
            recording.subjects.append(&mut earlier.subjects);
        }
        merged = Some(recording);
    }
    let Some(recording) = merged else {
        return Ok(Exit::Inconclusive);
    };
    let runs = recording.subjects.iter().flat_map(|subject| &subject.runs);
    let conclusion = Conclusion {
        recording: &recording,
        jobs: &jobs,
        system,
        gate,
        info: &info,
        evidence: problems,
        duration: runs.map(|(_, observation)| observation.duration).sum(),
    };
    conclusion.write(files, Some(options), console)
}

/// A finished rollout, or the merged shards of one.
struct Conclusion<'a> {
    recording: &'a Recording,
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
            request: &self.recording.request,
            jobs: self.jobs,
            unbuilt: &self.recording.unbuilt,
            migrates: self.recording.migrates,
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
        let runs = self
            .recording
            .subjects
            .iter()
            .map(|subject| subject.runs.len())
            .sum::<usize>();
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
