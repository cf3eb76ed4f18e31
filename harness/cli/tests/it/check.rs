//! What the real vocabulary refuses before anything is started: each mistake with its
//! place, what was probably meant, and exit 2, by `check` and by a run alike.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

fn fixture(name: &str) -> String {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures/judge");
    fs::read_to_string(fixtures.join(name)).unwrap()
}

/// Runs the command on the feature, for the judges' system with an observation of each end.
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

/// Each of these stands in what is said of the steps.
fn refused(steps: &str, told: &[&str]) {
    let feature = scenario(steps);
    for command in [&["check"][..], &[]] {
        let (output, started) = rehearse(command, &feature);
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{said}");
        assert!(!started, "nothing is started");
        // The report breaks lines as it likes.
        let flat = said
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
            .replace(" │ ", " ");
        for part in told {
            assert!(flat.contains(part), "no `{part}` in\n{said}");
        }
    }
}

#[test]
fn a_message_that_was_never_declared() {
    refused(
        "Given the messages M1 to M3
         When all messages are submitted
         Then M7 never passed shipped",
        &[
            "M7 is not declared before this step",
            "a.feature:5",
            "did you mean `M3`?",
        ],
    );
}

#[test]
fn a_message_that_is_declared_too_late_or_waited_for_by_a_fault() {
    refused(
        "Given the packer is killed at weighing of M1 once
         And the message M1
         When all messages are submitted",
        &[
            "M1 is not declared before this step",
            "a.feature:3",
            "`Given the message M1`",
        ],
    );
}

#[test]
fn a_message_in_the_table_of_an_outage() {
    refused(
        "Given the message M1
         And the carrier hangs
         | from | handing-over of M2 |
         When all messages are submitted",
        &["M2 is not declared before this step", "a.feature:5"],
    );
}

#[test]
fn a_message_that_is_put_on_a_queue_is_declared_by_that() {
    let steps = "Given the message M1
         When all messages are submitted
         And M2 is put on the queue orders with the body \"x\"
         Then M2 never passed shipped";
    let (output, _) = rehearse(&["check"], &scenario(steps));
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}

#[test]
fn a_total_of_an_end_that_nothing_backs() {
    let feature = scenario("Given the message M1\nWhen all messages are submitted");
    let (output, _) = rehearse_with(&fixture("rehearsal.yaml"), &["check"], &feature);
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(said.contains("the total `shipments`"), "{said}");
    assert!(!said.contains("the total `tries`"), "{said}");
}

#[test]
fn totals_and_labels_that_there_are_not() {
    refused(
        "Given the message M1
         When all messages are submitted
         Then the totals are
         | tries          | 1 |
         | shipmens       | 1 |
         | tries (late)   | 0 |
         | left in queue  | x |
         | put aside (lat) | 0 |",
        &[
            "there is no total `shipmens`",
            "did you mean `shipments`?",
            "a.feature:7",
            "`tries` is not split, so nothing of it is `late`",
            "a.feature:8",
            "`x` is neither a whole number nor a range",
            "a.feature:9",
            "`put aside` has no label `lat`",
            "did you mean `put aside (late)`?",
            "a.feature:10",
        ],
    );
}

#[test]
fn what_would_be_ignored_or_could_never_hold() {
    refused(
        "Given the messages M1 to M2
         When all messages are submitted
         Then everything is quiet
         | shipments | 77 |
         And M1 was received -1 times
         And the totals are
         | shipments | 5 to 1 |
         | tries     | 1      |
         | tries     | 2      |",
        &[
            "a table stands below this step, which takes nothing there",
            "a.feature:5",
            "`-1` is no figure",
            "`5 to 1` is neither a whole number nor a range",
            "`tries` stands twice in this table",
        ],
    );
}

#[test]
fn a_label_in_the_moment_of_an_outage() {
    refused(
        "Given the message M1
         And the carrier hangs
         | until | 1 shipments (late) |
         When all messages are submitted",
        &["`shipments` is not split", "a.feature:5"],
    );
}

#[test]
fn a_stage_of_another_process() {
    refused(
        "Given the message M1
         And the shop is killed at weighing of M1 once
         When all messages are submitted",
        &[
            "`weighing` is a stage of the packer, not of the shop",
            "a.feature:4",
            "did you mean the packer?",
        ],
    );
}

