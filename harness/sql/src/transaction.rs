//! Tracks the statements of a session's transaction and determines when they become durable.
//!
//! A proxy reports each statement with `on_completed`, and then the end of the reply with `on_ready`.
//! The terms are PostgreSQL's, into which the MySQL proxy translates:
//!
//! - A *command tag*, such as `UPDATE 3`, is the server's summary of a finished statement.
//! - A *portal* is a running statement whose rows the client can fetch in parts.
//! - A *`Sync`* ends a batch of statements, and commits them unless a `BEGIN` is open.

use rehearsal_core::sql::StatementKind;

use super::net_writes;
use super::table_names::TableNames;
use super::{Statement, Statements, TransactionStatus};
use crate::Execution;

/// The transaction state of one session.
#[derive(Debug)]
pub struct Transaction {
    /// The status that the server has reported last.
    status: TransactionStatus,
    /// The statements of this transaction that have not been rolled back. Statements such as
    /// `BEGIN` and `SAVEPOINT` are not stored.
    executed: Vec<Execution>,
    /// A copy of `executed` that each call can clone cheaply. It may lack the newest statements
    /// until `statements` updates it.
    shared: Statements,
    /// The indexes in `executed` of the suspended statements. A statement is suspended if the
    /// client has fetched only some of its result rows.
    suspended: Vec<usize>,
    savepoints: Vec<Savepoint>,
    tables: TableNames,
    /// The value of `tables` before the transaction began.
    tables_at_start: TableNames,
}

/// An open savepoint and the state to roll back to.
#[derive(Debug)]
struct Savepoint {
    name: String,
    statement_count: usize,
    tables: TableNames,
}

impl Default for Transaction {
    fn default() -> Self {
        Self {
            status: TransactionStatus::Idle,
            executed: Vec::new(),
            shared: Statements::default(),
            suspended: Vec::new(),
            savepoints: Vec::new(),
            tables: TableNames::default(),
            tables_at_start: TableNames::default(),
        }
    }
}

impl Transaction {
    /// Records the first schema in the search path that the session starts with.
    pub fn begin_session(&mut self, schema: Option<String>) {
        self.tables.begin(schema);
        self.tables_at_start.clone_from(&self.tables);
    }

    pub fn status(&self) -> TransactionStatus {
        self.status
    }

    /// Returns the statements executed so far.
    pub fn statements(&mut self) -> Statements {
        let new = &self.executed[self.shared.len()..];
        self.shared
            .extend(new.iter().map(|execution| execution.statement.clone()));
        self.shared.clone()
    }

    /// Returns whether statements outside a `BEGIN` block are waiting for the next `Sync` to commit
    /// them.
    pub fn awaits_sync(&self) -> bool {
        self.status == TransactionStatus::Idle && !self.executed.is_empty()
    }

