//! Judges the recordings of all sample systems in `harness/cases`, and compares each report with its
//! snapshot. `harness/cases/README.md` says how to record a system again.
//!
//! `CASES=a,b` selects systems, and `INSTA_UPDATE=always` accepts the new reports.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_used,
    reason = "this test reads the files that the crate itself must not"
)]

mod formats;
mod journal;
mod rollout;
mod score;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{env, fs, io, panic, thread};

use flate2::read::MultiGzDecoder;
use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::redact::printable;
use rehearsal_report::{Explored, Section, TestCommand};
use rehearsal_run::Exit;
use rehearsal_run::accepted::{AcceptedFile as _, parse};
use rehearsal_verdict::gate::{AcceptedFindings, GatedRun};
use rehearsal_verdict::{Analysis, Basis, FaultKind, Journal, Summary, Trigger, damage};

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../cases");
/// Every clone gets each version of each recording.
const MAX_TOTAL_BYTES: u64 = 15_000_000;
const MAX_BODY_LINES: usize = 9;
const MAX_TITLE_LEN: usize = 120;

/// Returns the paths in `directory` in order, or none if it does not exist.
fn list(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

fn name_of(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

fn decompress(path: &Path) -> String {
    io::read_to_string(MultiGzDecoder::new(fs::File::open(path).unwrap())).unwrap()
}

fn read(path: &Path) -> Journal {
    Journal::parse(&decompress(path))
        .unwrap_or_else(|error| panic!("{} is stale: {error}", path.display()))
}

/// Returns the reports of all explorations of `case`. The findings of the first are accepted, and each
/// later one is also checked against them.
fn replay(case: &Path) -> String {
    let mut text = String::new();
    let mut accepted = None;
    for path in list(&case.join("recordings")) {
        if name_of(&path).ends_with(rehearsal_verdict::rollout::FILE) {
            text += &rollout::replay(&path);
            continue;
        }
        let journal = read(&path);
        let manifest = Arc::new(journal.newest.manifest.restore().unwrap());
        let _ = writeln!(
            text,
            "==== {} ({})",
            name_of(&path),
            manifest.path.display()
        );
        match journal.analyze(&manifest) {
            Ok(analysis) => {
                let missing: Vec<String> =
                    analysis.missing.iter().map(ToString::to_string).collect();
                assert!(
                    missing.is_empty() || !journal.newest.is_complete,
                    "{} is stale; record it again, because it lacks:\n{}",
                    path.display(),
                    missing.join("\n")
                );
                text += &report(&journal, &analysis, &mut accepted);
                if journal::is_selected(&path) {
                    journal::check_properties(&journal, &manifest, &analysis);
                }
            }
            Err(error) => {
                let help = error.help().unwrap_or_default();
                let _ = writeln!(text, "{error}\nhelp: {help}\nverdict: {}", error.exit());
            }
        }
    }
    text
}

fn report(
    journal: &Journal,
    analysis: &Analysis,
    accepted: &mut Option<AcceptedFindings>,
) -> String {
    let Analysis { plan, outcomes, .. } = analysis;
    let run = GatedRun::new(plan, outcomes, &journal.newest.request);
    let report = Explored {
        summary: Summary::new(plan, outcomes).with_shard(journal.shard),
        rerun: TestCommand::Command(Vec::new()),
    };
    assert_nothing_is_hidden(&report);
    let mut text = String::new();
    for Section { heading, body, .. } in report.sections(SqlDetail::Short) {
        let _ = write!(text, "{heading}\n{body}");
    }
    // The terminal has no room for the tests of a finding, but a change of their grouping must show.
    for finding in report.summary.findings() {
        let mut faults = indexmap::IndexMap::<String, usize>::new();
        for index in finding.tests {
            *faults
                .entry(Trigger::of(&outcomes[index].test).to_string())
                .or_default() += 1;
        }
        let faults = Vec::from_iter(
            faults
                .iter()
                .map(|(fault, count)| format!("{count} with {fault}")),
        );
        let _ = writeln!(text, "tests of {}: {}", finding.title, faults.join(", "));
    }
    text += &report.tables(SqlDetail::Short);
    text += &report.guarantees();
    let overview = report.overview(0, Duration::ZERO, SqlDetail::Full);
    text += &SqlDetail::Short.format_text(&overview);
    let summary = report.summary;
    let _ = writeln!(text, "verdict: {}", summary.exit());
    if let Some(accepted) = accepted {
        let summary = summary.with_gate(Some(accepted.check(&run)));
        let _ = writeln!(text, "---- checked against the first: {}", summary.exit());
        for finding in summary.findings() {
            let _ = writeln!(
                text,
                "{}: {}",
                finding.status.map_or_default(|status| status.to_string()),
                finding.title
            );
        }
        for (status, line) in &summary.gate().unwrap().lines {
            let _ = writeln!(text, "{status}: {line}");
        }
    } else {
        let mut first = AcceptedFindings::default();
        first.accept(&run);
        let file = first.to_yaml();
        let entries = file.lines().filter(|line| !line.starts_with('#'));
        let _ = writeln!(
            text,
            "---- accepted\n{}",
            entries.collect::<Vec<_>>().join("\n")
        );
        *accepted = Some(parse(&file).unwrap());
    }
    printable(&text)
}

/// Checks that the full text of some finding names each failed test with each of its kinds of damage, and
/// that the short text keeps its limits.
fn assert_nothing_is_hidden(report: &Explored<'_>) {
    let summary = &report.summary;
    let findings = summary.findings();
    let sections = report.sections(SqlDetail::Full);
    for (index, outcome) in summary.outcomes.iter().enumerate() {
        for key in damage(outcome).keys() {
            // The differences of a test restate its reasons.
            if key.state.address().is_none() && !outcome.differences.is_empty() {
                continue;
            }
            let test = outcome.test.to_string();
            let is_shown = findings.iter().zip(&sections).any(|(finding, section)| {
                finding.tests.contains(&index)
                    && section
                        .body
                        .lines()
                        .any(|line| line.contains(&test) && line.contains(&key.state.to_string()))
            });
            assert!(is_shown, "no finding shows {key} for {test}");
        }
    }
    for (finding, section) in findings.iter().zip(report.sections(SqlDetail::Short)) {
        let limit = if finding.verdict == Exit::Passed {
            0
        } else {
            MAX_BODY_LINES
        };
        assert!(
            section.body.trim_end().lines().count() <= limit,
            "{}",
            section.body
        );
        assert!(
            finding.title.chars().count() <= MAX_TITLE_LEN,
            "{}",
            finding.title
        );
        let is_race = |test: &usize| summary.outcomes[*test].test.fault == FaultKind::Race;
        let is_crash = |test: &usize| summary.outcomes[*test].test.fault.kills();
        let is_log =
            matches!(&finding.basis, Basis::Faults(basis) if basis.explanation.log.is_some());
        assert!(
            is_log || !finding.tests.iter().any(is_race) || !finding.tests.iter().any(is_crash),
            "a race has joined a crash in: {}",
            finding.title
        );
    }
}

fn assert_report(case: &Path) {
    let mut settings = insta::Settings::new();
    settings.set_snapshot_path(case);
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings.bind(|| insta::assert_snapshot!("report", replay(case)));
}

#[test]
fn recordings_are_small_and_name_no_home_directory() {
    let home = regex::Regex::new(r"/root/|/home/\w+/|/Users/").unwrap();
    let mut size = 0;
    for case in list(Path::new(CASES)) {
        for path in list(&case.join("recordings")) {
            size += path.metadata().unwrap().len();
            assert!(!home.is_match(&decompress(&path)), "{}", path.display());
        }
    }
    assert!(size <= MAX_TOTAL_BYTES, "the recordings have {size} bytes");
}

#[test]
fn each_recording_gives_its_report() {
    let selected = env::var("CASES").ok();
    let mut cases = list(Path::new(CASES));
    cases.retain(|case| {
        let is_selected = |names: &String| names.split(',').any(|name| name == name_of(case));
        case.join("recordings").exists() && selected.as_ref().is_none_or(is_selected)
    });
    assert!(!cases.is_empty(), "no selected case has a recording");
    // The largest go first, so that no thread is left alone with one at the end.
    cases.sort_by_cached_key(|case| {
        let files = list(&case.join("recordings"));
        files
            .iter()
            .map(|file| file.metadata().unwrap().len())
            .sum::<u64>()
    });
    let pending = Mutex::new(cases);
    let failed = Mutex::new(Vec::new());
    let next = || pending.lock().unwrap().pop();
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().unwrap().get() {
            scope.spawn(|| {
                while let Some(case) = next() {
                    if panic::catch_unwind(|| assert_report(&case)).is_err() {
                        failed.lock().unwrap().push(name_of(&case).to_owned());
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap();
    assert!(
        failed.is_empty(),
        "the reports of these cases have changed: {failed:?}"
    );
}
