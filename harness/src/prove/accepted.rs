//! The list of accepted variants that a release gate compares with.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::fingerprint::fingerprint;
use super::found::Seen;
use super::results::{Results, VariantResult};
use super::variant::{Mark, Variant, VariantKind};
use super::wire;
use crate::accepted::{self, AcceptedError};
use crate::gherkin::Scenario;

/// What was accepted, by kind and name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted {
    /// A digest of the manifest that the fingerprints hold for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest: Option<String>,
    /// What became of each variant.
    pub variants: BTreeMap<String, Mark>,
    /// By whom it was seen, or found to be a gap: a rule, or a scenario by its name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub by: BTreeMap<String, String>,
    /// A digest of the scenario that each mark was found with.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fingerprints: BTreeMap<String, String>,
    /// How many seconds it took to try these kinds, where a run tried all of theirs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub seconds: BTreeMap<String, u64>,
}

impl Accepted {
    /// What was found, as a list to compare with later.
    pub fn of(results: &Results) -> Self {
        let results = &results.variants;
        let fingerprint = |one: &VariantResult| Some((one.key(), one.best()?.fingerprint.clone()));
        let by = |one: &VariantResult| {
            let best = one.best()?;
            let by = match &best.seen {
                Some(Seen::Rule { rule, .. }) => rule.clone(),
                _ => best.name.clone(),
            };
            Some((one.key(), by))
        };
        Self {
            variants: results.iter().map(|one| (one.key(), one.mark)).collect(),
            by: results.iter().filter_map(by).collect(),
            fingerprints: results.iter().filter_map(fingerprint).collect(),
            ..Self::default()
        }
    }

    /// What is known once these kinds were tried in whole: theirs is as it was found now, and
    /// all others are as they were. Of a part of a kind, those that were not tried stay too.
    #[must_use]
    pub fn updated(mut self, found: Self, whole: &[VariantKind], took: Duration) -> Self {
        self.forget(|name| is_of(name, whole) || found.variants.contains_key(name));
        self.variants.extend(found.variants);
        self.by.extend(found.by);
        self.fingerprints.extend(found.fingerprints);
        if !whole.is_empty() {
            let kinds: Vec<&str> = whole.iter().map(|kind| kind.plural()).collect();
            let alone = |known: &String| {
                let mut of_known = known.split(", ");
                of_known.all(|known| !kinds.contains(&known))
            };
            self.seconds.retain(|known, _| alone(known));
            self.seconds.insert(kinds.join(", "), took.as_secs());
        }
        self
    }

    /// The list as it holds for this manifest: by another one nothing was found with any scenario.
    #[must_use]
    pub fn by_manifest(mut self, digest: &str) -> Self {
        if self.is_of_another(digest) {
            self.fingerprints.clear();
        }
        self.manifest = Some(digest.to_owned());
        self
    }

    /// Whether it was made by another manifest than this one.
    pub fn is_of_another(&self, digest: &str) -> bool {
        self.manifest.as_deref().is_some_and(|its| its != digest)
    }

    /// Whether a variant need not be tried again. A broken system that nobody saw may be seen by
    /// any scenario that came since.
    pub(super) fn is_settled(&self, variant: &Variant, scenarios: &BTreeSet<String>) -> bool {
        let key = variant.key();
        let is_told =
            |mark: &Mark| mark.is_seen() || variant.kind.is_control() && *mark != Mark::Untold;
        self.variants.get(&key).is_some_and(is_told) && self.is_current(&key, scenarios)
    }

    /// Drops the variants of these kinds that are not among the `known` any more.
    pub fn drop_gone(&mut self, kinds: &[VariantKind], known: &BTreeSet<String>) {
        self.forget(|name| is_of(name, kinds) && !known.contains(name));
    }

    fn forget(&mut self, these: impl Fn(&String) -> bool) {
        self.variants.retain(|name, _| !these(name));
        self.by.retain(|name, _| !these(name));
        self.fingerprints.retain(|name, _| !these(name));
    }

    /// Whether the list has a mark for the variant that was found with one of these scenarios.
    fn is_current(&self, variant: &str, scenarios: &BTreeSet<String>) -> bool {
        let found_with = self.fingerprints.get(variant);
        found_with.is_some_and(|it| scenarios.contains(it))
    }

