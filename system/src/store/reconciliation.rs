//! Determines the final state of a job whose message is in the dead-letter queue.

use sqlx::PgConnection;
use uuid::Uuid;

use super::attempts::AttemptKey;
use super::crashes::{close_dead_attempts, link_attempts_to_job};
use super::{Context, Store, StoreError};
use crate::queue::Delivery;

/// The state of a job whose message is in the dead-letter queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// The job had already finished, and its state is unchanged.
    Finished,
    /// The job is now marked as `failed`.
    Failed,
    /// A live worker may still finish the job.
    Open,
    /// The job's external write has an unknown outcome, so the job must be quarantined.
    OutcomeUnknown {
        /// The document's name in the document store.
        document: String,
        /// The row for this receive, which records the progress of the document's copy.
        receive: AttemptKey,
    },
    /// The job does not exist.
    NoJob,
}

impl Store {
    /// Closes the job's attempts that belong to dead workers. Then marks the job as `failed` if it
    /// is pending and no worker can still finish it.
    ///
    /// The transaction locks the job's row. A concurrent worker therefore either commits first or
    /// sees the `failed` state.
    pub(crate) async fn reconcile(
        &self,
        delivery: &Delivery,
        job: Uuid,
        observer: Uuid,
    ) -> Result<Finding, StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            let finding = reconcile(&mut transaction, delivery, job, observer).await?;
            transaction.commit().await?;
            Ok(finding)
        })
        .await
        .context("reconcile a dead letter")
    }
}

async fn reconcile(
    connection: &mut PgConnection,
    delivery: &Delivery,
    job: Uuid,
    observer: Uuid,
) -> Result<Finding, sqlx::Error> {
    let row: Option<(String, String, i32)> =
        sqlx::query_as("select state, document, series from jobs where id = $1 for no key update")
            .bind(job)
            .fetch_optional(&mut *connection)
            .await?;
    let Some((state, document, series)) = row else {
        return Ok(Finding::NoJob);
    };
    link_attempts_to_job(connection, &delivery.message_id, job, series).await?;
    let sweep = close_dead_attempts(connection, None, job, observer).await?;
    if state != "pending" {
        return Ok(Finding::Finished);
    }
    if sweep.has_live_owner {
        return Ok(Finding::Open);
    }
    let unknown: bool = sqlx::query_scalar(
        "select exists (select 1 from external_writes where job_id = $1 and state in ('intended', 'unknown'))",
    )
    .bind(job)
    .fetch_one(&mut *connection)
    .await?;
    if unknown {
        let receive = record_receive(connection, delivery, job, series, observer).await?;
        return Ok(Finding::OutcomeUnknown { document, receive });
    }
    mark_failed(connection, delivery, job, series).await?;
    Ok(Finding::Failed)
}

/// Records the receive of a dead letter as an attempt that has stepped back to quarantine its job.
async fn record_receive(
    connection: &mut PgConnection,
    delivery: &Delivery,
    job: Uuid,
    series: i32,
    observer: Uuid,
) -> Result<AttemptKey, sqlx::Error> {
    let number = sqlx::query_scalar(
        "insert into attempts (message_id, number, delivery, incarnation, job_id, series, state, reason, ended_at)
         select $1, coalesce(max(number), 0) + 1, $2, $3, $4, $5, 'stepped_back', 'quarantine', clock_timestamp()
         from attempts where message_id = $1 returning number",
    )
    .bind(&delivery.message_id)
    .bind(Uuid::now_v7())
    .bind(observer)
    .bind(job)
    .bind(series)
    .fetch_one(connection)
    .await?;
    let message_id = delivery.message_id.clone();
    Ok(AttemptKey { message_id, number })
}

async fn mark_failed(
    connection: &mut PgConnection,
    delivery: &Delivery,
    job: Uuid,
    series: i32,
) -> Result<(), sqlx::Error> {
    sqlx::query(
        "insert into failures (job_id, series, message_id, body, receives, summary, attempts)
         select $1, $2, $3, $4, coalesce(max(receive_count), $5),
             case when count(*) filter (where state <> 'stepped_back') = 0 then 'never attempted'
                  else count(*) filter (where state <> 'stepped_back') || ' attempts, the last: '
                       || coalesce((array_agg(concat_ws(': ', reason, nullif(diagnostics, ''))
                                    order by ended_at desc nulls last))[1], 'no reason')
             end,
             coalesce(jsonb_agg(to_jsonb(a) - 'delivery' order by received_at), '[]')
         from attempts a where job_id = $1 and series = $2",
    )
    .bind(job)
    .bind(series)
    .bind(&delivery.message_id)
    .bind(delivery.body.as_bytes())
    .bind(delivery.receive_count)
    .execute(&mut *connection)
    .await?;
    sqlx::query(
        "update jobs set state = 'failed', ended_at = clock_timestamp()
         where id = $1 and state = 'pending'",
    )
    .bind(job)
    .execute(connection)
    .await
    .map(|_| ())
}
