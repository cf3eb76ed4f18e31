//! Tracks unanswered calls and open transactions.

use std::collections::BTreeMap;

use rehearsal_core::call::CHECKPOINT;
use rehearsal_core::call::Side;
use rehearsal_core::ids::{CallId, Caller, ConnectionId};

use crate::history::{Event, Handling, Transaction};

/// The calls and transactions that are in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenCalls {
    calls: BTreeMap<CallId, (ConnectionId, Caller)>,
    transactions: BTreeMap<ConnectionId, OpenTransaction>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct OpenTransaction {
    caller: Caller,
    /// Never [`Transaction::Closed`].
    state: Transaction,
    /// The call that has led to `state`.
    since: CallId,
}

impl OpenCalls {
    pub(super) fn apply(&mut self, event: &Event) {
        match event {
            // Ignore checkpoint requests. The history records no reply for them, so they would stay
            // in `calls` forever.
            Event::Called {
                call,
                connection,
                caller,
                dependency,
                ..
            } if dependency.as_str() != CHECKPOINT => {
                self.calls.insert(*call, (*connection, caller.clone()));
            }
            Event::Replied {
                call, transaction, ..
            } => {
                let Some((connection, caller)) = self.calls.remove(call) else {
                    return;
                };
                match transaction.filter(|state| *state != self.transaction(connection)) {
                    None => None,
                    Some(Transaction::Closed) => self.transactions.remove(&connection),
                    Some(state) => self.transactions.insert(
                        connection,
                        OpenTransaction {
                            caller,
                            state,
                            since: *call,
                        },
                    ),
                };
            }
            Event::Injected {
                call,
                side: Side::Before,
                handling,
                ..
            } if *handling != Handling::Pending => {
                let connection = self.calls.remove(call).map(|(connection, _)| connection);
                let open = connection.and_then(|connection| self.transactions.get_mut(&connection));
                // An injected error aborts the transaction, so its uncommitted writes are
                // discarded.
                if let Some(open) = open
                    && *handling == Handling::Answered
                {
                    open.state = Transaction::Open;
                }
            }
            Event::Abandoned { call, .. } => {
                self.calls.remove(call);
            }
            Event::Disconnected { connection, .. } => {
                self.transactions.remove(connection);
                self.calls.retain(|_, (open_on, _)| open_on != connection);
            }
            _ => {}
        }
    }

    /// Returns every unanswered call with its caller.
    pub fn all(&self) -> impl Iterator<Item = (CallId, &Caller)> {
        self.calls.iter().map(|(call, (_, owner))| (*call, owner))
    }

    pub fn contains(&self, call: CallId) -> bool {
        self.calls.contains_key(&call)
    }

    pub fn transaction(&self, connection: ConnectionId) -> Transaction {
        let open = self.transactions.get(&connection);
        open.map_or(Transaction::Closed, |open| open.state)
    }

    pub fn has_transaction(&self, caller: &Caller) -> bool {
        self.transactions
            .values()
            .any(|open| open.caller == *caller)
    }

    /// Returns the caller and the first write of each transaction that has uncommitted writes.
    pub fn writers(&self) -> impl Iterator<Item = (&Caller, CallId)> {
        let all = self.transactions.values();
        all.filter(|open| open.state == Transaction::Writing)
            .map(|open| (&open.caller, open.since))
    }
}
