//! Tracks one round trip: the steps that a segment requests and the progress of the reply.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use rehearsal_core::sql::{CopyFormat, StatementKind, split};

use super::call::ReturnedRow;
use super::columns::Columns;
use super::copied::RowReader;
use super::frame::{self, Body, MalformedPg, lossy};
use super::message::{Message, Target};
use super::names::{Executed, SessionNames};
use super::segment::{Segment, SegmentEnd};
use super::shared::PreparedTransactions;
use super::transaction::Transaction;
use super::{PgError, PgReply, PgRequest, Statement, Statements, TransactionStatus, value};
use crate::proxy::table::{Returned, Seen};

/// The state that a connection keeps between round trips.
#[derive(Debug, Default)]
pub(super) struct PgSession {
    pub(super) names: SessionNames,
    pub(super) transaction: Transaction,
    /// Whether the server is skipping all messages up to the next `Sync`.
    pub(super) skipping: bool,
    pub(super) prepared: PreparedTransactions,
    /// The session's database, if it is not the declared one.
    pub(super) elsewhere: Option<String>,
    pub(super) rows: RowHandling,
    /// Whether `standard_conforming_strings` is off.
    backslashes: bool,
}

/// The amount of processing that result rows need.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum RowHandling {
    #[default]
    Passed,
    /// Their values are parsed.
    Read,
    /// Their values are parsed and also stored with each statement.
    Kept,
}

