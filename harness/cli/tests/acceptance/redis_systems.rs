//! Runs small systems that use Redis as a queue (`tests/redis/`) and compares the verdicts with
//! each fixture's `expected.json`.

use crate::foreign::{every_folder_is_tested, judged_as_expected, run};
use crate::python::Programs;

pub(crate) const REDIS: Programs = Programs {
    folder: "redis",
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
    // The remaining fixtures run in `redis_servers`.
    "scripted",
    "server-outage",
    "conformance",
];

#[test]
fn a_second_list_keeps_what_is_worked_on() {
    judged_as_expected(&REDIS, CASES[0]);
}

#[test]
fn an_entry_is_acknowledged_after_its_work() {
    judged_as_expected(&REDIS, CASES[1]);
}

#[test]
fn a_member_of_a_set_of_delays_moves_in_one_step() {
    judged_as_expected(&REDIS, CASES[2]);
}

#[test]
fn a_set_of_delays_is_waited_for_though_nobody_is_said_to_consume_it() {
    let unsaid = [("[redis/jobs, redis/later]", "redis/jobs")];
    for scenario in run(&REDIS, CASES[2], &unsaid).unwrap_or_default() {
        let is_broken = scenario["name"].as_str().unwrap().contains("broken");
        assert_eq!(scenario["verdict"] == "passed", !is_broken, "{scenario}");
    }
}

#[test]
fn what_is_popped_first_and_kept_afterwards_is_lost_in_between() {
    judged_as_expected(&REDIS, CASES[3]);
}

#[test]
fn an_entry_that_its_owner_works_on_is_not_claimed() {
    judged_as_expected(&REDIS, CASES[4]);
}

#[test]
fn what_is_done_is_no_dead_letter() {
    judged_as_expected(&REDIS, CASES[5]);
}

#[test]
fn a_child_dies_alone_and_its_parent_decides_over_the_message() {
    judged_as_expected(&REDIS, CASES[6]);
}

#[test]
fn each_group_of_a_stream_has_an_end_of_its_own() {
    judged_as_expected(&REDIS, CASES[7]);
}

#[test]
fn ends_that_are_not_said_to_be_of_a_group_are_an_error() {
    let unsaid = [(", subscriber: redis/billing", ""), (", subscriber: redis/audit", "")];
    for scenario in run(&REDIS, CASES[7], &unsaid).unwrap_or_default() {
        assert_eq!(scenario["verdict"], "error", "{scenario}");
        assert!(scenario.to_string().contains("subscriber: redis/"), "{scenario}");
    }
}

#[test]
fn every_folder_is_a_test() {
    every_folder_is_tested(&REDIS, &CASES);
}
