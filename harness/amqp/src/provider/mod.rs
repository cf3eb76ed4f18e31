//! Provides `RabbitMQ` to a rehearsal, either as a virtual host on a shared server or as a
//! dedicated server.

mod server;

use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use indexmap::IndexMap;
use rehearsal_clock::Obstacle;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::redact::redactor;
use rehearsal_core::state::Store;
use rehearsal_manifest::Provide;
use rehearsal_manifest::protocol::amqp::AmqpQueue;
use rehearsal_manifest::protocol::amqp::MANAGEMENT_PORT;
use rehearsal_proxy::dependency::Expiry;
use rehearsal_proxy::dependency::ProtocolRuntime;
use rehearsal_proxy::dependency::server::read_log;
use rehearsal_proxy::dependency::{
    Account, ClientPorts, ClockScope, ConnectionLog, ContainerSpec, Lease, LeaseRequest, Login,
    ManagedServer, ProvideError, Provider, QueueCounts, QueueFailure, Queues, RunNames, Server,
    ServerContext, UndeclaredQueue,
};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};

use self::server::RabbitServer;
use crate::proxy::{AmqpCredentials, Broker, Management, VHOST_PREFIX, open_with_view};

pub(crate) struct AmqpProvider {
    pub(crate) queues: IndexMap<String, AmqpQueue>,
    /// The management API port of an external broker, if it is not the default.
    pub(crate) management_port: Option<u16>,
}

fn administrator(server: &dyn Server) -> AmqpCredentials {
    let login = server.login();
    AmqpCredentials {
        user: login.user.unwrap_or_else(|| "guest".to_owned()),
        password: login.password.unwrap_or_else(|| "guest".to_owned()),
    }
}

impl AmqpProvider {
    fn management(&self, context: &ServerContext<'_>, server: &dyn Server) -> Management {
        Management {
            address: self.management_address(context, server),
            credentials: administrator(server),
        }
    }

    /// Returns the management API address of a shared server.
    fn management_address(&self, context: &ServerContext<'_>, server: &dyn Server) -> SocketAddr {
        let embedded = (server as &dyn Any).downcast_ref::<RabbitServer>();
        let port = self.management_port.unwrap_or(MANAGEMENT_PORT);
        embedded
            .and_then(RabbitServer::management_address)
            .or_else(|| {
                context
                    .resources
                    .relays
                    .management
                    .get(context.name)
                    .copied()
            })
            .unwrap_or(SocketAddr::new(server.address().ip(), port))
    }
}

impl Provider for AmqpProvider {
    /// Only an embedded server is shared between rehearsals. Each rehearsal then needs its own
    /// virtual host, which is created through the management API. A container image may not include
    /// that API.
    fn is_shared(&self, provide: &Provide) -> bool {
        *provide == Provide::Embedded
    }

    /// A broker for each test would take longer to start than most tests take to run.
    fn clock_scope(&self) -> Option<ClockScope> {
        Some(ClockScope::Proxy)
    }

