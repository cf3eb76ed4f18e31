//! Validates the SQL queries in a manifest.
//!
//! Basic syntax errors are found when the manifest is loaded. Other errors can only be found by a
//! database that already has the schema. They are reported through
//! [`crate::Manifest::query_errors`].

use rehearsal_core::ids::DependencyName;
use rehearsal_core::sql::{Lexer, Token, split};

use super::context::Context;
use crate::error::problem::ManifestErrorKind;
use crate::yaml::source::{Source, Span};

/// An SQL query and its location in the manifest.
#[derive(Clone, Debug)]
pub struct Query {
    /// The path of the manifest key that contains the query. It is shown in error messages.
    pub title: String,
    /// The database to query.
    pub dependency: DependencyName,
    pub sql: String,
    /// The number of parameters. A query about one message has one parameter, the job ID. Other
    /// queries have none.
    pub parameter_count: usize,
    /// The maximum number of result columns.
    pub max_columns: usize,
    pub(crate) span: Span,
}

/// An error that the database found in a query.
#[derive(Clone, Debug)]
pub struct QueryError {
    /// Text that completes "the query in KEY …", such as "was rejected by the database".
    pub message: String,
    /// A hint on how to fix the query.
    pub help: Option<String>,
    /// The one-based character position of the error in the query.
    pub position: Option<usize>,
    /// Whether the query refers to a table or other object that does not exist. A process may still
    /// create that object at startup.
    pub is_missing_object: bool,
}

impl Query {
    /// Reports the errors that can be found without a database.
    pub(crate) fn check(&self, cx: &mut Context<'_>) {
        if let Some((error, at)) = find_error(&self.sql, self.parameter_count) {
            let span = at.map_or(self.span, |at| self.span_at(cx.source, at));
            cx.report(span, self.to_error_kind(error.to_string(), None));
        }
    }

    pub(crate) fn to_error_kind(&self, error: String, help: Option<String>) -> ManifestErrorKind {
        ManifestErrorKind::Query {
            title: self.title.clone(),
            error,
            help,
        }
    }

    /// Maps byte offset `at` in the query to a word in the manifest file.
    ///
    /// YAML can fold a query over several lines, so offsets in the query do not match offsets in
    /// the file. This method searches the file's text for the word instead.
    pub(crate) fn span_at(&self, source: &Source<'_>, at: usize) -> Span {
        let Some(rest) = self.sql.get(at..) else {
            return self.span;
        };
        let inside = |c: char| c.is_alphanumeric() || c == '_';
        let length = rest.find(|c| !inside(c)).unwrap_or(rest.len());
        let first = rest.chars().next().map_or(0, char::len_utf8);
        let word = &rest[..length.max(first)];
        if word.is_empty() {
            return self.span;
        }
        let before = self.sql[..at].matches(word).count();
        let written = source.slice(self.span);
        let found = written.match_indices(word).nth(before);
        found.map_or(self.span, |(offset, word)| Span {
            offset: self.span.offset + offset,
            length: word.len(),
        })
    }
}

/// An error that can be found in a query without a database.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum QuerySyntaxError {
    #[error("is empty")]
    NoStatement,
    #[error("contains {0} statements, but only one is allowed")]
    MultipleStatements(usize),
    #[error("must be read-only and start with `select`, `with`, `values`, `table` or `show`")]
    NotReadOnly,
    #[error("has an unmatched `)`")]
    UnopenedParenthesis,
    #[error("has an unclosed `(`")]
    UnclosedParenthesis,
    #[error("has an unclosed quote")]
    UnclosedQuote,
    #[error("uses `${0}`, but takes no parameters")]
    Parameter(String),
    #[error("uses `${0}`, but the only parameter is `$1`, the job ID")]
    ExtraParameter(String),
    #[error("contains a placeholder, which queries do not support")]
    Placeholder,
    #[error("contains a placeholder, which queries do not support; use `$1` for the job ID")]
    PlaceholderForJobId,
}

