//! The dependencies of one rehearsal.
//!
//! The calls that this module makes bypass the proxies, because they come from the harness and not
//! from the system under test.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_clock::Time;
use rehearsal_core::catalog::Catalog;
use rehearsal_core::driver::ContainerSettings;
use rehearsal_core::evidence::StoredWork;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::rows::{LoadError, Tables};
use rehearsal_manifest::sample::Sample;
use rehearsal_manifest::{Manifest, SubmitSample};
use rehearsal_process::ProcessSpec;
use rehearsal_proxy::call::Attribute;
use rehearsal_proxy::dependency::stub::Stub;
use rehearsal_proxy::dependency::{
    Expiry, MessageTimer, QueryFailure, QueueCounts, QueueFailure, Queues, RedriveStep, SqlDatabase,
};
use serde_json::Value;

use super::external_requests::ExternalRequests;
use super::files::Files;
use super::network::{Member, NetworkError, Redirects};
use crate::encryption::Encryption;
use crate::servers::ProvisionedDependency;

/// How long a restarted server may take to load its data.
const ANSWER_TIMEOUT: Duration = Duration::from_mins(1);
const PING_INTERVAL: Duration = Duration::from_millis(10);

/// A failed request from the harness to a dependency.
#[derive(Debug, thiserror::Error)]
pub enum DependencyError {
    #[error("`{dependency}` rejected the query `{query}`{location}: {reason}")]
    Query {
        dependency: DependencyName,
        query: String,
        /// The query's location in the manifest, in parentheses. Empty if the query is not from the
        /// manifest.
        location: String,
        reason: String,
    },
    /// A query result with the wrong rows or columns.
    #[error("the query `{query}` on `{dependency}` returned {actual}; expected {expected}")]
    UnexpectedResult {
        dependency: DependencyName,
        query: String,
        expected: &'static str,
        actual: String,
    },
    /// The server is down, or the system has locked a table. Both can be temporary.
    #[error("cannot read the state of `{dependency}`: {reason}")]
    State {
        dependency: DependencyName,
        reason: String,
    },
    #[error("{action} on queue `{queue}` of `{dependency}` failed: {reason}")]
    Queue {
        dependency: DependencyName,
        action: &'static str,
        queue: String,
        reason: String,
    },
}

fn queue_error(dependency: &DependencyName, queue: &str, failure: QueueFailure) -> DependencyError {
    DependencyError::Queue {
        dependency: dependency.clone(),
        action: failure.action,
        queue: queue.to_owned(),
        reason: failure.reason,
    }
}

fn query_error(dependency: &DependencyName, failure: QueryFailure) -> DependencyError {
    DependencyError::Query {
        dependency: dependency.clone(),
        query: failure.query,
        location: String::new(),
        reason: failure.reason,
    }
}

/// The servers and stubs that the processes of one rehearsal use.
pub(super) struct Dependencies {
    pub(super) provided: BTreeMap<DependencyName, ProvisionedDependency>,
    pub(super) stubs: Vec<Arc<Stub>>,
    /// The values of the `${setting.…}` placeholders.
    pub(super) settings: BTreeMap<String, String>,
    pub(super) manifest: Arc<Manifest>,
    pub(super) encryption: Arc<Encryption>,
    pub(super) redirects: Redirects,
    pub(super) requests: ExternalRequests,
    pub(super) files: Arc<Files>,
    /// The time that the servers and the processes see.
    pub(super) time: Time,
}

impl Dependencies {
    /// Returns the address that the harness uses to reach a dependency.
    pub(super) fn address(&self, name: &DependencyName) -> SocketAddr {
        self.provided[name].server.address()
    }

    /// Returns values for a dependency's placeholders, such as `${database.url}`. The values point
    /// to `address`.
    pub(super) fn values(
        &self,
        name: &DependencyName,
        address: SocketAddr,
    ) -> Vec<(String, String)> {
        let values = self.provided[name].values(name, address);
        self.encryption.adjust_placeholders(name, values)
    }

    pub(super) fn settings(&self) -> &BTreeMap<String, String> {
        &self.settings
    }

    /// Makes a process follow its routes. Returns `settings` with everything mounted that it shares
    /// with the harness.
    pub(super) fn attach(
        &self,
        member: &Member<'_>,
        spec: &mut ProcessSpec,
        mut settings: ContainerSettings,
    ) -> Result<ContainerSettings, NetworkError> {
        settings
            .shared
            .extend(self.files.scratch().map(ToOwned::to_owned));
        settings
            .shared
            .extend(self.time.clock().map(|clock| clock.table_file().to_owned()));
        self.redirects.attach(member, spec, &mut settings)?;
        Ok(settings)
    }

