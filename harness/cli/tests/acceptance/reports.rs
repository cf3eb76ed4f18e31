//! Tests the content of each report format.

use std::fs;
use std::path::Path;
use std::process::Command;

use rehearsal_run::Exit;
use serde_json::Value;

use crate::mentions::assert_mentions;
use crate::python::PythonFixture;
use crate::sandbox::Sandbox;

const FEATURE: &str = "\
Feature: Delivery
  Background:
    Given the message M1
    When M1 is submitted

  @fast
  Scenario: passes
    When the operator runs mark

  Scenario: fails
    Then the totals are
      | left in queue | 3 |

  @broken
  Scenario: has a harness error
    When the operator runs missing
";

fn sandbox() -> Sandbox {
    Sandbox::new(&[("features/delivery.feature", FEATURE)])
}

#[test]
fn summary_keys_are_documented() {
    let sandbox = sandbox();
    sandbox.run(&["DIR/features"]);
    let summary: Value = serde_json::from_str(&sandbox.report("summary.json")).unwrap();
    let documented = fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/json.md"),
    )
    .unwrap();
    let table = documented.split("## `summary.json`").nth(1).unwrap();
    let table = table.split("\n## ").next().unwrap();
    let mut keys: Vec<String> = Vec::new();
    collect_keys("", &summary, &mut keys);
    keys.sort();
    keys.dedup();
    for key in &keys {
        assert!(
            table.contains(&format!("`{key}`")),
            "docs/reference/json.md does not describe `{key}`"
        );
    }
    assert_eq!(summary["version"], 2);
    let verdicts: Vec<&str> = summary["scenarios"]
        .as_array()
        .unwrap()
        .iter()
        .map(|scenario| scenario["verdict"].as_str().unwrap())
        .collect();
    assert_eq!(verdicts, ["passed", "failed", "error"]);
}

/// Collects the dotted path of every key in `value`.
fn collect_keys(parent: &str, value: &Value, keys: &mut Vec<String>) {
    match value {
        Value::Object(object) => {
            for (name, value) in object {
                // The keys of `counts` are verdicts, not fields.
                if parent == "counts" {
                    continue;
                }
                let dot = if parent.is_empty() { "" } else { "." };
                let path = format!("{parent}{dot}{name}");
                keys.push(path.clone());
                collect_keys(&path, value, keys);
            }
        }
        Value::Array(array) => {
            for value in array {
                collect_keys(parent, value, keys);
            }
        }
        _ => {}
    }
}

#[test]
fn report_to_stdout_has_no_other_output() {
    for (kind, prefix) in [
        ("json", "{"),
        ("junit", "<?xml"),
        ("markdown", "## Rehearsal: failed"),
        ("messages", "{\"meta\""),
        ("rerun", "# failed"),
        ("html", "<!doctype html>"),
    ] {
        let sandbox = sandbox();
        let output = sandbox.run(&["DIR/features", "--report", &format!("{kind}=-")]);
        assert_eq!(output.exit, Exit::Failed);
        assert!(output.out.starts_with(prefix), "{kind}: {}", output.out);
        assert_mentions(&output.err, &["1 passed", "1 failed", "1 error"]);
        assert!(!sandbox.path("-").exists());
    }
    let output = sandbox().run(&["DIR/features", "--report", "json=-", "--report", "html=-"]);
    assert_eq!(output.exit, Exit::Invalid);
    assert_mentions(&output.err, &["`-`"]);
    let output = sandbox().run(&["DIR/features", "--report", "pdf=x"]);
    assert_eq!(output.exit, Exit::Invalid);
    assert!(
        output.err.contains("`html`, `junit`, `json`"),
        "{}",
        output.err
    );
}

#[test]
fn official_library_parses_cucumber_messages() {
    let sandbox = sandbox();
    sandbox.run(&["DIR/features", "--report", "messages=DIR/messages.ndjson"]);
    let programs = PythonFixture {
        directory: "messages",
        imports: "import cucumber_messages",
    };
    let Some(path) = programs.path() else { return };
    let output = Command::new("python3")
        .env("PATH", path)
        .arg(programs.source().join("read.py"))
        .arg(sandbox.path("messages.ndjson"))
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert_eq!(stdout.trim(), "no success failed passed");
}
