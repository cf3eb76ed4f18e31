//! Describes PostgreSQL for manifests and scenarios.

use crate::protocol::config::SERVER_PROVIDE_VALUES;
use crate::protocol::{
    CallPatternError, Capability, ManifestSyntax, Protocol, ProtocolTerms, ReceiveMode, Unsupported,
};
use rehearsal_core::normalized::SignaturePattern;

pub const POSTGRES: &dyn Protocol = &Postgres;

struct Postgres;

impl Protocol for Postgres {
    fn key(&self) -> &'static str {
        "postgres"
    }

    fn images(&self) -> &'static [&'static str] {
        &[
            "postgres",
            "postgresql",
            "postgis",
            "timescaledb",
            "pgvector",
        ]
    }

    fn terms(&self) -> ProtocolTerms {
        ProtocolTerms {
            title: "PostgreSQL",
            call: "a statement",
            aliases: &["database", "db", "postgres", "postgresql"],
            transient_error: "40001",
            outage_error: "53300",
            acknowledgment: None,
        }
    }

    fn permanent_error(&self) -> Option<&'static str> {
        // This is `check_violation`.
        Some("23514")
    }

    fn syntax(&self) -> ManifestSyntax {
        ManifestSyntax {
            provide_values: SERVER_PROVIDE_VALUES,
            port: Some(5432),
            default_ports: &[("postgres", 5432), ("postgresql", 5432)],
            has_image: true,
            patterns: &["statement", "transaction", "row"],
            selector_target: None,
            placeholders: &["user", "password", "name"],
            ..ManifestSyntax::new(
                &["postgres", "postgresql"],
                "postgres://user:password@127.0.0.1:5432/name",
            )
        }
    }

    /// Accepts any text, because any text can be part of a statement.
    fn parse_pattern(&self, written: &str) -> Option<Result<SignaturePattern, CallPatternError>> {
        SignaturePattern::parse_statement(written).map(Ok)
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        let is_sqlstate = code.len() == 5 && code.bytes().all(|byte| byte.is_ascii_alphanumeric());
        is_sqlstate
            .then_some(())
            .ok_or("not a valid SQLSTATE; use a five-character code such as 40001")
    }

    fn check_duplication(&self, _: Option<&str>) -> Result<(), Unsupported> {
        Err(Unsupported {
            reason: "database calls cannot be duplicated",
            help: None,
        })
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[
            Capability::ErrorCode,
            Capability::StopServer,
            Capability::ReadOnly,
        ]
    }

    fn receive_mode(&self) -> Option<ReceiveMode> {
        Some(ReceiveMode::Claimed)
    }

    fn is_database(&self) -> bool {
        true
    }
}
