//! Describes AMQP for manifests and scenarios.

mod config;
pub mod errors;
pub mod method;

pub use self::config::{AmqpConfig, AmqpQueue};
use self::method::{ACK, PUBLISH};
use crate::Noun;
use crate::protocol::config::SERVER_PROVIDE_VALUES;
use crate::protocol::{
    CallPatternError, Capability, ManifestSyntax, Protocol, ProtocolTerms, QueueOperation,
    ReceiveMode, Unsupported,
};
use rehearsal_core::normalized::SignaturePattern;

pub const AMQP: &dyn Protocol = &Amqp;

/// The default broker port.
pub const PORT: u16 = 5672;
/// The default port of the management API.
pub const MANAGEMENT_PORT: u16 = 15672;
/// The default broker port with TLS.
pub const TLS_PORT: u16 = 5671;
pub const TLS_MANAGEMENT_PORT: u16 = 15671;

struct Amqp;

impl Protocol for Amqp {
    fn key(&self) -> &'static str {
        "amqp"
    }

    fn images(&self) -> &'static [&'static str] {
        &["rabbitmq"]
    }

    fn terms(&self) -> ProtocolTerms {
        ProtocolTerms {
            title: "AMQP",
            call: "an AMQP method",
            aliases: &["rabbitmq", "rabbit", "amqp"],
            transient_error: "CONNECTION_FORCED",
            outage_error: "CONNECTION_FORCED",
            acknowledgment: Some(ACK),
        }
    }

    fn syntax(&self) -> ManifestSyntax {
        ManifestSyntax {
            provide_values: SERVER_PROVIDE_VALUES,
            port: Some(PORT),
            default_ports: &[("amqp", PORT), ("amqps", TLS_PORT)],
            action: Noun::Method,
            placeholders: &["user", "password", "vhost"],
            ..ManifestSyntax::new(&["amqp", "amqps"], "amqp://user:password@127.0.0.1:5672")
        }
    }

    fn actions(&self) -> Vec<&'static str> {
        method::known()
    }

    /// Also accepts unknown `basic.*` methods, so that a typo is reported as an unknown AMQP
    /// method.
    fn parse_pattern(&self, written: &str) -> Option<Result<SignaturePattern, CallPatternError>> {
        let is_method = |word: &str| word.starts_with("basic.") || method::known().contains(&word);
        SignaturePattern::parse_action(written, is_method).map(Ok)
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        errors::is_error(code).then_some(()).ok_or("not a known AMQP error; use a name such as NACK, PRECONDITION_FAILED or CONNECTION_FORCED")
    }

    fn check_duplication(&self, action: Option<&str>) -> Result<(), Unsupported> {
        if action.is_none_or(|action| action == PUBLISH) {
            return Ok(());
        }
        Err(Unsupported {
            reason: "`basic.publish` is the only AMQP method that can be duplicated",
            help: Some("to cause a redelivery, drop the consumer's `basic.ack` request"),
        })
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[
            Capability::ErrorCode,
            Capability::ListedErrorCode,
            Capability::StopServer,
        ]
    }

    fn receive_mode(&self) -> Option<ReceiveMode> {
        Some(ReceiveMode::Pushed)
    }

    fn queue_operation(&self, action: &str) -> Option<QueueOperation> {
        match action {
            PUBLISH => Some(QueueOperation::Send),
            ACK => Some(QueueOperation::Delete),
            _ => method::is_receive(action).then_some(QueueOperation::Receive),
        }
    }
}
