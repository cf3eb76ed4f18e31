//! Opens proxies and provides servers for `protocol: postgres`.

use std::io;

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::postgres::POSTGRES;
use rehearsal_manifest::protocol::sql::SqlConfig;
use rehearsal_manifest::protocol::{Config, Protocol};
use rehearsal_proxy::dependency::{ProtocolRuntime, Provider};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};

use crate::provider::PgProvider;

/// The runtime of `protocol: postgres`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        POSTGRES
    }

    fn provider(&self, config: &dyn Config) -> Box<dyn Provider> {
        let SqlConfig { queues } = config.downcast::<SqlConfig>().clone();
        Box::new(PgProvider::new(queues))
    }

    fn open(&self, context: ProxyContext) -> BoxFuture<'static, io::Result<Proxy>> {
        Box::pin(crate::proxy::open(context))
    }
}
