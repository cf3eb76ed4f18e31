//! Tests the harness on the order desk, a Python system with its own names, routes and IDs. The
//! system must pass with only a manifest, and bugs added to it must be caught.
//!
//! Skipped without Python and its packages (see `python`).

use std::ffi::OsString;
use std::fs;
use std::process::{Command, Output};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::mentions::{assert_mentions, mentions};
use crate::python::{Programs, copy, said};
use crate::summary::{
    assert_evidence, confirmed_counterexamples, counts, has_full_coverage, latest_json, outcomes,
};

const DESK: Programs = Programs {
    folder: "python_system",
    imports: "import boto3, psycopg",
};

/// A temporary copy of the order desk and its features.
struct Desk {
    root: TempDir,
    path: OsString,
}

impl Desk {
    /// Returns `None` if Python or its packages are unavailable.
    fn new() -> Option<Self> {
        let path = DESK.path()?;
        let root = TempDir::new().unwrap();
        copy(&DESK.source(), root.path());
        Some(Self { root, path })
    }

    /// Replaces text in one of the files. Panics if the text is not found.
    fn break_rule(&self, file: &str, changes: &[(&str, &str)]) {
        let file = self.root.path().join(file);
        let mut text = fs::read_to_string(&file).unwrap();
        for (from, to) in changes {
            assert!(text.contains(from), "{from} is not in {}", file.display());
            text = text.replace(from, to);
        }
        fs::write(file, text).unwrap();
    }

    /// Returns the first scenario in the summary of the latest run.
    fn scenario(&self) -> Value {
        latest_json(self.root.path(), "summary.json")["scenarios"][0].take()
    }

    fn rehearse(&self, selection: &[&str]) -> Output {
        Command::new(env!("CARGO_BIN_EXE_rehearse"))
            .args(selection)
            .current_dir(self.root.path())
            .env("PATH", &self.path)
            .output()
            .unwrap()
    }
}

#[test]
fn a_system_in_python_passes_through_its_manifest_alone() {
    let Some(desk) = Desk::new() else { return };
    let done = desk.rehearse(&["--verbose"]);
    let seen = said(&done);
    assert_eq!(done.status.code(), Some(0), "{seen}");
    for (begun, patience) in [(7, 3), (9, 5), (5, 1)] {
        let totals = format!(
            "dead letters 0 · failed tries {patience} · invoices 4 · left in queue 0 · outside requests 4 · \
             set aside (too many tries) 1 · tries started {begun}"
        );
        assert!(seen.contains(&totals), "no `{totals}` in\n{seen}");
    }
    assert_eq!(counts(desk.root.path()), json!({ "passed": 6 }), "{seen}");
}

#[test]
fn every_wire_mutant_that_was_accepted_as_seen_is_seen() {
    let Some(desk) = Desk::new() else { return };
    let done = desk.rehearse(&["mutate", "--only", "protocol", "--check"]);
    let seen = said(&done);
    assert_eq!(done.status.code(), Some(0), "{seen}");
    let results = latest_json(desk.root.path(), "mutants.json");
    let mutants = results["mutants"].as_array().unwrap();
    assert_eq!(mutants.len(), 18, "{seen}");
    for mutant in mutants {
        let mark = mutant["mark"].as_str().unwrap();
        assert!(matches!(mark, "caught" | "caught-by-rule"), "{mutant}");
    }
}

#[test]
fn a_list_that_rests_on_a_changed_scenario_is_not_current() {
    let Some(desk) = Desk::new() else { return };
    let current = ["mutate", "--current"];
    assert_eq!(desk.rehearse(&current).status.code(), Some(0));
    desk.break_rule(
        "features/once.feature",
        &[("    Then the response has the job ID of M1\n    And", "    Then")],
    );
    let done = desk.rehearse(&current);
    let seen = said(&done);
    assert_eq!(done.status.code(), Some(1), "{seen}");
    // Match the wording, because the reasons for a stale result have no IDs.
    assert!(seen.contains("its scenario has changed"), "{seen}");
    assert!(seen.contains("--only protocol --stale --accept"), "{seen}");
    assert!(!seen.contains("the manifest has changed"), "{seen}");
    desk.break_rule("rehearsal.yaml", &[(", requires_write: true", "")]);
    let seen = said(&desk.rehearse(&current));
    assert!(seen.contains("the manifest has changed"), "{seen}");
}

#[test]
fn exploring_without_stages_names_where_an_order_is_set_aside() {
    let Some(desk) = Desk::new() else { return };
    let manifest = "without-stages.yaml";
    let done = desk.rehearse(&["explore", "--manifest", manifest, "--process", "packer"]);
    let seen = said(&done);
    assert_eq!(done.status.code(), Some(1), "{seen}");
    let outcomes = outcomes(desk.root.path());
    let marks = outcomes.iter().map(|one| one["mark"].as_str().unwrap());
    let bad: Vec<&str> = marks.filter(|mark| *mark != "survived").collect();
    assert_eq!(bad, ["lost", "lost"], "{seen}");
    assert!(has_full_coverage(&seen), "{seen}");
    let confirmed = confirmed_counterexamples(desk.root.path());
    assert_eq!(confirmed.len(), 2, "{seen}");
    for call in ["insert-into-parcels", "post-parcels"] {
        let repeat = format!("after-{call}-of-m1.feature --manifest {manifest}");
        assert!(seen.contains(&repeat), "no `{repeat}` in\n{seen}");
    }
}

