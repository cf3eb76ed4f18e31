//! Connects the description of AMQP to its proxy and its servers.

use std::io;

use futures::future::BoxFuture;

use crate::dependency::amqp::Brokers;
use crate::dependency::{ProtocolRuntime, Provider};
use crate::manifest::protocol::amqp::{AMQP, AmqpConfig};
use crate::manifest::protocol::{Config, Protocol};
use crate::tap::{Tap, TapContext};

/// The runtime of `protocol: amqp`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        AMQP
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
        Box::pin(crate::protocol::amqp::open(context))
    }
}
