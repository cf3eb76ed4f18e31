//! Finds the statements in a command, and which statements a response has made durable.
//!
//! MySQL makes data durable without `COMMIT` in several ways:
//!
//! | Event | How it shows |
//! |---|---|
//! | A statement under autocommit, or `SET autocommit = 1` | The response has no `IN_TRANS` flag. |
//! | `BEGIN` inside a transaction, `LOCK TABLES` | Only in the statement, because the flag stays. |
//! | DDL, even if it fails | An error has no flags, so the proxy asks for them with a ping. |
//! | A write outside InnoDB, a procedure, XA, several statements at once | Not at all. |
//!
//! A call in the last row is *in doubt*. It keeps its own crash point, because merging it with another
//! could hide a bug.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use mysql_common::constants::{ColumnFlags, ColumnType, StatusFlags};
use mysql_common::io::ParseBuf;
use rehearsal_core::sql::may_write;
use rehearsal_core::sql::{Lexer, MySqlDialect, StatementKind, split};
use rehearsal_core::state::text;
use rehearsal_sql::table::{ReplySummary, ReturnedValues};
use rehearsal_sql::{
    Bind, Execution, ReturnedRow, SqlReply, SqlRequest, Statement, Transaction, TransactionStatus,
};

use super::Shared;
use crate::client::quote_name;
use crate::packet::{self, Malformed, command};
use crate::response::{Outcome, Response, binary_row, binary_value, has_bit, text_row};

/// The first words of the statements that commit the open transaction before they run. See
/// "Statements That Cause an Implicit Commit" in MySQL's manual.
const COMMITTING_VERBS: &str = "alter analyze check create drop flush grant install lock optimize rename repair reset revoke truncate uninstall";
/// The first words of the statements that run others, which the proxy does not see.
const OPAQUE_VERBS: &str = "call execute xa for if loop repeat while";
/// Enough for any batch of jobs, and little enough to keep in memory.
const MAX_KEPT_ROWS: usize = 10_000;
/// The bytes of an execution before its parameters: the command, an ID, flags and a count.
const EXECUTE_HEADER_LEN: usize = 10;

/// What a statement does to the transaction, apart from its [`StatementKind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Plain,
    /// `SET` or `USE`, which only configures the session.
    Setting,
    /// Commits the open transaction before it runs. See `COMMITTING_VERBS`.
    Committing,
    /// Runs other statements, which the proxy does not see.
    Opaque,
}

#[derive(Debug, Default)]
struct Prepared {
    steps: Vec<(Execution, Class)>,
    parameters: usize,
    /// Two bytes for each parameter. A client sends them only when they change.
    types: Vec<u8>,
    /// Whether the server has not seen `types`, because the proxy has rejected their execution.
    has_unsent_types: bool,
    /// The values that were sent in pieces, by position.
    long_data: BTreeMap<usize, Vec<u8>>,
}

/// A command and its response.
#[derive(Debug)]
pub(super) struct Exchange {
    /// The command as the server gets it.
    pub(super) payload: Vec<u8>,
    pub(super) response: Response,
    steps: Vec<(Execution, Class)>,
    /// The prepared statement that is executed, and whether some of its values were sent ahead.
    pub(super) executed: Option<(u32, bool)>,
}

impl Exchange {
    pub(super) fn kinds(&self) -> impl Iterator<Item = &StatementKind> {
        self.steps.iter().map(|(execution, _)| &execution.kind)
    }
}

pub(super) struct Session {
    transaction: Transaction,
    /// The flags in the latest response.
    pub(super) status: StatusFlags,
    has_ansi_quotes: bool,
    /// Whether a count includes the rows that a statement has left unchanged.
    counts_found_rows: bool,
    /// The database that replaces any other that the client selects.
    forced_database: Option<String>,
    has_other_engines: Arc<AtomicBool>,
    /// Whether result rows are needed, to capture their values or to track a queue table.
    pub(super) reads_rows: bool,
    prepared: HashMap<u32, Prepared>,
}

impl Session {
    pub(super) fn new(
        shared: &Shared,
        status: StatusFlags,
        counts_found_rows: bool,
        forced_database: Option<String>,
    ) -> Self {
        Self {
            transaction: Transaction::default(),
            status,
            has_ansi_quotes: false,
            counts_found_rows,
            forced_database,
            has_other_engines: Arc::clone(&shared.has_other_engines),
            reads_rows: shared.watcher.has_queues(),
            prepared: HashMap::new(),
        }
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.status.contains(StatusFlags::SERVER_STATUS_IN_TRANS)
    }

    /// Returns whether the next statement is a transaction of its own.
    pub(super) fn commits_by_itself(&self) -> bool {
        self.status.contains(StatusFlags::SERVER_STATUS_AUTOCOMMIT) && !self.is_in_transaction()
    }

