//! Runs small systems that use Redis as a queue (`tests/redis/`) and compares the verdicts with
//! each fixture's `expected.json`.

use crate::foreign::{assert_all_fixtures_listed, assert_expected_verdicts, run};
use crate::python::PythonFixture;

pub(crate) const REDIS: PythonFixture = PythonFixture {
    directory: "redis",
    imports: "import redis",
};

const CASES: [&str; 11] = [
    "list-second",
    "stream-group",
    "delayed-set",
    "kept-after-pop",
    "two-owners",
    "finished-dead-letter",
    "killed-child",
    "two-groups",
    // The remaining fixtures are tested in `redis_servers.rs`.
    "scripted",
    "server-outage",
    "conformance",
];

#[test]
fn processing_list() {
    assert_expected_verdicts(&REDIS, CASES[0]);
}

#[test]
fn stream_consumer_group() {
    assert_expected_verdicts(&REDIS, CASES[1]);
}

#[test]
fn delayed_set() {
    assert_expected_verdicts(&REDIS, CASES[2]);
}

#[test]
fn waits_for_delayed_set_without_declared_consumer() {
    let omitted = [("[redis/jobs, redis/later]", "redis/jobs")];
    for scenario in run(&REDIS, CASES[2], &omitted).unwrap_or_default() {
        let is_broken = scenario["name"].as_str().unwrap().contains("broken");
        assert_eq!(scenario["verdict"] == "passed", !is_broken, "{scenario}");
    }
}

#[test]
fn crash_between_pop_and_push_loses_message() {
    assert_expected_verdicts(&REDIS, CASES[3]);
}

#[test]
fn entry_claimed_while_in_flight() {
    assert_expected_verdicts(&REDIS, CASES[4]);
}

#[test]
fn finished_dead_letter() {
    assert_expected_verdicts(&REDIS, CASES[5]);
}

#[test]
fn parent_handles_killed_child() {
    assert_expected_verdicts(&REDIS, CASES[6]);
}

#[test]
fn terminal_state_per_consumer_group() {
    assert_expected_verdicts(&REDIS, CASES[7]);
}

#[test]
fn undeclared_subscribers_are_error() {
    let omitted = [
        (", subscriber: redis/billing", ""),
        (", subscriber: redis/audit", ""),
    ];
    for scenario in run(&REDIS, CASES[7], &omitted).unwrap_or_default() {
        assert_eq!(scenario["verdict"], "error", "{scenario}");
        assert!(
            scenario.to_string().contains("subscriber: redis/"),
            "{scenario}"
        );
    }
}

#[test]
fn every_fixture_is_tested() {
    assert_all_fixtures_listed(&REDIS, &CASES);
}
