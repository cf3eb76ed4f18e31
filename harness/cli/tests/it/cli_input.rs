//! Tests that invalid input produces one clear error and exit code 2. Also tests commands that do
//! not run scenarios, such as `help` and `steps`.

use std::fmt::Write as _;

use insta::Settings;
use rehearsal_run::Exit;

use crate::mentions::assert_mentions;
use crate::sandbox::Sandbox;
use crate::wording::assert_wording;

const FEATURE: &str = "\
Feature: Delivery
  Background:
    Given the messages M1 to M3

  @fast
  Scenario: one
    When M1 is submitted

  Scenario Outline: two
    When <messages> are submitted
    Examples:
      | messages |
      | M1 to M2 |
      | M3       |
";

fn snapshot_settings() -> impl Drop {
    let mut settings = Settings::clone_current();
    settings.set_prepend_module_to_snapshot(false);
    settings.bind_to_scope()
}

#[test]
fn invalid_feature_starts_nothing() {
    let text = "Feature: F\n  Scenario: S\n    When the moon rises\n";
    let sandbox = Sandbox::new(&[("a.feature", text)]);
    let output = sandbox.run(&["DIR/a.feature"]);
    assert_eq!(output.exit, Exit::Invalid, "{}{}", output.out, output.err);
    assert_mentions(&output.err, &["DIR/a.feature:3:5"]);
    assert!(!sandbox.path("reports").exists());
    assert_eq!(output.out, "");
}

#[test]
fn rejects_invalid_arguments() {
    let _settings = snapshot_settings();
    let sandbox = Sandbox::new(&[("features/a.feature", FEATURE)]);
    let mut text = String::new();
    for arguments in [
        &["--frobnicate"][..],
        &["none.feature"],
        &["chek"],
        &["rehearsal.yaml"],
        &["@none.txt"],
        &["features/a.feature:99"],
        &["features/a.feature:x"],
        &["features", "--tags", "@a @b"],
        &["features", "--name", "("],
        &["features", "--shard", "4/3"],
        &["features", "--order", "shuffled"],
        &["features", "--jobs", "0"],
        &["features", "--report", "pdf=x"],
        &["features", "--manifest", "none.yaml"],
        &["check", "features", "--manifest", "none.yaml"],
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
    assert!(out(&["help", "steps"]).contains("--json"));
    assert_mentions(&out(&["help"]), &["explore", "130"]);
    let schema: serde_json::Value = serde_json::from_str(&out(&["schema"])).unwrap();
    assert_eq!(schema["required"][0], "version");
    let output = sandbox.rehearse(&["help", "chek"]);
    assert!(output.exit == Exit::Invalid && output.err.contains("`check`"));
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
            .contains("When the worker is killed\n")
    );
    assert_eq!(rehearse(&["steps", "--manifest", "none.yaml"]).0, Some(2));
}

#[test]
fn lists_steps_with_the_names_of_the_manifest() {
    let sandbox = Sandbox::new(&[]);
    let text = sandbox.rehearse(&["steps"]).out;
    assert!(text.contains("Given the {setting} is {word}\n"), "{text}");
    assert!(text.contains("{setting}: attempt limit\n"), "{text}");
    let json = sandbox.rehearse(&["steps", "--json"]).out;
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json[0]["expression"], "the {setting} is {word}");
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
