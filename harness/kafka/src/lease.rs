//! The harness's access to the topics of one rehearsal.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use kafka_protocol::records::Compression;
use rehearsal_clock::Obstacle;
use rehearsal_core::ids::{Caller, DependencyName};
use rehearsal_core::state::Store;
use rehearsal_proxy::call::Attribute;
use rehearsal_proxy::dependency::{
    Expiry, Lease, ProtocolRuntime, QueueCounts, QueueFailure, Queues, UndeclaredQueue,
};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};
use tokio_util::task::AbortOnDropHandle;

use crate::admin::AdminError;
use crate::cluster::Cluster;
use crate::connection;
use crate::ledger::{MessageId, Owner};
use crate::readers::Subscription;
use crate::records::{Partition, Record};

pub(crate) struct KafkaLease {
    cluster: Arc<Cluster>,
    /// Whether the broker outlives the rehearsal.
    is_shared: bool,
    timers: AbortOnDropHandle<()>,
}

impl KafkaLease {
    /// Creates the declared topics.
    pub(crate) async fn open(cluster: Cluster, is_shared: bool) -> Result<Self, AdminError> {
        let topics = cluster
            .config
            .queues
            .values()
            .map(|queue| queue.topic.clone())
            .collect();
        if let Err(error) = cluster.create_topics(topics).await {
            // The first error says more, and the run's cleanup tries again.
            let _ = cluster.admin.delete_topics().await;
            return Err(error);
        }
        let cluster = Arc::new(cluster);
        let timers = AbortOnDropHandle::new(tokio::spawn(Arc::clone(&cluster).run_timers()));
        Ok(Self {
            cluster,
            is_shared,
            timers,
        })
    }

    /// Kafka cannot take back one record, so its owner loses all its partitions.
    async fn evict(&self, owner: Option<Owner>) -> Result<Expiry, QueueFailure> {
        if let Some(Owner { caller, group, .. }) = owner {
            // A consumer that assigns its own partitions keeps them.
            if self
                .cluster
                .state()
                .groups
                .members(&group)
                .all(|member| member.caller != caller)
            {
                return Ok(Expiry::Unchanged);
            }
            self.cluster
                .hand_over(&caller, &group)
                .await
                .map_err(QueueFailure::during("removing a consumer"))?;
        }
        Ok(Expiry::Visible)
    }
}

impl Lease for KafkaLease {
    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)> {
        vec![("url".to_owned(), format!("kafka://{address}"))]
    }

    fn state<'a>(
        &'a self,
        dependency: &'a DependencyName,
    ) -> BoxFuture<'a, Result<Vec<Store>, String>> {
        Box::pin(async { Ok(self.cluster.state().ledger.stores(dependency.as_str())) })
    }

    fn ping(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            self.cluster
                .admin
                .wait_for_start()
                .await
                .map_err(|error| error.to_string())?;
            // A broker that has restarted gives each member a whole session.
            self.cluster
                .state()
                .groups
                .restart_timers(self.cluster.time.now());
            Ok(())
        })
    }

    fn is_ready_to_skip(&self) -> Result<bool, Obstacle> {
        Ok(self.cluster.is_broker_idle())
    }

    fn on_exit<'a>(
        &'a self,
        process: &'a Caller,
        skips_timeouts: bool,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            self.cluster.state().ledger.release(process, None);
            if skips_timeouts {
                self.cluster
                    .forget(process)
                    .await
                    .map_err(|error| error.to_string())?;
            }
            Ok(())
        })
    }

    fn queues(&self) -> Option<&dyn Queues> {
        Some(self)
    }

    fn release<'a>(&'a self, dependency: &'a DependencyName) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            self.timers.abort();
            if self.is_shared
                && let Err(error) = self.cluster.admin.delete_topics().await
            {
                return vec![format!(
                    "cannot delete the topics of `{dependency}`: {error}"
                )];
            }
            Vec::new()
        })
    }

    fn open_proxy<'a>(
        &'a self,
        _: &dyn ProtocolRuntime,
        context: ProxyContext,
    ) -> BoxFuture<'a, io::Result<Proxy>> {
        let cluster = Arc::clone(&self.cluster);
        cluster.report_to(&context.interceptor);
        Box::pin(Proxy::open(context, move |client, context| {
            connection::serve(client, context, Arc::clone(&cluster))
        }))
    }
}

