//! Tests the exit codes and options of `rehearse run`. The tests of the `gherkin` crate check the
//! content of the reports.

use rehearsal_run::Exit;
use serde_json::{Value, json};

use crate::mentions::assert_mentions;
use crate::sandbox::Sandbox;
use crate::wording::assert_wording;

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

/// Returns the number of scenarios per verdict in the latest run.
fn counts(sandbox: &Sandbox) -> Value {
    serde_json::from_str::<Value>(&sandbox.report("summary.json")).unwrap()["counts"].take()
}

#[test]
fn each_verdict_has_its_exit_code() {
    let codes = [
        Exit::Passed,
        Exit::Failed,
        Exit::Invalid,
        Exit::HarnessError,
        Exit::Inconclusive,
    ];
    assert_eq!(codes.map(Exit::code), [0, 1, 2, 3, 4]);
    // The other tests in this file see the other verdicts.
    let unreached = "Feature: F\n  Scenario: S\n    \
                     Given the message M1\n    \
                     And the worker is killed before \"DeleteMessage\" of M1 once\n    \
                     When M1 is submitted\n    \
                     Then the system is idle\n";
    let output = Sandbox::new(&[("features/a.feature", unreached)]).run(&[]);
    assert_eq!(
        output.exit,
        Exit::Inconclusive,
        "{}{}",
        output.out,
        output.err
    );
}

#[test]
fn rerun_list_is_empty_after_passing_run() {
    let passing = FEATURE.split("  Scenario: fails").next().unwrap();
    let sandbox = Sandbox::new(&[("features/a.feature", passing)]);
    assert_eq!(sandbox.run(&[]).exit, Exit::Passed);
    let rerun = sandbox.run(&["@DIR/reports/rerun.txt"]);
    assert_eq!(rerun.exit, Exit::Passed);
    assert_wording("rerun_of_nothing", &rerun.out);
    assert_eq!(rerun.err, "");
}

#[test]
fn options_reach_the_runner_and_the_reports() {
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    let output = sandbox.run(&["--fail-fast", "--quiet"]);
    assert_eq!(output.exit, Exit::Failed);
    assert!(
        output.out.ends_with("1 passed, 1 failed, 1 not run\n"),
        "{}",
        output.out
    );
    assert!(
        !output.out.contains("passes") && !output.out.contains('\x1b'),
        "{}",
        output.out
    );

    let output = sandbox.run(&[
        "@DIR/reports/rerun.txt",
        "--repeat",
        "2",
        "--color",
        "always",
    ]);
    assert_eq!(counts(&sandbox), json!({ "error": 2, "failed": 2 }));
    assert!(output.out.contains('\x1b'), "{}", output.out);
    assert_eq!(sandbox.run(&["-q", "-v"]).exit, Exit::Invalid);
}

#[test]
fn rejects_empty_selection() {
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    let output = sandbox.run(&["DIR/features", "--tags", "@unused"]);
    assert_eq!(output.exit, Exit::Invalid);
    assert_wording("no_scenario_with_tags", &output.err);
    assert_eq!(output.out, "");
}

#[test]
fn unwritable_report_is_harness_error() {
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    let request = "junit=DIR/rehearsal.yaml/junit.xml";
    let output = sandbox.run(&["DIR/features", "--tags", "@fast", "--report", request]);
    assert_eq!(output.exit, Exit::HarnessError);
    assert_mentions(&output.err, &["DIR/rehearsal.yaml/junit.xml"]);
    assert!(output.out.contains("1 passed, 0 failed"));
}

#[test]
fn merged_shards_have_all_scenarios_and_the_worst_verdict() {
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    let shard = |name: &str, options: &[&str]| {
        let reports = format!("DIR/{name}");
        let common = ["--manifest", "DIR/rehearsal.yaml", "--reports", &reports];
        sandbox.rehearse(&[&common, options].concat());
        format!("{reports}/latest")
    };
    let first = shard("a", &["--shard", "1/2"]);
    let second = shard("b", &["--shard", "2/2"]);
    let mismatched = shard("c", &["--shard", "2/2", "--tags", "not @fast"]);
    let merge = |runs: &[&str]| {
        let arguments = [&["merge", "--reports", "DIR/reports"], runs].concat();
        sandbox.rehearse(&arguments).exit
    };
    let passing = shard("d", &["--shard", "1/2", "--tags", "@fast"]);
    assert_eq!(merge(&[&passing]), Exit::Inconclusive);
    let empty = shard("e", &["--shard", "2/2", "--tags", "@fast"]);
    assert_eq!(merge(&[&passing, &empty]), Exit::Passed);
    assert_eq!(merge(&[&first, &second, &second]), Exit::Invalid);
    assert_eq!(merge(&[&first, &mismatched]), Exit::Invalid);
    assert_eq!(merge(&[&second, &first]), Exit::Failed);
    let summary: Value = serde_json::from_str(&sandbox.report("summary.json")).unwrap();
    let counts = json!({ "error": 1, "failed": 1, "passed": 1 });
    assert_eq!(summary["counts"], counts);
}

#[test]
fn check_passes_only_accepted_failures() {
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    let run = |options: &[&str]| sandbox.run(options).exit;
    let file = "DIR/accepted.yaml";
    assert_eq!(run(&["--tags", "@fast", "--accept", file]), Exit::Passed);
    assert_eq!(
        run(&["--tags", "not @broken", "--check", file]),
        Exit::Failed
    );

    assert_eq!(run(&["--accept", file]), Exit::Failed);
    assert_eq!(
        run(&["--tags", "not @broken", "--check", file]),
        Exit::Passed
    );
    let repeated = ["--tags", "not @broken", "--repeat", "2", "--check", file];
    assert_eq!(run(&repeated), Exit::Passed);
    // `--check` never tolerates a harness error, even after `--accept`.
    assert_eq!(run(&["--check", file]), Exit::HarnessError);
    assert_eq!(run(&["--check", "DIR/missing.json"]), Exit::Invalid);

    // Running `--accept` on part of the suite keeps the saved results of the other scenarios.
    assert_eq!(run(&["--tags", "@fast", "--accept", file]), Exit::Passed);
    assert_eq!(
        run(&["--tags", "not @broken", "--check", file]),
        Exit::Passed
    );

    // Edit the accepted results, so that they expect the scenario to fail for a different reason.
    let path = sandbox.path("accepted.yaml");
    let other_cause = std::fs::read_to_string(&path)
        .unwrap()
        .replace("failures:\n      - ", "failures:\n      - other # ");
    std::fs::write(&path, &other_cause).unwrap();
    let both = ["--tags", "not @broken", "--check", file, "--accept", file];
    assert_eq!(run(&both), Exit::Failed);
    assert_eq!(std::fs::read_to_string(&path).unwrap(), other_cause);

    let feature = "DIR/features/delivery.feature";
    assert_eq!(run(&["--accept", feature]), Exit::Invalid);
}

#[test]
fn invalid_accepted_file_is_reported_with_its_line() {
    for text in [
        "{\n  \"results\": {}\n}\n",
        "scenarios:\n  - fiel: a.feature\n",
    ] {
        let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE), ("old.json", text)]);
        for flag in ["--check", "--accept"] {
            let output = sandbox.run(&[flag, "DIR/old.json"]);
            assert_eq!(output.exit, Exit::Invalid);
            assert_mentions(&output.err, &["line 2", "`--accept`"]);
        }
    }
}
