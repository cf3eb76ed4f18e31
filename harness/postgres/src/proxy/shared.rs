//! State shared by all sessions of one database, across processes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::Statement;
use rehearsal_sql::table::TableWatcher;

/// The shared state of the database that the manifest declares.
#[derive(Clone, Debug, Default)]
pub struct DatabaseState {
    /// The database's name. If `None`, every database on the server is treated as the declared
    /// database.
    pub database: Option<String>,
    /// The login that replaces the client's own if the dependency has an `address`.
    pub(crate) login: Option<Login>,
    /// The transactions that are prepared for two-phase commit.
    pub prepared: PreparedTransactions,
    /// Tracks the rows of queue tables.
    pub(crate) watcher: Arc<TableWatcher>,
}

/// The credentials for the declared database.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: String,
    /// Whether the server is external, so that clients may use no other user or database.
    pub(crate) is_confined: bool,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.user)
    }
}

impl DatabaseState {
    /// Creates the state for a database that has no queue tables.
    #[must_use]
    pub fn new(database: &str) -> Self {
        Self {
            database: Some(database.to_owned()),
            ..Self::default()
        }
    }

    /// Returns `database` if it differs from the database in the manifest.
    pub(super) fn other_database(&self, database: Option<String>) -> Option<String> {
        database.filter(|name| {
            self.database
                .as_ref()
                .is_some_and(|declared| declared != name)
        })
    }
}

/// The statements of prepared (two-phase) transactions, keyed by transaction name. Any session can
/// commit a prepared transaction, even after the original process has exited.
#[derive(Clone, Debug, Default)]
pub struct PreparedTransactions(Arc<Mutex<BTreeMap<String, Vec<Statement>>>>);

impl PreparedTransactions {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.transactions().is_empty()
    }

    pub(super) fn put(&self, name: &str, statements: Vec<Statement>) {
        self.transactions().insert(name.to_owned(), statements);
    }

    pub(super) fn get(&self, name: &str) -> Vec<Statement> {
        self.transactions().get(name).cloned().unwrap_or_default()
    }

    pub(super) fn take(&self, name: &str) -> Vec<Statement> {
        self.transactions().remove(name).unwrap_or_default()
    }

    fn transactions(&self) -> MutexGuard<'_, BTreeMap<String, Vec<Statement>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
