//! The part of a protocol that opens proxies and starts servers.

use std::io;

use futures::future::BoxFuture;
use rehearsal_manifest::Dependency;
use rehearsal_manifest::protocol::{Config, Protocol};
use rehearsal_process::Registry;

use super::provider::{AddressOnly, Provider};
use crate::intercept::{Proxy, ProxyContext};

/// The runtime side of a [`Protocol`]. The requests and replies that its proxy parses implement the
/// traits in [`crate::call`].
pub trait ProtocolRuntime: Sync {
    /// Returns the protocol description used to parse manifests.
    fn protocol(&self) -> &'static dyn Protocol;

    /// Returns the provider for one dependency. `config` is the result of [`Protocol::read`].
    fn provider(&self, _config: &dyn Config) -> Box<dyn Provider> {
        Box::new(AddressOnly {
            scheme: self.protocol().syntax().schemes[0],
        })
    }

    /// Opens a proxy that knows only the address of the dependency. Proxies that share state are
    /// opened by their `Lease`.
    fn open(&self, context: ProxyContext) -> BoxFuture<'static, io::Result<Proxy>>;

    /// Checks the credentials for a dependency that requires TLS.
    ///
    /// # Errors
    /// Returns the name of a missing environment variable.
    fn check_credentials(&self, _: &Dependency, _: &Registry) -> Result<(), &'static str> {
        Ok(())
    }

    /// Opens the relay through which the harness itself reaches a dependency that requires TLS.
    fn open_relay(
        &self,
        context: ProxyContext,
        _: &Dependency,
        _: &Registry,
    ) -> BoxFuture<'static, io::Result<Proxy>> {
        self.open(context)
    }

    /// Returns the port of the HTTPS management API of a TLS dependency, if it has one.
    fn tls_management_port(&self, _config: &dyn Config) -> Option<u16> {
        None
    }
}