    fn start_embedded<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        Box::pin(async {
            (context.progress)("starting RabbitMQ");
            let path = context.resources.path();
            let registry = &context.resources.registry;
            let credentials =
                AmqpCredentials::generated(&uuid::Uuid::new_v4().simple().to_string());
            redactor().add_password(&credentials.password);
            let shared = context.rehearsal.is_none();
            let started = RabbitServer::start(
                path,
                context.log_path("rabbitmq"),
                registry,
                credentials,
                shared,
            );
            Ok(Arc::new(started.await.map_err(|error| context.error(error))?) as _)
        })
    }

    fn container_spec(&self, _: &ServerContext<'_>, password: &str) -> ContainerSpec {
        let credentials = AmqpCredentials::generated(password);
        ContainerSpec {
            variables: credentials.variables().into(),
            login: Login::new(&credentials.user, password),
            ..ContainerSpec::default()
        }
    }

    fn create_account<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        server: &'a dyn Server,
        account: &'a Account,
    ) -> BoxFuture<'a, Result<(), ProvideError>> {
        Box::pin(async move {
            self.management(context, server)
                .create_account(account)
                .await
                .map_err(|error| context.error(error))
        })
    }

    fn remove_run<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        server: &'a dyn Server,
        names: &'a RunNames,
    ) -> BoxFuture<'a, Result<(), ProvideError>> {
        Box::pin(async move {
            self.management(context, server)
                .remove_run(names)
                .await
                .map_err(|error| context.error(error))
        })
    }

    fn lease<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        request: LeaseRequest<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>> {
        let lease_credentials = match request.server.account().cloned() {
            Some(Account { user, password }) => AmqpCredentials { user, password },
            None => administrator(request.server),
        };
        let vhost = request.shared.then(|| {
            let name = format!("{VHOST_PREFIX}{}-{}", request.tag, context.name);
            (self.management(context, request.server), name)
        });
        let address = request.server.address();
        Box::pin(async move {
            let queues = self.queues.clone();
            let time = context.time.clone();
            let opened = Broker::open(
                context.name.as_str(),
                address,
                lease_credentials,
                vhost,
                queues,
                time,
            )
            .await;
            Ok(Box::new(opened.map_err(|error| context.error(error))?) as _)
        })
    }
}

impl Lease for Broker {
    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)> {
        self.placeholder_values(address)
    }

    fn state<'a>(&'a self, _: &'a DependencyName) -> BoxFuture<'a, Result<Vec<Store>, String>> {
        Box::pin(async { self.stores().await.map_err(|error| error.to_string()) })
    }

    fn client_ports<'a>(&'a self, server: &'a dyn Server) -> BoxFuture<'a, ClientPorts> {
        Box::pin(async {
            let ConnectionLog::File(log) = server.connection_log() else {
                return Ok(None);
            };
            let client_ports = server::client_ports(&read_log(&log)?, self.vhost());
            Ok(Some(&client_ports - &self.own_ports()))
        })
    }

    fn ping(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.log_in().await.map_err(|error| error.to_string()) })
    }

    fn is_ready_to_skip(&self) -> Result<bool, Obstacle> {
        self.view.is_ready_to_skip()
    }

    fn prepare_crash(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.flush_declarations())
    }

    fn save_state(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn queues(&self) -> Option<&dyn Queues> {
        Some(self)
    }

    fn release<'a>(&'a self, dependency: &'a DependencyName) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let describe =
                |error| format!("cannot remove the virtual host of `{dependency}`: {error}");
            self.close().await.err().map(describe).into_iter().collect()
        })
    }

    fn open_proxy<'a>(
        &'a self,
        _: &dyn ProtocolRuntime,
        context: ProxyContext,
    ) -> BoxFuture<'a, io::Result<Proxy>> {
        Box::pin(open_with_view(
            context,
            Arc::clone(&self.view),
            Some(self.credentials.clone()),
        ))
    }
}

impl Queues for Broker {
    fn counts<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<QueueCounts, QueueFailure>> {
        Box::pin(async {
            let result = self.counts(queue).await;
            let (ready, unacknowledged) =
                result.map_err(QueueFailure::during("counting messages"))?;
            Ok((saturating_i64(ready), saturating_i64(unacknowledged), 0).into())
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
                .map_err(QueueFailure::during("publishing"))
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

    fn cancel_consumers(&self) -> BoxFuture<'_, usize> {
        Box::pin(self.view.cancel_consumers())
    }

    fn observed_waiting(&self, _: &str) -> i64 {
        saturating_i64(self.in_transit())
    }

    fn undeclared_queues(&self, dependency: &DependencyName) -> Vec<UndeclaredQueue> {
        let to_undeclared = |(queue, was_consumed)| UndeclaredQueue {
            was_consumed,
            is_missing: false,
            message: format!(
                "the system uses queue `{queue}`, which is not in the manifest, so its messages \
                 were not checked; add the queue to `dependencies.{dependency}.queues`"
            ),
            name: queue,
        };
        self.unlisted().into_iter().map(to_undeclared).collect()
    }
}

fn saturating_i64(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
