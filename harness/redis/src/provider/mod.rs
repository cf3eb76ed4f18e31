//! Provides Redis or Valkey to a rehearsal, either as a dedicated server or as an empty database on
//! an external one.

mod server;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use indexmap::IndexMap;
use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::Provide;
use rehearsal_manifest::protocol::redis::RedisQueue;
use rehearsal_proxy::dependency::Expiry;
use rehearsal_proxy::dependency::ProtocolRuntime;
use rehearsal_proxy::dependency::server::read_log;
use rehearsal_proxy::dependency::{
    ContainerSpec, Lease, Login, ManagedServer, ProvideError, Provider, QueueCounts, QueueFailure,
    Queues, Server, Site, Tenancy, VisitorLog, Visitors,
};
use rehearsal_proxy::tap::{Tap, TapContext};

use self::server::RedisServer;
use crate::proxy::{RedisAccess, RedisService, open_before};

pub(crate) struct RedisServices {
    pub(crate) queues: IndexMap<String, RedisQueue>,
}

impl Provider for RedisServices {
    /// Servers are never shared, because channels, scripts and `FLUSHALL` affect all databases.
    fn shares(&self, _: &Provide) -> bool {
        false
    }

    fn embedded<'a>(
        &'a self,
        site: &'a Site<'a>,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        Box::pin(async {
            let means = site.means;
            let (path, directory) = (means.path(), means.logs.join(site.label()));
            let started = RedisServer::start(path, directory, means.registry.clone()).await;
            Ok(Arc::new(started.map_err(|error| site.failed(error))?) as _)
        })
    }

    fn container(&self, _: &Site<'_>, password: &str) -> ContainerSpec {
        ContainerSpec {
            arguments: server::container_arguments(),
            files: vec![(
                server::CONTAINER_CONFIG.to_owned(),
                server::config(password),
            )],
            login: Login {
                password: Some(password.to_owned()),
                ..Login::default()
            },
            ..ContainerSpec::default()
        }
    }

    fn lease<'a>(
        &'a self,
        site: &'a Site<'a>,
        tenancy: Tenancy<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>> {
        let (address, login) = (tenancy.server.address(), tenancy.server.login());
        let access = RedisAccess {
            user: login.user,
            password: login.password,
            database: 0,
        };
        Box::pin(async move {
            let queues = self.queues.clone();
            if !tenancy.shared {
                return Ok(Box::new(RedisService::new(address, access, queues)) as _);
            }
            let claimed = RedisService::claim(address, &access, queues, &tenancy.tag).await;
            let service = claimed.map_err(|source| ProvideError::Claim {
                dependency: site.name.clone(),
                address: site.means.relays.behind(address),
                source: source.into(),
            })?;
            Ok(Box::new(service) as _)
        })
    }
}

impl Lease for RedisService {
    fn values(&self, at: SocketAddr) -> Vec<(String, String)> {
        vec![("url".to_owned(), self.url(at))]
    }

    fn visitors<'a>(&'a self, server: &'a dyn Server) -> BoxFuture<'a, Visitors> {
        Box::pin(async {
            let VisitorLog::File(log) = server.visitor_log() else {
                return Ok(None);
            };
            Ok(Some(
                &server::accepted(&read_log(&log)?) - &self.own_ports(),
            ))
        })
    }

    fn queues(&self) -> Option<&dyn Queues> {
        Some(self)
    }

    fn release<'a>(&'a self, dependency: &'a DependencyName) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let told = |error| format!("cannot empty the database of `{dependency}`: {error}");
            self.release().await.err().map(told).into_iter().collect()
        })
    }

    fn open_tap<'a>(
        &'a self,
        _: &dyn ProtocolRuntime,
        context: TapContext,
    ) -> BoxFuture<'a, io::Result<Tap>> {
        Box::pin(open_before(
            context,
            Arc::clone(&self.view),
            self.generated_password(),
        ))
    }
}

impl Queues for RedisService {
    fn name_at_server(&self, queue: &str) -> String {
        self.queues[queue].name()
    }

    fn counts<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<QueueCounts, QueueFailure>> {
        Box::pin(async {
            let counted = self.counts(queue).await;
            counted.map(Into::into).map_err(QueueFailure::of("counting messages"))
        })
    }

    fn put<'a>(
        &'a self,
        queue: &'a str,
        body: &'a str,
    ) -> BoxFuture<'a, Result<String, QueueFailure>> {
        Box::pin(async {
            self.put(queue, body)
                .await
                .map_err(QueueFailure::of("adding a message"))
        })
    }

    fn copies_beside(&self, queue: &str, copy: &str) -> Vec<(String, String)> {
        self.view.copies_beside(&self.queues[queue], copy)
    }

    fn expire<'a>(
        &'a self,
        _: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>> {
        Box::pin(async {
            let expired = self.expire(receipt).await;
            expired.map_err(QueueFailure::of("expiring a delivery"))
        })
    }

    fn seen_waiting(&self, queue: &str) -> i64 {
        self.view.waiting(&self.queues[queue])
    }
}
