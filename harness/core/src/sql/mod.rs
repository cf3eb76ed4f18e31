//! Minimal SQL parsing. This module splits statements into tokens, classifies them, extracts their
//! rows, and matches them against patterns from the manifest.

mod access;
mod assignments;
mod canonical;
mod executed;
mod kind;
mod lexer;
mod mysql;
mod rows;
mod split;
mod updated_columns;

use std::borrow::Cow;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

pub use access::{Access, may_write};
pub(crate) use assignments::Assignments;
pub use assignments::ValuePart;
use canonical::Canonical;
pub use canonical::Found;
pub use canonical::NameScope;
pub use kind::CopyFormat;
pub use kind::StatementKind;
pub use kind::search_path_schema;
pub use lexer::Lexer;
pub use lexer::Token;
pub use mysql::MySqlDialect;
pub use rows::Cell;
use rows::Rows;
pub use split::prepared_text;
pub use split::split;
pub(crate) use updated_columns::updated_columns;

/// The text of a statement or a pattern. All executions of a prepared statement share one `Sql`
/// value, so the statement is parsed only once.
#[derive(Clone, Debug)]
pub struct Sql(Arc<Texts>);

#[derive(Debug)]
struct Texts {
    /// The text on one line and without comments. Tools such as sqlc and sqlcommenter add comments
    /// to every statement, and their words must not be taken for keywords or tables.
    text: String,
    /// The original text, if it differs from `text`. The parser needs the whitespace in literals.
    original: Option<String>,
    canonical: Canonical,
    /// The canonical form with the session's schema added, as in `shop.jobs` for `jobs`. `None`
    /// unless the session has set a schema.
    qualified: Option<Canonical>,
    rows: OnceLock<Rows>,
    normalized: OnceLock<String>,
    assignments: OnceLock<Option<Assignments>>,
}

impl Sql {
    fn new(text: String, scope: NameScope<'_>) -> Self {
        let unqualified = NameScope {
            schema: None,
            ..scope
        };
        let canonical = Canonical::new(&text, unqualified);
        let qualified = scope.schema.map(|_| Canonical::new(&text, scope));
        let collapsed = collapse_whitespace(&without_comments(&text));
        Self(Arc::new(Texts {
            original: (collapsed != text).then_some(text),
            text: collapsed,
            canonical,
            qualified,
            rows: OnceLock::new(),
            normalized: OnceLock::new(),
            assignments: OnceLock::new(),
        }))
    }

    /// Returns the original text.
    pub fn original(&self) -> &str {
        self.0.original.as_ref().unwrap_or(&self.0.text)
    }

    /// Returns a copy of the statement in which table names are resolved with the session's schema
    /// and temporary tables.
    #[must_use]
    pub fn in_session(&self, scope: NameScope<'_>) -> Self {
        Self::new(self.original().to_owned(), scope)
    }

    /// Searches the statement for a pattern. Names are resolved as in PostgreSQL. SQL that is not
    /// executed, such as a string literal or a function body, does not match.
    pub fn find(&self, pattern: &Self) -> Option<Found> {
        let canonical_pattern = &pattern.0.canonical;
        let Some(qualified) = &self.0.qualified else {
            return self.0.canonical.find(canonical_pattern);
        };
        // Try the names with the session's schema first. If only the names as written match, a
        // table in the pattern that has no schema may be another table with the same name.
        qualified.find(canonical_pattern).or_else(|| {
            let found = self.0.canonical.find(canonical_pattern)?;
            Some(match found {
                Found::Main if canonical_pattern.is_unqualified() => Found::Unqualified,
                found => found,
            })
        })
    }

    /// Returns whether this is a `DO` statement.
    pub fn is_block(&self) -> bool {
        let first = self.0.text.get(..3);
        first.is_some_and(|first| first.eq_ignore_ascii_case("do "))
    }

    /// Returns whether this is a `DO` statement whose code contains the pattern.
    pub fn block_contains(&self, pattern: &Self) -> bool {
        self.is_block()
            && self
                .literals()
                .iter()
                .any(|code| Self::from(code.as_str()).find(pattern).is_some())
    }

    /// Returns the rows of the `VALUES` list, or an empty slice if there is none.
    pub fn values(&self) -> &[Vec<Cell>] {
        &self.rows().values
    }

    /// Returns the literals in order.
    pub fn literals(&self) -> &[String] {
        &self.rows().literals
    }

    /// Returns whether the statement expands an array into rows, for example with `unnest`.
    pub fn expands_arrays(&self) -> bool {
        self.rows().expands_arrays
    }

    /// Returns the normalized statement. It is computed on first use and then cached.
    pub fn normalized(&self, normalize: fn(&str) -> String) -> &str {
        self.0.normalized.get_or_init(|| normalize(self.original()))
    }

    /// Returns the statement's column assignments, if it is an idempotent update.
    pub fn assignments(&self) -> Option<&Assignments> {
        let read = || Assignments::parse(self.original());
        self.0.assignments.get_or_init(read).as_ref()
    }

    fn rows(&self) -> &Rows {
        self.0.rows.get_or_init(|| Rows::parse(self.original()))
    }
}

impl Deref for Sql {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0.text
    }
}

impl PartialEq for Sql {
    fn eq(&self, other: &Self) -> bool {
        self.0.text == other.0.text
            && self.0.canonical == other.0.canonical
            && self.0.qualified == other.0.qualified
    }
}

impl Eq for Sql {}

impl From<String> for Sql {
    fn from(text: String) -> Self {
        Self::new(text, NameScope::default())
    }
}

impl From<&str> for Sql {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

/// Replaces each comment with a space. A text without a statement, such as pgx's `-- ping`, is
/// unchanged, so that a report can show it.
fn without_comments(sql: &str) -> Cow<'_, str> {
    if !sql.contains("--") && !sql.contains("/*") {
        return sql.into();
    }
    let mut code = String::with_capacity(sql.len());
    let mut end = 0;
    for (_, span) in Lexer::new(sql) {
        if span.start > end {
            code.push(' ');
        }
        end = span.end;
        code.push_str(&sql[span]);
    }
    if code.is_empty() {
        sql.into()
    } else {
        code.into()
    }
}

/// Collapses each run of whitespace to one space.
fn collapse_whitespace(sql: &str) -> String {
    let mut collapsed = String::with_capacity(sql.len());
    for word in sql.split_whitespace() {
        if !collapsed.is_empty() {
            collapsed.push(' ');
        }
        collapsed.push_str(word);
    }
    collapsed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_has_no_comments() {
        for (sql, expected) in [
            (
                "-- name: Add :one\nINSERT INTO a\n  TABLE b",
                "INSERT INTO a TABLE b",
            ),
            ("select f(1)/*controller='jobs'*/", "select f(1)"),
            ("select/* a /* nested */ one */1", "select 1"),
            (
                "select '--a', \"/*b*/\", $$--c$$",
                "select '--a', \"/*b*/\", $$--c$$",
            ),
            ("-- ping", "-- ping"),
        ] {
            let parsed = Sql::from(sql);
            assert_eq!(&*parsed, expected);
            assert_eq!(parsed.original(), sql);
        }
    }
}
