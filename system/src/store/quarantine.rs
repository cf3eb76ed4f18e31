//! Writes quarantine records. Stops the *fleet* (all workers) if too many jobs are quarantined.

use sqlx::PgConnection;
use uuid::Uuid;

use super::attempts::{AttemptKey, replace_nul};
use super::fleet::stop;
use super::{Context, Store, StoreError};
use crate::config;

/// The quarantine percentage is checked only after this many jobs have finished.
const MIN_SAMPLE_SIZE: i64 = 10;

/// The result of trying to write a quarantine record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordOutcome {
    /// The record is committed, possibly by another process.
    Written,
    /// Nothing was quarantined, because the fleet is stopped.
    Stopped,
    /// Nothing was quarantined, because one of the job's failures no longer counts toward the
    /// attempt limit.
    Stale,
}

/// The contents of a new quarantine record.
pub(crate) struct NewRecord<'a> {
    pub(crate) message_id: &'a str,
    pub(crate) label: &'static str,
    /// The body of the queue message.
    pub(crate) body: &'a [u8],
    /// The exact bytes of the document, or the message body if there is no copy of a document.
    pub(crate) content: &'a [u8],
    pub(crate) media_type: Option<&'a str>,
    pub(crate) diagnostics: &'a str,
    /// The failure count that led to this decision.
    pub(crate) failures: i64,
}

impl Store {
    /// Writes a quarantine record for a pending job and marks the job as `quarantined`, in one
    /// transaction. Repeating the call does not create a second record.
    pub(crate) async fn quarantine_job(
        &self,
        job: Uuid,
        record: &NewRecord<'_>,
        limits: config::Quarantine,
    ) -> Result<RecordOutcome, StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            let series: Option<i32> = sqlx::query_scalar(
                "select series from jobs where id = $1 and state = 'pending' for no key update",
            )
            .bind(job)
            .fetch_optional(&mut *transaction)
            .await?;
            let Some(series) = series else {
                transaction.rollback().await?;
                return Ok(RecordOutcome::Written);
            };
            // Lock the failed attempts. Otherwise a worker that was wrongly declared dead could
            // renew its lease and remove them from the count before this record commits.
            let counted = sqlx::query(
                "select 1 from attempts where job_id = $1 and series = $2 and counted for update",
            )
            .bind(job)
            .bind(series)
            .execute(&mut *transaction)
            .await?;
            if i64::try_from(counted.rows_affected()).unwrap_or(i64::MAX) < record.failures {
                transaction.rollback().await?;
                return Ok(RecordOutcome::Stale);
            }
            if let Some(reason) = reason_to_stop(&mut transaction, limits).await? {
                stop(&mut transaction, reason).await?;
                transaction.commit().await?;
                return Ok(RecordOutcome::Stopped);
            }
            sqlx::query(
                "update jobs set state = 'quarantined', label = $2, ended_at = clock_timestamp()
                 where id = $1",
            )
            .bind(job)
            .bind(record.label)
            .execute(&mut *transaction)
            .await?;
            sqlx::query(
                "insert into quarantine (message_id, label, job_id, series, body, content, media_type,
                     diagnostics, counted, last_stage, attempts)
                 select $1, $2, $3, $4, $5, $6, $7, $8,
                     (select count(*) from attempts where job_id = $3 and series = $4 and counted),
                     (select stage from attempts where job_id = $3 and series = $4 and state <> 'stepped_back'
                      order by received_at desc limit 1),
                     coalesce((select jsonb_agg(to_jsonb(a) - 'delivery' order by received_at)
                               from attempts a where job_id = $3), '[]')",
            )
            .bind(record.message_id)
            .bind(record.label)
            .bind(job)
            .bind(series)
            .bind(record.body)
            .bind(record.content)
            .bind(record.media_type)
            .bind(replace_nul(record.diagnostics))
            .execute(&mut *transaction)
            .await?;
            transaction.commit().await?;
            Ok(RecordOutcome::Written)
        })
        .await
        .context("quarantine a job")
    }

    /// Writes a record for a message that has no known job, and ends `attempt` if there is one.
    pub(crate) async fn quarantine_message(
        &self,
        attempt: Option<&AttemptKey>,
        record: &NewRecord<'_>,
        limits: config::Quarantine,
    ) -> Result<RecordOutcome, StoreError> {
        self.with_timeout(async {
            let mut transaction = self.pool.begin().await?;
            // The limits apply only to new records. A message comes back if its delete was lost.
            let is_new: bool = sqlx::query_scalar(
                "select not exists (select 1 from quarantine where message_id = $1 and job_id is null)",
            )
            .bind(record.message_id)
            .fetch_one(&mut *transaction)
            .await?;
            if is_new && let Some(reason) = reason_to_stop(&mut transaction, limits).await? {
                stop(&mut transaction, reason).await?;
                transaction.commit().await?;
                return Ok(RecordOutcome::Stopped);
            }
            if let Some(attempt) = attempt {
                sqlx::query(
                    "update attempts set state = 'failed', counted = true, reason = $3, diagnostics = $4,
                         ended_at = clock_timestamp()
                     where message_id = $1 and number = $2 and state = 'received'",
                )
                .bind(&attempt.message_id)
                .bind(attempt.number)
                .bind(record.label)
                .bind(replace_nul(record.diagnostics))
                .execute(&mut *transaction)
                .await?;
            }
            sqlx::query(
                "insert into quarantine (message_id, label, body, content, diagnostics, counted, last_stage, attempts)
                 select $1, $2, $3, $3, $4,
                     (select count(*) from attempts where message_id = $1 and counted),
                     'attempt-recorded',
                     coalesce((select jsonb_agg(to_jsonb(a) - 'delivery' order by number)
                               from attempts a where message_id = $1), '[]')
                 on conflict do nothing",
            )
            .bind(record.message_id)
            .bind(record.label)
            .bind(record.body)
            .bind(replace_nul(record.diagnostics))
            .execute(&mut *transaction)
            .await?;
            transaction.commit().await?;
            Ok(RecordOutcome::Written)
        })
        .await
        .context("quarantine a message")
    }
}