#[test]
fn a_fault_that_its_stage_cannot_have() {
    refused(
        "Given the message M1
         And the packer loses its request at weighing of M1 once
         And the packer is refused with 4o4 at handing-over of M1 once
         And the packer is heard twice at shipped of M1 once
         When all messages are submitted",
        &[
            "`weighing` is announced by the process",
            "`4o4` is no status code",
            "a database connection repeats no call",
            "a.feature:4",
            "a.feature:5",
            "a.feature:6",
        ],
    );
}

#[test]
fn a_setting_that_there_is_not() {
    refused(
        "Given the patience is 3
         And the message M1
         When all messages are submitted",
        &["unknown setting `patience`", "a.feature:3"],
    );
}

#[test]
fn a_figure_of_one_message_that_nobody_witnesses_and_a_value_that_is_not_captured() {
    refused(
        "Given the message M1
         When all messages are submitted
         Then M1 has 1 left in queue
         And put-aside of M1 carried its job id as labl",
        &[
            "`left in queue` cannot be counted for one message",
            "a.feature:5",
            "`put-aside` captures no `labl`",
            "did you mean `label`?",
        ],
    );
}

#[test]
fn a_scenario_that_submits_nothing() {
    refused(
        "Given the messages M1 to M3
         When the system is running
         Then everything is quiet",
        &["the scenario submits nothing", "a.feature:2"],
    );
}

#[test]
fn a_scenario_that_declares_nothing_to_submit() {
    refused(
        "When all messages are submitted
         Then everything is quiet",
        &[
            "there is no message to submit",
            "a.feature:3",
            "`Given the messages M1 to M5`",
        ],
    );
}

#[test]
fn what_a_dependency_cannot_answer_and_what_is_no_moment() {
    refused(
        "Given the message M1
         And the carrier answers 99
         And the carrier answers 2000
         And the carrier hangs
         | until | 5 |
         When all messages are submitted",
        &[
            "a.feature:4",
            "a.feature:5",
            "write 200 to 599",
            "`5` is neither a stage nor a total",
            "a time is written `2s`, a count `5 calls`",
        ],
    );
}

/// A feature file that is refused before its steps are looked at.
fn unreadable(feature: &str, told: &[&str]) {
    let (output, started) = rehearse(&["check"], feature);
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(!started);
    for part in told {
        assert!(said.contains(part), "no `{part}` in\n{said}");
    }
}

#[test]
fn headings_rows_and_texts_that_are_not_whole() {
    unreadable(
        "Feature: F\n  Scenaro: S\n    Given the message M1\n",
        &["a.feature:2", "write `Scenario: …`"],
    );
    unreadable(
        "Feature: F\n  Scenario: S\n    Then the totals are\n      | tries | 3\n",
        &["a.feature:4", "end each row of a table with `|`"],
    );
    unreadable(
        "Feature: F\n  Scenario: S\n    Given the message M1\n      \"\"\"\n      text\n",
        &["a.feature:4", "is never closed"],
    );
    unreadable(
        "Feature: F\n  Scenario: S\n    Given the message M1\nFeature: G\n",
        &["a.feature:4", "a file of its own"],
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
        assert!(
            said.contains(&format!("the tag `@{tag}` means nothing here")),
            "{said}"
        );
        assert!(
            said.contains("a.feature:2:3") && !said.contains("@slow`"),
            "{said}"
        );
    }
}

#[test]
fn instances_that_there_are_not_or_cannot_be() {
    refused(
        "Given the message M1
         And 10001 instances of the packer run
         And the carrier hangs
         | of | shop-3 |
         When all messages are submitted
         And the shop-2 is killed",
        &[
            "10001 instances cannot run",
            "write a number from 0 to 100",
            "there is no `shop-3`",
            "a.feature:6",
            "there is no `shop-2`",
        ],
    );
}

#[test]
fn all_rows_of_an_outage_at_once() {
    refused(
        "Given the message M1
         And the carrier hangs
         | frm            | shipped of M1 |
         | for            | all           |
         | one message in | none          |
         | if             | it rains      |
         When all messages are submitted",
        &[
            "an outage has no `frm`",
            "`all` names no messages",
            "`none` is no count",
            "an outage has no condition `it rains`",
        ],
    );
}

#[test]
fn a_star_continues_the_step_before_it() {
    let steps = "* the message M1
         When all messages are submitted
         * everything is quiet";
    let (output, _) = rehearse(&["check"], &scenario(steps));
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}
