//! The database of one rehearsal.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::BoxFuture;
use rehearsal_core::catalog::Catalog;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::rows::{LoadError, Shift, Tables};
use rehearsal_core::sql::MySqlDialect;
use rehearsal_core::state::Store;
use rehearsal_manifest::protocol::sql::SqlConfig;
use rehearsal_proxy::dependency::{
    Lease, LeaseRequest, ProtocolRuntime, ProvideError, QueryFailure, Queues, ServerContext,
    SqlDatabase,
};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};
use rehearsal_sql::table::TableWatcher;
use serde_json::Value;

use super::catalog;
use super::counters::Counters;
use super::queue_tables::{LIMIT_LOCK_WAITS, MySqlTables};
use super::state::Snapshot;
use super::template::{Template, placeholders};
use crate::client::{Client, Pool, QueryError, texts, to_json};
use crate::proxy::{self, Shared};
use crate::response::{Outcome, text_row};

/// How often to try a snapshot. An attempt fails while the system changes or locks a table.
const MAX_ATTEMPTS: usize = 5;

/// Selects the state of each statement that another session of this database is running, and then how
/// many statements wait for a row. `innodb_trx` would stay stale for as long as it is polled.
const LOCK_WAITS_SQL: &str = "select state from information_schema.processlist \
    where db = database() and id <> connection_id() and command in ('Query', 'Execute'); \
    show global status like 'Innodb_row_lock_current_waits'";

pub(super) struct Database {
    template: Template,
    name: String,
    has_own_server: bool,
    /// For snapshots and the manifest's queries.
    pool: Pool,
    start: Snapshot,
    /// Replaces `start` once the rows of a sample have been loaded.
    loaded: Mutex<Option<Snapshot>>,
    proxy_state: Shared,
    counters: Counters,
}

impl Database {
    fn loaded(&self) -> MutexGuard<'_, Option<Snapshot>> {
        self.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets up the database and takes the snapshot that later states are compared with.
    ///
    /// On a shared server, the rehearsal gets a copy of the *template*, which is the database that
    /// the `prepare` commands set up. On a server of its own, it uses the template itself.
    pub(super) async fn open(
        context: &ServerContext<'_>,
        request: &LeaseRequest<'_>,
    ) -> Result<Self, ProvideError> {
        let template = Template::new(context, request.server);
        let mut name = template.name.clone();
        if request.shared {
            name = format!("{}-{}", request.tag, context.name);
            template.create_database(&name).await?;
        }
        let login = template.login_to(&name);
        let reading = async {
            let mut client =
                Client::connect(template.address, &template.login_to(&template.name)).await?;
            if request.shared {
                catalog::copy(&mut client, &template.name, &name).await?;
            }
            let pool = Pool::new(
                template.address,
                login.clone(),
                "time_zone = '+00:00', lock_wait_timeout = 1",
            );
            let start = snapshot(&pool, &name, !request.shared).await?;
            Ok((pool, start))
        };
        let (pool, start): (_, Snapshot) = match reading.await {
            Ok(read) => read,
            Err(cause) => {
                // The error that follows says more than one of this cleanup would.
                let _ = template.administer("drop database if exists", &name).await;
                return Err(template.error("copy the prepared database", &cause));
            }
        };
        let config = &context.resources.manifest.dependencies[context.name].config;
        let tables = MySqlTables {
            pool: Arc::new(Pool::new(template.address, login, LIMIT_LOCK_WAITS)),
            queues: config
                .downcast::<SqlConfig>()
                .queues
                .values()
                .cloned()
                .collect(),
        };
        let proxy_state = Shared {
            watcher: Arc::new(TableWatcher::new(context, Box::new(tables))),
            has_other_engines: Arc::new(start.has_other_engines.into()),
            ..template.shared(&name)
        };
        Ok(Self {
            template,
            name,
            has_own_server: !request.shared,
            pool,
            start,
            loaded: Mutex::default(),
            proxy_state,
            counters: Counters::default(),
        })
    }
}

pub(super) async fn run_query(pool: &Pool, query: String) -> Result<Outcome, QueryFailure> {
    let outcome = pool.query(&query).await;
    outcome.map_err(|error| QueryFailure {
        query,
        reason: error.to_string(),
    })
}

/// Like [`run_query`], for several statements.
async fn run_queries(pool: &Pool, queries: &str) -> Result<Vec<Outcome>, QueryFailure> {
    let asking = async {
        let mut client = pool.take().await?;
        let outcomes = client.query(queries).await?;
        pool.give_back(client);
        Ok(outcomes)
    };
    asking.await.map_err(|error: QueryError| QueryFailure {
        query: queries.to_owned(),
        reason: error.to_string(),
    })
}

