//! Decides which mutants run with which scenarios in each round.
//!
//! Most mutants are caught by their first scenario, so rounds start small and grow. Surviving
//! mutants share one run of a scenario, and the batch is split only if that run does not pass.

use std::collections::{BTreeMap, VecDeque};

use super::variant::{Variant, VariantKind};

/// The factor by which a mutant's number of scenarios grows in each round.
const GROWTH: usize = 4;

/// One run of a scenario with one or more mutants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Batch {
    pub(super) variants: Vec<usize>,
    pub(super) scenario: usize,
}

pub(super) struct Schedule<'a> {
    variants: &'a [Variant],
    waiting: Vec<Waiting>,
    /// The halves of batches that did not pass.
    halves: Vec<Batch>,
}

#[derive(Clone, Default)]
struct Waiting {
    scenarios: VecDeque<usize>,
    /// The number of scenarios in the mutant's last round. Zero before its first round.
    last: usize,
}

impl<'a> Schedule<'a> {
    pub(super) fn new(variants: &'a [Variant]) -> Self {
        Self {
            variants,
            waiting: vec![Waiting::default(); variants.len()],
            halves: Vec::new(),
        }
    }

    /// Queues these scenarios for a mutant, in order.
    pub(super) fn add(&mut self, variant: usize, scenarios: impl IntoIterator<Item = usize>) {
        self.waiting[variant].scenarios.extend(scenarios);
    }

    /// Schedules both halves of a batch for the next round. A batch of one mutant is retried.
    pub(super) fn split(&mut self, batch: &Batch) {
        let halves = batch.variants.chunks(batch.variants.len().div_ceil(2));
        self.halves.extend(halves.map(|variants| Batch {
            variants: variants.to_vec(),
            scenario: batch.scenario,
        }));
    }

    /// Returns the next round for the unsettled mutants. It is empty when no work is left.
    pub(super) fn round(&mut self, is_open: impl Fn(usize) -> bool) -> Vec<Batch> {
        let mut round = std::mem::take(&mut self.halves);
        for half in &mut round {
            half.variants.retain(|variant| is_open(*variant));
        }
        round.retain(|half| !half.variants.is_empty());
        let mut shared: BTreeMap<usize, Vec<Vec<usize>>> = BTreeMap::new();
        for (place, waiting) in self.waiting.iter_mut().enumerate() {
            let is_halved = round.iter().any(|half| half.variants.contains(&place));
            if is_halved || !is_open(place) || waiting.scenarios.is_empty() {
                continue;
            }
            let variant = &self.variants[place];
            let is_first = waiting.last == 0;
            waiting.last = match (is_first, variant.kind) {
                // Run all scenarios that a code mutant lists, because its author wants each result.
                (true, VariantKind::Defect) => variant.meant.len().max(1),
                (true, _) => 1,
                (false, _) => waiting.last.saturating_mul(GROWTH),
            };
            let now = waiting.last.min(waiting.scenarios.len());
            for scenario in waiting.scenarios.drain(..now) {
                if is_first {
                    let variants = vec![place];
                    round.push(Batch { variants, scenario });
                } else {
                    join(shared.entry(scenario).or_default(), place, self.variants);
                }
            }
        }
        for (scenario, groups) in shared {
            let groups = groups.into_iter();
            round.extend(groups.map(|variants| Batch { variants, scenario }));
        }
        round
    }
}

/// Adds a mutant to the first compatible group, or to a new group.
fn join(groups: &mut Vec<Vec<usize>>, place: usize, variants: &[Variant]) {
    let fits = |other: &usize| variants[place].goes_with(&variants[*other]);
    match groups.iter_mut().find(|group| group.iter().all(fits)) {
        Some(group) => group.push(place),
        None => groups.push(vec![place]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn setting(changes: &str) -> Variant {
        Variant {
            changes: vec![changes.to_owned()],
            ..Variant::of(VariantKind::Setting)
        }
    }

    fn schedule(variants: &[Variant], scenarios: usize) -> Schedule<'_> {
        let mut schedule = Schedule::new(variants);
        for place in 0..variants.len() {
            schedule.add(place, 0..scenarios);
        }
        schedule
    }

    fn members(round: &[Batch]) -> Vec<&[usize]> {
        round.iter().map(|it| it.variants.as_slice()).collect()
    }

    #[test]
    fn rounds_grow_until_a_variant_is_settled_or_met_every_scenario() {
        let variants = [setting("limit")];
        let mut all = schedule(&variants, 30);
        let sizes: Vec<usize> = (0..5).map(|_| all.round(|_| true).len()).collect();
        assert_eq!(sizes, [1, 4, 16, 9, 0]);
        let mut seen = schedule(&variants, 30);
        seen.round(|_| true);
        assert!(seen.round(|_| false).is_empty());
    }

    #[test]
    fn a_defect_meets_all_that_is_meant_for_it_at_once() {
        let variants = [Variant {
            meant: vec![0, 1, 2],
            ..Variant::of(VariantKind::Defect)
        }];
        assert_eq!(schedule(&variants, 3).round(|_| true).len(), 3);
    }

    #[test]
    fn survivors_share_a_run_unless_they_change_the_same() {
        let variants = [setting("limit"), setting("limit"), setting("batch")];
        let mut schedule = schedule(&variants, 2);
        assert_eq!(members(&schedule.round(|_| true)), [[0], [1], [2]]);
        assert_eq!(members(&schedule.round(|_| true)), [&[0, 2][..], &[1]]);
    }

    #[test]
    fn a_batch_that_is_not_green_is_halved_before_its_variants_go_on() {
        let variants = [setting("a"), setting("b"), setting("c")];
        let mut schedule = schedule(&variants, 9);
        schedule.round(|_| true);
        let together = schedule.round(|_| true);
        schedule.split(&together[0]);
        let halves = schedule.round(|_| true);
        assert_eq!(members(&halves), [&[0, 1][..], &[2]]);
        assert!(halves.iter().all(|it| it.scenario == together[0].scenario));
        schedule.split(&halves[0]);
        assert_eq!(members(&schedule.round(|place| place == 1)), [[1]]);
    }
}
