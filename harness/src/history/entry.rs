//! One line of a history.

use serde::{Deserialize, Serialize};

use super::Event;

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
}

#[cfg(test)]
mod tests {
    /// Ten thousand messages keep 400,000 of them. Box what makes an event larger.
    #[test]
    fn an_entry_stays_small() {
        assert!(size_of::<super::Entry>() <= 112);
    }
}
