//! Connects the SMTP proxy to the engine.

use std::io;

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::Protocol;
use rehearsal_manifest::protocol::smtp::SMTP;

use super::connection;
use crate::dependency::ProtocolRuntime;
use crate::intercept::{Proxy, ProxyContext};

/// The [`ProtocolRuntime`] for dependencies with `protocol: smtp`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        SMTP
    }

    fn open(&self, mut context: ProxyContext) -> BoxFuture<'static, io::Result<Proxy>> {
        // With an authority, the listener would wait for the client's first byte. In SMTP, the
        // server speaks first.
        let authority = context.tls.authority.take();
        Box::pin(Proxy::open(context, move |client, connection| {
            connection::serve(client, connection, authority.clone())
        }))
    }
}
