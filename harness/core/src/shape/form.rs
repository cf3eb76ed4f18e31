//! A part of a shape, by which a person names calls.

use super::sentence::{self, tokens};
use super::statement::canonical;
use super::{Asked, commands, path};

/// What the calls that are meant have in common.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Form {
    /// These words stand in the statement, one after the other.
    Statement(Vec<String>),
    /// A `COMMIT` whose transaction has these words; of any, if there is none.
    Commit(Vec<String>),
    /// This action, or its batch, of this queue.
    Action(String, Option<String>),
    /// This method, and this path without ids; of any path, if it is `*`.
    Request(String, String),
    /// These commands of Redis, with these keys where they are written.
    Commands(Vec<String>),
}

impl Form {
    /// `DeleteMessage jobs`: an action, and perhaps its queue.
    pub fn of_action(written: &str, is_action: impl Fn(&str) -> bool) -> Option<Self> {
        let mut words = written.split_whitespace();
        let (action, queue) = (words.next()?, words.next());
        (is_action(action) && words.next().is_none())
            .then(|| Self::Action(action.to_owned(), queue.map(str::to_owned)))
    }

    /// `update parcels`, `commit of update parcels`.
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

/// The words of a part of a statement. Each of its statements is put in order for itself.
fn words_of(written: &str) -> Vec<String> {
    let all = tokens(written);
    let statements = all.split(|token| token == ";");
    let statements: Vec<Vec<String>> = statements
        .map(|statement| canonical(statement.to_vec()))
        .collect();
    statements.join(&";".to_owned())
}

/// Whether these words stand in a statement, one after the other.
fn contains(statement: &[String], words: &[String]) -> bool {
    statement
        .windows(words.len().max(1))
        .any(|window| window == words)
}

/// Whether two paths without ids are the same: an id in one stands for any segment of
/// the other, for what is an id may be known on one side only.
fn same_path(one: &str, other: &str) -> bool {
    let (one, other): (Vec<&str>, Vec<&str>) =
        (one.split('/').collect(), other.split('/').collect());
    one.len() == other.len()
        && one
            .iter()
            .zip(&other)
            .all(|(one, other)| one == other || *one == path::ID || *other == path::ID)
}
