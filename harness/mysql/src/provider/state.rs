//! Reads what differs in a rehearsal's database from the start of the rehearsal.
//!
//! Every snapshot reads all rows with a plain `SELECT`, which neither takes nor waits for row locks.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Write as _;

use mysql_common::constants::ColumnFlags;
use mysql_common::packets::Column;
use rehearsal_core::state::{Record, Store, StoreKind};

use super::catalog;
use crate::client::{Client, QueryError, quote_name, texts, to_json};
use crate::response::{Outcome, text_row};

pub(super) const SYSTEM_DATABASES: [&str; 4] =
    ["information_schema", "mysql", "performance_schema", "sys"];

#[derive(Default)]
pub(super) struct Snapshot {
    /// The rows of each table. The name has a prefix if the table is in another database.
    tables: BTreeMap<String, Outcome>,
    /// The kind, name and definition of each object.
    objects: BTreeSet<[String; 3]>,
    /// Whether a table's engine has no transactions.
    pub(super) has_other_engines: bool,
}

impl Snapshot {
    /// Reads the database `own`. With `has_own_server`, the system's other databases count too.
    pub(super) async fn take(
        client: &mut Client,
        own: &str,
        has_own_server: bool,
    ) -> Result<Self, QueryError> {
        let mut databases = vec![own.to_owned()];
        if has_own_server {
            databases = client
                .query("show databases")
                .await?
                .iter()
                .flat_map(texts)
                .flatten()
                .collect();
            databases.retain(|database| !SYSTEM_DATABASES.contains(&&**database));
        }
        let mut snapshot = Self::default();
        let mut names = Vec::new();
        let mut sql = "start transaction with consistent snapshot;".to_owned();
        for database in databases {
            // MariaDB's sequences generate IDs, so their positions do not matter.
            for object in catalog::list(client, &database).await? {
                let name = if database == own {
                    object.name.clone()
                } else {
                    format!("{database}.{}", object.name)
                };
                if object.is_table() {
                    let columns = select_list(client, &object).await?;
                    let _ = write!(sql, "select {columns} from {};", object.sql_name);
                    snapshot.has_other_engines |= object.engine != "InnoDB";
                    names.push(name.clone());
                }
                snapshot
                    .objects
                    .insert([object.kind.clone(), name, object.stable_definition()]);
            }
        }
        // Read all tables in one transaction. The first outcome belongs to `start transaction`, and
        // the next ones to the tables, in the order of `names`.
        let outcomes = client.query(&(sql + "commit")).await?;
        snapshot.tables = names
            .into_iter()
            .zip(outcomes.into_iter().skip(1))
            .collect();
        Ok(snapshot)
    }

    pub(super) fn changes_since(&self, start: &Self) -> Vec<Store> {
        let names: BTreeSet<&String> = self.tables.keys().chain(start.tables.keys()).collect();
        let tables = names.into_iter().map(|name| {
            let now = self.tables.get(name);
            let before = start.tables.get(name);
            let columns = now.or(before).map_or(&[][..], |table| &table.columns);
            let key = columns
                .iter()
                .filter(|column| column.flags().contains(ColumnFlags::PRI_KEY_FLAG));
            Store {
                key: names_of(key),
                columns: names_of(columns),
                removed: surplus(before, now),
                ..Store::new(StoreKind::Table, name.clone(), surplus(now, before))
            }
        });
        let objects = |one: &Self, other: &Self| {
            let objects = one.objects.difference(&other.objects);
            objects
                .map(|[kind, name, definition]| Record::object(kind, name, definition))
                .collect()
        };
        let schema = Store {
            removed: objects(start, self),
            ..Store::schema("information_schema".to_owned(), objects(self, start))
        };
        tables.chain([schema]).collect()
    }
}

/// Returns the expressions that read a whole row of `table` exactly.
async fn select_list(client: &mut Client, table: &catalog::Object) -> Result<String, QueryError> {
    // `*` leaves out invisible columns. Asking for the columns of each table would slow each snapshot.
    if !["` float", " INVISIBLE"]
        .iter()
        .any(|marker| table.definition.contains(marker))
    {
        return Ok("*".to_owned());
    }
    let sql = format!("show columns from {}", table.sql_name);
    let described = client.query(&sql).await?;
    let columns = described.iter().flat_map(texts);
    let columns: Vec<String> = columns.map(|row| read_exactly(&row[0], &row[1])).collect();
    Ok(columns.join(", "))
}

/// The server prints a `FLOAT` with six digits, and a `DOUBLE` with all of them.
fn read_exactly(column: &str, kind: &str) -> String {
    let name = quote_name(column);
    if kind.starts_with("float") {
        format!("{name} + 0e0 as {name}")
    } else {
        name
    }
}

fn names_of<'a>(columns: impl IntoIterator<Item = &'a Column>) -> Vec<String> {
    columns
        .into_iter()
        .map(|column| column.name_str().into_owned())
        .collect()
}

/// Returns the rows of `one` that `other` lacks. A table without a key can have equal rows.
fn surplus(one: Option<&Outcome>, other: Option<&Outcome>) -> Vec<Record> {
    let Some(one) = one else { return Vec::new() };
    let mut unmatched: HashMap<&[u8], usize> = HashMap::new();
    let other = other.filter(|other| names_of(&other.columns) == names_of(&one.columns));
    for row in other.iter().flat_map(|other| &other.rows) {
        *unmatched.entry(row).or_default() += 1;
    }
    let mut take = |row: &[u8]| {
        unmatched
            .get_mut(row)
            .filter(|count| **count > 0)
            .map(|count| *count -= 1)
            .is_some()
    };
    let rows = one.rows.iter().filter(|row| !take(row));
    rows.map(|row| Record {
        fields: to_json(&one.columns, text_row(row)),
        expires_in: None,
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use mysql_common::constants::{ColumnType, StatusFlags};

    use super::*;

    fn with_rows(values: &[u8]) -> Snapshot {
        let outcome = Outcome {
            columns: vec![Column::new(ColumnType::MYSQL_TYPE_LONG).with_name(b"amount")],
            rows: values.iter().map(|value| vec![1, *value]).collect(),
            count: 0,
            insert_id: 0,
            status: StatusFlags::empty(),
        };
        Snapshot {
            tables: [("ledger".to_owned(), outcome)].into(),
            ..Snapshot::default()
        }
    }

    #[test]
    fn a_second_copy_of_a_prepared_row_is_a_change() {
        let store = with_rows(b"112")
            .changes_since(&with_rows(b"123"))
            .remove(0);
        let row = |amount: i64| vec![Record::new([("amount", amount.into())])];
        assert_eq!((store.records, store.removed), (row(1), row(3)));
    }

    #[test]
    fn only_a_float_is_widened() {
        assert_eq!(read_exactly("a", "float unsigned"), "`a` + 0e0 as `a`");
        assert_eq!(read_exactly("a", "enum('float')"), "`a`");
    }
}
