//! Whose ordinary calls a judge may still read. Of a message that one queue hands over twice it
//! asks who went on working on it, and when its first owner touched it last.

use rehearsal_core::ids::MessageName;
use rustc_hash::FxHashMap;

use super::naming::place;
use super::{Entry, Event, Text};

/// So many deliveries of a message are compared; one that has so many counts as contested.
const MOST: usize = 16;

/// Whether two receivers contend for a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Contest {
    /// Nobody has it, and no queue handed it over twice.
    None,
    /// It was received and not deleted: it may come again.
    Open,
    Contested,
}

/// The deliveries of each message, fed entry by entry.
#[derive(Default)]
pub(super) struct Contests {
    deliveries: FxHashMap<MessageName, Vec<Delivery>>,
    /// A delivery names one message, also where its copy carries several.
    has_copies_of_several: bool,
}

struct Delivery {
    seq: u64,
    queue: Text,
    /// None once it is deleted.
    copy: Option<Text>,
}

impl Contests {
    /// `entry` is one of `entries`.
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

    /// Noting an entry again changes nothing.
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

    /// The keenest among these messages.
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