    /// Reads a command.
    pub(super) fn begin(&mut self, mut payload: Vec<u8>) -> Result<Exchange, Malformed> {
        let (&kind, rest) = payload
            .split_first()
            .ok_or(Malformed("the command is empty"))?;
        let mut fields = ParseBuf(rest);
        let mut steps = Vec::new();
        let mut executed = None;
        match (kind, &self.forced_database) {
            (command::QUERY | command::PREPARE, forced) => {
                steps = self.read_statements(rest);
                if let (Some(name), [(only, _)]) = (forced, &steps[..])
                    && word(&only.statement, 0) == "use"
                {
                    payload = [&[kind], format!("use {}", quote_name(name)).as_bytes()].concat();
                }
            }
            (command::INIT_DB, Some(name)) => payload = [&[kind], name.as_bytes()].concat(),
            // The user stays the harness's, and pools send this only to get a clean session.
            (command::CHANGE_USER, _) => payload = vec![command::RESET_CONNECTION],
            (command::BINLOG_DUMP | command::BINLOG_DUMP_GTID, _) => {
                return Err(Malformed("replication is not supported"));
            }
            (command::EXECUTE | command::SEND_LONG_DATA | command::RESET | command::CLOSE, _) => {
                let id = fields
                    .checked_eat_u32_le()
                    .ok_or(Malformed("the statement ID is missing"))?;
                match (kind, self.prepared.get_mut(&id)) {
                    // The server reports the unknown statement.
                    (_, None) => {}
                    (command::EXECUTE, Some(prepared)) => {
                        executed = Some((id, !prepared.long_data.is_empty()));
                        let binds = prepared
                            .read_binds(&mut payload)
                            .ok_or(Malformed("the parameters do not fit the statement"))?;
                        steps.clone_from(&prepared.steps);
                        if let Some((first, _)) = steps.first_mut() {
                            first.statement.binds = binds;
                        }
                    }
                    (command::SEND_LONG_DATA, Some(prepared)) => {
                        let position = fields
                            .checked_eat_u16_le()
                            .ok_or(Malformed("the parameter's position is missing"))?;
                        prepared
                            .long_data
                            .entry(position.into())
                            .or_default()
                            .extend(fields.0);
                    }
                    (command::RESET, Some(prepared)) => prepared.long_data.clear(),
                    _ => drop(self.prepared.remove(&id)),
                }
            }
            _ => {}
        }
        let response = Response::to(payload[0], if self.reads_rows { MAX_KEPT_ROWS } else { 0 });
        Ok(Exchange {
            payload,
            response,
            steps,
            executed,
        })
    }

    fn read_statements(&self, sql: &[u8]) -> Vec<(Execution, Class)> {
        let dialect = MySqlDialect {
            has_plain_backslashes: self
                .status
                .contains(StatusFlags::SERVER_STATUS_NO_BACKSLASH_ESCAPES),
            has_ansi_quotes: self.has_ansi_quotes,
        };
        let sql = dialect.standardize(sql);
        let statements = split(&sql, true).into_iter().map(|text| {
            let statement = Statement::new(text, Vec::new());
            let mut kind = StatementKind::parse(text);
            let is_in = |list: &str, verb: &str| list.split(' ').any(|listed| listed == verb);
            let class = match (&*word(&statement, 0), &*word(&statement, 1)) {
                ("create" | "drop", "temporary") | ("drop", "prepare") => Class::Plain,
                // MariaDB's `BEGIN NOT ATOMIC` starts a block, and not a transaction.
                ("begin", "not") => {
                    kind = StatementKind::Plain;
                    Class::Opaque
                }
                // MariaDB's `SET STATEMENT … FOR` runs another statement.
                ("set", "statement") => Class::Opaque,
                ("set" | "use", _)
                    if !statement.sql.contains('(') || statement.sql.contains("sql_mode") =>
                {
                    Class::Setting
                }
                (verb, _) if is_in(COMMITTING_VERBS, verb) => Class::Committing,
                (verb, _) if is_in(OPAQUE_VERBS, verb) => Class::Opaque,
                _ => Class::Plain,
            };
            (Execution::new(statement, kind), class)
        });
        statements.collect()
    }

