//! Connects the description of PostgreSQL to its proxy and its servers.

use std::io;

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::postgres::{POSTGRES, PgConfig};
use rehearsal_manifest::protocol::{Config, Protocol};
use rehearsal_proxy::dependency::{ProtocolRuntime, Provider};
use rehearsal_proxy::tap::{Tap, TapContext};

use crate::provider::Databases;

/// The runtime of `protocol: postgres`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        POSTGRES
    }

    fn provider(&self, config: &dyn Config) -> Box<dyn Provider> {
        let PgConfig { queues } = config.own::<PgConfig>().clone();
        Box::new(Databases { queues })
    }

    fn open(&self, context: TapContext) -> BoxFuture<'static, io::Result<Tap>> {
        Box::pin(crate::proxy::open(context))
    }
}
