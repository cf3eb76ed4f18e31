//! Tracks each job's write to the external service. Before a worker sends the request, it records
//! its *intent* to do so. Afterward, it records the outcome.

use uuid::Uuid;

use super::attempts::{AttemptKey, StepOutcome, replace_nul};
use super::dependencies::{Dependency, record_success};
use super::{Context, Store, StoreError};

/// A definite outcome of an external write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KnownOutcome {
    Performed,
    NotPerformed,
}

impl KnownOutcome {
    fn state(self) -> &'static str {
        match self {
            Self::Performed => "performed",
            Self::NotPerformed => "not_performed",
        }
    }
}

impl Store {
    /// Records the intent to write, along with the extracted text. This succeeds only if the
    /// attempt is still open and the worker's lease is valid.
    ///
    /// Send the request only if this returns `Applied`.
    pub(crate) async fn record_intent(
        &self,
        attempt: &AttemptKey,
        job: Uuid,
        text: &str,
    ) -> Result<StepOutcome, StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            let intended = sqlx::query(
                "insert into external_writes as w (job_id, state, message_id, number, text)
                 select a.job_id, 'intended', a.message_id, a.number, $4
                 from attempts a
                 where a.message_id = $1 and a.number = $2 and a.job_id = $3 and a.state = 'started'
                   and may_act(a.incarnation)
                 for update of a
                 on conflict (job_id) do update
                 set state = 'intended', message_id = excluded.message_id, number = excluded.number,
                     text = excluded.text, answer = null, intended_at = clock_timestamp(), answered_at = null
                 where w.state = 'not_performed'
                    or (w.state = 'intended' and w.message_id = $1 and w.number = $2)",
            )
            .bind(&attempt.message_id)
            .bind(attempt.number)
            .bind(job)
            .bind(replace_nul(text))
            .execute(&mut *transaction)
            .await?;
            if intended.rows_affected() == 0 {
                transaction.rollback().await?;
                return self.diagnose_rejection(attempt).await;
            }
            sqlx::query(
                "update attempts set stage = 'external-intended' where message_id = $1 and number = $2",
            )
            .bind(&attempt.message_id)
            .bind(attempt.number)
            .execute(&mut *transaction)
            .await?;
            transaction.commit().await?;
            Ok(StepOutcome::Applied)
        })
        .await
        .context("record the intent of an external write")
    }

    /// Records the external service's response to a write. This succeeds only if the attempt is
    /// still open and the worker's lease is valid.
    pub(crate) async fn record_response(
        &self,
        attempt: &AttemptKey,
        job: Uuid,
        outcome: KnownOutcome,
        response: &str,
    ) -> Result<StepOutcome, StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            let recorded = sqlx::query(
                "update external_writes w set state = $4, answer = $5, answered_at = clock_timestamp()
                 from attempts a
                 where w.job_id = $3 and w.message_id = $1 and w.number = $2 and w.state in ('intended', $4)
                   and a.message_id = $1 and a.number = $2 and a.state = 'started' and may_act(a.incarnation)",
            )
            .bind(&attempt.message_id)
            .bind(attempt.number)
            .bind(job)
            .bind(outcome.state())
            .bind(replace_nul(response))
            .execute(&mut *transaction)
            .await?;
            if recorded.rows_affected() == 0 {
                transaction.rollback().await?;
                return self.diagnose_rejection(attempt).await;
            }
            if outcome == KnownOutcome::Performed {
                record_success(&mut transaction, Dependency::ExternalService).await?;
                sqlx::query(
                    "update attempts set stage = 'external-performed' where message_id = $1 and number = $2",
                )
                .bind(&attempt.message_id)
                .bind(attempt.number)
                .execute(&mut *transaction)
                .await?;
            }
            transaction.commit().await?;
            Ok(StepOutcome::Applied)
        })
        .await
        .context("record the external service's response")
    }

    /// Marks the write's outcome as unknown and ends the attempt. The write is never retried.
    pub(crate) async fn record_unknown_outcome(
        &self,
        attempt: &AttemptKey,
        job: Uuid,
        reason: &str,
    ) -> Result<(), StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            sqlx::query(
                "update external_writes set state = 'unknown', answer = $4
                 where job_id = $3 and message_id = $1 and number = $2 and state = 'intended'",
            )
            .bind(&attempt.message_id)
            .bind(attempt.number)
            .bind(job)
            .bind(replace_nul(reason))
            .execute(&mut *transaction)
            .await?;
            sqlx::query(
                "update attempts set state = 'outcome_unknown', counted = true, reason = 'outcome unknown',
                     diagnostics = $3, ended_at = clock_timestamp()
                 where message_id = $1 and number = $2 and state = 'started'",
            )
            .bind(&attempt.message_id)
            .bind(attempt.number)
            .bind(replace_nul(reason))
            .execute(&mut *transaction)
            .await?;
            transaction.commit().await
        })
        .await
        .context("record an unknown outcome")
    }

    /// Stores a response that arrived after its attempt was closed, so that an operator can review
    /// it.
    pub(crate) async fn record_evidence(
        &self,
        attempt: &AttemptKey,
        job: Uuid,
        description: &str,
    ) -> Result<(), StoreError> {
        self.with_timeout(async {
            sqlx::query(
                "insert into evidence (job_id, message_id, number, what) values ($1, $2, $3, $4)",
            )
            .bind(job)
            .bind(&attempt.message_id)
            .bind(attempt.number)
            .bind(replace_nul(description))
            .execute(&self.pool)
            .await
        })
        .await
        .map(|_| ())
        .context("store evidence")
    }
}