    /// Removes everything that was created for the rehearsal. Returns the cleanup errors.
    pub(super) async fn release(&self) -> Vec<String> {
        let mut errors = Vec::new();
        for (name, provided) in &self.provided {
            errors.extend(provided.release(name).await);
        }
        if let Err(error) = self.files.discard() {
            errors.push(format!("cannot remove the files of the rehearsal: {error}"));
        }
        errors
    }

    pub(super) fn all_queues(&self) -> impl Iterator<Item = &dyn Queues> {
        self.provided
            .values()
            .filter_map(|provided| provided.lease.queues())
    }

    pub(super) fn try_queues(&self, dependency: &DependencyName) -> Option<&dyn Queues> {
        self.provided.get(dependency)?.lease.queues()
    }

    fn queues(&self, dependency: &DependencyName) -> &dyn Queues {
        let queues = self.try_queues(dependency);
        queues.expect("the manifest only allows queues on queue protocols")
    }

    /// See [`Queues::observed_waiting`].
    pub(super) fn observed_waiting(&self, dependency: &DependencyName, queue: &str) -> i64 {
        self.queues(dependency).observed_waiting(queue)
    }

    /// Converts a queue's name in the manifest to its name on the server.
    pub(super) fn queue_name(&self, dependency: &DependencyName, queue: &str) -> String {
        self.queues(dependency).server_name(queue)
    }

    /// Returns the name that each queue has on its server. Each map key consists of the dependency
    /// and the queue's name in the manifest.
    pub(super) fn queue_names(&self) -> BTreeMap<(DependencyName, String), String> {
        let named = self.manifest.queues().map(|(dependency, queue)| {
            let server_name = self.queue_name(dependency, queue);
            ((dependency.clone(), queue.to_owned()), server_name)
        });
        named.collect()
    }

    pub(super) async fn prepare_crash(&self, name: &DependencyName) {
        self.provided[name].lease.prepare_crash().await;
    }

    /// Waits until a restarted server answers requests. Returns the last error if it does not
    /// answer in time.
    pub(super) async fn wait_until_answering(&self, name: &DependencyName) -> Result<(), String> {
        let mut reason = "no reply".to_owned();
        let answering = async {
            while let Err(error) = self.provided[name].lease.ping().await {
                reason = error;
                tokio::time::sleep(PING_INTERVAL).await;
            }
        };
        let answered = tokio::time::timeout(ANSWER_TIMEOUT, answering).await;
        answered.map_err(|_| format!("it did not answer within {ANSWER_TIMEOUT:?}: {reason}"))
    }

    /// Makes a delivery visible immediately, as if its visibility timeout had expired. `is_orphan`
    /// is false if a consumer is still working on the message.
    pub(super) async fn expire(
        &self,
        dependency: &DependencyName,
        queue: &str,
        receipt: &str,
        is_orphan: bool,
    ) -> Result<Expiry, DependencyError> {
        let Some(queues) = self.try_queues(dependency) else {
            return Ok(Expiry::Visible);
        };
        let expired = if is_orphan {
            queues.expire(queue, receipt).await
        } else {
            queues.revoke(queue, receipt).await
        };
        expired.map_err(|failure| queue_error(dependency, queue, failure))
    }

    /// Puts a message on a queue and returns its queue message ID. `queue` is the name in the
    /// manifest.
    pub(super) async fn put(
        &self,
        dependency: &DependencyName,
        queue: &str,
        body: &str,
        attributes: Option<&[Attribute]>,
    ) -> Result<String, DependencyError> {
        let queues = self.queues(dependency);
        let put = match attributes {
            Some(attributes) => queues.put_with_attributes(queue, body, attributes).await,
            None => queues.put(queue, body).await,
        };
        put.map_err(|failure| queue_error(dependency, queue, failure))
    }

    /// See [`Queues::set_field`].
    pub(super) async fn set_field(
        &self,
        dependency: &DependencyName,
        queue: &str,
        key: &str,
        field: &str,
        value: &[u8],
    ) -> Result<(), DependencyError> {
        let stored = self.queues(dependency).set_field(key, field, value).await;
        stored.map_err(|failure| queue_error(dependency, queue, failure))
    }

    /// Returns the database that samples describe, which is the first one in the manifest.
    fn main_database(&self) -> Option<(&DependencyName, &dyn SqlDatabase)> {
        self.manifest
            .dependencies
            .keys()
            .find_map(|name| Some((name, self.provided[name].lease.database()?)))
    }

