//! Runs the tests. `tester` schedules them, and `trial` is one attempt at one test.

pub(crate) mod pool;
pub(crate) mod tester;
pub(crate) mod trial;
