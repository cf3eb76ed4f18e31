//! Tests which wordings the built-in steps accept, using the reference system's manifest.

use std::path::Path;
use std::sync::Arc;

use rehearsal_gherkin::{CompiledLibrary, FeatureText, Plan};
use rehearsal_manifest::Manifest;

use super::ScenarioWorld;
use super::outage::STOPS_SERVER;

fn library() -> CompiledLibrary<ScenarioWorld> {
    let manifest = Manifest::load(Path::new("../../rehearsal.yaml")).unwrap();
    let library = super::step_library(&Arc::new(manifest), Vec::new());
    library.compile().unwrap()
}

#[test]
fn each_example_matches_only_its_own_step() {
    if let Err(errors) = library().check_examples() {
        panic!("{errors}");
    }
}

/// Plans a scenario that ends with `steps`.
fn plan(library: &CompiledLibrary<ScenarioWorld>, steps: &str) -> Result<(), String> {
    let text = format!(
        "Feature: f\nScenario: s\nGiven the messages M1 to M3\nWhen M1 is submitted\n{steps}\n"
    );
    let feature = rehearsal_gherkin::read(&FeatureText::new("test.feature", &text)).unwrap();
    let plan = Plan::new(&feature.scenarios, library, 0);
    plan.map(drop)
        .map_err(|error| format!("{steps}: {}", error.problems[0]))
}

#[test]
fn accepts_variants_of_counts_and_names() {
    let library = library();
    for step in [
        "When the Database is restarted",
        "When 2s pass",
        "Given the worker is killed 3 times at processing of M3",
        "Given the worker is killed at processing of M3 twice",
        "Given the worker is killed at processing of M3",
        "Given the worker is killed at processing of M3, if reached",
        "Given the visibility timeout of M1 expires at processing, if reached",
        "Given The worker is killed at processing of M3",
        "Given the Worker-1 is killed every time at processing of M3",
        "Given the worker is killed once before \"DeleteMessage\" of M3",
        "Given the worker receives SIGTERM at processing of M3 the second time",
        "When M1 has reached received twice",
        "Then M1 reaches received twice within 10s",
        "When the visibility timeout of M1 has been extended once",
        "When the client submits M2 twice at once",
        "Then M1 was received once",
        "Then M1 reached processing at least twice",
        "Then the worker was killed exactly 3 times",
    ] {
        assert_eq!(plan(&library, step), Ok(()), "{step}");
    }
}

#[test]
fn client_fault_is_not_a_submission() {
    let text = "Feature: f\nScenario: s\nGiven the message M1\n\
                And the client loses the reply when it submits M1 once\n";
    let feature = rehearsal_gherkin::read(&FeatureText::new("test.feature", text)).unwrap();
    assert!(Plan::new(&feature.scenarios, &library(), 0).is_err());
}

#[test]
fn steps_that_stop_a_server_are_defined() {
    let library = library();
    for expression in STOPS_SERVER {
        let mut steps = library.steps().iter();
        assert!(steps.any(|step| step.expression == expression));
    }
}

#[test]
fn suggests_checks_for_common_expectations() {
    let library = library();
    for (step, expected) in [
        ("Then the queue is empty", "the totals are"),
        ("Then no messages are lost", "the totals are"),
        ("When M1 is in the dead-letter queue", "finished as"),
        ("When M1 is processed exactly once", "finished as"),
        // After `Then`, these steps match `{messages} is {state}`, so the hint lists the states.
        ("Then M1 is in the dead-letter queue", "`quarantined`"),
        ("Then M1 is processed exactly once", "`completed`"),
    ] {
        let text = format!("Feature: f\nScenario: s\n{step}\n");
        let feature = rehearsal_gherkin::read(&FeatureText::new("test.feature", &text)).unwrap();
        let problems = Plan::new(&feature.scenarios, &library, 0).err().unwrap();
        let report = miette::Report::new(problems);
        let hint = rehearsal_gherkin::report::diagnostic::diagnostic(&report, false, None);
        assert!(hint.contains(expected), "{hint}");
    }
}
