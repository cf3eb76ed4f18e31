//! Queries for operator commands. Quarantine records are never deleted, and every change is logged
//! in the `operator_actions` table.

use serde_json::Value;
use sqlx::PgConnection;
use time::OffsetDateTime;
use uuid::Uuid;

use super::{Context, Store, StoreError};
use crate::message;

/// A quarantine record without its content or history.
#[derive(serde::Serialize)]
pub(crate) struct Summary {
    pub(crate) job_id: Option<Uuid>,
    pub(crate) message_id: String,
    pub(crate) label: String,
    pub(crate) counted: i32,
    pub(crate) last_stage: Option<String>,
    #[serde(with = "time::serde::rfc3339")]
    pub(crate) quarantined_at: OffsetDateTime,
    pub(crate) cause: Option<String>,
    pub(crate) resolution: Option<String>,
    #[serde(with = "time::serde::rfc3339::option")]
    pub(crate) replayed_at: Option<OffsetDateTime>,
}

from_row!(
    Summary: job_id, message_id, label, counted, last_stage, quarantined_at, cause, resolution, replayed_at
);

/// A complete quarantine record.
pub(crate) struct Record {
    pub(crate) summary: Summary,
    pub(crate) body: Vec<u8>,
    pub(crate) content: Vec<u8>,
    pub(crate) media_type: Option<String>,
    pub(crate) diagnostics: Option<String>,
    pub(crate) checked: Option<String>,
    pub(crate) attempts: Value,
    pub(crate) evidence: Value,
}

from_row!(
    Record: body, content, media_type, diagnostics, checked, attempts, evidence; summary = Summary::from_row
);

/// The reason why an operator command was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// No quarantine record has this ID.
    NotInQuarantine,
    /// The latest record has already been replayed or resolved.
    AlreadyClosed,
    /// A replay requires a recorded cause.
    NoCause,
    /// The external write may have been performed. Before a replay, an operator must confirm that
    /// it was not, with `resolve not-done`.
    NotResolved,
    /// The job was resolved as done, so it cannot be replayed.
    Done,
    /// The record is for a message that has no job.
    NoJob,
}

/// The result of an operator command.
pub(crate) type CommandResult = Result<(), Rejection>;

/// The fields of a job's latest quarantine record that determine which commands are allowed.
struct LatestRecord {
    id: i64,
    job_id: Option<Uuid>,
    label: String,
    cause: Option<String>,
    resolution: Option<String>,
    replayed: bool,
}

from_row!(LatestRecord: id, job_id, label, cause, resolution, replayed);

impl LatestRecord {
    fn check_replay(&self) -> CommandResult {
        if self.replayed {
            return Err(Rejection::AlreadyClosed);
        }
        if self.resolution.as_deref() == Some("done") {
            return Err(Rejection::Done);
        }
        if self.cause.is_none() {
            return Err(Rejection::NoCause);
        }
        if self.label == "outcome unknown" && self.resolution.is_none() {
            return Err(Rejection::NotResolved);
        }
        Ok(())
    }

    fn check_resolve(&self) -> CommandResult {
        if self.replayed || self.resolution.is_some() {
            return Err(Rejection::AlreadyClosed);
        }
        Ok(())
    }
}

impl Store {
    /// Returns all quarantine records, oldest first.
    pub(crate) async fn quarantined(&self) -> Result<Vec<Summary>, StoreError> {
        self.with_timeout(async {
            sqlx::query_as(
                "select job_id, message_id, label, counted, last_stage, quarantined_at, cause,
                        resolution, replayed_at
                 from quarantine order by id",
            )
            .fetch_all(&self.pool)
            .await
        })
        .await
        .context("list quarantine records")
    }

