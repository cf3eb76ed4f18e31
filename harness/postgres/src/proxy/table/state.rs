//! The tracked state of one queue's rows.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use rehearsal_core::ids::{Author, ConnectionId};
use rehearsal_proxy::call::{Item, QueueEffect};
use rehearsal_proxy::tap::Call;

use super::copy_id;

/// A row as a scan found it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) in_hand: bool,
    pub(super) turn: Option<String>,
    /// The ID of the transaction that last wrote the row.
    pub(super) version: String,
    pub(super) text: String,
    /// The PID of the server process whose open transaction has locked or changed the row.
    pub(super) holder: Option<i32>,
}

/// An unfinished row, tracked as a queue message.
#[derive(Clone, Debug)]
pub(super) struct RowCopy {
    pub(super) id: String,
    pub(super) row: String,
    pub(super) at: RowAt,
    pub(super) seen: Row,
    pub(super) deliveries: u32,
    pub(super) owner: Option<Author>,
}

/// The delivery state of a row.
#[derive(Clone, Debug)]
pub(super) enum RowAt {
    Waiting,
    Hand,
    /// Delivered inside a transaction that is still open.
    Taken(ConnectionId, Arc<Call>),
}

impl RowCopy {
    pub(super) fn item(&self, queue: &str) -> Item {
        Item {
            queue: queue.to_owned(),
            copy: self.id.clone(),
            text: Bytes::from(self.seen.text.clone()),
            fields: Vec::new(),
            entry: Some(Bytes::from(self.row.clone())),
        }
    }

    /// Returns the receipt of the latest delivery, or an empty string if there was none.
    pub(super) fn receipt(&self) -> String {
        match self.deliveries {
            0 => String::new(),
            number => format!("{}~{number}", self.id),
        }
    }

    pub(super) fn deliver(&mut self, queue: &str, author: &Author, at: RowAt) -> QueueEffect {
        self.deliveries += 1;
        self.owner = Some(author.clone());
        self.at = at;
        QueueEffect::Delivered(self.item(queue), self.receipt())
    }

    pub(super) fn release(&mut self) -> QueueEffect {
        self.at = RowAt::Waiting;
        QueueEffect::Released(self.receipt())
    }

    pub(super) fn is_taken_on(&self, connection: ConnectionId) -> bool {
        matches!(self.at, RowAt::Taken(on, _) if on == connection)
    }
}

/// The tracked rows of one queue.
#[derive(Debug, Default)]
pub(super) struct Rows {
    pub(super) copies: BTreeMap<String, RowCopy>,
    /// The number of times that each row ID was enqueued.
    came: HashMap<String, u32>,
}

impl Rows {
    pub(super) fn ever_had(&self, id: &str) -> bool {
        self.came.contains_key(id)
    }

    /// Starts tracking a row. If the row had finished before, it becomes a new queue message.
    pub(super) fn come(&mut self, queue: &str, id: &str, row: &Row) -> &mut RowCopy {
        let came = self.came.entry(id.to_owned()).or_default();
        *came += 1;
        let mut name = copy_id(queue, id);
        if *came > 1 {
            name = format!("{name}#{came}");
        }
        let copy = RowCopy {
            id: name,
            row: id.to_owned(),
            at: RowAt::Waiting,
            seen: row.clone(),
            deliveries: 0,
            owner: None,
        };
        self.copies.insert(id.to_owned(), copy);
        self.copies.get_mut(id).expect("the row was just inserted")
    }
}
