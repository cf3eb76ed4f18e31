//! Reads the rows of a rehearsal's database that differ from the template.
//!
//! The database is a file-by-file copy of the template, so an untouched row stays on the same page
//! of the same file. Only the pages that may have changed are read, from both databases, and their
//! rows are compared by value. There are three ways to find those pages:
//!
//! - If a table was created, truncated, rewritten or altered, all its pages count.
//! - Large tables are frozen in the template, and any write clears a page's bit in the visibility
//!   map. The cost of reading that map is negligible.
//! - Otherwise, a scan finds the pages that have a newer row or fewer rows than in the template.

mod catalog;
mod counters;
mod json;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rehearsal_core::state::{Store, StoreKind};
use sqlx::postgres::{PgConnectOptions, PgConnection};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Row as _};
use tokio::sync::{RwLock, RwLockReadGuard};

use self::catalog::Catalog;
use self::counters::Counters;
use super::error::describe_error;
use super::template_database::connect;

/// The number of pages from which a table is frozen in the template.
const MIN_FROZEN_PAGES: i64 = 128;
/// A connection keeps only a hundred prepared statements, so one for each table would be planned anew in each
/// snapshot.
const TABLES_PER_QUERY: usize = 100;
/// How often to try a snapshot. An attempt fails if the connection is stale, or if the system locks
/// or replaces a table.
const MAX_ATTEMPTS: usize = 5;

/// Disabling sequential scans makes the planner read single pages with TID range scans.
const SESSION_SQL: &str = "set timezone = 'UTC'; set intervalstyle = 'postgres'; \
    set bytea_output = 'hex'; set row_security = off; set statement_timeout = 0; \
    set lock_timeout = '100ms'; set enable_seqscan = off; set jit = off";

/// Makes a function of the `pg_visibility` extension available without installing the extension in
/// the system's database. The `replica` role keeps event triggers from firing.
const VISIBILITY_FUNCTION_SQL: &str = "set session_replication_role = replica; \
    create function pg_temp.visibility(regclass, out page bigint, out visible bool, \
    out frozen bool) returns setof record as '$libdir/pg_visibility', 'pg_visibility_map_rel' \
    language c strict";

/// Selects whether nothing can have set bits in the visibility map of table `$1`. Only `VACUUM`
/// does that before PostgreSQL 19. A crash resets the counters, which changes `$2`.
const NEVER_VACUUMED_SQL: &str = "select current_setting('autovacuum') = 'off' \
    and current_setting('track_counts') = 'on' \
    and current_setting('server_version_num')::int < 190000 \
    and not exists (select from pg_stat_progress_vacuum where datname = current_database()) \
    and pg_stat_get_vacuum_count($1::oid) = 0 \
    and pg_stat_get_bgwriter_stat_reset_time()::text is not distinct from $2 \
    and (select stats_reset is null from pg_stat_database where datname = current_database())";

/// Selects one row for each `Relation`. The columns are in the order of that type's fields.
const RELATIONS_SQL: &str = "select c.oid::int8, c.relfilenode::int8, c.relpersistence = 'u', \
    format('%I.%I', n.nspname, c.relname), \
    case rn.nspname when 'public' then '' else rn.nspname || '.' end || r.relname, \
    c.oid = r.oid, coalesce(pg_relation_size(c.oid), 0) / current_setting('block_size')::int8, \
    array(select attname::text from pg_attribute \
        where attrelid = c.oid and attnum > 0 and not attisdropped order by attnum), \
    array(select attnum::int4 from pg_attribute \
        where attrelid = c.oid and attnum > 0 and not attisdropped order by attnum), \
    array(select a.attname::text from pg_constraint k, unnest(k.conkey) with ordinality u(num, i), \
        pg_attribute a where k.conrelid = c.oid and k.contype = 'p' and a.attrelid = c.oid \
        and a.attnum = u.num order by u.i), \
    array(select format('case r.%I::text when ''null'' then %L end', attname, \
            format(',%s:\"<JSON null>\"', to_json(attname))) from pg_attribute \
        join pg_type t on t.oid = atttypid where attrelid = c.oid \
        and typoutput in ('json_out'::regproc, 'jsonb_out'::regproc) order by attnum) \
    from pg_class c join pg_namespace n on n.oid = c.relnamespace \
    join pg_class r on r.oid = coalesce(pg_partition_root(c.oid), c.oid) \
    join pg_namespace rn on rn.oid = r.relnamespace \
    where c.relkind in ('r', 'p', 'm') and n.nspname <> 'information_schema' \
    and n.nspname not like 'pg\\_%' order by 1";

