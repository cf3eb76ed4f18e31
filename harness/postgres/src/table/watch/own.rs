//! What the harness itself does to the tables: it counts rows, puts them there, and ends claims.

use rehearsal_proxy::dependency::Expiry;

use super::{Watch, by};
use crate::table::state::RowAt;
use crate::table::{change, copy_id};

impl Watch {
    /// What a queue holds: what waits, what is in hand, what waits for a time.
    ///
    /// # Errors
    /// When the table cannot be read, or could not be after some call, and something happened
    /// to it meanwhile of which nobody knows whose doing it was.
    pub(crate) async fn counts(&self, queue: &str) -> Result<(i64, i64, i64), sqlx::Error> {
        self.make_up().await?;
        let (Some(pool), Some(queue)) = (&self.pool, self.queues.get(queue)) else {
            return Ok((0, 0, 0));
        };
        sqlx::query_as(sqlx::AssertSqlSafe(crate::table::counts_sql(queue)))
            .fetch_one(pool)
            .await
    }

    /// Looks for what the calls did after which the tables could not be read.
    async fn make_up(&self) -> Result<(), sqlx::Error> {
        let mut state = self.state.lock().await;
        if state.late.is_empty() {
            return Ok(());
        }
        self.look(&mut state).await.map_err(sqlx::Error::Protocol)?;
        let late = &state.late;
        let unknown = self.queues.iter().find(|(name, queue)| {
            state.queues.get(*name).is_some_and(|(rows, mirror)| {
                mirror.unsettled().any(|id| {
                    let (copy, row) = (rows.copies.get(id), mirror.get(id));
                    late.iter().any(|(call, evidence)| {
                        change::is_changed(queue, copy, row, &by(call, evidence))
                    })
                })
            })
        });
        if let Some((name, _)) = unknown {
            return Err(sqlx::Error::Protocol(format!(
                "the table of the queue `{name}` could not be read after {} calls, and something \
                 happened to it: nobody knows whose doing that was",
                late.len()
            )));
        }
        state.late.clear();
        Ok(())
    }

    /// The harness itself puts something on a queue; what the row is called.
    pub(crate) async fn put(&self, name: &str, body: &str) -> Result<String, sqlx::Error> {
        let (Some(pool), Some(queue)) = (&self.pool, self.queues.get(name)) else {
            return Err(sqlx::Error::RowNotFound);
        };
        let mut state = self.state.lock().await;
        let put = queue.put.clone().unwrap_or_default();
        let sql = format!("with put as ({put}) select (put.*)::text from put");
        // The row is read before a consumer can take it away.
        let mut transaction = pool.begin().await?;
        let row: (String,) = sqlx::query_as(sqlx::AssertSqlSafe(sql))
            .bind(body)
            .fetch_one(&mut *transaction)
            .await?;
        let id = row.0.trim_matches(['(', ')']).to_owned();
        let (rows, mirror) = state.of(name);
        mirror.read_anew(&id);
        self.look_on(&mut *transaction, (name, queue), rows, mirror)
            .await
            .map_err(sqlx::Error::Protocol)?;
        transaction.commit().await?;
        mirror.unsettle(id.clone());
        if let Some(row) = mirror.get(&id) {
            return Ok(rows.come(name, &id, row).id.clone());
        }
        Ok(copy_id(name, &id))
    }

    /// Who had a row is gone.
    pub(crate) async fn expire(&self, name: &str, receipt: &str) -> Result<Expiry, sqlx::Error> {
        let (Some(pool), Some(queue)) = (&self.pool, self.queues.get(name)) else {
            return Ok(Expiry::Stays);
        };
        let mut state = self.state.lock().await;
        let (rows, mirror) = state.of(name);
        let mut copies = rows.copies.values_mut();
        let Some(copy) = copies.find(|copy| copy.receipt() == receipt) else {
            return Ok(Expiry::Stays);
        };
        copy.owner = None;
        match copy.at {
            RowAt::Waiting => return Ok(Expiry::Visible),
            RowAt::Taken(..) => {
                copy.at = RowAt::Waiting;
                return Ok(Expiry::Visible);
            }
            RowAt::Hand => {}
        }
        let Some(expire) = &queue.expire else {
            return Ok(Expiry::Stays);
        };
        let id = copy.row.clone();
        sqlx::query(sqlx::AssertSqlSafe(expire.clone()))
            .bind(id.clone())
            .execute(pool)
            .await?;
        self.look_on(pool, (name, queue), rows, mirror)
            .await
            .map_err(sqlx::Error::Protocol)?;
        let row = mirror.get(&id).filter(|row| !row.in_hand);
        let (Some(copy), Some(row)) = (rows.copies.get_mut(&id), row) else {
            return Ok(Expiry::Stays);
        };
        copy.at = RowAt::Waiting;
        copy.seen = row.clone();
        Ok(Expiry::Visible)
    }
}
