//! Reading the tables, on a connection of the harness's own.

use std::collections::{BTreeMap, HashMap};

use sqlx::PgExecutor;

use super::{Looks, PATIENCE, Told, Watch};
use crate::call::{Item, QueueEffect};
use crate::protocol::table::state::Row;
use crate::protocol::table::{TableQueue, copy_id};

impl Watch {
    pub(super) async fn look(&self) -> Result<Looks, String> {
        let mut looks = Looks::new();
        for (name, queue) in &self.queues {
            looks.insert(name.clone(), self.look_at(name, queue).await?);
        }
        Ok(looks)
    }

    pub(super) async fn look_at(
        &self,
        name: &str,
        queue: &TableQueue,
    ) -> Result<BTreeMap<String, Row>, String> {
        let pool = self.pool.as_ref().ok_or("no connection")?;
        self.look_on(pool, name, queue).await
    }

    pub(super) async fn look_on(
        &self,
        connection: impl PgExecutor<'_>,
        name: &str,
        queue: &TableQueue,
    ) -> Result<BTreeMap<String, Row>, String> {
        type Columns = (
            String,
            bool,
            Option<String>,
            String,
            String,
            Option<i32>,
            bool,
        );
        let sql = queue.rows_sql(self.queues.values());
        let asked = sqlx::query_as::<_, Columns>(sqlx::AssertSqlSafe(sql)).fetch_all(connection);
        let rows = tokio::time::timeout(PATIENCE, asked)
            .await
            .map_err(|_| "no answer".to_owned())?
            .map_err(|error| error.to_string())?;
        let (rows, others): (Vec<_>, Vec<_>) = rows.into_iter().partition(|(.., own)| *own);
        let others = others.iter().map(|(id, ..)| copy_id(name, id));
        self.nobodys().extend(others);
        let row = |(id, in_hand, turn, version, text, holder, _): Columns| {
            let row = Row {
                in_hand,
                turn,
                version,
                text,
                holder,
            };
            (id, row)
        };
        Ok(rows.into_iter().map(row).collect())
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
            let asked =
                sqlx::query_as::<_, (String, String)>(sqlx::AssertSqlSafe(queue.left_sql()))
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
