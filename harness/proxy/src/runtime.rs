//! Connects the description of HTTP to its proxy.

use std::io;

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::Protocol;
use rehearsal_manifest::protocol::http::HTTP;

use crate::dependency::ProtocolRuntime;
use crate::tap::{Tap, TapContext};

/// The runtime of `protocol: http`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        HTTP
    }

    fn open(&self, context: TapContext) -> BoxFuture<'static, io::Result<Tap>> {
        Box::pin(crate::http::open(context))
    }
}
