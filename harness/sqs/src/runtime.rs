//! Opens proxies and provides servers for `protocol: sqs`.

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use rehearsal_manifest::Dependency;
use rehearsal_manifest::protocol::sqs::{SQS, SqsConfig};
use rehearsal_manifest::protocol::{Config, Protocol};
use rehearsal_process::Registry;
use rehearsal_proxy::dependency::{ProtocolRuntime, Provider};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};

use crate::provider::SqsProvider;
use crate::proxy::{QueueNames, Signer, open_with_signer};

/// The runtime for `protocol: sqs`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        SQS
    }

    fn provider(&self, config: &dyn Config) -> Box<dyn Provider> {
        let SqsConfig { queues } = config.downcast::<SqsConfig>().clone();
        Box::new(SqsProvider { queues })
    }

    fn open(&self, context: ProxyContext) -> BoxFuture<'static, io::Result<Proxy>> {
        Box::pin(crate::proxy::open(context, Arc::default()))
    }

    fn check_credentials(
        &self,
        dependency: &Dependency,
        registry: &Registry,
    ) -> Result<(), &'static str> {
        Signer::for_dependency(dependency, registry).map(drop)
    }

    fn open_relay(
        &self,
        context: ProxyContext,
        dependency: &Dependency,
        registry: &Registry,
    ) -> BoxFuture<'static, io::Result<Proxy>> {
        // The harness reaches a remote TLS server through this local proxy. The run ID prefix
        // limits the proxy to this run's queues.
        let names = Arc::new(QueueNames::with_prefix(registry.run().as_str()));
        let signer = Signer::for_dependency(dependency, registry).unwrap_or_default();
        Box::pin(open_with_signer(context, names, signer))
    }
}
