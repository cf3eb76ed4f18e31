//! What the rest of the crate is told of AMQP.

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;

use super::method::{self, ACK, PUBLISH};
use super::{AmqpConfig, PORT, config, refusal};
use crate::dependency::Provider;
use crate::dependency::amqp::Brokers;
use crate::manifest::{Noun, Section};
use crate::protocol::config::STARTED;
use crate::protocol::{
    Ability, Config, Grammar, Misdeed, Movement, NotAShape, Objection, Protocol, Receiving, Wording,
};
use crate::shape::{Asked, Form};
use crate::tap::{Tap, TapContext};

pub const AMQP: &dyn Protocol = &Amqp;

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
            call: "a method of AMQP",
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
            keys: &[config::MANAGEMENT_PORT],
            action: Noun::Method,
            placeholders: &["user", "password", "vhost"],
            ..Grammar::new(&["amqp", "amqps"], "amqp://user:password@127.0.0.1:5672")
        }
    }

    fn read(&self, section: &mut Section<'_, '_>) -> Option<Arc<dyn Config>> {
        Some(Arc::new(config::read(section)?))
    }

    fn provider(&self, config: &dyn Config) -> Box<dyn Provider> {
        let AmqpConfig {
            queues,
            management_port,
        } = config.own::<AmqpConfig>().clone();
        Box::new(Brokers {
            queues,
            management_port,
        })
    }

    fn open(&self, context: TapContext) -> BoxFuture<'static, io::Result<Tap>> {
        Box::pin(super::open(context))
    }

    fn actions(&self) -> Vec<&'static str> {
        method::known()
    }

    /// A misspelt method of the class `basic` counts too, so that it is refused as one.
    fn form(&self, written: &str) -> Option<Result<Form, NotAShape>> {
        let is_method = |word: &str| word.starts_with("basic.") || method::known().contains(&word);
        Form::of_action(written, is_method).map(Ok)
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        refusal::is_error(code).then_some(()).ok_or("no error of AMQP; write its name, such as NACK, PRECONDITION_FAILED or CONNECTION_FORCED")
    }

    fn check_repetition(&self, action: Option<&str>) -> Result<(), Objection> {
        if action.is_none_or(|action| action == PUBLISH) {
            return Ok(());
        }
        Err(Objection {
            reason: "of the methods of AMQP only `basic.publish` can arrive twice",
            help: Some("for a second delivery let the consumer lose its request at `basic.ack`"),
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
