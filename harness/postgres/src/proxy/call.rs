//! The recorded form of a PostgreSQL round trip and its reply.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use rehearsal_core::boundary::Said;
use rehearsal_core::redact::{Redactor, Source};
use rehearsal_core::shape;
use rehearsal_core::sql::{Lexer, Sql, StatementKind, Token};
use rehearsal_proxy::call::{Answers, Asks, DurableStatement, QueueEffect};
use rehearsal_proxy::protocol::{ORDERED, shortened};
use rehearsal_proxy::tap::{Reply, Request};

use super::Statements;

/// The number of leading words that summarize a statement, as in `insert into orders`.
const ACTION_WORDS: usize = 3;

/// One PostgreSQL round trip that executes something.
#[derive(Clone, Debug)]
pub struct PgRequest {
    /// The statements of this round trip, in order.
    pub statements: Vec<Statement>,
    /// The statements that the open transaction executed earlier.
    pub transaction: Statements,
    /// Whether this round trip commits if it succeeds. That is, it contains a `COMMIT` or runs
    /// outside a transaction block.
    pub commits: bool,
    /// The session's database, if it is not the declared one. Calls to other databases reach no
    /// stage.
    pub elsewhere: Option<String>,
}

/// The non-null values of a row, each with its column name.
pub(super) type ReturnedRow = Vec<(String, String)>;

/// One executed statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Statement {
    /// The SQL, with each run of whitespace collapsed to one space.
    pub sql: Sql,
    /// The bind values in positional order.
    pub binds: Vec<Bind>,
    /// The number of rows written, excluding those that the same transaction removed again. `None`
    /// until the statement completes, or if it reports no count.
    pub wrote: Option<u64>,
    /// The rows of a completed `COPY FROM STDIN`.
    pub copied: Option<Arc<Copied>>,
    /// The rows that the completed statement returned. They are only kept if a stage captures a
    /// column.
    pub returned: Option<Arc<[ReturnedRow]>>,
}

impl Statement {
    /// Appends the rows from a later execution of the same portal.
    pub(super) fn add_returned(&mut self, part: &Self) {
        if let Some(more) = &part.returned {
            let before = self.returned.as_deref().unwrap_or_default();
            self.returned = Some([before, more].concat().into());
        }
    }

    pub fn shape(&self) -> String {
        self.sql.shape(shape::statement::shape).to_owned()
    }

    /// Returns whether the statement calls a function or procedure, whose writes no command tag
    /// reports.
    pub(crate) fn calls_function(&self) -> bool {
        shape::calls_function(self.sql.written())
    }

    /// Creates a statement that has not completed yet.
    pub fn new(sql: impl Into<Sql>, binds: Vec<Bind>) -> Self {
        Self {
            sql: sql.into(),
            binds,
            wrote: None,
            copied: None,
            returned: None,
        }
    }
}

/// The rows that a client sent for a `COPY`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Copied {
    /// The rows that were parsed, up to a limit.
    pub rows: Vec<Vec<Bind>>,
    /// Whether rows were dropped because of the limit or because they could not be parsed.
    pub more: bool,
}

/// One bind value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Bind {
    Null,
    /// A value of a known type, in PostgreSQL's text format.
    Text(String),
    /// A value of an unknown type.
    Opaque {
        /// The type's OID, or 0 if the server infers the type.
        oid: u32,
        bytes: Bytes,
    },
}

/// The reply to a round trip, up to `ReadyForQuery`.
#[derive(Clone, Debug)]
pub struct PgReply {
    /// The command tags, one per statement that completed.
    pub tags: Vec<String>,
    pub error: Option<PgError>,
    /// The transaction status in `ReadyForQuery`.
    pub status: TransactionStatus,
    /// The statements of the transaction that this round trip committed. Empty if the transaction
    /// is still open or was rolled back.
    pub durable: Vec<Statement>,
    /// The effects on queue tables.
    pub effects: Vec<QueueEffect>,
}

/// An error as PostgreSQL reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PgError {
    /// The five-character SQLSTATE.
    pub code: String,
    /// The primary message.
    pub message: String,
}

