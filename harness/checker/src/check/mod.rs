//! The checker, which computes a verdict from a history. Its functions have no side effects.
//!
//! These functions order events by sequence number and never by time. Each violation lists the
//! history entries that prove it.

mod account;
mod ambiguity;
mod attempts;
mod conclusion;
mod disturbance;
mod finding;
mod hops;
mod id_map;
mod in_flight;
mod ledger;
#[cfg(test)]
mod property_tests;
mod read_counter;
mod rules;
mod subscriber_account;
// The `story` module is public because tests in other crates use it too. Putting it behind a
// feature flag would make `cargo test` rebuild those crates.
#[doc(hidden)]
pub mod story;
mod totals;
mod verdict;

pub use account::{Account, Deletion};
pub use attempts::exhausted;
pub use conclusion::check_with_conclusion;
pub use finding::{Finding, FindingKind};
pub use in_flight::InFlightHistory;
pub use ledger::Ledger;
pub use rules::{Rule, lost_messages};
pub use subscriber_account::SubscriberAccount;
pub use totals::{RunningTotal, TotalValues, count, count_each, performed_writes, repeated_writes};
pub use verdict::check_with_ledger;
pub use verdict::{CheckResult, FaultSummary, Verdict, check_history, submitted};

use rehearsal_manifest::Manifest;

use crate::history::{Entry, Event};

/// The name of the built-in total that counts the messages in all queues.
pub const QUEUE_MESSAGES: &str = "queue messages";

/// The name of the built-in total that counts unfinished attempts that no running process owns.
pub const ORPHANED_ATTEMPTS: &str = "orphaned attempts";

/// The input of the checker: a history and its manifest.
#[derive(Clone, Copy)]
pub struct Evidence<'a> {
    pub manifest: &'a Manifest,
    pub entries: &'a [Entry],
}

impl<'a> Evidence<'a> {
    /// Returns the entries after sequence number `seq`. This needs a search, because some entries
    /// of a long history are dropped from memory and sequence numbers then no longer match indexes.
    fn since(self, seq: u64) -> &'a [Entry] {
        &self.entries[self.entries.partition_point(|entry| entry.seq <= seq)..]
    }

    /// Returns the event with this sequence number.
    fn at(self, seq: u64) -> Option<&'a Event> {
        // Fast path: if no earlier entry was dropped, the index is `seq - 1`.
        let index = usize::try_from(seq.checked_sub(1)?).ok()?;
        let direct = self.entries.get(index).filter(|entry| entry.seq == seq);
        let entry = direct.or_else(|| self.since(seq - 1).first())?;
        (entry.seq == seq).then_some(&entry.event)
    }

    /// Returns the last sequence number, or 0 if the history is empty.
    fn last(self) -> u64 {
        self.entries.last().map_or(0, |entry| entry.seq)
    }
}

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub rule: Rule,
    /// The description for the user.
    pub text: String,
    /// The sequence numbers of the entries that show the violation.
    pub evidence: Vec<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_index_lists_every_rule() {
        let page = include_str!("../../../../docs/rules/index.md");
        let rows = page.lines().filter_map(|line| line.strip_prefix("| [`"));
        let listed: Vec<_> = rows.map(|row| row.split_once('`').unwrap().0).collect();
        let rules: Vec<_> = Rule::ALL.iter().map(|rule| rule.id()).collect();
        assert_eq!(listed, rules);
    }

    #[test]
    fn diagnostics_page_lists_every_finding() {
        let page = include_str!("../../../../docs/rules/diagnostics.md");
        let headings = page.lines().filter_map(|line| line.strip_prefix("## "));
        let listed: Vec<_> = headings.map(|heading| heading.trim_matches('`')).collect();
        let findings: Vec<_> = FindingKind::ALL.iter().map(|kind| kind.id()).collect();
        assert_eq!(listed, findings);
    }

    #[test]
    fn ids_are_unique() {
        let rules = Rule::ALL.iter().map(|rule| rule.id());
        let mut seen = std::collections::BTreeSet::new();
        for id in rules.chain(FindingKind::ALL.iter().map(|kind| kind.id())) {
            assert!(seen.insert(id), "{id}");
        }
    }
}
