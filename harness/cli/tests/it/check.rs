//! Tests how scenarios are validated against the built-in steps before they run.
//!
//! Both `check` and `run` must report each error with its location and a suggestion, and exit with
//! code 2 before starting anything.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use crate::mentions::assert_mentions;
use crate::wording::assert_wording;

fn fixture(name: &str) -> String {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures/judge");
    fs::read_to_string(fixtures.join(name)).unwrap()
}

/// Runs `command` on `feature`. Returns the output and whether a run was started. Uses the
/// fixture's manifest, after adding an `observation` key to each terminal state.
fn rehearse(command: &[&str], feature: &str) -> (Output, bool) {
    let manifest = fixture("rehearsal.yaml")
        .replace(
            "{ stage: shipped, requires",
            "{ observation: stage on record, stage: shipped, requires",
        )
        .replace(
            "{ stage: put-aside }",
            "{ observation: stage on record, stage: put-aside }",
        );
    rehearse_with(&manifest, command, feature)
}

fn rehearse_with(manifest: &str, command: &[&str], feature: &str) -> (Output, bool) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("rehearsal.yaml"), manifest).unwrap();
    fs::write(directory.path().join("plain.txt"), fixture("plain.txt")).unwrap();
    fs::write(directory.path().join("a.feature"), feature).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .args(command)
        .arg("a.feature")
        .current_dir(directory.path())
        .output()
        .unwrap();
    let started = directory.path().join("reports").exists();
    (output, started)
}

pub(crate) fn scenario(steps: &str) -> String {
    let steps: Vec<String> = steps
        .lines()
        .map(|line| format!("    {}", line.trim()))
        .collect();
    format!("Feature: F\n  Scenario: S\n{}\n", steps.join("\n"))
}

/// Asserts that `check` and `run` both reject `steps`. Their error output must match the snapshot
/// `name` and contain every string in `data`.
fn assert_rejected(name: &str, steps: &str, data: &[&str]) {
    let feature = scenario(steps);
    let [check_stderr, run_stderr] = [&["check"][..], &[]].map(|command| {
        let (output, started) = rehearse(command, &feature);
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{stderr}");
        assert!(!started, "no run should have started");
        stderr
    });
    assert_eq!(check_stderr, run_stderr);
    assert_mentions(&check_stderr, data);
    assert_wording(&format!("check_{name}"), &check_stderr);
}

#[test]
fn rejects_undeclared_message() {
    assert_rejected(
        "undeclared_message",
        "Given the messages M1 to M3
         When all messages are submitted
         Then M7 never reached shipped",
        &["a.feature:5", "`M3`"],
    );
}

#[test]
fn rejects_message_used_before_declaration() {
    assert_rejected(
        "late_declaration",
        "Given the packer is killed at weighing of M1 once
         And the message M1
         When all messages are submitted",
        &["a.feature:3", "Given the message M1"],
    );
}

#[test]
fn rejects_undeclared_message_in_outage_table() {
    assert_rejected(
        "undeclared_message_in_outage",
        "Given the message M1
         And the carrier hangs
         | from | handing-over of M2 |
         When all messages are submitted",
        &["a.feature:5"],
    );
}

#[test]
fn enqueuing_a_message_declares_it() {
    let steps = "Given the message M1
         When all messages are submitted
         And M2 is put on the queue orders with the body \"x\"
         Then M2 never reached shipped";
    let (output, _) = rehearse(&["check", "--static"], &scenario(steps));
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}

#[test]
fn rejects_total_of_unconfirmed_terminal_state() {
    let feature = scenario("Given the message M1\nWhen all messages are submitted");
    let (output, _) = rehearse_with(&fixture("rehearsal.yaml"), &["check"], &feature);
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(
        stderr.contains("`shipments`") && !stderr.contains("`tries`"),
        "{stderr}"
    );
    assert_wording("check_unconfirmed_total", &stderr);
}

#[test]
fn rejects_unknown_totals_and_labels() {
    assert_rejected(
        "unknown_totals",
        "Given the message M1
         When all messages are submitted
         Then the totals are
         | tries          | 1 |
         | shipmens       | 1 |
         | tries (late)   | 0 |
         | left in queue  | x |
         | put aside (lat) | 0 |",
        &[
            "a.feature:7",
            "a.feature:8",
            "a.feature:9",
            "a.feature:10",
            "`shipments`",
            "`put aside (late)`",
        ],
    );
}

#[test]
fn rejects_ignored_or_impossible_expectations() {
    assert_rejected(
        "impossible_expectations",
        "Given the messages M1 to M2
         When all messages are submitted
         Then the system is idle
         | shipments | 77 |
         And M1 was received -1 times
         And the totals are
         | shipments | 5 to 1 |
         | tries     | 1      |
         | tries     | 2      |",
        &["a.feature:5"],
    );
}

