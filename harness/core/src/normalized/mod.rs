//! Normalized calls. Normalizing removes IDs and other variable data from a call. The same line of
//! code then always produces the same normalized call.
//!
//! | protocol | normalized form |
//! |---|---|
//! | PostgreSQL, MySQL | the statements without literals and bind values; for a `COMMIT`, the statements that it commits |
//! | SQS | the action and the queue's name in the manifest |
//! | AMQP | the method and the queue's name in the manifest |
//! | S3 | the action and the bucket |
//! | HTTP | the method and the path without IDs |
//! | Redis | the commands and their keys without IDs |
//!
//! Whitespace, case, comments and column order are ignored. Users select calls with a
//! [`SignaturePattern`].

pub mod commands;
mod facts;
pub mod path;
mod pattern;
pub mod statement;
mod summary;
pub(crate) mod tokenize;

use std::fmt;

use serde::{Deserialize, Serialize};

use self::tokenize::tokens;
use crate::ids::DependencyName;
use crate::redact::redactor;

pub use self::facts::{Columns, Facts, StatementFacts, Verb};
pub use self::pattern::SignaturePattern;
pub use self::summary::SqlDetail;

/// A call without the data that differs between messages.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NormalizedCall {
    pub dependency: DependencyName,
    pub signature: Signature,
    /// Only the calls that an exploration collects have facts. They do not affect equality.
    #[serde(default, skip_serializing_if = "Facts::is_missing")]
    pub facts: Facts,
}

/// The operation that a call performs, without the data that differs between messages.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Signature {
    /// The statements of one SQL round trip, joined by `; `.
    Statements(String),
    /// A `COMMIT`. The string lists those statements of the transaction that can modify data.
    Commit(String),
    /// An SQS or S3 action, or an AMQP method.
    Action {
        /// The name of the action, such as `DeleteMessage`.
        action: String,
        /// The queue's name in the manifest, or the bucket.
        queue: Option<String>,
    },
    /// An HTTP request.
    Request {
        /// The method in upper case.
        method: String,
        /// The path with each ID replaced by `{}`.
        path: String,
    },
    /// One Redis command, or all commands of a transaction.
    Commands(Vec<String>),
}

impl NormalizedCall {
    /// Creates a call without facts.
    pub fn new(dependency: DependencyName, signature: Signature) -> Self {
        Self {
            dependency,
            signature,
            facts: Facts::default(),
        }
    }

    /// Returns whether the call sends to the subscribers of a channel, in Redis or in PostgreSQL.
    pub fn publishes(&self) -> bool {
        let mut statements = self.facts.statements().iter();
        self.is_broadcast()
            || self.is_statement("notify")
            || matches!(self.signature, Signature::Statements(_))
                && statements.any(|facts| facts.first_selected.as_deref() == Some("pg_notify"))
    }

    /// Returns whether the call subscribes to a channel.
    pub fn subscribes(&self) -> bool {
        let Signature::Commands(commands) = &self.signature else {
            return self.is_statement("listen");
        };
        let mut names = commands.iter().filter_map(|one| one.split(' ').next());
        names.any(|name| matches!(name, "SUBSCRIBE" | "PSUBSCRIBE" | "SSUBSCRIBE"))
    }

    /// Returns whether one of the call's statements begins with `keyword`.
    fn is_statement(&self, keyword: &str) -> bool {
        matches!(&self.signature, Signature::Statements(sql)
            if sql.split("; ").any(|statement| statement.split(' ').next() == Some(keyword)))
    }

    /// Returns whether the call only publishes to channels, which stores nothing. Celery does that
    /// every two seconds.
    pub fn is_broadcast(&self) -> bool {
        let Signature::Commands(commands) = &self.signature else {
            return false;
        };
        commands
            .iter()
            .all(|command| command.starts_with("PUBLISH"))
    }

    /// Returns whether the call only sets up, checks or clears a connection, or loads a script or a type. A pool
    /// makes such calls at any time, on behalf of no job.
    pub fn is_preparation(&self) -> bool {
        let starts_with =
            |text: &str, words: &[&str]| words.contains(&text.split(' ').next().unwrap_or(text));
        match &self.signature {
            // pgx and JDBC check a connection with an empty statement.
            Signature::Statements(sql) => sql.split("; ").all(|statement| {
                starts_with(statement, &["", "deallocate", "set", "show"])
                    || is_type_lookup(statement)
            }),
            Signature::Commands(commands) => commands.iter().all(|command| {
                starts_with(
                    command,
                    &["AUTH", "CLIENT", "HELLO", "INFO", "SCRIPT", "SELECT"],
                )
            }),
            _ => false,
        }
    }

    /// Returns the call without the IDs in its SQL identifiers, such as `insert into events_$`.
    ///
    /// Normalizing keeps those IDs, because one call does not show whether a name like
    /// `ledger_2025` is generated or fixed.
    #[must_use]
    pub fn generalized(&self) -> Self {
        let mut call = self.clone();
        if let Signature::Statements(sql) | Signature::Commit(sql) = &mut call.signature {
            *sql = statement::without_name_ids(sql);
            call.facts.rename(&statement::without_name_ids);
        }
        call
    }

