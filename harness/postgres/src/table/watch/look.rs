//! Reading the tables, on a connection of the harness's own.

use std::collections::HashMap;

use rehearsal_manifest::protocol::postgres::TableQueue;
use rehearsal_proxy::call::{Item, QueueEffect};
use sqlx::postgres::PgRow;
use sqlx::{PgExecutor, Row as _};

use super::{PATIENCE, Told, Watch, WatchState};
use crate::table::copy_id;
use crate::table::mirror::{Found, Mirror};
use crate::table::state::{Row, Rows};

impl Watch {
    /// Brings the mirrors of all queues up to date.
    pub(super) async fn look(&self, state: &mut WatchState) -> Result<(), String> {
        for (name, queue) in &self.queues {
            let pool = self.pool.as_ref().ok_or("no connection")?;
            let (rows, mirror) = state.of(name);
            self.look_on(pool, (name, queue), rows, mirror).await?;
        }
        Ok(())
    }

    pub(super) async fn look_on(
        &self,
        connection: impl PgExecutor<'_>,
        (name, queue): (&str, &TableQueue),
        rows: &Rows,
        mirror: &mut Mirror,
    ) -> Result<(), String> {
        mirror.settle(queue, rows);
        let (parts, digests) = mirror.digests();
        let sql = crate::table::rows_sql(queue, self.queues.values());
        let asked = sqlx::query(sqlx::AssertSqlSafe(sql))
            .bind(parts)
            .bind(digests)
            .fetch_all(connection);
        let lines = tokio::time::timeout(PATIENCE, asked)
            .await
            .map_err(|_| "no answer".to_owned())?;
        let (parts, others) = lines
            .and_then(|lines| read(&lines))
            .map_err(|error| error.to_string())?;
        self.nobodys()
            .extend(others.iter().map(|id| copy_id(name, id)));
        for (at, found) in parts {
            mirror.replace(at, found);
        }
        Ok(())
    }

    /// What rows that left their queue hold now, if they are in the table still.
    pub(super) async fn read_left(&self, told: &mut Told) {
        let Some(pool) = &self.pool else { return };
        for (name, queue) in &self.queues {
            let mut left: HashMap<String, &mut Item> = HashMap::new();
            for effect in told.iter_mut().flat_map(|(_, effects)| effects) {
                if let QueueEffect::Deleted(item, _) = effect
                    && item.queue == *name
                    && let Some(entry) = &item.entry
                {
                    let id = String::from_utf8_lossy(entry).into_owned();
                    left.entry(id).or_insert(item);
                }
            }
            if left.is_empty() {
                continue;
            }
            let ids: Vec<String> = left.keys().cloned().collect();
            let asked = sqlx::query_as::<_, (String, String)>(sqlx::AssertSqlSafe(
                crate::table::left_sql(queue),
            ))
            .bind(ids)
            .fetch_all(pool);
            // Those that cannot be read hold what they held.
            let Ok(Ok(rows)) = tokio::time::timeout(PATIENCE, asked).await else {
                continue;
            };
            for (id, text) in rows {
                if let Some(item) = left.get_mut(&id) {
                    item.text = text.into();
                }
            }
        }
    }
}

/// The parts that a look brought, and the ids of those of their rows that are nobody's.
fn read(lines: &[PgRow]) -> Result<(HashMap<i32, Found>, Vec<String>), sqlx::Error> {
    let mut parts: HashMap<i32, Found> = HashMap::new();
    let mut others = Vec::new();
    for line in lines {
        let found = parts.entry(line.try_get("part")?).or_default();
        let Some(mark) = line.try_get::<Option<Vec<u8>>, _>("mark")? else {
            continue;
        };
        found.marks.push(mark);
        let id: String = line.try_get("id")?;
        if line.try_get::<bool, _>("own")? {
            let row = Row {
                in_hand: line.try_get("in_hand")?,
                turn: line.try_get("turn")?,
                version: line.try_get("version")?,
                text: line.try_get("text")?,
                holder: line.try_get("holder")?,
            };
            found.rows.insert(id, row);
        } else {
            others.push(id);
        }
    }
    Ok((parts, others))
}