#[test]
fn a_packer_that_counts_after_its_work_is_seen() {
    let Some(desk) = Desk::new() else { return };
    let begin = "                self.begin(try_id, number)\n";
    let pack = "                self.pack(try_id, number, article, message[\"MessageId\"])\n";
    let after = format!("{pack}{begin}");
    desk.break_rule("desk/packer.py", &[(begin, ""), (pack, &after)]);
    let done = desk.rehearse(&["--name", "limit: 1"]);
    let seen = said(&done);
    assert_eq!(done.status.code(), Some(1), "{seen}");
    assert_evidence(&desk.scenario(), &json!({ "differs": "tries started" }));
    assert_eq!(counts(desk.root.path()), json!({ "failed": 1 }), "{seen}");
}

/// The built-in rule catches these bugs, regardless of the feature's own assertions.
#[test]
fn a_record_at_the_limit_that_is_cut_or_too_early_is_seen() {
    let changes = [
        (
            "reached, article, body.encode()",
            "reached, article[:-1], body.encode()",
            json!({ "rule": "wrong-exhaustion-record", "mentions": ["SHA-256"] }),
        ),
        (
            "if failed >= LIMIT else",
            "if failed >= LIMIT - 1 else",
            json!({ "rule": "wrong-exhaustion-record", "prose": "counts 2" }),
        ),
    ];
    for (from, to, evidence) in changes {
        let Some(desk) = Desk::new() else { return };
        desk.break_rule("desk/packer.py", &[(from, to)]);
        let done = desk.rehearse(&["--name", "limit: 3"]);
        let seen = said(&done);
        assert_eq!(done.status.code(), Some(1), "{seen}");
        assert_evidence(&desk.scenario(), &evidence);
    }
}

/// The report quotes the process's output, but does not repeat it for each restart.
#[test]
fn a_process_that_dies_at_once_is_an_error_of_its_start_with_its_last_words() {
    let packer = ("[python3, -m, desk, packer]", "[python3, -m, disk, packer]");
    let ready = "    ready: { call: { dependency: sqs, action: ReceiveMessage } }\n";
    for at_once in ["", "    ready: started\n"] {
        let Some(desk) = Desk::new() else { return };
        desk.break_rule("rehearsal.yaml", &[packer, (ready, at_once)]);
        let done = desk.rehearse(&["--name", "limit: 1"]);
        let seen = said(&done);
        assert_eq!(done.status.code(), Some(3), "{seen}");
        assert!(seen.contains("No module named disk"), "{seen}");
        assert!(seen.contains("/processes/packer-1#"), "{seen}");
        assert!(seen.matches("No module named disk").count() <= 2, "{seen}");
    }
}

#[test]
fn a_misspelt_announcement_is_told_with_its_process_and_the_nearest_stage() {
    let Some(desk) = Desk::new() else { return };
    let changes = [("announce(\"pricing\"", "announce(\"prising\"")];
    desk.break_rule("desk/packer.py", &changes);
    let done = desk.rehearse(&["--name", "limit: 1"]);
    let seen = said(&done);
    assert_ne!(done.status.code(), Some(0), "{seen}");
    let names = ["packer", "prising", "pricing"];
    let doubt = json!({ "finding": "ambiguous-observation", "mentions": names });
    assert_evidence(&desk.scenario(), &doubt);
}

#[test]
fn a_stage_that_nothing_passed_is_told_with_the_calls_that_were_seen_instead() {
    let Some(desk) = Desk::new() else { return };
    desk.break_rule(
        "rehearsal.yaml",
        &[
            (
                "transaction: insert into invoices }",
                "transaction: insert into bills }",
            ),
            (
                "after: { dependency: db, transaction: insert into tries }",
                "after: { dependency: db, transaction: insert into attempts }",
            ),
        ],
    );
    let feature = "Feature: F
  Scenario: S
    Given the messages M1 to M2
    And the packer is killed at recorded of M2 once
    When all messages are submitted
    Then the system is idle
";
    let features = desk.root.path().join("features");
    for entry in fs::read_dir(&features).unwrap() {
        fs::remove_file(entry.unwrap().path()).unwrap();
    }
    fs::write(features.join("misspelled.feature"), feature).unwrap();
    let done = desk.rehearse(&[]);
    let seen = said(&done);
    assert_eq!(done.status.code(), Some(3), "{seen}");
    let scenario = desk.scenario();
    for (finding, data) in [
        (
            Some("total-not-observed"),
            ["`invoiced`", "insert into bills", "insert into invoices"],
        ),
        (
            None,
            ["`recorded`", "insert into attempts", "insert into tries"],
        ),
    ] {
        assert_mentions(&seen, &data);
        assert_evidence(&scenario, &json!({ "finding": finding, "mentions": data }));
    }
    let summary = latest_json(desk.root.path(), "summary.json");
    let remarks = summary["warnings"].as_array().unwrap();
    let names_both = |remark: &str| mentions(remark, "invoiced") && mentions(remark, "recorded");
    assert!(
        remarks.iter().filter_map(Value::as_str).any(names_both),
        "{seen}"
    );
}

/// A misspelled call is never made, so an assertion of zero calls would otherwise pass.
#[test]
fn a_misspelt_call_is_not_counted_as_never_made() {
    let Some(desk) = Desk::new() else { return };
    let feature = desk.root.path().join("none.feature");
    for (call, exit, suggestion) in [
        ("POST /parcles", 2, Some("POST /parcels")),
        ("insert into invoice", 2, Some("insert into invoices")),
        ("DELETE /parcels", 0, None),
    ] {
        let text = format!(
            "Feature: F\n  Scenario: S\n    Given the message M1\n    When all messages are \
             submitted\n    Then the packer made 0 calls of \"{call}\"\n"
        );
        fs::write(&feature, text).unwrap();
        let done = desk.rehearse(&["none.feature"]);
        let seen = said(&done);
        assert_eq!(done.status.code(), Some(exit), "{seen}");
        assert_mentions(&seen, suggestion.as_slice());
    }
}
