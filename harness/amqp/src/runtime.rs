//! Opens proxies and provides servers for `protocol: amqp`.

use std::io;

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::amqp::{AMQP, AmqpConfig, TLS_MANAGEMENT_PORT};
use rehearsal_manifest::protocol::{Config, Protocol};
use rehearsal_proxy::dependency::{ProtocolRuntime, Provider};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};

use crate::provider::AmqpProvider;

/// The runtime for `protocol: amqp`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        AMQP
    }

    fn provider(&self, config: &dyn Config) -> Box<dyn Provider> {
        let AmqpConfig {
            queues,
            management_port,
        } = config.downcast::<AmqpConfig>().clone();
        Box::new(AmqpProvider {
            queues,
            management_port,
        })
    }

    fn open(&self, context: ProxyContext) -> BoxFuture<'static, io::Result<Proxy>> {
        Box::pin(crate::proxy::open(context))
    }

    fn tls_management_port(&self, config: &dyn Config) -> Option<u16> {
        let port = config.downcast::<AmqpConfig>().management_port;
        Some(port.unwrap_or(TLS_MANAGEMENT_PORT))
    }
}
