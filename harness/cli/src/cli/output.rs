//! The report options and report files that `run`, `explore` and `merge` share.

use std::path::Path;
use std::sync::Arc;

use clap::Args;
use rehearsal_gherkin::RunInfo;
use rehearsal_report::{
    RecordedResults, ReportKind, ReportOptions, ReportRequest, Reports, RerunCommand, Stream,
    describe_errors,
};
use rehearsal_run::{Exit, Keep, RunDirectory};

use super::options::SystemArguments;
use super::{CommandError, Console};

#[derive(Clone, Debug, Args)]
pub(super) struct ReportArgument {
    /// Write an additional report (can be repeated)
    ///
    /// KIND is html, junit, json, markdown or sarif. For scenarios, it can also be messages (Cucumber
    /// Messages) or rerun (a list of those that did not pass). Use `-` as FILE to write to stdout.
    #[arg(long, value_name = "KIND=FILE")]
    report: Vec<String>,
}

impl ReportArgument {
    /// Parses and checks the values. `reports` is the directory that contains all runs.
    pub(super) fn requests(&self, reports: &Path) -> Result<Vec<ReportRequest>, CommandError> {
        let requests = parse_report_requests(&self.report)?;
        check_report_paths(&requests, reports)?;
        Ok(requests)
    }
}

#[derive(Clone, Copy, Debug, Args)]
pub(super) struct KeepArgument {
    /// Set how many files are kept for a scenario or test that passes
    ///
    /// `all` keeps every file. `failed` keeps the timeline and a compressed history. `none` keeps
    /// only the timeline. A failure always keeps every file.
    #[arg(long, value_name = "WHICH", default_value = "failed")]
    pub(super) keep: Keep,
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

/// Creates the directory of `run`. Call this first, so that a long run does not fail at the very end.
pub(super) fn create_run_directory(run: &RunInfo) -> Result<RunDirectory, CommandError> {
    let reports = run.directory.parent().unwrap_or(&run.directory);
    RunDirectory::create(&run.directory).map_err(|error| {
        CommandError::harness_error(miette::miette!(
            help = "check the permissions and free space, or choose another directory with `--reports DIR`",
            "cannot write to the reports directory `{}`: {error}",
            reports.display()
        ))
    })
}

/// Rejects the reports that an exploration does not have.
pub(super) fn check_for_exploration(requests: &[ReportRequest]) -> Result<(), CommandError> {
    let mut kinds = requests.iter().map(|request| request.kind);
    if kinds.any(|kind| matches!(kind, ReportKind::Messages | ReportKind::Rerun)) {
        return Err(CommandError::invalid(miette::miette!(
            help = "use html, junit, json, markdown or sarif",
            "invalid value for `--report`: an exploration has no `messages` or `rerun` report"
        )));
    }
    Ok(())
}

/// Shares stdout between the console and the reports. Returns options that keep all files and have
/// no rerun commands, and the stream for progress. That stream is stderr if a report is written to
/// stdout, so that stdout contains only the report.
pub(super) fn route(
    requests: Vec<ReportRequest>,
    system: &SystemArguments,
    console: &mut Console,
) -> (ReportOptions, Stream) {
    let out = Stream::new(std::mem::replace(
        &mut console.out,
        Box::new(std::io::sink()),
    ));
    let mut progress = out.clone();
    if requests.iter().any(|request| request.path.is_none()) {
        progress = Stream::new(std::mem::replace(
            &mut console.err,
            Box::new(std::io::sink()),
        ));
        console.err = Box::new(progress.clone());
    }
    console.out = Box::new(progress.clone());
    let options = ReportOptions {
        reports: system.reports(),
        rerun: RerunCommand::Recorded(Arc::default()),
        keep: Keep::All,
        kept_runs: system
            .keep_runs
            .unwrap_or(rehearsal_report::DEFAULT_KEPT_RUNS),
        ci: console.ci.clone(),
        requests,
        out,
    };
    (options, progress)
}

/// Prints the counts that all reports have, and what was tested.
pub(super) fn print_tally(results: &RecordedResults, console: &mut Console) {
    let origin = results.run.origin.as_ref();
    let origin = origin.map_or_default(|origin| format!(" · {origin}"));
    console.print(&format!("tested: {}{origin}\n", results.result.tally()));
}

/// Writes all reports of a finished run, and returns the status of [`report_errors`].
pub(super) fn write_reports(
    results: &RecordedResults,
    mut options: ReportOptions,
    console: &mut Console,
) -> Exit {
    options.rerun = RerunCommand::Recorded(Arc::new(results.rerun.clone()));
    let mut reports = options.into_reports(&results.run);
    results.replay(&mut reports);
    let page = results.run.directory.join("report.html");
    if page.exists() {
        console.print(&format!("report: {}\n", page.display()));
    }
    report_errors(&reports, console)
}

/// Prints the reports that could not be written. Returns a harness error if there are any.
pub(super) fn report_errors(reports: &Reports, console: &mut Console) -> Exit {
    for message in describe_errors(reports.errors()) {
        let help = "choose another location with `--reports DIR` or `--report KIND=FILE`";
        console.report(&miette::miette!(help = help, "{message}"));
    }
    match reports.errors() {
        [] => Exit::Passed,
        _ => Exit::HarnessError,
    }
}
