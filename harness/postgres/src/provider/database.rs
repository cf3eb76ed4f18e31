//! The database of one rehearsal.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_manifest::protocol::postgres::TableQueue;
use rehearsal_process::Logs;
use rehearsal_proxy::dependency::Expiry;
use rehearsal_proxy::dependency::ProtocolRuntime;
use rehearsal_proxy::dependency::server::read_log;
use rehearsal_proxy::dependency::{
    Lease, ProvideError, QueryFailure, QueueCounts, QueueFailure, Queues, Server, SqlDatabase,
    TableContents, Tenancy, VisitorLog, Visitors,
};
use rehearsal_proxy::tap::{Tap, TapContext};
use sqlx::Connection as _;
use sqlx::postgres::{PgConnection, PgPool, PgPoolOptions};

use super::error::why_of_database;
use super::queries::as_json;
use super::template_database::{TemplateDatabase, own_session, quoted};
use super::visitors::Visitor;
use crate::proxy::table::Watch;
use crate::proxy::{PreparedTransactions, Shared, open_before};

/// The time allowed for a container engine to relay the server's log output.
const LAG: Duration = Duration::from_secs(10);

/// Selects the quoted names of all user tables.
const TABLES: &str = "select format('%I.%I', n.nspname, c.relname) from pg_class c \
    join pg_namespace n on n.oid = c.relnamespace \
    where c.relkind in ('r', 'p') and not c.relispartition \
    and n.nspname <> 'information_schema' and n.nspname not like 'pg\\_%' order by 1";

const SEQUENCES: &str = "select format('%I.%I', schemaname, sequencename)::regclass as name, \
    max_value - 1000 as most, coalesce(last_value, start_value) as last \
    from pg_sequences where increment_by > 0";

pub(super) struct Database {
    template: TemplateDatabase,
    name: String,
    /// Whether the server outlives the rehearsal.
    on_shared_server: bool,
    /// The pool for the manifest's queries. It is limited to one connection, because returning a
    /// connection takes a round trip and a larger pool would open a second session for the next
    /// query.
    pool: PgPool,
    /// The pool for [`Self::watcher`], which runs concurrently with those queries.
    watching: PgPool,
    /// The prepared transactions of all sessions.
    prepared: PreparedTransactions,
    /// Tracks the rows of queue tables.
    watch: Arc<Watch>,
}

impl Database {
    /// Creates a fresh copy of the template.
    pub(super) async fn copy(
        template: TemplateDatabase,
        tenancy: &Tenancy<'_>,
        queues: IndexMap<String, TableQueue>,
        consumers: HashMap<String, BTreeSet<RoleName>>,
    ) -> Result<Self, ProvideError> {
        let name = format!("{}-{}", tenancy.tag, template.dependency);
        let statement = format!(
            "CREATE DATABASE {} TEMPLATE {} STRATEGY file_copy",
            quoted(&name),
            quoted(&template.name)
        );
        let what = "create the rehearsal's database";
        template.administer(what, statement).await?;
        let [pool, watching] = [1, 2].map(|connections| {
            let pool = PgPoolOptions::new().max_connections(connections);
            pool.connect_lazy_with(template.options(&name))
        });
        Ok(Self {
            template,
            name,
            on_shared_server: tenancy.shared,
            watch: Arc::new(Watch::new(queues, consumers, watching.clone())),
            pool,
            watching,
            prepared: PreparedTransactions::default(),
        })
    }

    /// Returns the state that this database's proxies share.
    pub(crate) fn shared(&self) -> Shared {
        Shared {
            database: Some(self.name.clone()),
            prepared: self.prepared.clone(),
            watch: Arc::clone(&self.watch),
        }
    }

    /// Runs a query that returns one text column.
    async fn texts(&self, query: String, job: Option<&str>) -> Result<Vec<String>, QueryFailure> {
        let mut asking = sqlx::query_scalar(sqlx::AssertSqlSafe(query.clone()));
        if let Some(job) = job {
            asking = asking.bind(job.to_owned());
        }
        let rows = asking.fetch_all(&self.pool).await;
        rows.map_err(|error| QueryFailure {
            query,
            reason: why_of_database(&error),
        })
    }

    async fn disconnect(&self) {
        tokio::join!(self.pool.close(), self.watching.close());
    }

    /// Rolls back any prepared transactions that the system left behind, because they prevent
    /// dropping the database.
    async fn forget_prepared(&self) -> Result<(), sqlx::Error> {
        if self.prepared.is_empty() {
            return Ok(());
        }
        let open = "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()";
        let gids: Vec<String> = sqlx::query_scalar(open).fetch_all(&self.pool).await?;
        for gid in gids {
            let rollback = format!("ROLLBACK PREPARED '{}'", gid.replace('\'', "''"));
            let rollback = sqlx::raw_sql(sqlx::AssertSqlSafe(rollback));
            rollback.execute(&self.pool).await?;
        }
        Ok(())
    }