    /// Returns the latest record for a job ID or `MessageId`.
    pub(crate) async fn record(&self, subject: &str) -> Result<Option<Record>, StoreError> {
        self.with_timeout(async {
            sqlx::query_as(
                "select q.job_id, q.message_id, q.label, q.counted, q.last_stage, q.quarantined_at,
                        q.cause, q.resolution, q.replayed_at, q.body, q.content, q.media_type,
                        q.diagnostics, q.checked, q.attempts,
                        coalesce((select jsonb_agg(to_jsonb(e) - 'id' order by e.id)
                                  from evidence e where e.job_id = q.job_id), '[]') as evidence
                 from quarantine q where q.job_id::text = $1 or q.message_id = $1
                 order by q.id desc limit 1",
            )
            .bind(subject)
            .fetch_optional(&self.pool)
            .await
        })
        .await
        .context("read a quarantine record")
    }

    /// Stores an operator's explanation of why the job failed.
    pub(crate) async fn record_cause(
        &self,
        subject: &str,
        cause: &str,
    ) -> Result<CommandResult, StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            let Some(latest) = lock_latest_record(&mut transaction, subject).await? else {
                return Ok(Err(Rejection::NotInQuarantine));
            };
            sqlx::query("update quarantine set cause = $2, cause_at = now() where id = $1")
                .bind(latest.id)
                .bind(cause)
                .execute(&mut *transaction)
                .await?;
            log_action(&mut transaction, latest.job_id, "cause", cause).await?;
            transaction.commit().await?;
            Ok(Ok(()))
        })
        .await
        .context("record a cause")
    }

    /// Records that the external write was performed, and completes the job. The job's result is
    /// set to the extracted text, which the worker saved before it attempted the write.
    pub(crate) async fn resolve_done(
        &self,
        subject: &str,
        checked: &str,
    ) -> Result<CommandResult, StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            let (latest, job) = match lock_job_record(&mut transaction, subject).await? {
                Ok(found) => found,
                Err(rejection) => return Ok(Err(rejection)),
            };
            if let Err(rejection) = latest.check_resolve() {
                return Ok(Err(rejection));
            }
            record_resolution(&mut transaction, &latest, "done", checked).await?;
            sqlx::query(
                "update external_writes set state = 'performed', answer = 'checked by an operator'
                 where job_id = $1",
            )
            .bind(job)
            .execute(&mut *transaction)
            .await?;
            sqlx::query(
                "insert into results (job_id, text)
                 select $1, (select text from external_writes where job_id = $1)",
            )
            .bind(job)
            .execute(&mut *transaction)
            .await?;
            sqlx::query(
                "update jobs set state = 'succeeded', label = null, ended_at = clock_timestamp()
                 where id = $1 and state = 'quarantined'",
            )
            .bind(job)
            .execute(&mut *transaction)
            .await?;
            transaction.commit().await?;
            Ok(Ok(()))
        })
        .await
        .context("resolve a job as done")
    }

    /// Records that the external write was not performed, which allows a replay.
    pub(crate) async fn resolve_not_done(
        &self,
        subject: &str,
        checked: &str,
    ) -> Result<CommandResult, StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            let (latest, job) = match lock_job_record(&mut transaction, subject).await? {
                Ok(found) => found,
                Err(rejection) => return Ok(Err(rejection)),
            };
            if let Err(rejection) = latest.check_resolve() {
                return Ok(Err(rejection));
            }
            record_resolution(&mut transaction, &latest, "not done", checked).await?;
            sqlx::query(
                "update external_writes set state = 'not_performed', answer = 'checked by an operator'
                 where job_id = $1 and state in ('intended', 'unknown')",
            )
            .bind(job)
            .execute(&mut *transaction)
            .await?;
            transaction.commit().await?;
            Ok(Ok(()))
        })
        .await
        .context("resolve a job as not done")
    }

    /// Enqueues the job again through the outbox.
    ///
    /// The job starts a new series of attempts, so its attempt count is 0 again. Earlier attempts
    /// and records are kept.
    pub(crate) async fn replay(&self, subject: &str) -> Result<CommandResult, StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            let (latest, job) = match lock_job_record(&mut transaction, subject).await? {
                Ok(found) => found,
                Err(rejection) => return Ok(Err(rejection)),
            };
            if let Err(rejection) = latest.check_replay() {
                return Ok(Err(rejection));
            }
            sqlx::query("update quarantine set replayed_at = now() where id = $1")
                .bind(latest.id)
                .execute(&mut *transaction)
                .await?;
            sqlx::query(
                "update jobs set state = 'pending', label = null, ended_at = null, series = series + 1
                 where id = $1 and state = 'quarantined'",
            )
            .bind(job)
            .execute(&mut *transaction)
            .await?;
            sqlx::query("insert into outbox (job_id, body) values ($1, $2)")
                .bind(job)
                .bind(message::body(job))
                .execute(&mut *transaction)
                .await?;
            log_action(&mut transaction, Some(job), "replay", "").await?;
            transaction.commit().await?;
            Ok(Ok(()))
        })
        .await
        .context("replay a job")
    }
}

