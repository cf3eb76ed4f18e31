//! Compares results with the *accepted results*, which `rehearse mutate --accept` saves.

use std::collections::BTreeSet;

use crate::accepted::{AcceptedMutants, Entry, Regression};
use crate::detection::Detection;
use crate::driver::MutationRequest;
use crate::mutant::MutantKind;
use crate::results::{MutantResult, Results};

/// The mutants that a run was meant to test. This distinguishes a removed mutant from one that was
/// not selected.
pub struct Coverage {
    /// The kinds for which the run tested every mutant.
    complete_kinds: Vec<MutantKind>,
    /// The selected kinds and all their mutants, tested or not. `None` if the full list is unknown.
    generated: Option<(Vec<MutantKind>, BTreeSet<String>)>,
}

impl Coverage {
    /// Returns the coverage of one run. `all_keys` has every mutant of the requested kinds, tested
    /// or not. `is_full_suite` is whether the run had all scenarios.
    pub fn of_run(
        request: MutationRequest,
        all_keys: BTreeSet<String>,
        is_full_suite: bool,
    ) -> Self {
        let is_complete = is_full_suite && request.shard.is_none() && request.names.is_empty();
        Self {
            complete_kinds: if is_complete {
                request.kinds.clone()
            } else {
                Vec::new()
            },
            generated: is_full_suite.then_some((request.kinds, all_keys)),
        }
    }

    /// Returns the coverage of the merged results of several shards.
    pub fn of_shards(results: &Results) -> Self {
        let is_complete = |kind: &MutantKind| {
            results.incomplete.is_empty()
                && results.mutants.iter().any(|mutant| mutant.kind == *kind)
        };
        Self {
            complete_kinds: MutantKind::ALL.into_iter().filter(is_complete).collect(),
            generated: None,
        }
    }

    /// Lists the results that are worse than the accepted ones, and the mutants that are gone.
    pub fn regressions(&self, accepted: &AcceptedMutants, results: &Results) -> Vec<Regression> {
        accepted.regressions(&to_accepted(results), |_, kind| {
            self.complete_kinds.contains(kind)
        })
    }

    /// Adds the results to `accepted`, and removes the mutants that are gone.
    pub fn accept(&self, accepted: &mut AcceptedMutants, results: &Results) {
        update(accepted, to_accepted(results), &self.complete_kinds);
        // `update` removes nothing after a run of one shard or of named mutants. Such a run can
        // still know which mutants exist.
        if let Some((kinds, keys)) = &self.generated {
            accepted
                .results
                .retain(|key, entry| !kinds.contains(&entry.kind) || keys.contains(key));
        }
    }
}

/// Converts the results of a run to accepted results.
fn to_accepted(results: &Results) -> AcceptedMutants {
    let entry = |mutant: &MutantResult| Entry {
        kind: mutant.kind,
        mark: mutant.mark,
        by: mutant.best().map(|best| match &best.detection {
            Some(Detection::Rule { rule, .. }) => rule.clone(),
            _ => best.name.clone(),
        }),
    };
    let mutants = results.mutants.iter();
    mutants
        .map(|mutant| (mutant.key(), entry(mutant)))
        .collect()
}

/// Merges `current` into `list`. `complete_kinds` lists the kinds that were just tested in full.
/// All old results of those kinds are dropped.
fn update(list: &mut AcceptedMutants, current: AcceptedMutants, complete_kinds: &[MutantKind]) {
    list.results
        .retain(|_, entry| !complete_kinds.contains(&entry.kind));
    list.results.extend(current.results);
}

#[cfg(test)]
mod tests {
    use super::MutantKind::{Code, Control};
    use super::*;
    use crate::mutant::Mark;

    fn list(mutants: &[(MutantKind, &str, Mark)]) -> AcceptedMutants {
        let entry = |&(kind, name, mark): &(MutantKind, &str, Mark)| {
            (format!("{kind}: {name}"), Entry::new(kind, mark))
        };
        mutants.iter().map(entry).collect()
    }

    #[test]
    fn keeps_untested_mutants_unless_kind_is_complete() {
        let mut known = list(&[
            (Code, "a", Mark::Caught),
            (Code, "gone", Mark::Caught),
            (Control, "b", Mark::TimedOut),
        ]);
        let current = list(&[(Code, "a", Mark::CaughtByRule)]);
        update(&mut known, current.clone(), &[]);
        assert_eq!(known.results.len(), 3);
        assert_eq!(known.results["code: a"].mark, Mark::CaughtByRule);
        update(&mut known, current, &[Code]);
        assert!(known.results.keys().eq(["code: a", "control: b"]));
    }

    #[test]
    fn new_gaps_and_missing_mutants_are_regressions() {
        let accepted = list(&[(Control, "a", Mark::Caught), (Control, "b", Mark::Missed)]);
        let names = |current: &AcceptedMutants, required: MutantKind| -> Vec<String> {
            let all = accepted.regressions(current, |_, kind| *kind == required);
            all.into_iter().map(|regression| regression.name).collect()
        };
        assert!(names(&accepted, Control).is_empty());
        let current = list(&[
            (Control, "a", Mark::TimedOut),
            (Control, "b", Mark::CaughtByRule),
            (Control, "c", Mark::Untested),
        ]);
        assert_eq!(names(&current, Control), ["control: a", "control: c"]);
        assert_eq!(names(&list(&[]), Control), ["control: a", "control: b"]);
        assert!(names(&list(&[]), Code).is_empty());
    }
}
