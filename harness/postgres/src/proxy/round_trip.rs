//! Tracks one round trip. The client sends a batch of messages, called a *segment*. Each message
//! that needs a response is a *step*, and the server responds to the steps in order.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use rehearsal_core::sql::{CopyFormat, StatementKind, split};

use super::columns::Columns;
use super::copy_rows::RowReader;
use super::frame::{self, Body, MalformedPg, lossy};
use super::message::{Message, Target};
use super::names::SessionNames;
use super::segment::{Segment, SegmentEnd};
use super::shared::PreparedTransactions;
use super::{SqlError, SqlReply, SqlRequest, Statement, Statements, TransactionStatus, value};
use rehearsal_sql::ReturnedRow;
use rehearsal_sql::table::{ReplySummary, ReturnedValues};
use rehearsal_sql::{Execution, Transaction};

/// The state that a connection keeps between round trips.
#[derive(Debug, Default)]
pub(super) struct PgSession {
    pub(super) names: SessionNames,
    pub(super) transaction: Transaction,
    /// Whether the server is skipping all messages up to the next `Sync`.
    pub(super) skipping: bool,
    pub(super) prepared: PreparedTransactions,
    /// The session's database, if it differs from the database in the manifest.
    pub(super) other_database: Option<String>,
    pub(super) rows: RowHandling,
    /// Whether `standard_conforming_strings` is off.
    has_backslash_escapes: bool,
}

/// Determines whether the proxy parses and keeps result rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum RowHandling {
    #[default]
    Ignored,
    /// The rows are parsed.
    Parsed,
    /// The rows are parsed and also stored with each statement.
    Kept,
}

impl PgSession {
    /// Handles a `ParameterStatus`.
    pub(super) fn on_parameter_status(&mut self, body: &[u8]) {
        let mut body = Body::new(b'S', body);
        if let (Ok(b"standard_conforming_strings"), Ok(value)) =
            (body.text("the name"), body.text("the value"))
        {
            self.has_backslash_escapes = value == b"off";
        }
    }
}

/// A client message that the server responds to.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    Parse,
    Bind,
    Close,
    DescribeStatement(Vec<u8>),
    DescribePortal,
    Execute(Execution),
    /// A simple query with the statements that it executes.
    Query(VecDeque<Execution>),
    Function(Execution),
    Sync,
}

impl Step {}

/// Indicates whether a reply is complete after its latest frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    More,
    /// The server expects `COPY` data from the client.
    CopyIn,
    Complete,
}

/// A segment and the state of its reply.
#[derive(Debug)]
pub(super) struct RoundTrip {
    pub(super) end: SegmentEnd,
    /// The steps that the server has not responded to yet. `answered` is the number of steps that
    /// it has responded to.
    steps: VecDeque<Step>,
    answered: usize,
    /// The statements that the transaction executed before this round trip.
    earlier: Statements,
    tags: Vec<String>,
    error: Option<SqlError>,
    durable: Vec<Statement>,
    status: Option<TransactionStatus>,
    /// The parser for the current `COPY`.
    rows: Option<RowReader>,
    /// The columns of the current result set.
    columns: Option<Columns>,
    /// The columns that earlier round trips have described, by the index of their step.
    described: HashMap<usize, Columns>,
    returned: ReturnedValues,
    /// The result rows of the current statement.
    kept_rows: Vec<ReturnedRow>,
    is_complete: bool,
}

