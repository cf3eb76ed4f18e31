//! Detects rows that were inserted and deleted between two scans. No scan sees such a row, but its
//! ID appears in the replies of two concurrent calls.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use rehearsal_core::ids::CallId;
use rehearsal_proxy::call::QueueEffect;
use rehearsal_proxy::tap::Call;

use super::state::{Row, RowAt, Rows};
use super::watch::Told;

/// A reply that contains the ID of a row that no scan has seen.
#[derive(Debug)]
pub(super) struct Mention {
    pub(super) queue: String,
    pub(super) row: String,
    pub(super) call: Arc<Call>,
    pub(super) by_consumer: bool,
    /// The other calls that were in flight at the time.
    pub(super) beside: Arc<HashSet<CallId>>,
}

impl Mention {
    fn key(&self) -> (String, String) {
        (self.queue.clone(), self.row.clone())
    }
}

/// Mentions that have not been paired yet.
#[derive(Debug, Default)]
pub(super) struct Fleeting {
    mentions: Vec<Mention>,
    /// The indexes into `mentions` for each queue and row.
    places: HashMap<(String, String), BTreeSet<usize>>,
}

impl Fleeting {
    /// Records a mention. If it completes a pair, returns the effects on the row.
    pub(super) fn note(&mut self, second: Mention, rows: &mut Rows) -> Told {
        let places = self.places.entry(second.key()).or_default();
        let found = places.iter().copied().find(|at| {
            let first = &self.mentions[*at];
            first.by_consumer != second.by_consumer && first.beside.contains(&second.call.id)
        });
        let Some(at) = found else {
            places.insert(self.mentions.len());
            self.mentions.push(second);
            return Vec::new();
        };
        places.remove(&at);
        let first = self.mentions.swap_remove(at);
        if let Some(moved) = self.mentions.get(at) {
            let places = self.places.entry(moved.key()).or_default();
            places.remove(&self.mentions.len());
            places.insert(at);
        }
        let Mention {
            queue, row, call, ..
        } = second;
        if first.by_consumer {
            // The consumer's reply was already delivered, so its stage hits were missed.
            let command = format!("a pop that finished before the insert of row {row}");
            return vec![(first.call, vec![QueueEffect::Unseen { queue, command }])];
        }
        let copy = rows.come(&queue, &row, &Row::default());
        let sent = QueueEffect::Sent(copy.item(&queue));
        let delivered = copy.deliver(&queue, &call.author, RowAt::Hand);
        let deleted = QueueEffect::Deleted(copy.item(&queue), copy.receipt());
        rows.copies.remove(&row);
        vec![(first.call, vec![sent]), (call, vec![delivered, deleted])]
    }

    /// Drops the mentions that no call in flight can complete.
    pub(super) fn keep_for(&mut self, flying: &HashSet<CallId>) {
        let before = self.mentions.len();
        self.mentions.retain(|it| !it.beside.is_disjoint(flying));
        if self.mentions.len() < before || self.mentions.is_empty() {
            self.places = HashMap::new();
            for (at, mention) in self.mentions.iter().enumerate() {
                self.places.entry(mention.key()).or_default().insert(at);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy::PgRequest;
    use rehearsal_core::ids::{Author, ConnectionId};
    use rehearsal_proxy::tap::Request;

    fn mention(id: u64, by_consumer: bool, beside: u64) -> Mention {
        let request = PgRequest {
            statements: Vec::new(),
            transaction: crate::proxy::Statements::default(),
            commits: true,
            elsewhere: None,
        };
        let call = Call {
            id: CallId(id),
            author: Author::Client,
            dependency: "database".into(),
            connection: ConnectionId(id),
            request: Request::new(request),
        };
        Mention {
            queue: "jobs".to_owned(),
            row: "7".to_owned(),
            call: Arc::new(call),
            by_consumer,
            beside: Arc::new(HashSet::from([CallId(beside)])),
        }
    }

    fn effects(first: Mention, second: Mention) -> Vec<QueueEffect> {
        let (mut fleeting, mut rows) = (Fleeting::default(), Rows::default());
        assert!(fleeting.note(first, &mut rows).is_empty());
        let told = fleeting.note(second, &mut rows);
        told.into_iter().flat_map(|(_, effects)| effects).collect()
    }

    #[test]
    fn only_a_producer_and_a_consumer_under_way_together_prove_a_row() {
        use QueueEffect::{Deleted, Delivered, Sent, Unseen};
        let popped = effects(mention(1, false, 2), mention(2, true, 9));
        assert!(matches!(popped[..], [Sent(_), Delivered(..), Deleted(..)]));
        let overtaken = effects(mention(1, true, 2), mention(2, false, 9));
        assert!(matches!(overtaken[..], [Unseen { .. }]));
        assert!(effects(mention(1, false, 3), mention(2, true, 9)).is_empty());
        assert!(effects(mention(1, true, 2), mention(2, true, 9)).is_empty());
    }
}
