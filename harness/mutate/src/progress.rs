//! The events that a mutation run reports while it works.

use std::collections::BTreeSet;

use rehearsal_gherkin::{Scenario, ScenarioOutcome};

use crate::mutant::{Mark, Mutant};
use crate::results::MutantResult;

/// A progress event.
pub enum Progress<'a> {
    /// Scenarios are about to run without mutations.
    Baseline { scenarios: usize },
    /// A scenario does not pass even without mutations, so it cannot be used to test mutants.
    BaselineFailed {
        scenario: &'a Scenario,
        outcome: &'a ScenarioOutcome,
    },
    /// The next round is about to start. Mutants are tested in rounds until each one is caught or
    /// has no scenarios left to try.
    RoundStarted {
        /// The number of scenario runs in the round.
        runs: usize,
        /// The number of mutants in the round.
        mutants: usize,
    },
    /// A scenario has finished running with a mutant.
    Tested {
        mutant: &'a Mutant,
        scenario: &'a Scenario,
        mark: Mark,
        /// The progress of this round, as (finished runs, total runs).
        done: (usize, usize),
    },
    /// The mutants of the whole run are known. These are their keys.
    Planned(&'a BTreeSet<String>),
    /// A mutant needs no more runs.
    Settled(&'a MutantResult),
}
