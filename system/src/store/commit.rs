//! Commits a job's result and updates the job and its attempt, all in one transaction.

use uuid::Uuid;

use super::attempts::{AttemptKey, StepOutcome, replace_nul};
use super::{Context, Store, StoreError};

impl Store {
    /// Commits the result, provided that the job is pending, the attempt is still open and the
    /// worker's lease is valid.
    ///
    /// Set `is_retry` if an earlier call failed. That call may still have committed, so this
    /// function checks first.
    pub(crate) async fn commit_result(
        &self,
        attempt: &AttemptKey,
        job: Uuid,
        text: &str,
        is_retry: bool,
    ) -> Result<StepOutcome, StoreError> {
        self.with_timeout(async {
            if is_retry && self.is_committed(attempt).await? {
                return Ok(StepOutcome::Applied);
            }
            let mut transaction = self.pool.begin().await?;
            let finished = sqlx::query(
                "update jobs set state = 'succeeded', ended_at = clock_timestamp()
                 where id = $1 and state = 'pending'",
            )
            .bind(job)
            .execute(&mut *transaction)
            .await?;
            let ended = sqlx::query(
                "update attempts set state = 'succeeded', stage = 'committed', ended_at = clock_timestamp()
                 where message_id = $1 and number = $2 and state = 'started' and may_act(incarnation)",
            )
            .bind(&attempt.message_id)
            .bind(attempt.number)
            .execute(&mut *transaction)
            .await?;
            if ended.rows_affected() == 0 {
                transaction.rollback().await?;
                return self.diagnose_rejection(attempt).await;
            }
            if finished.rows_affected() == 0 {
                transaction.rollback().await?;
                return Ok(StepOutcome::Superseded);
            }
            sqlx::query(
                "insert into results (job_id, text, message_id, number) values ($1, $2, $3, $4)",
            )
            .bind(job)
            .bind(replace_nul(text))
            .bind(&attempt.message_id)
            .bind(attempt.number)
            .execute(&mut *transaction)
            .await?;
            transaction.commit().await?;
            Ok(StepOutcome::Applied)
        })
        .await
        .context("commit a result")
    }

    async fn is_committed(&self, attempt: &AttemptKey) -> Result<bool, sqlx::Error> {
        sqlx::query_scalar(
            "select state = 'succeeded' from attempts where message_id = $1 and number = $2",
        )
        .bind(&attempt.message_id)
        .bind(attempt.number)
        .fetch_one(&self.pool)
        .await
    }
}
