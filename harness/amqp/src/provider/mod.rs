//! Provides `RabbitMQ` to a rehearsal, either as a virtual host on a shared server or as a
//! dedicated server.

mod server;

use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use indexmap::IndexMap;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::redact::redactor;
use rehearsal_manifest::Provide;
use rehearsal_manifest::protocol::amqp::AmqpQueue;
use rehearsal_manifest::protocol::amqp::MANAGEMENT_PORT;
use rehearsal_proxy::dependency::Expiry;
use rehearsal_proxy::dependency::ProtocolRuntime;
use rehearsal_proxy::dependency::server::read_log;
use rehearsal_proxy::dependency::{
    ContainerSpec, Lease, Login, ManagedServer, ProvideError, Provider, QueueCounts, QueueFailure,
    Queues, Server, Site, Tenancy, Unlisted, VisitorLog, Visitors,
};
use rehearsal_proxy::tap::{Tap, TapContext};

use self::server::RabbitServer;
use crate::proxy::{AmqpAccess, Broker, Management, open_before};

pub(crate) struct Brokers {
    pub(crate) queues: IndexMap<String, AmqpQueue>,
    /// The management API port of an external broker, if it is not the default.
    pub(crate) management_port: Option<u16>,
}

impl Brokers {
    /// Returns the management API address of a shared server.
    fn management(&self, site: &Site<'_>, server: &dyn Server) -> SocketAddr {
        let embedded = (server as &dyn Any).downcast_ref::<RabbitServer>();
        let port = self.management_port.unwrap_or(MANAGEMENT_PORT);
        embedded
            .and_then(RabbitServer::management)
            .or_else(|| site.means.relays.management.get(site.name).copied())
            .unwrap_or(SocketAddr::new(server.address().ip(), port))
    }
}

impl Provider for Brokers {
    /// Containers are never shared, because an image may lack the management API.
    fn shares(&self, provide: &Provide) -> bool {
        *provide == Provide::Embedded
    }

    fn embedded<'a>(
        &'a self,
        site: &'a Site<'a>,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        Box::pin(async {
            (site.tell)("starting RabbitMQ");
            let (path, registry) = (site.means.path(), &site.means.registry);
            let access = AmqpAccess::own(&uuid::Uuid::new_v4().simple().to_string());
            redactor().add_password(&access.password);
            let shared = site.rehearsal.is_none();
            let started = RabbitServer::start(path, site.log("rabbitmq"), registry, access, shared);
            Ok(Arc::new(started.await.map_err(|error| site.failed(error))?) as _)
        })
    }

    fn container(&self, _: &Site<'_>, password: &str) -> ContainerSpec {
        let access = AmqpAccess::own(password);
        ContainerSpec {
            variables: access.variables().into(),
            login: Login::new(&access.user, password),
            ..ContainerSpec::default()
        }
    }

    fn lease<'a>(
        &'a self,
        site: &'a Site<'a>,
        tenancy: Tenancy<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>> {
        let login = tenancy.server.login();
        let access = AmqpAccess {
            user: login.user.unwrap_or_else(|| "guest".to_owned()),
            password: login.password.unwrap_or_else(|| "guest".to_owned()),
        };
        let vhost = tenancy.shared.then(|| {
            let management = Management {
                address: self.management(site, tenancy.server),
                access: access.clone(),
            };
            (
                management,
                format!("rehearse-{}-{}", tenancy.tag, site.name),
            )
        });
        let door = (tenancy.server.address(), access);
        Box::pin(async {
            let opened = Broker::open(site.name.as_str(), door, vhost, self.queues.clone()).await;
            Ok(Box::new(opened.map_err(|error| site.failed(error))?) as _)
        })
    }
}

impl Lease for Broker {
    fn values(&self, at: SocketAddr) -> Vec<(String, String)> {
        self.values(at)
    }

    fn visitors<'a>(&'a self, server: &'a dyn Server) -> BoxFuture<'a, Visitors> {
        Box::pin(async {
            let VisitorLog::File(log) = server.visitor_log() else {
                return Ok(None);
            };
            let admitted = server::admitted(&read_log(&log)?, self.vhost());
            Ok(Some(&admitted - &self.own_ports()))
        })
    }

    fn queues(&self) -> Option<&dyn Queues> {
        Some(self)
    }

    fn release<'a>(&'a self, dependency: &'a DependencyName) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let told = |error| format!("cannot remove the virtual host of `{dependency}`: {error}");
            self.close().await.err().map(told).into_iter().collect()
        })
    }

    fn open_tap<'a>(
        &'a self,
        _: &dyn ProtocolRuntime,
        context: TapContext,
    ) -> BoxFuture<'a, io::Result<Tap>> {
        Box::pin(open_before(context, Arc::clone(&self.view)))
    }
}

impl Queues for Broker {
    fn counts<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<QueueCounts, QueueFailure>> {
        Box::pin(async {
            let counted = self.counts(queue).await;
            let (ready, held) = counted.map_err(QueueFailure::of("counting messages"))?;
            Ok((figure(ready), figure(held), 0).into())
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
                .map_err(QueueFailure::of("publishing"))
        })
    }

    fn expire<'a>(
        &'a self,
        _: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>> {
        Box::pin(async {
            self.expire(receipt).await;
            Ok(Expiry::Visible)
        })
    }

    fn seen_waiting(&self, _: &str) -> i64 {
        figure(self.coming())
    }

    fn unlisted(&self, dependency: &DependencyName) -> Vec<Unlisted> {
        let unlisted = |(queue, taken)| Unlisted {
            taken,
            told: format!(
                "the system uses queue `{queue}`, which is not in the manifest, so its messages \
                 were not checked; list it under `queues` of `{dependency}`"
            ),
        };
        self.unlisted().into_iter().map(unlisted).collect()
    }
}

fn figure(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
