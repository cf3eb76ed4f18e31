//! Tests that invalid input produces one clear error and exit code 2. Also tests commands that do
//! not run scenarios, such as `help` and `steps`.

use std::fmt::Write as _;

use insta::Settings;
use rehearsal_run::Exit;

use crate::gherkin_toy::command::Sandbox;
use crate::mentions::assert_mentions;
use crate::wording::assert_wording;

const FEATURE: &str = "\
Feature: Delivery
  Background:
    Given the attempt limit is 3

  @fast
  Scenario: one
    When M1 is handled

  Scenario Outline: two
    When <messages> are handled
    Examples:
      | messages |
      | M1 to M2 |
      | M3       |
";

fn snapshot_settings() -> impl Drop {
    let mut settings = Settings::clone_current();
    settings.set_prepend_module_to_snapshot(false);
    settings.add_filter(r"mod\.rs:\d+:\d+", "mod.rs:LINE");
    settings.add_filter(r"mod\.rs:\d+", "mod.rs:LINE");
    settings.bind_to_scope()
}

/// Asserts that the feature is rejected and returns the error output.
fn rejection(text: &str) -> String {
    let sandbox = Sandbox::new(&[("a.feature", text)]);
    let output = sandbox.run(&["DIR/a.feature"]);
    assert_eq!(output.exit, Exit::Invalid, "{}{}", output.out, output.err);
    assert!(
        !sandbox.path("reports").exists(),
        "no run should have started"
    );
    assert_eq!(output.out, "");
    output.err
}

fn scenario_rejection(steps: &str) -> String {
    rejection(&format!("Feature: F\n  Scenario: S\n    {steps}\n"))
}

#[test]
fn undefined_step_suggests_closest_definition() {
    let _settings = snapshot_settings();
    insta::assert_snapshot!(
        "undefined",
        scenario_rejection("When nothing much happens for M3 (or 4)")
    );
}

#[test]
fn ambiguous_step_lists_both_definitions() {
    let _settings = snapshot_settings();
    insta::assert_snapshot!("ambiguous", scenario_rejection("Then it is the same"));
}

#[test]
fn unknown_stage_has_location_and_suggestion() {
    let _settings = snapshot_settings();
    let step = "When the worker is killed with SIGKILL at procesing of M3";
    insta::assert_snapshot!("unknown_stage", scenario_rejection(step));
}

#[test]
fn reports_all_errors_in_a_file() {
    let _settings = snapshot_settings();
    let text = "Feature: F\n  Background:\n    Given the atempt limit is 3\n  Scenario: S\n    When the worker is killed with SIGKIL at processing of M3\n    When nothing happens for 2 parsecs\n    Given M1 is handled\n  Scenario: T\n    When M1 is handled\n";
    insta::assert_snapshot!("all_problems", rejection(text));
}

#[test]
fn failed_scenario_check_starts_nothing() {
    let _settings = snapshot_settings();
    let steps = "Given the attempt limit is 3\n    And the attempt limit is 3";
    insta::assert_snapshot!("scenario_check", scenario_rejection(steps));
}

#[test]
fn syntax_error_has_line_number() {
    let _settings = snapshot_settings();
    insta::assert_snapshot!(
        "unreadable",
        scenario_rejection("Given the attempt limit is 3\n    Whan M1 is handled")
    );
}

#[test]
fn rejects_invalid_arguments() {
    let _settings = snapshot_settings();
    let sandbox = Sandbox::new(&[("features/a.feature", FEATURE)]);
    let mut text = String::new();
    for arguments in [
        &["--frobnicate"][..],
        &["DIR/none.feature"],
        &["chek"],
        &["DIR/rehearsal.yaml"],
        &["@DIR/none.txt"],
        &["DIR/features/a.feature:99"],
        &["DIR/features/a.feature:x"],
        &["DIR/features", "--tags", "@a @b"],
        &["DIR/features", "--name", "("],
        &["DIR/features", "--shard", "4/3"],
        &["DIR/features", "--order", "shuffled"],
        &["DIR/features", "--jobs", "0"],
        &["DIR/features", "--report", "pdf=x"],
        &["DIR/features", "--manifest", "DIR/none.yaml"],
        &["check", "DIR/features", "--manifest", "DIR/none.yaml"],
    ] {
        let output = sandbox.rehearse(arguments);
        assert_eq!(output.exit, Exit::Invalid, "{arguments:?}: {}", output.err);
        assert_eq!(output.out, "");
        let _ = writeln!(text, "$ rehearse {}\n{}", arguments.join(" "), output.err);
    }
    insta::assert_snapshot!("arguments", text);
}

#[test]
fn list_shows_locations_names_and_tags() {
    let _settings = snapshot_settings();
    let sandbox = Sandbox::new(&[("features/a.feature", FEATURE)]);
    let output = sandbox.rehearse(&["--list", "DIR/features"]);
    assert_eq!(output.exit, Exit::Passed);
    insta::assert_snapshot!("list", output.out);
}

