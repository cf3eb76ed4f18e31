//! Decides whether a message's calls must stay in memory when a long history is compacted.
//!
//! The checker uses these calls to find out which process kept working on a redelivered message.

use rehearsal_core::ids::MessageName;
use rustc_hash::FxHashMap;

use super::late_attribution::index_of;
use super::{Entry, Event, Text};

/// The maximum number of deliveries to track per message. A message with this many deliveries is
/// assumed to have been redelivered.
const MAX_DELIVERIES: usize = 16;

/// The reason to keep a message's calls, from weakest to strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Retention {
    /// The message is not in flight and was never redelivered.
    None,
    /// The message was received but not deleted, so it may still be redelivered.
    InFlight,
    Redelivered,
}

/// The deliveries of each message, updated one entry at a time.
#[derive(Default)]
pub(super) struct RetentionTracker {
    deliveries: FxHashMap<MessageName, Vec<Delivery>>,
    /// Whether any queue message contains several jobs. A `Delivered` entry names only one of those
    /// jobs, so this tracker would not notice that the other jobs were redelivered. To be safe,
    /// every message counts as redelivered once this flag is set.
    has_multi_job_messages: bool,
}

struct Delivery {
    seq: u64,
    queue: Text,
    /// The queue's message ID, or `None` after the message is deleted.
    message_id: Option<Text>,
}

impl RetentionTracker {
    /// Processes `entry`, which must be an element of `entries`.
    pub(super) fn apply(&mut self, entry: &Entry, entries: &[Entry]) {
        match &entry.event {
            Event::Sent { ids, .. } => self.has_multi_job_messages |= ids.len() > 1,
            Event::Attributed { entry: seq, .. } if *seq < entry.seq => {
                if let Some(earlier) = entries.get(index_of(entries, *seq)) {
                    self.record(earlier);
                }
            }
            _ => self.record(entry),
        }
    }

    /// Records a delivery or a deletion. Recording the same entry twice has no effect.
    fn record(&mut self, entry: &Entry) {
        match &entry.event {
            Event::Delivered {
                queue,
                message_id,
                message: Some(message),
                ..
            } => {
                let deliveries = self.deliveries.entry(message.clone()).or_default();
                if deliveries.len() < MAX_DELIVERIES
                    && deliveries.iter().all(|delivery| delivery.seq != entry.seq)
                {
                    deliveries.push(Delivery {
                        seq: entry.seq,
                        queue: queue.clone(),
                        message_id: Some(message_id.clone()),
                    });
                }
            }
            Event::Deleted {
                message_id: Some(deleted_id),
                message: Some(message),
                ..
            } => {
                for delivery in self.deliveries.get_mut(message).into_iter().flatten() {
                    delivery.message_id.take_if(|id| id == deleted_id);
                }
            }
            _ => {}
        }
    }

    /// Returns the strongest reason to keep the calls of any of `messages`.
    pub(super) fn strongest(&self, messages: &[MessageName]) -> Retention {
        let reasons = messages.iter().map(|message| self.for_message(message));
        reasons.max().unwrap_or(Retention::None)
    }

    fn for_message(&self, message: &MessageName) -> Retention {
        let deliveries = self.deliveries.get(message).map_or(&[][..], Vec::as_slice);
        let is_redelivery = |(index, delivery): (usize, &Delivery)| {
            deliveries[..index]
                .iter()
                .any(|earlier| earlier.queue == delivery.queue)
        };
        if self.has_multi_job_messages
            || deliveries.len() == MAX_DELIVERIES
            || deliveries.iter().enumerate().any(is_redelivery)
        {
            Retention::Redelivered
        } else if deliveries
            .iter()
            .any(|delivery| delivery.message_id.is_some())
        {
            Retention::InFlight
        } else {
            Retention::None
        }
    }
}