/// Checks the quarantine limits. Returns a reason if the fleet must stop instead of adding a
/// record.
///
/// Locks the row in the `fleet` table, so that two workers cannot both pass the check and together
/// exceed a limit.
async fn reason_to_stop(
    connection: &mut PgConnection,
    limits: config::Quarantine,
) -> Result<Option<&'static str>, sqlx::Error> {
    let stopped: bool =
        sqlx::query_scalar("select stopped_reason is not null from fleet for update")
            .fetch_one(&mut *connection)
            .await?;
    if stopped {
        return Ok(Some("stopped"));
    }
    let (open, finished, quarantined): (i64, i64, i64) = sqlx::query_as(
        "select (select count(*) from quarantine
                 where resolution is distinct from 'done' and replayed_at is null),
                count(*),
                count(*) filter (where state = 'quarantined')
         from (select e.state, e.label
               from (select state, label, ended_at from jobs
                     union all
                     select 'quarantined', label, quarantined_at from quarantine where job_id is null) e
               where e.ended_at > (select brake_since from fleet)
               order by e.ended_at desc limit 50) recent",
    )
    .fetch_one(connection)
    .await?;
    let usage = Usage {
        open,
        finished,
        quarantined,
    };
    Ok(usage.reason_to_stop(limits))
}

/// The counts that are compared with the quarantine limits.
struct Usage {
    /// The number of records that have been neither replayed nor resolved as done.
    open: i64,
    /// The number of recently finished jobs and messages without a job, at most 50.
    finished: i64,
    /// How many of the `finished` were quarantined, with any label.
    quarantined: i64,
}

impl Usage {
    /// Returns the limit that prevents adding a record, if there is one.
    fn reason_to_stop(&self, limits: config::Quarantine) -> Option<&'static str> {
        if self.open >= i64::from(limits.quarantine_capacity) {
            return Some("quarantine full");
        }
        let share = i64::from(limits.quarantine_share);
        if self.finished >= MIN_SAMPLE_SIZE && self.quarantined * 100 > share * self.finished {
            return Some("quarantine rate too high");
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: config::Quarantine = config::Quarantine {
        quarantine_capacity: 100,
        quarantine_share: 20,
    };

    fn usage(open: i64, finished: i64, quarantined: i64) -> Usage {
        Usage {
            open,
            finished,
            quarantined,
        }
    }

    #[test]
    fn full_quarantine_stops() {
        assert_eq!(usage(99, 0, 0).reason_to_stop(LIMITS), None);
        let reason = usage(100, 0, 0).reason_to_stop(LIMITS);
        assert_eq!(reason, Some("quarantine full"));
    }

    #[test]
    fn brake_requires_ten_jobs_and_rate_above_threshold() {
        assert_eq!(usage(9, 9, 9).reason_to_stop(LIMITS), None);
        assert_eq!(usage(2, 10, 2).reason_to_stop(LIMITS), None);
        assert!(usage(3, 10, 3).reason_to_stop(LIMITS).is_some());
        assert!(usage(10, 10, 10).reason_to_stop(LIMITS).is_some());
    }

    #[test]
    fn brake_can_be_disabled() {
        let off = config::Quarantine {
            quarantine_share: 100,
            ..LIMITS
        };
        assert_eq!(usage(9, 50, 50).reason_to_stop(off), None);
    }
}
