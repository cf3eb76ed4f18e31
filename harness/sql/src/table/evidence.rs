//! Summarizes the statements and results of a transaction. The harness uses these summaries to
//! decide which transaction changed a row in a queue table.

use std::collections::{BTreeSet, HashSet};

use rehearsal_core::sql::{Access, StatementKind};
use rehearsal_manifest::protocol::sql::TableQueue;
use rehearsal_proxy::call::DurableStatement as _;

use crate::Statement;

/// The values in a reply's rows, each with its column name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReturnedValues(Vec<(String, String)>);

/// The maximum number of values to keep from one reply.
const MAX_VALUES: usize = 20_000;

impl ReturnedValues {
    pub fn push(&mut self, column: impl Into<String>, value: String) {
        if self.0.len() < MAX_VALUES {
            self.0.push((column.into(), value));
        }
    }
}

/// Yields `value`. If `value` is a composite value such as `(1,a)`, also yields each of its fields.
fn fields(value: &str) -> impl Iterator<Item = &str> {
    let inner = value
        .strip_prefix('(')
        .and_then(|inner| inner.strip_suffix(')'));
    let fields = inner.into_iter().flat_map(|inner| inner.split(','));
    std::iter::once(value).chain(fields.map(|field| field.trim_matches('"')))
}

/// A summary of a transaction's statements and results so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    /// Whether the transaction did more than plain reads (see `is_plain_read`).
    has_side_effects: bool,
    /// Whether a statement has, or may have, changed or returned a row.
    has_rows: bool,
    queues: Vec<QueueEvidence>,
}

/// The part of a transaction's summary that concerns one queue.
#[derive(Clone, Debug, Default)]
struct QueueEvidence {
    queue: TableQueue,
    /// Whether any statement mentions the queue's table or one of the queue's functions.
    is_mentioned: bool,
    /// Whether the queue is mentioned outside a plain `INSERT`.
    has_non_insert: bool,
    /// The most certain `Insertion` of any statement: `Plain`, then `Possible`, then `None`.
    insertion: Insertion,
    /// The bind values and literals in the statements that mention the queue.
    values: HashSet<String>,
    /// Whether any reply had a column with the same name as the queue's ID column.
    has_id_column: bool,
    /// Possible row IDs from the replies. If a reply had the ID column, these are the values of
    /// that column. Otherwise they are the values of all columns.
    ids: HashSet<String>,
    /// The row IDs in the replies to `FOR UPDATE`.
    locked_ids: BTreeSet<String>,
}

/// Whether a statement adds rows to a queue's table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Insertion {
    #[default]
    None,
    /// It may do so in a function or a `WITH` clause.
    Possible,
    Plain,
}

impl Insertion {
    pub(super) fn of(statement: &Statement, queue: &TableQueue) -> Self {
        if !crate::table::is_mentioned_in(queue, statement) {
            Self::None
        } else if is_plain_insert(&statement.sql) {
            Self::Plain
        } else if !queue.calls.is_empty() && statement.calls_function()
            || statement.sql.to_lowercase().contains("insert")
        {
            Self::Possible
        } else {
            Self::None
        }
    }
}

impl QueueEvidence {
    /// Returns whether `queue` has the same table, ID column and functions as `self.queue`.
    /// Statements cannot tell such queues apart, so the queues share one `QueueEvidence`.
    fn matches(&self, queue: &TableQueue) -> bool {
        let other = &self.queue;
        other.table == queue.table && other.id == queue.id && other.calls == queue.calls
    }

    fn add(&mut self, statements: &[Statement], returned: &ReturnedValues) {
        let mut locks = false;
        for statement in statements
            .iter()
            .filter(|statement| crate::table::is_mentioned_in(&self.queue, statement))
        {
            self.is_mentioned = true;
            self.insertion = self.insertion.max(Insertion::of(statement, &self.queue));
            locks |= statement.sql.to_lowercase().contains(" for update");
            self.has_non_insert = self.has_non_insert || !is_plain_insert(&statement.sql);
            self.values.extend(statement.values());
        }
        let id_column = self.queue.id_column();
        // Until a reply has the ID column, any returned value may be a row ID. The first reply with
        // that column discards those guesses.
        if !self.has_id_column && returned.0.iter().any(|(column, _)| column == id_column) {
            self.has_id_column = true;
            self.ids.clear();
        }
        for (column, value) in &returned.0 {
            if locks && column == id_column {
                self.locked_ids.insert(value.clone());
            }
            if !self.has_id_column {
                self.ids.extend(fields(value).map(str::to_owned));
            } else if column == id_column {
                self.ids.insert(value.clone());
            }
        }
    }
}

