//! Tests the messages about invalid feature files.

use crate::sandbox::{Sandbox, snapshot_settings};

fn rejection(text: &str) -> String {
    Sandbox::new("a.feature", text).rejection()
}

fn scenario_rejection(steps: &str) -> String {
    rejection(&format!("Feature: F\n  Scenario: S\n    {steps}\n"))
}

#[test]
fn undefined_step_suggests_closest_definition() {
    let _settings = snapshot_settings();
    insta::assert_snapshot!(
        "undefined",
        scenario_rejection("When for 2s nothing happens")
    );
}

#[test]
fn only_the_first_twenty_undefined_steps_get_suggestions() {
    let scenario = "  Scenario: S\n    When for 2s nothing happens\n";
    let count_help = |scenarios| {
        let text = rejection(&format!("Feature: F\n{}", scenario.repeat(scenarios)));
        assert!(
            text.contains(&format!("found {scenarios} errors")),
            "{text}"
        );
        text.matches("did you mean").count()
    };
    assert_eq!([count_help(2), count_help(25)], [2, 20]);
}

#[test]
fn undefined_step_without_an_equivalent_lists_related_steps() {
    let _settings = snapshot_settings();
    insta::assert_snapshot!(
        "related",
        scenario_rejection("When nothing much happens for us (or 4)")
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
