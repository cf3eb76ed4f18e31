//! One line of a history.

use rustc_hash::FxHashSet;
use serde::{Deserialize, Serialize};

use super::{Event, Text};

/// The version of the history's format. A change that an older reader would
/// misunderstand raises it.
pub const SCHEMA: u32 = 2;

/// One line of a history.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// Position in the one order of the rehearsal, from 1. Judges order by this.
    pub seq: u64,
    /// Microseconds since the rehearsal began (monotonic). For people.
    pub at_us: u64,
    #[serde(flatten)]
    pub event: Event,
}

impl Event {
    /// Takes out what memory does not keep.
    pub(super) fn forget_content(&mut self) {
        match self {
            Self::Called { content, .. }
            | Self::Replied { content, .. }
            | Self::Delivered { body: content, .. } => *content = None,
            _ => {}
        }
    }

    /// Lets its ids and names be those that earlier entries hold. Memory never drops these
    /// events, so `known` keeps no text alive.
    pub(super) fn share_texts(&mut self, known: &mut FxHashSet<Text>) {
        let texts = match self {
            Self::Sent {
                queue, message_id, ..
            } => [Some(queue), Some(message_id), None],
            Self::Delivered {
                queue,
                message_id,
                receipt,
                ..
            } => [Some(queue), Some(message_id), Some(receipt)],
            Self::Deleted {
                receipt,
                message_id,
                ..
            } => [Some(receipt), message_id.as_mut(), None],
            Self::Performed {
                request,
                route,
                job,
                ..
            } => [Some(request), route.as_mut(), job.as_mut()],
            Self::VisibilityChanged { receipt: id, .. }
            | Self::Accepted { job: id, .. }
            | Self::Alias { id, .. } => [Some(id), None, None],
            _ => return,
        };
        for text in texts.into_iter().flatten() {
            if let Some(earlier) = known.get(text.as_str()) {
                text.clone_from(earlier);
            } else {
                known.insert(text.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    /// Ten thousand messages keep 370,000 of them. Box what makes an event larger.
    #[test]
    fn an_entry_stays_small() {
        assert!(size_of::<super::Entry>() <= 112);
    }
}
