//! Runs the commands in the `expect` file of each directory in `tests/cases/`.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::needs;
use crate::python::{PythonFixture, copy_dir, output_text};

const CASES: PythonFixture = PythonFixture {
    directory: "cases",
    imports: "import celery, psycopg2, redis",
};
/// The directory with the modules that the programs of several cases import.
const SHARED: &str = "shared";

fn assert_holds(test: &str) {
    let has_servers = || {
        needs::redis()
            && (!test.ends_with("rabbitmq") || needs::rabbitmq())
            && (!test.ends_with("containers") || needs::docker())
    };
    let Some(path) = CASES.path().filter(|_| has_servers()) else {
        return;
    };
    let copy = TempDir::new().unwrap();
    copy_dir(&CASES.source().join(SHARED), copy.path());
    copy_dir(&CASES.source().join(test.replace('_', "-")), copy.path());
    for line in fs::read_to_string(copy.path().join("expect"))
        .unwrap()
        .lines()
    {
        let (code, script) = line.split_once(' ').unwrap();
        let output = Command::new("bash")
            .args(["-c", script])
            .current_dir(copy.path())
            .env("PATH", &path)
            .env("REHEARSE", env!("CARGO_BIN_EXE_rehearse"))
            .output()
            .unwrap();
        assert_eq!(
            output.status.code(),
            code.parse().ok(),
            "{script}\n{}",
            output_text(&output)
        );
    }
}

macro_rules! cases {
    ($($name:ident,)*) => {
        $(#[test]
        fn $name() {
            assert_holds(stringify!($name));
        })*

        #[test]
        fn every_directory_has_a_test() {
            let entries = fs::read_dir(CASES.source()).unwrap().map(Result::unwrap);
            for entry in entries.filter(|it| it.path().is_dir() && it.file_name() != SHARED) {
                let name = entry.file_name().into_string().unwrap().replace('-', "_");
                assert!([$(stringify!($name)),*].contains(&&*name), "{name}");
            }
        }
    };
}

cases! {
    batch_mail_retry,
    gate_fails_but_reports_pass,
    gate_hides_new_duplicate,
    gate_rejects_harmless_change,
    missing_expiry_not_named,
    password_in_invalid_url,
    shards_deleted_before_merge,
    bad_payload,
    call_without_timeout,
    child_killed,
    lock_left_behind,
    submit_gives_up_during_restart,
    enqueue_before_commit,
    fan_in_write_skew,
    lost_update,
    order_and_cancel,
    batch_in_threads,
    two_holds,
    checks_that_cannot_fail,
    crash_is_not_a_crash,
    dead_letter_still_in_flight,
    fault_line_ignored,
    outage_that_nobody_met,
    per_process_setting,
    route_typo_blamed_on_system,
    rq_defaults_inconclusive,
    heartbeat_is_not_a_timer,
    celery_defaults,
    celery_on_rabbitmq,
    hour_long_lease,
    late_second_charge,
    time_in_containers,
    init_same_container_port,
    init_wrong_variable_kinds,
    prepare_needs_redis,
    stream_in_lua,
}
