//! Tracks unanswered calls and open transactions.

use std::collections::BTreeMap;

use rehearsal_core::boundary::CHECKPOINT;
use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{Author, CallId, ConnectionId};

use crate::history::{Event, Handling, Transaction};

/// The calls and transactions that are in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenCalls {
    calls: BTreeMap<CallId, (ConnectionId, Author)>,
    /// Never contains [`Transaction::Closed`].
    transactions: BTreeMap<ConnectionId, (Author, Transaction)>,
}

impl OpenCalls {
    pub(super) fn apply(&mut self, event: &Event) {
        match event {
            // A checkpoint has no reply, so it would stay open forever.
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
                // An injected error aborts the transaction's writes.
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

    /// Returns every unanswered call with its caller.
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

    /// Returns the caller of each transaction that has uncommitted writes.
    pub fn writers(&self) -> impl Iterator<Item = &Author> {
        let all = self.transactions.values();
        all.filter_map(|(by, open)| (*open == Transaction::Writing).then_some(by))
    }
}
