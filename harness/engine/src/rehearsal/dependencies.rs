//! The dependencies of one rehearsal. What the harness does here itself goes around the
//! taps: it is no part of the system.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;

use aws_sdk_sqs::types::MessageAttributeValue;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::redact::{Source, redactor};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::sqs::SqsConfig;
use rehearsal_postgres::provider::{Database, as_json, why_of_database};
use rehearsal_proxy::dependency::Expiry;
use rehearsal_proxy::dependency::stub::Stub;
use rehearsal_proxy::dependency::{Lease, QueueCounts, QueueFailure, Queues};
use rehearsal_sqs::lease::QueueService;
use serde_json::Map;
use serde_json::Value;
use sqlx::postgres::PgPool;

use crate::encryption::Encryption;
use crate::supply::Provided;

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

    /// For how many seconds a message of this queue may stay hidden from all after its
    /// owner is gone: its own visibility, or as long as the manifest allows.
    pub(super) fn hides(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        queue: &str,
    ) -> Option<u64> {
        let own = &self.lease::<QueueService>(dependency)?.queues;
        let (name, _) = own.iter().find(|(_, own)| own.name == queue)?;
        let SqsConfig { queues } = manifest.dependencies.get(dependency)?.config.get()?;
        let lookup = |name: &str| self.settings().get(name).cloned();
        let visibility = match queues.get(name)?.attributes.get("VisibilityTimeout") {
            Some(written) => written.render(&lookup).ok()?.trim().parse().ok()?,
            None => DEFAULT,
        };
        let allowed = manifest.limits.hidden.map_or(0, |hidden| hidden.as_secs());
        Some(allowed.max(visibility))
    }

    fn pool(&self, dependency: &DependencyName) -> &PgPool {
        let database = self.lease::<Database>(dependency);
        &database
            .expect("the manifest has queries only for databases")
            .pool
    }

    /// Asks a database: rows as JSON values, each a row's columns without their order.
    async fn rows(
        &self,
        dependency: &DependencyName,
        query: &str,
        job: Option<&str>,
    ) -> Result<Vec<Vec<Value>>, DependencyError> {
        // One form for all types: the server writes the row as JSON.
        let (_, wrapped) = as_json(query);
        let asking = sqlx::query_scalar::<_, String>(sqlx::AssertSqlSafe(wrapped));
        let asking = match job {
            Some(job) => asking.bind(job.to_owned()),
            None => asking,
        };
        let rows = asking
            .fetch_all(self.pool(dependency))
            .await
            .map_err(|source| DependencyError::Query {
                dependency: dependency.clone(),
                query: query.to_owned(),
                place: self.where_asked(dependency, query),
                cause: Box::new(source),
            })?;
        Ok(rows
            .iter()
            .map(|row| match serde_json::from_str(row) {
                Ok(Value::Object(columns)) => columns.into_iter().map(|(_, value)| value).collect(),
                _ => Vec::new(),
            })
            .collect())
    }

    fn where_asked(&self, dependency: &DependencyName, query: &str) -> String {
        let place = self.manifest.where_asked(dependency, query);
        place.map_or_else(String::new, |place| format!(" ({place})"))
    }

    /// Runs a `select` and returns each row by column name.
    pub(super) async fn select(
        &self,
        dependency: &DependencyName,
        query: &str,
    ) -> Result<Vec<Value>, DependencyError> {
        let rows = self.texts(dependency, as_json(query).1).await?;
        let parse = |row: &String| {
            serde_json::from_str(row).map_err(|_| DependencyError::Shape {
                dependency: dependency.clone(),
                query: query.to_owned(),
                expected: "rows that can be read as JSON",
                seen: row.clone(),
            })
        };
        rows.iter().map(parse).collect()
    }

    /// Every table of a database with its rows.
    pub(super) async fn tables(
        &self,
        dependency: &DependencyName,
    ) -> Result<Vec<(String, Vec<Map<String, Value>>)>, DependencyError> {
        let named = self.texts(dependency, TABLES.to_owned()).await?;
        let mut tables = Vec::with_capacity(named.len());
        for quoted in named {
            let rows = format!("select row_to_json(r)::text from {quoted} r");
            let rows = self.texts(dependency, rows).await?;
            let rows: Vec<_> = rows
                .iter()
                .filter_map(|row| serde_json::from_str(row).ok())
                .collect();
            let name = quoted.replace('"', "");
            let name = name.strip_prefix("public.").unwrap_or(&name);
            register_sensitive(name, &rows);
            tables.push((name.to_owned(), rows));
        }
        Ok(tables)
    }

    /// Lets every sequence of every database go on so much later.
    pub(super) async fn advance_sequences(&self, by: i64) -> Result<(), DependencyError> {
        for (dependency, _) in self.leases::<Database>() {
            // Each by some more: the number of one thing is not the number of another.
            let apart = "1000 * row_number() over (order by name::text)";
            let later = format!(
                "select setval(name, least(most, last + {by} + {apart}))::text from ({SEQUENCES}) s"
            );
            self.texts(dependency, later).await?;
        }
        Ok(())
    }

    /// One text a row.
    async fn texts(
        &self,
        dependency: &DependencyName,
        query: String,
    ) -> Result<Vec<String>, DependencyError> {
        let pool = self.pool(dependency);
        let asking = sqlx::query_scalar::<_, String>(sqlx::AssertSqlSafe(query.clone()));
        let asked = asking.fetch_all(pool).await;
        asked.map_err(|source| DependencyError::Query {
            dependency: dependency.clone(),
            query,
            place: String::new(),
            cause: Box::new(source),
        })
    }

    /// A figure by query: one number, or numbers by label.
    pub(super) async fn figure(
        &self,
        dependency: &DependencyName,
        query: &str,
        job: Option<&str>,
    ) -> Result<BTreeMap<String, i64>, DependencyError> {
        let mut figure = BTreeMap::new();
        for row in self.rows(dependency, query, job).await? {
            let number = row.iter().find_map(Value::as_i64);
            let label = row.iter().find_map(Value::as_str).unwrap_or_default();
            let Some(number) = number.filter(|_| row.len() <= 2) else {
                return Err(DependencyError::Shape {
                    dependency: dependency.clone(),
                    query: query.to_owned(),
                    expected: "rows of one number, or of a text and a number",
                    seen: serde_json::to_string(&row).unwrap_or_default(),
                });
            };
            if figure.insert(label.to_owned(), number).is_some() {
                return Err(DependencyError::Shape {
                    dependency: dependency.clone(),
                    query: query.to_owned(),
                    expected: "one number, or one for each text",
                    seen: format!("several for {label:?}"),
                });
            }
        }
        Ok(figure)
    }

    /// One value by query, as text; none if there is no row or it is NULL.
    pub(super) async fn value(
        &self,
        dependency: &DependencyName,
        query: &str,
        job: Option<&str>,
    ) -> Result<Option<String>, DependencyError> {
        let rows = self.rows(dependency, query, job).await?;
        if rows.len() > 1 || rows.iter().any(|row| row.len() != 1) {
            return Err(DependencyError::Shape {
                dependency: dependency.clone(),
                query: query.to_owned(),
                expected: "one row of one value at most",
                seen: serde_json::to_string(&rows).unwrap_or_default(),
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

/// Quoted names of all tables that are the system's own.
const TABLES: &str = "select format('%I.%I', n.nspname, c.relname) from pg_class c \
    join pg_namespace n on n.oid = c.relnamespace \
    where c.relkind in ('r', 'p') and not c.relispartition \
    and n.nspname <> 'information_schema' and n.nspname not like 'pg\\_%' order by 1";

const SEQUENCES: &str = "select format('%I.%I', schemaname, sequencename)::regclass as name, \
    max_value - 1000 as most, coalesce(last_value, start_value) as last \
    from pg_sequences where increment_by > 0";

/// Registers the values of sensitive columns, including those that the database computed itself.
fn register_sensitive(table: &str, rows: &[Map<String, Value>]) {
    for name in redactor().names(Source::Column) {
        let (of, column) = name.rsplit_once('.').unwrap_or((table, &name));
        if of.rsplit('.').next() != table.rsplit('.').next() {
            continue;
        }
        for value in rows.iter().filter_map(|row| row.get(column)?.as_str()) {
            redactor().add_digested(value);
        }
    }
}

/// What SQS hides for where nothing is said.
const DEFAULT: u64 = 30;
