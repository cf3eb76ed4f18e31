//! Following the answer of a round trip, frame by frame.

use std::sync::Arc;

use rehearsal_core::sql::{CopyFormat, StatementKind};

use super::super::call::ReturnedRow;
use super::super::columns::Columns;
use super::super::copied::RowReader;
use super::super::frame::{self, Body, MalformedPg, lossy};
use super::super::names::Executed;
use super::super::segment::SegmentEnd;
use super::super::{PgError, TransactionStatus};
use super::{PgSession, Progress, RoundTrip, RowHandling, Step};

impl RoundTrip {
    /// Takes note of one frame of the answer.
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
                let count = body.u16("the count of types")?;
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

    /// Reads what rows consist of, and their values.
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
            // A transaction that had failed is rolled back, as the tag says.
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
        // After an error the extended protocol skips up to the next Sync, whatever comes.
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
