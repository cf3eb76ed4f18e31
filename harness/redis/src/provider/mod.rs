//! Provides Redis or Valkey to a rehearsal. The rehearsal gets either its own server or an empty
//! database on an external server.

mod server;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use indexmap::IndexMap;
use rehearsal_core::evidence::StoredWork;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::state::{Store, StoreKind};
use rehearsal_manifest::Provide;
use rehearsal_manifest::protocol::redis::RedisQueue;
use rehearsal_proxy::dependency::Expiry;
use rehearsal_proxy::dependency::ProtocolRuntime;
use rehearsal_proxy::dependency::server::read_log;
use rehearsal_proxy::dependency::{
    ClientPorts, ClockScope, ConnectionLog, ContainerSpec, Lease, LeaseRequest, Login,
    ManagedServer, ProvideError, Provider, QueueCounts, QueueFailure, Queues, RunNames, Server,
    ServerContext,
};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};

use self::server::RedisServer;
use crate::proxy::{ConnectionSettings, RedisService, open_with_view};

pub(crate) struct RedisProvider {
    pub(crate) queues: IndexMap<String, RedisQueue>,
}

fn connection_settings(server: &dyn Server) -> ConnectionSettings {
    let login = server.login();
    ConnectionSettings {
        user: login.user,
        password: login.password,
        database: 0,
    }
}

impl Provider for RedisProvider {
    /// Each rehearsal gets its own server, because pub/sub channels, loaded scripts and `FLUSHALL`
    /// are not limited to one database.
    fn is_shared(&self, _: &Provide) -> bool {
        false
    }

    fn clock_scope(&self) -> Option<ClockScope> {
        Some(ClockScope::Server)
    }

    fn start_embedded<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        Box::pin(async {
            let resources = context.resources;
            let path = resources.path();
            let directory = resources.logs.join(context.label());
            let started = RedisServer::start(
                path,
                directory,
                resources.registry.clone(),
                context.time.clone(),
            )
            .await;
            Ok(Arc::new(started.map_err(|error| context.error(error))?) as _)
        })
    }

    fn container_spec(&self, _: &ServerContext<'_>, password: &str) -> ContainerSpec {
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

    /// The database of a killed run is not emptied, because another program may be using it by now.
    fn remove_run<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        server: &'a dyn Server,
        names: &'a RunNames,
    ) -> BoxFuture<'a, Result<(), ProvideError>> {
        Box::pin(async move {
            let is_own = server.account().is_some_and(|own| own.user == names.user);
            if is_own {
                // Each lease has removed its own user.
                return Ok(());
            }
            let service = RedisService::new(
                server.address(),
                connection_settings(server),
                IndexMap::new(),
            );
            service
                .remove_accounts(&names.user)
                .await
                .map_err(|error| context.error(error))
        })
    }

    fn lease<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        request: LeaseRequest<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>> {
        let address = request.server.address();
        let settings = connection_settings(request.server);
        Box::pin(async move {
            let queues = self.queues.clone();
            if !request.shared {
                let service = RedisService::new(address, settings, queues);
                return Ok(Box::new(service.with_time(context.time.clone())) as _);
            }
            let claimed = RedisService::claim(address, &settings, queues, &request.tag).await;
            let mut service = claimed.map_err(|source| ProvideError::Claim {
                dependency: context.name.clone(),
                address: context.resources.relays.server_address(address),
                source: source.into(),
            })?;
            if let Some(account) = request.server.account()
                && let Err(error) = service.create_account(account, &request.tag).await
            {
                let _ = service.release().await;
                return Err(context.error(error));
            }
            Ok(Box::new(service) as _)
        })
    }
}