async fn snapshot(pool: &Pool, name: &str, has_own_server: bool) -> Result<Snapshot, QueryError> {
    let mut attempts = 1..MAX_ATTEMPTS;
    loop {
        let mut client = pool.take().await?;
        match Snapshot::take(&mut client, name, has_own_server).await {
            Ok(snapshot) => {
                pool.give_back(client);
                return Ok(snapshot);
            }
            Err(_) if attempts.next().is_some() => {}
            Err(error) => return Err(error),
        }
    }
}

impl Lease for Database {
    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)> {
        placeholders(&self.proxy_state.login, address)
    }

    fn state<'a>(&'a self, _: &'a DependencyName) -> BoxFuture<'a, Result<Vec<Store>, String>> {
        Box::pin(async {
            let now = snapshot(&self.pool, &self.name, self.has_own_server).await;
            Ok(now
                .map_err(|error| error.to_string())?
                .changes_since(self.loaded().as_ref().unwrap_or(&self.start)))
        })
    }

    fn ping(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            self.pool
                .query("do 0")
                .await
                .map(drop)
                .map_err(|error| error.to_string())
        })
    }

    fn save_state(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn reset(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            self.proxy_state.watcher.forget_rows().await;
            Ok(())
        })
    }

    fn queues(&self) -> Option<&dyn Queues> {
        Some(&*self.proxy_state.watcher)
    }

    fn database(&self) -> Option<&dyn SqlDatabase> {
        Some(self)
    }

    fn release<'a>(&'a self, _: &'a DependencyName) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async {
            if self.has_own_server {
                return Vec::new();
            }
            let dropped = self
                .template
                .administer("drop database if exists", &self.name)
                .await;
            dropped.err().iter().map(ToString::to_string).collect()
        })
    }

    fn open_proxy<'a>(
        &'a self,
        _: &dyn ProtocolRuntime,
        context: ProxyContext,
    ) -> BoxFuture<'a, io::Result<Proxy>> {
        Box::pin(proxy::open(context, self.proxy_state.clone()))
    }
}

impl SqlDatabase for Database {
    fn json_rows<'a>(
        &'a self,
        query: &'a str,
        job: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Vec<String>, QueryFailure>> {
        Box::pin(async move {
            let query = MySqlDialect::bind(query, job.unwrap_or_default());
            let outcome = run_query(&self.pool, query).await?;
            let rows = outcome
                .rows
                .iter()
                .map(|row| to_json(&outcome.columns, text_row(row)));
            Ok(rows.map(|row| Value::from(row).to_string()).collect())
        })
    }

    fn dump(&self) -> BoxFuture<'_, Result<Tables, String>> {
        Box::pin(async {
            super::rows::dump(&self.pool)
                .await
                .map_err(|error| error.to_string())
        })
    }

    fn load<'a>(
        &'a self,
        tables: &'a Tables,
        shift: Shift,
    ) -> BoxFuture<'a, Result<(), LoadError>> {
        Box::pin(async move {
            super::rows::load(&self.pool, tables, shift).await?;
            let loaded = snapshot(&self.pool, &self.name, self.has_own_server).await;
            let loaded = loaded.map_err(|error| LoadError::Failed(error.to_string()))?;
            *self.loaded() = Some(loaded);
            Ok(())
        })
    }

    fn forget_load(&self) {
        *self.loaded() = None;
    }

    fn restore<'a>(&'a self, tables: &'a Tables) -> BoxFuture<'a, Result<(), LoadError>> {
        Box::pin(super::rows::load(&self.pool, tables, Shift::default()))
    }

    fn catalog(&self) -> BoxFuture<'_, Result<Catalog, QueryFailure>> {
        Box::pin(async {
            let queries = catalog::catalog_query(&self.name, self.has_own_server);
            Ok(catalog::to_catalog(
                &run_queries(&self.pool, &queries).await?,
            ))
        })
    }

    fn has_lock_waits(&self) -> BoxFuture<'_, Result<bool, QueryFailure>> {
        Box::pin(async {
            let outcomes = run_queries(&self.pool, LOCK_WAITS_SQL).await?;
            let [sessions, row_waits] = &outcomes[..] else {
                return Ok(false);
            };
            let last_column = |outcome| texts(outcome).filter_map(|mut row| row.pop());
            // A session that waits for a row shows no special state, and the count covers the whole
            // server. So any statement of this database may be the one that waits.
            let has_row_waits = last_column(row_waits).any(|count| count != "0");
            Ok(last_column(sessions).any(|state| {
                has_row_waits || state.starts_with("Waiting for table") || state == "User lock"
            }))
        })
    }

    fn advance_sequences(&self, amount: i64) -> BoxFuture<'_, Result<(), QueryFailure>> {
        Box::pin(self.counters.advance_prepared(&self.pool, amount))
    }

    fn advance_new_sequences(&self) -> BoxFuture<'_, Result<(), QueryFailure>> {
        Box::pin(self.counters.advance_new(&self.pool))
    }
}
