//! Reads and changes the tables that serve as queues.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::BoxFuture;
use rehearsal_manifest::protocol::sql::TableQueue;
use rehearsal_sql::table::{Mirror, QueueTables, Row, Scan, ScannedBucket, TableError};
use sqlx::error::DatabaseError;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgPoolOptions, PgRow};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgExecutor, PgPool, Row as _};

/// See [`QueueTables`] for the reason.
const LIMIT_LOCK_WAITS: &str = "SET lock_timeout = '100ms'";

/// The number of buckets that row IDs are hashed into. Must be a power of two.
const BUCKETS: u32 = 512;

/// Selects whether the server process `$1` keeps others from reading any of the tables in `$2`.
const BLOCKS_READS_SQL: &str = "select exists (select from pg_locks where pid = $1 \
    and mode = 'AccessExclusiveLock' and relation in (select to_regclass(unnest($2::text[]))))";

/// The queue tables of one database. Clones share their connections.
#[derive(Clone, Debug)]
pub(super) struct PgTables {
    pool: PgPool,
    /// The idle connection for scans. A scan follows every write, and a pool would add two pings to
    /// each. A cancelled scan closes the connection, because it is not put back.
    scanner: Arc<Mutex<Option<PgConnection>>>,
    queues: Vec<TableQueue>,
}

impl PgTables {
    /// Connects only at the first query.
    pub(super) fn new(options: PgConnectOptions, queues: Vec<TableQueue>) -> Self {
        let pool = PgPoolOptions::new()
            .max_connections(2)
            .after_connect(|connection, _| {
                Box::pin(async move { connection.execute(LIMIT_LOCK_WAITS).await.map(drop) })
            })
            .connect_lazy_with(options);
        Self {
            pool,
            scanner: Arc::default(),
            queues,
        }
    }

    pub(super) async fn disconnect(&self) {
        self.pool.close().await;
        let idle = self.scanner().take();
        if let Some(connection) = idle {
            let _ = connection.close().await;
        }
    }

    fn scanner(&self) -> MutexGuard<'_, Option<PgConnection>> {
        self.scanner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn try_scan(&self, queue: &TableQueue, known: &Mirror) -> sqlx::Result<Scan> {
        let idle = self.scanner().take();
        let mut connection = match idle {
            Some(connection) => connection,
            // The pool waits for a server that is restarting.
            None => self.pool.acquire().await?.detach(),
        };
        let scanned = self.scan_with(&mut connection, queue, known).await;
        if scanned.as_ref().err().is_none_or(is_lock_timeout) {
            *self.scanner() = Some(connection);
        }
        scanned
    }

    async fn scan_with(
        &self,
        connection: impl PgExecutor<'_>,
        queue: &TableQueue,
        known: &Mirror,
    ) -> sqlx::Result<Scan> {
        let (buckets, digests) = known.digests();
        let query = sqlx::query(AssertSqlSafe(scan_sql(queue, self.queues.iter())));
        parse_scan(
            &query
                .bind(buckets)
                .bind(digests)
                .fetch_all(connection)
                .await?,
        )
    }
}

impl QueueTables for PgTables {
    fn scan<'a>(
        &'a self,
        queue: &'a TableQueue,
        known: &'a Mirror,
    ) -> BoxFuture<'a, Result<Scan, TableError>> {
        run(async {
            match self.try_scan(queue, known).await {
                // The server may have crashed or ended the session. The next attempt reconnects.
                Err(error) if !is_lock_timeout(&error) => self.try_scan(queue, known).await,
                scanned => scanned,
            }
        })
    }

    fn rows_by_id<'a>(
        &'a self,
        queue: &'a TableQueue,
        ids: Vec<String>,
    ) -> BoxFuture<'a, Result<Vec<(String, String)>, TableError>> {
        let query = sqlx::query_as(AssertSqlSafe(rows_by_id_sql(queue)));
        run(query.bind(ids).fetch_all(&self.pool))
    }

    fn counts<'a>(
        &'a self,
        queue: &'a TableQueue,
    ) -> BoxFuture<'a, Result<(i64, i64, i64), TableError>> {
        run(sqlx::query_as(AssertSqlSafe(counts_sql(queue))).fetch_one(&self.pool))
    }

    fn put<'a>(
        &'a self,
        queue: &'a TableQueue,
        body: &'a str,
        known: &'a mut Mirror,
    ) -> BoxFuture<'a, Result<(String, Scan), TableError>> {
        run(async move {
            let put = queue.insert.as_deref().unwrap_or_default();
            let sql = format!("with put as ({put}) select (put.*)::text from put");
            let mut transaction = self.pool.begin().await?;
            let query = sqlx::query_scalar(AssertSqlSafe(sql)).bind(body);
            let row: String = query.fetch_one(&mut *transaction).await?;
            let id = row.trim_matches(['(', ')']).to_owned();
            known.force_read(&id);
            let scan = self.scan_with(&mut *transaction, queue, known).await?;
            transaction.commit().await?;
            Ok((id, scan))
        })
    }

    fn execute<'a>(
        &'a self,
        statement: &'a str,
        id: &'a str,
    ) -> BoxFuture<'a, Result<(), TableError>> {
        let statement = sqlx::query(AssertSqlSafe(statement.to_owned())).bind(id.to_owned());
        run(async { statement.execute(&self.pool).await.map(drop) })
    }

    fn reports_holders(&self) -> bool {
        true
    }

    fn blocks_reads(&self, session: i32) -> BoxFuture<'_, bool> {
        let tables: Vec<&str> = self
            .queues
            .iter()
            .map(|queue| queue.table.as_str())
            .collect();
        let query = sqlx::query_scalar(BLOCKS_READS_SQL)
            .bind(session)
            .bind(tables);
        Box::pin(async { matches!(query.fetch_one(&self.pool).await, Ok(true)) })
    }
}

