//! S3 support for the harness: the proxy, and a small server that runs inside the harness.
//!
//! The server checks no signatures, and keeps only the current version of an object. It is our own,
//! because the harness reads its state directly, and because the crates that implement the S3 API
//! generate all of its hundred actions.

mod actions;
mod checksum;
mod chunked;
mod operation;
mod provider;
mod proxy;
mod server;
mod store;
#[cfg(test)]
mod tests;
mod xml;

use std::io;

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::s3::{S3, S3Config};
use rehearsal_manifest::protocol::{Config, Protocol};
use rehearsal_proxy::dependency::{ProtocolRuntime, Provider};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};

/// The runtime of `protocol: s3`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        S3
    }

    fn provider(&self, config: &dyn Config) -> Box<dyn Provider> {
        Box::new(provider::S3Provider::new(
            config.downcast::<S3Config>().clone(),
        ))
    }

    fn open(&self, context: ProxyContext) -> BoxFuture<'static, io::Result<Proxy>> {
        Box::pin(proxy::open(context, [].into()))
    }
}
