//! MySQL and MariaDB support for the harness: the wire format, the proxy and the embedded server.

mod client;
mod login;
mod packet;
mod provider;
mod proxy;
mod response;

use std::io;

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::mysql::MYSQL;
use rehearsal_manifest::protocol::{Config, Protocol};
use rehearsal_manifest::{Dependency, Provide};
use rehearsal_process::Registry;
use rehearsal_proxy::dependency::external::ExternalServer;
use rehearsal_proxy::dependency::{ProtocolRuntime, Provider, Server as _};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};

use self::login::Login;

/// The runtime of `protocol: mysql`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        MYSQL
    }

    fn provider(&self, _: &dyn Config) -> Box<dyn Provider> {
        Box::<provider::MySqlProvider>::default()
    }

    /// Opens a proxy for a server whose `root` has no password.
    fn open(&self, context: ProxyContext) -> BoxFuture<'static, io::Result<Proxy>> {
        let login = Login::from(rehearsal_proxy::dependency::Login::default());
        Box::pin(proxy::open(context, proxy::Shared::new(login)))
    }

    fn open_relay(
        &self,
        context: ProxyContext,
        dependency: &Dependency,
        _: &Registry,
    ) -> BoxFuture<'static, io::Result<Proxy>> {
        let Provide::External { url } = &dependency.provide else {
            return self.open(context);
        };
        let login = ExternalServer::from_url(context.upstream, url).login();
        Box::pin(proxy::open(context, proxy::Shared::new(login.into())))
    }
}
