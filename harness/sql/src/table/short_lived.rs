//! Detects rows that were inserted and deleted between two scans of a queue table.
//!
//! The harness never sees such a row in the table. However, the row's ID appears in the replies to
//! two concurrent calls: the producer's insert and the consumer's delete. Each of these replies is
//! recorded as a `Mention`. A producer's and a consumer's mention of the same row form a *pair*.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use rehearsal_core::ids::CallId;
use rehearsal_proxy::call::QueueEffect;
use rehearsal_proxy::intercept::Call;

use super::state::{Row, RowState, TrackedRows};
use super::watcher::CallEffects;

/// Records that a reply contained a row ID that no scan has seen.
#[derive(Debug)]
pub(super) struct Mention {
    pub(super) queue: String,
    pub(super) row: String,
    pub(super) call: Arc<Call>,
    pub(super) is_from_consumer: bool,
    /// The other calls that were still running when the reply to `call` arrived.
    pub(super) concurrent: Arc<HashSet<CallId>>,
}

impl Mention {
    fn key(&self) -> (String, String) {
        (self.queue.clone(), self.row.clone())
    }
}

/// Mentions that have not been paired yet.
#[derive(Debug, Default)]
pub(super) struct ShortLivedRows {
    mentions: Vec<Mention>,
    /// The indexes into `mentions`, keyed by queue name and row ID.
    indexes: HashMap<(String, String), BTreeSet<usize>>,
}

impl ShortLivedRows {
    /// Records a mention. If it forms a pair with an earlier mention, returns the queue effects to
    /// report. Normally these say that the row was sent, delivered and deleted.
    pub(super) fn record(&mut self, second: Mention, rows: &mut TrackedRows) -> CallEffects {
        let indexes = self.indexes.entry(second.key()).or_default();
        let found = indexes.iter().copied().find(|at| {
            let first = &self.mentions[*at];
            first.is_from_consumer != second.is_from_consumer
                && first.concurrent.contains(&second.call.id)
        });
        let Some(at) = found else {
            indexes.insert(self.mentions.len());
            self.mentions.push(second);
            return Vec::new();
        };
        indexes.remove(&at);
        let first = self.mentions.swap_remove(at);
        if let Some(moved) = self.mentions.get(at) {
            let indexes = self.indexes.entry(moved.key()).or_default();
            indexes.remove(&self.mentions.len());
            indexes.insert(at);
        }
        let Mention {
            queue, row, call, ..
        } = second;
        if first.is_from_consumer {
            // The consumer's delete was answered before the producer's insert. The consumer already
            // has its reply, so it is too late to record a stage hit for the delete.
            let command = format!("a pop that finished before the insert of row {row}");
            return vec![(
                first.call,
                vec![QueueEffect::Unobservable { queue, command }],
            )];
        }
        let tracked = rows.enqueue(&queue, &row, &Row::default());
        let sent = QueueEffect::Sent(tracked.item(&queue));
        let delivered = tracked.deliver(&queue, &call.caller, RowState::InFlight);
        let deleted = QueueEffect::Deleted(tracked.item(&queue), tracked.receipt());
        rows.tracked.remove(&row);
        vec![(first.call, vec![sent]), (call, vec![delivered, deleted])]
    }

    /// Drops each mention once all its `concurrent` calls have finished. It can no longer form a
    /// pair.
    pub(super) fn prune(&mut self, in_flight: &HashSet<CallId>) {
        let old_len = self.mentions.len();
        self.mentions
            .retain(|mention| !mention.concurrent.is_disjoint(in_flight));
        if self.mentions.len() < old_len || self.mentions.is_empty() {
            self.indexes = HashMap::new();
            for (at, mention) in self.mentions.iter().enumerate() {
                self.indexes.entry(mention.key()).or_default().insert(at);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SqlRequest;
    use rehearsal_core::ids::{Caller, ConnectionId};
    use rehearsal_proxy::intercept::Request;

    fn mention(id: u64, is_from_consumer: bool, concurrent: u64) -> Mention {
        let request = SqlRequest {
            statements: Vec::new(),
            transaction: crate::Statements::default(),
            commits: true,
            other_database: None,
        };
        let call = Call {
            id: CallId(id),
            caller: Caller::Client,
            dependency: "database".into(),
            connection: ConnectionId(id),
            request: Request::new(request),
        };
        Mention {
            queue: "jobs".to_owned(),
            row: "7".to_owned(),
            call: Arc::new(call),
            is_from_consumer,
            concurrent: Arc::new(HashSet::from([CallId(concurrent)])),
        }
    }

    fn effects(first: Mention, second: Mention) -> Vec<QueueEffect> {
        let mut short_lived = ShortLivedRows::default();
        let mut rows = TrackedRows::default();
        assert!(short_lived.record(first, &mut rows).is_empty());
        let changes = short_lived.record(second, &mut rows);
        changes
            .into_iter()
            .flat_map(|(_, effects)| effects)
            .collect()
    }

    #[test]
    fn pairs_only_concurrent_producer_and_consumer() {
        use QueueEffect::{Deleted, Delivered, Sent, Unobservable};
        let popped = effects(mention(1, false, 2), mention(2, true, 9));
        assert!(matches!(popped[..], [Sent(_), Delivered(..), Deleted(..)]));
        let overtaken = effects(mention(1, true, 2), mention(2, false, 9));
        assert!(matches!(overtaken[..], [Unobservable { .. }]));
        assert!(effects(mention(1, false, 3), mention(2, true, 9)).is_empty());
        assert!(effects(mention(1, true, 2), mention(2, true, 9)).is_empty());
    }
}