#[test]
fn list_supports_json() {
    let sandbox = Sandbox::new(&[("features/a.feature", FEATURE)]);
    let output = sandbox.rehearse(&["--list", "--format", "json", "DIR/features"]);
    let list: serde_json::Value = serde_json::from_str(&output.out).unwrap();
    assert_eq!(list[2]["location"], "DIR/features/a.feature:14");
    assert_eq!(list[0]["tags"][0], "fast");
    assert_eq!(sandbox.rehearse(&["--format", "json"]).exit, Exit::Invalid);
}

#[test]
fn prints_help_completions_man_pages_and_schema() {
    let sandbox = Sandbox::new(&[]);
    let out = |arguments: &[&str]| {
        let output = sandbox.rehearse(arguments);
        assert_eq!(output.exit, Exit::Passed, "{arguments:?}: {}", output.err);
        output.out
    };
    for shell in ["bash", "zsh", "fish"] {
        let script = out(&["completions", shell]);
        assert!(script.contains("fail-fast") && script.contains("explore"));
    }
    assert!(out(&["man"]).contains(".TH rehearse 1"));
    assert!(out(&["man", "check"]).contains("rehearse\\-check"));
    assert!(out(&["help", "manifest"]).starts_with("# Manifest\n"));
    assert!(out(&["help", "steps"]).contains("--glue"));
    assert_mentions(&out(&["help"]), &["explore", "130"]);
    let schema: serde_json::Value = serde_json::from_str(&out(&["schema"])).unwrap();
    assert_eq!(schema["required"][0], "version");
    let output = sandbox.rehearse(&["help", "chek"]);
    assert!(output.exit == Exit::Invalid && output.err.contains("`check`"));
}

#[test]
fn writes_language_server_glue() {
    let sandbox = Sandbox::new(&[]);
    let output = sandbox.rehearse(&[
        "steps",
        "--glue",
        "DIR/glue",
        "--manifest",
        "DIR/rehearsal.yaml",
    ]);
    assert_eq!(output.exit, Exit::Passed, "{}", output.err);
    let glue = std::fs::read_to_string(sandbox.path("glue/rehearse.steps.ts")).unwrap();
    assert!(
        glue.contains("Given('the {setting} is {int}', () => {})"),
        "{glue}"
    );
    assert!(
        glue.contains("defineParameterType({ name: 'setting', regexp: /"),
        "{glue}"
    );
    assert!(!glue.contains("name: 'int'"), "{glue}");
}

#[test]
fn lists_steps_without_manifest() {
    let rehearse = |arguments: &[&str]| {
        let directory = tempfile::tempdir().unwrap();
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_rehearse"));
        let output = command
            .args(arguments)
            .current_dir(directory.path())
            .output()
            .unwrap();
        (
            output.status.code(),
            String::from_utf8(output.stdout).unwrap(),
        )
    };
    let (code, stdout) = rehearse(&["steps"]);
    assert_eq!(code, Some(0));
    assert!(stdout.contains("the {process} is killed"));
    assert_wording("steps_without_manifest", stdout.lines().last().unwrap());
    assert!(
        rehearse(&["steps", "crash"])
            .1
            .contains("is killed at {stage}")
    );
    assert_eq!(rehearse(&["steps", "--manifest", "none.yaml"]).0, Some(2));
}

#[test]
fn lists_steps_as_text_and_json() {
    let _settings = snapshot_settings();
    let sandbox = Sandbox::new(&[]);
    let output = sandbox.rehearse(&["steps", "--manifest", "DIR/rehearsal.yaml"]);
    insta::assert_snapshot!("steps", output.out);
    let json = sandbox
        .rehearse(&["steps", "--json", "--manifest", "DIR/rehearsal.yaml"])
        .out;
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json[0]["expression"], "the {setting} is {int}");
    assert_eq!(json[0]["kinds"][0], "given");
}

#[test]
fn check_accepts_valid_features() {
    let sandbox = Sandbox::new(&[("features/a.feature", FEATURE)]);
    let output = sandbox.rehearse(&["check", "DIR/features", "--manifest", "DIR/rehearsal.yaml"]);
    assert_eq!(output.exit, Exit::Passed, "{}", output.err);
    assert_wording("check_passed", &output.out);
}

#[test]
fn help_lists_exit_codes() {
    let _settings = snapshot_settings();
    let output = Sandbox::new(&[]).rehearse(&["--help"]);
    assert_eq!(output.exit, Exit::Passed);
    insta::assert_snapshot!("help", output.out);
}

#[test]
fn binary_uses_same_exit_codes() {
    let rehearse = |arguments: &[&str]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_rehearse"));
        let output = command.args(arguments).output().unwrap();
        (
            output.status.code(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };
    assert_eq!(rehearse(&["--help"]).0, Some(0));
    let (code, stderr) = rehearse(&["--frobnicate"]);
    assert!(
        code == Some(2) && stderr.contains("--frobnicate"),
        "{stderr}"
    );
    let (code, stderr) = rehearse(&["no/such.feature"]);
    assert!(
        code == Some(2) && stderr.contains("no/such.feature"),
        "{stderr}"
    );
}
