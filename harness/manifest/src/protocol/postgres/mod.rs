//! Describes PostgreSQL for manifests and scenarios.

mod config;

pub use self::config::{PgConfig, TableQueue};
use crate::protocol::config::STARTED;
use crate::protocol::{
    Ability, Grammar, Misdeed, NotAShape, Objection, Protocol, Receiving, Wording,
};
use rehearsal_core::shape::{Asked, Form};

pub const POSTGRES: &dyn Protocol = &Postgres;

struct Postgres;

impl Protocol for Postgres {
    fn key(&self) -> &'static str {
        "postgres"
    }

    fn images(&self) -> &'static [&'static str] {
        &["postgres", "postgis", "timescaledb", "pgvector"]
    }

    fn wording(&self) -> Wording {
        Wording {
            title: "PostgreSQL",
            call: "a statement",
            nicknames: &["database", "db", "postgres", "postgresql"],
            passing_error: "40001",
            outage_error: "53300",
            deletion: None,
        }
    }

    fn grammar(&self) -> Grammar {
        Grammar {
            provisions: STARTED,
            port: Some(5432),
            default_ports: &[("postgres", 5432), ("postgresql", 5432)],
            has_image: true,
            patterns: &["statement", "transaction", "row"],
            holder: None,
            placeholders: &["user", "password", "name"],
            ..Grammar::new(
                &["postgres", "postgresql"],
                "postgres://user:password@127.0.0.1:5432/name",
            )
        }
    }

    /// Accepts any text, because any text can be part of a statement.
    fn form(&self, written: &str) -> Option<Result<Form, NotAShape>> {
        Form::of_statement(written).map(Ok)
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        let is_sqlstate = code.len() == 5 && code.bytes().all(|byte| byte.is_ascii_alphanumeric());
        is_sqlstate
            .then_some(())
            .ok_or("not a valid SQLSTATE; use a five-character code such as 40001")
    }

    fn check_repetition(&self, _: Option<&str>) -> Result<(), Objection> {
        Err(Objection {
            reason: "database calls cannot be duplicated",
            help: None,
        })
    }

    fn abilities(&self) -> &'static [Ability] {
        &[
            Ability::AnswerCode,
            Ability::StopServer,
            Ability::ReadOnly,
            Ability::Spoil,
        ]
    }

    fn receiving(&self) -> Option<Receiving> {
        Some(Receiving::Claimed)
    }

    fn is_database(&self) -> bool {
        true
    }

    /// Only mutates inserts and commits. A correct system can tolerate losing a read or a lease
    /// update.
    fn misdeeds(&self, asked: &Asked) -> &'static [Misdeed] {
        match asked {
            Asked::Statements(statements) if inserts(statements) => {
                &[Misdeed::Pretence, Misdeed::Altered]
            }
            Asked::Commit(written) if !written.is_empty() => &[Misdeed::Pretence, Misdeed::Early],
            _ => &[],
        }
    }
}

/// Returns whether any of the statements is an `INSERT`.
fn inserts(statements: &str) -> bool {
    statements
        .split("; ")
        .any(|one| one.starts_with("insert into"))
}
