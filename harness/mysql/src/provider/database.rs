//! The database of one rehearsal.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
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
use super::queue_tables::{LIMIT_LOCK_WAITS, MySqlTables};
use super::state::Snapshot;
use super::template::{Template, placeholders};
use crate::client::{Client, Pool, QueryError, quote_name, texts, to_json};
use crate::proxy::{self, Shared};
use crate::response::{Outcome, text_row};

/// How often to try a snapshot. An attempt fails while the system changes or locks a table.
const MAX_ATTEMPTS: usize = 5;

/// Selects the state of each statement that another session of this database is running, and then how
/// many statements wait for a row. `innodb_trx` would stay stale for as long as it is polled.
const LOCK_WAITS_SQL: &str = "select state from information_schema.processlist \
    where db = database() and id <> connection_id() and command in ('Query', 'Execute'); \
    show global status like 'Innodb_row_lock_current_waits'";

const ID_COLUMNS_SQL: &str = "select table_name, column_name, data_type from information_schema.columns \
    where table_schema = database() and extra like '%auto_increment%' order by 1";

/// Half the distance between two counters, which keeps a new one apart from the others.
const NEW_COUNTER_SHIFT: i64 = 500;
/// How long to try to move the counter of a table that is in use, and the pause between attempts.
const MAX_TABLE_WAIT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Database {
    template: Template,
    name: String,
    has_own_server: bool,
    /// For snapshots and the manifest's queries.
    pool: Pool,
    start: Snapshot,
    /// Replaces `start` once the rows of a sample have been loaded.
    loaded: OnceLock<Snapshot>,
    shared: Shared,
    /// The amount by which the counters of the prepared tables were advanced, and those tables.
    advanced: OnceLock<(i64, Vec<String>)>,
}

impl Database {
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
        let shared = Shared {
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
            loaded: OnceLock::new(),
            shared,
            advanced: OnceLock::new(),
        })
    }

    /// Returns the table, name and type of each column that generates IDs.
    async fn id_columns(&self) -> Result<Vec<Vec<String>>, QueryFailure> {
        let outcome = self.query(ID_COLUMNS_SQL.to_owned()).await?;
        Ok(texts(&outcome).collect())
    }

    /// Moves the counter of one `row` from [`Self::id_columns`].
    async fn advance_counter(
        &self,
        row: &[String],
        amount: i64,
        index: i64,
    ) -> Result<(), QueryFailure> {
        let table = quote_name(&row[0]);
        let column = quote_name(&row[1]);
        let highest = self
            .query(format!("select max({column}) from {table}"))
            .await?;
        let last = texts(&highest)
            .flatten()
            .find_map(|text| text.parse().ok())
            .unwrap_or(0_i64);
        let next = last.saturating_add(1 + distance(amount, index, &row[2], last));
        // Once processes run, a waiting `alter` can deadlock with them. Only MariaDB has `nowait`.
        let wait = self.advanced.get().map_or("", |_| "/*M! nowait */");
        self.query(format!(
            "alter table {table} {wait} auto_increment = {next}"
        ))
        .await
        .map(drop)
    }

    async fn query(&self, query: String) -> Result<Outcome, QueryFailure> {
        let outcome = self.pool.query(&query).await;
        outcome.map_err(|error| QueryFailure {
            query,
            reason: error.to_string(),
        })
    }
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

/// Returns how far to move the counter of the table at `index`, if its highest ID is `last`.
///
/// The index keeps two tables from generating the same IDs. A small type gets a part of the distance.
fn distance(amount: i64, index: i64, data_type: &str, last: i64) -> i64 {
    let bits = match data_type {
        "tinyint" => 7,
        "smallint" => 15,
        "mediumint" => 23,
        _ => 31,
    };
    let room = (1_i64 << bits).saturating_sub(last).max(0);
    let wanted = amount + 1000 * index;
    (wanted * room.min(2_000_000) / 2_000_000).min(room / 2)
}

impl Lease for Database {
    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)> {
        placeholders(&self.shared.login, address)
    }

    fn state<'a>(&'a self, _: &'a DependencyName) -> BoxFuture<'a, Result<Vec<Store>, String>> {
        Box::pin(async {
            let now = snapshot(&self.pool, &self.name, self.has_own_server).await;
            Ok(now
                .map_err(|error| error.to_string())?
                .changes_since(self.loaded.get().unwrap_or(&self.start)))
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

    fn queues(&self) -> Option<&dyn Queues> {
        Some(&*self.shared.watcher)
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
        Box::pin(proxy::open(context, self.shared.clone()))
    }
}

impl SqlDatabase for Database {
    fn json_rows<'a>(
        &'a self,
        query: &'a str,
        job: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Vec<String>, QueryFailure>> {
        Box::pin(async move {
            let outcome = self
                .query(MySqlDialect::bind(query, job.unwrap_or_default()))
                .await?;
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
            self.loaded.get_or_init(|| loaded);
            Ok(())
        })
    }

    fn has_lock_waits(&self) -> BoxFuture<'_, Result<bool, QueryFailure>> {
        Box::pin(async {
            let asking = async {
                let mut client = self.pool.take().await?;
                let outcomes = client.query(LOCK_WAITS_SQL).await?;
                self.pool.give_back(client);
                Ok(outcomes)
            };
            let outcomes = asking.await.map_err(|error: QueryError| QueryFailure {
                query: LOCK_WAITS_SQL.to_owned(),
                reason: error.to_string(),
            })?;
            let mut values: Vec<String> = outcomes
                .iter()
                .flat_map(texts)
                .filter_map(|mut row| row.pop())
                .collect();
            let has_row_waits = values.pop().is_some_and(|count| count != "0");
            Ok(values.iter().any(|state| {
                has_row_waits || state.starts_with("Waiting for table") || state == "User lock"
            }))
        })
    }

    fn advance_sequences(&self, amount: i64) -> BoxFuture<'_, Result<(), QueryFailure>> {
        Box::pin(async move {
            let columns = self.id_columns().await?;
            for (row, index) in columns.iter().zip(1..) {
                self.advance_counter(row, amount, index).await?;
            }
            let tables = columns.iter().map(|row| row[0].clone()).collect();
            self.advanced.get_or_init(|| (amount, tables));
            Ok(())
        })
    }

    fn advance_new_sequences(&self) -> BoxFuture<'_, Result<(), QueryFailure>> {
        Box::pin(async move {
            let Some((amount, prepared)) = self.advanced.get() else {
                return Ok(());
            };
            let amount = amount + NEW_COUNTER_SHIFT;
            let mut columns = self.id_columns().await?;
            columns.retain(|row| !prepared.contains(&row[0]));
            for (row, index) in columns.iter().zip(1..) {
                // A process may keep a transaction open on its table, or have dropped it. That must
                // not fail the test, so the counter then stays where it is.
                let deadline = Instant::now() + MAX_TABLE_WAIT;
                while self.advance_counter(row, amount, index).await.is_err()
                    && Instant::now() < deadline
                {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::distance;

    #[test]
    fn a_counter_moves_by_its_own_distance_and_stays_in_range() {
        assert_eq!(
            [1, 2].map(|index| distance(700_000, index, "int", 5)),
            [701_000, 702_000]
        );
        assert_eq!(
            [700_000, 810_000].map(|amount| distance(amount, 1, "tinyint", 28)),
            [35, 40]
        );
        assert_eq!(distance(700_000, 1, "tinyint", 200), 0);
    }
}