    /// Waits until a relayed log is up to date, by making one last connection and waiting for it to
    /// appear in the log.
    async fn catch_up(&self, logs: &Logs) -> Result<(), String> {
        let sign = format!("rehearsal-{}", uuid::Uuid::new_v4().simple());
        let options = self.template.options("postgres").application_name(&sign);
        let visit = async { PgConnection::connect_with(&options).await?.close().await };
        let looking = async {
            visit.await.map_err(|error| error.to_string())?;
            let found = logs.line_containing(&sign).await;
            found.map(drop).map_err(|error| error.to_string())
        };
        let found = tokio::time::timeout(LAG, looking).await;
        found.unwrap_or_else(|_| {
            Err(format!(
                "the container's log does not record connections ({})",
                logs.stdout.display()
            ))
        })
    }
}

impl Lease for Database {
    fn values(&self, at: SocketAddr) -> Vec<(String, String)> {
        self.template.values_of(&self.name, at)
    }

    fn visitors<'a>(&'a self, server: &'a dyn Server) -> BoxFuture<'a, Visitors> {
        Box::pin(async {
            let log = match server.visitor_log() {
                VisitorLog::File(log) => log,
                VisitorLog::Relayed(logs) => {
                    self.catch_up(&logs).await?;
                    logs.stdout
                }
                VisitorLog::None | VisitorLog::Ports(_) => return Ok(None),
            };
            let all = Visitor::all(&read_log(&log)?, &self.name).into_iter();
            let others = all.filter(|it| it.application.as_deref() != Some(own_session()));
            Ok(Some(others.map(|visitor| visitor.port).collect()))
        })
    }

    fn queues(&self) -> Option<&dyn Queues> {
        Some(self)
    }

    fn database(&self) -> Option<&dyn SqlDatabase> {
        Some(self)
    }

    fn release<'a>(&'a self, dependency: &'a DependencyName) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            if !self.on_shared_server {
                self.disconnect().await;
                return Vec::new();
            }
            let forgotten = self.forget_prepared().await.map_err(|error| {
                let why = why_of_database(&error);
                format!("`{dependency}`: cannot roll back prepared transactions: {why}")
            });
            self.disconnect().await;
            let statement = format!(
                "DROP DATABASE IF EXISTS {} WITH (FORCE)",
                quoted(&self.name)
            );
            let what = "drop the rehearsal's database";
            let dropped = self.template.administer(what, statement).await;
            let dropped = dropped.map_err(|error| error.to_string());
            forgotten.err().into_iter().chain(dropped.err()).collect()
        })
    }

    fn open_tap<'a>(
        &'a self,
        _: &dyn ProtocolRuntime,
        context: TapContext,
    ) -> BoxFuture<'a, io::Result<Tap>> {
        Box::pin(open_before(context, self.shared()))
    }
}

impl SqlDatabase for Database {
    fn json_rows<'a>(
        &'a self,
        query: &'a str,
        job: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Vec<String>, QueryFailure>> {
        Box::pin(self.texts(as_json(query).1, job))
    }

    fn tables(&self) -> BoxFuture<'_, Result<Vec<TableContents>, QueryFailure>> {
        Box::pin(async {
            let mut tables = Vec::new();
            for quoted in self.texts(TABLES.to_owned(), None).await? {
                let query = format!("select row_to_json(r)::text from {quoted} r");
                let rows = self.texts(query, None).await?;
                let rows = rows.iter().filter_map(|row| serde_json::from_str(row).ok());
                let name = quoted.replace('"', "");
                tables.push(TableContents {
                    name: name.strip_prefix("public.").unwrap_or(&name).to_owned(),
                    rows: rows.collect(),
                });
            }
            Ok(tables)
        })
    }

    fn advance_sequences(&self, by: i64) -> BoxFuture<'_, Result<(), QueryFailure>> {
        // Different offsets keep the IDs of different tables apart.
        let apart = "1000 * row_number() over (order by name::text)";
        let query = format!(
            "select setval(name, least(most, last + {by} + {apart}))::text from ({SEQUENCES}) s"
        );
        Box::pin(async { self.texts(query, None).await.map(drop) })
    }
}

impl Queues for Database {
    fn counts<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<QueueCounts, QueueFailure>> {
        Box::pin(async {
            let counted = self.watch.counts(queue).await;
            counted.map(Into::into).map_err(QueueFailure::of("a count query"))
        })
    }

    fn put<'a>(
        &'a self,
        queue: &'a str,
        body: &'a str,
    ) -> BoxFuture<'a, Result<String, QueueFailure>> {
        Box::pin(async {
            let put = self.watch.put(queue, body).await;
            put.map_err(QueueFailure::of("the manifest's `insert` statement"))
        })
    }

    fn expire<'a>(
        &'a self,
        queue: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>> {
        Box::pin(async {
            let expired = self.watch.expire(queue, receipt).await;
            expired.map_err(QueueFailure::of("a request to expire a delivery"))
        })
    }
}
