//! Judges the recording of a rollout.

use std::fmt::Write as _;
use std::path::Path;

use rehearsal_core::redact::printable;
use rehearsal_report::RolledOut;
use rehearsal_verdict::rollout::{Gate, Journal, Report};

use super::{decompress, name_of};

/// Judges the recording at `path`, and passes the results to `print`.
pub(super) fn with_results<T>(path: &Path, print: impl FnOnce(RolledOut<'_>) -> T) -> T {
    let journal = Journal::parse(&decompress(path))
        .unwrap_or_else(|error| panic!("{} is stale: {error}", path.display()));
    let recording = &journal.newest;
    let manifests = recording.manifests.each_ref();
    let [old, new] = manifests.map(|saved| saved.restore().unwrap());
    let jobs = journal.judge([&old, &new]).unwrap();
    let missing = jobs.iter().flat_map(|job| &job.missing);
    let missing: Vec<String> = missing.map(ToString::to_string).collect();
    assert!(
        missing.is_empty(),
        "{} is stale; record it again, because it lacks:\n{}",
        path.display(),
        missing.join("\n")
    );
    let report = Report {
        request: &recording.request,
        jobs: &jobs,
        unbuilt: &recording.unbuilt,
        migrates: journal.migrates(),
        is_partial: false,
        gate: Gate::default(),
    };
    print(RolledOut {
        report,
        system: &[],
    })
}

/// Returns the deploy plan, the table and the findings.
pub(super) fn replay(path: &Path) -> String {
    with_results(path, |report| describe(path, report))
}

fn describe(path: &Path, report: RolledOut<'_>) -> String {
    let mut text = format!(
        "==== {}\n{}\n{}",
        name_of(path),
        report.report.answer(),
        report.table()
    );
    for finding in report.findings() {
        let _ = write!(text, "{}\n{}", finding.heading(), finding.body());
    }
    for fact in report.facts() {
        let _ = writeln!(text, "{}: {}", fact.label, fact.text);
    }
    printable(&text)
}
