//! Decides whether compaction must keep the calls that belong to a message.
//!
//! If a queue delivers a message twice, the checker needs these calls to see who kept working on
//! it.

use rehearsal_core::ids::MessageName;
use rustc_hash::FxHashMap;

use super::naming::place;
use super::{Entry, Event, Text};

/// The number of deliveries to compare per message. A message that reaches it counts as
/// redelivered.
const MOST: usize = 16;

/// The reason to keep a message's calls, from weakest to strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Contest {
    /// The message is not in flight and was never redelivered.
    None,
    /// The message was received but not deleted, so it may still be redelivered.
    Open,
    Contested,
}

/// The deliveries of each message, updated one entry at a time.
#[derive(Default)]
pub(super) struct Contests {
    deliveries: FxHashMap<MessageName, Vec<Delivery>>,
    /// Whether any queue message carries several jobs. A delivery names only one of them, so every
    /// message then counts as redelivered.
    has_copies_of_several: bool,
}

struct Delivery {
    seq: u64,
    queue: Text,
    /// The queue's message ID, or `None` after the message is deleted.
    copy: Option<Text>,
}

impl Contests {
    /// Processes `entry`, which must be an element of `entries`.
    pub(super) fn feed(&mut self, entry: &Entry, entries: &[Entry]) {
        match &entry.event {
            Event::Sent { ids, .. } => self.has_copies_of_several |= ids.len() > 1,
            Event::Named { entry: seq, .. } if *seq < entry.seq => {
                if let Some(named) = entries.get(place(entries, *seq)) {
                    self.note(named);
                }
            }
            _ => self.note(entry),
        }
    }

    /// Records a delivery or a deletion. Recording the same entry twice has no effect.
    fn note(&mut self, entry: &Entry) {
        match &entry.event {
            Event::Delivered {
                queue,
                message_id,
                message: Some(message),
                ..
            } => {
                let known = self.deliveries.entry(message.clone()).or_default();
                if known.len() < MOST && known.iter().all(|it| it.seq != entry.seq) {
                    known.push(Delivery {
                        seq: entry.seq,
                        queue: queue.clone(),
                        copy: Some(message_id.clone()),
                    });
                }
            }
            Event::Deleted {
                message_id: Some(copy),
                message: Some(message),
                ..
            } => {
                for delivery in self.deliveries.get_mut(message).into_iter().flatten() {
                    delivery.copy.take_if(|own| own == copy);
                }
            }
            _ => {}
        }
    }

    /// Returns the strongest reason that applies to any of `messages`.
    pub(super) fn among(&self, messages: &[MessageName]) -> Contest {
        let each = messages.iter().map(|message| self.of(message));
        each.max().unwrap_or(Contest::None)
    }

    fn of(&self, message: &MessageName) -> Contest {
        let known = self.deliveries.get(message).map_or(&[][..], Vec::as_slice);
        let is_again = |(place, one): (usize, &Delivery)| {
            known[..place].iter().any(|it| it.queue == one.queue)
        };
        if self.has_copies_of_several
            || known.len() == MOST
            || known.iter().enumerate().any(is_again)
        {
            Contest::Contested
        } else if known.iter().any(|it| it.copy.is_some()) {
            Contest::Open
        } else {
            Contest::None
        }
    }
}
