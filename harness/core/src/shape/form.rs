//! Patterns that select calls by a part of their normalized form.

use super::sentence::{self, tokens};
use super::statement::canonical;
use super::{Asked, commands, path};

/// A pattern that a user writes to select calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Form {
    /// Matches a statement that contains these consecutive tokens.
    Statement(Vec<String>),
    /// Matches a `COMMIT` whose transaction contains these tokens. An empty list matches any
    /// `COMMIT`.
    Commit(Vec<String>),
    /// Matches this action or its batch variant, optionally on one queue.
    Action(String, Option<String>),
    /// Matches this HTTP method and normalized path. `*` matches any method or path.
    Request(String, String),
    /// Matches these Redis commands, including their keys if the pattern has any.
    Commands(Vec<String>),
}

impl Form {
    /// Parses an action with an optional queue, such as `DeleteMessage jobs`.
    pub fn of_action(written: &str, is_action: impl Fn(&str) -> bool) -> Option<Self> {
        let mut words = written.split_whitespace();
        let (action, queue) = (words.next()?, words.next());
        (is_action(action) && words.next().is_none())
            .then(|| Self::Action(action.to_owned(), queue.map(str::to_owned)))
    }

    /// Parses an SQL pattern, such as `update parcels` or `commit of update parcels`.
    pub fn of_statement(written: &str) -> Option<Self> {
        Some(match canonical(tokens(written)).as_slice() {
            [] => return None,
            [commit] if commit == "commit" => Self::Commit(Vec::new()),
            [commit, of, rest @ ..] if commit == "commit" && of == "of" => {
                Self::Commit(words_of(&sentence::written(rest)))
            }
            _ => Self::Statement(words_of(written)),
        })
    }

    pub fn matches(&self, asked: &Asked) -> bool {
        match (self, asked) {
            (Self::Statement(words), Asked::Statements(statements)) => {
                contains(&tokens(statements), words)
            }
            (Self::Commit(words), Asked::Commit(written)) => {
                words.is_empty() || contains(&tokens(written), words)
            }
            (Self::Action(wanted, of), Asked::Action { action, queue }) => {
                (action == wanted || action.strip_suffix("Batch") == Some(wanted))
                    && (of.is_none() || of == queue)
            }
            (Self::Request(wanted, to), Asked::Request { method, path }) => {
                (wanted == "*" || wanted == method) && (to == "*" || same_path(to, path))
            }
            (Self::Commands(wanted), Asked::Commands(made)) => commands::are(wanted, made),
            _ => false,
        }
    }
}

/// Tokenizes an SQL pattern and normalizes each statement in it separately.
fn words_of(written: &str) -> Vec<String> {
    let all = tokens(written);
    let statements = all.split(|token| token == ";");
    let statements: Vec<Vec<String>> = statements
        .map(|statement| canonical(statement.to_vec()))
        .collect();
    statements.join(&";".to_owned())
}

/// Returns whether a statement contains these consecutive tokens.
fn contains(statement: &[String], words: &[String]) -> bool {
    statement
        .windows(words.len().max(1))
        .any(|window| window == words)
}

/// Compares two normalized paths. `{}` matches any segment, because an ID may be recognizable on
/// only one side.
fn same_path(one: &str, other: &str) -> bool {
    let (one, other): (Vec<&str>, Vec<&str>) =
        (one.split('/').collect(), other.split('/').collect());
    one.len() == other.len()
        && one
            .iter()
            .zip(&other)
            .all(|(one, other)| one == other || *one == path::ID || *other == path::ID)
}
