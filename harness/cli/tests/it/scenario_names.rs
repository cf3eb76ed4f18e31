//! Tests that the names in a feature file cannot control a terminal or a CI runner.

use rehearsal_run::Exit;
use serde_json::Value;

use crate::sandbox::Sandbox;

const RAW: &str = "\x1b[31m\u{202e}##[error]timeout";

fn sandbox() -> Sandbox {
    let feature = format!(
        "Feature: {RAW}\n\
         Rule: {RAW}\n\
         @\x1b[31m\n\
         Scenario: ::error::{RAW}\n\
         Given the messages M1\n\
         When all messages are submitted\n\
         Then the worker crashed 1 time\n"
    );
    Sandbox::new(&[("features/a.feature", &feature)])
}

fn assert_plain(text: &str) {
    let has_command = text.contains("##[") || text.contains("::error::");
    assert!(
        !text.contains(['\x1b', '\u{202e}']) && !has_command,
        "{text}"
    );
    assert!(text.contains("[error]timeout"), "{text}");
}

#[test]
fn a_list_has_plain_names() {
    let sandbox = sandbox();
    assert_plain(&sandbox.rehearse(&["--list"]).out);
    let json = sandbox.rehearse(&["--list", "--format", "json"]).out;
    assert!(
        !json.contains("##[") && !json.contains('\u{202e}'),
        "{json}"
    );
    let listed: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(listed[0]["feature"], RAW);
}

#[test]
fn a_run_has_plain_names_and_its_failure_can_be_accepted() {
    let sandbox = sandbox();
    let output = sandbox.run(&["--verbose", "--accept"]);
    assert_eq!(output.exit, Exit::Failed, "{}{}", output.out, output.err);
    assert_plain(&output.out);
    for report in ["rerun.txt", "junit.xml", "summary.md"] {
        assert_plain(&sandbox.report(report));
    }
    assert_eq!(sandbox.run(&["--check"]).exit, Exit::Passed);
}
