//! What the wire tells of who did something to a row.

use std::collections::HashSet;

use rehearsal_manifest::protocol::postgres::TableQueue;
use rehearsal_proxy::call::DurableStatement as _;

use crate::proxy::Statement;

/// Values of rows that a reply brought, each with its column.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Returned(Vec<(String, String)>);

/// So many values of one reply are looked at.
const MOST: usize = 20_000;

impl Returned {
    pub(crate) fn push(&mut self, column: impl Into<String>, value: String) {
        if self.0.len() < MOST {
            self.0.push((column.into(), value));
        }
    }
}

/// The fields of a row that came as one value; else the value itself.
fn fields(value: &str) -> impl Iterator<Item = &str> {
    let inner = value
        .strip_prefix('(')
        .and_then(|inner| inner.strip_suffix(')'));
    let fields = inner.into_iter().flat_map(|inner| inner.split(','));
    std::iter::once(value).chain(fields.map(|field| field.trim_matches('"')))
}

/// What a transaction said and was told up to now, as far as it will be asked for.
#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    /// Whether any statement is more than a plain question.
    acts: bool,
    queues: Vec<OfQueue>,
}

/// What of that concerns one queue.
#[derive(Clone, Debug, Default)]
struct OfQueue {
    queue: TableQueue,
    /// Whether any statement works on it.
    works: bool,
    /// Whether any of those does more than put rows there.
    changes: bool,
    /// The values of those statements.
    values: HashSet<String>,
    /// Whether any reply had a column that is called like its id.
    has_id: bool,
    /// The values that may be ids of its rows: those of that column, or else of all columns.
    ids: HashSet<String>,
}

impl OfQueue {
    /// Whether the wire tells the same of both.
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
    /// Nothing yet, of these queues.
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

    /// Whether a reply handed this row over.
    pub(super) fn brought(&self, queue: &TableQueue, row: &str) -> bool {
        self.of(queue).is_some_and(|it| it.ids.contains(row))
    }

    /// What may be ids of the queue's rows in the replies, if any statement works on it. With
    /// `named`, only what stands in a column that is called like its id.
    pub(super) fn mentioned(&self, queue: &TableQueue, named: bool) -> impl Iterator<Item = &str> {
        let told = self
            .of(queue)
            .filter(|it| it.works && (it.has_id || !named));
        told.into_iter().flat_map(|it| &it.ids).map(String::as_str)
    }

    /// Whether all its statements are plain questions.
    pub(super) fn only_reads(&self) -> bool {
        !self.acts
    }

    /// Whether all that works on the queue puts rows there.
    pub(super) fn only_inserts(&self, queue: &TableQueue) -> bool {
        self.of(queue).is_some_and(|it| it.works && !it.changes)
    }

    /// Whether a statement that works on the queue names this row.
    pub(super) fn names(&self, queue: &TableQueue, row: &str) -> bool {
        self.of(queue).is_some_and(|it| it.values.contains(row))
    }
}

/// Whether a statement is a plain question, or marks a transaction.
fn asks(statement: &Statement) -> bool {
    let word = statement.sql.split_whitespace().next().unwrap_or_default();
    let word = word.trim_end_matches(';').to_lowercase();
    matches!(word.as_str(), "select" | "begin" | "commit") && !statement.calls_function()
}

/// Whether a statement puts rows there and does nothing else, as far as its words tell.
fn inserts(statement: &Statement) -> bool {
    let text = statement.sql.trim_start().to_lowercase();
    text.starts_with("insert ") && !text.contains(" for update")
}

/// Whether a statement may write or lock rows, as far as its words tell: any function may.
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
