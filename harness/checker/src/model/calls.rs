//! Calls that wait for their replies, and transactions that are open.

use std::collections::BTreeMap;

use rehearsal_core::boundary::CHECKPOINT;
use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{Author, CallId, ConnectionId};

use crate::history::{Event, Handling, Transaction};

/// What is under way on the wires.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenCalls {
    calls: BTreeMap<CallId, (ConnectionId, Author)>,
    /// Never [`Transaction::Over`].
    transactions: BTreeMap<ConnectionId, (Author, Transaction)>,
}

impl OpenCalls {
    pub(super) fn apply(&mut self, event: &Event) {
        match event {
            // An announcement has no reply that would end it.
            Event::Called {
                call,
                connection,
                author,
                dependency,
                ..
            } if dependency.as_str() != CHECKPOINT => {
                self.calls.insert(*call, (*connection, author.clone()));
            }
            Event::Replied {
                call, transaction, ..
            } => {
                let Some((connection, author)) = self.calls.remove(call) else {
                    return;
                };
                match transaction {
                    None => None,
                    Some(Transaction::Over) => self.transactions.remove(&connection),
                    Some(open) => self.transactions.insert(connection, (author, *open)),
                };
            }
            Event::Injected {
                call,
                side: Side::Before,
                handling,
                ..
            } if *handling != Handling::Pending => {
                let connection = self.calls.remove(call).map(|(connection, _)| connection);
                let open = connection.and_then(|it| self.transactions.get_mut(&it));
                // An error in the dependency's place aborts what was written there.
                if let (Some((_, open)), Handling::Answered) = (open, handling) {
                    *open = Transaction::Open;
                }
            }
            Event::Abandoned { call, .. } => {
                self.calls.remove(call);
            }
            Event::Disconnected { connection, .. } => {
                self.transactions.remove(connection);
                self.calls.retain(|_, (of, _)| of != connection);
            }
            _ => {}
        }
    }

    /// Every call that was not answered yet, with its author.
    pub fn all(&self) -> impl Iterator<Item = (CallId, &Author)> {
        self.calls.iter().map(|(call, (_, by))| (*call, by))
    }

    pub fn contains(&self, call: CallId) -> bool {
        self.calls.contains_key(&call)
    }

    pub fn transaction(&self, connection: ConnectionId) -> Transaction {
        let open = self.transactions.get(&connection);
        open.map_or(Transaction::Over, |(_, open)| *open)
    }

    pub fn has_transaction(&self, author: &Author) -> bool {
        self.transactions.values().any(|(by, _)| by == author)
    }

    /// The author of each open transaction that wrote something.
    pub fn writers(&self) -> impl Iterator<Item = &Author> {
        let all = self.transactions.values();
        all.filter_map(|(by, open)| (*open == Transaction::Writing).then_some(by))
    }
}
