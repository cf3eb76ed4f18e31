//! The libtest interface that exposes scenarios to `cargo test` and `cargo nextest`.

use std::path::Path;

use insta::Settings;
use rehearsal::test_target::{ExploreTest, Target, run};
use rehearsal_run::{Exit, Interrupt};

use crate::toy::ToyProject;

const FEATURE: &str = "\
Feature: Delivery
  Scenario: handled
    When M1 is handled

  Scenario Outline: totals
    When <messages> are handled
    Then the totals are
      | handled | 2 |
    Examples:
      | messages |
      | M1 to M2 |
      | M3       |

  @ignore
  Scenario: postponed
    Then the verdict is failed

  Scenario: handled
    When M2 is handled
";

fn run_tests(arguments: &str) -> (Exit, String) {
    run_with_exploration(arguments, None)
}

/// If `exploration` is set, the target has an exploration with that verdict.
fn run_with_exploration(arguments: &str, exploration: Option<Exit>) -> (Exit, String) {
    let directory = tempfile::tempdir().unwrap();
    let features = directory.path().join("features");
    std::fs::create_dir_all(features.join("delivery")).unwrap();
    std::fs::write(features.join("delivery/a.feature"), FEATURE).unwrap();
    let mut target = Target::new("rehearsals", &features).reports(directory.path().join("reports"));
    target.exploration =
        exploration.map(|exit| ExploreTest::new(move |_| (exit, "SUMMARY".to_owned())));
    let arguments = arguments
        .split('|')
        .filter(|word| !word.is_empty())
        .map(str::to_owned);
    let mut out = Vec::new();
    let mut err = Vec::new();
    let project = || Ok(ToyProject::default());
    let exit = run(
        &target,
        arguments,
        project,
        &Interrupt::new(),
        &mut out,
        &mut err,
    );
    let text = String::from_utf8([out, err].concat()).unwrap();
    (
        exit,
        text.replace(Path::new(directory.path()).to_str().unwrap(), "DIR"),
    )
}

#[test]
fn selects_by_tag_and_checks_without_running() {
    let (_, listed) =
        run_with_exploration("--list|--format|terse|--tags|@ignore", Some(Exit::Failed));
    assert_eq!(listed, "delivery/a::postponed: test\n");
    assert_eq!(run_tests("--tags|@a and").0, Exit::Invalid);
    // One of the scenarios would fail.
    let checked = run_tests("--check|--tags=not @ignore");
    assert_eq!(
        checked,
        (Exit::Passed, "no problems found: 4 scenarios\n".to_owned())
    );
}

#[test]
fn terse_list_prints_only_tests() {
    let (exit, all) = run_tests("--list|--format|terse");
    assert_eq!(exit, Exit::Passed);
    assert_eq!(
        all,
        "delivery/a::handled: test\n\
         delivery/a::totals (messages: M1 to M2): test\n\
         delivery/a::totals (messages: M3): test\n\
         delivery/a::postponed: test\n\
         delivery/a::handled (line 18): test\n"
    );
    let (_, ignored) = run_tests("--list|--format|terse|--ignored");
    assert_eq!(ignored, "delivery/a::postponed: test\n");
}

#[test]
fn exact_name_runs_one_scenario() {
    let (exit, text) = run_tests("--exact|delivery/a::totals (messages: M1 to M2)|--nocapture");
    assert_eq!(exit, Exit::Passed);
    assert!(text.contains("running 1 test\n"), "{text}");
    assert!(
        text.contains("test result: ok. 1 passed; 0 failed; 0 ignored; 0 measured; 4 filtered out"),
        "{text}"
    );
}

#[test]
fn failure_shows_totals_and_rerun_command() {
    let mut settings = Settings::clone_current();
    settings.set_prepend_module_to_snapshot(false);
    settings.add_filter(r"\d+\.\d+ ?s", "TIME");
    let _bound = settings.bind_to_scope();
    let (exit, text) = run_tests("--skip|handled|--test-threads|1");
    assert_eq!(exit, Exit::Failed);
    insta::assert_snapshot!("libtest", text);
}

#[test]
fn filter_without_matches_passes() {
    let (exit, text) = run_tests("no-match");
    assert_eq!(exit, Exit::Passed);
    assert!(
        text.contains("test result: ok. 0 passed; 0 failed; 0 ignored; 0 measured; 5 filtered out"),
        "{text}"
    );
    assert_eq!(run_tests("--nope").0, Exit::Invalid);
    assert_eq!(run_tests("--ignored").0, Exit::Failed);
}

#[test]
fn exploration_is_one_more_test() {
    let run = |arguments, verdict| run_with_exploration(arguments, Some(verdict));
    assert!(
        run("--list|--format|terse", Exit::Passed)
            .1
            .ends_with("\nexplore: test\n")
    );
    assert_eq!(run("handled|explore", Exit::Passed).0, Exit::Passed);
    let (exit, output) = run("handled|explore", Exit::Inconclusive);
    assert_eq!(exit, Exit::Inconclusive);
    assert!(
        output.contains("SUMMARY") && output.contains("2 passed; 1 failed"),
        "{output}"
    );
    assert_eq!(run("--exact|explore", Exit::Failed).0, Exit::Failed);
    assert_eq!(run("handled", Exit::Failed).0, Exit::Passed);
}
