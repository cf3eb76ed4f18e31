//! The current message counts and lifetime totals of a queue.

use serde::{Deserialize, Serialize};

/// The number of messages in each state. SQS only reports approximate counts, but these are exact.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counts {
    /// Messages that can be received now.
    pub(crate) visible: u64,
    /// Messages that were received but not deleted, and are still invisible.
    pub(crate) in_flight: u64,
    /// Messages whose delay has not ended.
    pub(crate) delayed: u64,
}

impl Counts {
    /// Returns the total number of messages in the queue.
    #[cfg(test)]
    pub(crate) fn total(self) -> u64 {
        self.visible + self.in_flight + self.delayed
    }
}

/// The totals since the queue was created.
///
/// `sent + moved_in` always equals the number of messages now in the queue plus
/// `deleted + expired + purged + dead_lettered + moved_out`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LifetimeTotals {
    /// Messages that clients sent.
    pub(crate) sent: u64,
    /// Messages that came from another queue, because they were dead-lettered or moved by a move
    /// task.
    pub(crate) moved_in: u64,
    /// Deliveries. One message can be delivered several times.
    pub(crate) received: u64,
    /// Messages that clients deleted.
    pub(crate) deleted: u64,
    /// Messages dropped at the end of their retention period.
    pub(crate) expired: u64,
    /// Messages dropped by a purge.
    pub(crate) purged: u64,
    /// Messages that went to the dead-letter queue.
    pub(crate) dead_lettered: u64,
    /// Messages that a move task removed.
    pub(crate) moved_out: u64,
}
