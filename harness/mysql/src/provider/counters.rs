//! Moves the auto-increment counters of a rehearsal's database.
//!
//! A generated ID of 1 could be mistaken for a count, or for an ID of another table. So each counter
//! moves by a large amount, plus an offset for its table. With an amount of 700,000, the first table
//! then generates 701,001 and the second 702,001.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use rehearsal_proxy::dependency::QueryFailure;

use super::database::run_query;
use crate::client::{Pool, quote_name, texts};

const ID_COLUMNS_SQL: &str = "select table_name, column_name, data_type from information_schema.columns \
    where table_schema = database() and extra like '%auto_increment%' order by 1";

/// The distance between the counters of two tables, which exceeds the IDs that a test generates.
const TABLE_DISTANCE: i64 = 1000;
/// A column with less room than this gets that part of the distance. It exceeds every amount.
const FULL_ROOM: i64 = 2_000_000;
/// How long to try to move the counter of a table that is in use, and the pause between attempts.
const MAX_TABLE_WAIT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The counters of one database.
#[derive(Default)]
pub(super) struct Counters {
    prepared: OnceLock<Prepared>,
}

/// The tables that existed before any process started, and the amount by which their counters moved.
struct Prepared {
    tables: Vec<String>,
    amount: i64,
}

/// A column that generates IDs.
struct IdColumn {
    table: String,
    name: String,
    data_type: String,
}

impl Counters {
    /// Moves the counters of all tables. Call this before the processes start.
    pub(super) async fn advance_prepared(
        &self,
        pool: &Pool,
        amount: i64,
    ) -> Result<(), QueryFailure> {
        let columns = IdColumn::list(pool).await?;
        for (column, position) in columns.iter().zip(1..) {
            let wanted = amount + TABLE_DISTANCE * position;
            column.advance(pool, wanted, "").await?;
        }
        let tables = columns.into_iter().map(|column| column.table).collect();
        self.prepared.get_or_init(|| Prepared { tables, amount });
        Ok(())
    }

    /// Moves the counters of the tables that the processes have created since then.
    pub(super) async fn advance_new(&self, pool: &Pool) -> Result<(), QueryFailure> {
        let Some(prepared) = self.prepared.get() else {
            return Ok(());
        };
        let mut columns = IdColumn::list(pool).await?;
        columns.retain(|column| !prepared.tables.contains(&column.table));
        for (column, position) in columns.iter().zip(1..) {
            // This lies halfway between the counters of two prepared tables.
            let wanted = prepared.amount + TABLE_DISTANCE * position + TABLE_DISTANCE / 2;
            // A process may keep a transaction open on its table, or have dropped it. That must not
            // fail the test, so the counter then stays where it is.
            let deadline = Instant::now() + MAX_TABLE_WAIT;
            // A waiting `alter` can deadlock with the processes. Only MariaDB has `nowait`.
            while column
                .advance(pool, wanted, "/*M! nowait */")
                .await
                .is_err()
                && Instant::now() < deadline
            {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
        Ok(())
    }
}

impl IdColumn {
    async fn list(pool: &Pool) -> Result<Vec<Self>, QueryFailure> {
        let outcome = run_query(pool, ID_COLUMNS_SQL.to_owned()).await?;
        let columns = texts(&outcome).filter_map(|row| {
            let [table, name, data_type] = row.try_into().ok()?;
            Some(Self {
                table,
                name,
                data_type,
            })
        });
        Ok(columns.collect())
    }

    /// Moves the counter by up to `wanted`. `lock_clause` is added to the `alter table` statement.
    async fn advance(
        &self,
        pool: &Pool,
        wanted: i64,
        lock_clause: &str,
    ) -> Result<(), QueryFailure> {
        let table = quote_name(&self.table);
        let column = quote_name(&self.name);
        let highest = run_query(pool, format!("select max({column}) from {table}")).await?;
        let last: i64 = texts(&highest)
            .flatten()
            .find_map(|text| text.parse().ok())
            .unwrap_or_default();
        let next = last.saturating_add(1 + distance(wanted, &self.data_type, last));
        let statement = format!("alter table {table} {lock_clause} auto_increment = {next}");
        run_query(pool, statement).await.map(drop)
    }
}

/// Returns how much of the `wanted` distance fits a column whose highest ID is `last`.
fn distance(wanted: i64, data_type: &str, last: i64) -> i64 {
    let bits = match data_type {
        "tinyint" => 7,
        "smallint" => 15,
        "mediumint" => 23,
        // An application may read even a `bigint` into 32 bits.
        _ => 31,
    };
    let room = (1_i64 << bits).saturating_sub(last).max(0);
    // Half of the room is left for the test.
    (wanted * room.min(FULL_ROOM) / FULL_ROOM).min(room / 2)
}

#[cfg(test)]
mod tests {
    use super::distance;

    #[test]
    fn a_small_column_gets_a_part_of_the_distance() {
        assert_eq!(distance(701_000, "int", 5), 701_000);
        assert_eq!(
            [701_000, 811_000].map(|wanted| distance(wanted, "tinyint", 28)),
            [35, 40]
        );
        assert_eq!(distance(701_000, "tinyint", 200), 0);
    }
}
