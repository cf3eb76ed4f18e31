//! Connects the Redis protocol definition to its proxy and its provider.

use std::io;

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::redis::{REDIS, RedisConfig};
use rehearsal_manifest::protocol::{Config, Protocol};
use rehearsal_proxy::dependency::{ProtocolRuntime, Provider};
use rehearsal_proxy::tap::{Tap, TapContext};

use crate::provider::RedisServices;

/// The runtime for `protocol: redis`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        REDIS
    }

    fn provider(&self, config: &dyn Config) -> Box<dyn Provider> {
        let RedisConfig { queues } = config.own::<RedisConfig>().clone();
        Box::new(RedisServices { queues })
    }

    fn open(&self, context: TapContext) -> BoxFuture<'static, io::Result<Tap>> {
        Box::pin(crate::proxy::open(context))
    }
}
