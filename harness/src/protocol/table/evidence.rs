//! What the wire tells of who did something to a row.

use std::collections::HashSet;

use super::TableQueue;
use crate::protocol::postgres::Statement;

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

    fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// The values that may be ids of a queue's rows: those of the column of that name, or of
    /// all columns where none has it.
    pub(super) fn ids(&self, queue: &TableQueue) -> HashSet<&str> {
        let own = queue.id_column();
        let named: HashSet<&str> = self
            .0
            .iter()
            .filter(|(column, _)| column == own)
            .map(|(_, value)| value.as_str())
            .collect();
        if !named.is_empty() {
            return named;
        }
        let all = self.0.iter().flat_map(|(_, value)| fields(value));
        all.collect()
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

/// What a transaction said and was told up to now.
#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    statements: Vec<Statement>,
    returned: Returned,
}

impl Evidence {
    pub(super) fn add(&mut self, statements: &[Statement], returned: Returned) {
        self.statements.extend(statements.iter().cloned());
        self.returned.extend(returned);
    }

    /// Whether a reply handed this row over.
    pub(super) fn brought(&self, queue: &TableQueue, row: &str) -> bool {
        self.returned.ids(queue).contains(row)
    }

    /// What may be ids of the queue's rows in the replies, if any statement works on it. With
    /// `named`, only what stands in a column that is called like its id.
    pub(super) fn mentioned(&self, queue: &TableQueue, named: bool) -> HashSet<&str> {
        let works = self.statements.iter().any(|it| queue.is_named_in(it));
        let has_id = self
            .returned
            .0
            .iter()
            .any(|(it, _)| it == queue.id_column());
        if works && (has_id || !named) {
            self.returned.ids(queue)
        } else {
            HashSet::new()
        }
    }

    /// Whether all its statements are plain questions.
    pub(super) fn only_reads(&self) -> bool {
        self.statements.iter().all(|statement| {
            let word = statement.sql.split_whitespace().next().unwrap_or_default();
            let word = word.trim_end_matches(';').to_lowercase();
            matches!(word.as_str(), "select" | "begin" | "commit")
                && !Statement::calls_function(statement)
        })
    }

    /// Whether all that works on the queue puts rows there.
    pub(super) fn only_inserts(&self, queue: &TableQueue) -> bool {
        let mut works = self
            .statements
            .iter()
            .filter(|statement| queue.is_named_in(statement))
            .peekable();
        works.peek().is_some() && works.all(inserts)
    }

    /// Whether a statement that works on the queue names this row.
    pub(super) fn names(&self, queue: &TableQueue, row: &str) -> bool {
        self.statements
            .iter()
            .filter(|statement| queue.is_named_in(statement))
            .any(|statement| statement.values().iter().any(|value| value == row))
    }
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
