//! Connects the description of SQS to its proxy and its servers.

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;

use crate::dependency::queue::QueueServices;
use crate::dependency::{ProtocolRuntime, Provider};
use crate::manifest::protocol::sqs::{SQS, SqsConfig};
use crate::manifest::protocol::{Config, Protocol};
use crate::tap::{Tap, TapContext};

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
        Box::pin(crate::protocol::sqs::open(context, Arc::default()))
    }
}
