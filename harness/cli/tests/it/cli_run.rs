//! Tests the exit codes, terminal output and reports of `rehearse run`, using the fake project in
//! `gherkin_toy`.

use insta::Settings;
use rehearsal_run::Exit;
use serde_json::{Value, json};

use crate::gherkin_toy::command::Sandbox;
use crate::mentions::assert_mentions;
use crate::wording::assert_wording;

const FEATURE: &str = "\
Feature: Delivery

  @fast
  Scenario: five messages
    Given the attempt limit is 3
    When M1 to M5 are handled
    Then the totals are
      | handled | 5 |

  Scenario Outline: totals
    When <messages> are handled
    Then the totals are
      | handled | <handled> |
      | left    | 0         |

    Examples:
      | messages | handled |
      | M1 to M2 | 2       |
      | M1 and M4 | 3      |

  @broken
  Scenario: no environment
    When the environment fails
    Then the verdict is inconclusive
";

fn snapshot_settings() -> impl Drop {
    let mut settings = Settings::clone_current();
    settings.set_prepend_module_to_snapshot(false);
    settings.add_filter(r"\d{8}-\d{6}-[0-9a-f]{6}", "RUN");
    settings.add_filter(r"\d+\.\d+ s", "TIME");
    settings.add_filter(r#"time="[^"]*""#, r#"time="TIME""#);
    settings.add_filter(r#""duration": [0-9.e-]+"#, r#""duration": "TIME""#);
    settings.bind_to_scope()
}

fn verdict(steps: &str) -> (Exit, u8) {
    let text = format!("Feature: F\n  Scenario: S\n    {steps}\n");
    let output = Sandbox::new(&[("a.feature", &text)]).run(&["DIR/a.feature"]);
    (output.exit, output.exit.code())
}

/// Returns the number of scenarios per verdict in the latest run.
fn counts(sandbox: &Sandbox) -> Value {
    serde_json::from_str::<Value>(&sandbox.report("summary.json")).unwrap()["counts"].take()
}

#[test]
fn each_verdict_has_its_exit_code() {
    assert_eq!(verdict("When M1 is handled"), (Exit::Passed, 0));
    assert_eq!(verdict("Then the verdict is failed"), (Exit::Failed, 1));
    assert_eq!(verdict("Given the concurrency is 0"), (Exit::Invalid, 2));
    assert_eq!(verdict("Given something undefined"), (Exit::Invalid, 2));
    assert_eq!(
        verdict("When the environment fails"),
        (Exit::HarnessError, 3)
    );
    assert_eq!(verdict("When the harness panics"), (Exit::HarnessError, 3));
    assert_eq!(
        verdict("Then the verdict is inconclusive"),
        (Exit::Inconclusive, 4)
    );
}

#[test]
fn failure_outranks_harness_error() {
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    assert_eq!(sandbox.run(&["DIR/features"]).exit, Exit::Failed);
    assert_eq!(
        sandbox
            .run(&["DIR/features", "--tags", "@broken or @fast"])
            .exit,
        Exit::HarnessError
    );
    assert_eq!(
        sandbox.run(&["DIR/features", "--tags", "@fast"]).exit,
        Exit::Passed
    );
}

#[test]
fn terminal_shows_verdicts_and_totals() {
    let _settings = snapshot_settings();
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    let output = sandbox.run(&["DIR/features/delivery.feature"]);
    insta::assert_snapshot!("terminal", output.out);
    assert_eq!(output.err, "");
}

#[test]
fn junit_has_one_case_per_example_row() {
    let _settings = snapshot_settings();
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    sandbox.run(&["DIR/features", "--report", "junit=DIR/own.xml"]);
    let junit = sandbox.report("junit.xml");
    let custom = std::fs::read_to_string(sandbox.path("own.xml")).unwrap();
    assert_eq!(custom.lines().count(), junit.lines().count());
    insta::assert_snapshot!("junit", junit);
}

#[test]
fn summary_has_verdicts_evidence_and_totals() {
    let _settings = snapshot_settings();
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    sandbox.run(&["DIR/features", "--name", "M4"]);
    insta::assert_snapshot!("summary", sandbox.report("summary.json"));
}

#[test]
fn rerun_list_runs_scenarios_that_did_not_pass() {
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    sandbox.run(&["DIR/features"]);
    assert_eq!(
        counts(&sandbox),
        json!({ "error": 1, "failed": 1, "passed": 2 })
    );
    sandbox.run(&["@DIR/reports/rerun.txt"]);
    assert_eq!(counts(&sandbox), json!({ "error": 1, "failed": 1 }));
}

#[test]
fn partial_run_keeps_other_rerun_entries() {
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    let rerun_list = || std::fs::read_to_string(sandbox.path("reports/rerun.txt")).unwrap();
    sandbox.run(&[]);
    let full_list = rerun_list();
    assert_eq!(
        full_list
            .lines()
            .filter(|line| !line.starts_with('#'))
            .count(),
        2
    );
    sandbox.run(&["--tags", "@fast"]);
    assert_eq!(rerun_list(), full_list);
    sandbox.run(&["-n", "M4"]);
    assert_eq!(rerun_list().lines().count(), full_list.lines().count());
    let fixed = FEATURE.replace("M1 and M4 | 3 ", "M1 and M4 | 2 ");
    std::fs::write(sandbox.path("features/delivery.feature"), fixed).unwrap();
    sandbox.run(&["@DIR/reports/rerun.txt", "-n", "M4"]);
    assert_eq!(rerun_list().lines().count(), full_list.lines().count() - 2);
}

#[test]
fn rerun_list_is_empty_after_passing_run() {
    let passing = "Feature: F\n  Scenario: S\n    When M1 is handled\n";
    let sandbox = Sandbox::new(&[("features/a.feature", passing)]);
    assert_eq!(sandbox.run(&[]).exit, Exit::Passed);
    let rerun = sandbox.run(&["@DIR/reports/rerun.txt"]);
    assert_eq!(rerun.exit, Exit::Passed);
    assert_wording("rerun_of_nothing", &rerun.out);
    assert_eq!(rerun.err, "");
}

#[test]
fn fail_fast_skips_remaining_scenarios() {
    let scenario = |name: &str, verdict: &str| {
        format!("  Scenario: {name}\n    Then the verdict is {verdict}\n")
    };
    let failing: String = ["a", "b", "c"]
        .map(|name| scenario(name, "failed"))
        .concat();
    let sandbox = Sandbox::new(&[("features/a.feature", &format!("Feature: F\n{failing}"))]);
    // CI scripts parse the last line of the output, so its format must not change.
    for (option, last) in [
        ("--fail-fast", "0 passed, 1 failed, 2 skipped\n"),
        ("--fail-fast=2", "0 passed, 2 failed, 1 skipped\n"),
    ] {
        let output = sandbox.run(&[option]);
        assert_eq!(output.exit, Exit::Failed);
        assert!(output.out.ends_with(last), "{}", output.out);
    }
    let rerun = std::fs::read_to_string(sandbox.path("reports/rerun.txt")).unwrap();
    assert!(rerun.contains("# not run: c"), "{rerun}");
}

#[test]
fn reports_each_repetition() {
    let _settings = snapshot_settings();
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    let output = sandbox.run(&["--repeat", "3", "-n", "totals"]);
    assert_eq!(output.exit, Exit::Failed);
    assert!(
        output
            .out
            .contains("totals (messages: M1 to M2, handled: 2) (3 of 3)"),
        "{}",
        output.out
    );
    let totals = output.out.split("\n\n").last().unwrap().to_owned();
    insta::assert_snapshot!("repeated", totals);
    let summary: Value = serde_json::from_str(&sandbox.report("summary.json")).unwrap();
    assert_eq!(summary["scenarios"][5]["repetition"], 3);
    assert_eq!(
        summary["scenarios"][0]["seed"],
        summary["scenarios"][2]["seed"]
    );
}

#[test]
fn quiet_shows_only_failures_and_counts() {
    let _settings = snapshot_settings();
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    let output = sandbox.run(&["-q", "-n", "M4", "-n", "five"]);
    insta::assert_snapshot!("quiet", output.out);
    assert_eq!(sandbox.run(&["-q", "-v"]).exit, Exit::Invalid);
}

#[test]
fn color_flag_controls_color() {
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    let has_color = |mode: &str| {
        sandbox
            .run(&["--color", mode, "-t", "@fast"])
            .out
            .contains('\x1b')
    };
    assert_eq!(
        ["auto", "always", "never"].map(has_color),
        [false, true, false]
    );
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
    let (first, second) = (
        shard("a", &["--shard", "1/2"]),
        shard("b", &["--shard", "2/2"]),
    );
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
    let counts = json!({ "error": 1, "failed": 1, "passed": 2 });
    assert_eq!(summary["counts"], counts);
}

#[test]
fn check_passes_only_accepted_failures() {
    let sandbox = Sandbox::new(&[("features/delivery.feature", FEATURE)]);
    let run = |options: &[&str]| sandbox.run(options).exit;
    let file = "DIR/accepted.json";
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
    let path = sandbox.path("accepted.json");
    let other_cause = std::fs::read_to_string(&path)
        .unwrap()
        .replace(" -> ", " -> other ");
    std::fs::write(&path, &other_cause).unwrap();
    let both = ["--tags", "not @broken", "--check", file, "--accept", file];
    assert_eq!(run(&both), Exit::Failed);
    assert_eq!(std::fs::read_to_string(&path).unwrap(), other_cause);

    let feature = "DIR/features/delivery.feature";
    assert_eq!(run(&["--accept", feature]), Exit::Invalid);
}
