//! Reading the tables, on a connection of the harness's own.

use std::collections::BTreeMap;

use sqlx::PgExecutor;

use super::{Looks, PATIENCE, Watch};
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
}
