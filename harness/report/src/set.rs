//! Assembles the reports of a run, for both `rehearse` and `cargo test`.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use rehearsal_run::Keep;

use super::{
    Annotations, Ci, Destination, Html, Json, Junit, Markdown, Messages, Pruner, Report as _,
    ReportError, ReportKind, ReportRequest, Reports, Rerun, RerunCommand, Stream,
};
use crate::{RunEvent, RunInfo};

/// The report configuration of a run.
pub struct ReportOptions {
    /// The directory that contains all runs.
    pub reports: PathBuf,
    pub rerun: RerunCommand,
    pub keep: Keep,
    /// The number of runs of each verdict that remain in `reports`.
    pub kept_runs: NonZeroUsize,
    pub ci: Ci,
    /// Additional reports from `--report`.
    pub requests: Vec<ReportRequest>,
    /// Standard output.
    pub out: Stream,
}

impl ReportOptions {
    /// Marks `run` as the latest run and as running. Use this if the reports are created only when
    /// the run has ended.
    ///
    /// # Errors
    /// If the files cannot be written.
    pub fn announce(&self, run: &Arc<RunInfo>) -> Result<(), ReportError> {
        let event = RunEvent::RunStarted {
            run: Arc::clone(run),
            scenarios: Vec::new(),
            jobs: 1,
        };
        Json::new(run.directory.join("summary.json"), self.rerun.clone()).event(&event)?;
        Pruner::new(&self.reports, self.keep, self.kept_runs).event(&event)
    }

    /// Creates all reports except the terminal output. CI annotations are written last.
    pub fn into_reports(self, run: &RunInfo) -> Reports {
        let mut reports = standard_reports(&run.directory, &self.rerun, true);
        for ReportRequest { kind, path } in self.requests {
            let destination = match path {
                Some(path) => Destination::File(path),
                None => Destination::Stream(self.out.clone()),
            };
            add(&mut reports, kind, destination, &self.rerun);
        }
        if let Some(path) = self.ci.summary {
            reports.add(Markdown::appended(path, self.rerun));
        }
        // Add the pruner after every report that reads a scenario's files, because the pruner
        // deletes some of those files.
        reports.add(Pruner::new(self.reports, self.keep, self.kept_runs));
        if self.ci.annotations {
            reports.add(Annotations::new(self.out));
        }
        reports
    }
}

/// Creates the standard reports in a run directory.
pub fn standard_reports(
    directory: &std::path::Path,
    rerun: &RerunCommand,
    with_summary: bool,
) -> Reports {
    let mut reports = Reports::new();
    if with_summary {
        let path = directory.join("summary.json");
        reports.add(Json::new(path, rerun.clone()));
    }
    for (kind, name) in [
        (ReportKind::Junit, "junit.xml"),
        (ReportKind::Rerun, "rerun.txt"),
        (ReportKind::Messages, "messages.ndjson"),
        (ReportKind::Markdown, "summary.md"),
        (ReportKind::Html, "report.html"),
    ] {
        let destination = Destination::File(directory.join(name));
        add(&mut reports, kind, destination, rerun);
    }
    reports
}

pub fn add(
    reports: &mut Reports,
    kind: ReportKind,
    destination: Destination,
    rerun: &RerunCommand,
) {
    match kind {
        ReportKind::Junit => reports.add(Junit::new(destination, rerun.clone())),
        ReportKind::Json => reports.add(Json::new(destination, rerun.clone())),
        ReportKind::Rerun => reports.add(Rerun::new(destination)),
        ReportKind::Sarif => reports.add(super::sarif::Sarif(destination)),
        ReportKind::Html => reports.add(Html::new(destination, rerun.clone())),
        ReportKind::Markdown => reports.add(Markdown::new(destination, rerun.clone())),
        ReportKind::Messages => reports.add(Messages::new(destination)),
    }
}