impl RoundTrip {
    /// Starts a round trip. Looks up the segment's statement and portal names in `session`.
    pub(super) fn begin(segment: &Segment, session: &mut PgSession) -> Result<Self, MalformedPg> {
        let earlier = session.transaction.statements();
        let names = &mut session.names;
        names.begin_segment();
        let mut steps = VecDeque::new();
        let mut described = HashMap::new();
        for message in segment.messages() {
            let message = message?;
            if session.skipping && message != Message::Sync {
                continue;
            }
            let step = steps.len();
            steps.push_back(match message {
                Message::Parse { name, sql, oids } => {
                    names.parse(step, name, sql, oids);
                    Step::Parse
                }
                Message::Bind {
                    portal,
                    statement,
                    values,
                    formats,
                } => {
                    names.bind(step, portal, statement, &values, formats);
                    Step::Bind
                }
                Message::Close { target, name } => {
                    names.close(step, target, name);
                    Step::Close
                }
                Message::Describe {
                    target: Target::Statement,
                    name,
                } => Step::DescribeStatement(name.to_vec()),
                Message::Describe {
                    target: Target::Portal,
                    ..
                } => Step::DescribePortal,
                Message::Execute { portal } => {
                    described.extend(names.columns_of(portal).map(|columns| (step, columns)));
                    Step::Execute(names.resolve_portal(portal))
                }
                Message::Query { sql } => {
                    let text = String::from_utf8_lossy(sql);
                    let statements = split(&text, !session.has_backslash_escapes);
                    Step::Query(names.resolve_simple_query(statements.into_iter()))
                }
                Message::Function { oid, values } => {
                    let binds = values.into_iter().map(|raw| value::decode(0, raw));
                    let label = format!("(function {oid})");
                    Step::Function(Execution::unknown(label, binds.collect()))
                }
                Message::Sync => Step::Sync,
                Message::Other => continue,
            });
        }
        // The server does not respond to `Terminate` or to messages that it skips.
        let is_complete = steps.is_empty() || segment.end == SegmentEnd::Terminate;
        Ok(Self {
            end: segment.end,
            steps,
            answered: 0,
            earlier,
            tags: Vec::new(),
            error: None,
            durable: Vec::new(),
            status: None,
            rows: None,
            columns: None,
            described,
            returned: ReturnedValues::default(),
            kept_rows: Vec::new(),
            is_complete,
        })
    }

    /// Returns the request for the interceptor, or `None` if the round trip executes nothing.
    pub(super) fn request(&self, session: &PgSession) -> Option<SqlRequest> {
        let transaction = &session.transaction;
        let ends = self.end != SegmentEnd::Flush;
        let statements: Vec<_> = self
            .executions()
            .map(|execution| execution.statement.clone())
            .collect();
        let ends_implicit =
            self.end == SegmentEnd::Sync && transaction.awaits_sync() && !session.skipping;
        if (statements.is_empty() && !ends_implicit) || self.end == SegmentEnd::Terminate {
            return None;
        }
        let second_phase = self
            .executions()
            .filter_map(|execution| match &execution.kind {
                StatementKind::CommitPrepared(name) => Some(session.prepared.get(name)),
                _ => None,
            });
        let mut earlier = self.earlier.clone();
        earlier.extend(second_phase.flatten());
        Some(SqlRequest {
            statements,
            transaction: earlier,
            commits: transaction.commits(self.executions().map(|execution| &execution.kind), ends),
            other_database: session.other_database.clone(),
        })
    }

    /// Extends this round trip with a `Sync` that the client sent after its `COPY` data. Otherwise,
    /// that `Sync` would start a separate round trip.
    pub(super) fn extend_to_sync(&mut self) {
        self.end = SegmentEnd::Sync;
        self.steps.push_back(Step::Sync);
    }

    /// Parses row data that the client sent for the current `COPY`.
    pub(super) fn on_copy_data(&mut self, rows: &[u8]) {
        if let Some(reader) = &mut self.rows {
            reader.push(rows);
        }
    }

    /// Returns the statements of this round trip that the server has not completed yet, in order.
    pub(super) fn executions(&self) -> impl Iterator<Item = &Execution> {
        self.steps.iter().flat_map(|step| match step {
            Step::Execute(execution) | Step::Function(execution) => {
                std::slice::from_ref(execution).iter().chain(&[])
            }
            Step::Query(statements) => {
                let (front, back) = statements.as_slices();
                front.iter().chain(back)
            }
            _ => [].iter().chain(&[]),
        })
    }