#[test]
fn rejects_label_in_outage_trigger() {
    assert_rejected(
        "label_in_outage",
        "Given the message M1
         And the carrier hangs
         | until | 1 shipments (late) |
         When all messages are submitted",
        &["a.feature:5"],
    );
}

#[test]
fn rejects_stage_of_another_process() {
    assert_rejected(
        "stage_of_other_process",
        "Given the message M1
         And the shop is killed at weighing of M1 once
         When all messages are submitted",
        &["a.feature:4", "packer"],
    );
}

#[test]
fn rejects_fault_unsupported_by_stage() {
    assert_rejected(
        "unsupported_faults",
        "Given the message M1
         And the packer loses its request at weighing of M1 once
         And the packer gets error 4o4 at handing-over of M1 once
         And the packer sends a duplicate request at shipped of M1 once
         When all messages are submitted",
        &["a.feature:4", "a.feature:5", "a.feature:6"],
    );
}

#[test]
fn rejects_unknown_setting() {
    assert_rejected(
        "unknown_setting",
        "Given the batch size is 3
         And the message M1
         When all messages are submitted",
        &["a.feature:3:15", "`batch size`"],
    );
}

#[test]
fn rejects_unobserved_total_and_unknown_capture() {
    assert_rejected(
        "uncountable_total_and_unknown_capture",
        "Given the message M1
         When all messages are submitted
         Then M1 has 1 left in queue
         And put-aside of M1 captured the job ID as labl",
        &["a.feature:5", "`label`"],
    );
}

#[test]
fn rejects_scenario_without_submission() {
    assert_rejected(
        "no_submission",
        "Given the messages M1 to M3
         When the system is running
         Then the system is idle",
        &["a.feature:2"],
    );
}

#[test]
fn rejects_scenario_without_messages() {
    assert_rejected(
        "no_messages",
        "When all messages are submitted
         Then the system is idle",
        &["a.feature:3", "Given the messages M1 to M5"],
    );
}

#[test]
fn rejects_invalid_status_and_trigger() {
    assert_rejected(
        "invalid_status_and_moment",
        "Given the message M1
         And the carrier responds with 99
         And the carrier responds with 2000
         And the carrier hangs
         | until | 5 |
         When all messages are submitted",
        &["a.feature:4", "a.feature:5", "200", "599"],
    );
}

/// Asserts that `check` rejects `feature` with a syntax error at `location`.
fn assert_syntax_error(name: &str, feature: &str, location: &str) {
    let (output, started) = rehearse(&["check"], feature);
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(!started);
    assert_mentions(&stderr, &[location]);
    assert_wording(&format!("check_{name}"), &stderr);
}

#[test]
fn rejects_malformed_gherkin() {
    assert_syntax_error(
        "misspelled_heading",
        "Feature: F\n  Scenaro: S\n    Given the message M1\n",
        "a.feature:2",
    );
    assert_syntax_error(
        "unclosed_row",
        "Feature: F\n  Scenario: S\n    Then the totals are\n      | tries | 3\n",
        "a.feature:4",
    );
    assert_syntax_error(
        "unclosed_doc_string",
        "Feature: F\n  Scenario: S\n    Given the message M1\n      \"\"\"\n      text\n",
        "a.feature:4",
    );
    assert_syntax_error(
        "second_feature",
        "Feature: F\n  Scenario: S\n    Given the message M1\nFeature: G\n",
        "a.feature:4",
    );
}

#[test]
fn rejects_misspelled_reserved_tag() {
    for tag in ["container", "Containers", "proceses"] {
        let steps = scenario("Given the message M1\nWhen all messages are submitted");
        let feature = steps.replace("  Scenario", &format!("  @slow @{tag}\n  Scenario"));
        let (output, started) = rehearse(&["check"], &feature);
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{stderr}");
        assert!(!started);
        assert_mentions(&stderr, &[&format!("`@{tag}`")]);
        assert!(
            stderr.contains("a.feature:2:3") && !stderr.contains("@slow`"),
            "{stderr}"
        );
    }
}

#[test]
fn rejects_unknown_and_excessive_instances() {
    assert_rejected(
        "invalid_instances",
        "Given the message M1
         And 10001 instances of the packer run
         And the carrier hangs
         | of | shop-3 |
         When all messages are submitted
         And the shop-2 is killed",
        &["a.feature:6", "100", "`shop-3`", "`shop-2`"],
    );
}

#[test]
fn reports_all_invalid_outage_rows() {
    assert_rejected(
        "invalid_outage_rows",
        "Given the message M1
         And the carrier hangs
         | frm            | shipped of M1 |
         | for            | all           |
         | one message in | none          |
         | optional       | maybe         |
         When all messages are submitted",
        &["`frm`", "`all`", "`none`", "`maybe`"],
    );
}

#[test]
fn star_keyword_continues_previous_step() {
    let steps = "* the message M1
         When all messages are submitted
         * the system is idle";
    let (output, _) = rehearse(&["check", "--static"], &scenario(steps));
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}
