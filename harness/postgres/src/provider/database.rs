//! The database of one rehearsal.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use rehearsal_core::catalog::{Catalog, CatalogRow};
use rehearsal_core::ids::DependencyName;
use rehearsal_core::rows::{LoadError, Shift, Tables};
use rehearsal_core::state::Store;
use rehearsal_manifest::protocol::sql::TableQueue;
use rehearsal_process::Logs;
use rehearsal_proxy::dependency::ProtocolRuntime;
use rehearsal_proxy::dependency::server::read_log;
use rehearsal_proxy::dependency::{
    ClientPorts, ConnectionLog, Lease, LeaseRequest, ProvideError, QueryFailure, Queues, Server,
    ServerContext, SqlDatabase,
};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};
use rehearsal_sql::table::TableWatcher;
use sqlx::postgres::{PgConnection, PgPool, PgPoolOptions};
use sqlx::{Connection as _, Executor as _};

use super::account;
use super::connection_log::LoggedConnection;
use super::error::describe_error;
use super::queries::wrap_as_json;
use super::queue_tables::PgTables;
use super::state::{Baseline, StateReader};
use super::template_database::{TemplateDatabase, application_name, quote_identifier};
use crate::proxy::{DatabaseState, PreparedTransactions, open_for_database};

/// How long to wait for the container engine, such as Docker, to copy the server's output to the
/// log file.
const LOG_RELAY_TIMEOUT: Duration = Duration::from_secs(10);

/// Moves each sequence by `$1`, plus an offset that keeps two tables from generating the same IDs.
///
/// The distance is a multiple of the increment, and is scaled down if the sequence has little room.
/// A sequence with very few values is more likely a rotation or a quota, so it is not moved.
/// `{condition}` selects the sequences, and the result has their OIDs.
const ADVANCE_SEQUENCES_SQL: &str = r"
with sequences as (
    select format('%I.%I', schemaname, sequencename)::regclass as name, increment_by as step, last,
        abs(case when increment_by > 0 then max_value else min_value end - last) as room
    from pg_sequences, lateral (select coalesce(last_value, start_value)::numeric) l(last)
), moves as (
    select *, least(0.9 * room, least(1, room / 2e6)
        * ($1::int8 + 1000 * row_number() over (order by name::text))) as distance
    from sequences where room / abs(step) >= 100 and {condition}
)
select name::oid::text, setval(name, (last + step * ceil(distance / abs(step)))::int8) from moves";

const CATALOG_SQL: &str = include_str!("catalog.sql");

pub(super) struct Database {
    template: TemplateDatabase,
    name: String,
    /// Whether the server is shared with other rehearsals, and so keeps running after this one
    /// ends.
    on_shared_server: bool,
    /// The pool for the manifest's queries. It has one connection, so all queries share a session.
    pool: PgPool,
    /// The connections of [`Self::watcher`], which runs concurrently with the manifest's queries.
    tables: PgTables,
    /// The transactions that any session has prepared for two-phase commit (`PREPARE TRANSACTION`).
    prepared: PreparedTransactions,
    /// Tracks the rows of the tables that serve as queues.
    watcher: Arc<TableWatcher>,
    state: StateReader,
    /// The amount by which the prepared sequences were advanced, and their OIDs.
    advanced: OnceLock<(i64, Vec<String>)>,
}

impl Database {
    /// Keeps the `query` that has moved sequences from counting as a use of them, which is compared.
    async fn discount_move(&self, query: String) -> Result<(), QueryFailure> {
        let reset = self.state.reset_counters().await;
        reset.map_err(|error| QueryFailure {
            query,
            reason: describe_error(&error),
        })
    }

    /// Creates the rehearsal's database by copying the template database.
    pub(super) async fn from_template(
        template: TemplateDatabase,
        baseline: Arc<Baseline>,
        request: &LeaseRequest<'_>,
        queues: Vec<TableQueue>,
        context: &ServerContext<'_>,
    ) -> Result<Self, ProvideError> {
        let name = format!("{}-{}", request.tag, template.dependency);
        let statement = format!(
            "{} TEMPLATE {} STRATEGY file_copy",
            template.create_statement(&name),
            quote_identifier(&template.name)
        );
        let action = "create the rehearsal's database";
        let copying = baseline.lock_for_copy().await;
        template.execute_admin(action, statement).await?;
        drop(copying);
        let pool = PgPoolOptions::new()
            .max_connections(1)
            .connect_lazy_with(template.options(&name));
        let tables = PgTables::new(template.options(&name), queues);
        Ok(Self {
            state: StateReader::new(template.options(&name), baseline),
            template,
            name,
            on_shared_server: request.shared,
            watcher: Arc::new(TableWatcher::new(context, Box::new(tables.clone()))),
            pool,
            tables,
            prepared: PreparedTransactions::default(),
            advanced: OnceLock::new(),
        })
    }