impl PgSession {
    /// Handles a `ParameterStatus`.
    pub(super) fn parameter(&mut self, body: &[u8]) {
        let mut body = Body::new(b'S', body);
        if let (Ok(b"standard_conforming_strings"), Ok(value)) =
            (body.text("the name"), body.text("the value"))
        {
            self.backslashes = value == b"off";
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
    Execute(Executed),
    /// A simple query with the statements that it executes.
    Query(VecDeque<Executed>),
    Function(Executed),
    Sync,
}

impl Step {
    /// Returns the tag of the frame that completes this step.
    fn answer(&self) -> u8 {
        match self {
            Self::Parse => b'1',
            Self::Bind => b'2',
            Self::Close => b'3',
            Self::DescribeStatement(_) => b't',
            Self::DescribePortal => b'n',
            Self::Execute(_) => b'C',
            Self::Query(_) => b'Q',
            Self::Function(_) => b'V',
            Self::Sync => b'Z',
        }
    }
}

/// The state of a reply after a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    More,
    /// The server expects `COPY` data from the client.
    CopyIn,
    Whole,
}

/// A segment and the state of its reply.
#[derive(Debug)]
pub(super) struct RoundTrip {
    pub(super) end: SegmentEnd,
    /// The steps that have no response yet. The first one has the index `answered`.
    steps: VecDeque<Step>,
    answered: usize,
    /// The statements that the transaction executed before this round trip.
    earlier: Statements,
    /// The tag that completes each step, for building a fake success reply.
    shape: Vec<u8>,
    tags: Vec<String>,
    error: Option<PgError>,
    durable: Vec<Statement>,
    status: Option<TransactionStatus>,
    /// The parser for the current `COPY`.
    rows: Option<RowReader>,
    /// The columns of the current result set.
    columns: Option<Columns>,
    returned: Returned,
    /// The result rows of the current statement.
    kept: Vec<ReturnedRow>,
    whole: bool,
}

impl RoundTrip {
    /// Resolves a segment's messages against the session.
    pub(super) fn begin(segment: &Segment, session: &mut PgSession) -> Result<Self, MalformedPg> {
        let earlier = session.transaction.statements();
        let names = &mut session.names;
        names.begin_segment();
        let mut steps = VecDeque::new();
        let mut shape = Vec::with_capacity(8);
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
                Message::Execute { portal } => Step::Execute(names.executed(portal)),
                Message::Query { sql } => {
                    let text = String::from_utf8_lossy(sql);
                    let statements = split(&text, !session.backslashes);
                    Step::Query(names.simple(statements.into_iter()))
                }
                Message::Function { oid, values } => {
                    let binds = values.into_iter().map(|read| value::read(0, read));
                    let what = format!("(function {oid})");
                    Step::Function(Executed::unknown(what, binds.collect()))
                }
                Message::Sync => Step::Sync,
                Message::Other => continue,
            });
            shape.extend(steps.back().map(Step::answer));
        }
        // The server does not respond to `Terminate` or to messages that it skips.
        let whole = steps.is_empty() || segment.end == SegmentEnd::Terminate;
        Ok(Self {
            end: segment.end,
            steps,
            answered: 0,
            earlier,
            shape,
            tags: Vec::new(),
            error: None,
            durable: Vec::new(),
            status: None,
            rows: None,
            columns: None,
            returned: Returned::default(),
            kept: Vec::new(),
            whole,
        })
    }

    /// Builds a success reply with the given command tags and no rows.
    pub(super) fn success(&self, reply: &PgReply) -> BytesMut {
        let mut answer = BytesMut::new();
        let mut tags = reply.tags.iter().map(String::as_str);
        let put_tag = |answer: &mut BytesMut, tag: &str| {
            frame::put(answer, b'C', |body| frame::put_text(body, tag));
        };
        for part in &self.shape {
            match part {
                b't' => {
                    frame::put(&mut answer, b't', |body| body.put_u16(0));
                    frame::put(&mut answer, b'n', |_| {});
                }
                b'C' => put_tag(&mut answer, tags.next().unwrap_or_default()),
                b'Q' => tags.by_ref().for_each(|tag| put_tag(&mut answer, tag)),
                b'V' => frame::put(&mut answer, b'V', |body| body.put_i32(-1)),
                b'Z' => {}
                tag => frame::put(&mut answer, *tag, |_| {}),
            }
        }
        if self.end != SegmentEnd::Flush {
            frame::put_ready(&mut answer, reply.status);
        }
        answer
    }

    /// Returns the request for the interceptor, or `None` if the round trip executes nothing.
    pub(super) fn request(&self, session: &PgSession) -> Option<PgRequest> {
        let transaction = &session.transaction;
        let ends = self.end != SegmentEnd::Flush;
        let statements: Vec<_> = self.executed().map(|it| it.statement.clone()).collect();
        let ends_implicit =
            self.end == SegmentEnd::Sync && transaction.awaits_sync() && !session.skipping;
        if (statements.is_empty() && !ends_implicit) || self.end == SegmentEnd::Terminate {
            return None;
        }
        let second_phase = self.executed().filter_map(|it| match &it.kind {
            StatementKind::CommitPrepared(name) => Some(session.prepared.get(name)),
            _ => None,
        });
        let mut earlier = self.earlier.clone();
        earlier.extend(second_phase.flatten());
        Some(PgRequest {
            statements,
            transaction: earlier,
            commits: transaction.commits(self.executed().map(|it| &it.kind), ends),
            elsewhere: session.elsewhere.clone(),
        })
    }

    /// Extends the round trip to include a `Sync` that would otherwise be separate.
    pub(super) fn synced(&mut self) {
        self.end = SegmentEnd::Sync;
        self.steps.push_back(Step::Sync);
    }

    /// Records data of the current `COPY`.
    pub(super) fn copying(&mut self, rows: &[u8]) {
        if let Some(reader) = &mut self.rows {
            reader.push(rows);
        }
    }

    /// Returns the pending executions, in order.
    pub(super) fn executed(&self) -> impl Iterator<Item = &Executed> {
        self.steps.iter().flat_map(|step| match step {
            Step::Execute(executed) | Step::Function(executed) => {
                std::slice::from_ref(executed).iter().chain(&[])
            }
            Step::Query(statements) => {
                let (front, back) = statements.as_slices();
                front.iter().chain(back)
            }
            _ => [].iter().chain(&[]),
        })
    }

    /// Updates the session just before forwarding. A simple query replaces the unnamed statement.
    pub(super) fn forwarded(&self, session: &mut PgSession) {
        if self.steps.iter().any(|step| matches!(step, Step::Query(_))) {
            session.names.simple_query();
        }
    }

    pub(super) fn is_whole(&self) -> bool {
        self.whole
    }

    /// Returns the summary that the table watcher needs, and moves the returned values into it.
    pub(super) fn seen(&mut self) -> Seen {
        let status = self.status.unwrap_or(TransactionStatus::Open);
        Seen {
            ended: status != TransactionStatus::Open || !self.durable.is_empty(),
            open: status == TransactionStatus::Open,
            returned: std::mem::take(&mut self.returned),
        }
    }

    pub(super) fn error(&self) -> Option<&PgError> {
        self.error.as_ref()
    }

    /// Returns the completed reply. No status is sent between `Flush` and `Sync`, so the implicit
    /// transaction counts as open.
    pub(super) fn reply(&self) -> PgReply {
        let unreported = if self.error.is_some() {
            TransactionStatus::Failed
        } else {
            TransactionStatus::Open
        };
        PgReply {
            tags: self.tags.clone(),
            error: self.error.clone(),
            status: self.status.unwrap_or(unreported),
            durable: self.durable.clone(),
            effects: Vec::new(),
        }
    }

    /// Processes one frame of the reply.
    pub(in crate::proxy) fn frame(
        &mut self,
        tag: u8,
        body: &[u8],
        session: &mut PgSession,
    ) -> Result<Progress, MalformedPg> {
        let progress = self.note(tag, body, session)?;
        self.whole |= progress == Progress::Whole;
        Ok(progress)
    }

    fn note(
        &mut self,
        tag: u8,
        body: &[u8],
        session: &mut PgSession,
    ) -> Result<Progress, MalformedPg> {
        if session.rows != RowHandling::Passed {
            self.read_rows(tag, body, session)?;
        }
        match (tag, self.steps.front_mut()) {
            (b'D', Some(Step::Execute(executed))) => {
                executed.returned += 1;
                return Ok(Progress::More);
            }
            (b'D' | b'd' | b'A' | b'N', _) => return Ok(Progress::More),
            (b'S', _) => session.parameter(body),
            (b'1', Some(Step::Parse))
            | (b'2', Some(Step::Bind))
            | (b'3', Some(Step::Close))
            | (b'T' | b'n', Some(Step::DescribeStatement(_) | Step::DescribePortal))
            | (b'I' | b's', Some(Step::Execute(_))) => {
                let suspended = tag == b's';
                if let (Some(Step::Execute(mut executed)), true) = (self.advance(), suspended) {
                    executed.statement.returned = self.take_kept();
                    session.transaction.suspended(executed);
                }
            }
            (b't', Some(Step::DescribeStatement(name))) => {
                let mut body = Body::new(tag, body);
                let count = body.u16("the type count")?;
                let oids = (0..count)
                    .map(|_| body.u32("a type"))
                    .collect::<Result<_, MalformedPg>>()?;
                session.names.described(name, oids);
            }
            (b'C', _) => {
                let tag = lossy(Body::new(tag, body).text("the command tag")?);
                self.command_complete(tag, session);
            }
            (b'V', Some(Step::Function(executed))) => {
                let executed = executed.clone();
                self.completed(executed, "", session);
            }
            (b'G', step) => {
                let format = match step {
                    Some(Step::Execute(executed)) => copy_format(&executed.kind),
                    Some(Step::Query(statements)) => {
                        statements.front().and_then(|it| copy_format(&it.kind))
                    }
                    _ => None,
                };
                self.rows = format.map(RowReader::new);
                return Ok(Progress::CopyIn);
            }
            (b'W', _) => return Err(MalformedPg::Replication),
            (b'E', _) => return Ok(self.failed(frame::read_error(body), session)),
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
                    .ready(status, self.error.is_some(), &mut self.durable);
                if status == TransactionStatus::Idle {
                    session.names.transaction_ended();
                }
                return Ok(Progress::Whole);
            }
            _ => {}
        }
        let whole = self.end == SegmentEnd::Flush && self.steps.is_empty();
        Ok(if whole {
            Progress::Whole
        } else {
            Progress::More
        })
    }

    fn command_complete(&mut self, tag: String, session: &mut PgSession) {
        let executed = match self.steps.front_mut() {
            Some(Step::Query(statements)) => statements.pop_front(),
            Some(Step::Execute(_)) => match self.advance() {
                Some(Step::Execute(executed)) => Some(executed),
                _ => None,
            },
            _ => None,
        };
        if let Some(mut executed) = executed {
            let rows = self.rows.take().map(RowReader::finish);
            executed.statement.copied = rows.map(Arc::new);
            executed.statement.returned = self.take_kept();
            self.completed(executed, &tag, session);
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
                session.names.described_rows(name, Columns::read(body)?);
            }
            (b'T', _) => self.columns = Some(Columns::read(body)?),
            (b'D', step) => {
                let described = match step {
                    Some(Step::Execute(executed)) => executed.columns.as_ref(),
                    _ => None,
                };
                if let Some(columns) = self.columns.as_ref().or(described) {
                    let row = columns.values(body)?;
                    if session.rows == RowHandling::Kept {
                        self.kept.push(row.clone());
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

    fn take_kept(&mut self) -> Option<Arc<[ReturnedRow]>> {
        (!self.kept.is_empty()).then(|| std::mem::take(&mut self.kept).into())
    }

    fn advance(&mut self) -> Option<Step> {
        self.answered += 1;
        self.steps.pop_front()
    }

    fn completed(&mut self, executed: Executed, tag: &str, session: &mut PgSession) {
        session.names.completed(&executed);
        match &executed.kind {
            // The tag is `ROLLBACK` if the transaction had already failed.
            StatementKind::PrepareTransaction(name) if tag != "ROLLBACK" => {
                session.prepared.put(name, session.transaction.prepared());
            }
            StatementKind::CommitPrepared(name) => self.durable.extend(session.prepared.take(name)),
            StatementKind::RollbackPrepared(name) => drop(session.prepared.take(name)),
            _ => {}
        }
        session
            .transaction
            .completed(executed, tag, &mut self.durable);
    }

    fn failed(&mut self, error: PgError, session: &mut PgSession) -> Progress {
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
            Progress::Whole
        }
    }
}

fn copy_format(kind: &StatementKind) -> Option<CopyFormat> {
    match kind {
        StatementKind::CopyIn(format) => Some(*format),
        _ => None,
    }
}
