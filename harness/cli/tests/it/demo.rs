//! Tests `rehearse demo` by following its instructions.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use regex::Regex;
use serde_json::Value;
use tempfile::TempDir;

use crate::wording::assert_wording;

fn rehearse(directory: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rehearse"));
    command.current_dir(directory);
    command.env("REHEARSE_RESULTS", directory);
    for name in ["GITHUB_ACTIONS", "GITHUB_STEP_SUMMARY", "REHEARSE_REPORTS"] {
        command.env_remove(name);
    }
    command
}

/// Checks the exit code, and returns stdout followed by stderr.
fn expect_exit(output: &Output, code: i32) -> String {
    let text = [&output.stdout[..], &output.stderr[..]].concat();
    let text = String::from_utf8(text).unwrap();
    assert_eq!(output.status.code(), Some(code), "{text}");
    text
}

/// Returns the distinct results of the tests in the latest run.
fn results(demo: &Path) -> Vec<String> {
    let summary = fs::read(demo.join("reports/latest/summary.json")).unwrap();
    let summary: Value = serde_json::from_slice(&summary).unwrap();
    let tests = summary["scenarios"].as_array().unwrap().iter();
    let mut labels: Vec<_> = tests
        .map(|test| test["label"].as_str().unwrap().to_owned())
        .collect();
    labels.sort();
    labels.dedup();
    labels
}

#[test]
fn finds_the_bug_and_passes_after_the_suggested_fix() {
    let parent = TempDir::new().unwrap();
    let demo = parent.path().join("my demo");
    let output = rehearse(parent.path()).args(["demo", "my demo"]).output();
    let text = expect_exit(&output.unwrap(), 1);
    assert_eq!(results(&demo), ["lost", "survived"]);
    let advice = &text[text.find("The demo found").unwrap()..];
    assert_wording("demo_fix", advice);

    let numbered = Regex::new(r"(?m)^  (\d+) \| ").unwrap();
    let indexes = numbered.captures_iter(advice);
    let indexes: Vec<_> = indexes
        .map(|found| found[1].parse::<usize>().unwrap() - 1)
        .collect();
    let worker = fs::read_to_string(demo.join("worker.py")).unwrap();
    let mut lines: Vec<_> = worker.split_inclusive('\n').collect();
    lines.swap(indexes[0], indexes[1]);
    fs::write(demo.join("worker.py"), lines.concat()).unwrap();

    let command = advice.lines().last().unwrap();
    let words = rehearsal_manifest::split_command(command).unwrap();
    let output = rehearse(parent.path()).args(&words[1..]).output();
    expect_exit(&output.unwrap(), 0);
    assert_eq!(results(&demo), ["survived"]);
}

#[test]
fn leaves_an_existing_directory_alone() {
    let parent = TempDir::new().unwrap();
    let demo = parent.path().join("rehearsal-demo");
    fs::create_dir(&demo).unwrap();
    let output = rehearse(parent.path()).arg("demo").output().unwrap();
    assert_wording("demo_directory_exists", &expect_exit(&output, 2));
    assert_eq!(demo.read_dir().unwrap().count(), 0);
}

#[test]
fn says_how_to_install_python_before_it_writes_anything() {
    let parent = TempDir::new().unwrap();
    let mut command = rehearse(parent.path());
    let output = command.arg("demo").env("PATH", parent.path()).output();
    let text = expect_exit(&output.unwrap(), 3);
    assert!(text.contains("`python3`"), "{text}");
    assert_eq!(parent.path().read_dir().unwrap().count(), 0);
}
