//! Tests that the exit code, the terminal and every report have the same verdict.

use std::fs;

use rehearsal_run::Exit::{self, Failed, Inconclusive, Passed};
use serde_json::Value;

use crate::sandbox::Sandbox;

const FEATURE: &str = "\
Feature: Orders
  Scenario: passes
    Given the message M1
    When M1 is submitted

  @broken
  Scenario: fails
    Given the message M1
    When M1 is submitted
    Then the totals are
      | left in queue | 3 |
";

/// Returns a project with the demo's worker, which loses an order if it is killed.
fn project() -> Sandbox {
    let manifest = include_str!("../../src/cli/demo/rehearsal.yaml");
    Sandbox::new(&[
        (
            "rehearsal.yaml",
            &format!("{manifest}limits: {{ observe: 300ms }}\n"),
        ),
        ("worker.py", include_str!("../../src/cli/demo/worker.py")),
        ("features/orders.feature", FEATURE),
    ])
}

#[track_caller]
fn assert_verdict(project: &Sandbox, arguments: &str, exit: Exit) {
    let mut command = project.command(&arguments.split(' ').collect::<Vec<_>>());
    let output = command.env("GITHUB_ACTIONS", "true").output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    let summary: Value = serde_json::from_str(&project.report("summary.json")).unwrap();
    let junit = project.report("junit.xml");
    let says_failed = match printed
        .lines()
        .find_map(|line| line.strip_prefix("verdict: "))
    {
        Some(verdict) => verdict.starts_with("failed"),
        None => {
            printed.contains("exit code 1:")
                || printed.lines().any(|line| line.starts_with("failed  "))
        }
    };
    for (output, agrees) in [
        (
            "the exit code",
            output.status.code() == Some(exit.code().into()),
        ),
        ("the terminal", says_failed == (exit == Failed)),
        (
            "the annotations",
            printed.contains("\n::error ") == (exit != Passed),
        ),
        (
            "JSON",
            summary["code"] == exit.code() && summary["exit"] == exit.to_string(),
        ),
        (
            "JUnit's failures",
            junit.contains("<failure") == (exit == Failed),
        ),
        (
            "JUnit's errors",
            junit.contains("<error") == (exit == Inconclusive),
        ),
        (
            "Markdown",
            project
                .report("summary.md")
                .starts_with(&format!("## Rehearsal: {exit}\n")),
        ),
        (
            "HTML",
            project
                .report("report.html")
                .contains(&format!(": {exit}</title>")),
        ),
    ] {
        assert!(
            agrees,
            "{output} of `{arguments}` must say {exit}:\n{printed}"
        );
    }
}

#[test]
fn all_outputs_agree() {
    let project = project();
    for (arguments, exit) in [
        ("run --name passes --accept", Passed),
        ("run --check", Failed),
        ("run --accept", Failed),
        ("run --check", Passed),
        // The results of a shard must not depend on the file with which it was checked.
        ("merge reports/latest", Failed),
        ("explore --fault kill --accept", Failed),
        ("explore --fault kill --check", Passed),
    ] {
        assert_verdict(&project, arguments, exit);
    }
    // A merge applies the gate to the saved results, without the time of another exploration.
    let run = fs::canonicalize(project.path("reports/latest")).unwrap();
    let merge = format!("merge {}", run.display());
    assert_verdict(&project, &merge, Failed);
    let file = project.path("rehearsal-explored.yaml");
    let accepted = fs::read_to_string(&file).unwrap();
    for (old, new, exit) in [
        ("damage: lost", "damage: lost", Passed),
        ("damage: lost", "damage: stuck", Failed),
        (
            "effects:\n",
            "effects:\n  - { state: gone/effect }\n",
            Failed,
        ),
    ] {
        fs::write(&file, accepted.replace(old, new)).unwrap();
        assert_verdict(&project, &format!("{merge} --check"), exit);
    }
    assert_verdict(&project, "run --name passes --shard 1/2", Passed);
    assert_verdict(&project, "merge reports/latest", Inconclusive);
}