    /// Where the list does not fit a suite any more, told without running anything: variants
    /// that are new, gone, or were tried with a scenario that has changed since. Only kinds that
    /// the list has are looked at. Which calls a system makes only a run can tell.
    pub fn stale(&self, known: &[Variant], scenarios: &[Arc<Scenario>]) -> Vec<String> {
        let mut current: BTreeSet<String> = scenarios.iter().map(|it| fingerprint(it)).collect();
        current.insert(fingerprint(&wire::plain()));
        let known = known.iter().filter(|variant| self.has(variant.kind));
        let known: BTreeSet<String> = known.map(Variant::key).collect();
        let new = known.iter().filter(|it| !self.variants.contains_key(*it));
        let mut stale: Vec<String> = new.map(|name| format!("{name}: is new")).collect();
        for name in self.variants.keys() {
            if !known.contains(name) && !is_of(name, &[VariantKind::Wire]) {
                stale.push(format!("{name}: is gone"));
            } else if !self.fingerprints.contains_key(name) {
                stale.push(format!("{name}: was not tried since the manifest changed"));
            } else if !self.is_current(name, &current) {
                stale.push(format!("{name}: its scenario has changed"));
            }
        }
        stale
    }

    /// Whether it lists any variant of this kind.
    pub fn has(&self, kind: VariantKind) -> bool {
        self.variants.keys().any(|name| is_of(name, &[kind]))
    }

    /// Reads a list.
    ///
    /// # Errors
    /// When it is none.
    pub fn read(path: &Path) -> Result<Self, AcceptedError> {
        accepted::read(path, "variants")
    }

    /// Writes the list.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn write(&self, path: &Path) -> Result<(), AcceptedError> {
        accepted::write(self, path)
    }

    /// What is worse than what was accepted: gaps that are new, variants that could not be
    /// tried, and what is gone of the kinds that were tried in whole.
    pub fn regressions(&self, found: &Self, whole: &[VariantKind]) -> Vec<String> {
        let mut regressions = Vec::new();
        for (variant, mark) in &found.variants {
            let accepted = self.variants.get(variant);
            let bad = mark.is_gap() || *mark == Mark::Untold;
            if bad && accepted != Some(mark) {
                let before = accepted.map_or_else(
                    || "which is new".to_owned(),
                    |accepted| format!("accepted as {accepted}"),
                );
                regressions.push(format!("{variant}: {mark}, {before}"));
            }
        }
        let gone = self.variants.keys();
        let gone = gone.filter(|variant| is_of(variant, whole));
        let gone = gone.filter(|variant| !found.variants.contains_key(*variant));
        regressions.extend(gone.map(|variant| format!("{variant}: is gone")));
        regressions
    }
}

