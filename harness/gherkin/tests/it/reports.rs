//! Tests the terminal output and the reports of a run.

use std::fs;
use std::num::NonZeroUsize;

use rehearsal_report::Ci;
use rehearsal_run::Exit;
use serde_json::{Value, json};

use crate::sandbox::{Options, Sandbox, snapshot_settings};

const PATH: &str = "features/delivery.feature";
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

fn named(names: &'static [&'static str]) -> Options {
    Options {
        names,
        ..Options::default()
    }
}

fn rerun(names: &'static [&'static str]) -> Options {
    Options {
        rerun: true,
        ..named(names)
    }
}

fn summary(sandbox: &Sandbox) -> Value {
    serde_json::from_str(&sandbox.report("summary.json")).unwrap()
}

#[test]
fn failure_outranks_harness_error() {
    let sandbox = Sandbox::new(PATH, FEATURE);
    let exit = |names| sandbox.run(named(names)).0;
    assert_eq!(exit(&[]), Exit::Failed);
    assert_eq!(exit(&["five", "no environment"]), Exit::HarnessError);
    assert_eq!(exit(&["five"]), Exit::Passed);
}

#[test]
fn terminal_shows_verdicts_and_totals() {
    let _settings = snapshot_settings();
    let (_, out) = Sandbox::new(PATH, FEATURE).run(Options::default());
    insta::assert_snapshot!("terminal", out);
}

#[test]
fn quiet_shows_only_failures_and_counts() {
    let _settings = snapshot_settings();
    let (_, out) = Sandbox::new(PATH, FEATURE).run(Options {
        quiet: true,
        ..named(&["M4", "five"])
    });
    insta::assert_snapshot!("quiet", out);
}

#[test]
fn junit_has_one_case_per_example_row() {
    let _settings = snapshot_settings();
    let sandbox = Sandbox::new(PATH, FEATURE);
    sandbox.run(Options::default());
    insta::assert_snapshot!("junit", sandbox.report("junit.xml"));
}

#[test]
fn summary_has_verdicts_evidence_and_totals() {
    let _settings = snapshot_settings();
    let sandbox = Sandbox::new(PATH, FEATURE);
    sandbox.run(named(&["M4"]));
    insta::assert_snapshot!("summary", sandbox.report("summary.json"));
}

#[test]
fn rerun_list_runs_scenarios_that_did_not_pass() {
    let sandbox = Sandbox::new(PATH, FEATURE);
    sandbox.run(Options::default());
    let all = json!({ "error": 1, "failed": 1, "passed": 2 });
    assert_eq!(summary(&sandbox)["counts"], all);
    sandbox.run(rerun(&[]));
    assert_eq!(
        summary(&sandbox)["counts"],
        json!({ "error": 1, "failed": 1 })
    );
}

#[test]
fn partial_run_keeps_other_rerun_entries() {
    let sandbox = Sandbox::new(PATH, FEATURE);
    let rerun_list = || sandbox.read("reports/rerun.txt");
    sandbox.run(Options::default());
    let full_list = rerun_list();
    let entries = full_list.lines().filter(|line| !line.starts_with('#'));
    assert_eq!(entries.count(), 2);
    sandbox.run(named(&["five"]));
    assert_eq!(rerun_list(), full_list);
    sandbox.run(named(&["M4"]));
    assert_eq!(rerun_list().lines().count(), full_list.lines().count());
    let fixed = FEATURE.replace("M1 and M4 | 3 ", "M1 and M4 | 2 ");
    fs::write(sandbox.path(PATH), fixed).unwrap();
    sandbox.run(rerun(&["M4"]));
    assert_eq!(rerun_list().lines().count(), full_list.lines().count() - 2);
}

#[test]
fn fail_fast_skips_remaining_scenarios() {
    let scenario = |name| format!("  Scenario: {name}\n    Then the verdict is failed\n");
    let failing = ["a", "b", "c"].map(scenario).concat();
    let sandbox = Sandbox::new(PATH, &format!("Feature: F\n{failing}"));
    // CI scripts parse the last line of the output, so its format must not change.
    for (limit, last) in [
        (1, "0 passed, 1 failed, 2 not run\n"),
        (2, "0 passed, 2 failed, 1 not run\n"),
    ] {
        let (exit, out) = sandbox.run(Options {
            fail_fast: NonZeroUsize::new(limit),
            ..Options::default()
        });
        assert_eq!(exit, Exit::Failed);
        assert!(out.ends_with(last), "{out}");
    }
    let rerun = sandbox.read("reports/rerun.txt");
    assert!(rerun.contains("# not run: c"), "{rerun}");
}

#[test]
fn reports_each_repetition() {
    let _settings = snapshot_settings();
    let sandbox = Sandbox::new(PATH, FEATURE);
    let (exit, out) = sandbox.run(Options {
        repeat: NonZeroUsize::new(3),
        ..named(&["totals"])
    });
    assert_eq!(exit, Exit::Failed);
    let last = "totals (messages: M1 to M2, handled: 2) (3 of 3)";
    assert!(out.contains(last), "{out}");
    insta::assert_snapshot!("repeated", out.split("\n\n").last().unwrap());
    let scenarios = &summary(&sandbox)["scenarios"];
    assert_eq!(scenarios[5]["repetition"], 3);
    assert_eq!(scenarios[0]["seed"], scenarios[2]["seed"]);
}

/// Returns a sandbox in which a failing scenario has markup in its name.
fn sandbox_with_markup() -> Sandbox {
    let text = FEATURE.replace(
        "Scenario: no environment",
        "Scenario: too few <b>of them</b>",
    );
    Sandbox::new(PATH, &text)
}

#[test]
fn markdown_lists_failures_and_escapes_html() {
    let sandbox = sandbox_with_markup();
    sandbox.run(Options::default());
    let page = sandbox.report("summary.md");
    for expected in [
        "1 error",
        "1 failed",
        "2 passed",
        "too few &lt;b&gt;of them&lt;/b&gt;",
        "| handled | 3 | 2 | ✗ |",
    ] {
        assert!(page.contains(expected), "{expected}: {page}");
    }
    assert!(!page.contains("five messages"), "{page}");
}

#[test]
fn html_is_self_contained() {
    let sandbox = sandbox_with_markup();
    sandbox.run(Options::default());
    let page = sandbox.report("report.html");
    for forbidden in [
        "src=",
        "href=\"http",
        "url(http",
        "@import",
        "<link",
        "<b>of them",
    ] {
        assert!(!page.contains(forbidden), "{forbidden}");
    }
    assert!(page.contains("default-src 'none'"));
    assert!(!page.contains("{{"), "the page has an unfilled placeholder");
}

#[test]
fn writes_github_annotations_and_step_summary() {
    let sandbox = Sandbox::new(PATH, FEATURE);
    fs::write(sandbox.path("step-summary.md"), "existing content\n").unwrap();
    let (_, out) = sandbox.run(Options {
        ci: Ci {
            annotations: true,
            summary: Some(sandbox.path("step-summary.md")),
        },
        ..Options::default()
    });
    let annotations: Vec<&str> = out
        .lines()
        .filter(|line| line.starts_with("::error "))
        .collect();
    assert_eq!(annotations.len(), 2, "{out}");
    let first = "::error file=DIR/features/delivery.feature,line=12,title=failed%3A totals";
    assert!(annotations[0].starts_with(first), "{annotations:?}");
    let text = sandbox.read("step-summary.md");
    assert!(
        text.starts_with("existing content\n## Rehearsal: failed"),
        "{text}"
    );
}
