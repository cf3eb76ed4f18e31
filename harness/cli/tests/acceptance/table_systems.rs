//! Runs small systems that use a PostgreSQL table as a queue (`tests/tables/`) and compares the
//! verdicts with each fixture's `expected.json`.

use crate::foreign::{every_folder_is_tested, judged_as_expected};
use crate::python::Programs;

const TABLES: Programs = Programs {
    folder: "tables",
    imports: "import psycopg, asyncpg",
};

const CASES: [&str; 5] = ["leased", "held", "state", "values", "answered-late"];

#[test]
fn a_claim_that_is_a_time_ends_by_itself() {
    judged_as_expected(&TABLES, CASES[0]);
}

#[test]
fn a_row_that_an_open_transaction_holds_is_in_hand_until_it_ends() {
    judged_as_expected(&TABLES, CASES[1]);
}

#[test]
fn what_functions_of_the_database_do_is_seen() {
    judged_as_expected(&TABLES, CASES[2]);
}

#[test]
fn stages_are_chosen_by_value_and_a_periodic_job_passes_none() {
    judged_as_expected(&TABLES, CASES[3]);
}

#[test]
fn an_empty_table_is_no_quiet_before_its_tap_has_seen_why() {
    judged_as_expected(&TABLES, CASES[4]);
}

#[test]
fn every_folder_is_a_test() {
    every_folder_is_tested(&TABLES, &CASES);
}
