//! Connects the description of PostgreSQL to its proxy and its servers.

use std::io;

use futures::future::BoxFuture;

use crate::dependency::postgres::Databases;
use crate::dependency::{ProtocolRuntime, Provider};
use crate::manifest::protocol::postgres::{POSTGRES, PgConfig};
use crate::manifest::protocol::{Config, Protocol};
use crate::tap::{Tap, TapContext};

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
        Box::pin(crate::protocol::postgres::open(context))
    }
}
