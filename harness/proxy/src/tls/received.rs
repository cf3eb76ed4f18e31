//! Counts the bytes that a connection has received, so that a request can be matched with the write
//! that sent it.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rehearsal_preload::stacks::Position;

/// The counters of one connection. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Received(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    wire: u64,
    /// With TLS: the decrypted bytes that were passed on.
    decrypted: Option<u64>,
    /// With TLS: the bytes on the wire that have completed the latest records.
    latest: Range<u64>,
}

impl Received {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add_wire(&self, count: usize) {
        self.counts().wire += count as u64;
    }

    /// Records that the bytes up to now have completed records, with or without data.
    pub(super) fn complete_records(&self) {
        let mut counts = self.counts();
        counts.latest = counts.latest.end..counts.wire;
    }

    pub(super) fn add_decrypted(&self, count: usize) {
        *self.counts().decrypted.get_or_insert(0) += count as u64;
    }

    /// Returns the position of the byte that comes before the last `unread` ones.
    pub(crate) fn position(&self, ports: (u16, u16), unread: usize) -> Option<Position> {
        let counts = self.counts();
        let offset = (counts.decrypted.unwrap_or(counts.wire)).checked_sub(unread as u64 + 1)?;
        let wire = match counts.decrypted {
            None => offset..offset + 1,
            Some(_) if unread == 0 => counts.latest.clone(),
            // The record could be any earlier one.
            Some(_) => 0..counts.latest.end,
        };
        let decrypted = counts.decrypted.map(|_| offset);
        Some(Position {
            ports,
            wire,
            decrypted,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_exact_without_tls_and_a_range_with_it() {
        let received = Received::default();
        let position = |unread| {
            received
                .position((1, 2), unread)
                .map(|position| (position.wire, position.decrypted))
        };
        assert_eq!(position(0), None);
        received.add_wire(100);
        assert_eq!(position(30), Some((69..70, None)));
        received.complete_records();
        received.add_wire(42);
        received.complete_records();
        received.add_decrypted(20);
        // The start of the next record changes nothing.
        received.add_wire(5);
        assert_eq!(position(0), Some((100..142, Some(19))));
        assert_eq!(position(4), Some((0..142, Some(15))));
    }
}
