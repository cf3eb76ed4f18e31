//! Tests the harness on the order desk, an example system written in Python. The order desk shares
//! no names, routes or ID formats with the reference system. Its scenarios must pass without any
//! custom steps, and the harness must catch the bugs that these tests add.
//!
//! These tests are skipped if Python or the required packages are missing.

use std::ffi::OsString;
use std::fs;
use std::process::{Command, Output};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::mentions::{assert_mentions, mentions};
use crate::python::{PythonFixture, copy_dir, output_text};
use crate::summary::{
    assert_evidence, counts, failures, has_full_coverage, latest_json, rerun_arguments,
};

const DESK: PythonFixture = PythonFixture {
    directory: "python_system",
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
        copy_dir(&DESK.source(), root.path());
        Some(Self { root, path })
    }

    /// Replaces text in one of the files. Panics if the text is not found.
    fn patch(&self, file: &str, changes: &[(&str, &str)]) {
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

    fn rehearse(&self, arguments: &[&str]) -> Output {
        Command::new(env!("CARGO_BIN_EXE_rehearse"))
            .args(arguments)
            .current_dir(self.root.path())
            .env("PATH", &self.path)
            .env("REHEARSE_RESULTS", self.root.path())
            .output()
            .unwrap()
    }
}

#[test]
fn passes_with_manifest_only() {
    let Some(desk) = Desk::new() else { return };
    let output = desk.rehearse(&["--verbose"]);
    let printed = output_text(&output);
    assert_eq!(output.status.code(), Some(0), "{printed}");
    for (started, counted) in [(7, 3), (9, 5), (5, 1)] {
        let totals = format!(
            "dead letters 0 · external requests 4 · failed tries {counted} · invoices 4 · \
             left in queue 0 · set aside (too many tries) 1 · tries started {started}"
        );
        assert!(printed.contains(&totals), "no `{totals}` in\n{printed}");
    }
    assert_eq!(
        counts(desk.root.path()),
        json!({ "passed": 6 }),
        "{printed}"
    );
}

#[test]
fn explore_without_stages_finds_set_aside_orders() {
    let Some(desk) = Desk::new() else { return };
    let manifest = "without-stages.yaml";
    let output = desk.rehearse(&[
        "explore",
        "--fault",
        "kill",
        "--manifest",
        manifest,
        "--process",
        "packer",
    ]);
    let printed = output_text(&output);
    assert_eq!(output.status.code(), Some(1), "{printed}");
    let failures = failures(desk.root.path());
    let marks: Vec<&str> = failures.iter().map(|(mark, _)| mark.as_str()).collect();
    assert_eq!(marks, ["lost", "lost"], "{printed}");
    for call in ["insert into parcels", "POST /parcels"] {
        assert!(
            failures.iter().any(|failure| failure.1.contains(call)),
            "{printed}"
        );
    }
    assert!(has_full_coverage(&printed), "{printed}");
    let rerun = rerun_arguments(&printed);
    assert!(rerun.ends_with(&["--manifest", manifest]), "{printed}");
}

#[test]
fn catches_attempt_counted_after_work() {
    let Some(desk) = Desk::new() else { return };
    let begin = "                self.begin(try_id, number)\n";
    let pack = "                self.pack(try_id, number, article, message[\"MessageId\"])\n";
    let after = format!("{pack}{begin}");
    desk.patch("desk/packer.py", &[(begin, ""), (pack, &after)]);
    let output = desk.rehearse(&["--name", "limit: 1"]);
    let printed = output_text(&output);
    assert_eq!(output.status.code(), Some(1), "{printed}");
    assert_evidence(&desk.scenario(), &json!({ "differs": "tries started" }));
    assert_eq!(
        counts(desk.root.path()),
        json!({ "failed": 1 }),
        "{printed}"
    );
}

/// The packer stores a wrong record when an order runs out of attempts. The
/// `wrong-exhaustion-record` rule must catch this, even though no step checks the record.
#[test]
fn catches_truncated_or_early_exhaustion_record() {
    let changes = [
        (
            "reached, article, body.encode()",
            "reached, article[:-1], body.encode()",
            json!({ "rule": "wrong-exhaustion-record", "mentions": ["SHA-256"] }),
        ),
        (
            "if failed >= LIMIT else",
            "if failed >= LIMIT - 1 else",
            json!({ "rule": "wrong-exhaustion-record", "snapshot": "early_exhaustion_record" }),
        ),
    ];
    for (from, to, evidence) in changes {
        let Some(desk) = Desk::new() else { return };
        desk.patch("desk/packer.py", &[(from, to)]);
        let output = desk.rehearse(&["--name", "limit: 3"]);
        let printed = output_text(&output);
        assert_eq!(output.status.code(), Some(1), "{printed}");
        assert_evidence(&desk.scenario(), &evidence);
    }
}

/// The report quotes the process's output, but does not repeat it for each restart.
#[test]
fn startup_crash_reports_output_tail() {
    let packer = ("[python3, -m, desk, packer]", "[python3, -m, disk, packer]");
    let ready = "    ready: { call: { dependency: sqs, action: ReceiveMessage } }\n";
    for readiness in ["", "    ready: started\n"] {
        let Some(desk) = Desk::new() else { return };
        desk.patch("rehearsal.yaml", &[packer, (ready, readiness)]);
        let output = desk.rehearse(&["--name", "limit: 1"]);
        let printed = output_text(&output);
        assert_eq!(output.status.code(), Some(3), "{printed}");
        assert!(printed.contains("No module named disk"), "{printed}");
        assert!(printed.contains("/processes/packer-1#"), "{printed}");
        assert!(
            printed.matches("No module named disk").count() <= 2,
            "{printed}"
        );
    }
}

#[test]
fn misspelled_checkpoint_suggests_stage() {
    let Some(desk) = Desk::new() else { return };
    let changes = [("announce(\"pricing\"", "announce(\"prising\"")];
    desk.patch("desk/packer.py", &changes);
    let output = desk.rehearse(&["--name", "limit: 1"]);
    let printed = output_text(&output);
    assert_ne!(output.status.code(), Some(0), "{printed}");
    let names = ["packer", "prising", "pricing"];
    let finding = json!({ "finding": "ambiguous-observation", "mentions": names });
    assert_evidence(&desk.scenario(), &finding);
}

#[test]
fn unreached_stage_suggests_observed_calls() {
    let Some(desk) = Desk::new() else { return };
    desk.patch(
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
    let output = desk.rehearse(&[]);
    let printed = output_text(&output);
    assert_eq!(output.status.code(), Some(3), "{printed}");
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
        assert_mentions(&printed, &data);
        assert_evidence(&scenario, &json!({ "finding": finding, "mentions": data }));
    }
    let summary = latest_json(desk.root.path(), "summary.json");
    let warnings = summary["warnings"].as_array().unwrap();
    let mentions_both =
        |warning: &str| mentions(warning, "invoiced") && mentions(warning, "recorded");
    assert!(
        warnings.iter().filter_map(Value::as_str).any(mentions_both),
        "{printed}"
    );
}

/// The harness must reject a misspelled call name. Otherwise, expecting 0 calls would always pass.
#[test]
fn rejects_misspelled_call_in_zero_count() {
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
        let output = desk.rehearse(&["none.feature"]);
        let printed = output_text(&output);
        assert_eq!(output.status.code(), Some(exit), "{printed}");
        assert_mentions(&printed, suggestion.as_slice());
    }
}
