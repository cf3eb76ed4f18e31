//! Tests that commands warn exactly once about an old manifest key or an old step.

use std::fs;
use std::process::Command;

/// The build fails, so no command starts the system.
const MANIFEST: &str = r#"
version: 1
name: books
build: ["false"]
dependencies:
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
processes:
  packer: { command: packer, consumes: queue/orders, environment: { QUEUE: "${queue.orders.url}" } }
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
resting: []
"#;

const FEATURE: &str = "\
Feature: f
  Scenario: s
    Given the message M1
    When all messages are submitted
    And everything is quiet
";

/// Runs `rehearse` with the space-separated `arguments`, and checks that it prints `warning` once,
/// on standard error.
fn assert_warns_once(arguments: &str, warning: &str) {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    fs::write(root.join("rehearsal.yaml"), MANIFEST).unwrap();
    fs::create_dir(root.join("features")).unwrap();
    fs::write(root.join("features/a.feature"), FEATURE).unwrap();
    let history = include_str!("../../../fixtures/judge/passed.jsonl");
    fs::write(root.join("history.jsonl"), history).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .args(arguments.split(' '))
        .current_dir(root)
        .output()
        .unwrap();
    let count = |bytes: &[u8]| String::from_utf8_lossy(bytes).matches(warning).count();
    let counts = (count(&output.stdout), count(&output.stderr));
    assert_eq!(counts, (0, 1), "{arguments}: {output:?}");
}

#[test]
fn old_key_warns_once() {
    for arguments in [
        "run",
        "explore",
        "mutate",
        "record",
        "analyze history.jsonl",
        "show history.jsonl",
        "steps",
        "check",
    ] {
        assert_warns_once(arguments, "`resting` has been renamed to `parked`");
    }
}

#[test]
fn old_step_warns_once() {
    for arguments in ["run", "mutate", "check"] {
        assert_warns_once(arguments, "`everything is quiet` has been renamed");
    }
}