/// Selects whether any of the tables `$1` got a new file after the transaction's snapshot. Such a
/// table would wrongly appear empty.
const REPLACED_SQL: &str = "select exists (select from pg_class where oid = any($1::oid[]) \
    and relfilenode <> 0 and relfilenode is distinct from pg_relation_filenode(oid))";

/// The condition for the rows on page `g.p`.
const ON_PAGE: &str =
    "r.ctid >= format('(%s,0)', g.p)::tid and r.ctid < format('(%s,0)', g.p + 1)::tid";

/// A table, a partition or a materialized view.
struct Relation {
    oid: i64,
    file: i64,
    is_unlogged: bool,
    /// The quoted and qualified name.
    sql_name: String,
    /// The name of the [`Store`]. A partition belongs to the store of its partitioned table.
    store: String,
    /// Whether this is not a partition.
    is_root: bool,
    pages: i64,
    columns: Vec<String>,
    column_numbers: Vec<i32>,
    key: Vec<String>,
    /// For each JSON column, an SQL expression that repeats its member with a marker if it holds
    /// JSON `null`. `row_to_json` alone does not tell that value from SQL `NULL`.
    null_markers: Vec<String>,
}

/// A row as the text of a JSON object.
struct Row {
    page: i64,
    /// Sorts rows by their transaction, and then by their statement.
    written: (i32, i64),
    json: String,
}

impl Relation {
    async fn list(connection: &mut PgConnection) -> sqlx::Result<Vec<Self>> {
        let rows = sqlx::query(RELATIONS_SQL).fetch_all(connection).await?;
        let relations = rows.iter().map(|row| {
            Ok(Self {
                oid: row.try_get(0)?,
                file: row.try_get(1)?,
                is_unlogged: row.try_get(2)?,
                sql_name: row.try_get(3)?,
                store: row.try_get(4)?,
                is_root: row.try_get(5)?,
                pages: row.try_get(6)?,
                columns: row.try_get(7)?,
                column_numbers: row.try_get(8)?,
                key: row.try_get(9)?,
                null_markers: row.try_get(10)?,
            })
        });
        relations.collect()
    }

    /// Returns whether an untouched row of `original` is still on the same page with the same
    /// columns.
    fn has_layout_of(&self, original: &Self) -> bool {
        (self.oid, self.file, &self.store) == (original.oid, original.file, &original.store)
            && (&self.columns, &self.column_numbers)
                == (&original.columns, &original.column_numbers)
    }

    fn all_pages(&self) -> Vec<i64> {
        (0..self.pages).collect()
    }

    async fn rows(&self, connection: &mut PgConnection, pages: &[i64]) -> sqlx::Result<Vec<Row>> {
        if pages.is_empty() {
            return Ok(Vec::new());
        }
        let json = match self.null_markers.join(", ").as_str() {
            "" => "row_to_json(r.*)::text".to_owned(),
            markers => format!(
                "left(row_to_json(r.*)::text, -1) || array_to_string(array[{markers}], '') || '}}'"
            ),
        };
        // `offset 0` keeps the subquery from becoming a join, which would scan the whole table.
        let query = format!(
            "select g.p, s.* from unnest($1) g(p), lateral (select -age(r.xmin), r.cmin::text::int8, \
             {json} from only {} r where {ON_PAGE} offset 0) s",
            self.sql_name
        );
        let query = sqlx::query_as(AssertSqlSafe(query)).bind(pages);
        let rows = query.fetch_all(connection).await?.into_iter();
        let rows = rows.map(|(page, transaction, statement, json)| Row {
            page,
            written: (transaction, statement),
            json,
        });
        Ok(rows.collect())
    }
}

/// The number of rows on each page, by the OID of the relation. The number is -1 if a row is too new.
type RowCounts = HashMap<i64, Vec<i64>>;

