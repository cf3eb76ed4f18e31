//! Updates and validates the *accepted results*, which are the results that `rehearse mutate
//! --accept` saved.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_gherkin::Scenario;
use rehearsal_run::Exit;
use rehearsal_run::accepted::{Accepted, Entry, EntryKind, Timing};

use super::detection::Detection;
use super::fingerprint::fingerprint;
use super::mutant::{Mark, Mutant, MutantKind};
use super::protocol;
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
        fingerprint: mutant.best().map(|best| best.fingerprint.clone()),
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
    duration: Duration,
) {
    list.results
        .retain(|_, entry| !complete_kinds.contains(&entry.kind));
    list.results.extend(current.results);
    if !complete_kinds.is_empty() {
        list.timings.retain(|timing| {
            !timing
                .kinds
                .iter()
                .any(|kind| complete_kinds.contains(kind))
        });
        list.timings.push(Timing {
            kinds: complete_kinds.to_vec(),
            seconds: duration.as_secs(),
        });
    }
}

/// Records the manifest's digest, and returns whether the digest changed. If it did, all results
/// are marked as out of date.
pub fn set_manifest(list: &mut AcceptedMutants, digest: &str) -> bool {
    let before = list.manifest.replace(digest.to_owned());
    let changed = before.is_some_and(|before| before != digest);
    if changed {
        for entry in list.results.values_mut() {
            entry.fingerprint = None;
        }
    }
    changed
}

/// Returns whether a mutant's accepted result is up to date. `scenarios` holds the digests of the
/// current scenarios. The result of a missed mutant is never up to date, because a newer scenario
/// may catch that mutant.
pub(super) fn is_up_to_date(
    list: &AcceptedMutants,
    mutant: &Mutant,
    scenarios: &BTreeSet<String>,
) -> bool {
    list.results.get(&mutant.key()).is_some_and(|entry| {
        (entry.mark.is_caught() || mutant.kind.is_control() && entry.mark != Mark::Untested)
            && (entry.fingerprint.as_ref()).is_some_and(|it| scenarios.contains(it))
    })
}

/// Returns whether the list has a mutant of this kind.
pub fn has_kind(list: &AcceptedMutants, kind: MutantKind) -> bool {
    list.results.values().any(|entry| entry.kind == kind)
}

/// Returns one line for each mutant whose accepted result is missing or out of date. Adding or
/// removing a mutant causes this, as does editing the manifest or the mutant's scenario.
///
/// New mutants are reported only if `list` already has a mutant of the same kind. A protocol mutant
/// is never reported as removed, because finding the current protocol mutants requires running the
/// system.
pub fn stale(list: &AcceptedMutants, known: &[Mutant], scenarios: &[Arc<Scenario>]) -> Vec<String> {
    let mut current: BTreeSet<String> = scenarios.iter().map(|it| fingerprint(it)).collect();
    current.insert(fingerprint(&protocol::discovery_scenario()));
    let known = known.iter().filter(|mutant| has_kind(list, mutant.kind));
    let known: BTreeSet<String> = known.map(Mutant::key).collect();
    let new = known.iter().filter(|it| !list.results.contains_key(*it));
    let mut stale: Vec<String> = new.map(|name| format!("{name}: new")).collect();
    for (name, entry) in &list.results {
        let reason = match &entry.fingerprint {
            _ if !known.contains(name) && entry.kind != MutantKind::Protocol => "no longer exists",
            None => "not tested since the manifest changed",
            Some(it) if !current.contains(it) => "its scenario has changed",
            Some(_) => continue,
        };
        stale.push(format!("{name}: {reason}"));
    }
    stale
}

#[cfg(test)]
mod tests {
    use super::MutantKind::{Code, Protocol, Setting};
    use super::*;
    use crate::mutate::results_page::render_table;

    fn mutant(kind: MutantKind, name: &str) -> Mutant {
        Mutant {
            name: name.to_owned(),
            ..Mutant::new(kind)
        }
    }

    fn list(mutants: &[(MutantKind, &str, Mark)]) -> AcceptedMutants {
        let entry = |&(kind, name, mark): &(MutantKind, &str, Mark)| {
            let mut entry = Entry::new(kind, mark);
            entry.fingerprint = Some(fingerprint(&protocol::discovery_scenario()));
            (mutant(kind, name).key(), entry)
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
        let minute = Duration::from_mins(1);
        update(&mut known, current.clone(), &[], minute);
        assert_eq!((known.results.len(), known.timings.len()), (3, 0));
        let table = render_table(&known);
        assert!(table.contains("| code mutants | 2 | 1 | 1 | 0 | 0 | 0 | 0 |"));
        assert!(table.contains("| protocol mutants | 1 | 0 | 0 | 0 | 1 | 0 | 0 |"));
        update(&mut known, current.clone(), &[Code], minute);
        assert!(known.results.keys().eq(["code: a", "protocol: b"]));
        assert!(render_table(&known).ends_with("\nRun time: code mutants 60 s.\n"));
        update(&mut known, current, &[Code, Protocol], 2 * minute);
        assert!(
            render_table(&known).ends_with("\nRun time: code mutants, protocol mutants 120 s.\n")
        );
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

    #[test]
    fn new_removed_and_changed_mutants_are_stale() {
        let mut accepted = list(&[
            (Code, "same", Mark::Caught),
            (Code, "changed", Mark::Caught),
            (Code, "gone", Mark::Caught),
            (Protocol, "w", Mark::CaughtByRule),
        ]);
        let changed = accepted.results.get_mut("code: changed").unwrap();
        changed.fingerprint = Some("old".to_owned());
        let known = [
            mutant(Code, "same"),
            mutant(Code, "changed"),
            mutant(Code, "new"),
            mutant(Setting, "of an unlisted kind"),
        ];
        assert_eq!(
            stale(&accepted, &known, &[]),
            [
                "code: new: new",
                "code: changed: its scenario has changed",
                "code: gone: no longer exists"
            ]
        );
    }

    #[test]
    fn retests_missed_mutants_and_after_manifest_change() {
        let mut accepted = list(&[
            (Code, "caught", Mark::Caught),
            (Code, "missed", Mark::Missed),
        ]);
        let scenarios = BTreeSet::from([fingerprint(&protocol::discovery_scenario())]);
        let settled = |list: &AcceptedMutants| {
            ["caught", "missed"].map(|name| is_up_to_date(list, &mutant(Code, name), &scenarios))
        };
        assert!(!set_manifest(&mut accepted, "one") && !set_manifest(&mut accepted, "one"));
        assert_eq!(settled(&accepted), [true, false]);
        assert!(set_manifest(&mut accepted, "another"));
        assert_eq!(settled(&accepted), [false, false]);
    }
}