    /// Returns the call without secrets, in a form that is equal in every run.
    #[must_use]
    pub fn masked(&self) -> Self {
        let mut call = self.clone();
        let texts = match &mut call.signature {
            Signature::Statements(text)
            | Signature::Commit(text)
            | Signature::Request { path: text, .. } => std::slice::from_mut(text),
            Signature::Action { queue, .. } => queue.as_mut_slice(),
            Signature::Commands(commands) => commands.as_mut_slice(),
        };
        for text in texts {
            *text = redactor().stable(text).into_owned();
        }
        call.facts
            .rename(&|name| redactor().stable(name).into_owned());
        call
    }

    /// Returns whether this is `call` or its [generalized](Self::generalized) form.
    pub fn covers(&self, call: &Self) -> bool {
        let is_general = matches!(&self.signature,
            Signature::Statements(sql) | Signature::Commit(sql) if sql.contains('$'));
        self == call
            || is_general
                && *self == Self::new(call.dependency.clone(), call.signature.clone()).generalized()
    }

    /// Returns the names by which a user can refer to this call, shortest first. The last name is
    /// the call's full text.
    pub fn names(&self) -> Vec<String> {
        let mut names = match &self.signature {
            Signature::Statements(statements) => statement::short_names(statements),
            Signature::Commit(committed) => {
                let mut heads = statement::short_names(committed);
                for head in &mut heads {
                    head.insert_str(0, "commit of ");
                }
                heads
            }
            Signature::Action { action, .. } => vec![action.clone()],
            Signature::Request { .. } => Vec::new(),
            Signature::Commands(commands) => commands::names(commands),
        };
        names.push(self.to_string());
        names.dedup();
        names
    }
}

impl Signature {
    /// Returns the normalized statements of an SQL call.
    pub fn sql(&self) -> Option<&str> {
        match self {
            Self::Statements(sql) | Self::Commit(sql) => Some(sql),
            _ => None,
        }
    }
}

impl fmt::Display for NormalizedCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.signature.fmt(f)
    }
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Statements(statements) => f.write_str(statements),
            Self::Commit(committed) if committed.is_empty() => f.write_str("commit"),
            Self::Commit(committed) => write!(f, "commit of {committed}"),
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

/// SQL keywords and common functions that can be followed by `(` and never modify data. The list
/// does not have to be complete. An unlisted function is assumed to write, which only makes
/// `explore` test an extra crash point.
const READ_ONLY_WORDS: &str = "all and any array array_agg as avg bool_and bool_or by cast \
    clock_timestamp coalesce count current_database current_schema current_setting else exists \
    extract filter from greatest hashtext hashtextextended in join lateral least length lower \
    make_interval max min not now nullif on or over select set_config string_agg sum then \
    unnest upper using values version when where \
    array_length array_to_string col_description current_schemas format_type generate_series \
    generate_subscripts obj_description quote_ident row_number to_regclass to_regtype \
    concat database date_add date_sub if ifnull index json_extract json_unquote last_insert_id \
    unix_timestamp utc_timestamp";

/// Returns whether a statement calls a function or procedure that may modify data. PostgreSQL's
/// reply does not show whether the function changed anything.
pub fn calls_function(statement: &str) -> bool {
    has_call(&tokens(statement))
}

fn has_call(tokens: &[String]) -> bool {
    let is_user_defined = |name: &str| {
        name.starts_with(|c: char| c.is_alphabetic() || c == '_')
            && !name.starts_with("pg_")
            && !READ_ONLY_WORDS.split(' ').any(|known| known == name)
    };
    match tokens.first().map(String::as_str) {
        Some("call" | "do") => true,
        Some("select" | "with") => tokens
            .windows(2)
            .any(|pair| pair[1] == "(" && is_user_defined(&pair[0])),
        _ => false,
    }
}

/// Drivers such as sqlx and asyncpg read PostgreSQL's catalog when a connection first meets a type.
fn is_type_lookup(statement: &str) -> bool {
    statement.split(' ').any(|word| matches!(word, "pg_type" | "pg_catalog.pg_type"))
        // A migration can check for a type in the same block that creates it.
        && !crate::sql::may_write(statement)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_defined_function_may_write() {
        for sql in [
            "select finish($1)",
            "select * from app.claim(1)",
            "call settle()",
        ] {
            assert!(has_call(&tokens(sql)), "{sql}");
        }
        for sql in [
            "select count(*) from t where a in (1) and (b)",
            "select 'f()'",
            // Rails reads the catalog in the first job that uses a table.
            "select format_type(a, b), col_description(c, d) from pg_attribute",
        ] {
            assert!(!has_call(&tokens(sql)), "{sql}");
        }
    }

    #[test]
    fn only_a_read_of_the_type_catalog_is_a_type_lookup() {
        assert!(is_type_lookup(
            "select typname from pg_catalog.pg_type where oid = ?"
        ));
        assert!(!is_type_lookup("select id from pg_types"));
        assert!(!is_type_lookup(
            "with t as (select oid from pg_type where a) insert into seen select * from t"
        ));
    }
}