/// Finds the first error in a query's tokens, with its byte offset if known.
fn find_error(sql: &str, parameter_count: usize) -> Option<(QuerySyntaxError, Option<usize>)> {
    let statements = split(sql, true);
    let [statement] = statements.as_slice() else {
        let error = match statements.len() {
            0 => QuerySyntaxError::NoStatement,
            several => QuerySyntaxError::MultipleStatements(several),
        };
        return Some((error, None));
    };
    let mut tokens = Lexer::new(sql);
    let (first, at) = tokens.find(|(token, _)| !token.is_symbol("("))?;
    let read_only_keywords = ["select", "with", "values", "table", "show"];
    if !read_only_keywords.iter().any(|word| first.is(word)) {
        return Some((QuerySyntaxError::NotReadOnly, Some(at.start)));
    }
    let mut open = Vec::new();
    for (token, at) in Lexer::new(sql) {
        match token {
            Token::Symbol("(") => open.push(at.start),
            Token::Symbol(")") if open.pop().is_none() => {
                return Some((QuerySyntaxError::UnopenedParenthesis, Some(at.start)));
            }
            Token::Parameter(number)
                if number.parse().is_ok_and(|n: usize| n > parameter_count) =>
            {
                let error = match parameter_count {
                    0 => QuerySyntaxError::Parameter(number.to_owned()),
                    _ => QuerySyntaxError::ExtraParameter(number.to_owned()),
                };
                return Some((error, Some(at.start)));
            }
            Token::Symbol("$") if sql[at.end..].starts_with('{') => {
                let error = match parameter_count {
                    0 => QuerySyntaxError::Placeholder,
                    _ => QuerySyntaxError::PlaceholderForJobId,
                };
                return Some((error, Some(at.start)));
            }
            Token::Text { .. } | Token::Quoted(_) if !is_closed(sql, at.start, at.end) => {
                return Some((QuerySyntaxError::UnclosedQuote, Some(at.start)));
            }
            _ => {}
        }
    }
    let unclosed = open.pop();
    unclosed
        .filter(|_| !statement.is_empty())
        .map(|at| (QuerySyntaxError::UnclosedParenthesis, Some(at)))
}

/// Returns whether a string literal or quoted identifier has its closing quote.
fn is_closed(sql: &str, start: usize, end: usize) -> bool {
    let written = sql.get(start..end).unwrap_or_default();
    let Some(begin) = written.find(['\'', '"', '$']) else {
        return true;
    };
    let rest = &written[begin..];
    let delimiter = match rest.strip_prefix('$') {
        Some(tag) => &rest[..tag.find('$').map_or(1, |at| at + 2)],
        None => &rest[..1],
    };
    rest.len() >= 2 * delimiter.len() && rest.ends_with(delimiter)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_in(sql: &str, parameter_count: usize) -> Option<QuerySyntaxError> {
        find_error(sql, parameter_count).map(|(error, _)| error)
    }

    #[test]
    fn rejects_invalid_queries() {
        for (sql, parameter_count, expected) in [
            ("", 0, QuerySyntaxError::NoStatement),
            ("-- nothing", 0, QuerySyntaxError::NoStatement),
            (
                "select 1; select 2",
                0,
                QuerySyntaxError::MultipleStatements(2),
            ),
            ("delete from jobs", 0, QuerySyntaxError::NotReadOnly),
            ("selct count(*) from jobs", 0, QuerySyntaxError::NotReadOnly),
            (
                "select count(* from jobs",
                0,
                QuerySyntaxError::UnclosedParenthesis,
            ),
            (
                "select count(*)) from jobs",
                0,
                QuerySyntaxError::UnopenedParenthesis,
            ),
            (
                "select count(*) from jobs where state = 'done",
                0,
                QuerySyntaxError::UnclosedQuote,
            ),
            (
                "select count(*) from \"jobs",
                0,
                QuerySyntaxError::UnclosedQuote,
            ),
            (
                "select count(*) from jobs where state = $$done",
                0,
                QuerySyntaxError::UnclosedQuote,
            ),
            (
                "select count(*) from jobs where id = $1",
                0,
                QuerySyntaxError::Parameter("1".to_owned()),
            ),
            (
                "select state from jobs where id = $1 or id = $2",
                1,
                QuerySyntaxError::ExtraParameter("2".to_owned()),
            ),
            (
                "select true from jobs where id = ${message.job}",
                1,
                QuerySyntaxError::PlaceholderForJobId,
            ),
        ] {
            assert_eq!(error_in(sql, parameter_count), Some(expected), "{sql}");
        }
    }

    #[test]
    fn accepts_plausible_queries() {
        for (sql, parameter_count) in [
            ("select count(*) from jobs;", 0),
            ("(select 1) union all (select 2)", 0),
            ("with a as (select 1) select * from a", 0),
            ("select state from jobs where id = $1::uuid", 1),
            (
                "select '$2 (' || \"odd \"\"name\"\"\" || $tag$ ' $tag$ || E'\\''",
                1,
            ),
            ("select 'it''s' from jobs -- where (", 0),
        ] {
            assert_eq!(error_in(sql, parameter_count), None, "{sql}");
        }
    }
}
