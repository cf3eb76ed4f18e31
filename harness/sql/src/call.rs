//! The request and reply types that describe an SQL call to the rest of the harness.

use std::sync::LazyLock;

use bytes::Bytes;
use rehearsal_core::call::Payload;
use rehearsal_core::evidence::Conflict;
use rehearsal_core::redact::{Redactor, Source};
use rehearsal_core::sql::{Access, Lexer, Sql, StatementKind, may_write};
use rehearsal_proxy::call::{DurableStatement, ProtocolRequest, ProtocolResponse, QueueEffect};
use rehearsal_proxy::intercept::{Reply, Request};
use rehearsal_proxy::protocol::{INJECTED_ERROR_TEXT, truncate_line};

use super::{Bind, Statement, Statements};

/// The number of leading words that summarize a statement, as in `insert into orders`.
const ACTION_WORDS: usize = 3;

/// The request of a round trip that executes SQL or commits a transaction.
#[derive(Clone, Debug)]
pub struct SqlRequest {
    /// The statements of this round trip, in order.
    pub statements: Vec<Statement>,
    /// The statements that earlier round trips executed in the same transaction.
    pub transaction: Statements,
    /// Whether this round trip commits on success. A round trip commits if it contains a `COMMIT`
    /// or runs outside a transaction block.
    pub commits: bool,
    /// The name of the database that the client connected to, if it is not the database in the
    /// manifest. Calls to such a database never match a stage.
    pub other_database: Option<String>,
}

/// The reply to a round trip.
#[derive(Clone, Debug)]
pub struct SqlReply {
    /// A tag such as `UPDATE 3` for each statement that completed.
    pub tags: Vec<String>,
    pub error: Option<SqlError>,
    /// The transaction status after the round trip.
    pub status: TransactionStatus,
    /// The statements of the transaction that this round trip committed. Empty if the transaction
    /// is still open or was rolled back.
    pub durable: Vec<Statement>,
    /// The changes that this round trip made to queue tables.
    pub effects: Vec<QueueEffect>,
    /// Whether the round trip may have made something durable that `durable` does not list.
    pub is_in_doubt: bool,
}

/// An error as the server reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlError {
    /// PostgreSQL's SQLSTATE, or MySQL's error number.
    pub code: String,
    /// The primary message.
    pub message: String,
}

/// The state of a session's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    /// No transaction is open.
    Idle,
    /// A transaction is open.
    Open,
    /// The open transaction has failed.
    Failed,
}

impl ProtocolRequest for SqlRequest {
    fn describe(&self) -> String {
        let texts = self.statements.iter().map(|statement| &*statement.sql);
        truncate_line(&texts.collect::<Vec<&str>>().join("; "))
    }

    fn actions(&self) -> Vec<String> {
        let action = |statement: &Statement| {
            let words = statement.sql.split_whitespace().take(ACTION_WORDS);
            words.collect::<Vec<_>>().join(" ").to_lowercase()
        };
        let mut actions: Vec<String> = self.statements.iter().map(action).collect();
        actions.dedup();
        actions
    }

    fn register_sensitive(&self, redactor: &Redactor) {
        for statement in &self.statements {
            super::sensitive::observe(statement, redactor);
        }
        for column in redactor.names(Source::Column) {
            for statement in &self.statements {
                for value in super::sensitive::values(statement, &column) {
                    redactor.add_digested(&value);
                }
            }
        }
    }

    fn payload(&self) -> Payload {
        let statements: Vec<&str> = self
            .statements
            .iter()
            .map(|statement| &*statement.sql)
            .collect();
        let bound = |statement: &Statement| {
            let binds = statement.binds.iter().map(|bind| match bind {
                Bind::Null => "null".to_owned(),
                Bind::Text(text) => format!("{text:?}"),
                Bind::Opaque { oid, bytes } => format!("{bytes:?}::{oid}"),
            });
            format!("[{}]", binds.collect::<Vec<String>>().join(", "))
        };
        let bound: Vec<String> = self.statements.iter().map(bound).collect();
        let binds_nothing = bound.iter().all(|values| values == "[]");
        Payload {
            statements: Some(statements.join("\n")),
            content: if binds_nothing {
                Vec::new()
            } else {
                bound.join("\n").into_bytes()
            },
        }
    }