    /// Makes the database's sessions follow the rehearsal's clock, if it has one.
    pub(super) async fn follow_clock(
        &self,
        context: &ServerContext<'_>,
    ) -> Result<(), ProvideError> {
        let Some(clock) = context.time.clock() else {
            return Ok(());
        };
        let owner = account::for_server()?.map(|account| account.user.as_raw());
        (clock.attach_database(&self.name, owner)).map_err(|error| context.error(error))?;
        // The embedded server's own limit would release the locks of a forgotten transaction, and
        // so repair a system that stays stuck in production.
        let statement = format!(
            "ALTER DATABASE {} SET idle_in_transaction_session_timeout = 0",
            quote_identifier(&self.name)
        );
        let result = self.pool.execute(sqlx::AssertSqlSafe(statement)).await;
        result.map(drop).map_err(|cause| {
            self.template
                .error("configure the rehearsal's database", &cause)
        })
    }

    /// Returns the state that this database's proxies share.
    pub(crate) fn shared(&self) -> DatabaseState {
        DatabaseState {
            database: Some(self.name.clone()),
            login: Some(self.template.login()),
            prepared: self.prepared.clone(),
            watcher: Arc::clone(&self.watcher),
        }
    }

    /// Runs a query that returns one text column.
    async fn query_strings(
        &self,
        query: String,
        parameter: Option<&str>,
    ) -> Result<Vec<String>, QueryFailure> {
        let mut statement = sqlx::query_scalar(sqlx::AssertSqlSafe(query.clone()));
        if let Some(parameter) = parameter {
            statement = statement.bind(parameter.to_owned());
        }
        let rows = statement.fetch_all(&self.pool).await;
        rows.map_err(|error| QueryFailure {
            query,
            reason: describe_error(&error),
        })
    }

    async fn disconnect(&self) {
        tokio::join!(
            self.pool.close(),
            self.tables.disconnect(),
            self.state.disconnect()
        );
    }

    /// Rolls back any prepared (two-phase) transactions that the system left unfinished. PostgreSQL
    /// refuses to drop a database that has such transactions.
    async fn roll_back_prepared(&self) -> Result<(), sqlx::Error> {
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

    /// Waits until the log file of a server in a container is up to date. This method opens a new
    /// connection with a unique application name, and waits for that name to appear in the log.
    async fn wait_for_log(&self, logs: &Logs) -> Result<(), String> {
        let marker = format!("rehearsal-{}", uuid::Uuid::new_v4().simple());
        let options = self.template.options("postgres").application_name(&marker);
        let connecting = async { PgConnection::connect_with(&options).await?.close().await };
        let waiting = async {
            connecting.await.map_err(|error| error.to_string())?;
            let found = logs.line_containing(&marker).await;
            found.map(drop).map_err(|error| error.to_string())
        };
        let found = tokio::time::timeout(LOG_RELAY_TIMEOUT, waiting).await;
        found.unwrap_or_else(|_| {
            Err(format!(
                "the container's log does not record connections ({})",
                logs.stdout.display()
            ))
        })
    }
}

impl Lease for Database {
    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)> {
        self.template.placeholders_for(&self.name, address)
    }

    fn state<'a>(&'a self, _: &'a DependencyName) -> BoxFuture<'a, Result<Vec<Store>, String>> {
        Box::pin(self.state.read())
    }

    fn client_ports<'a>(&'a self, server: &'a dyn Server) -> BoxFuture<'a, ClientPorts> {
        Box::pin(async {
            let log = match server.connection_log() {
                ConnectionLog::File(log) => log,
                ConnectionLog::Relayed(logs) => {
                    self.wait_for_log(&logs).await?;
                    logs.stdout
                }
                ConnectionLog::None | ConnectionLog::Ports(_) => return Ok(None),
            };
            let connections = LoggedConnection::parse_log(&read_log(&log)?, &self.name).into_iter();
            let external_connections = connections
                .filter(|connection| connection.application.as_deref() != Some(application_name()));
            Ok(Some(
                external_connections
                    .map(|connection| connection.port)
                    .collect(),
            ))
        })
    }

