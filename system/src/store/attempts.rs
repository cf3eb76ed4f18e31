//! The `attempts` table. Each time a worker receives a message, it adds a row before it processes
//! the message.
//!
//! That worker is the attempt's *owner*. The attempt is *open* until its outcome is recorded.

use sqlx::PgConnection;
use uuid::Uuid;

use super::dependencies::Dependency;
use super::{Context, Store, StoreError};

/// Identifies an attempt by the SQS `MessageId` and the attempt number. Attempts are numbered from
/// 1 for each message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AttemptKey {
    pub(crate) message_id: String,
    pub(crate) number: i32,
}

/// A received message for which an attempt will be recorded.
pub(crate) struct Received<'a> {
    /// A unique ID for this receive, which makes the insert idempotent.
    pub(crate) delivery: Uuid,
    pub(crate) message_id: &'a str,
    pub(crate) receive_count: Option<i32>,
}

/// The result of an update that requires an open attempt with a live owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepOutcome {
    /// The update is committed.
    Applied,
    /// The update was not applied, because the owner lost its lock or lease. The attempt is still
    /// open.
    LeaseLost,
    /// The update was not applied, because the attempt has already been closed.
    Superseded,
}

/// The outcome of an attempt that ended without committing a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AttemptOutcome {
    /// The value for `attempts.state`.
    pub(crate) state: &'static str,
    /// Whether the attempt counts toward the attempt limit.
    pub(crate) counted: bool,
    pub(crate) reason: &'static str,
    pub(crate) diagnostics: String,
}

impl Store {
    /// Records an attempt for each message in one transaction. Returns the attempt numbers in the
    /// order of `batch`.
    pub(crate) async fn record_attempts(
        &self,
        incarnation: Uuid,
        batch: &[Received<'_>],
    ) -> Result<Vec<i32>, StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            for received in batch {
                sqlx::query(
                    "insert into attempts (message_id, number, delivery, incarnation, receive_count)
                     select $1, coalesce(max(number), 0) + 1, $2, $3, $4
                     from attempts where message_id = $1
                     on conflict (delivery) do nothing",
                )
                .bind(received.message_id)
                .bind(received.delivery)
                .bind(incarnation)
                .bind(received.receive_count)
                .execute(&mut *transaction)
                .await?;
            }
            let mut numbers = Vec::with_capacity(batch.len());
            for received in batch {
                let number = sqlx::query_scalar("select number from attempts where delivery = $1")
                    .bind(received.delivery)
                    .fetch_one(&mut *transaction)
                    .await?;
                numbers.push(number);
            }
            transaction.commit().await?;
            Ok(numbers)
        })
        .await
        .context("record attempts")
    }

    /// Records that the document was read and the parser is about to run.
    ///
    /// Also marks the document store as healthy if earlier reads had failed.
    pub(crate) async fn enter_processing(
        &self,
        attempt: &AttemptKey,
    ) -> Result<StepOutcome, StoreError> {
        self.with_timeout(async {
            let entered = sqlx::query(
                "with recovered as (
                     update dependencies set failing = false, outage = false, last_success_at = clock_timestamp(),
                         outage_ended_at = case when outage then clock_timestamp() else outage_ended_at end
                     where name = $3 and failing)
                 update attempts set stage = 'processing'
                 where message_id = $1 and number = $2 and state = 'started' and may_act(incarnation)",
            )
            .bind(&attempt.message_id)
            .bind(attempt.number)
            .bind(Dependency::DocumentStore.name())
            .execute(&self.pool)
            .await?;
            if entered.rows_affected() == 1 {
                return Ok(StepOutcome::Applied);
            }
            self.diagnose_rejection(attempt).await
        })
        .await
        .context("record a stage")
    }

    /// Closes an attempt without starting it.
    pub(crate) async fn step_back(
        &self,
        attempt: &AttemptKey,
        reason: &str,
    ) -> Result<(), StoreError> {
        self.with_timeout(async {
            let mut connection = self.pool.acquire().await?;
            step_back(&mut connection, attempt, reason).await
        })
        .await
        .context("step back from an attempt")
    }

    /// Ends an open attempt. Does nothing if another process has already closed it.
    pub(crate) async fn end_attempt(
        &self,
        attempt: &AttemptKey,
        outcome: &AttemptOutcome,
    ) -> Result<(), StoreError> {
        self.with_timeout(async {
            sqlx::query(
                "update attempts set state = $3, counted = $4, reason = $5, diagnostics = $6,
                     ended_at = clock_timestamp()
                 where message_id = $1 and number = $2 and state in ('received', 'started')",
            )
            .bind(&attempt.message_id)
            .bind(attempt.number)
            .bind(outcome.state)
            .bind(outcome.counted)
            .bind(outcome.reason)
            .bind(replace_nul(&outcome.diagnostics))
            .execute(&self.pool)
            .await
        })
        .await
        .map(|_| ())
        .context("end an attempt")
    }

    /// Determines why an update was rejected: the owner lost its lease, or the attempt is closed.
    pub(super) async fn diagnose_rejection(
        &self,
        attempt: &AttemptKey,
    ) -> Result<StepOutcome, sqlx::Error> {
        let open: bool = sqlx::query_scalar(
            "select state = 'started' from attempts where message_id = $1 and number = $2",
        )
        .bind(&attempt.message_id)
        .bind(attempt.number)
        .fetch_one(&self.pool)
        .await?;
        Ok(if open {
            StepOutcome::LeaseLost
        } else {
            StepOutcome::Superseded
        })
    }
}

/// Closes an attempt without starting it, in the caller's transaction.
pub(super) async fn step_back(
    connection: &mut PgConnection,
    attempt: &AttemptKey,
    reason: &str,
) -> Result<(), sqlx::Error> {
    sqlx::query(
        "update attempts set state = 'stepped_back', reason = $3, ended_at = clock_timestamp()
         where message_id = $1 and number = $2 and state in ('received', 'started')",
    )
    .bind(&attempt.message_id)
    .bind(attempt.number)
    .bind(reason)
    .execute(connection)
    .await
    .map(|_| ())
}

/// Replaces NUL characters, which PostgreSQL cannot store in text.
pub(super) fn replace_nul(text: &str) -> String {
    text.replace('\0', "\u{fffd}")
}