    /// Returns the call that `exchange` is, if it is one.
    ///
    /// A command is not a call if it only prepares a statement, has no statement, or only changes
    /// settings without committing.
    pub(super) fn request(&mut self, exchange: &Exchange) -> Option<SqlRequest> {
        let commits = |(execution, class): &(Execution, Class)| match (&execution.kind, class) {
            (StatementKind::Commit { .. }, _) | (_, Class::Committing) => true,
            (StatementKind::Begin, _) => self.is_in_transaction(),
            (_, Class::Setting) => {
                self.is_in_transaction() && has_word(&execution.statement, "autocommit")
            }
            (kind, _) => !kind.is_control() && self.commits_by_itself(),
        };
        let commits = exchange.steps.iter().any(commits);
        let is_routine = !commits
            && exchange
                .steps
                .iter()
                .all(|(_, class)| *class == Class::Setting);
        (!is_routine && exchange.payload[0] != command::PREPARE).then(|| SqlRequest {
            statements: exchange
                .steps
                .iter()
                .map(|(execution, _)| execution.statement.clone())
                .collect(),
            transaction: self.transaction.statements(),
            commits,
            other_database: None,
        })
    }

    /// Records that the server has not seen `exchange`.
    pub(super) fn withhold(&mut self, exchange: &Exchange) {
        if let Some(prepared) = exchange
            .executed
            .and_then(|(id, _)| self.prepared.get_mut(&id))
        {
            prepared.has_unsent_types = true;
        }
    }

    /// Processes a complete response. After an error, `status` has the flags if they are known.
    pub(super) fn finish(
        &mut self,
        exchange: Exchange,
        status: Option<StatusFlags>,
    ) -> (SqlReply, ReplySummary) {
        let Exchange {
            payload,
            response,
            mut steps,
            ..
        } = exchange;
        if let Some((id, parameters)) = response.prepared {
            let steps = std::mem::take(&mut steps);
            let parameters = parameters.into();
            self.prepared.insert(
                id,
                Prepared {
                    steps,
                    parameters,
                    ..Prepared::default()
                },
            );
        }
        let has_other_engines = self.has_other_engines.load(Ordering::Relaxed);
        // These are the cases in the last row of the table at the top of this file.
        let is_uncertain = |(execution, class): &(Execution, Class)| {
            *class == Class::Opaque
                || (has_other_engines || steps.len() > 1)
                    && !execution.kind.is_control()
                    && may_write(&execution.statement.normalized())
        };
        let mut reply = SqlReply {
            tags: Vec::new(),
            status: TransactionStatus::Idle,
            durable: Vec::new(),
            effects: Vec::new(),
            is_in_doubt: steps.iter().any(is_uncertain),
            error: response.error,
        };
        let mut returned = ReturnedValues::default();
        // Pair each result with its statement. Statements without a result have failed or not run.
        let mut steps = steps.into_iter().peekable();
        for outcome in response.outcomes {
            let rows = read_rows(&outcome, payload[0] == command::EXECUTE);
            rows.iter()
                .flatten()
                .for_each(|(column, value)| returned.push(column, value.clone()));
            // A procedure can return any number of results before its own.
            let step = steps.next_if(|(execution, _)| {
                outcome.columns.is_empty() || word(&execution.statement, 0) != "call"
            });
            if let Some((mut execution, class)) = step {
                execution.statement.returned = (!rows.is_empty()).then(|| rows.into());
                self.complete(execution, class, &outcome, &mut reply);
            }
            self.set_status(
                outcome.status,
                payload[0] == command::RESET_CONNECTION,
                &mut reply,
            );
        }
        if payload[0] == command::RESET_CONNECTION {
            self.prepared.clear();
        }
        if let Some(status) = status
            && reply.error.is_some()
        {
            // DDL has committed before it failed. Any other error can only end a transaction by
            // rolling it back, as a deadlock does.
            let has_committed = steps
                .next()
                .is_some_and(|(_, class)| class == Class::Committing);
            self.set_status(status, !has_committed, &mut reply);
        }
        reply.status = self.transaction.status();
        let open = self.is_in_transaction();
        let summary = ReplySummary {
            ended: !open || !reply.durable.is_empty(),
            open,
            returned,
            tags: reply.tags.clone(),
        };
        (reply, summary)
    }