/// Counts the rows on the given number of pages of each relation. A row is too new if it was written by
/// transaction `horizon` or a later one.
async fn count_rows(
    connection: &mut PgConnection,
    relations: &[(&Relation, i64)],
    horizon: &str,
) -> sqlx::Result<RowCounts> {
    let relations = relations.iter().filter(|(_, pages)| *pages > 0);
    // A query without parameters is planned only once.
    let queries = relations.map(|(Relation { oid, sql_name, .. }, pages)| {
        format!(
            "select {oid}::int8, array(select (select case when min(age(r.xmin)) <= age('{horizon}'::xid) \
             then -1 else count(*) end from only {sql_name} r where {ON_PAGE}) \
             from generate_series(0, {pages}::int8 - 1) g(p) order by p)"
        )
    });
    let queries: Vec<String> = queries.collect();
    let mut counts = RowCounts::new();
    for batch in queries.chunks(TABLES_PER_QUERY) {
        let query = sqlx::query_as::<_, (i64, Vec<i64>)>(AssertSqlSafe(batch.join(" union all ")));
        counts.extend(query.fetch_all(&mut *connection).await?);
    }
    Ok(counts)
}

/// A relation as the `prepare` commands left it.
struct PreparedRelation {
    relation: Relation,
    row_counts: Vec<i64>,
    /// The rows of the pages that have been read so far.
    rows: Mutex<HashMap<i64, Vec<String>>>,
}

impl PreparedRelation {
    fn cache(&self) -> MutexGuard<'_, HashMap<i64, Vec<String>>> {
        self.rows.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn uncached(&self, pages: &[i64]) -> Vec<i64> {
        let cache = self.cache();
        let pages = pages.iter().copied();
        pages.filter(|page| !cache.contains_key(page)).collect()
    }

    async fn load(&self, template: &mut PgConnection, pages: &[i64]) -> sqlx::Result<()> {
        let mut loaded: HashMap<_, _> = pages.iter().map(|page| (*page, Vec::new())).collect();
        for row in self.relation.rows(template, pages).await? {
            loaded.entry(row.page).or_default().push(row.json);
        }
        self.cache().extend(loaded);
        Ok(())
    }
}

/// Some pages of a prepared relation.
type PreparedPages<'a> = (&'a PreparedRelation, Vec<i64>);

/// The facts about a template that all its copies share.
pub(super) struct Baseline {
    /// The options for connecting to the template. Write-locked while a connection is open.
    template: RwLock<PgConnectOptions>,
    relations: Vec<PreparedRelation>,
    /// A transaction ID that is newer than all rows of the template.
    horizon: String,
    /// The time at which the server last reset its statistics.
    statistics_reset: Option<String>,
    counters: Counters,
    catalog: Catalog,
}

impl Baseline {
    /// Examines a template and freezes its large tables. Call this before the first copy is made.
    pub(super) async fn read(template: PgConnectOptions) -> sqlx::Result<Self> {
        let mut connection = open_session(&template).await?;
        let query = "select pg_snapshot_xmax(pg_current_snapshot())::xid::text, \
            pg_stat_get_bgwriter_stat_reset_time()::text";
        let (horizon, statistics_reset): (String, _) =
            sqlx::query_as(query).fetch_one(&mut connection).await?;
        let listed = Relation::list(&mut connection).await?;
        for relation in &listed {
            if relation.pages >= MIN_FROZEN_PAGES {
                let freeze = format!("vacuum (freeze, truncate false) {}", relation.sql_name);
                connection.execute(AssertSqlSafe(freeze)).await?;
            }
        }
        let whole: Vec<_> = listed.iter().map(|one| (one, one.pages)).collect();
        let mut counts = count_rows(&mut connection, &whole, &horizon).await?;
        let mut relations = Vec::new();
        for relation in listed {
            let prepared = PreparedRelation {
                row_counts: counts.remove(&relation.oid).unwrap_or_default(),
                relation,
                rows: Mutex::default(),
            };
            // A crash of the server empties an unlogged table in the template too.
            if prepared.relation.is_unlogged {
                let pages = prepared.relation.all_pages();
                prepared.load(&mut connection, &pages).await?;
            }
            relations.push(prepared);
        }
        let counters = Counters::read(&mut connection).await?;
        let catalog = Catalog::read(&mut connection, None).await?;
        connection.close().await?;
        Ok(Self {
            counters,
            catalog,
            template: RwLock::new(template),
            relations,
            horizon,
            statistics_reset,
        })
    }