fn run<'a, T>(
    query: impl Future<Output = sqlx::Result<T>> + Send + 'a,
) -> BoxFuture<'a, Result<T, TableError>> {
    Box::pin(async {
        query.await.map_err(|error| {
            if is_lock_timeout(&error) {
                TableError::Locked(error.to_string())
            } else {
                TableError::Other(error.to_string())
            }
        })
    })
}

fn is_lock_timeout(error: &sqlx::Error) -> bool {
    let code = error.as_database_error().and_then(DatabaseError::code);
    code.is_some_and(|code| code == "55P03")
}

/// Returns the query that scans a queue for waiting and in-flight rows. It also selects such rows
/// if they belong to no queue in `all`.
///
/// Rows are grouped into buckets, as [`Mirror`] explains. `$1` and `$2` are the bucket
/// numbers and digests from the previous scan. The query returns only the buckets whose digest has
/// changed. Each changed bucket gets an extra row with a null `mark`, so emptied buckets appear
/// too.
///
/// In all other result rows, `mark` is the row's fingerprint. It covers every selected column
/// except `text`, which holds the row's content.
///
/// Every scan evaluates conditions such as `waiting`, even for unchanged rows. A condition can
/// depend on the time or on other tables.
fn scan_sql<'q>(queue: &TableQueue, all: impl Iterator<Item = &'q TableQueue>) -> String {
    let declared: Vec<String> = all
        .filter(|other| other.table == queue.table)
        .map(|other| format!("({})", other.filter.as_deref().unwrap_or("true")))
        .collect();
    let declared = declared.join(" or ");
    let in_flight = queue.in_flight.as_deref().unwrap_or("false");
    let claim = queue.claim.as_deref().unwrap_or("null");
    let id = &queue.id;
    let table = &queue.table;
    let waiting = &queue.waiting;
    let only = queue.filter.as_deref().unwrap_or("true");
    let last = BUCKETS - 1;
    let part = format!("coalesce(hashtext(({id})::text collate \"C\"), 0) & {last}");
    let columns = format!(
        "{part} as part, ({id})::text as id, ({in_flight}) is true as in_flight, \
             ({claim})::text as claim, queued.xmin::text as version, \
             case when queued.xmax::text <> '0' then \
             ((select jsonb_object_agg(backend_xid::text, pid) from pg_stat_activity \
             where backend_xid is not null) ->> queued.xmax::text)::int end as holder, \
             ({only}) is true as own"
    );
    let rows = format!(
        "from {table} queued \
             where (({only}) or ({declared}) is not true) and (({waiting}) or ({in_flight}))"
    );
    let mark = "convert_to(row(id, in_flight, claim, version, holder, own)::text, 'UTF8')";
    // `offset 0` stops the planner from evaluating each column twice.
    format!(
        "with rehearsal_changed as materialized (select part from \
             (select part, sha256(string_agg(mark, ''::bytea order by mark)) as digest from \
             (select part, {mark} as mark from (select {columns} {rows}) seen) marked \
             group by part) found \
             full join unnest($1::int[], $2::bytea[]) known (part, digest) using (part) \
             where found.digest is distinct from known.digest) \
             select seen.*, {mark} as mark from \
             (select {columns}, to_jsonb(queued)::text as text {rows} \
             and exists (select from rehearsal_changed) \
             and (({part}) in (select part from rehearsal_changed)) is true offset 0) seen \
             union all select part, null, null, null, null, null, null, null, null \
             from rehearsal_changed"
    )
}

/// Returns a query that selects rows by ID, including finished rows.
fn rows_by_id_sql(queue: &TableQueue) -> String {
    format!(
        "select ({id})::text, to_jsonb(queued)::text from {table} queued \
             where ({id})::text in (select unnest($1::text[]))",
        id = queue.id,
        table = queue.table,
    )
}

fn counts_sql(queue: &TableQueue) -> String {
    let in_flight = queue.in_flight.as_deref().unwrap_or("false");
    let due = queue.due.as_deref().unwrap_or("true");
    format!(
        "select count(*) filter (where ({waiting}) and ({due})), \
             count(*) filter (where ({in_flight})), \
             count(*) filter (where ({waiting}) and ({due}) is not true) \
             from {table} queued where ({only})",
        waiting = queue.waiting,
        table = queue.table,
        only = queue.filter.as_deref().unwrap_or("true"),
    )
}

/// Parses the result of a scan.
fn parse_scan(result_rows: &[PgRow]) -> sqlx::Result<Scan> {
    let mut buckets: HashMap<i32, ScannedBucket> = HashMap::new();
    let mut unrelated = Vec::new();
    for result_row in result_rows {
        let bucket = buckets.entry(result_row.try_get("part")?).or_default();
        let Some(mark) = result_row.try_get::<Option<Vec<u8>>, _>("mark")? else {
            continue;
        };
        bucket.fingerprints.push(mark);
        let id: String = result_row.try_get("id")?;
        if result_row.try_get::<bool, _>("own")? {
            let row = Row {
                in_flight: result_row.try_get("in_flight")?,
                claim: result_row.try_get("claim")?,
                version: result_row.try_get("version")?,
                text: result_row.try_get("text")?,
                holder: result_row.try_get("holder")?,
            };
            bucket.rows.insert(id, row);
        } else {
            unrelated.push(id);
        }
    }
    Ok(Scan { buckets, unrelated })
}