    /// Records a statement that has succeeded, with the tag that PostgreSQL would give it.
    fn complete(
        &mut self,
        execution: Execution,
        class: Class,
        outcome: &Outcome,
        reply: &mut SqlReply,
    ) {
        let statement = &execution.statement;
        // MySQL commits the open transaction before DDL and before `BEGIN`.
        if class == Class::Committing || execution.kind == StatementKind::Begin {
            let commit = Execution::new(
                Statement::new("commit", Vec::new()),
                StatementKind::Commit { chain: false },
            );
            self.transaction
                .on_completed(commit, "COMMIT", &mut reply.durable);
        }
        if class == Class::Setting && statement.sql.contains("sql_mode") {
            self.has_ansi_quotes = statement
                .sql
                .literals()
                .iter()
                .any(|literal| literal.to_lowercase().contains("ansi"));
        }
        // These engines have no transactions.
        let engines = ["myisam", "aria", "memory", "csv", "archive"];
        if class != Class::Plain && engines.iter().any(|engine| has_word(statement, engine)) {
            self.has_other_engines.store(true, Ordering::Relaxed);
        }
        let verb = word(statement, 0);
        let count = outcome.count;
        let is_upsert = verb == "replace" || verb == "insert" && has_word(statement, "duplicate");
        let tag = match &*verb {
            // The tag has no count if that is not the number of changed rows. A replaced row counts
            // twice, and with `FOUND_ROWS` an unchanged one counts once.
            _ if is_upsert && (count > 1 || count == 1 && self.counts_found_rows) => {
                "INSERT".to_owned()
            }
            "insert" | "replace" | "load" => format!("INSERT {count}"),
            "update" | "delete" => format!("{} {count}", verb.to_uppercase()),
            _ if !outcome.columns.is_empty() => format!("SELECT {count}"),
            "with" => format!("UPDATE {count}"),
            _ if execution.kind == StatementKind::Begin => "BEGIN".to_owned(),
            _ => verb.to_uppercase(),
        };
        if class != Class::Setting {
            self.transaction
                .on_completed(execution, &tag, &mut reply.durable);
        }
        reply.tags.push(tag);
    }

    fn set_status(&mut self, flags: StatusFlags, has_failed: bool, reply: &mut SqlReply) {
        self.status = flags;
        let status = if self.is_in_transaction() {
            TransactionStatus::Open
        } else {
            TransactionStatus::Idle
        };
        self.transaction
            .on_ready(status, has_failed, &mut reply.durable);
    }

    /// Returns an exchange for a statement of the proxy.
    pub(super) fn own(&mut self, sql: &str) -> Exchange {
        self.begin(packet::query(sql))
            .expect("a query is a valid command")
    }
}

impl Prepared {
    /// Reads the parameters of an execution. Adds their types to `payload` if the server lacks them.
    fn read_binds(&mut self, payload: &mut Vec<u8>) -> Option<Vec<Bind>> {
        let mut long_data = std::mem::take(&mut self.long_data);
        if self.parameters == 0 {
            return Some(Vec::new());
        }
        // The header is followed by a bitmap of the null parameters, and then by a byte that is 1
        // if the types follow. `flag` is the position of that byte.
        let flag = EXECUTE_HEADER_LEN + self.parameters.div_ceil(8);
        if std::mem::take(&mut self.has_unsent_types) && *payload.get(flag)? == 0 {
            payload.splice(
                flag..=flag,
                [1].into_iter().chain(self.types.iter().copied()),
            );
        }
        let mut fields = ParseBuf(payload.get(EXECUTE_HEADER_LEN..)?);
        let nulls = fields.checked_eat(self.parameters.div_ceil(8))?;
        if fields.checked_eat_u8()? == 1 {
            self.types = fields.checked_eat(2 * self.parameters)?.to_vec();
        }
        let bind = |position| {
            if let Some(bytes) = long_data.remove(&position) {
                return Some(Bind::Text(text(&bytes)));
            }
            if has_bit(nulls, position) {
                return Some(Bind::Null);
            }
            let [kind, sign] = *self.types.get(2 * position..)?.first_chunk()?;
            let flags = if sign == 0 {
                ColumnFlags::empty()
            } else {
                ColumnFlags::UNSIGNED_FLAG
            };
            binary_value(&mut fields, ColumnType::try_from(kind).ok()?, flags).map(Bind::Text)
        };
        (0..self.parameters).map(bind).collect()
    }
}

/// Returns the result rows. The ID that an insert has generated counts as a row too.
fn read_rows(outcome: &Outcome, is_binary: bool) -> Vec<ReturnedRow> {
    if outcome.insert_id != 0 {
        return vec![vec![("id".to_owned(), outcome.insert_id.to_string())]];
    }
    let read = |row: &Vec<u8>| {
        let values = if is_binary {
            binary_row(&outcome.columns, row).unwrap_or_default()
        } else {
            text_row(row).map(|value| value.map(text)).collect()
        };
        let named = outcome.columns.iter().zip(values);
        named
            .filter_map(|(column, value)| Some((column.name_str().into_owned(), value?)))
            .collect()
    };
    outcome.rows.iter().map(read).collect()
}

/// Returns the token at `index` in lower case if it is a word, and otherwise nothing.
fn word(statement: &Statement, index: usize) -> String {
    let token = Lexer::new(statement.sql.original()).nth(index);
    token
        .and_then(|(token, _)| token.name())
        .unwrap_or_default()
        .into_owned()
}

fn has_word(statement: &Statement, word: &str) -> bool {
    Lexer::new(statement.sql.original()).any(|(token, _)| token.is(word))
}
