//! Opens proxies and provides servers for `protocol: redis`.

use std::io;

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::redis::{REDIS, RedisConfig};
use rehearsal_manifest::protocol::{Config, Protocol};
use rehearsal_proxy::dependency::{ProtocolRuntime, Provider};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};

use crate::provider::RedisProvider;

/// The runtime for `protocol: redis`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        REDIS
    }

    fn provider(&self, config: &dyn Config) -> Box<dyn Provider> {
        let RedisConfig { queues } = config.downcast::<RedisConfig>().clone();
        Box::new(RedisProvider { queues })
    }

    fn open(&self, context: ProxyContext) -> BoxFuture<'static, io::Result<Proxy>> {
        Box::pin(crate::proxy::open(context))
    }
}