impl Lease for RedisService {
    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)> {
        vec![("url".to_owned(), self.url(address))]
    }

    fn direct_urls(&self, address: SocketAddr) -> Vec<(String, String)> {
        vec![("url".to_owned(), self.direct_url(address))]
    }

    fn state<'a>(&'a self, name: &'a DependencyName) -> BoxFuture<'a, Result<Vec<Store>, String>> {
        Box::pin(async {
            let records = self.records().await.map_err(|error| error.to_string())?;
            Ok(vec![Store {
                key: vec!["key".to_owned(), "field".to_owned()],
                ..Store::new(StoreKind::Keys, name.to_string(), records)
            }])
        })
    }

    fn client_ports<'a>(&'a self, server: &'a dyn Server) -> BoxFuture<'a, ClientPorts> {
        Box::pin(async {
            let ConnectionLog::File(log) = server.connection_log() else {
                return Ok(None);
            };
            Ok(Some(
                &server::client_ports(&read_log(&log)?) - &self.own_ports(),
            ))
        })
    }

    fn refusals<'a>(&'a self, dependency: &'a DependencyName) -> BoxFuture<'a, Vec<String>> {
        let describe = move |command| {
            format!(
                "`{dependency}` refused `{command}`; on an external server, the system may use only \
                 what the run has created; remove the command, which may be in a script, or use \
                 `provide: embedded`"
            )
        };
        Box::pin(async move {
            match self.denied_commands().await {
                Ok(commands) => commands.into_iter().map(describe).collect(),
                Err(error) => vec![format!(
                    "cannot read the `ACL LOG` of `{dependency}`: {error}"
                )],
            }
        })
    }

    fn ping(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            let reply = self.query(&[b"DBSIZE"]).await;
            reply.map(drop).map_err(|error| error.to_string())
        })
    }

    fn save_state(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.save_keys())
    }

    fn reset(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.reset().await.map_err(|error| error.to_string()) })
    }

    fn queues(&self) -> Option<&dyn Queues> {
        Some(self)
    }

    fn release<'a>(&'a self, dependency: &'a DependencyName) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let describe = |error| format!("cannot empty the database of `{dependency}`: {error}");
            self.release()
                .await
                .err()
                .map(describe)
                .into_iter()
                .collect()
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
            self.proxy_password(),
            self.confinement(),
        ))
    }
}

impl Queues for RedisService {
    fn server_name(&self, queue: &str) -> String {
        self.queues[queue].name()
    }

    fn counts<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<QueueCounts, QueueFailure>> {
        Box::pin(async {
            let result = self.counts(queue).await;
            result
                .map(Into::into)
                .map_err(QueueFailure::during("counting messages"))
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
                .map_err(QueueFailure::during("adding a message"))
        })
    }

    fn set_field<'a>(
        &'a self,
        key: &'a str,
        field: &'a str,
        value: &'a [u8],
    ) -> BoxFuture<'a, Result<(), QueueFailure>> {
        Box::pin(async move {
            let stored = self
                .query(&[b"HSET", key.as_bytes(), field.as_bytes(), value])
                .await;
            stored
                .map(drop)
                .map_err(QueueFailure::during("storing a job"))
        })
    }

    fn fanned_out_messages(&self, queue: &str, message_id: &str) -> Vec<(String, String)> {
        self.view.sibling_messages(&self.queues[queue], message_id)
    }

    fn expire<'a>(
        &'a self,
        _: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>> {
        Box::pin(async {
            let expired = self.expire(receipt).await;
            expired.map_err(QueueFailure::during("expiring a delivery"))
        })
    }

    fn revoke<'a>(
        &'a self,
        _: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>> {
        Box::pin(async {
            let revoked = self.revoke(receipt).await;
            revoked.map_err(QueueFailure::during("expiring a delivery"))
        })
    }

    fn stored_work(&self) -> BoxFuture<'_, Result<Vec<StoredWork>, QueueFailure>> {
        Box::pin(async {
            let found = self.stored_work().await;
            found.map_err(QueueFailure::during("searching other keys for its jobs"))
        })
    }

    fn observed_waiting(&self, queue: &str) -> i64 {
        self.view.waiting(&self.queues[queue])
    }
}
