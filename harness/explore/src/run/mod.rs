//! Runs the tests. `tester` schedules them, and `trial` is one attempt at one test.

mod excerpt;
mod leases;
pub(crate) mod pool;
mod recovery;
mod second_run;
pub(crate) mod tester;
pub(crate) mod trial;
