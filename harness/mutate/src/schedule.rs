//! Decides which mutants run with which scenarios in each round.
//!
//! Most mutants are caught by the first scenario that they run with. A mutant therefore starts with
//! few scenarios, and gets more in each later round. After the first round, several compatible
//! mutants can be enabled in the same run of a scenario. Such a run is called a *batch*. If the
//! scenario does not pass, the batch is split in half to find the responsible mutant.

use std::collections::{BTreeMap, VecDeque};

use crate::mutant::{Mutant, MutantKind};

/// Each round gives a mutant this many times more scenarios.
const GROWTH: usize = 4;

/// One run of a scenario with one or more mutants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Batch {
    pub(crate) mutants: Vec<usize>,
    pub(crate) scenario: usize,
}

pub(crate) struct Schedule<'a> {
    mutants: &'a [Mutant],
    waiting: Vec<Waiting>,
    /// The batches that `split` created for the next round.
    halves: Vec<Batch>,
}

#[derive(Clone, Default)]
struct Waiting {
    scenarios: VecDeque<usize>,
    /// The mutant's scenario limit in its previous round, or zero before its first round.
    last_round_size: usize,
}

impl<'a> Schedule<'a> {
    pub(crate) fn new(mutants: &'a [Mutant]) -> Self {
        Self {
            mutants,
            waiting: vec![Waiting::default(); mutants.len()],
            halves: Vec::new(),
        }
    }

    /// Queues these scenarios for a mutant, in order.
    pub(crate) fn add(&mut self, mutant: usize, scenarios: impl IntoIterator<Item = usize>) {
        self.waiting[mutant].scenarios.extend(scenarios);
    }

    /// Splits a batch in half and schedules both halves for the next round. A batch with a single
    /// mutant is scheduled again unchanged.
    pub(crate) fn split(&mut self, batch: &Batch) {
        let halves = batch.mutants.chunks(batch.mutants.len().div_ceil(2));
        self.halves.extend(halves.map(|mutants| Batch {
            mutants: mutants.to_vec(),
            scenario: batch.scenario,
        }));
    }

    /// Returns the batches for the next round. The list is empty when no mutant needs another run.
    pub(crate) fn next_round(&mut self, needs_runs: impl Fn(usize) -> bool) -> Vec<Batch> {
        let mut round = std::mem::take(&mut self.halves);
        for half in &mut round {
            half.mutants.retain(|mutant| needs_runs(*mutant));
        }
        round.retain(|half| !half.mutants.is_empty());
        let mut shared: BTreeMap<usize, Vec<Vec<usize>>> = BTreeMap::new();
        for (index, waiting) in self.waiting.iter_mut().enumerate() {
            // A mutant whose batch was split gets no new scenarios until that batch is resolved.
            let is_halved = round.iter().any(|half| half.mutants.contains(&index));
            if is_halved || !needs_runs(index) || waiting.scenarios.is_empty() {
                continue;
            }
            let mutant = &self.mutants[index];
            let is_first = waiting.last_round_size == 0;
            waiting.last_round_size = match (is_first, mutant.kind) {
                // The manifest lists the scenarios that should catch a code mutant. Run all of
                // them, so that the report shows a result for each of these scenarios.
                (true, MutantKind::Code) => mutant.targeted.len().max(1),
                (true, _) => 1,
                (false, _) => waiting.last_round_size.saturating_mul(GROWTH),
            };
            let count = waiting.last_round_size.min(waiting.scenarios.len());
            for scenario in waiting.scenarios.drain(..count) {
                if is_first {
                    let mutants = vec![index];
                    round.push(Batch { mutants, scenario });
                } else {
                    add_to_group(shared.entry(scenario).or_default(), index, self.mutants);
                }
            }
        }
        for (scenario, groups) in shared {
            let groups = groups.into_iter();
            round.extend(groups.map(|mutants| Batch { mutants, scenario }));
        }
        round
    }
}

/// Adds a mutant to the first group whose members are all compatible with it. Creates a new group
/// if there is no such group.
fn add_to_group(groups: &mut Vec<Vec<usize>>, index: usize, mutants: &[Mutant]) {
    let fits = |other: &usize| mutants[index].is_compatible_with(&mutants[*other]);
    match groups.iter_mut().find(|group| group.iter().all(fits)) {
        Some(group) => group.push(index),
        None => groups.push(vec![index]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changing(changes: &str) -> Mutant {
        Mutant {
            changes: vec![changes.to_owned()],
            ..Mutant::new(MutantKind::Code)
        }
    }

    fn schedule(mutants: &[Mutant], scenarios: usize) -> Schedule<'_> {
        let mut schedule = Schedule::new(mutants);
        for index in 0..mutants.len() {
            schedule.add(index, 0..scenarios);
        }
        schedule
    }

    fn members(round: &[Batch]) -> Vec<&[usize]> {
        round.iter().map(|batch| batch.mutants.as_slice()).collect()
    }

    #[test]
    fn rounds_grow_until_settled_or_exhausted() {
        let mutants = [changing("limit")];
        let mut all = schedule(&mutants, 30);
        let sizes: Vec<usize> = (0..5).map(|_| all.next_round(|_| true).len()).collect();
        assert_eq!(sizes, [1, 4, 16, 9, 0]);
        let mut caught = schedule(&mutants, 30);
        caught.next_round(|_| true);
        assert!(caught.next_round(|_| false).is_empty());
    }

    #[test]
    fn code_mutant_runs_all_targets_in_first_round() {
        let mutants = [Mutant {
            targeted: vec![0, 1, 2],
            ..Mutant::new(MutantKind::Code)
        }];
        assert_eq!(schedule(&mutants, 3).next_round(|_| true).len(), 3);
    }

    #[test]
    fn survivors_share_a_run_unless_they_conflict() {
        let mutants = [changing("limit"), changing("limit"), changing("batch")];
        let mut schedule = schedule(&mutants, 2);
        assert_eq!(members(&schedule.next_round(|_| true)), [[0], [1], [2]]);
        assert_eq!(members(&schedule.next_round(|_| true)), [&[0, 2][..], &[1]]);
    }

    #[test]
    fn failed_batch_is_split_before_next_round() {
        let mutants = [changing("a"), changing("b"), changing("c")];
        let mut schedule = schedule(&mutants, 9);
        schedule.next_round(|_| true);
        let together = schedule.next_round(|_| true);
        schedule.split(&together[0]);
        let halves = schedule.next_round(|_| true);
        assert_eq!(members(&halves), [&[0, 1][..], &[2]]);
        assert!(
            halves
                .iter()
                .all(|half| half.scenario == together[0].scenario)
        );
        schedule.split(&halves[0]);
        assert_eq!(members(&schedule.next_round(|index| index == 1)), [[1]]);
    }
}
