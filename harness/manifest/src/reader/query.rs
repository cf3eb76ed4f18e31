//! The queries of a manifest: claims, observations, backlogs, modes. What can be told of
//! one without a database is told when the manifest is read; a database that was prepared
//! tells the rest ([`crate::Manifest::refused`]).

use rehearsal_core::ids::DependencyName;
use rehearsal_core::sql::{Lexer, Token, split};

use super::context::Context;
use crate::error::problem::Defect;
use crate::yaml::source::{Source, Span};

/// A query, and where it stands.
#[derive(Clone, Debug)]
pub struct Query {
    /// What asks it, as messages call it.
    pub title: String,
    /// Which database is asked.
    pub dependency: DependencyName,
    /// The query.
    pub sql: String,
    /// How many values it is given: the job's id, where it is about one message.
    pub given: usize,
    /// How many columns it may have at most.
    pub columns: usize,
    pub(crate) span: Span,
}

/// What a database says against a query.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// What is wrong, in a clause.
    pub fault: String,
    /// How to mend it, if that is known.
    pub help: Option<String>,
    /// Where in the query, in characters from 1.
    pub position: Option<usize>,
    /// Whether it asks for what is not there and may come with the processes.
    pub absent: bool,
}

impl Query {
    pub(crate) fn new(
        (title, dependency): (&str, DependencyName),
        (sql, span): (&str, Span),
        (given, columns): (usize, usize),
    ) -> Self {
        Self {
            title: title.to_owned(),
            dependency,
            sql: sql.to_owned(),
            given,
            columns,
            span,
        }
    }

    /// Reports what can be told of it without a database.
    pub(crate) fn check(&self, cx: &mut Context<'_>) {
        if let Some((fault, at)) = fault(&self.sql, self.given) {
            let span = at.map_or(self.span, |at| self.place(cx.source, at));
            cx.report(span, self.defect(fault.to_string(), None));
        }
    }

    pub(crate) fn defect(&self, fault: String, help: Option<String>) -> Defect {
        Defect::Query {
            title: self.title.clone(),
            fault,
            help,
        }
    }

    /// Where the word at a byte of the query stands in the file, which may fold its lines.
    pub(crate) fn place(&self, source: &Source<'_>, at: usize) -> Span {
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
enum QueryFault {
    #[error("holds no statement")]
    NoStatement,
    #[error("holds {0} statements; one is asked")]
    SeveralStatements(usize),
    #[error("does not read: it begins with none of `select`, `with`, `values`, `table`, `show`")]
    NotARead,
    #[error("closes what it did not open")]
    UnopenedParenthesis,
    #[error("opens what it does not close")]
    UnclosedParenthesis,
    #[error("has a quote that is never closed")]
    UnclosedQuote,
    #[error("asks for `${0}`, and it is given nothing")]
    Parameter(String),
    #[error("asks for `${0}`, and it is given the job's id alone: `$1`")]
    ParameterBesideJobId(String),
    #[error("has a placeholder, and none is filled in here")]
    Placeholder,
    #[error("has a placeholder, and none is filled in here: the job's id is `$1`")]
    PlaceholderForJobId,
}

/// What is wrong with a query by its tokens alone, and at which byte.
fn fault(sql: &str, given: usize) -> Option<(QueryFault, Option<usize>)> {
    let statements = split(sql, true);
    let [statement] = statements.as_slice() else {
        let fault = match statements.len() {
            0 => QueryFault::NoStatement,
            several => QueryFault::SeveralStatements(several),
        };
        return Some((fault, None));
    };
    let mut tokens = Lexer::new(sql);
    let (first, at) = tokens.find(|(token, _)| !token.is_sign("("))?;
    let reads = ["select", "with", "values", "table", "show"];
    if !reads.iter().any(|word| first.is(word)) {
        return Some((QueryFault::NotARead, Some(at.start)));
    }
    let mut open = Vec::new();
    for (token, at) in Lexer::new(sql) {
        match token {
            Token::Sign("(") => open.push(at.start),
            Token::Sign(")") if open.pop().is_none() => {
                return Some((QueryFault::UnopenedParenthesis, Some(at.start)));
            }
            Token::Parameter(number) if number.parse().is_ok_and(|n: usize| n > given) => {
                let fault = match given {
                    0 => QueryFault::Parameter(number.to_owned()),
                    _ => QueryFault::ParameterBesideJobId(number.to_owned()),
                };
                return Some((fault, Some(at.start)));
            }
            Token::Sign("$") if sql[at.end..].starts_with('{') => {
                let fault = match given {
                    0 => QueryFault::Placeholder,
                    _ => QueryFault::PlaceholderForJobId,
                };
                return Some((fault, Some(at.start)));
            }
            Token::Text { .. } | Token::Quoted(_) if !closes(sql, at.start, at.end) => {
                return Some((QueryFault::UnclosedQuote, Some(at.start)));
            }
            _ => {}
        }
    }
    let unclosed = open.pop();
    unclosed
        .filter(|_| !statement.is_empty())
        .map(|at| (QueryFault::UnclosedParenthesis, Some(at)))
}

/// Whether a literal or a quoted name ends with the mark that it begins with.
fn closes(sql: &str, start: usize, end: usize) -> bool {
    let written = sql.get(start..end).unwrap_or_default();
    let Some(begin) = written.find(['\'', '"', '$']) else {
        return true;
    };
    let rest = &written[begin..];
    let mark = match rest.strip_prefix('$') {
        Some(tag) => &rest[..tag.find('$').map_or(1, |at| at + 2)],
        None => &rest[..1],
    };
    rest.len() >= 2 * mark.len() && rest.ends_with(mark)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fault_of(sql: &str, given: usize) -> Option<QueryFault> {
        fault(sql, given).map(|(fault, _)| fault)
    }

    #[test]
    fn what_a_query_cannot_be_is_told_without_a_database() {
        for (sql, given, expected) in [
            ("", 0, QueryFault::NoStatement),
            ("-- nothing", 0, QueryFault::NoStatement),
            ("select 1; select 2", 0, QueryFault::SeveralStatements(2)),
            ("delete from jobs", 0, QueryFault::NotARead),
            ("selct count(*) from jobs", 0, QueryFault::NotARead),
            (
                "select count(* from jobs",
                0,
                QueryFault::UnclosedParenthesis,
            ),
            (
                "select count(*)) from jobs",
                0,
                QueryFault::UnopenedParenthesis,
            ),
            (
                "select count(*) from jobs where state = 'done",
                0,
                QueryFault::UnclosedQuote,
            ),
            ("select count(*) from \"jobs", 0, QueryFault::UnclosedQuote),
            (
                "select count(*) from jobs where state = $$done",
                0,
                QueryFault::UnclosedQuote,
            ),
            (
                "select count(*) from jobs where id = $1",
                0,
                QueryFault::Parameter("1".to_owned()),
            ),
            (
                "select state from jobs where id = $1 or id = $2",
                1,
                QueryFault::ParameterBesideJobId("2".to_owned()),
            ),
            (
                "select true from jobs where id = ${message.job}",
                1,
                QueryFault::PlaceholderForJobId,
            ),
        ] {
            assert_eq!(fault_of(sql, given), Some(expected), "{sql}");
        }
    }

    #[test]
    fn what_may_be_right_is_left_to_the_database() {
        for (sql, given) in [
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
            assert_eq!(fault_of(sql, given), None, "{sql}");
        }
    }
}