    /// Updates `session` just before the round trip is forwarded. A simple query makes the server
    /// drop the unnamed prepared statement.
    pub(super) fn on_forward(&self, session: &mut PgSession) {
        if self.steps.iter().any(|step| matches!(step, Step::Query(_))) {
            session.names.drop_unnamed();
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the parts of the reply that are needed to track queue tables. The values of the
    /// result rows are moved into the summary, so call this only once.
    pub(super) fn take_summary(&mut self) -> ReplySummary {
        let status = self.status.unwrap_or(TransactionStatus::Open);
        ReplySummary {
            ended: status != TransactionStatus::Open || !self.durable.is_empty(),
            open: status == TransactionStatus::Open,
            returned: std::mem::take(&mut self.returned),
            tags: self.tags.clone(),
        }
    }

    pub(super) fn error(&self) -> Option<&SqlError> {
        self.error.as_ref()
    }

    /// Returns the completed reply. After a `Flush`, the server sends no transaction status. The
    /// transaction then counts as open, or as failed if there was an error.
    pub(super) fn reply(&self) -> SqlReply {
        let unreported = if self.error.is_some() {
            TransactionStatus::Failed
        } else {
            TransactionStatus::Open
        };
        SqlReply {
            tags: self.tags.clone(),
            error: self.error.clone(),
            status: self.status.unwrap_or(unreported),
            durable: self.durable.clone(),
            effects: Vec::new(),
            is_in_doubt: false,
        }
    }

    /// Processes one frame of the reply.
    pub(in crate::proxy) fn on_frame(
        &mut self,
        tag: u8,
        body: &[u8],
        session: &mut PgSession,
    ) -> Result<Progress, MalformedPg> {
        let progress = self.handle_frame(tag, body, session)?;
        self.is_complete |= progress == Progress::Complete;
        Ok(progress)
    }

    fn handle_frame(
        &mut self,
        tag: u8,
        body: &[u8],
        session: &mut PgSession,
    ) -> Result<Progress, MalformedPg> {
        if tag != b'D' || session.rows != RowHandling::Ignored || self.is_inserting() {
            self.read_rows(tag, body, session)?;
        }
        match (tag, self.steps.front_mut()) {
            (b'D', Some(Step::Execute(execution))) => {
                execution.returned += 1;
                return Ok(Progress::More);
            }
            (b'D' | b'd' | b'A' | b'N', _) => return Ok(Progress::More),
            (b'S', _) => session.on_parameter_status(body),
            (b'1', Some(Step::Parse))
            | (b'2', Some(Step::Bind))
            | (b'3', Some(Step::Close))
            | (b'T' | b'n', Some(Step::DescribeStatement(_) | Step::DescribePortal))
            | (b'I' | b's', Some(Step::Execute(_))) => {
                let suspended = tag == b's';
                if let (Some(Step::Execute(mut execution)), true) = (self.advance(), suspended) {
                    execution.statement.returned = self.take_kept();
                    session.transaction.on_suspended(execution);
                }
            }
            (b't', Some(Step::DescribeStatement(name))) => {
                let mut body = Body::new(tag, body);
                let count = body.u16("the type count")?;
                let oids = (0..count)
                    .map(|_| body.u32("a type"))
                    .collect::<Result<_, MalformedPg>>()?;
                session.names.set_parameter_types(name, oids);
            }
            (b'C', _) => {
                let tag = lossy(Body::new(tag, body).text("the command tag")?);
                self.command_complete(tag, session);
            }
            (b'V', Some(Step::Function(execution))) => {
                let execution = execution.clone();
                self.on_completed(execution, "", session);
            }
            (b'G', step) => {
                let format = match step {
                    Some(Step::Execute(execution)) => copy_format(&execution.kind),
                    Some(Step::Query(statements)) => statements
                        .front()
                        .and_then(|execution| copy_format(&execution.kind)),
                    _ => None,
                };
                self.rows = format.map(RowReader::new);
                return Ok(Progress::CopyIn);
            }
            (b'W', _) => return Err(MalformedPg::Replication),
            (b'E', _) => return Ok(self.on_error(frame::read_error(body), session)),
            (b'Z', _) => {
                let status = match Body::new(tag, body).byte("the status")? {
                    b'T' => TransactionStatus::Open,
                    b'E' => TransactionStatus::Failed,
                    _ => TransactionStatus::Idle,
                };
                self.steps.clear();
                self.status = Some(status);
                session.skipping = false;
                session
                    .transaction
                    .on_ready(status, self.error.is_some(), &mut self.durable);
                if status == TransactionStatus::Idle {
                    session.names.drop_portals();
                }
                return Ok(Progress::Complete);
            }
            _ => {}
        }
        let is_complete = self.end == SegmentEnd::Flush && self.steps.is_empty();
        Ok(if is_complete {
            Progress::Complete
        } else {
            Progress::More
        })
    }

    fn command_complete(&mut self, tag: String, session: &mut PgSession) {
        let execution = match self.steps.front_mut() {
            Some(Step::Query(statements)) => statements.pop_front(),
            Some(Step::Execute(_)) => match self.advance() {
                Some(Step::Execute(execution)) => Some(execution),
                _ => None,
            },
            _ => None,
        };
        if let Some(mut execution) = execution {
            let rows = self.rows.take().map(RowReader::finish);
            execution.statement.copied_rows = rows.map(Arc::new);
            execution.statement.returned = self.take_kept();
            self.on_completed(execution, &tag, session);
        }
        self.tags.push(tag);
    }

    /// Parses row descriptions and data rows.
    fn read_rows(
        &mut self,
        tag: u8,
        body: &[u8],
        session: &mut PgSession,
    ) -> Result<(), MalformedPg> {
        match (tag, self.steps.front()) {
            (b'T', Some(Step::DescribeStatement(name))) => {
                session.names.set_columns(name, Columns::parse(body)?);
            }
            (b'T', _) => self.columns = Some(Columns::parse(body)?),
            (b'D', _) => {
                let described = self.described.get(&self.answered);
                if let Some(columns) = self.columns.as_ref().or(described) {
                    let row = columns.values(body)?;
                    if session.rows == RowHandling::Kept || self.is_inserting() {
                        self.kept_rows.push(row.clone());
                    }
                    for (column, value) in row {
                        self.returned.push(column, value);
                    }
                }
            }
            (b'C' | b'n', _) => self.columns = None,
            _ => {}
        }
        Ok(())
    }

    /// Returns whether the server is answering an insert, whose rows hold the keys that it generated.
    fn is_inserting(&self) -> bool {
        let execution = match self.steps.front() {
            Some(Step::Execute(execution)) => Some(execution),
            Some(Step::Query(executions)) => executions.front(),
            _ => None,
        };
        execution.is_some_and(|execution| execution.statement.is_insert())
    }

    fn take_kept(&mut self) -> Option<Arc<[ReturnedRow]>> {
        (!self.kept_rows.is_empty()).then(|| std::mem::take(&mut self.kept_rows).into())
    }

    fn advance(&mut self) -> Option<Step> {
        self.answered += 1;
        self.steps.pop_front()
    }

    fn on_completed(&mut self, execution: Execution, tag: &str, session: &mut PgSession) {
        session.names.on_completed(&execution);
        match &execution.kind {
            // The tag is `ROLLBACK` if the transaction had already failed.
            StatementKind::PrepareTransaction(name) if tag != "ROLLBACK" => {
                session
                    .prepared
                    .put(name, session.transaction.take_prepared());
            }
            StatementKind::CommitPrepared(name) => self.durable.extend(session.prepared.take(name)),
            StatementKind::RollbackPrepared(name) => drop(session.prepared.take(name)),
            _ => {}
        }
        session
            .transaction
            .on_completed(execution, tag, &mut self.durable);
    }

    fn on_error(&mut self, error: SqlError, session: &mut PgSession) -> Progress {
        session.names.undo_from(self.answered);
        self.error.get_or_insert(error);
        // After an error, the extended protocol skips all messages up to the next `Sync`.
        let simple = matches!(self.steps.front(), Some(Step::Query(_) | Step::Function(_)));
        let has_sync = self.end == SegmentEnd::Sync;
        self.steps.clear();
        if simple || has_sync {
            Progress::More
        } else {
            session.skipping = true;
            Progress::Complete
        }
    }
}

fn copy_format(kind: &StatementKind) -> Option<CopyFormat> {
    match kind {
        StatementKind::CopyIn(format) => Some(*format),
        _ => None,
    }
}
