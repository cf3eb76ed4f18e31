//! Opens proxies for `protocol: http`.

use std::io;

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::Protocol;
use rehearsal_manifest::protocol::http::HTTP;

use crate::dependency::ProtocolRuntime;
use crate::intercept::{Proxy, ProxyContext};

/// The [`ProtocolRuntime`] for dependencies with `protocol: http`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        HTTP
    }

    fn open(&self, context: ProxyContext) -> BoxFuture<'static, io::Result<Proxy>> {
        Box::pin(crate::http::open(context))
    }
}
