//! Runs small systems that use a PostgreSQL table as a queue (`tests/tables/`) and compares the
//! verdicts with each fixture's `expected.json`.

use crate::foreign::{assert_all_fixtures_listed, assert_expected_verdicts};
use crate::python::PythonFixture;

const TABLES: PythonFixture = PythonFixture {
    directory: "tables",
    imports: "import psycopg, asyncpg",
};

const CASES: [&str; 5] = ["leased", "held", "state", "values", "answered-late"];

#[test]
fn timed_claim_expires() {
    assert_expected_verdicts(&TABLES, CASES[0]);
}

#[test]
fn locked_row_is_in_flight() {
    assert_expected_verdicts(&TABLES, CASES[1]);
}

#[test]
fn observes_changes_by_sql_functions() {
    assert_expected_verdicts(&TABLES, CASES[2]);
}

#[test]
fn stages_match_by_value() {
    assert_expected_verdicts(&TABLES, CASES[3]);
}

#[test]
fn idle_check_waits_for_commit_reply() {
    assert_expected_verdicts(&TABLES, CASES[4]);
}

#[test]
fn every_fixture_is_tested() {
    assert_all_fixtures_listed(&TABLES, &CASES);
}
