//! Describes MySQL and MariaDB for manifests and scenarios.

use super::config::SERVER_PROVIDE_VALUES;
use super::postgres::POSTGRES;
use super::{Capability, ManifestSyntax, Protocol, ProtocolTerms, ReceiveMode, Unsupported};

pub const MYSQL: &dyn Protocol = &MySql;

struct MySql;

impl Protocol for MySql {
    fn key(&self) -> &'static str {
        "mysql"
    }

    fn images(&self) -> &'static [&'static str] {
        &["mysql", "mariadb", "percona"]
    }

    fn terms(&self) -> ProtocolTerms {
        ProtocolTerms {
            title: "MySQL",
            call: "a statement",
            aliases: &["database", "db", "mysql", "mariadb"],
            // A deadlock, and too many connections.
            transient_error: "1213",
            outage_error: "1040",
            acknowledgment: None,
        }
    }

    fn permanent_error(&self) -> Option<&'static str> {
        // This is `ER_CHECK_CONSTRAINT_VIOLATED`.
        Some("3819")
    }

    fn syntax(&self) -> ManifestSyntax {
        ManifestSyntax {
            provide_values: SERVER_PROVIDE_VALUES,
            schemes: &["mysql", "mariadb"],
            example_url: "mysql://user:password@127.0.0.1:3306",
            port: Some(3306),
            default_ports: &[("mysql", 3306), ("mariadb", 3306)],
            has_image: false,
            ..POSTGRES.syntax()
        }
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        match code.parse::<u16>() {
            Ok(1000..10_000) => Ok(()),
            _ => Err(
                "not a MySQL error number; use one such as 1213 (deadlock) or 1205 (lock timeout)",
            ),
        }
    }

    fn check_duplication(&self, action: Option<&str>) -> Result<(), Unsupported> {
        POSTGRES.check_duplication(action)
    }

    fn capabilities(&self) -> &'static [Capability] {
        POSTGRES.capabilities()
    }

    fn receive_mode(&self) -> Option<ReceiveMode> {
        Some(ReceiveMode::Claimed)
    }

    fn is_database(&self) -> bool {
        true
    }
}
