//! Describes SMTP for manifests and scenarios.

use crate::protocol::{Capability, ManifestSyntax, Protocol, ProtocolTerms, Unsupported};

pub const SMTP: &dyn Protocol = &Smtp;

/// The name of the only call, which is a whole mail from `MAIL FROM` to the end of `DATA`.
pub const MAIL: &str = "MAIL";

struct Smtp;

impl Protocol for Smtp {
    fn key(&self) -> &'static str {
        "smtp"
    }

    fn terms(&self) -> ProtocolTerms {
        ProtocolTerms {
            title: "SMTP",
            call: "a mail",
            aliases: &["mail", "email", "smtp"],
            transient_error: "451",
            outage_error: "451",
            acknowledgment: None,
        }
    }

    fn permanent_error(&self) -> Option<&'static str> {
        Some("550")
    }

    fn syntax(&self) -> ManifestSyntax {
        ManifestSyntax {
            provide_values: &["stub"],
            ..ManifestSyntax::new(&["smtp"], "smtp://127.0.0.1:25")
        }
    }

    fn actions(&self) -> Vec<&'static str> {
        vec![MAIL]
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        match code.parse::<u16>() {
            Ok(400..600) => Ok(()),
            _ => Err("not an SMTP error code; use a number from 400 to 599, such as 451 or 550"),
        }
    }

    fn check_duplication(&self, _: Option<&str>) -> Result<(), Unsupported> {
        Err(Unsupported {
            reason: "a mail cannot be duplicated, because no sender could prevent the second copy",
            help: Some("to make the sender repeat a mail, drop the reply to `MAIL`"),
        })
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::ErrorStatus]
    }

    fn is_service(&self) -> bool {
        true
    }
}