/// The transaction status byte of `ReadyForQuery`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    /// `I`: no transaction is open.
    Idle,
    /// `T`: a transaction is open.
    Open,
    /// `E`: the open transaction has failed.
    Failed,
}

impl Asks for PgRequest {
    fn describe(&self) -> String {
        let texts = self.statements.iter().map(|statement| &*statement.sql);
        shortened(&texts.collect::<Vec<&str>>().join("; "))
    }

    fn actions(&self) -> Vec<String> {
        let of = |statement: &Statement| {
            let words = statement.sql.split_whitespace().take(ACTION_WORDS);
            words.collect::<Vec<_>>().join(" ").to_lowercase()
        };
        let mut actions: Vec<String> = self.statements.iter().map(of).collect();
        actions.dedup();
        actions
    }

    fn register_sensitive(&self, redactor: &Redactor) {
        for column in redactor.names(Source::Column) {
            for statement in &self.statements {
                for value in super::sensitive::values(statement, &column) {
                    redactor.add_digested(&value);
                }
            }
        }
    }

    fn said(&self) -> Said {
        let statements: Vec<&str> = self.statements.iter().map(|one| &*one.sql).collect();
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
        Said {
            statements: Some(statements.join("\n")),
            content: if binds_nothing {
                Vec::new()
            } else {
                bound.join("\n").into_bytes()
            },
        }
    }

    fn is_only(&self, only: &str) -> bool {
        let wanted = Sql::from(only);
        let mut statements = self.statements.iter();
        statements.any(|statement| statement.sql.find(&wanted).is_some())
    }

    fn needs_writing(&self) -> bool {
        let mut statements = self.statements.iter();
        statements.any(|statement| writes(&statement.sql))
    }

    fn refusal(&self, code: &str) -> Result<Reply, String> {
        Ok(Reply::new(PgReply {
            tags: Vec::new(),
            error: Some(PgError {
                code: format!("{code:0>5}"),
                message: format!("{ORDERED} {code}"),
            }),
            status: TransactionStatus::Failed,
            durable: Vec::new(),
            effects: Vec::new(),
        }))
    }

    fn texts(&self) -> Vec<Bytes> {
        let binds = self.statements.iter().flat_map(|one| &one.binds);
        let binds = binds.filter_map(|bind| match bind {
            Bind::Text(text) => Some(text.clone()),
            _ => None,
        });
        let texts = self
            .statements
            .iter()
            .map(|one| one.sql.written().to_owned());
        binds.chain(texts).map(Bytes::from).collect()
    }

    fn pretended(&self) -> Result<Reply, String> {
        Err("only the PostgreSQL proxy can fake a database reply".to_owned())
    }

    fn is_altered_by_proxy(&self) -> bool {
        true
    }

    fn query_text(&self) -> Option<String> {
        let marks = |kind: &StatementKind| {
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
            .filter(|sql| !marks(&StatementKind::of(sql)))
            .collect();
        (!texts.is_empty()).then(|| texts.join("; "))
    }

    fn check_repetition(&self) -> Result<(), &'static str> {
        rehearsal_manifest::protocol::postgres::POSTGRES
            .check_repetition(None)
            .map_err(|objection| objection.reason)
    }
}

/// Returns whether a read-only server would reject the statement.
fn writes(sql: &Sql) -> bool {
    static WRITING: LazyLock<[Sql; 8]> = LazyLock::new(|| {
        [
            "insert into",
            "update",
            "delete from",
            "for update",
            "merge into",
            "nextval",
            "truncate",
            "for no key update",
        ]
        .map(Sql::from)
    });
    WRITING.iter().any(|word| sql.find(word).is_some())
}