impl Evidence {
    /// Creates empty evidence for these queues.
    pub(super) fn new<'q>(queues: impl IntoIterator<Item = &'q TableQueue>) -> Self {
        let mut evidence = Self::default();
        for queue in queues {
            if evidence.for_queue(queue).is_none() {
                evidence.queues.push(QueueEvidence {
                    queue: queue.clone(),
                    ..QueueEvidence::default()
                });
            }
        }
        evidence
    }

    pub(super) fn add(&mut self, statements: &[Statement], returned: &ReturnedValues) {
        self.has_rows |= !returned.0.is_empty();
        self.has_side_effects = self.has_side_effects || !statements.iter().all(is_plain_read);
        for evidence in &mut self.queues {
            evidence.add(statements, returned);
        }
    }

    /// Adds a reply's command tags, such as `UPDATE 0`.
    pub(super) fn add_tags(&mut self, tags: &[String]) {
        let is_empty = |tag: &String| {
            matches!(
                tag.as_str(),
                "BEGIN" | "COMMIT" | "SELECT 0" | "UPDATE 0" | "DELETE 0"
            )
        };
        // A statement that has failed or was suspended has no tag, so its rows are unknown.
        self.has_rows |= tags.is_empty() || !tags.iter().all(is_empty);
    }

    /// Returns whether the transaction has looked for rows in a queue's table and found none.
    ///
    /// No tag counts the rows that a `WITH` clause or one of the queue's `calls` inserts, so both
    /// rule this out. Any other hidden write is found only by the next scan.
    pub(super) fn is_empty_poll(&self) -> bool {
        let mut queues = self.queues.iter();
        !self.has_rows
            && queues.clone().any(|queue| queue.is_mentioned)
            && queues.all(|queue| queue.insertion == Insertion::None)
    }

    fn for_queue(&self, queue: &TableQueue) -> Option<&QueueEvidence> {
        self.queues.iter().find(|evidence| evidence.matches(queue))
    }

    /// Returns whether any reply in the transaction contained the row ID `row`.
    pub(super) fn returned_row(&self, queue: &TableQueue, row: &str) -> bool {
        self.for_queue(queue)
            .is_some_and(|evidence| evidence.ids.contains(row))
    }

    /// Returns the possible row IDs in the replies. The result is empty if no statement mentions
    /// the queue. If `id_column_only` is set, only values from the ID column count.
    pub(super) fn returned_ids(
        &self,
        queue: &TableQueue,
        id_column_only: bool,
    ) -> impl Iterator<Item = &str> {
        let evidence = self.for_queue(queue).filter(|evidence| {
            evidence.is_mentioned && (evidence.has_id_column || !id_column_only)
        });
        evidence
            .into_iter()
            .flat_map(|evidence| &evidence.ids)
            .map(String::as_str)
    }

    /// Returns the IDs of the rows that the transaction has selected `FOR UPDATE`, in sorted order.
    pub(super) fn locked_ids(&self, queue: &TableQueue) -> impl Iterator<Item = &String> {
        self.for_queue(queue)
            .into_iter()
            .flat_map(|evidence| &evidence.locked_ids)
    }

    pub(super) fn insertion(&self, queue: &TableQueue) -> Insertion {
        self.for_queue(queue)
            .map_or(Insertion::None, |evidence| evidence.insertion)
    }

    /// Returns whether the transaction has only read data so far.
    pub(super) fn only_reads(&self) -> bool {
        !self.has_side_effects
    }

    /// Returns whether the transaction mentions the queue, and does so only in plain `INSERT`
    /// statements.
    pub(super) fn only_inserts(&self, queue: &TableQueue) -> bool {
        self.for_queue(queue)
            .is_some_and(|evidence| evidence.is_mentioned && !evidence.has_non_insert)
    }

    /// Returns whether any statement mentions the queue and has the row ID `row` among its values.
    pub(super) fn mentions_row(&self, queue: &TableQueue, row: &str) -> bool {
        self.for_queue(queue)
            .is_some_and(|evidence| evidence.values.contains(row))
    }
}

/// Returns whether a statement is a `BEGIN`, a `COMMIT`, or a `SELECT` that calls no function.
fn is_plain_read(statement: &Statement) -> bool {
    let word = statement.sql.split_whitespace().next().unwrap_or_default();
    let word = word.trim_end_matches(';').to_lowercase();
    matches!(word.as_str(), "select" | "begin" | "commit") && !statement.calls_function()
}

/// Returns whether a statement inserts rows, and cannot claim one.
fn is_plain_insert(sql: &str) -> bool {
    let text = sql.to_lowercase();
    let words: Vec<&str> = text
        .split(|character: char| !character.is_alphanumeric() && character != '_')
        .filter(|word| !word.is_empty())
        .collect();
    // `ON CONFLICT DO UPDATE` is part of the insert.
    let may_claim = words
        .windows(2)
        .any(|pair| matches!(pair[1], "update" | "delete") && pair[0] != "do");
    match words.first() {
        Some(&"insert") => !text.contains(" for update"),
        Some(&"with") => words.contains(&"insert") && !may_claim,
        _ => false,
    }
}

/// Returns whether a statement may write or lock rows, based on its text. Any function call counts
/// as a possible write.
pub(super) fn may_write(statement: &Statement) -> bool {
    let sql = statement.sql.original();
    // This check is far cheaper than the others, and decides for most polls.
    if sql.contains('(') {
        return true;
    }
    let kind = StatementKind::parse(sql);
    // The end of a transaction publishes its writes and releases its locks.
    let ends_work = kind.is_control() && kind != StatementKind::Begin;
    ends_work || Access::of(sql) != Access::Read
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_insert_with_common_table_expressions_is_plain_unless_it_can_claim() {
        for (sql, expected) in [
            ("insert into jobs values (1)", true),
            (
                "WITH new AS (INSERT INTO jobs (updated) VALUES (now()) RETURNING id) TABLE new",
                true,
            ),
            (
                "with a as (select 1) insert into jobs table a on conflict (id) do update set n = 1",
                true,
            ),
            (
                "with taken as (update jobs set n = 1 returning id) insert into log table taken",
                false,
            ),
            (
                "with taken as (select id from jobs for update) insert into log table taken",
                false,
            ),
            ("with a as (select 1) select * from jobs", false),
        ] {
            assert_eq!(is_plain_insert(sql), expected, "{sql}");
        }
    }
}
