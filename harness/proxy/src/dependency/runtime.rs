//! The part of a protocol that opens proxies and starts servers.

use std::io;

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::{Config, Protocol};

use super::provider::{AddressOnly, Provider};
use crate::tap::{Tap, TapContext};

/// Runs a [`Protocol`]. The calls that its proxy parses implement [`Asks`](crate::call::Asks),
/// [`Concerns`](crate::call::Concerns) and [`Answers`](crate::call::Answers).
pub trait ProtocolRuntime: Sync {
    /// The description that manifests are read with.
    fn protocol(&self) -> &'static dyn Protocol;

    /// Returns the provider for one dependency. `config` is the result of [`Protocol::read`].
    fn provider(&self, _config: &dyn Config) -> Box<dyn Provider> {
        Box::new(AddressOnly {
            scheme: self.protocol().grammar().schemes[0],
        })
    }

    /// Opens a proxy that knows only the address of the dependency. Proxies that share state are
    /// opened by their `Lease`.
    fn open(&self, context: TapContext) -> BoxFuture<'static, io::Result<Tap>>;
}
