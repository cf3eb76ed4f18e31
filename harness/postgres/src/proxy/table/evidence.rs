//! Collects evidence from SQL traffic about which transaction changed a row.

use std::collections::HashSet;

use rehearsal_manifest::protocol::postgres::TableQueue;
use rehearsal_proxy::call::DurableStatement as _;

use crate::proxy::Statement;

/// The values in a reply's rows, each with its column name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Returned(Vec<(String, String)>);

/// The maximum number of values to keep from one reply.
const MOST: usize = 20_000;

impl Returned {
    pub(crate) fn push(&mut self, column: impl Into<String>, value: String) {
        if self.0.len() < MOST {
            self.0.push((column.into(), value));
        }
    }
}

/// Returns a value and, if it is a composite such as `(1,a)`, its fields.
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
    /// Whether any statement is more than a plain read.
    acts: bool,
    queues: Vec<OfQueue>,
}

/// The evidence about one queue.
#[derive(Clone, Debug, Default)]
struct OfQueue {
    queue: TableQueue,
    /// Whether any statement mentions the queue.
    works: bool,
    /// Whether any of those statements does more than insert.
    changes: bool,
    /// The values in those statements.
    values: HashSet<String>,
    /// Whether any reply had a column with the name of the queue's ID column.
    has_id: bool,
    /// Possible row IDs from the replies: the values of the ID column if there was one, or else of
    /// all columns.
    ids: HashSet<String>,
}

impl OfQueue {
    /// Returns whether `queue` looks the same as this queue in SQL traffic.
    fn is_of(&self, queue: &TableQueue) -> bool {
        let own = &self.queue;
        own.table == queue.table && own.id == queue.id && own.calls == queue.calls
    }

    fn add(&mut self, statements: &[Statement], returned: &Returned) {
        for statement in statements
            .iter()
            .filter(|it| crate::proxy::table::is_named_in(&self.queue, it))
        {
            self.works = true;
            self.changes = self.changes || !inserts(statement);
            self.values.extend(statement.values());
        }
        let own = self.queue.id_column();
        if !self.has_id && returned.0.iter().any(|(column, _)| column == own) {
            self.has_id = true;
            self.ids.clear();
        }
        for (column, value) in &returned.0 {
            if !self.has_id {
                self.ids.extend(fields(value).map(str::to_owned));
            } else if column == own {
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
            if evidence.of(queue).is_none() {
                evidence.queues.push(OfQueue {
                    queue: queue.clone(),
                    ..OfQueue::default()
                });
            }
        }
        evidence
    }

    pub(super) fn add(&mut self, statements: &[Statement], returned: &Returned) {
        self.acts = self.acts || !statements.iter().all(asks);
        for of_queue in &mut self.queues {
            of_queue.add(statements, returned);
        }
    }

    fn of(&self, queue: &TableQueue) -> Option<&OfQueue> {
        self.queues.iter().find(|it| it.is_of(queue))
    }

    /// Returns whether a reply returned this row.
    pub(super) fn brought(&self, queue: &TableQueue, row: &str) -> bool {
        self.of(queue).is_some_and(|it| it.ids.contains(row))
    }

    /// Returns the possible row IDs in the replies, if any statement mentions the queue. With
    /// `id_column_only`, only values from the ID column count.
    pub(super) fn mentioned(&self, queue: &TableQueue, named: bool) -> impl Iterator<Item = &str> {
        let told = self
            .of(queue)
            .filter(|it| it.works && (it.has_id || !named));
        told.into_iter().flat_map(|it| &it.ids).map(String::as_str)
    }

    /// Returns whether all statements are plain reads.
    pub(super) fn only_reads(&self) -> bool {
        !self.acts
    }

    /// Returns whether all statements that mention the queue are inserts.
    pub(super) fn only_inserts(&self, queue: &TableQueue) -> bool {
        self.of(queue).is_some_and(|it| it.works && !it.changes)
    }

    /// Returns whether a statement that mentions the queue contains this row's ID.
    pub(super) fn names(&self, queue: &TableQueue, row: &str) -> bool {
        self.of(queue).is_some_and(|it| it.values.contains(row))
    }
}

/// Returns whether a statement is a plain read, `BEGIN` or `COMMIT`.
fn asks(statement: &Statement) -> bool {
    let word = statement.sql.split_whitespace().next().unwrap_or_default();
    let word = word.trim_end_matches(';').to_lowercase();
    matches!(word.as_str(), "select" | "begin" | "commit") && !statement.calls_function()
}

/// Returns whether a statement only inserts, based on its text.
fn inserts(statement: &Statement) -> bool {
    let text = statement.sql.trim_start().to_lowercase();
    text.starts_with("insert ") && !text.contains(" for update")
}

/// Returns whether a statement may write or lock rows, based on its text. Any function call may.
pub(super) fn may_write(statement: &Statement) -> bool {
    let text = statement.sql.trim_start().to_lowercase();
    let plain = [
        "select", "show", "set ", "listen", "unlisten", "begin", "fetch", "table ",
    ];
    let locks = text.contains(" for update") || text.contains(" for no key update");
    let begins = plain.iter().any(|word| text.starts_with(word));
    let harmless = begins && !locks && !text.contains('(');
    !harmless
}
