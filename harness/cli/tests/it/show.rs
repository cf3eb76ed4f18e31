//! `rehearse show`, which prints the timeline of a history file, a scenario directory or a run
//! directory.

use std::fs;
use std::path::{Path, PathBuf};

use rehearsal_run::Exit;

use crate::mentions::assert_mentions;
use crate::sandbox::{CommandOutput, Sandbox};
use crate::wording::assert_wording;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../fixtures/judge")
        .join(name)
}

fn show(arguments: &[&str]) -> CommandOutput {
    let sandbox = Sandbox::new(&[]);
    let history = fixture("failed.jsonl");
    let mut all = vec!["show", history.to_str().unwrap()];
    all.extend(arguments);
    sandbox.rehearse(&all)
}

#[test]
fn hides_routine_entries_by_default() {
    insta::with_settings!({prepend_module_to_snapshot => false}, {
        insta::assert_snapshot!("show", show(&[]).out);
    });
}

#[test]
fn message_filter_includes_calls() {
    let text = show(&["--message", "M2"]).out;
    assert!(text.contains("insert into put_aside"), "{text}");
    // Entry 71 records that a process exited while it was handling M2.
    assert!(text.contains(" 71 "), "{text}");
    assert!(text.contains("When M1 and M2 are submitted"), "{text}");
    assert!(!text.contains(" M1  "), "{text}");
}

#[test]
fn filters_by_process_or_incarnation() {
    let instance = show(&["--process", "packer-1"]).out;
    assert!(instance.contains("packer-1#1") && instance.contains("packer-1#3"));
    assert!(!instance.contains("shop-1#1"), "{instance}");
    let incarnation = show(&["--process", "packer-1#3"]).out;
    assert!(!incarnation.contains("packer-1#2"), "{incarnation}");
}

#[test]
fn around_shows_all_nearby_entries() {
    let text = show(&["--around", "43"]).out;
    // The expected text is stored in the fixture, so it does not change when the harness's wording
    // does.
    assert!(
        text.contains(" 43 ") && text.contains("the gate was closed"),
        "{text}"
    );
    assert!(text.contains(" 23 ") && text.contains(" 63 "), "{text}");
    assert!(!text.contains(" 22 ") && !text.contains(" 64 "), "{text}");
}

#[test]
fn unknown_filter_value_gets_suggestion() {
    for (arguments, data) in [
        (["--message", "M3"], ["`M3`", "`M1`"]),
        (["--process", "paker-1"], ["`paker-1`", "`packer-1`"]),
        (["--around", "4711"], ["1", "100"]),
    ] {
        let output = show(&arguments);
        assert_eq!(output.exit, Exit::Invalid);
        assert_mentions(&output.err, &data);
    }
    let output = Sandbox::new(&[]).rehearse(&["show", "DIR"]);
    assert_eq!(output.exit, Exit::Invalid);
    assert_mentions(&output.err, &["reports/latest", "summary.json"]);
}

/// Creates a run directory with one scenario, whose history is a copy of `failed.jsonl`.
fn run_directory() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let scenario = directory.path().join("parcels-7-a-killed-packer");
    fs::create_dir(&scenario).unwrap();
    fs::copy(fixture("failed.jsonl"), scenario.join("history.jsonl")).unwrap();
    let summary = serde_json::json!({
        "version": 2, "run": "20261130-060000-abc123", "seed": 7, "state": "ended",
        "exit": "failed", "code": 1, "duration": 1.5, "counts": {"failed": 1}, "evidence": [],
        "scenarios": [{
            "location": "features/parcels.feature:7", "rerun": "rehearse features/parcels.feature:7",
            "id": 0, "path": "features/parcels.feature", "feature": "Parcels", "rule": null,
            "name": "a killed packer packs once", "line": 7, "tags": [], "seed": 7,
            "verdict": "failed", "ran": true, "steps": [], "totals": [], "duration": 1.5,
            "history": "elsewhere/parcels-7-a-killed-packer/history.jsonl",
            "evidence": [{
                "verdict": "failed", "message": "early-delete",
                "entries": [63]
            }],
        }],
    });
    fs::write(directory.path().join("summary.json"), summary.to_string()).unwrap();
    directory
}

#[test]
fn accepts_directory_and_marks_evidence() {
    let directory = run_directory();
    let scenario = directory.path().join("parcels-7-a-killed-packer");
    for path in [directory.path(), &scenario] {
        let output = Sandbox::new(&[]).rehearse(&["show", path.to_str().unwrap()]);
        assert_eq!(output.exit, Exit::Passed, "{}", output.err);
        let marked: Vec<&str> = output
            .out
            .lines()
            .filter(|line| line.starts_with('▶'))
            .collect();
        assert_eq!(marked.len(), 1, "{}", output.out);
        assert!(marked[0].contains(" 63 "), "{marked:?}");
    }
}

#[test]
fn shows_truncated_history() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("history.jsonl");
    let history = fs::read_to_string(fixture("failed.jsonl")).unwrap();
    fs::write(&path, &history[..history.len() / 2]).unwrap();
    let output = Sandbox::new(&[]).rehearse(&["show", path.to_str().unwrap()]);
    assert_eq!(output.exit, Exit::Passed);
    assert_wording("show_truncated_history", output.out.lines().last().unwrap());
}
