//! Stored histories must stay readable and keep their verdicts.

use std::collections::BTreeSet;
use std::path::PathBuf;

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
