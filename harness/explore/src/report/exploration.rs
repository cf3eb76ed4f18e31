//! The value that an exploration returns.

use std::time::Duration;

use crate::model::outcome::Outcome;
use crate::plan::TestPlan;
use crate::system::timings::Timings;

/// The results of an exploration.
#[derive(Debug)]
pub struct Exploration {
    pub plan: TestPlan,
    /// The outcomes of the finished tests, in plan order and with the pairs last.
    pub outcomes: Vec<Outcome>,
    /// The time taken to run the tests, excluding the control runs.
    pub duration: Duration,
    /// The duration of the control runs.
    pub control_time: Duration,
    /// The number of tests that ran, excluding results reused from an earlier run.
    pub tested: usize,
    pub interrupted: bool,
    pub timings: Timings,
}