impl Queues for KafkaLease {
    fn counts<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<QueueCounts, QueueFailure>> {
        Box::pin(async { Ok(self.cluster.state().ledger.counts(queue)) })
    }

    fn put<'a>(
        &'a self,
        queue: &'a str,
        body: &'a str,
    ) -> BoxFuture<'a, Result<String, QueueFailure>> {
        self.put_with_attributes(queue, body, &[])
    }

    fn put_with_attributes<'a>(
        &'a self,
        queue: &'a str,
        body: &'a str,
        attributes: &'a [Attribute],
    ) -> BoxFuture<'a, Result<String, QueueFailure>> {
        Box::pin(async move {
            let cluster = &self.cluster;
            let record = Record::new(body, attributes);
            let batch = record
                .to_batch(cluster.time.wall_time(), Compression::None)
                .map_err(QueueFailure::during("producing"))?;
            let topic = &cluster.config.queues[queue].topic;
            let _turn = cluster.turn.lock().await;
            let partition = Partition::new(
                topic,
                cluster.choose_partition(topic, std::slice::from_ref(&record)),
            );
            let offset = cluster
                .admin
                .produce(&partition, batch)
                .await
                .map_err(QueueFailure::during("producing"))?;
            cluster.update(|state| state.ledger.append(&partition, offset, record, None));
            Ok(MessageId {
                queue: queue.to_owned(),
                partition,
                offset,
            }
            .to_string())
        })
    }

    fn fanned_out_messages(&self, _: &str, message_id: &str) -> Vec<(String, String)> {
        let state = self.cluster.state();
        state
            .ledger
            .copies(message_id)
            .into_iter()
            .map(|copy| (copy.queue.clone(), copy.to_string()))
            .collect()
    }

    fn expire<'a>(
        &'a self,
        _: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>> {
        // A consumer that has lost a reply fetches the same records again.
        let owner = self
            .cluster
            .state()
            .ledger
            .owner(receipt)
            .filter(|owner| owner.has_received);
        Box::pin(self.evict(owner))
    }

    fn revoke<'a>(
        &'a self,
        _: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>> {
        let owner = self.cluster.state().ledger.owner(receipt);
        Box::pin(self.evict(owner))
    }

    fn rebalance(&self, process: &Caller) -> bool {
        self.cluster.state().groups.ask_to_revoke(process)
    }

    fn has_ordered_messages(&self, process: &Caller) -> bool {
        self.cluster.state().ledger.has_ordered_pair(process)
    }

    fn undeclared_queues(&self, dependency: &DependencyName) -> Vec<UndeclaredQueue> {
        let describe = |Subscription { topic, group }: &Subscription| {
            let (name, reader, keys) = match group {
                Some(group) => (
                    format!("{topic}@{group}"),
                    format!("the group `{group}`"),
                    format!("topic: {topic}, group: {group}"),
                ),
                None => (
                    topic.clone(),
                    "a consumer without a group".to_owned(),
                    format!("topic: {topic}"),
                ),
            };
            let message = format!(
                "{reader} reads the topic `{topic}`, but the manifest has no such queue; declare one \
                 with `{{ {keys} }}` under `dependencies.{dependency}.queues`"
            );
            UndeclaredQueue {
                name,
                was_consumed: true,
                is_missing: false,
                message,
            }
        };
        self.cluster
            .state()
            .undeclared
            .iter()
            .map(describe)
            .collect()
    }
}
