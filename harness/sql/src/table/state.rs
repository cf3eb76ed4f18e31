//! Stores the state of each row in a queue, as it was last reported to the rest of the harness.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use rehearsal_core::ids::{Caller, ConnectionId};
use rehearsal_proxy::call::{Item, QueueEffect};
use rehearsal_proxy::intercept::Call;

use super::message_id;

/// A row as it was read from the queue table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    pub in_flight: bool,
    pub claim: Option<String>,
    /// A value that changes when the row is written.
    pub version: String,
    pub text: String,
    /// If an open transaction has locked or changed the row, the PID of its server process.
    pub holder: Option<i32>,
}

/// A waiting or in-flight row, which the harness treats as a queue message.
#[derive(Clone, Debug)]
pub(super) struct TrackedRow {
    pub(super) message_id: String,
    pub(super) row_id: String,
    pub(super) state: RowState,
    pub(super) last_scan: Row,
    pub(super) deliveries: u32,
    pub(super) owner: Option<Caller>,
}

/// The delivery state of a row.
#[derive(Clone, Debug)]
pub(super) enum RowState {
    Waiting,
    InFlight,
    /// The row was delivered inside a transaction that is still open. Holds the transaction's
    /// connection and the call that received the row.
    Locked(ConnectionId, Arc<Call>),
}

impl TrackedRow {
    pub(super) fn item(&self, queue: &str) -> Item {
        Item {
            queue: queue.to_owned(),
            message_id: self.message_id.clone(),
            body: Bytes::from(self.last_scan.text.clone()),
            fields: Vec::new(),
            entry_id: Some(Bytes::from(self.row_id.clone())),
        }
    }

    /// Returns the receipt handle of the latest delivery, or an empty string if the row was never
    /// delivered.
    pub(super) fn receipt(&self) -> String {
        match self.deliveries {
            0 => String::new(),
            number => format!("{}~{number}", self.message_id),
        }
    }

    pub(super) fn deliver(&mut self, queue: &str, caller: &Caller, state: RowState) -> QueueEffect {
        self.deliveries += 1;
        self.owner = Some(caller.clone());
        self.state = state;
        QueueEffect::Delivered(self.item(queue), self.receipt())
    }

    pub(super) fn release(&mut self) -> QueueEffect {
        self.state = RowState::Waiting;
        QueueEffect::Released(self.receipt())
    }

    pub(super) fn is_locked_by(&self, connection: ConnectionId) -> bool {
        matches!(self.state, RowState::Locked(holder, _) if holder == connection)
    }
}

/// The tracked rows of one queue.
#[derive(Debug, Default)]
pub(super) struct TrackedRows {
    pub(super) tracked: BTreeMap<String, TrackedRow>,
    /// The number of times that each row ID was enqueued.
    enqueue_counts: HashMap<String, u32>,
}

impl TrackedRows {
    pub(super) fn has_ever_tracked(&self, id: &str) -> bool {
        self.enqueue_counts.contains_key(id)
    }

    /// Starts tracking a row. If a row with the same ID was tracked before, the new row gets a
    /// different queue message ID, such as `jobs/17#2`.
    pub(super) fn enqueue(&mut self, queue: &str, id: &str, row: &Row) -> &mut TrackedRow {
        let count = self.enqueue_counts.entry(id.to_owned()).or_default();
        *count += 1;
        let mut name = message_id(queue, id);
        if *count > 1 {
            name = format!("{name}#{count}");
        }
        let tracked = TrackedRow {
            message_id: name,
            row_id: id.to_owned(),
            state: RowState::Waiting,
            last_scan: row.clone(),
            deliveries: 0,
            owner: None,
        };
        self.tracked.insert(id.to_owned(), tracked);
        self.tracked.get_mut(id).expect("the row was just inserted")
    }
}
