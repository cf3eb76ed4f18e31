//! Tests `rehearse analyze`. Stored histories must keep their verdicts, and invalid files must be
//! rejected.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Command, Output};

use rehearsal_checker::check::{CheckResult, Evidence, Rule, Verdict, check_history};
use rehearsal_checker::history;
use rehearsal_checker::history::Entry;
use rehearsal_manifest::Manifest;
use serde_json::Value;

fn fixture(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("../fixtures/judge")
        .join(name)
}

fn check_fixture(name: &str) -> CheckResult {
    let manifest = Manifest::load(&fixture("rehearsal.yaml")).unwrap();
    let entries = history::read(&fixture(name)).unwrap();
    check_history(Evidence {
        manifest: &manifest,
        entries: &entries,
    })
}

/// Runs `rehearse analyze` in an empty directory with an empty environment. Returns the output and
/// the files that the command created.
fn run_analyze(name: &str) -> (Output, Vec<PathBuf>) {
    let directory = tempfile::tempdir().unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .arg("analyze")
        .arg(fixture(name))
        .arg("--manifest")
        .arg(fixture("rehearsal.yaml"))
        .current_dir(directory.path())
        .env_clear()
        .output()
        .unwrap();
    let created = directory.path().read_dir().unwrap();
    (output, created.map(|entry| entry.unwrap().path()).collect())
}

#[test]
fn passed_history_passes() {
    let result = check_fixture("passed.jsonl");
    assert_eq!(result.verdict, Verdict::Passed, "{result:?}");
    assert_eq!(result.faults.len(), 1);
}

#[test]
fn failed_history_violates_two_rules() {
    let result = check_fixture("failed.jsonl");
    assert_eq!(result.verdict, Verdict::Failed);
    let rules: Vec<Rule> = result
        .violations
        .iter()
        .map(|violation| violation.rule)
        .collect();
    assert_eq!(rules, [Rule::EarlyDelete, Rule::MessageLost]);
}

#[test]
fn error_history_is_an_error() {
    let result = check_fixture("error.jsonl");
    assert_eq!(result.verdict, Verdict::Error);
    assert_eq!(result.errors.len(), 2);
}

#[test]
fn inconclusive_history_is_inconclusive() {
    let result = check_fixture("inconclusive.jsonl");
    assert_eq!(result.verdict, Verdict::Inconclusive);
    assert_eq!(result.inconclusive.len(), 1, "{:?}", result.inconclusive);
}

/// Every stored event must survive a round trip, apart from fields with default values. Removing an
/// event type or changing its fields requires a new schema version. Adding an event type does not.
#[test]
fn every_event_kind_round_trips() {
    let mut kinds = BTreeSet::new();
    let none = Value::from("none");
    for name in ["passed", "failed", "error", "inconclusive"] {
        let path = fixture(&format!("{name}.jsonl"));
        for line in std::fs::read_to_string(path).unwrap().lines() {
            let stored: Value = serde_json::from_str(line).unwrap();
            let entry: Entry = serde_json::from_str(line).unwrap();
            let serialized = serde_json::to_value(&entry).unwrap();
            for (field, value) in stored.as_object().unwrap() {
                let actual = serialized.get(field).unwrap_or(match field.as_str() {
                    "ok" | "deliverable" => &Value::Bool(true),
                    "attribution" => &none,
                    _ => &Value::Null,
                });
                assert_eq!(actual, value, "field `{field}` of {line}");
            }
            kinds.insert(stored["event"].as_str().unwrap().to_owned());
        }
    }
    assert_eq!(kinds.len(), 39, "{kinds:?}");
}

#[test]
fn exit_code_matches_verdict_and_no_files_are_created() {
    for (name, code) in [
        ("passed", 0),
        ("failed", 1),
        ("error", 3),
        ("inconclusive", 4),
    ] {
        let (output, created) = run_analyze(&format!("{name}.jsonl"));
        assert_eq!(output.status.code(), Some(code), "{name}: {output:?}");
        assert!(created.is_empty(), "{created:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(text.contains("a killed packer packs once (features/parcels.feature:7)"));
    }
}

#[test]
fn prints_rule_and_violating_entries() {
    let (output, _) = run_analyze("failed.jsonl");
    insta::assert_snapshot!("failed", String::from_utf8(output.stdout).unwrap());
}

#[test]
fn rejects_file_that_is_not_a_history() {
    let (output, _) = run_analyze("rehearsal.yaml");
    assert_eq!(output.status.code(), Some(2));
    let text = String::from_utf8(output.stderr).unwrap();
    // Long paths are wrapped, so join the lines. A line number in the error shows that the file was
    // found and read.
    let text = text.replace([' ', '\n', '│'], "");
    assert!(text.contains("rehearsal.yaml:1"), "{text}");
    let (output, _) = run_analyze("missing.jsonl");
    assert_eq!(output.status.code(), Some(2));
}

#[test]
fn passed_history_says_that_state_was_not_compared() {
    let (output, _) = run_analyze("passed.jsonl");
    let text = String::from_utf8(output.stdout).unwrap();
    crate::mentions::assert_mentions(&text, &["durable state", "fault-free runs"]);
}
