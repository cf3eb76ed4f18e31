//! Describes AMQP for manifests and scenarios.

mod config;
pub mod method;
pub mod refusal;

pub use self::config::{AmqpConfig, AmqpQueue};
use self::method::{ACK, PUBLISH};
use crate::Noun;
use crate::protocol::config::STARTED;
use crate::protocol::{
    Ability, Grammar, Misdeed, Movement, NotAShape, Objection, Protocol, Receiving, Wording,
};
use rehearsal_core::shape::{Asked, Form};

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

    fn wording(&self) -> Wording {
        Wording {
            title: "AMQP",
            call: "an AMQP method",
            nicknames: &["rabbitmq", "rabbit", "amqp"],
            passing_error: "CONNECTION_FORCED",
            outage_error: "CONNECTION_FORCED",
            deletion: Some(ACK),
        }
    }

    fn grammar(&self) -> Grammar {
        Grammar {
            provisions: STARTED,
            port: Some(PORT),
            default_ports: &[("amqp", PORT), ("amqps", TLS_PORT)],
            action: Noun::Method,
            placeholders: &["user", "password", "vhost"],
            ..Grammar::new(&["amqp", "amqps"], "amqp://user:password@127.0.0.1:5672")
        }
    }

    fn actions(&self) -> Vec<&'static str> {
        method::known()
    }

    /// Also accepts unknown `basic.*` methods, so that a typo is reported as an unknown AMQP
    /// method.
    fn form(&self, written: &str) -> Option<Result<Form, NotAShape>> {
        let is_method = |word: &str| word.starts_with("basic.") || method::known().contains(&word);
        Form::of_action(written, is_method).map(Ok)
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        refusal::is_error(code).then_some(()).ok_or("not a known AMQP error; use a name such as NACK, PRECONDITION_FAILED or CONNECTION_FORCED")
    }

    fn check_repetition(&self, action: Option<&str>) -> Result<(), Objection> {
        if action.is_none_or(|action| action == PUBLISH) {
            return Ok(());
        }
        Err(Objection {
            reason: "`basic.publish` is the only AMQP method that can be duplicated",
            help: Some("to cause a redelivery, drop the consumer's `basic.ack` request"),
        })
    }

    fn abilities(&self) -> &'static [Ability] {
        &[
            Ability::AnswerCode,
            Ability::AnswerListedCode,
            Ability::StopServer,
        ]
    }

    fn receiving(&self) -> Option<Receiving> {
        Some(Receiving::Pushed)
    }

    fn movement(&self, action: &str) -> Option<Movement> {
        match action {
            PUBLISH => Some(Movement::Send),
            ACK => Some(Movement::Delete),
            _ => method::is_receive(action).then_some(Movement::Receive),
        }
    }

    fn misdeeds(&self, asked: &Asked) -> &'static [Misdeed] {
        match asked {
            Asked::Action {
                action,
                queue: Some(_),
            } if action == ACK || action == PUBLISH => &[Misdeed::Pretence],
            _ => &[],
        }
    }
}
