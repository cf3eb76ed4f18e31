//! The dependencies of one rehearsal. What the harness does here itself goes around the
//! taps: it is no part of the system.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;

use aws_sdk_sqs::types::MessageAttributeValue;

use crate::dependency::queue::QueueService;
use crate::dependency::refused::why_of_database;
use crate::dependency::stub::Stub;
use crate::dependency::{Encryption, Lease, Provided, QueueCounts, QueueFailure, Queues};
use crate::ids::DependencyName;
use crate::manifest::Manifest;
use crate::protocol::redis::Expiry;

/// A dependency could not be asked.
#[derive(Debug, thiserror::Error)]
pub enum DependencyError {
    #[error("the query `{query}` on `{dependency}`{place} is refused: {}", why_of_database(.cause))]
    Query {
        dependency: DependencyName,
        query: String,
        /// Where it stands in the manifest, in brackets, if it does.
        place: String,
        cause: Box<sqlx::Error>,
    },
    /// A query gave something that is no figure.
    #[error("the query `{query}` on `{dependency}` gave {seen}; expected {expected}")]
    Shape {
        dependency: DependencyName,
        query: String,
        expected: &'static str,
        seen: String,
    },
    #[error("`{dependency}` refused {action} on {queue}: {reason}")]
    Queue {
        dependency: DependencyName,
        action: &'static str,
        queue: String,
        reason: String,
    },
}

fn refused(dependency: &DependencyName, queue: &str, failure: QueueFailure) -> DependencyError {
    DependencyError::Queue {
        dependency: dependency.clone(),
        action: failure.action,
        queue: queue.to_owned(),
        reason: failure.reason,
    }
}

/// Everything that the processes of one rehearsal talk to.
pub(super) struct Dependencies {
    pub(super) provided: BTreeMap<DependencyName, Provided>,
    /// Those of their servers that the harness plays.
    pub(super) stubs: Vec<Arc<Stub>>,
    /// Values for `${setting.…}`.
    pub(super) settings: BTreeMap<String, String>,
    pub(super) manifest: Arc<Manifest>,
    pub(super) encryption: Arc<Encryption>,
}

impl Dependencies {
    /// Where the harness itself reaches a dependency.
    pub(super) fn address(&self, name: &DependencyName) -> SocketAddr {
        self.provided[name].server.address()
    }

    /// The lease of a dependency, if it is of this type.
    pub(super) fn lease<T: Lease>(&self, name: &DependencyName) -> Option<&T> {
        self.provided.get(name)?.lease_as()
    }

    /// All leases of this type.
    pub(super) fn leases<T: Lease>(&self) -> Vec<(&DependencyName, &T)> {
        let all = self.provided.iter();
        all.filter_map(|(name, provided)| Some((name, provided.lease_as()?)))
            .collect()
    }

    /// The values of placeholders that name this dependency, for one who reaches it at
    /// `at`.
    pub(super) fn values(&self, name: &DependencyName, at: SocketAddr) -> Vec<(String, String)> {
        let values = self.provided[name].values(name, at);
        self.encryption.values(name, values)
    }

    pub(super) fn settings(&self) -> &BTreeMap<String, String> {
        &self.settings
    }

    /// Removes all that was made for the rehearsal; tells what could not be removed.
    pub(super) async fn withdraw(&self) -> Vec<String> {
        let mut troubles = Vec::new();
        for (name, provided) in &self.provided {
            troubles.extend(provided.withdraw(name).await);
        }
        troubles
    }

    fn queues(&self, dependency: &DependencyName) -> &dyn Queues {
        let queues = self.provided[dependency].lease.queues();
        queues.expect("the manifest has queues only where the protocol does")
    }

    /// See [`Queues::seen_waiting`].
    pub(super) fn seen_waiting(&self, dependency: &DependencyName, queue: &str) -> i64 {
        self.queues(dependency).seen_waiting(queue)
    }

    /// What a queue of the manifest is called at its dependency.
    pub(super) fn queue_name(&self, dependency: &DependencyName, queue: &str) -> String {
        self.queues(dependency).name_at_server(queue)
    }

    /// Queue names at their dependency, by dependency and name in the manifest.
    pub(super) fn queue_names(&self) -> BTreeMap<(DependencyName, String), String> {
        let named = self.manifest.queues().map(|(dependency, queue)| {
            let at_server = self.queue_name(dependency, queue);
            ((dependency.clone(), queue.to_owned()), at_server)
        });
        named.collect()
    }

    /// Makes a delivery visible at once, as the end of its visibility would.
    pub(super) async fn expire(
        &self,
        dependency: &DependencyName,
        queue: &str,
        receipt: &str,
    ) -> Result<Expiry, DependencyError> {
        let provided = self.provided.get(dependency);
        let Some(queues) = provided.and_then(|provided| provided.lease.queues()) else {
            return Ok(Expiry::Visible);
        };
        let expired = queues.expire(queue, receipt).await;
        expired.map_err(|failure| refused(dependency, queue, failure))
    }

    /// Puts a message on a queue of the manifest; gives the id of the copy. Only SQS has
    /// attributes.
    pub(super) async fn put(
        &self,
        dependency: &DependencyName,
        queue: &str,
        body: &str,
        attributes: Option<HashMap<String, MessageAttributeValue>>,
    ) -> Result<String, DependencyError> {
        let put = match self.lease::<QueueService>(dependency) {
            Some(service) => service.send(queue, body, attributes).await,
            None => self.queues(dependency).put(queue, body).await,
        };
        put.map_err(|failure| refused(dependency, queue, failure))
    }

    /// All copies that came of a put, each after the name of its queue at the server.
    pub(super) fn copies_put(
        &self,
        dependency: &DependencyName,
        queue: &str,
        copy: &str,
    ) -> Vec<(String, String)> {
        let mut copies = vec![(self.queue_name(dependency, queue), copy.to_owned())];
        copies.extend(self.queues(dependency).copies_beside(queue, copy));
        copies
    }

    pub(super) async fn counts(
        &self,
        dependency: &DependencyName,
        queue: &str,
    ) -> Result<QueueCounts, DependencyError> {
        let counted = self.queues(dependency).counts(queue).await;
        counted.map_err(|failure| refused(dependency, queue, failure))
    }
}