/// Returns whether any part of the statement modifies rows. `for update` only locks them.
fn changes_rows(sql: &Sql) -> bool {
    let mut before = None;
    for (token, _) in Lexer::new(sql.written()) {
        let locks = before.is_some_and(|before: Token<'_>| before.is("for") || before.is("key"));
        let changes = ["insert", "delete", "merge", "truncate"]
            .iter()
            .any(|verb| token.is(verb));
        if changes || (token.is("update") && !locks) {
            return true;
        }
        before = Some(token);
    }
    false
}

/// Returns whether the top-level statement modifies rows, ignoring any nested ones.
fn begins_with_a_change(sql: &Sql) -> bool {
    let first = Lexer::new(sql.written()).next();
    first.is_some_and(|(token, _)| {
        let verbs = ["insert", "update", "delete", "merge"];
        verbs.iter().any(|verb| token.is(verb))
    })
}

impl Answers for PgReply {
    fn describe(&self) -> String {
        match &self.error {
            Some(error) => format!("error {} {}", error.code, error.message),
            None => self.tags.join("; "),
        }
    }

    fn is_success(&self) -> bool {
        self.error.is_none()
    }

    fn took_place(&self) -> bool {
        self.is_success() && self.status != TransactionStatus::Failed
    }

    fn wrote(&self, _request: &Request) -> bool {
        // A partly fetched portal has no command tag, but it returned at least one row.
        let mut durable = self.durable.iter();
        durable.any(|statement| {
            let uncounted = || begins_with_a_change(&statement.sql);
            statement.wrote.map_or_else(uncounted, |rows| rows > 0)
        })
    }

    fn is_in_transaction(&self) -> Option<bool> {
        Some(self.status != TransactionStatus::Idle)
    }

    fn writes_on(&self) -> Option<bool> {
        if self.status == TransactionStatus::Idle {
            return Some(false);
        }
        let wrote = self.tags.iter().any(|tag| {
            let mut words = tag.split(' ');
            let verb = words.next().unwrap_or_default();
            matches!(verb, "INSERT" | "UPDATE" | "DELETE" | "MERGE")
                && words.next_back().is_some_and(|count| count != "0")
        });
        wrote.then_some(true)
    }

    fn effects(&self) -> &[QueueEffect] {
        &self.effects
    }

    /// Returns whether a committed statement may have modified rows without reporting a count, for
    /// example in a `WITH` clause.
    fn may_have_written(&self) -> bool {
        let uncounted = self.durable.iter().filter(|one| one.wrote.is_none());
        uncounted.into_iter().any(|one| changes_rows(&one.sql))
    }

    fn durable_statement(&self, index: usize) -> Option<&dyn DurableStatement> {
        Some(self.durable.get(index)?)
    }

    fn ran_code(&self) -> bool {
        self.durable.iter().any(Statement::calls_function)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(sql: &str, wrote: Option<u64>) -> PgReply {
        let mut statement = Statement::new(sql, Vec::new());
        statement.wrote = wrote;
        PgReply {
            tags: Vec::new(),
            error: None,
            status: TransactionStatus::Idle,
            durable: vec![statement],
            effects: Vec::new(),
        }
    }

    #[test]
    fn what_no_tag_counts_is_told_by_the_statement() {
        let wrote = |sql: &str, rows| {
            let nothing = Request::new(PgRequest {
                statements: Vec::new(),
                transaction: Statements::default(),
                commits: true,
                elsewhere: None,
            });
            reply(sql, rows).wrote(&nothing)
        };
        // A client that fetches only one row of `RETURNING` gets no command tag.
        assert!(wrote("INSERT INTO jobs VALUES (1) RETURNING 1", None));
        assert!(!wrote("INSERT INTO jobs VALUES (1) RETURNING 1", Some(0)));
        let hidden = "with x as (update jobs set a = 1 returning a) select * from x";
        assert!(!wrote(hidden, None), "a poll may match no rows");
        assert!(reply(hidden, None).may_have_written());
        for reads in [
            "select 1 from jobs for update skip locked",
            "select 1 from jobs for no key update",
            "select updated_at, 'insert' from jobs",
        ] {
            assert!(!reply(reads, None).may_have_written(), "{reads}");
        }
    }

    #[test]
    fn a_server_that_only_reads_refuses_what_writes() {
        for sql in [
            "INSERT INTO jobs VALUES (1)",
            "with x as (update jobs set a = 1 returning a) select * from x",
            "select 1 from jobs for no key update",
            "delete from jobs",
        ] {
            assert!(writes(&sql.into()), "{sql}");
        }
        for sql in ["select 1", "BEGIN", "COMMIT", "select updated_at from jobs"] {
            assert!(!writes(&sql.into()), "{sql}");
        }
    }
}
