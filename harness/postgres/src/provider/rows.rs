//! Reads and replaces all rows of a database, for samples.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use rehearsal_core::rows::{LoadError, Shift, Table, Tables, Target, match_tables};
use sqlx::{AssertSqlSafe, Executor as _, PgPool};

use super::error::describe_error;
use super::template_database::quote_identifier;

/// Selects the table, its quoted name, the name and the type of each column that holds data of the
/// application. A cast to a type with a length would silently cut a longer value, so no type has one.
const COLUMNS_SQL: &str = r"
    select case nspname when 'public' then '' else nspname || '.' end || relname,
           format('%I.%I', nspname, relname), attname::text, format_type(atttypid, -1)
    from pg_class c join pg_namespace n on n.oid = relnamespace join pg_attribute on attrelid = c.oid
    where relkind in ('r', 'p') and not relispartition and attnum > 0 and not attisdropped
      and attgenerated = '' and nspname <> 'information_schema' and nspname not like 'pg\_%'
      and c.oid not in (select objid from pg_depend where classid = 'pg_class'::regclass and deptype = 'e')";

/// Selects the quoted name of each table that has never had a row. A query for each would take most of the time
/// of a reset, if there are hundreds.
const EMPTY_SQL: &str = "select format('%I.%I', nspname, relname) \
    from pg_class c join pg_namespace n on n.oid = relnamespace \
    where relkind = 'r' and not relhassubclass and pg_relation_size(c.oid) = 0";

/// Moves the sequence of each column past the IDs that were loaded.
const SEQUENCES_SQL: &str = "
    do $$ declare owned record; begin
        for owned in select objid, attname, attrelid::regclass as relation from pg_depend
            join pg_sequence on seqrelid = objid and seqincrement > 0
            join pg_attribute on attrelid = refobjid and attnum = refobjsubid
            where classid = 'pg_class'::regclass and deptype in ('a', 'i') and pg_relation_size(attrelid) > 0
              and atttypid in ('int2'::regtype, 'int4'::regtype, 'int8'::regtype)
        loop
            execute format('select setval(%1$s, max(%2$I)) from %3$s having max(%2$I) > nextval(%1$s)',
                           owned.objid, owned.attname, owned.relation);
        end loop;
    end $$";

async fn targets(pool: &PgPool) -> sqlx::Result<BTreeMap<String, Target>> {
    let columns: Vec<(String, String, String, String)> =
        sqlx::query_as(COLUMNS_SQL).fetch_all(pool).await?;
    let mut targets: BTreeMap<String, Target> = BTreeMap::new();
    for (table, sql_name, column, kind) in columns {
        let target = targets.entry(table).or_default();
        target.sql_name = sql_name;
        target.types.insert(column, kind);
    }
    Ok(targets)
}

pub(super) async fn dump(pool: &PgPool) -> sqlx::Result<Tables> {
    let targets = targets(pool).await?;
    let mut transaction = pool
        .begin_with("begin isolation level repeatable read read only")
        .await?;
    let empty = sqlx::query_scalar(EMPTY_SQL).fetch_all(&mut *transaction);
    let empty: BTreeSet<String> = empty.await?.into_iter().collect();
    let mut tables = Tables::new();
    for (name, target) in targets {
        let columns: Vec<String> = target.types.into_keys().collect();
        let values: Vec<String> = columns
            .iter()
            .map(|column| quote_identifier(column) + "::text")
            .collect();
        let query = format!(
            "select array[{}] from {}",
            values.join(", "),
            target.sql_name
        );
        let rows = if empty.contains(&target.sql_name) {
            Vec::new()
        } else {
            let query = sqlx::query_scalar(AssertSqlSafe(query));
            query.fetch_all(&mut *transaction).await?
        };
        tables.insert(name, Table { columns, rows });
    }
    transaction.commit().await?;
    Ok(tables)
}

pub(super) async fn load(pool: &PgPool, tables: &Tables, shift: Shift) -> Result<(), LoadError> {
    replace(pool, tables, shift, SEQUENCES_SQL).await
}

/// Like [`load`], for rows that this database had before. Its sequences are past their IDs.
pub(super) async fn restore(pool: &PgPool, tables: &Tables) -> Result<(), LoadError> {
    replace(pool, tables, Shift::default(), "").await
}

/// Replaces the rows of `tables`, and runs `then` in the same transaction.
async fn replace(
    pool: &PgPool,
    tables: &Tables,
    shift: Shift,
    then: &str,
) -> Result<(), LoadError> {
    let failed = |error| LoadError::Failed(describe_error(&error));
    let targets = targets(pool).await.map_err(failed)?;
    // As a replica, the session fires no triggers and checks no foreign keys, so any order will do.
    let mut script =
        "set local session_replication_role = replica; set local timezone = 'UTC';".to_owned();
    for (table, target) in match_tables(tables, &targets)? {
        let _ = write!(script, "delete from {};", target.sql_name);
        if !table.rows.is_empty() {
            script += &insert(table, target, shift);
        }
    }
    pool.execute(AssertSqlSafe(script + then))
        .await
        .map(drop)
        .map_err(failed)
}

fn insert(table: &Table, target: &Target, shift: Shift) -> String {
    let names: Vec<String> = table
        .columns
        .iter()
        .map(|column| quote_identifier(column))
        .collect();
    let values: Vec<String> = table
        .columns
        .iter()
        .enumerate()
        .map(|(index, column)| value(index, &target.types[column], shift))
        .collect();
    let rows = serde_json::json!(table.rows).to_string();
    format!(
        "insert into {} ({}) overriding system value select {} from jsonb_array_elements(E'{}') r;",
        target.sql_name,
        names.join(", "),
        values.join(", "),
        rows.replace('\\', r"\\").replace('\'', "''"),
    )
}

/// Returns the expression for the value at `index` of the JSON array `r`.
fn value(index: usize, kind: &str, shift: Shift) -> String {
    let value = format!("(r->>{index})::{kind}");
    let distance = match kind {
        "date" => shift.days.to_string(),
        "timestamp with time zone" | "timestamp without time zone" => {
            format!("interval '{} seconds'", shift.seconds)
        }
        _ => return value,
    };
    format!(
        "case when {value} {} then {value} + {distance} else {value} end",
        Shift::RANGE
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_cannot_end_its_literal() {
        let table = Table {
            columns: vec!["a".to_owned()],
            rows: vec![vec![Some(r"\'".to_owned())]],
        };
        let target = Target {
            sql_name: "t".to_owned(),
            types: [("a".to_owned(), "text".to_owned())].into(),
        };
        assert!(insert(&table, &target, Shift::default()).ends_with(r#"(E'[["\\\\''"]]') r;"#));
    }
}