    fn ping(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            let reply = sqlx::raw_sql("SELECT 1").execute(&self.pool).await;
            reply.map(drop).map_err(|error| describe_error(&error))
        })
    }

    fn save_state(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn reset(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            self.watcher.forget_rows().await;
            // A process may remember an ID, so no sequence is turned back.
            let reset = self.state.start_next_test().await;
            reset.map_err(|error| describe_error(&error))
        })
    }

    fn queues(&self) -> Option<&dyn Queues> {
        Some(&*self.watcher)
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
            let rolled_back = self.roll_back_prepared().await.map_err(|error| {
                let reason = describe_error(&error);
                format!("`{dependency}`: cannot roll back prepared transactions: {reason}")
            });
            self.disconnect().await;
            let statement = format!(
                "DROP DATABASE IF EXISTS {} WITH (FORCE)",
                quote_identifier(&self.name)
            );
            let action = "drop the rehearsal's database";
            let dropped = self.template.execute_admin(action, statement).await;
            let dropped = dropped.map_err(|error| error.to_string());
            rolled_back.err().into_iter().chain(dropped.err()).collect()
        })
    }

    fn open_proxy<'a>(
        &'a self,
        _: &dyn ProtocolRuntime,
        context: ProxyContext,
    ) -> BoxFuture<'a, io::Result<Proxy>> {
        Box::pin(open_for_database(context, self.shared()))
    }
}

impl SqlDatabase for Database {
    fn json_rows<'a>(
        &'a self,
        query: &'a str,
        job: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Vec<String>, QueryFailure>> {
        Box::pin(self.query_strings(wrap_as_json(query).1, job))
    }

    fn dump(&self) -> BoxFuture<'_, Result<Tables, String>> {
        Box::pin(async {
            super::rows::dump(&self.pool)
                .await
                .map_err(|error| describe_error(&error))
        })
    }

    fn load<'a>(
        &'a self,
        tables: &'a Tables,
        shift: Shift,
    ) -> BoxFuture<'a, Result<(), LoadError>> {
        Box::pin(async move {
            super::rows::load(&self.pool, tables, shift).await?;
            self.state
                .rebase()
                .await
                .map_err(|error| LoadError::Failed(describe_error(&error)))
        })
    }

    fn forget_load(&self) {
        self.state.forget_rebase();
    }

    fn restore<'a>(&'a self, tables: &'a Tables) -> BoxFuture<'a, Result<(), LoadError>> {
        Box::pin(super::rows::restore(&self.pool, tables))
    }

    fn catalog(&self) -> BoxFuture<'_, Result<Catalog, QueryFailure>> {
        Box::pin(async {
            let rows = sqlx::query_as(CATALOG_SQL).fetch_all(&self.pool).await;
            let rows: Vec<(_, _, _, _, _)> = rows.map_err(|error| QueryFailure {
                query: CATALOG_SQL.to_owned(),
                reason: describe_error(&error),
            })?;
            let cells = rows.into_iter().map(<[String; 5]>::from);
            Ok(cells.map(CatalogRow::from).collect())
        })
    }

    fn has_lock_waits(&self) -> BoxFuture<'_, Result<bool, QueryFailure>> {
        // `pg_stat_activity` hides what the sessions of other roles wait for, but `pg_locks` does not.
        let query = "select pid::text from pg_locks join pg_stat_activity using (pid) \
            where not granted and datname = current_database()";
        Box::pin(async { Ok(!self.query_strings(query.to_owned(), None).await?.is_empty()) })
    }

    fn advance_new_sequences(&self) -> BoxFuture<'_, Result<(), QueryFailure>> {
        /// Half the distance between two sequences, which keeps a new one apart from the others.
        const SHIFT: i64 = 500;
        Box::pin(async move {
            let Some((amount, moved)) = self.advanced.get() else {
                return Ok(());
            };
            let is_new = format!("name::oid <> all('{{{}}}'::oid[])", moved.join(","));
            let query = ADVANCE_SEQUENCES_SQL.replace("{condition}", &is_new);
            let amount = (amount + SHIFT).to_string();
            let new = self.query_strings(query.clone(), Some(&amount)).await?;
            if new.is_empty() {
                return Ok(());
            }
            self.discount_move(query).await
        })
    }

    fn advance_sequences(&self, amount: i64) -> BoxFuture<'_, Result<(), QueryFailure>> {
        Box::pin(async move {
            let query = ADVANCE_SEQUENCES_SQL.replace("{condition}", "true");
            let moved = self
                .query_strings(query.clone(), Some(&amount.to_string()))
                .await?;
            self.advanced.get_or_init(|| (amount, moved));
            self.discount_move(query).await
        })
    }
}
