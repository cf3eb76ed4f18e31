//! One executed statement, with its bind values and its rows.

use std::sync::Arc;

use bytes::Bytes;
use rehearsal_core::normalized;
use rehearsal_core::sql::Sql;

/// The non-null values of a row, each with its column name.
pub type ReturnedRow = Vec<(String, String)>;

/// One executed statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Statement {
    /// The SQL, with consecutive whitespace collapsed to one space.
    pub sql: Sql,
    /// The bind values in positional order.
    pub binds: Vec<Bind>,
    /// The number of rows written. Rows that the same transaction later removed do not count.
    /// `None` if the statement has not completed or the server reported no count.
    pub row_count: Option<u64>,
    /// Whether the server reported that the statement found or changed no rows.
    pub is_empty: bool,
    /// The rows of a completed `COPY FROM STDIN`.
    pub copied_rows: Option<Arc<CopiedRows>>,
    /// The rows that the statement returned. The proxy keeps them for an insert, or if a stage in
    /// the manifest captures the value of a result column.
    pub returned: Option<Arc<[ReturnedRow]>>,
}

impl Statement {
    /// Appends the rows that `part` returned. This is needed when a client fetches the result of
    /// one statement in several batches.
    pub fn add_returned(&mut self, part: &Self) {
        if let Some(more) = &part.returned {
            let earlier = self.returned.as_deref().unwrap_or_default();
            self.returned = Some([earlier, more].concat().into());
        }
    }

    pub fn is_insert(&self) -> bool {
        let verb = self.sql.get(..6);
        verb.is_some_and(|verb| verb.eq_ignore_ascii_case("insert"))
    }

    pub fn normalized(&self) -> String {
        self.sql
            .normalized(normalized::statement::normalize)
            .to_owned()
    }

    /// Returns whether the statement calls a function or procedure. The server does not report the
    /// rows that a function writes.
    pub(crate) fn calls_function(&self) -> bool {
        normalized::calls_function(self.sql.original())
    }

    /// Creates a statement that has not completed yet.
    pub fn new(sql: impl Into<Sql>, binds: Vec<Bind>) -> Self {
        Self {
            sql: sql.into(),
            binds,
            row_count: None,
            is_empty: false,
            copied_rows: None,
            returned: None,
        }
    }
}

/// The rows that a client sent for a `COPY`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CopiedRows {
    /// The rows that were parsed, up to a limit.
    pub rows: Vec<Vec<Bind>>,
    /// Whether `rows` is incomplete, because the limit was reached or a row could not be parsed.
    pub is_truncated: bool,
}

/// One bind value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Bind {
    Null,
    /// A value of a known type, as text.
    Text(String),
    /// A value of an unknown type.
    Opaque {
        /// The type's OID, or 0 if the server infers the type.
        oid: u32,
        bytes: Bytes,
    },
}
