//! The trait that opens proxies and starts servers for a protocol.

use std::io;

use futures::future::BoxFuture;
use rehearsal_manifest::Dependency;
use rehearsal_manifest::protocol::{Config, Protocol};
use rehearsal_process::Registry;

use super::provider::{AddressOnly, Provider};
use crate::intercept::{Proxy, ProxyContext};

/// Opens the proxies and provides the servers for a [`Protocol`]. The protocol's request and reply
/// types must implement the traits in [`crate::call`].
pub trait ProtocolRuntime: Sync {
    /// Returns the [`Protocol`], which defines the protocol's syntax in manifests.
    fn protocol(&self) -> &'static dyn Protocol;

    /// Returns the provider for one dependency. `config` is the result of [`Protocol::read`].
    fn provider(&self, _config: &dyn Config) -> Box<dyn Provider> {
        Box::new(AddressOnly {
            scheme: self.protocol().syntax().schemes[0],
        })
    }

    /// Opens a proxy that shares no state with other proxies. If a protocol's proxies must share
    /// state, also override `Lease::open_proxy`.
    fn open(&self, context: ProxyContext) -> BoxFuture<'static, io::Result<Proxy>>;

    /// Checks the credentials for a dependency that requires TLS.
    ///
    /// # Errors
    /// Returns the name of a missing environment variable.
    fn check_credentials(&self, _: &Dependency, _: &Registry) -> Result<(), &'static str> {
        Ok(())
    }

    /// Opens a local proxy that adds TLS to the harness's own connections.
    fn open_relay(
        &self,
        context: ProxyContext,
        _: &Dependency,
        _: &Registry,
    ) -> BoxFuture<'static, io::Result<Proxy>> {
        self.open(context)
    }

    /// Returns the port on which a TLS dependency serves its management API, if it has such an API.
    fn tls_management_port(&self, _config: &dyn Config) -> Option<u16> {
        None
    }
}
