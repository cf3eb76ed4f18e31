//! Connects the description of Redis to its proxy and its servers.

use std::io;

use futures::future::BoxFuture;

use crate::dependency::redis::RedisServices;
use crate::dependency::{ProtocolRuntime, Provider};
use crate::manifest::protocol::redis::{REDIS, RedisConfig};
use crate::manifest::protocol::{Config, Protocol};
use crate::tap::{Tap, TapContext};

/// The runtime of `protocol: redis`.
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
        Box::pin(crate::protocol::redis::open(context))
    }
}