    /// Returns whether statements of the given `kinds` commit a transaction if they succeed. Set
    /// `ends_implicit` if an automatic commit follows the statements, as at a `Sync`.
    pub fn commits<'a>(
        &self,
        kinds: impl Iterator<Item = &'a StatementKind>,
        ends_implicit: bool,
    ) -> bool {
        // Play the statements through. `block` is whether a `BEGIN` block is open, and `failed` is
        // whether it has failed. `pending` is whether statements outside a block await a commit.
        let mut block = self.status != TransactionStatus::Idle;
        let mut failed = self.status == TransactionStatus::Failed;
        let mut pending = self.awaits_sync();
        let mut commits = false;
        for kind in kinds {
            match kind {
                StatementKind::Begin => block = true,
                StatementKind::Commit { chain } => {
                    commits |= !failed;
                    block = *chain;
                    failed = false;
                    pending = false;
                }
                StatementKind::Rollback { chain } => {
                    block = *chain;
                    failed = false;
                    pending = false;
                }
                StatementKind::RollbackTo(_) => failed = false,
                StatementKind::PrepareTransaction(_) => {
                    block = false;
                    failed = false;
                    pending = false;
                }
                StatementKind::RollbackPrepared(_) => {}
                _ => pending |= !block,
            }
        }
        commits || (ends_implicit && !block && pending)
    }

    /// Records a completed statement. For a `COMMIT`, appends the transaction's statements to
    /// `durable`.
    pub fn on_completed(&mut self, execution: Execution, tag: &str, durable: &mut Vec<Statement>) {
        match execution.kind {
            // The server answers a `COMMIT` with the command tag `COMMIT` if it committed, and with
            // `ROLLBACK` if the transaction had already failed.
            StatementKind::Commit { .. } => {
                if tag == "COMMIT" {
                    durable.extend(self.commit());
                } else {
                    self.roll_back();
                }
            }
            // If the `PREPARE` has succeeded, `take_prepared` has already removed the statements.
            StatementKind::Rollback { .. } | StatementKind::PrepareTransaction(_) => {
                self.roll_back();
            }
            StatementKind::Savepoint(name) => self.savepoints.push(Savepoint {
                name,
                statement_count: self.executed.len(),
                tables: self.tables.clone(),
            }),
            StatementKind::Release(name) => {
                if let Some(at) = self.savepoint(&name) {
                    self.savepoints.truncate(at);
                }
            }
            StatementKind::RollbackTo(name) => {
                if let Some(at) = self.savepoint(&name) {
                    self.truncate(self.savepoints[at].statement_count);
                    self.tables.clone_from(&self.savepoints[at].tables);
                    self.savepoints.truncate(at + 1);
                }
            }
            StatementKind::Begin => {}
            _ => self.push(execution, Some(tag)),
        }
    }

    /// Records that the client fetched only some of a statement's result rows. The statement has
    /// already taken effect, but the server does not send the command tag until the client has
    /// fetched the last row.
    pub fn on_suspended(&mut self, execution: Execution) {
        match self.reopen_suspended(&execution) {
            Some(earlier) => {
                earlier.returned += execution.returned;
                earlier.statement.add_returned(&execution.statement);
            }
            None => self.push(execution, None),
        }
    }

    /// Adds a statement, or completes a suspended one. A statement without a `tag` is suspended.
    fn push(&mut self, mut execution: Execution, tag: Option<&str>) {
        let row_count = tag.and_then(|tag| rows_written(tag, &execution.kind));
        if let Some(earlier) = self.reopen_suspended(&execution) {
            earlier.statement.row_count = row_count.map(|rows| rows + earlier.returned);
            earlier.statement.add_returned(&execution.statement);
            earlier.portal = None;
            let all = &self.executed;
            self.suspended.retain(|&at| all[at].portal.is_some());
            return;
        }
        match &execution.kind {
            StatementKind::CreateTemporary { name, until_commit } => {
                self.tables.create(name, *until_commit);
            }
            StatementKind::Drop(tables) => self.tables.drop(tables),
            StatementKind::DiscardTemporary => self.tables.discard_temporary(),
            StatementKind::DiscardAll => {
                self.tables.discard_temporary();
                self.tables.reset_schema();
            }
            StatementKind::SearchPath {
                schema,
                until_commit,
            } => self.tables.set_schema(schema.clone(), *until_commit),
            StatementKind::ResetSearchPath => self.tables.reset_schema(),
            _ => {}
        }
        execution.statement.row_count = row_count;
        execution.statement.is_empty = tag.is_some_and(|tag| tag.ends_with(" 0"));
        if let Some(resolution) = self.tables.resolution() {
            execution.statement.sql = execution.statement.sql.in_session(resolution);
        }
        // A command tag means that the statement is complete. The client cannot fetch more rows
        // from its portal, so forget the portal's name.
        if tag.is_some() {
            execution.portal = None;
        }
        if execution.portal.is_some() {
            self.suspended.push(self.executed.len());
        }
        self.executed.push(execution);
    }

    /// If `execution` continues a suspended statement, returns that statement. The two then have the
    /// same portal name.
    fn reopen_suspended(&mut self, execution: &Execution) -> Option<&mut Execution> {
        let portal = execution.portal.as_ref()?;
        let mut indexes = self.suspended.iter().copied();
        let at = indexes.rfind(|&at| self.executed[at].portal.as_ref() == Some(portal))?;
        // The caller changes the statement, so its copy is out of date.
        self.shared.truncate(at);
        self.executed.get_mut(at)
    }

    /// Keeps only the first `len` statements.
    fn truncate(&mut self, len: usize) {
        self.executed.truncate(len);
        self.shared.truncate(len);
        self.suspended.retain(|&at| at < len);
    }

    /// Handles the status at the end of a reply. If the server has committed statements that ran without a `BEGIN`,
    /// appends them to `durable`.
    pub fn on_ready(
        &mut self,
        status: TransactionStatus,
        failed: bool,
        durable: &mut Vec<Statement>,
    ) {
        self.status = status;
        if status == TransactionStatus::Idle {
            if failed {
                self.roll_back();
            } else {
                durable.extend(self.commit());
            }
        }
    }

    /// Removes and returns the transaction's statements. Used for `PREPARE TRANSACTION`, after
    /// which the transaction no longer belongs to this session.
    pub fn take_prepared(&mut self) -> Vec<Statement> {
        self.commit().collect()
    }

    fn commit(&mut self) -> impl Iterator<Item = Statement> + use<> {
        self.savepoints.clear();
        self.tables.commit();
        self.tables_at_start.clone_from(&self.tables);
        let mut executed = std::mem::take(&mut self.executed);
        self.truncate(0);
        net_writes::discount_removed_rows(&mut executed);
        executed.into_iter().map(|execution| execution.statement)
    }

    fn roll_back(&mut self) {
        self.truncate(0);
        self.savepoints.clear();
        self.tables.clone_from(&self.tables_at_start);
    }

    fn savepoint(&self, name: &str) -> Option<usize> {
        self.savepoints
            .iter()
            .rposition(|savepoint| savepoint.name == name)
    }
}

/// Parses the row count in the command tag of a write, such as `INSERT 0 1` or `UPDATE 3`.
fn rows_written(tag: &str, kind: &StatementKind) -> Option<u64> {
    let (verb, counts) = tag.split_once(' ')?;
    let copies = verb == "COPY" && matches!(kind, StatementKind::CopyIn(_));
    let writes = copies || matches!(verb, "INSERT" | "UPDATE" | "DELETE" | "MERGE");
    writes
        .then(|| counts.rsplit(' ').next()?.parse().ok())
        .flatten()
}

#[cfg(test)]
mod tests;
