//! Shapes of calls: what stays the same when the same line of a program makes a call
//! again, for another message or in another run.
//!
//! | protocol | shape |
//! |---|---|
//! | PostgreSQL | the statements without literals and bind values; a `COMMIT` with what it makes durable |
//! | SQS | the action, and the queue as the manifest names it |
//! | AMQP | the method, and the queue as the manifest names it |
//! | HTTP | the method, and the path without ids |
//! | Redis | the commands, each with its keys without ids |
//!
//! White space, letter case, comments, and the order of columns do not matter. A person
//! names a shape by a part of it: see [`Form`].

pub mod commands;
mod form;
pub mod path;
mod sentence;
pub mod statement;
mod writes;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::DependencyName;

pub use self::form::Form;
pub use self::writes::calls_function;

/// The shape of a call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Shape {
    /// On whose wire.
    pub dependency: DependencyName,
    /// What is asked there.
    pub asked: Asked,
}

/// What a call asks for, without what differs from message to message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Asked {
    /// A round trip to PostgreSQL, its statements joined by `; `.
    Statements(String),
    /// A `COMMIT`, with the statements of its transaction that may write.
    Commit(String),
    /// An action of SQS, or a method of AMQP.
    Action {
        /// `DeleteMessage`.
        action: String,
        /// As the manifest names it, where the action has one.
        queue: Option<String>,
    },
    /// An HTTP request.
    Request {
        /// In upper case.
        method: String,
        /// With `{}` in place of each id.
        path: String,
    },
    /// Commands of Redis: one, or all of a transaction.
    Commands(Vec<String>),
}

impl Shape {
    /// Texts that name it, from the shortest to the whole.
    pub fn names(&self) -> Vec<String> {
        let mut names = match &self.asked {
            Asked::Statements(statements) => statement::heads(statements),
            Asked::Commit(written) => {
                let mut heads = statement::heads(written);
                for head in &mut heads {
                    head.insert_str(0, "commit of ");
                }
                heads
            }
            Asked::Action { action, .. } => vec![action.clone()],
            Asked::Request { .. } => Vec::new(),
            Asked::Commands(commands) => commands::names(commands),
        };
        names.push(self.to_string());
        names.dedup();
        names
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.asked.fmt(f)
    }
}

impl fmt::Display for Asked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Statements(statements) => f.write_str(statements),
            Self::Commit(written) if written.is_empty() => f.write_str("commit"),
            Self::Commit(written) => write!(f, "commit of {written}"),
            Self::Action {
                action,
                queue: Some(queue),
            } => write!(f, "{action} {queue}"),
            Self::Action {
                action,
                queue: None,
            } => f.write_str(action),
            Self::Request { method, path } => write!(f, "{method} {path}"),
            Self::Commands(commands) => f.write_str(&commands.join("; ")),
        }
    }
}
