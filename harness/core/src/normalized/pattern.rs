//! Patterns that are matched against normalized calls. A pattern may describe only part of a call.

use super::statement::canonical;
use super::tokenize::{self, tokens};
use super::{Signature, commands, path};

/// A pattern that a user writes to select calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SignaturePattern {
    /// Matches a statement that contains these consecutive tokens.
    Statement(Vec<String>),
    /// Matches a `COMMIT` whose transaction contains these tokens. An empty list matches any
    /// `COMMIT`.
    Commit(Vec<String>),
    /// Matches this queue action, such as `DeleteMessage`, or its batch variant. If a queue name is
    /// given, the call must use that queue.
    Action(String, Option<String>),
    /// Matches this HTTP method and normalized path. `*` matches any method or path.
    Request(String, String),
    /// Matches a call that contains all of these Redis commands. If the pattern names Redis keys,
    /// the keys must match too.
    Commands(Vec<String>),
}

impl SignaturePattern {
    /// Parses an action with an optional queue, such as `DeleteMessage jobs`.
    pub fn parse_action(text: &str, is_action: impl Fn(&str) -> bool) -> Option<Self> {
        let mut words = text.split_whitespace();
        let action = words.next()?;
        let queue = words.next();
        (is_action(action) && words.next().is_none())
            .then(|| Self::Action(action.to_owned(), queue.map(str::to_owned)))
    }

    /// Parses an SQL pattern, such as `update parcels` or `commit of update parcels`.
    pub fn parse_statement(text: &str) -> Option<Self> {
        Some(match canonical(tokens(text)).as_slice() {
            [] => return None,
            [commit] if commit == "commit" => Self::Commit(Vec::new()),
            [commit, of, rest @ ..] if commit == "commit" && of == "of" => {
                Self::Commit(pattern_tokens(&tokenize::join_tokens(rest)))
            }
            _ => Self::Statement(pattern_tokens(text)),
        })
    }

    pub fn matches(&self, signature: &Signature) -> bool {
        match (self, signature) {
            (Self::Statement(words), Signature::Statements(statements)) => {
                contains(&tokens(statements), words)
            }
            (Self::Commit(words), Signature::Commit(text)) => {
                words.is_empty() || contains(&tokens(text), words)
            }
            (Self::Action(expected, expected_queue), Signature::Action { action, queue }) => {
                (action == expected || action.strip_suffix("Batch") == Some(expected))
                    && (expected_queue.is_none() || expected_queue == queue)
            }
            (Self::Request(expected, expected_path), Signature::Request { method, path }) => {
                (expected == "*" || expected == method)
                    && (expected_path == "*" || paths_match(expected_path, path))
            }
            (Self::Commands(expected), Signature::Commands(actual)) => {
                commands::contains_all(expected, actual)
            }
            _ => false,
        }
    }
}

/// Tokenizes an SQL pattern and normalizes each statement in it separately.
fn pattern_tokens(text: &str) -> Vec<String> {
    let all = tokens(text);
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

/// Compares two normalized paths. `{}` matches any segment, because an ID may have been detected in
/// only one of the paths.
fn paths_match(one: &str, other: &str) -> bool {
    let one: Vec<&str> = one.split('/').collect();
    let other: Vec<&str> = other.split('/').collect();
    one.len() == other.len()
        && one
            .iter()
            .zip(&other)
            .all(|(one, other)| one == other || *one == path::ID || *other == path::ID)
}
