//! Static checks of scenarios against the built-in steps.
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

/// Runs `command` on `feature`, using the fixture manifest with an observation added to each
/// terminal state. Also returns whether a run was started.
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

/// Asserts that `check` and a run both reject the steps with the diagnostics in the snapshot `name`.
/// `data` lists the locations and suggestions that the diagnostics must contain.
fn refused(name: &str, steps: &str, data: &[&str]) {
    let feature = scenario(steps);
    let [checked, run] = [&["check"][..], &[]].map(|command| {
        let (output, started) = rehearse(command, &feature);
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{said}");
        assert!(!started, "no run should have started");
        said
    });
    assert_eq!(checked, run);
    assert_mentions(&checked, data);
    assert_wording(&format!("check_{name}"), &checked);
}

#[test]
fn a_message_that_was_never_declared() {
    refused(
        "undeclared_message",
        "Given the messages M1 to M3
         When all messages are submitted
         Then M7 never reached shipped",
        &["a.feature:5", "`M3`"],
    );
}

#[test]
fn a_message_that_is_declared_too_late_or_waited_for_by_a_fault() {
    refused(
        "late_declaration",
        "Given the packer is killed at weighing of M1 once
         And the message M1
         When all messages are submitted",
        &["a.feature:3", "Given the message M1"],
    );
}

#[test]
fn a_message_in_the_table_of_an_outage() {
    refused(
        "undeclared_message_in_outage",
        "Given the message M1
         And the carrier hangs
         | from | handing-over of M2 |
         When all messages are submitted",
        &["a.feature:5"],
    );
}

#[test]
fn a_message_that_is_put_on_a_queue_is_declared_by_that() {
    let steps = "Given the message M1
         When all messages are submitted
         And M2 is put on the queue orders with the body \"x\"
         Then M2 never reached shipped";
    let (output, _) = rehearse(&["check"], &scenario(steps));
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}

#[test]
fn a_total_of_an_end_that_nothing_backs() {
    let feature = scenario("Given the message M1\nWhen all messages are submitted");
    let (output, _) = rehearse_with(&fixture("rehearsal.yaml"), &["check"], &feature);
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(
        said.contains("`shipments`") && !said.contains("`tries`"),
        "{said}"
    );
    assert_wording("check_unconfirmed_total", &said);
}

#[test]
fn totals_and_labels_that_there_are_not() {
    refused(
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
fn what_would_be_ignored_or_could_never_hold() {
    refused(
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
fn a_label_in_the_moment_of_an_outage() {
    refused(
        "label_in_outage",
        "Given the message M1
         And the carrier hangs
         | until | 1 shipments (late) |
         When all messages are submitted",
        &["a.feature:5"],
    );
}

#[test]
fn a_stage_of_another_process() {
    refused(
        "stage_of_other_process",
        "Given the message M1
         And the shop is killed at weighing of M1 once
         When all messages are submitted",
        &["a.feature:4", "packer"],
    );
}

#[test]
fn a_fault_that_its_stage_cannot_have() {
    refused(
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
fn a_setting_that_there_is_not() {
    refused(
        "unknown_setting",
        "Given the timeout is 3
         And the message M1
         When all messages are submitted",
        &["a.feature:3"],
    );
}

#[test]
fn a_figure_of_one_message_that_nobody_witnesses_and_a_value_that_is_not_captured() {
    refused(
        "uncountable_total_and_unknown_capture",
        "Given the message M1
         When all messages are submitted
         Then M1 has 1 left in queue
         And put-aside of M1 captured the job ID as labl",
        &["a.feature:5", "`label`"],
    );
}

#[test]
fn a_scenario_that_submits_nothing() {
    refused(
        "no_submission",
        "Given the messages M1 to M3
         When the system is running
         Then the system is idle",
        &["a.feature:2"],
    );
}

#[test]
fn a_scenario_that_declares_nothing_to_submit() {
    refused(
        "no_messages",
        "When all messages are submitted
         Then the system is idle",
        &["a.feature:3", "Given the messages M1 to M5"],
    );
}

#[test]
fn what_a_dependency_cannot_answer_and_what_is_no_moment() {
    refused(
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
fn unreadable(name: &str, feature: &str, place: &str) {
    let (output, started) = rehearse(&["check"], feature);
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(!started);
    assert_mentions(&said, &[place]);
    assert_wording(&format!("check_{name}"), &said);
}

#[test]
fn headings_rows_and_texts_that_are_not_whole() {
    unreadable(
        "misspelled_heading",
        "Feature: F\n  Scenaro: S\n    Given the message M1\n",
        "a.feature:2",
    );
    unreadable(
        "unclosed_row",
        "Feature: F\n  Scenario: S\n    Then the totals are\n      | tries | 3\n",
        "a.feature:4",
    );
    unreadable(
        "unclosed_doc_string",
        "Feature: F\n  Scenario: S\n    Given the message M1\n      \"\"\"\n      text\n",
        "a.feature:4",
    );
    unreadable(
        "second_feature",
        "Feature: F\n  Scenario: S\n    Given the message M1\nFeature: G\n",
        "a.feature:4",
    );
}

#[test]
fn a_tag_near_one_with_a_meaning() {
    for tag in ["container", "Containers", "proceses"] {
        let steps = scenario("Given the message M1\nWhen all messages are submitted");
        let feature = steps.replace("  Scenario", &format!("  @slow @{tag}\n  Scenario"));
        let (output, started) = rehearse(&["check"], &feature);
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{said}");
        assert!(!started);
        assert_mentions(&said, &[&format!("`@{tag}`")]);
        assert!(
            said.contains("a.feature:2:3") && !said.contains("@slow`"),
            "{said}"
        );
    }
}

#[test]
fn instances_that_there_are_not_or_cannot_be() {
    refused(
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
fn all_rows_of_an_outage_at_once() {
    refused(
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
fn a_star_continues_the_step_before_it() {
    let steps = "* the message M1
         When all messages are submitted
         * the system is idle";
    let (output, _) = rehearse(&["check"], &scenario(steps));
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}