    /// Keeps snapshots from connecting to the template. PostgreSQL cannot copy a database that has
    /// a connection.
    pub(super) async fn lock_for_copy(&self) -> RwLockReadGuard<'_, PgConnectOptions> {
        self.template.read().await
    }

    /// Reads the pages that are not cached yet from the template.
    async fn load(&self, wanted: &[PreparedPages<'_>]) -> sqlx::Result<()> {
        let is_cached = |(prepared, pages): &PreparedPages<'_>| prepared.uncached(pages).is_empty();
        if wanted.iter().all(is_cached) {
            return Ok(());
        }
        let template = self.template.write().await;
        let mut connection = open_session(&template).await?;
        for (prepared, pages) in wanted {
            let pages = prepared.uncached(pages);
            prepared.load(&mut connection, &pages).await?;
        }
        connection.close().await
    }
}

async fn open_session(options: &PgConnectOptions) -> sqlx::Result<PgConnection> {
    let mut connection = connect(options).await?;
    connection.execute(SESSION_SQL).await?;
    Ok(connection)
}

/// A connection to a rehearsal's database.
struct Session {
    connection: PgConnection,
    can_read_visibility: bool,
    /// The objects at the latest snapshot, or those of the template.
    catalog: Catalog,
}

impl Session {
    async fn open(options: &PgConnectOptions, baseline: &Baseline) -> sqlx::Result<Self> {
        let mut connection = open_session(options).await?;
        let mut prepared = baseline.relations.iter();
        // Creating the function fails without superuser rights or without the extension's library.
        let can_read_visibility = prepared
            .any(|prepared| prepared.relation.pages >= MIN_FROZEN_PAGES)
            && connection.execute(VISIBILITY_FUNCTION_SQL).await.is_ok();
        Ok(Self {
            connection,
            can_read_visibility,
            catalog: baseline.catalog.clone(),
        })
    }

    /// Returns the pages of a frozen table that were written to, or `None` if the visibility map
    /// cannot tell.
    async fn unfrozen_pages(
        &mut self,
        relation: &Relation,
        baseline: &Baseline,
    ) -> sqlx::Result<Option<Vec<i64>>> {
        let query = "select page from pg_temp.visibility($1::oid) where not frozen";
        let pages = sqlx::query_scalar(query).bind(relation.oid);
        let pages = pages.fetch_all(&mut self.connection).await?;
        let refresh = "select pg_stat_clear_snapshot()";
        self.connection.execute(refresh).await?;
        let is_reliable: Option<bool> = sqlx::query_scalar(NEVER_VACUUMED_SQL)
            .bind(relation.oid)
            .bind(&baseline.statistics_reset)
            .fetch_one(&mut self.connection)
            .await?;
        Ok((is_reliable == Some(true)).then_some(pages))
    }

    /// Returns the pages that may differ between each relation and its prepared form, by its OID.
    async fn changed_pages(
        &mut self,
        pairs: &[(&Relation, &PreparedRelation)],
        baseline: &Baseline,
    ) -> sqlx::Result<HashMap<i64, Vec<i64>>> {
        let mut changed = HashMap::new();
        let mut scanned = Vec::new();
        for &(relation, prepared) in pairs {
            if self.can_read_visibility
                && prepared.relation.pages >= MIN_FROZEN_PAGES
                && let Some(pages) = self.unfrozen_pages(relation, baseline).await?
            {
                changed.insert(relation.oid, pages);
            } else {
                scanned.push((relation, prepared.relation.pages));
            }
        }
        let counts = count_rows(&mut self.connection, &scanned, &baseline.horizon).await?;
        for (relation, prepared) in pairs {
            changed.entry(relation.oid).or_insert_with(|| {
                let counts = counts.get(&relation.oid).into_iter().flatten();
                let pages = (0..).zip(counts.zip(&prepared.row_counts));
                let old = pages.filter_map(|(page, (now, before))| (now != before).then_some(page));
                old.chain(prepared.relation.pages..relation.pages).collect()
            });
        }
        Ok(changed)
    }

