//! Tests that the exit code, the terminal and every report have the same verdict and counts.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use regex::Regex;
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
    assert_counts(project, &printed);
}

/// Returns the data from which `report.html` is drawn.
fn page_data(project: &Sandbox) -> Value {
    let pattern = Regex::new(r#"id="run">(.*?)</script>"#).unwrap();
    serde_json::from_str(&pattern.captures(&project.report("report.html")).unwrap()[1]).unwrap()
}

/// Compares the counts of the latest run in `printed` and in its reports.
#[track_caller]
fn assert_counts(project: &Sandbox, printed: &str) {
    let line = Regex::new(r"(?m)^(?:tested: )?(\d+ passed, [^·\n]*)").unwrap();
    let line = line.captures(printed).unwrap();
    let counts = line[1].trim().split(", ").map(|part| {
        let (count, verdict) = part.split_once(' ').unwrap();
        (verdict.to_owned(), count.parse().unwrap())
    });
    let counts: BTreeMap<String, usize> = counts.filter(|(_, count)| *count > 0).collect();
    let summary: Value = serde_json::from_str(&project.report("summary.json")).unwrap();
    assert_eq!(summary["counts"], serde_json::json!(counts), "{printed}");
    assert_eq!(page_data(project)["counts"], summary["counts"]);
    let total: usize = counts.values().sum();
    if let Some(heading) = Regex::new(r"(?m)^(\d+) (test|scenario)s?[:,]")
        .unwrap()
        .captures(printed)
    {
        assert_eq!(heading[1], total.to_string(), "{printed}");
    }
    // The suite `run` has the problems that belong to no test.
    let junit = project.report("junit.xml");
    let junit = junit.split(r#"<testsuite name="run""#).next().unwrap();
    let count = |verdict| counts.get(verdict).copied().unwrap_or_default();
    for (element, expected) in [
        ("<testcase ", total),
        ("<failure", count("failed")),
        ("<error", count("inconclusive") + count("error")),
        ("<skipped", count("not run")),
    ] {
        assert_eq!(junit.matches(element).count(), expected, "{junit}");
    }
}

#[test]
fn all_outputs_count_the_same_tests_and_name_their_origin() {
    let project = project();
    let git = |line: &str| {
        let mut git = Command::new("git");
        let output = git.args(line.split(' ')).current_dir(project.path(""));
        String::from_utf8(output.output().unwrap().stdout).unwrap()
    };
    git("init");
    git("add .");
    git("-c user.name=a -c user.email=a@example.com -c commit.gpgsign=false commit -m a");
    let commit = git("rev-parse HEAD").trim().to_owned();
    for (command, selection, is_dirty) in [
        ("run", "--name=passes", false),
        // Several tests of this run show the same finding.
        ("explore", "--fault=kill,lost-reply,rejected", false),
        ("explore", "--fault=kill --shard=1/2", true),
        ("explore", "--fault=kill --for=1ms", true),
    ] {
        if is_dirty {
            fs::write(project.path("notes.txt"), "").unwrap();
        }
        let arguments: Vec<_> = [command, "--no-cache"]
            .into_iter()
            .chain(selection.split(' '))
            .collect();
        let printed = project.rehearse(&arguments).out;
        assert_counts(&project, &printed);
        let page = page_data(&project);
        let origin = page["origin"].as_str().unwrap();
        assert!(printed.contains(origin), "{printed}");
        for part in [&commit[..12], "processes", selection] {
            assert!(origin.contains(part), "{origin}");
        }
        assert_eq!(origin.contains("dirty"), is_dirty, "{origin}");
        let junit = project.report("junit.xml");
        for (name, value) in [
            ("commit", commit.as_str()),
            ("dirty", &is_dirty.to_string()),
            ("driver", "processes"),
            ("selection", selection),
        ] {
            assert!(
                junit.contains(&format!(r#"name="{name}" value="{value}""#)),
                "{junit}"
            );
        }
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
