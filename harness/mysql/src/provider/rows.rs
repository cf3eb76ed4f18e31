//! Reads and replaces all rows of a database, for samples.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use rehearsal_core::rows::{LoadError, Shift, Table, Tables, Target, match_tables};
use rehearsal_core::text::hex;

use crate::client::{Pool, QueryError, quote_name, texts};
use crate::response::text_row;

const COLUMNS_SQL: &str = "select table_name, column_name, data_type from information_schema.columns \
    where table_schema = database() and extra not like '% GENERATED%' and table_name in \
    (select table_name from information_schema.tables where table_schema = database() and table_type = 'BASE TABLE')";

async fn targets(pool: &Pool) -> Result<BTreeMap<String, Target>, QueryError> {
    let mut targets: BTreeMap<String, Target> = BTreeMap::new();
    for row in texts(&pool.query(COLUMNS_SQL).await?) {
        let [table, column, data_type] = &row[..] else {
            continue;
        };
        let target = targets.entry(table.clone()).or_default();
        target.sql_name = quote_name(table);
        target.types.insert(column.clone(), data_type.clone());
    }
    Ok(targets)
}

fn is_binary(kind: &str) -> bool {
    kind.ends_with("blob") || kind.ends_with("binary") || kind == "bit"
}

fn quote_all(columns: &[String]) -> String {
    columns
        .iter()
        .map(|column| quote_name(column))
        .collect::<Vec<_>>()
        .join(", ")
}

pub(super) async fn dump(pool: &Pool) -> Result<Tables, QueryError> {
    let to_text = |bytes: &[u8], kind: &str| {
        if is_binary(kind) {
            format!(r"\x{}", hex(bytes))
        } else {
            String::from_utf8_lossy(bytes).into_owned()
        }
    };
    let mut tables = Tables::new();
    for (name, target) in targets(pool).await? {
        let columns: Vec<String> = target.types.keys().cloned().collect();
        let outcome = pool
            .query(&format!(
                "select {} from {}",
                quote_all(&columns),
                target.sql_name
            ))
            .await?;
        let rows = outcome.rows.iter().map(|row| {
            text_row(row)
                .zip(target.types.values())
                .map(|(value, kind)| Some(to_text(value?, kind)))
                .collect()
        });
        tables.insert(
            name,
            Table {
                columns,
                rows: rows.collect(),
            },
        );
    }
    Ok(tables)
}

pub(super) async fn load(pool: &Pool, tables: &Tables, shift: Shift) -> Result<(), LoadError> {
    let failed = |error: QueryError| LoadError::Failed(error.to_string());
    let targets = targets(pool).await.map_err(failed)?;
    let mut script =
        "set foreign_key_checks = 0, sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO'; begin;"
            .to_owned();
    for (table, target) in match_tables(tables, &targets)? {
        let _ = write!(script, "delete from {};", target.sql_name);
        for row in &table.rows {
            let values: Vec<String> = row
                .iter()
                .zip(&table.columns)
                .map(|(value, column)| literal(value.as_deref(), &target.types[column], shift))
                .collect();
            let _ = write!(
                script,
                "insert into {} ({}) values ({});",
                target.sql_name,
                quote_all(&table.columns),
                values.join(", ")
            );
        }
    }
    // The connection has other settings now, so it does not return to the pool.
    let mut client = pool.take().await.map_err(failed)?;
    client
        .query(&(script + "commit"))
        .await
        .map(drop)
        .map_err(failed)
}

fn literal(value: Option<&str>, kind: &str, shift: Shift) -> String {
    let Some(value) = value else {
        return "null".to_owned();
    };
    let quote = |text: &str| format!("'{}'", text.replace('\\', r"\\").replace('\'', "''"));
    if let Some(digits) = value.strip_prefix(r"\x")
        && is_binary(kind)
    {
        return format!("unhex({})", quote(digits));
    }
    let value = quote(value);
    let distance = match kind {
        "date" => format!("{} day", shift.days),
        "datetime" | "timestamp" => format!("{} second", shift.seconds),
        _ => return value,
    };
    format!(
        "if({value} {}, {value} + interval {distance}, {value})",
        Shift::RANGE
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_binary_column_takes_hex_digits() {
        assert_eq!(
            literal(Some(r"\x00ff"), "longblob", Shift::default()),
            "unhex('00ff')"
        );
        assert_eq!(literal(Some(r"\x'"), "text", Shift::default()), "'\\\\x'''");
    }
}