    /// Counts the statements of the committed transaction that have found or changed a row.
    fn committed_results(&self) -> usize {
        if !self.commits {
            return 0;
        }
        let statements = self.transaction.in_order();
        statements
            .iter()
            .filter(|statement| !statement.is_empty)
            .count()
    }

    fn matches_filter(&self, filter: &str) -> bool {
        let pattern = Sql::from(filter);
        let mut statements = self.statements.iter();
        statements.any(|statement| statement.sql.find(&pattern).is_some())
    }

    fn needs_write_access(&self) -> bool {
        let mut statements = self.statements.iter();
        statements.any(|statement| needs_write_access(&statement.sql))
    }

    /// Whether an `insert` changes anything depends on its reply and its commit. Only the change of a
    /// sequence is certain from the request, because no rollback undoes it.
    fn may_change_state(&self) -> bool {
        let mut tokens =
            (self.statements.iter()).flat_map(|statement| Lexer::new(statement.sql.original()));
        tokens.any(|(token, _)| token.is("nextval") || token.is("setval"))
    }

    fn error_reply(&self, code: &str) -> Result<Reply, String> {
        Ok(Reply::new(SqlReply {
            tags: Vec::new(),
            error: Some(SqlError {
                code: code.to_owned(),
                message: format!("{INJECTED_ERROR_TEXT} {code}"),
            }),
            status: TransactionStatus::Failed,
            durable: Vec::new(),
            effects: Vec::new(),
            is_in_doubt: false,
        }))
    }

    fn searchable_texts(&self) -> Vec<Bytes> {
        let binds = self
            .statements
            .iter()
            .flat_map(|statement| &statement.binds);
        let binds = binds.filter_map(|bind| match bind {
            Bind::Text(text) => Some(text.clone()),
            _ => None,
        });
        let texts = self
            .statements
            .iter()
            .map(|statement| statement.sql.original().to_owned());
        binds.chain(texts).map(Bytes::from).collect()
    }

    fn query_text(&self) -> Option<String> {
        let is_control = |kind: &StatementKind| {
            matches!(
                kind,
                StatementKind::Begin
                    | StatementKind::Commit { .. }
                    | StatementKind::Rollback { .. }
                    | StatementKind::Savepoint(_)
            )
        };
        let statements = self.statements.iter();
        let texts: Vec<&str> = statements
            .map(|statement| &*statement.sql)
            .filter(|sql| !is_control(&StatementKind::parse(sql)))
            .collect();
        (!texts.is_empty()).then(|| texts.join("; "))
    }

    fn check_repeatable(&self) -> Result<(), &'static str> {
        // Neither SQL protocol can repeat a request, so one reason serves both.
        rehearsal_manifest::protocol::postgres::POSTGRES
            .check_duplication(None)
            .map_err(|unsupported| unsupported.reason)
    }
}

/// Returns whether a read-only server would reject the statement.
fn needs_write_access(sql: &Sql) -> bool {
    static NEXT_VALUE: LazyLock<Sql> = LazyLock::new(|| "nextval".into());
    Access::of(sql.original()) != Access::Read || sql.find(&NEXT_VALUE).is_some()
}

/// Four methods sound alike:
///
/// | Reply to | `took_effect` | `wrote` | `may_have_written` | `has_uncommitted_writes` |
/// |---|---|---|---|---|
/// | A `select` outside a transaction | yes | no | no | no |
/// | An `insert` outside a transaction | yes | yes | no | no |
/// | An `insert` inside a transaction | yes | no | no | yes |
/// | A `select` after it | yes | no | no | unknown |
/// | The `commit` after it | yes | yes | no | no |
/// | `with … insert …`, whose rows the server does not count | yes | no | yes | no |
/// | An error outside a transaction | no | no | no | no |
impl ProtocolResponse for SqlReply {
    fn describe(&self) -> String {
        match &self.error {
            Some(error) => format!("error {} {}", error.code, error.message),
            None => self.tags.join("; "),
        }
    }

    fn is_success(&self) -> bool {
        self.error.is_none()
    }

    fn conflict(&self) -> Option<Conflict> {
        match self.error.as_ref()?.code.as_str() {
            "40P01" | "1213" => Some(Conflict::Deadlock),
            "23505" | "1062" => Some(Conflict::UniqueViolation),
            _ => None,
        }
    }

