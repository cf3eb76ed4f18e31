//! Creates jobs and reads their status.

use serde_json::Value;
use sqlx::PgConnection;
use uuid::Uuid;

use super::{Context, Store, StoreError};
use crate::message;

/// The result of a submission.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Submitted {
    /// A job and its outbox row were created.
    New(Uuid),
    /// An identical request already created this job.
    Existing(Uuid),
    /// The idempotency key was already used for a different request.
    Conflict,
}

/// A job's status, as reported to clients.
pub(crate) struct Status {
    pub(crate) state: String,
    pub(crate) label: Option<String>,
    pub(crate) text: Option<String>,
    /// A summary of the failure, if the job is `failed`.
    pub(crate) error: Option<String>,
    pub(crate) metadata: Option<Value>,
}

from_row!(Status: state, label, text, error, metadata);

impl Store {
    /// Creates a job and its outbox row in one transaction, or returns the existing job for `key`.
    ///
    /// If concurrent requests use the same key, a unique index makes the later requests wait until
    /// the first one commits.
    pub(crate) async fn submit(
        &self,
        key: &str,
        hash: &[u8],
        document: &str,
        metadata: Option<&Value>,
    ) -> Result<Submitted, StoreError> {
        self.with_timeout(async {
            let job = Uuid::now_v7();
            let mut transaction = self.pool.begin().await?;
            if let Some(existing) = find_by_key(&mut transaction, key, hash).await? {
                return Ok(existing);
            }
            let inserted = sqlx::query(
                "insert into jobs (id, request_key, request_hash, document, metadata)
                 values ($1, $2, $3, $4, $5) on conflict (request_key) do nothing",
            )
            .bind(job)
            .bind(key)
            .bind(hash)
            .bind(document)
            .bind(metadata)
            .execute(&mut *transaction)
            .await?;
            if inserted.rows_affected() == 0 {
                return find_by_key(&mut transaction, key, hash)
                    .await?
                    .ok_or(sqlx::Error::RowNotFound);
            }
            sqlx::query("insert into outbox (job_id, body) values ($1, $2)")
                .bind(job)
                .bind(message::body(job))
                .execute(&mut *transaction)
                .await?;
            transaction.commit().await?;
            Ok(Submitted::New(job))
        })
        .await
        .context("record the job")
    }

    pub(crate) async fn status(&self, job: Uuid) -> Result<Option<Status>, StoreError> {
        self.with_timeout(async {
            sqlx::query_as(
                "select j.state, j.label, r.text, f.summary as error, j.metadata
                 from jobs j left join results r on r.job_id = j.id
                 left join failures f on f.job_id = j.id and f.series = j.series
                 where j.id = $1",
            )
            .bind(job)
            .fetch_optional(&self.pool)
            .await
        })
        .await
        .context("read the job")
    }
}

async fn find_by_key(
    connection: &mut PgConnection,
    key: &str,
    hash: &[u8],
) -> Result<Option<Submitted>, sqlx::Error> {
    let row: Option<(Uuid, Vec<u8>)> =
        sqlx::query_as("select id, request_hash from jobs where request_key = $1")
            .bind(key)
            .fetch_optional(connection)
            .await?;
    Ok(row.map(|(job, existing)| {
        if existing == hash {
            Submitted::Existing(job)
        } else {
            Submitted::Conflict
        }
    }))
}
