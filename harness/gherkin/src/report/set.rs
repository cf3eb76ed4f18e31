//! Assembles the reports of a run, for both `rehearse` and `cargo test`.

use std::path::PathBuf;

use super::{
    Annotations, Ci, Destination, Html, Junit, Keep, Keeper, Markdown, Messages, Repeat,
    ReportKind, ReportRequest, Reports, Rerun, Stream, Summary,
};
use crate::RunInfo;

/// The report configuration of a run.
pub struct Wanted {
    /// The directory that contains all runs.
    pub reports: PathBuf,
    pub repeat: Repeat,
    pub keep: Keep,
    pub ci: Ci,
    /// Additional reports from `--report`.
    pub requests: Vec<ReportRequest>,
    /// Standard output.
    pub out: Stream,
}

impl Wanted {
    /// Creates all reports except the terminal output. CI annotations are written last.
    pub fn of(self, run: &RunInfo) -> Reports {
        let mut reports = files(&run.directory, &self.repeat, true);
        for ReportRequest { kind, path } in self.requests {
            let to = match path {
                Some(path) => Destination::File(path),
                None => Destination::Stream(self.out.clone()),
            };
            add(&mut reports, kind, to, &self.repeat);
        }
        if let Some(path) = self.ci.summary {
            reports.add(Markdown::appended(path, self.repeat));
        }
        // Pruning must come after every report that reads a scenario's files.
        reports.add(Keeper::new(self.reports, self.keep));
        if self.ci.annotations {
            reports.add(Annotations::new(self.out));
        }
        reports
    }
}

/// Creates the standard reports in a run directory.
pub fn files(directory: &std::path::Path, repeat: &Repeat, with_summary: bool) -> Reports {
    let mut reports = Reports::new();
    if with_summary {
        let path = directory.join("summary.json");
        reports.add(Summary::new(path, repeat.clone()));
    }
    for (kind, name) in [
        (ReportKind::Junit, "junit.xml"),
        (ReportKind::Rerun, "rerun.txt"),
        (ReportKind::Messages, "messages.ndjson"),
        (ReportKind::Markdown, "summary.md"),
        (ReportKind::Html, "report.html"),
    ] {
        let to = Destination::File(directory.join(name));
        add(&mut reports, kind, to, repeat);
    }
    reports
}

pub fn add(reports: &mut Reports, kind: ReportKind, to: Destination, repeat: &Repeat) {
    match kind {
        ReportKind::Junit => reports.add(Junit::new(to, repeat.clone())),
        ReportKind::Json => reports.add(Summary::new(to, repeat.clone())),
        ReportKind::Rerun => reports.add(Rerun::new(to)),
        ReportKind::Html => reports.add(Html::new(to, repeat.clone())),
        ReportKind::Markdown => reports.add(Markdown::new(to, repeat.clone())),
        ReportKind::Messages => reports.add(Messages::new(to)),
    }
}