    /// Returns the stores that show how the database differs from `baseline`: its tables, its
    /// counters since `start`, and its catalog.
    async fn snapshot(
        &mut self,
        baseline: &Baseline,
        start: &Counters,
    ) -> sqlx::Result<Vec<Store>> {
        // First, read the pages that may have changed, all in one transaction.
        let begin = "begin isolation level repeatable read read only";
        self.connection.execute(begin).await?;
        let relations = Relation::list(&mut self.connection).await?;
        // The template's relations that remain here were dropped or have a new layout.
        let mut unmatched: BTreeMap<i64, _> = (baseline.relations.iter())
            .map(|prepared| (prepared.relation.oid, prepared))
            .collect();
        let pairs = relations.iter().filter_map(|relation| {
            let prepared = *unmatched.get(&relation.oid)?;
            let is_same = relation.has_layout_of(&prepared.relation);
            is_same.then_some((relation, prepared))
        });
        let pairs: Vec<_> = pairs.collect();
        let mut changed = self.changed_pages(&pairs, baseline).await?;
        let mut originals: Vec<PreparedPages<'_>> = Vec::new();
        let mut tables: BTreeMap<&str, Table<'_>> = BTreeMap::new();
        for relation in &relations {
            let pages = if let Some(pages) = changed.remove(&relation.oid)
                && let Some(prepared) = unmatched.remove(&relation.oid)
            {
                let existed = |page: &i64| *page < prepared.relation.pages;
                originals.push((prepared, pages.iter().copied().filter(existed).collect()));
                pages
            } else {
                relation.all_pages()
            };
            let rows = relation.rows(&mut self.connection, &pages).await?;
            let table = tables.entry(&relation.store).or_default();
            table.describe(relation);
            table.rows.extend(rows);
        }
        let oids: Vec<i64> = relations.iter().map(|relation| relation.oid).collect();
        let replaced = sqlx::query_scalar(REPLACED_SQL).bind(oids);
        if replaced.fetch_one(&mut self.connection).await? {
            let reason = "a table was replaced while it was read".to_owned();
            return Err(sqlx::Error::InvalidArgument(reason));
        }
        self.catalog = Catalog::read(&mut self.connection, Some(&self.catalog)).await?;
        self.connection.execute("commit").await?;
        let rows = tables.values().flat_map(|table| &table.rows);
        let rows: Vec<&str> = rows.map(|row| row.json.as_str()).collect();
        let counters = Counters::read(&mut self.connection).await?;
        let counter_stores = counters.stores(start, &rows);

        // Then read the same pages from the template, and all pages of its unmatched relations.
        originals.extend(
            (unmatched.into_values()).map(|prepared| (prepared, prepared.relation.all_pages())),
        );
        baseline.load(&originals).await?;
        for (prepared, pages) in originals {
            let table = tables.entry(&prepared.relation.store).or_default();
            table.describe(&prepared.relation);
            let cache = prepared.cache();
            let rows = pages.iter().filter_map(|page| cache.get(page)).flatten();
            table.originals.extend(rows.cloned());
        }
        let stores = tables
            .into_iter()
            .map(|(name, table)| table.into_store(name));
        let mut stores: Vec<Store> = stores.chain(counter_stores).collect();
        let positions = counters.unusual_positions(start, &stores);
        stores.push(self.catalog.to_store(&baseline.catalog, &positions));
        Ok(stores)
    }
}

/// The rows on the changed pages of a table and its partitions.
#[derive(Default)]
struct Table<'a> {
    root: Option<&'a Relation>,
    rows: Vec<Row>,
    /// The rows that the same pages have in the template.
    originals: Vec<String>,
}

impl<'a> Table<'a> {
    /// Takes the columns and the key from the first relation that is not a partition.
    fn describe(&mut self, relation: &'a Relation) {
        self.root = self.root.or(relation.is_root.then_some(relation));
    }

    /// Cancels each row against one equal original. The remaining rows are new or changed, and the
    /// remaining originals were removed or changed.
    fn into_store(mut self, name: &str) -> Store {
        self.rows.sort_by_key(|row| row.written);
        let mut unmatched: HashMap<&str, usize> = HashMap::new();
        for original in &self.originals {
            *unmatched.entry(original).or_default() += 1;
        }
        let mut take = |json: &str| {
            let count = unmatched.get_mut(json).filter(|count| **count > 0);
            count.map(|count| *count -= 1).is_some()
        };
        let changed = self.rows.iter().filter(|row| !take(&row.json));
        let records = changed.map(|row| json::record(&row.json)).collect();
        let removed = self.originals.iter().filter(|json| take(json));
        Store {
            kind: StoreKind::Table,
            name: name.to_owned(),
            key: self.root.map_or_default(|root| root.key.clone()),
            columns: self.root.map_or_default(|root| root.columns.clone()),
            records,
            removed: removed.map(|json| json::record(json)).collect(),
        }
    }
}

