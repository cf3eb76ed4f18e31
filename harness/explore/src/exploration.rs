//! The value that an exploration returns.

use rehearsal_verdict::Effort;
use rehearsal_verdict::model::outcome::Outcome;
use rehearsal_verdict::plan::TestPlan;

use crate::system::timings::Timings;

/// The results of an exploration.
#[derive(Debug)]
pub struct Exploration {
    pub plan: TestPlan,
    /// The outcomes of the finished tests, in plan order and with the pairs last.
    pub outcomes: Vec<Outcome>,
    pub effort: Effort,
    pub interrupted: bool,
    pub timings: Timings,
}