    /// Makes the rows and files of `sample` the starting state.
    pub(super) async fn load(&self, sample: &SubmitSample) -> Result<(), LoadError> {
        let content =
            Sample::read(&sample.path).map_err(|error| LoadError::Failed(error.to_string()))?;
        if !(content.files.is_empty() && content.directories.is_empty()) {
            let loaded = self.files.load(&content).await;
            loaded
                .map_err(|error| LoadError::Failed(format!("cannot write its files: {error}")))?;
        }
        match self.main_database() {
            _ if content.tables.is_empty() => Ok(()),
            Some((_, database)) => database.load(&content.tables, sample.shift).await,
            None => Err(LoadError::Failed(
                "it has rows, but the manifest has no database".to_owned(),
            )),
        }
    }

    /// Makes the result of `prepare` the starting state again, so that another sample can be loaded.
    pub(super) fn forget_load(&self) {
        self.files.forget_load();
        if let Some((_, database)) = self.main_database() {
            database.forget_load();
        }
    }

    /// Reads all rows of the database that samples describe.
    pub(super) async fn dump(&self) -> Result<Tables, DependencyError> {
        let Some((name, database)) = self.main_database() else {
            return Ok(Tables::new());
        };
        database
            .dump()
            .await
            .map_err(|reason| DependencyError::State {
                dependency: name.clone(),
                reason,
            })
    }

