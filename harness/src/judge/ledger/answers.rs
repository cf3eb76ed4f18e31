//! What is asked of a ledger as a whole.

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use super::{Copy, Ledger};
use crate::ids::MessageName;
use crate::judge::Share;

impl Ledger {
    /// How many copies queues must still hold: at least, and at most.
    pub fn copies_left(&self) -> (i64, i64) {
        let count = |holds: fn(&Copy) -> bool| {
            let copies = self.copies.values().filter(|copy| holds(copy));
            i64::try_from(copies.count()).unwrap_or(i64::MAX)
        };
        (
            count(|copy| !copy.deleted && !copy.undecided),
            count(|copy| !copy.deleted || copy.undecided),
        )
    }

    /// Whether any copy was handed over more than once.
    pub(in crate::judge) fn has_redelivered(&self) -> bool {
        self.redelivered
    }

    /// The messages of each delivery, by its entry.
    pub(in crate::judge) fn deliveries(&self) -> FxHashMap<u64, Vec<&MessageName>> {
        let mut deliveries: FxHashMap<u64, Vec<&MessageName>> = FxHashMap::default();
        for (message, account) in &self.accounts {
            for at in &account.delivered {
                deliveries.entry(*at).or_default().push(message);
            }
        }
        deliveries
    }

    /// Messages with this end in their last series, for the job or for a subscriber.
    pub fn ended(&self, end: &str) -> BTreeSet<&MessageName> {
        self.shares()
            .filter(|Share { account, .. }| {
                account.ends.last().is_some_and(|(seq, last)| {
                    last == end && account.series_at(*seq) == account.latest()
                })
            })
            .map(|share| share.message)
            .collect()
    }

    /// Messages that lack an end: that of this subscriber, or else any.
    pub fn unsettled(&self, subscriber: Option<&str>) -> Vec<&MessageName> {
        let is_meant = |share: &Share<'_>| {
            subscriber.is_none() || share.subscriber.is_none() || share.subscriber == subscriber
        };
        let shares = self.shares().filter(|it| it.is_unsettled() && is_meant(it));
        let mut messages: Vec<_> = shares.map(|share| share.message).collect();
        messages.dedup();
        messages
    }
}
