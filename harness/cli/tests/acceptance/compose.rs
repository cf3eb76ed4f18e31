//! Generates a manifest from an unmodified compose file and runs a first scenario with it.
//! Skipped without Docker.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::python::{copy_dir, output_text};
use crate::summary::counts;
use crate::{needs, reference_system};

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
    let program = reference_system::build();
    reference_system::build_images();
    let project = tempfile::tempdir().unwrap();
    copy_dir(&crate_root.join("tests/compose"), project.path());
    let before = fs::read_to_string(project.path().join("compose.yaml")).unwrap();
    let rehearse = |arguments: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
            .args(arguments)
            .current_dir(project.path())
            .env("PROGRAM", &program)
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
    // An env file can hold secrets, so the manifest refers to it.
    assert!(
        manifest.contains("${env.AWS_REGION@common.env}") && !manifest.contains("eu-central-1"),
        "{manifest}"
    );
    fs::create_dir(project.path().join("features")).unwrap();
    fs::write(project.path().join("features/five.feature"), FEATURE).unwrap();
    let printed = rehearse(&[]);
    assert_eq!(counts(project.path()), json!({ "passed": 1 }), "{printed}");
    assert_eq!(
        fs::read_to_string(project.path().join("compose.yaml")).unwrap(),
        before
    );
}
