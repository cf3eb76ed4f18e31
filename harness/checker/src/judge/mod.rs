//! Judges: pure functions from a history to what it proves. They order by sequence,
//! never by clock, and name the entries that convict.

mod account;
mod attempts;
mod conclusion;
#[cfg(test)]
mod correct;
mod disturbance;
mod finding;
mod hands;
mod hops;
mod invariant;
mod ledger;
mod names;
mod share;
mod sight;
// The unit tests of the crates above use it too. A feature would make `cargo test` rebuild them.
#[doc(hidden)]
pub mod story;
mod totals;
mod verdict;
mod work;

pub use account::{Account, Deletion};
pub use attempts::exhausted;
pub use conclusion::judge_concluded;
pub use finding::{Finding, FindingKind};
pub use hands::Hands;
pub use invariant::Rule;
pub use ledger::Ledger;
pub use share::Share;
pub use totals::{Count, Figure, count, count_each, performed_writes, repeated_writes};
pub use verdict::judge_by;
pub use verdict::{Fault, Judgement, Verdict, judge, submitted};

use rehearsal_manifest::Manifest;

use crate::history::{Entry, Event};

/// The total under which the copies are counted that queues hold.
pub const COPIES: &str = "copies in queues";

/// The total under which attempts are counted that are open and have no living owner.
pub const OWNERLESS: &str = "attempts without an owner";

/// A history with the manifest that gives its stages their meaning.
#[derive(Clone, Copy)]
pub struct Evidence<'a> {
    /// What the stages mean.
    pub manifest: &'a Manifest,
    /// What was seen.
    pub entries: &'a [Entry],
}

impl<'a> Evidence<'a> {
    /// What came after an entry. Entries that are over may be missing: they are numbered,
    /// not counted.
    fn since(self, seq: u64) -> &'a [Entry] {
        &self.entries[self.entries.partition_point(|entry| entry.seq <= seq)..]
    }

    /// What the entry with this number tells.
    fn at(self, seq: u64) -> Option<&'a Event> {
        // Where no entry was dropped its number is its place.
        let place = usize::try_from(seq.checked_sub(1)?).ok()?;
        let in_place = self.entries.get(place).filter(|entry| entry.seq == seq);
        let entry = in_place.or_else(|| self.since(seq - 1).first())?;
        (entry.seq == seq).then_some(&entry.event)
    }

    /// The last entry's number; 0: there is none.
    fn last(self) -> u64 {
        self.entries.last().map_or(0, |entry| entry.seq)
    }
}

/// A rule that a history breaks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The violated rule.
    pub rule: Rule,
    /// What happened, in words.
    pub text: String,
    /// Sequence numbers of the entries that show it.
    pub evidence: Vec<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The IDs in the first column of the table under a heading of the reference page.
    fn listed_ids(heading: &str) -> Vec<&'static str> {
        let page = include_str!("../../../../docs/rule-ids.md");
        let mut sections = page.split("\n## ");
        let section = sections.find(|it| it.starts_with(heading)).unwrap();
        let rows = section.lines().filter_map(|it| it.strip_prefix("| `"));
        rows.map(|row| row.split_once('`').unwrap().0).collect()
    }

    #[test]
    fn the_reference_page_lists_every_id() {
        let rules: Vec<_> = Rule::ALL.iter().map(|it| it.id()).collect();
        assert_eq!(listed_ids("Rules"), rules);
        let findings: Vec<_> = FindingKind::ALL.iter().map(|it| it.id()).collect();
        assert_eq!(listed_ids("Errors"), findings);
    }

    #[test]
    fn ids_are_unique() {
        let rules = Rule::ALL.iter().map(|it| it.id());
        let mut seen = std::collections::BTreeSet::new();
        for id in rules.chain(FindingKind::ALL.iter().map(|it| it.id())) {
            assert!(seen.insert(id), "{id}");
        }
    }
}
