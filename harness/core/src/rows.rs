//! The whole content of a database, in a form that any server and any language can write.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Tables by name. The name has a prefix such as `jobs.` outside the default schema.
pub type Tables = BTreeMap<String, Table>;

/// The rows of one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Table {
    pub columns: Vec<String>,
    /// Each value is the text of an SQL literal, or `None` for `NULL`. Bytes are `\x` and hex digits.
    pub rows: Vec<Vec<Option<String>>>,
}

/// A table of the database into which rows are loaded.
#[derive(Clone, Debug, Default)]
pub struct Target {
    /// The quoted name.
    pub sql_name: String,
    /// The type of each column that is not computed, by name.
    pub types: BTreeMap<String, String>,
}

/// How far to move the times in loaded rows, so that they are as old as when they were saved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shift {
    pub seconds: i64,
    /// For dates: the number of midnights in UTC.
    pub days: i64,
}

impl Shift {
    /// The SQL condition for a time to be moved. Others stand for "always" or "never".
    pub const RANGE: &str = "between '1971-01-01' and '2200-01-01'";

    /// Returns the shift between two Unix times in seconds.
    pub fn between(then: i64, now: i64) -> Self {
        const DAY: i64 = 86_400;
        Self {
            seconds: now.saturating_sub(then),
            days: now.div_euclid(DAY) - then.div_euclid(DAY),
        }
    }
}

/// The reason why rows were not loaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    #[error("it is stale, because {0}; run `rehearse harvest` again")]
    Stale(String),
    #[error("{0}")]
    Failed(String),
}

/// Pairs each of the `tables` with its target.
///
/// # Errors
/// If a table with rows has other columns than its target, or has no target.
pub fn match_tables<'a>(
    tables: &'a Tables,
    targets: &'a BTreeMap<String, Target>,
) -> Result<Vec<(&'a Table, &'a Target)>, LoadError> {
    let mut pairs = Vec::new();
    for (name, table) in tables {
        let target = targets.get(name);
        pairs.extend(target.map(|target| (table, target)));
        // A test suite can have tables of its own.
        if table.rows.is_empty() {
            continue;
        }
        let target = target
            .ok_or_else(|| LoadError::Stale(format!("`prepare` creates no table `{name}` (if a process migrates at its start, migrate in `prepare` too)")))?;
        if let Some(column) = table
            .columns
            .iter()
            .find(|column| !target.types.contains_key(*column))
        {
            return Err(LoadError::Stale(format!(
                "the column `{name}.{column}` is gone"
            )));
        }
        if let Some(column) = target
            .types
            .keys()
            .find(|column| !table.columns.contains(column))
        {
            return Err(LoadError::Stale(format!(
                "the column `{name}.{column}` is new"
            )));
        }
        if table
            .rows
            .iter()
            .any(|row| row.len() != table.columns.len())
        {
            return Err(LoadError::Failed(format!(
                "a row of `{name}` does not have one value for each column"
            )));
        }
    }
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(tables: &str) -> Result<usize, LoadError> {
        let orders = Target {
            sql_name: "orders".to_owned(),
            types: ["id", "total"]
                .map(|name| (name.to_owned(), "int".to_owned()))
                .into(),
        };
        let targets = [("orders".to_owned(), orders)].into();
        match_tables(&serde_json::from_str(tables).unwrap(), &targets).map(|pairs| pairs.len())
    }

    #[test]
    fn the_order_of_columns_and_unknown_empty_tables_do_not_matter() {
        assert_eq!(
            check(
                r#"{"orders": {"columns": ["total", "id"], "rows": [[null, "1"]]}, "other": {}}"#
            ),
            Ok(1)
        );
    }

    #[test]
    fn rows_for_another_schema_are_stale() {
        for tables in [
            r#"{"orders": {"columns": ["id"], "rows": [["1"]]}}"#,
            r#"{"orders": {"columns": ["id", "total", "tax"], "rows": [["1", "2", "3"]]}}"#,
            r#"{"carts": {"columns": ["id"], "rows": [["1"]]}}"#,
        ] {
            assert!(
                matches!(check(tables), Err(LoadError::Stale(_))),
                "{tables}"
            );
        }
    }

    #[test]
    fn a_short_row_is_an_error() {
        let result = check(r#"{"orders": {"columns": ["id", "total"], "rows": [["1"]]}}"#);
        assert!(matches!(result, Err(LoadError::Failed(_))));
    }

    #[test]
    fn a_date_moves_at_midnight() {
        assert_eq!(
            Shift::between(86_399, 86_401),
            Shift {
                seconds: 2,
                days: 1
            }
        );
    }
}