    /// See [`Queues::redrive`].
    pub(super) async fn redrive(
        &self,
        dependency: &DependencyName,
        queue: &str,
        report: impl Fn(RedriveStep<'_>) + Sync,
    ) -> Result<usize, DependencyError> {
        let moved = self.queues(dependency).redrive(queue, &report).await;
        moved.map_err(|failure| queue_error(dependency, queue, failure))
    }

    /// Calls [`Queues::expire_timer`] on each dependency until one of them finds the queue message.
    pub(super) async fn end_timer(
        &self,
        queue: &str,
        message_id: &str,
        timer: MessageTimer,
    ) -> Result<bool, DependencyError> {
        for (dependency, provided) in &self.provided {
            if let Some(queues) = provided.lease.queues() {
                let ended = queues.expire_timer(queue, message_id, timer).await;
                if ended.map_err(|failure| queue_error(dependency, queue, failure))? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// See [`Queues::release_polls`].
    pub(super) async fn release_polls(
        &self,
        dependency: &DependencyName,
        queue: &str,
    ) -> Result<(), DependencyError> {
        let Some(queues) = self.try_queues(dependency) else {
            return Ok(());
        };
        let released = queues.release_polls(queue).await;
        released.map_err(|failure| queue_error(dependency, &queues.server_name(queue), failure))
    }

    /// Returns the queue messages that one `put` created. There are several if the server routed
    /// copies to other queues. Each item is a queue's name on the server and a queue message ID.
    pub(super) fn created_queue_messages(
        &self,
        dependency: &DependencyName,
        queue: &str,
        message_id: &str,
    ) -> Vec<(String, String)> {
        let mut queue_messages = vec![(self.queue_name(dependency, queue), message_id.to_owned())];
        queue_messages.extend(
            self.queues(dependency)
                .fanned_out_messages(queue, message_id),
        );
        queue_messages
    }

    pub(super) async fn counts(
        &self,
        dependency: &DependencyName,
        queue: &str,
    ) -> Result<QueueCounts, DependencyError> {
        let counted = self.queues(dependency).counts(queue).await;
        counted.map_err(|failure| queue_error(dependency, queue, failure))
    }

    /// See [`Queues::stored_work`]. `queue` is any queue of the dependency, for error messages.
    pub(super) async fn stored_work(
        &self,
        dependency: &DependencyName,
        queue: &str,
    ) -> Result<Vec<StoredWork>, DependencyError> {
        let found = self.queues(dependency).stored_work().await;
        found.map_err(|failure| queue_error(dependency, queue, failure))
    }

    /// Returns how many seconds a message may stay invisible after its consumer exits. This is the
    /// queue's visibility timeout or `limits.visibility`, whichever is longer.
    pub(super) fn max_visibility_timeout(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        queue: &str,
    ) -> Option<u64> {
        let visibility = self.try_queues(dependency)?.visibility_timeout(queue)?;
        let allowed = manifest
            .limits
            .visibility
            .map_or(0, |limit| limit.as_secs());
        Some(allowed.max(visibility))
    }

    /// Returns the dependencies that are databases.
    pub(super) fn databases(&self) -> Vec<&DependencyName> {
        let all = self.provided.iter();
        all.filter_map(|(name, provided)| provided.lease.database().map(|_| name))
            .collect()
    }

    fn database(&self, dependency: &DependencyName) -> &dyn SqlDatabase {
        let database = self.provided[dependency].lease.database();
        database.expect("the manifest only allows queries on databases")
    }

    /// Runs a query and returns the values of each row. The order of the columns is not preserved.
    async fn rows(
        &self,
        dependency: &DependencyName,
        query: &str,
        job: Option<&str>,
    ) -> Result<Vec<Vec<Value>>, DependencyError> {
        let rows = self
            .database(dependency)
            .json_rows(query, job)
            .await
            .map_err(|failure| DependencyError::Query {
                dependency: dependency.clone(),
                query: query.to_owned(),
                location: self.query_location(dependency, query),
                reason: failure.reason,
            })?;
        Ok(rows
            .iter()
            .map(|row| match serde_json::from_str(row) {
                Ok(Value::Object(columns)) => columns.into_iter().map(|(_, value)| value).collect(),
                _ => Vec::new(),
            })
            .collect())
    }

    fn query_location(&self, dependency: &DependencyName, query: &str) -> String {
        let location = self.manifest.query_location(dependency, query);
        location.map_or_else(String::new, |location| format!(" ({location})"))
    }

    /// Runs a `select` and returns each row as a JSON object, with one member for each column.
    pub(super) async fn select(
        &self,
        dependency: &DependencyName,
        query: &str,
    ) -> Result<Vec<Value>, DependencyError> {
        let rows = self.database(dependency).json_rows(query, None).await;
        let rows = rows.map_err(|failure| query_error(dependency, failure))?;
        let parse = |row: &String| {
            serde_json::from_str(row).map_err(|_| DependencyError::UnexpectedResult {
                dependency: dependency.clone(),
                query: query.to_owned(),
                expected: "rows that can be read as JSON",
                actual: row.clone(),
            })
        };
        rows.iter().map(parse).collect()
    }

    /// Advances all sequences in all databases by about `offset`, if their range allows.
    pub(super) async fn advance_sequences(&self, offset: i64) -> Result<(), DependencyError> {
        for dependency in self.databases() {
            let advanced = self.database(dependency).advance_sequences(offset).await;
            advanced.map_err(|failure| query_error(dependency, failure))?;
        }
        Ok(())
    }

    pub(super) async fn advance_new_sequences(&self) -> Result<(), DependencyError> {
        for dependency in self.databases() {
            let advanced = self.database(dependency).advance_new_sequences().await;
            advanced.map_err(|failure| query_error(dependency, failure))?;
        }
        Ok(())
    }

    pub(super) async fn catalog(
        &self,
        database: &DependencyName,
    ) -> Result<Catalog, DependencyError> {
        let catalog = self.database(database).catalog().await;
        catalog.map_err(|failure| query_error(database, failure))
    }

    pub(super) async fn has_lock_waits(&self) -> Result<bool, DependencyError> {
        for dependency in self.databases() {
            let waits = self.database(dependency).has_lock_waits().await;
            if waits.map_err(|failure| query_error(dependency, failure))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) async fn cancel_consumers(&self, dependency: &DependencyName) -> usize {
        match self.try_queues(dependency) {
            Some(queues) => queues.cancel_consumers().await,
            None => 0,
        }
    }

    /// Runs a query that returns one number, or one number per label.
    pub(super) async fn query_counts(
        &self,
        dependency: &DependencyName,
        query: &str,
        job: Option<&str>,
    ) -> Result<BTreeMap<String, i64>, DependencyError> {
        let mut counts = BTreeMap::new();
        for row in self.rows(dependency, query, job).await? {
            let number = row.iter().find_map(Value::as_i64);
            let label = row.iter().find_map(Value::as_str).unwrap_or_default();
            let Some(number) = number.filter(|_| row.len() <= 2) else {
                return Err(DependencyError::UnexpectedResult {
                    dependency: dependency.clone(),
                    query: query.to_owned(),
                    expected: "rows with a number, or with a label and a number",
                    actual: serde_json::to_string(&row).unwrap_or_default(),
                });
            };
            if counts.insert(label.to_owned(), number).is_some() {
                return Err(DependencyError::UnexpectedResult {
                    dependency: dependency.clone(),
                    query: query.to_owned(),
                    expected: "one row per label",
                    actual: format!("several rows for the label {label:?}"),
                });
            }
        }
        Ok(counts)
    }

    /// Runs a query that returns one value. Returns `None` for an empty result or NULL.
    pub(super) async fn query_value(
        &self,
        dependency: &DependencyName,
        query: &str,
        job: Option<&str>,
    ) -> Result<Option<String>, DependencyError> {
        let rows = self.rows(dependency, query, job).await?;
        if rows.len() > 1 || rows.iter().any(|row| row.len() != 1) {
            return Err(DependencyError::UnexpectedResult {
                dependency: dependency.clone(),
                query: query.to_owned(),
                expected: "at most one row with one column",
                actual: serde_json::to_string(&rows).unwrap_or_default(),
            });
        }
        Ok(rows
            .into_iter()
            .flatten()
            .next()
            .and_then(|value| match value {
                Value::Null => None,
                Value::String(text) => Some(text),
                other => Some(other.to_string()),
            }))
    }
}
