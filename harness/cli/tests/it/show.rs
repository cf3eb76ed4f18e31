//! `rehearse show`, which prints the timeline of a history file, a scenario directory or a run
//! directory.

use std::fs;
use std::path::{Path, PathBuf};

use rehearsal_gherkin::Exit;

use crate::gherkin_toy::command::{Done, Workshop};
use crate::mentions::assert_mentions;
use crate::wording::assert_wording;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../fixtures/judge")
        .join(name)
}

fn show(arguments: &[&str]) -> Done {
    let workshop = Workshop::new(&[]);
    let history = fixture("failed.jsonl");
    let mut all = vec!["show", history.to_str().unwrap()];
    all.extend(arguments);
    workshop.rehearse(&all)
}

#[test]
fn a_history_is_told_without_its_noise() {
    insta::with_settings!({prepend_module_to_snapshot => false}, {
        insta::assert_snapshot!("show", show(&[]).out);
    });
}

#[test]
fn the_way_of_one_message_is_its_calls_too() {
    let told = show(&["--message", "M2"]).out;
    assert!(told.contains("insert into put_aside"), "{told}");
    // Entry 71 is the exit of the process that had M2 in flight.
    assert!(told.contains(" 71 "), "{told}");
    assert!(told.contains("When M1 and M2 are submitted"), "{told}");
    assert!(!told.contains(" M1  "), "{told}");
}

#[test]
fn one_process_or_one_incarnation_of_it() {
    let of_all = show(&["--process", "packer-1"]).out;
    assert!(of_all.contains("packer-1#1") && of_all.contains("packer-1#3"));
    assert!(!of_all.contains("shop-1#1"), "{of_all}");
    let of_one = show(&["--process", "packer-1#3"]).out;
    assert!(!of_one.contains("packer-1#2"), "{of_one}");
}

#[test]
fn what_stands_around_an_entry_is_shown_whole() {
    let told = show(&["--around", "43"]).out;
    // This reason is stored in the fixture.
    assert!(
        told.contains(" 43 ") && told.contains("the gate was closed"),
        "{told}"
    );
    assert!(told.contains(" 23 ") && told.contains(" 63 "), "{told}");
    assert!(!told.contains(" 22 ") && !told.contains(" 64 "), "{told}");
}

#[test]
fn what_the_history_does_not_know_is_a_mistake_with_the_nearest_name() {
    for (arguments, data) in [
        (["--message", "M3"], ["`M3`", "`M1`"]),
        (["--process", "paker-1"], ["`paker-1`", "`packer-1`"]),
        (["--around", "4711"], ["1", "100"]),
    ] {
        let done = show(&arguments);
        assert_eq!(done.exit, Exit::Invalid);
        assert_mentions(&done.err, &data);
    }
    let done = Workshop::new(&[]).rehearse(&["show", "DIR"]);
    assert_eq!(done.exit, Exit::Invalid);
    assert_mentions(&done.err, &["reports/latest", "summary.json"]);
}

/// Creates a run directory with one scenario that has the fixture's history.
fn run_folder() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let scenario = folder.path().join("parcels-7-a-killed-packer");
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
    fs::write(folder.path().join("summary.json"), summary.to_string()).unwrap();
    folder
}

#[test]
fn a_run_or_a_scenario_is_named_by_its_folder_and_what_its_verdict_cites_is_marked() {
    let folder = run_folder();
    let of_scenario = folder.path().join("parcels-7-a-killed-packer");
    for path in [folder.path(), &of_scenario] {
        let done = Workshop::new(&[]).rehearse(&["show", path.to_str().unwrap()]);
        assert_eq!(done.exit, Exit::Passed, "{}", done.err);
        let marked: Vec<&str> = done
            .out
            .lines()
            .filter(|line| line.starts_with('▶'))
            .collect();
        assert_eq!(marked.len(), 1, "{}", done.out);
        assert!(marked[0].contains(" 63 "), "{marked:?}");
    }
}

#[test]
fn a_history_that_breaks_off_is_shown_as_far_as_it_goes() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("history.jsonl");
    let whole = fs::read_to_string(fixture("failed.jsonl")).unwrap();
    fs::write(&path, &whole[..whole.len() / 2]).unwrap();
    let done = Workshop::new(&[]).rehearse(&["show", path.to_str().unwrap()]);
    assert_eq!(done.exit, Exit::Passed);
    assert_wording("show_truncated_history", done.out.lines().last().unwrap());
}
