//! A statement together with its effect on the session.

use rehearsal_core::sql::StatementKind;

use crate::{Bind, Statement};

/// One execution of a statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Execution {
    pub statement: Statement,
    pub kind: StatementKind,
    /// The name of the portal. A client may execute a portal several times to fetch its rows in
    /// batches.
    pub portal: Option<Vec<u8>>,
    /// The number of rows returned so far. The server's command tag counts only the last batch.
    pub returned: u64,
}

impl Execution {
    pub fn new(statement: Statement, kind: StatementKind) -> Self {
        Self {
            statement,
            kind,
            portal: None,
            returned: 0,
        }
    }

    /// Creates a placeholder for a statement whose SQL the proxy does not know.
    pub fn unknown(label: String, binds: Vec<Bind>) -> Self {
        Self::new(Statement::new(label, binds), StatementKind::Plain)
    }
}
