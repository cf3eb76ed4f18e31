//! Tests which wordings the built-in steps accept, using the reference system's manifest.

use std::path::Path;
use std::sync::Arc;

use rehearsal_gherkin::{CompiledLibrary, FeatureText, Plan, StepKind};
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

#[test]
fn related_steps_use_the_names_of_the_manifest() {
    let manifest = Manifest::load(Path::new("../../examples/rust-steps/rehearsal.yaml")).unwrap();
    let library = super::step_library(&Arc::new(manifest), Vec::new());
    let library = library.compile().unwrap();
    for (kind, text, own_name) in [
        (StepKind::Given, "the worker is held for ever", "pack"),
        (StepKind::When, "something drops all traffic", "the queue"),
        (StepKind::Then, "M1 reached the end in time", "pack"),
    ] {
        let examples = library.related(kind, text).join("\n");
        assert!(examples.contains(own_name), "{examples}");
        for name in [
            "processing",
            "committed",
            "accepted",
            "partner",
            "publisher",
        ] {
            assert!(!examples.contains(name), "{examples}");
        }
    }
}

/// Plans a scenario that ends with `steps`.
fn plan(library: &CompiledLibrary<ScenarioWorld>, steps: &str) -> Result<(), String> {
    let text = format!(
        "Feature: f\nScenario: s\nGiven the messages M1 to M3\nWhen M1 is submitted\n{steps}\nWhen M2 is submitted\n"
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
        "Given the worker is killed after committed of M2",
        "Given the worker is held after \"DeleteMessage\" of M2",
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
        "Given the worker crashes at processing of M2",
        "Given the worker is killed at \"DeleteMessage\" of M2",
        "When the partner is down",
        "When M1 reaches \"insert into results\"",
        "When M1 is completed",
        "Then the worker does not crash",
        "Then the queue is empty",
        "Then no message is left in the queue",
        "Then no message is quarantined",
        "Then two messages were completed",
        "Then there is one dead letter",
        "Then no attempts are counted",
        "When M2 and M3 are submitted\nThen all messages are completed",
        "Then M1 is received twice",
        "Then M1 is quarantined as \"outcome unknown\"",
        "Then M1 is never replayed",
        "Then M1 ends up in the dead-letter queue",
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
fn rejects_steps_that_check_nothing_or_come_in_the_wrong_order() {
    let library = library();
    for steps in [
        "Then M1 was received at least 0 times",
        "Then the worker logged \"\"",
        "Then M1 reaches received 0 times within 1s",
        "Given the attempt limit is 5",
        "When the partner recovers",
        "When the queue hangs\nAnd the partner recovers",
        "When the held worker resumes",
        "When the worker crashes 3 times",
        "Then M1 never reached \"RecieveMessage\"",
        "Then every test survives",
        "Given the worker is killed before committed of M2",
        "Given the worker loses the reply before \"DeleteMessage\" of M2",
    ] {
        assert!(plan(&library, steps).is_err(), "{steps}");
    }
}

#[test]
fn first_hint_is_a_step_that_means_the_same() {
    let library = library();
    let wrong = [
        (
            "Given the worker crashes after committing the result of M1",
            "the worker is killed after committed of M1",
        ),
        (
            "Given the worker hangs for 5 seconds while processing M1",
            "the worker is paused for 5 seconds at processing of M1",
        ),
        (
            "Given the worker dies before deleting M1",
            "the worker is killed before \"DeleteMessage\" of M1",
        ),
        (
            "Given the external service is down",
            "the partner goes down",
        ),
        ("Given maxReceiveCount is 3", "the max receive count is 3"),
        (
            "When the client retries the request",
            "the client submits M1 again",
        ),
        (
            "Then there is exactly one result for M1",
            "M1 has exactly 1 completed",
        ),
        (
            "Then the external provider is called once for M1",
            "the partner was called once for M1",
        ),
        ("Then M1 is sent to the queue twice", "M1 was sent twice"),
        (
            "Then no attempts are counted against any message",
            "there are no attempts counted",
        ),
    ]
    .into_iter()
    .filter_map(|(step, expected)| {
        let mut steps = vec!["Given the message M1", "When M1 is submitted"];
        steps.insert(if step.starts_with("Given") { 1 } else { 2 }, step);
        let text = format!("Feature: f\nScenario: s\n{}\n", steps.join("\n"));
        let feature = rehearsal_gherkin::read(&FeatureText::new("test.feature", &text)).unwrap();
        let problems = Plan::new(&feature.scenarios, &library, 0).err().unwrap();
        let hints = problems.problems[0].replacements();
        let first = hints
            .first()
            .and_then(|hint| hint.split_once(' '))
            .map(|(_, text)| text);
        (first != Some(expected)).then(|| format!("{step}: {hints:?}"))
    });
    assert_eq!(wrong.collect::<Vec<_>>().join("\n"), "");
}

#[test]
fn step_needs_its_message_to_be_submitted() {
    let library = library();
    for steps in [
        "Given a duplicate of M1 is put on the queue jobs",
        "When the worker is killed at processing of M2",
        "When all messages are submitted\nAnd M3 has reached processing",
    ] {
        assert_eq!(plan(&library, steps), Ok(()));
    }
    for steps in [
        "Given a duplicate of M2 is put on the queue jobs",
        "When M2 has reached processing",
        "When the delay of M2 expires",
        "Then M3 finished as completed",
    ] {
        assert!(plan(&library, steps).is_err(), "{steps}");
    }
}

#[test]
fn one_word_needs_no_quotes() {
    let library = library();
    for steps in [
        "Then the client state of M1 is succeeded",
        "Then the state of M1 becomes succeeded within 2s",
        "Then the failure count of M1 is 3",
        "Then consumption was stopped",
    ] {
        assert_eq!(plan(&library, steps), Ok(()));
    }
    for steps in [
        "Then the state of M1 is not pending",
        "Then M1 reached procesing",
        "Then pausd was reached with \"operator\"",
    ] {
        assert!(plan(&library, steps).is_err(), "{steps}");
    }
}

#[test]
fn fails_and_counts_the_requests_to_one_service() {
    let library = library();
    for steps in [
        "Given the partner returns 500 for M2 once",
        "Given the partner responds with 503 twice",
        "Given the partner fails with 503 for each message every time",
        "Then the partner received 1 request",
        "Then the partner received no requests for M1",
    ] {
        assert_eq!(plan(&library, steps), Ok(()));
    }
    for steps in [
        "Given the partner returns 500 for M2 the second time",
        "Given the partner returns 5000 for M2 once",
        "Then the database received 1 request",
    ] {
        assert!(plan(&library, steps).is_err(), "{steps}");
    }
}

#[test]
fn condition_can_follow_when() {
    let library = library();
    for steps in [
        "When M1 is in the dead-letter queue",
        "When M1 has finished as completed",
        "When 2 messages are completed",
        "When the queue is empty",
        "When consumption is paused",
        "When the state of M1 is succeeded",
        "When the failure count of M1 is 2",
        "When the partner has received 1 request",
    ] {
        assert_eq!(plan(&library, steps), Ok(()));
    }
}

#[test]
fn accepts_a_repeat_in_plain_words() {
    let library = library();
    for steps in [
        "When M1 is submitted again",
        "When the queue delivers M1 again",
    ] {
        assert_eq!(plan(&library, steps), Ok(()));
    }
}

#[test]
fn accepts_replies_requests_and_queues_in_plain_words() {
    let library = library();
    for steps in [
        "Given the partner returns 429 with a Retry-After header of 3 seconds for M2 once",
        "Given the partner responds with status 503 to the first two requests",
        "Given the partner fails the first request for M2 with 500",
        "Given the partner takes 3 seconds to respond to M2",
        "Given the partner is down for 2s",
        "Given the partner returns 500 twice and then succeeds",
        "Then M1 is sent to the jobs queue exactly once",
        "Then M1 is not sent to the dead-letter queue",
        "Then the partner was not called for M1",
        "Given the partner times out once",
        "Then both requests to the partner carry the same idempotency key",
        "Then the partner saw the same Idempotency-Key on every attempt for M1",
        "Then the request to the partner for M1 has an Authorization header",
        "Then M1 is dead-lettered",
        "Then the jobs-dead queue contains one message",
        "Then nothing is in the dead letter queue",
    ] {
        assert_eq!(plan(&library, steps), Ok(()));
    }
    for steps in [
        "Given the partner hangs once",
        "Given the database responds with 503 and the body \"down\"",
        "Given the partner responds with",
        "Then every request has the same idempotency key",
        "Then every request to the partner has",
        "Then the output queue is empty",
        "Then M1 is completed before M1",
    ] {
        assert!(plan(&library, steps).is_err(), "{steps}");
    }
}

#[test]
fn assertion_allows_the_stop_that_it_needs() {
    let library = library();
    let manifest = Manifest::load(Path::new("../../rehearsal.yaml")).unwrap();
    for (step, is_allowed) in [
        ("consumption is stopped", true),
        ("stopped was reached once", true),
        ("consumption is normal", false),
        ("stopped was reached 0 times", false),
        ("paused was reached once", false),
    ] {
        let text = format!("Feature: f\nScenario: s\nThen {step}\n");
        let feature = rehearsal_gherkin::read(&FeatureText::new("test.feature", &text)).unwrap();
        let (found, arguments) = library
            .definition_of(&feature.scenarios[0].steps[0])
            .unwrap();
        let allows = super::allowance::asserts_stop(&manifest, &found.expression, &arguments);
        assert_eq!(allows, is_allowed, "{step}");
    }
}
