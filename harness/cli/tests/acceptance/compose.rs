//! Generates a manifest from an unmodified compose file and runs a first scenario with it.
//! Skipped without Docker.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::needs;
use crate::python::{copy_dir, output_text};
use crate::summary::counts;

const FEATURE: &str = "Feature: five messages

  Scenario: each message is processed and reported once
    Given the messages M1 to M5
    When all messages are submitted
    Then the system is idle
    And the totals are
      | left in queue    | 0 |
      | external requests | 5 |
    And M1 to M5 were received 1 time
";

#[test]
fn manifest_from_compose_file_passes() {
    if !needs::docker() {
        return;
    }
    let crate_root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = crate_root.join("../..").canonicalize().unwrap();
    let built = Command::new(env!("CARGO"))
        .args(["build", "--quiet", "--bin", "document-service"])
        .current_dir(&root)
        .status();
    assert!(built.unwrap().success());
    for image in ["process", "postgres"] {
        let name = format!("rehearsal/{image}:1");
        let inspected = Command::new("docker")
            .args(["image", "inspect", &name])
            .output();
        if !inspected.unwrap().status.success() {
            let status = Command::new(root.join("docker/build")).arg(image).status();
            assert!(status.unwrap().success());
        }
    }
    let project = tempfile::tempdir().unwrap();
    copy_dir(&crate_root.join("tests/compose"), project.path());
    let before = fs::read_to_string(project.path().join("compose.yaml")).unwrap();
    let rehearse = |arguments: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
            .args(arguments)
            .current_dir(project.path())
            .env("PROGRAM", root.join("target/debug/document-service"))
            .output()
            .unwrap();
        let printed = output_text(&output);
        assert_eq!(output.status.code(), Some(0), "{arguments:?}: {printed}");
        printed
    };
    let submit = r#"POST /jobs {"document": "${message.name}"}"#;
    let header = "--header=Idempotency-Key: ${message.key}";
    rehearse(&["init", "--from", "compose.yaml", "--submit", submit, header]);
    let manifest = fs::read_to_string(project.path().join("rehearsal.yaml")).unwrap();
    assert!(
        manifest.contains("provide: container, image: \"rehearsal/postgres:1\""),
        "{manifest}"
    );
    assert!(manifest.contains("AWS_REGION: eu-central-1"), "{manifest}");
    fs::create_dir(project.path().join("features")).unwrap();
    fs::write(project.path().join("features/five.feature"), FEATURE).unwrap();
    let printed = rehearse(&[]);
    assert_eq!(counts(project.path()), json!({ "passed": 1 }), "{printed}");
    assert_eq!(
        fs::read_to_string(project.path().join("compose.yaml")).unwrap(),
        before
    );
}
