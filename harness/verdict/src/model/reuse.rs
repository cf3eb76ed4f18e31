//! Which results an exploration has taken from earlier ones.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::text::short_list;
use rehearsal_manifest::sample::action_of;
use serde::{Deserialize, Serialize};

use crate::model::point::Load;

/// A kind of message. See [`TestCase::kind`](crate::TestCase::kind).
pub type Kind = Option<String>;

/// The kinds whose saved results are used, and the reasons why the others run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reuse {
    pub kinds: BTreeSet<Kind>,
    /// The kinds whose saved tests are valid, but not complete. The others get new control runs.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub resumed: BTreeSet<Kind>,
    /// The kinds that run although there are saved results, under the description of each cause.
    pub reruns: BTreeMap<String, BTreeSet<Kind>>,
    /// The kinds that are new, or that depend on something that has changed. They are tested first.
    pub changed: BTreeSet<Kind>,
}

impl Reuse {
    /// Returns whether the runs of `load` are reused. A race of two kinds needs both.
    pub fn covers(&self, load: &Load) -> bool {
        self.kinds.contains(&load.kind)
            && (load.against.is_none() || self.kinds.contains(&load.against))
    }

    /// Returns the kinds whose saved tests are valid, whether or not they are complete.
    pub fn valid_kinds(&self) -> BTreeSet<Kind> {
        &self.kinds | &self.resumed
    }

    /// Returns whether the saved tests of `load` are valid.
    pub fn keeps(&self, load: &Load) -> bool {
        let is_valid = |kind| self.kinds.contains(kind) || self.resumed.contains(kind);
        is_valid(&load.kind) && (load.against.is_none() || is_valid(&load.against))
    }

    /// Makes `kind` run for the given `cause`.
    pub fn rerun(&mut self, kind: &Kind, cause: String) {
        self.kinds.remove(kind);
        self.resumed.remove(kind);
        self.reruns.entry(cause).or_default().insert(kind.clone());
    }

    /// Leaves out the kinds that are not `is_tested`. With `--job`, those have only control runs.
    pub(crate) fn retain(&mut self, is_tested: impl Fn(&Kind) -> bool) {
        self.kinds.retain(&is_tested);
        self.resumed.retain(&is_tested);
        self.reruns.retain(|_, kinds| {
            kinds.retain(&is_tested);
            !kinds.is_empty()
        });
    }

    /// Returns labeled lines. Unless they are `in_full`, long lists are shortened.
    pub fn facts(&self, in_full: bool) -> Vec<(&'static str, String)> {
        let list = |kinds: &BTreeSet<Kind>| {
            let names = kinds.iter().flatten();
            let names: BTreeSet<_> = names.map(|kind| format!("`{}`", action_of(kind))).collect();
            let groups = [&self.kinds, &self.resumed].into_iter();
            match groups.filter(|kinds| !kinds.is_empty()).count() + self.reruns.len() {
                1 => "all tests".to_owned(),
                _ if in_full => format!("the tests of {}", Vec::from_iter(names).join(", ")),
                _ => format!("the tests of {}", short_list(names)),
            }
        };
        let reused = (!self.kinds.is_empty()).then(|| {
            let tests = list(&self.kinds);
            format!("{tests}, from earlier runs (`--no-cache` runs them again)")
        });
        let reruns = self.reruns.iter();
        let reruns = reruns.map(|(cause, kinds)| format!("{}, because {cause}", list(kinds)));
        let reused = reused.into_iter().map(|text| ("reused", text));
        let resumed = (!self.resumed.is_empty()).then(|| {
            let text = format!("{}, from where an earlier run stopped", list(&self.resumed));
            ("resumed", text)
        });
        reused
            .chain(resumed)
            .chain(reruns.map(|text| ("run again", text)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_each_job_once_with_the_cause_of_its_rerun() {
        let [first, second, ship] = ["pay#1", "pay#2", "ship"].map(|name| Some(name.to_owned()));
        let mut reuse = Reuse {
            kinds: [first.clone(), second.clone(), ship.clone()].into(),
            ..Reuse::default()
        };
        assert!(reuse.facts(false)[0].1.starts_with("all tests, from"));
        for kind in [&first, &second] {
            reuse.rerun(kind, "pay.py has changed".to_owned());
        }
        let facts = reuse.facts(false);
        assert!(facts[0].1.starts_with("the tests of `ship`, from"));
        assert_eq!(facts[1].1, "the tests of `pay`, because pay.py has changed");
        let mut selected = reuse.clone();
        selected.retain(|kind| *kind == ship);
        assert_eq!(selected.facts(false).len(), 1);
        reuse.rerun(&ship, "pay.py has changed".to_owned());
        assert_eq!(
            reuse.facts(false),
            [(
                "run again",
                "all tests, because pay.py has changed".to_owned()
            )]
        );
    }
}