/// Locks and returns the latest record for `subject`.
///
/// Locks the job's row first, as all other transactions do, to avoid deadlocks.
async fn lock_latest_record(
    connection: &mut PgConnection,
    subject: &str,
) -> Result<Option<LatestRecord>, sqlx::Error> {
    sqlx::query("select 1 from jobs where id::text = $1 for no key update")
        .bind(subject)
        .execute(&mut *connection)
        .await?;
    sqlx::query_as(
        "select id, job_id, label, cause, resolution, replayed_at is not null as replayed
         from quarantine where job_id::text = $1 or (job_id is null and message_id = $1)
         order by id desc limit 1 for update",
    )
    .bind(subject)
    .fetch_optional(connection)
    .await
}

async fn lock_job_record(
    connection: &mut PgConnection,
    subject: &str,
) -> Result<Result<(LatestRecord, Uuid), Rejection>, sqlx::Error> {
    Ok(match lock_latest_record(connection, subject).await? {
        None => Err(Rejection::NotInQuarantine),
        Some(latest) => match latest.job_id {
            Some(job) => Ok((latest, job)),
            None => Err(Rejection::NoJob),
        },
    })
}

async fn record_resolution(
    connection: &mut PgConnection,
    latest: &LatestRecord,
    resolution: &str,
    checked: &str,
) -> Result<(), sqlx::Error> {
    sqlx::query(
        "update quarantine set resolution = $2, checked = $3, resolved_at = now() where id = $1",
    )
    .bind(latest.id)
    .bind(resolution)
    .bind(checked)
    .execute(&mut *connection)
    .await?;
    log_action(
        connection,
        latest.job_id,
        &format!("resolve {resolution}"),
        checked,
    )
    .await
}

async fn log_action(
    connection: &mut PgConnection,
    job: Option<Uuid>,
    action: &str,
    note: &str,
) -> Result<(), sqlx::Error> {
    sqlx::query("insert into operator_actions (job_id, action, note) values ($1, $2, $3)")
        .bind(job)
        .bind(action)
        .bind(note)
        .execute(connection)
        .await
        .map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(label: &str) -> LatestRecord {
        LatestRecord {
            id: 1,
            job_id: Some(Uuid::nil()),
            label: label.into(),
            cause: Some("found".into()),
            resolution: None,
            replayed: false,
        }
    }

    #[test]
    fn replay_requires_cause() {
        assert_eq!(record("attempt limit").check_replay(), Ok(()));
        let unexplained = LatestRecord {
            cause: None,
            ..record("attempt limit")
        };
        assert_eq!(unexplained.check_replay(), Err(Rejection::NoCause));
    }

    #[test]
    fn replay_of_unknown_outcome_requires_not_done() {
        assert_eq!(
            record("outcome unknown").check_replay(),
            Err(Rejection::NotResolved)
        );
        let not_done = LatestRecord {
            resolution: Some("not done".into()),
            ..record("outcome unknown")
        };
        assert_eq!(not_done.check_replay(), Ok(()));
        let done = LatestRecord {
            resolution: Some("done".into()),
            ..record("outcome unknown")
        };
        assert_eq!(done.check_replay(), Err(Rejection::Done));
    }

    #[test]
    fn replayed_record_is_closed() {
        let replayed = LatestRecord {
            replayed: true,
            ..record("attempt limit")
        };
        assert_eq!(replayed.check_replay(), Err(Rejection::AlreadyClosed));
        assert_eq!(replayed.check_resolve(), Err(Rejection::AlreadyClosed));
    }
}
