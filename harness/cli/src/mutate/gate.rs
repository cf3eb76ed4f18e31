//! Converts results to *accepted results*, which `rehearse mutate --accept` saves.

use rehearsal_run::Exit;
use rehearsal_run::accepted::{Accepted, Entry, EntryKind};

use super::detection::Detection;
use super::mutant::{Mark, MutantKind};
use super::results::{MutantResult, Results};

/// The accepted mutation results.
pub type AcceptedMutants = Accepted<MutantKind>;

impl EntryKind for MutantKind {
    type Mark = Mark;

    const DEFAULT_FILE: &'static str = "features/rehearsal-mutants.json";

    fn regression(mark: Mark, accepted: Option<Mark>) -> Option<Exit> {
        (mark.exit() != Exit::Passed && accepted != Some(mark)).then_some(Exit::Failed)
    }
}

/// Converts the results of a run to accepted results.
pub fn to_accepted(results: &Results) -> AcceptedMutants {
    let entry = |mutant: &MutantResult| Entry {
        kind: mutant.kind,
        mark: mutant.mark,
        by: mutant.best().map(|best| match &best.detection {
            Some(Detection::Rule { rule, .. }) => rule.clone(),
            _ => best.name.clone(),
        }),
    };
    let mutants = results.mutants.iter();
    mutants.map(|it| (it.key(), entry(it))).collect()
}

/// Merges `current` into `list`. `complete_kinds` lists the kinds that were just tested in full.
/// All old results of those kinds are dropped.
pub fn update(
    list: &mut AcceptedMutants,
    current: AcceptedMutants,
    complete_kinds: &[MutantKind],
) {
    list.results
        .retain(|_, entry| !complete_kinds.contains(&entry.kind));
    list.results.extend(current.results);
}

#[cfg(test)]
mod tests {
    use super::MutantKind::{Code, Protocol};
    use super::*;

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
            (Protocol, "b", Mark::TimedOut),
        ]);
        let current = list(&[(Code, "a", Mark::CaughtByRule)]);
        update(&mut known, current.clone(), &[]);
        assert_eq!(known.results.len(), 3);
        assert_eq!(known.results["code: a"].mark, Mark::CaughtByRule);
        update(&mut known, current, &[Code]);
        assert!(known.results.keys().eq(["code: a", "protocol: b"]));
    }

    #[test]
    fn new_gaps_and_missing_mutants_are_regressions() {
        let accepted = list(&[(Protocol, "a", Mark::Caught), (Protocol, "b", Mark::Missed)]);
        let names = |current: &AcceptedMutants, required: MutantKind| -> Vec<String> {
            let all = accepted.regressions(current, |_, kind| *kind == required);
            all.into_iter().map(|regression| regression.name).collect()
        };
        assert!(names(&accepted, Protocol).is_empty());
        let current = list(&[
            (Protocol, "a", Mark::TimedOut),
            (Protocol, "b", Mark::CaughtByRule),
            (Protocol, "c", Mark::Untested),
        ]);
        assert_eq!(names(&current, Protocol), ["protocol: a", "protocol: c"]);
        assert_eq!(names(&list(&[]), Protocol), ["protocol: a", "protocol: b"]);
        assert!(names(&list(&[]), Code).is_empty());
    }
}
