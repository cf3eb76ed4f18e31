//! Tests the verdicts that the Rust API returns. Also checks that the code examples in
//! `docs/guides/rust.md` match this crate.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::process::{Command, ExitCode};
use std::{env, fs};

use cucumber::gherkin::Step;
use cucumber::{given, then, when};
use rehearsal::explore::ExploreOptions;
use rehearsal::{Fault, Harness, Outage, Rehearsal, Verdict};

fn harness() -> Harness {
    Harness::new("rehearsal.yaml")
        .program(env!("CARGO_BIN_EXE_packer"))
        .reports(env!("CARGO_TARGET_TMPDIR"))
}

#[tokio::test]
async fn runs_inside_tokio_runtime() {
    harness().test(async |rehearsal| {
        rehearsal.declare("M1 and M2").await;
        // The worker prepares its statement for M1. A database that hangs would not let it.
        rehearsal.submit("M1").await;
        rehearsal.wait_until_idle().await;
        rehearsal.start_outage(Outage::hang("database")).await;
        rehearsal.submit("M2").await;
        rehearsal.wait_for_stage("M2", "packing").await;
        let sql = "select count(*) from parcels";
        assert_eq!(rehearsal.query_now("database", sql).await[0]["count"], 1);
        rehearsal.end_outage("database").await;
        assert_eq!(rehearsal.query("database", sql).await[0]["count"], 2);
    });
}

#[test]
#[should_panic(expected = "Inconclusive")]
fn no_submission_is_inconclusive() {
    harness().test(async |rehearsal| rehearsal.wait_until_idle().await);
}

#[test]
fn untriggered_fault_is_inconclusive() {
    harness().test_expecting(Verdict::Inconclusive, async |rehearsal| {
        rehearsal.declare("M1 and M2").await;
        rehearsal
            .inject(Fault::kill("worker", "packed").for_messages("M2"))
            .await;
        rehearsal.submit("M1").await;
    });
}

#[tokio::test]
async fn exploration_of_an_unknown_process_or_manifest_is_invalid() {
    let options = ExploreOptions::new().process("wroker");
    let exploration = harness().explore_expecting(Verdict::Invalid, &options);
    assert!(
        exploration.summary().contains("`worker`"),
        "{exploration:?}"
    );
    Harness::new("missing.yaml").explore_expecting(Verdict::Invalid, &ExploreOptions::new());
}

#[test]
fn unknown_name_is_invalid() {
    let outcome = harness().test_expecting(Verdict::Invalid, async |rehearsal| {
        rehearsal.inject(Fault::kill("worker", "shipped")).await;
    });
    assert!(outcome.reasons()[0].contains("shipped"), "{outcome:?}");
}

#[derive(Debug, Default, cucumber::World)]
struct Probe(Rehearsal);

impl AsMut<Rehearsal> for Probe {
    fn as_mut(&mut self) -> &mut Rehearsal {
        &mut self.0
    }
}

#[given("an order")]
async fn an_order(probe: &mut Probe) {
    probe.0.declare("M1").await;
    probe.0.submit("M1").await;
}

#[then("an assertion checks the table")]
fn assertion(_: &mut Probe, step: &Step) {
    assert_eq!(
        step.table().map(|table| table.rows[0][0].as_str()),
        Some("right")
    );
}

#[then("an error is returned")]
fn returned_error(_: &mut Probe) -> Result<(), &'static str> {
    Err("the returned error")
}

#[then("a query is rejected")]
async fn rejected_query(probe: &mut Probe) {
    probe.0.query("database", "select * from nowhere").await;
}

#[when(regex = "^the worker is (?:killed|fired)$")]
fn ambiguous(_: &mut Probe) {}

/// Runs a scenario with the steps of `Probe` and checks its exit code and output.
///
/// `run_features_with` reads the command line and prints its results, so the current test runs
/// itself again in a child process. The child gets the test's name as its only argument. The
/// scenario has the same name, so that argument selects both the test and the scenario.
#[track_caller]
fn assert_scenario(steps: &str, code: i32, expected: &str) {
    const FEATURES: &str = "VERDICTS_FEATURES";
    if let Some(features) = env::var_os(FEATURES) {
        let exit = harness().run_features_with::<Probe>(features);
        let code = (0..=u8::MAX).find(|code| exit == ExitCode::from(*code));
        std::process::exit(code.unwrap().into());
    }
    let name = std::thread::current().name().unwrap().to_owned();
    let features = tempfile::tempdir().unwrap();
    let feature = format!("Feature: verdicts\nScenario: {name}\n{steps}\n");
    fs::write(features.path().join("verdicts.feature"), feature).unwrap();
    let mut child = Command::new(env::current_exe().unwrap());
    let output = child
        .arg(&name)
        .env(FEATURES, features.path())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{text}");
    assert!(text.contains(expected), "{text}");
}

#[test]
fn failed_assertion_fails_scenario() {
    let steps = "Given an order\nThen an assertion checks the table\n| wrong |";
    assert_scenario(steps, 1, "Some(\"wrong\")");
}

#[test]
fn returned_error_fails_scenario() {
    assert_scenario(
        "Given an order\nThen an error is returned",
        1,
        "the returned error",
    );
}

#[test]
fn harness_error_is_not_a_failure() {
    assert_scenario("Given an order\nThen a query is rejected", 3, "nowhere");
}

#[test]
fn ambiguous_step_is_invalid() {
    assert_scenario(
        "Given an order\nWhen the worker is killed",
        2,
        "verdicts.rs:",
    );
}

#[test]
fn hints_include_custom_steps() {
    assert_scenario(
        "Given an order\nThen a query was rejected",
        2,
        "a query is rejected",
    );
}

#[test]
fn undeclared_message_after_custom_step_is_invalid() {
    assert_scenario("Given an order\nThen M2 never reached packed", 2, "M2");
}

#[test]
fn missing_instance_after_custom_step_is_invalid() {
    let steps = "Given an order\nThen the worker-2 was killed 0 times";
    assert_scenario(steps, 2, "worker-2");
}

#[test]
fn guide_matches_this_crate() {
    let guide = include_str!("../../../docs/guides/rust.md");
    // The example without custom steps is a documentation test of the library.
    let library = include_str!("../../../harness/rehearsal/src/api/harness.rs");
    let library = library.replace("    /// ", "").replace("    ///\n", "\n");
    let sources = [
        &library,
        include_str!("../Cargo.toml"),
        include_str!("../features/parcels.feature"),
        include_str!("courier.rs"),
        include_str!("features.rs"),
        include_str!("plain.rs"),
    ];
    let blocks: Vec<&str> = guide.split("```").skip(1).step_by(2).collect();
    assert!(!blocks.is_empty());
    for block in blocks {
        let (language, code) = block.split_once('\n').unwrap();
        // This crate inherits its dependency line from the workspace.
        if language == "console" || code.contains("rehearsal = { path") {
            continue;
        }
        assert!(sources.iter().any(|source| source.contains(code)), "{code}");
    }
}
