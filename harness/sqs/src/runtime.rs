//! Connects the description of SQS to its proxy and its servers.

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::sqs::{SQS, SqsConfig};
use rehearsal_manifest::protocol::{Config, Protocol};
use rehearsal_proxy::dependency::{ProtocolRuntime, Provider};
use rehearsal_proxy::tap::{Tap, TapContext};

use crate::provider::QueueServices;

/// The runtime of `protocol: sqs`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        SQS
    }

    fn provider(&self, config: &dyn Config) -> Box<dyn Provider> {
        let SqsConfig { queues } = config.own::<SqsConfig>().clone();
        Box::new(QueueServices { queues })
    }

    fn open(&self, context: TapContext) -> BoxFuture<'static, io::Result<Tap>> {
        Box::pin(crate::proxy::open(context, Arc::default()))
    }
}
