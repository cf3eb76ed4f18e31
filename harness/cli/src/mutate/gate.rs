//! Keeps the accepted mutation results up to date.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_gherkin::{Exit, Scenario};

use super::fingerprint::fingerprint;
use super::found::Seen;
use super::results::{Results, VariantResult};
use super::variant::{Mark, Variant, VariantKind};
use super::wire;
use crate::accepted::{Accepted, Entry, Subject, Timing};

/// The accepted mutation results.
pub type List = Accepted<VariantKind>;

impl Subject for VariantKind {
    type Mark = Mark;

    const DEFAULT_FILE: &'static str = "features/rehearsal-mutants.json";

    fn regression(mark: Mark, accepted: Option<Mark>) -> Option<Exit> {
        (mark.exit() != Exit::Passed && accepted != Some(mark)).then_some(Exit::Failed)
    }
}

/// Converts the results of a run to accepted results.
pub fn found(results: &Results) -> List {
    let entry = |variant: &VariantResult| Entry {
        kind: variant.kind,
        mark: variant.mark,
        by: variant.best().map(|best| match &best.seen {
            Some(Seen::Rule { rule, .. }) => rule.clone(),
            _ => best.name.clone(),
        }),
        fingerprint: variant.best().map(|best| best.fingerprint.clone()),
    };
    let variants = results.variants.iter();
    variants.map(|it| (it.key(), entry(it))).collect()
}

/// Adds new results. Old results are kept, except for the kinds in `complete_kinds`, which were
/// tested in full.
pub fn update(list: &mut List, found: List, whole: &[VariantKind], took: Duration) {
    list.results.retain(|_, entry| !whole.contains(&entry.kind));
    list.results.extend(found.results);
    if !whole.is_empty() {
        list.timings
            .retain(|timing| !timing.kinds.iter().any(|kind| whole.contains(kind)));
        list.timings.push(Timing {
            kinds: whole.to_vec(),
            seconds: took.as_secs(),
        });
    }
}

/// Records the manifest's digest. Returns whether it changed, which invalidates all fingerprints.
pub fn set_manifest(list: &mut List, digest: &str) -> bool {
    let before = list.manifest.replace(digest.to_owned());
    let changed = before.is_some_and(|before| before != digest);
    if changed {
        for entry in list.results.values_mut() {
            entry.fingerprint = None;
        }
    }
    changed
}

/// Returns whether a mutant's accepted result is up to date. A missed mutant is always tested
/// again, because a newer scenario may catch it.
pub(super) fn is_settled(list: &List, variant: &Variant, scenarios: &BTreeSet<String>) -> bool {
    list.results.get(&variant.key()).is_some_and(|entry| {
        (entry.mark.is_seen() || variant.kind.is_control() && entry.mark != Mark::Untold)
            && (entry.fingerprint.as_ref()).is_some_and(|it| scenarios.contains(it))
    })
}

/// Returns whether the list has a mutant of this kind.
pub fn has(list: &List, kind: VariantKind) -> bool {
    list.results.values().any(|entry| entry.kind == kind)
}

