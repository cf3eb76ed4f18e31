//! Provides a broker, and a prefix on it for each rehearsal.

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use rehearsal_manifest::Provide;
use rehearsal_manifest::protocol::kafka::{KAFKA, KafkaConfig, PORT};
use rehearsal_manifest::protocol::{Config, Protocol};
use rehearsal_proxy::dependency::{
    Account, ClockScope, ContainerSpec, Lease, LeaseRequest, ManagedServer, ProtocolRuntime,
    ProvideError, Provider, RunNames, Server, ServerContext,
};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};

use crate::admin::Admin;
use crate::cluster::Cluster;
use crate::lease::KafkaLease;
use crate::server::{self, Broker, Listeners};

/// The runtime for `protocol: kafka`.
pub struct Runtime;

impl ProtocolRuntime for Runtime {
    fn protocol(&self) -> &'static dyn Protocol {
        KAFKA
    }

    fn provider(&self, config: &dyn Config) -> Box<dyn Provider> {
        Box::new(KafkaProvider(config.downcast::<KafkaConfig>().clone()))
    }

    /// Only a relay to a server with TLS has no lease, and the manifest allows no such URL for Kafka.
    fn open(&self, _: ProxyContext) -> BoxFuture<'static, io::Result<Proxy>> {
        Box::pin(async { Err(io::Error::other("TLS to a Kafka broker is not supported")) })
    }
}

struct KafkaProvider(KafkaConfig);

fn admin(server: &dyn Server, tag: &str) -> Admin {
    Admin::new(server.address(), format!("rehearse-{tag}"))
}

impl Provider for KafkaProvider {
    fn is_shared(&self, _: &Provide) -> bool {
        true
    }

    fn clock_scope(&self) -> Option<ClockScope> {
        Some(ClockScope::Proxy)
    }

    fn start_embedded<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        Box::pin(async {
            Ok(Arc::new(
                Broker::start(context)
                    .await
                    .map_err(|error| context.error(error))?,
            ) as _)
        })
    }

    /// The images of Apache and Confluent turn such variables into settings.
    fn container_spec(&self, context: &ServerContext<'_>, _: &str) -> ContainerSpec {
        let client = match context.provide() {
            Provide::Container { port, .. } => *port,
            _ => PORT,
        };
        let settings = server::settings(&Listeners {
            host: "0.0.0.0",
            client,
            controller: 19_093,
        });
        let variables = settings.lines().filter_map(|line| {
            let (name, value) = line.split_once('=')?;
            Some((
                format!("KAFKA_{}", name.replace('.', "_").to_uppercase()),
                value.to_owned(),
            ))
        });
        let id = ("CLUSTER_ID".to_owned(), server::CLUSTER_ID.to_owned());
        ContainerSpec {
            variables: variables.chain([id]).collect(),
            ..ContainerSpec::default()
        }
    }

    /// The prefix takes the place of an account.
    fn create_account<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        server: &'a dyn Server,
        _: &'a Account,
    ) -> BoxFuture<'a, Result<(), ProvideError>> {
        Box::pin(async move {
            admin(server, "")
                .check_external()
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
            let admin = admin(server, &names.prefix);
            admin
                .delete_topics()
                .await
                .map_err(|error| context.error(error))?;
            admin
                .delete_groups()
                .await
                .map_err(|error| context.error(error))
        })
    }

    fn lease<'a>(
        &'a self,
        context: &'a ServerContext<'a>,
        request: LeaseRequest<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>> {
        Box::pin(async move {
            // The name of a dependency has no dot, so one prefix is never the start of another.
            let admin = admin(
                request.server,
                &format!("{}-{}.", request.tag, context.name),
            );
            if let Provide::Container { .. } = context.provide() {
                admin
                    .wait_for_start()
                    .await
                    .map_err(|error| context.error(error))?;
            }
            let cluster = Cluster::new(
                self.0.clone(),
                request.partitioning,
                admin,
                context.time.clone(),
            );
            let lease = KafkaLease::open(cluster, request.shared).await;
            Ok(Box::new(lease.map_err(|error| context.error(error))?) as _)
        })
    }
}
