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

mod score;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{env, fs, io, panic, thread};

use flate2::read::GzDecoder;
use rehearsal_core::normalized::SqlDetail;
use rehearsal_core::redact::printable;
use rehearsal_run::accepted::{AcceptedFile as _, parse};
use rehearsal_verdict::gate::{AcceptedFindings, GatedRun};
use rehearsal_verdict::{Analysis, Recording, Rerun, Section, Summary, analyze};

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../cases");
/// Every clone gets each version of each recording.
const MAX_TOTAL_BYTES: u64 = 15_000_000;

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
    io::read_to_string(GzDecoder::new(fs::File::open(path).unwrap())).unwrap()
}

fn read(path: &Path) -> Recording {
    Recording::from_json(&decompress(path))
        .unwrap_or_else(|error| panic!("{} is stale: {error}", path.display()))
}

/// Returns the reports of all explorations of `case`. The findings of the first are accepted, and each
/// later one is also checked against them.
fn replay(case: &Path) -> String {
    let mut text = String::new();
    let mut accepted = None;
    for path in list(&case.join("recordings")) {
        let recording = read(&path);
        let manifest = Arc::new(recording.manifest.restore().unwrap());
        let _ = writeln!(
            text,
            "==== {} ({})",
            name_of(&path),
            manifest.path.display()
        );
        match analyze(&manifest, &recording) {
            Ok(analysis) => {
                let missing: Vec<String> =
                    analysis.missing.iter().map(ToString::to_string).collect();
                assert!(
                    missing.is_empty() || !recording.is_complete,
                    "{} is stale; record it again, because it lacks:\n{}",
                    path.display(),
                    missing.join("\n")
                );
                text += &report(&recording, &analysis, &mut accepted);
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
    recording: &Recording,
    analysis: &Analysis,
    accepted: &mut Option<AcceptedFindings>,
) -> String {
    let Analysis { plan, outcomes, .. } = analysis;
    let shard = recording.request.shard;
    let run = GatedRun::new(plan, outcomes, &recording.request);
    let mut summary = Summary {
        plan,
        outcomes,
        rerun: Rerun::Command(Vec::new()),
        gate: None,
    };
    let mut text = String::new();
    // Every finding is shown in full, but one statement of an ORM can fill a page.
    for Section { heading, body, .. } in summary.sections(SqlDetail::Full) {
        text += &SqlDetail::Short.format_text(&format!("{heading}\n{body}\n"));
    }
    text += &summary.tables(SqlDetail::Short);
    let overview = summary.overview(0, Duration::ZERO, SqlDetail::Full);
    text += &SqlDetail::Short.format_text(&overview);
    let _ = writeln!(text, "verdict: {}", summary.exit(shard));
    if let Some(accepted) = accepted {
        let gate = accepted.check(&run);
        summary.gate = Some(&gate);
        let _ = writeln!(
            text,
            "---- checked against the first: {}",
            summary.exit(shard)
        );
        for finding in summary.findings() {
            let _ = writeln!(
                text,
                "{}: {}",
                finding.status.unwrap_or_default(),
                finding.title
            );
        }
        for (status, line) in &gate.lines {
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