/// Lists the mutants that are new, were removed, or were tested with a scenario that has changed.
/// Only kinds in the list are checked. Removed protocol mutants cannot be detected without a run.
pub fn stale(list: &List, known: &[Variant], scenarios: &[Arc<Scenario>]) -> Vec<String> {
    let mut current: BTreeSet<String> = scenarios.iter().map(|it| fingerprint(it)).collect();
    current.insert(fingerprint(&wire::plain()));
    let known = known.iter().filter(|variant| has(list, variant.kind));
    let known: BTreeSet<String> = known.map(Variant::key).collect();
    let new = known.iter().filter(|it| !list.results.contains_key(*it));
    let mut stale: Vec<String> = new.map(|name| format!("{name}: new")).collect();
    for (name, entry) in &list.results {
        let reason = match &entry.fingerprint {
            _ if !known.contains(name) && entry.kind != VariantKind::Wire => "no longer exists",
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
    use super::VariantKind::{Defect, Setting, Wire};
    use super::*;
    use crate::mutate::figures::figures;

    fn variant(kind: VariantKind, name: &str) -> Variant {
        Variant {
            name: name.to_owned(),
            ..Variant::of(kind)
        }
    }

    fn list(variants: &[(VariantKind, &str, Mark)]) -> List {
        let entry = |&(kind, name, mark): &(VariantKind, &str, Mark)| {
            let mut entry = Entry::new(kind, mark);
            entry.fingerprint = Some(fingerprint(&wire::plain()));
            (variant(kind, name).key(), entry)
        };
        variants.iter().map(entry).collect()
    }

    #[test]
    fn untried_variants_stay_unless_their_whole_kind_was_tried() {
        let mut known = list(&[
            (Defect, "a", Mark::Seen),
            (Defect, "gone", Mark::Seen),
            (Wire, "b", Mark::Late),
        ]);
        let found = list(&[(Defect, "a", Mark::SeenByRule)]);
        let minute = Duration::from_mins(1);
        update(&mut known, found.clone(), &[], minute);
        assert_eq!((known.results.len(), known.timings.len()), (3, 0));
        let table = figures(&known);
        assert!(table.contains("| code mutants | 2 | 1 | 1 | 0 | 0 | 0 | 0 |"));
        assert!(table.contains("| protocol mutants | 1 | 0 | 0 | 0 | 1 | 0 | 0 |"));
        update(&mut known, found.clone(), &[Defect], minute);
        assert!(known.results.keys().eq(["code: a", "protocol: b"]));
        assert!(figures(&known).ends_with("\nRun time: code mutants 60 s.\n"));
        update(&mut known, found, &[Defect, Wire], 2 * minute);
        assert!(figures(&known).ends_with("\nRun time: code mutants, protocol mutants 120 s.\n"));
    }

    #[test]
    fn new_gaps_and_missing_required_variants_are_regressions() {
        let accepted = list(&[(Wire, "a", Mark::Seen), (Wire, "b", Mark::Unseen)]);
        let names = |found: &List, required: VariantKind| -> Vec<String> {
            let all = accepted.regressions(found, |_, kind| *kind == required);
            all.into_iter().map(|regression| regression.name).collect()
        };
        assert!(names(&accepted, Wire).is_empty());
        let found = list(&[
            (Wire, "a", Mark::Late),
            (Wire, "b", Mark::SeenByRule),
            (Wire, "c", Mark::Untold),
        ]);
        assert_eq!(names(&found, Wire), ["protocol: a", "protocol: c"]);
        assert_eq!(names(&list(&[]), Wire), ["protocol: a", "protocol: b"]);
        assert!(names(&list(&[]), Defect).is_empty());
    }

    #[test]
    fn new_gone_and_changed_variants_are_stale() {
        let mut accepted = list(&[
            (Defect, "same", Mark::Seen),
            (Defect, "changed", Mark::Seen),
            (Defect, "gone", Mark::Seen),
            (Wire, "w", Mark::SeenByRule),
        ]);
        let changed = accepted.results.get_mut("code: changed").unwrap();
        changed.fingerprint = Some("old".to_owned());
        let known = [
            variant(Defect, "same"),
            variant(Defect, "changed"),
            variant(Defect, "new"),
            variant(Setting, "of an unlisted kind"),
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
    fn gaps_and_results_of_another_manifest_are_tried_again() {
        let mut accepted = list(&[
            (Defect, "caught", Mark::Seen),
            (Defect, "missed", Mark::Unseen),
        ]);
        let scenarios = BTreeSet::from([fingerprint(&wire::plain())]);
        let settled = |list: &List| {
            ["caught", "missed"].map(|name| is_settled(list, &variant(Defect, name), &scenarios))
        };
        assert!(!set_manifest(&mut accepted, "one") && !set_manifest(&mut accepted, "one"));
        assert_eq!(settled(&accepted), [true, false]);
        assert!(set_manifest(&mut accepted, "another"));
        assert_eq!(settled(&accepted), [false, false]);
    }
}