    fn took_effect(&self) -> bool {
        self.is_success() && self.status != TransactionStatus::Failed
    }

    fn is_empty(&self) -> bool {
        let is_empty = |tag: &str| {
            let control = ["BEGIN", "START TRANSACTION", "COMMIT", "ROLLBACK"];
            tag.ends_with(" 0") || control.contains(&tag)
        };
        // A result that the client fetched only partly has no tag.
        !self.tags.is_empty() && self.tags.iter().all(|tag| is_empty(tag))
    }

    fn wrote(&self, _request: &Request) -> bool {
        // The server sends no row count for a partly fetched result. Such a result has at least one
        // row, so a write statement must have changed something.
        let mut durable = self.durable.iter();
        durable.any(|statement| {
            let uncounted = || Access::of(statement.sql.original()) == Access::CountedWrite;
            statement.row_count.map_or_else(uncounted, |rows| rows > 0)
        })
    }

    fn is_in_transaction(&self) -> Option<bool> {
        Some(self.status != TransactionStatus::Idle)
    }

    fn has_uncommitted_writes(&self) -> Option<bool> {
        if self.status == TransactionStatus::Idle {
            return Some(false);
        }
        let wrote = self.tags.iter().any(|tag| {
            let mut words = tag.split(' ');
            let verb = words.next().unwrap_or_default();
            matches!(verb, "INSERT" | "UPDATE" | "DELETE" | "MERGE")
                && words.next_back().is_some_and(|count| count != "0")
        });
        // Otherwise an earlier statement may have written, which this reply does not show.
        wrote.then_some(true)
    }

    fn effects(&self) -> &[QueueEffect] {
        &self.effects
    }

    /// Returns whether a committed statement may have made uncounted writes. For example, the
    /// server does not count writes in a `WITH` clause.
    fn may_have_written(&self) -> bool {
        let is_uncounted_write = |statement: &Statement| {
            statement.row_count.is_none() && may_write(statement.sql.original())
        };
        self.is_in_doubt || self.durable.iter().any(is_uncounted_write)
    }

    fn durable_statement(&self, index: usize) -> Option<&dyn DurableStatement> {
        Some(self.durable.get(index)?)
    }

    fn ran_server_code(&self) -> bool {
        self.durable.iter().any(Statement::calls_function)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(sql: &str, row_count: Option<u64>) -> SqlReply {
        let mut statement = Statement::new(sql, Vec::new());
        statement.row_count = row_count;
        SqlReply {
            tags: Vec::new(),
            error: None,
            status: TransactionStatus::Idle,
            durable: vec![statement],
            effects: Vec::new(),
            is_in_doubt: false,
        }
    }

    #[test]
    fn infers_writes_from_sql_without_row_count() {
        let wrote = |sql: &str, rows| {
            let empty_request = Request::new(SqlRequest {
                statements: Vec::new(),
                transaction: Statements::default(),
                commits: true,
                other_database: None,
            });
            reply(sql, rows).wrote(&empty_request)
        };
        // If a client fetches only the first row of a `RETURNING` result, the server sends no row
        // count.
        assert!(wrote("INSERT INTO jobs VALUES (1) RETURNING 1", None));
        assert!(!wrote("INSERT INTO jobs VALUES (1) RETURNING 1", Some(0)));
        let nested = "with x as (update jobs set a = 1 returning a) select * from x";
        assert!(!wrote(nested, None), "a poll may match no rows");
        assert!(reply(nested, None).may_have_written());
        for reads in [
            "select 1 from jobs for update skip locked",
            "select 1 from jobs for no key update",
            "select updated_at, 'insert' from jobs",
        ] {
            assert!(!reply(reads, None).may_have_written(), "{reads}");
        }
    }

    #[test]
    fn detects_statements_that_need_write_access() {
        for sql in [
            "INSERT INTO jobs VALUES (1)",
            "with x as (update jobs set a = 1 returning a) select * from x",
            "select 1 from jobs for no key update",
            "delete from jobs",
        ] {
            assert!(needs_write_access(&sql.into()), "{sql}");
        }
        for sql in ["select 1", "BEGIN", "COMMIT", "select updated_at from jobs"] {
            assert!(!needs_write_access(&sql.into()), "{sql}");
        }
    }
}
