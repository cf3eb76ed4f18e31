//! Connects the description of HTTP to its proxy.

use std::io;

use futures::future::BoxFuture;

use crate::dependency::ProtocolRuntime;

use crate::manifest::protocol::Protocol;
use crate::manifest::protocol::http::HTTP;
use crate::tap::{Tap, TapContext};

/// The runtime of `protocol: http`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        HTTP
    }

    fn open(&self, context: TapContext) -> BoxFuture<'static, io::Result<Tap>> {
        Box::pin(crate::protocol::http::open(context))
    }
}