fn is_of(variant: &str, kinds: &[VariantKind]) -> bool {
    let mut starts = kinds.iter().map(|kind| format!("{kind}: "));
    starts.any(|start| variant.starts_with(&start))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(variants: &[(&str, Mark)]) -> Accepted {
        let variants = variants.iter();
        Accepted {
            variants: variants
                .map(|(variant, mark)| ((*variant).to_owned(), *mark))
                .collect(),
            ..Accepted::default()
        }
    }

    #[test]
    fn what_was_not_tried_stays_and_what_is_gone_of_a_whole_kind_goes() {
        let known = list(&[
            ("defect: a", Mark::Seen),
            ("defect: gone", Mark::Seen),
            ("wire: b", Mark::Late),
        ]);
        let found = list(&[("defect: a", Mark::SeenByRule)]);
        let minute = Duration::from_mins(1);
        let part = known.clone().updated(found.clone(), &[], minute);
        assert_eq!(part.variants.len(), 3);
        assert_eq!(part.variants["defect: a"], Mark::SeenByRule);
        assert!(part.seconds.is_empty());
        let whole = known.updated(found.clone(), &[VariantKind::Defect], minute);
        let names: Vec<&String> = whole.variants.keys().collect();
        assert_eq!(names, ["defect: a", "wire: b"]);
        assert!(whole.figures().ends_with("\nIt took: defects 60 s.\n"));
        let again = whole.updated(found, &[VariantKind::Defect, VariantKind::Wire], 2 * minute);
        let took: Vec<(&str, u64)> = again
            .seconds
            .iter()
            .map(|(of, s)| (of.as_str(), *s))
            .collect();
        assert_eq!(took, [("defects, wire mutants", 120)]);
    }

    #[test]
    fn a_new_gap_is_a_regression_and_a_known_one_is_not() {
        let accepted = list(&[("a", Mark::Seen), ("b", Mark::Unseen)]);
        assert!(
            accepted
                .regressions(&accepted, &VariantKind::ALL)
                .is_empty()
        );
        let found = list(&[
            ("a", Mark::Late),
            ("b", Mark::SeenByRule),
            ("c", Mark::DecidesNothing),
        ]);
        assert_eq!(
            accepted.regressions(&found, &VariantKind::ALL),
            [
                "a: late, accepted as seen",
                "c: decides nothing, which is new"
            ]
        );
    }

    #[test]
    fn what_is_new_gone_or_rests_on_a_changed_scenario_is_stale() {
        let mut accepted = list(&[
            ("defect: same", Mark::Seen),
            ("defect: changed", Mark::Seen),
            ("defect: gone", Mark::Seen),
            ("wire: w", Mark::SeenByRule),
        ]);
        let (changed, before) = ("defect: changed".to_owned(), "as it was".to_owned());
        accepted.fingerprints.insert(changed, before);
        for name in ["defect: same", "defect: gone", "wire: w"] {
            let current = fingerprint(&wire::plain());
            accepted.fingerprints.insert(name.to_owned(), current);
        }
        let variant = |(kind, name): (VariantKind, &str)| Variant {
            name: name.to_owned(),
            ..Variant::of(kind)
        };
        let known = [
            (VariantKind::Defect, "same"),
            (VariantKind::Defect, "changed"),
            (VariantKind::Defect, "new"),
            (VariantKind::Setting, "of a kind that is not listed"),
        ]
        .map(variant);
        assert_eq!(
            accepted.stale(&known, &[]),
            [
                "defect: new: is new",
                "defect: changed: its scenario has changed",
                "defect: gone: is gone"
            ]
        );
        accepted.drop_gone(
            &[VariantKind::Defect],
            &known.iter().map(Variant::key).collect(),
        );
        let left: Vec<&String> = accepted.variants.keys().collect();
        assert_eq!(left, ["defect: changed", "defect: same", "wire: w"]);
    }

    #[test]
    fn a_gap_and_all_that_another_manifest_found_are_tried_again() {
        let mut accepted = list(&[("defect: seen", Mark::Seen), ("defect: gap", Mark::Unseen)]);
        let names = accepted.variants.keys().cloned();
        accepted.fingerprints = names.map(|name| (name, "s".to_owned())).collect();
        let settled = |list: &Accepted| {
            ["seen", "gap"].map(|name| {
                let name = name.to_owned();
                let variant = Variant {
                    name,
                    ..Variant::of(VariantKind::Defect)
                };
                list.is_settled(&variant, &BTreeSet::from(["s".to_owned()]))
            })
        };
        let accepted = accepted.by_manifest("one").by_manifest("one");
        assert_eq!(settled(&accepted), [true, false]);
        assert_eq!(settled(&accepted.by_manifest("another")), [false, false]);
    }

    #[test]
    fn figures_are_counted_by_kind() {
        let accepted = list(&[
            ("defect: a", Mark::Seen),
            ("defect: b", Mark::SeenByRule),
            ("wire: c", Mark::Late),
        ]);
        let figures = accepted.figures();
        assert!(
            figures.contains("| defects | 2 | 1 | 1 | 0 | 0 | 0 | 0 |"),
            "{figures}"
        );
        assert!(
            figures.contains("| wire mutants | 1 | 0 | 0 | 0 | 1 | 0 | 0 |"),
            "{figures}"
        );
    }

    #[test]
    fn what_is_gone_is_missed_only_where_all_was_tried() {
        let accepted = list(&[("wire: a", Mark::Seen)]);
        let none = Accepted::default();
        let gone = accepted.regressions(&none, &[VariantKind::Wire]);
        assert_eq!(gone, ["wire: a: is gone"]);
        let others = accepted.regressions(&none, &[VariantKind::Defect]);
        assert!(others.is_empty());
    }
}