/// Takes snapshots of one rehearsal's database.
pub(super) struct StateReader {
    options: PgConnectOptions,
    baseline: Arc<Baseline>,
    /// An idle session. It is stored here only after a successful snapshot, so a failed or
    /// cancelled snapshot closes its connection and holds no locks.
    session: Mutex<Option<Session>>,
    /// The counters after the harness has advanced the sequences.
    advanced: Mutex<Option<Arc<Counters>>>,
    /// Replaces `baseline` once the rows of a sample have been loaded.
    own_baseline: Mutex<Option<Arc<Baseline>>>,
}

impl StateReader {
    pub(super) fn new(options: PgConnectOptions, baseline: Arc<Baseline>) -> Self {
        Self {
            options,
            baseline,
            session: Mutex::default(),
            advanced: Mutex::default(),
            own_baseline: Mutex::default(),
        }
    }

    /// Makes later snapshots report the changes since now, and not those since the template.
    pub(super) async fn rebase(&self) -> sqlx::Result<()> {
        let baseline = Baseline::read(self.options.clone()).await?;
        // Unlike a template, this database will change, so no page can be read later.
        let all: Vec<_> = baseline
            .relations
            .iter()
            .map(|prepared| (prepared, prepared.relation.all_pages()))
            .collect();
        baseline.load(&all).await?;
        *self.own_baseline() = Some(Arc::new(baseline));
        Ok(())
    }

    /// Makes later snapshots report the changes since the template again.
    pub(super) fn forget_rebase(&self) {
        *self.own_baseline() = None;
    }

    fn own_baseline(&self) -> MutexGuard<'_, Option<Arc<Baseline>>> {
        self.own_baseline
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes later snapshots count the use of sequences from their current values.
    pub(super) async fn reset_counters(&self) -> sqlx::Result<()> {
        let mut session = self.take_session().await?;
        let counters = Counters::read(&mut session.connection).await?;
        *self.advanced() = Some(Arc::new(counters));
        *self.session() = Some(session);
        Ok(())
    }

    /// Like [`Self::reset_counters`], but later snapshots still show an ID generator that was set back. That
    /// rules out another test, in which the same `setval` would leave no trace.
    pub(super) async fn start_next_test(&self) -> sqlx::Result<()> {
        let start = self.advanced().clone();
        self.reset_counters().await?;
        if let (Some(start), Some(counters)) = (start, &mut *self.advanced()) {
            Arc::make_mut(counters).keep_starts_of_set_back(&start);
        }
        Ok(())
    }

    fn advanced(&self) -> MutexGuard<'_, Option<Arc<Counters>>> {
        self.advanced.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn baseline(&self) -> Arc<Baseline> {
        Arc::clone(self.own_baseline().as_ref().unwrap_or(&self.baseline))
    }

    async fn take_session(&self) -> sqlx::Result<Session> {
        let idle = self.session().take();
        match idle {
            Some(session) => Ok(session),
            None => Session::open(&self.options, &self.baseline()).await,
        }
    }

    fn session(&self) -> MutexGuard<'_, Option<Session>> {
        self.session.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn read(&self) -> Result<Vec<Store>, String> {
        for _ in 1..MAX_ATTEMPTS {
            if let Ok(stores) = self.try_read().await {
                return Ok(stores);
            }
        }
        let stores = self.try_read().await;
        stores.map_err(|error| describe_error(&error))
    }

    async fn try_read(&self) -> sqlx::Result<Vec<Store>> {
        let baseline = self.baseline();
        let mut session = self.take_session().await?;
        let advanced = self.advanced().clone();
        let start = advanced.as_deref().unwrap_or(&baseline.counters);
        let stores = session.snapshot(&baseline, start).await?;
        *self.session() = Some(session);
        Ok(stores)
    }

    pub(super) async fn disconnect(&self) {
        let idle = self.session().take();
        if let Some(session) = idle {
            let _ = session.connection.close().await;
        }
    }
}
