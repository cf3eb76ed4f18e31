//! Protects against message bodies that crash the decoder.
//!
//! An attempt that crashes before decoding has no job, so it is counted by `MessageId`. Once the
//! count reaches the limit, the body is not decoded again.

use uuid::Uuid;

use super::{Context, Store, StoreError};

/// Whether a message body may be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DecodeCheck {
    Allowed,
    /// Decoding is not allowed, but the outbox identifies the job.
    KnownJob(Uuid),
    /// Decoding is not allowed, and the job is unknown.
    UnknownJob,
}

impl Store {
    /// Allows decoding if fewer than `limit` attempts of this message crashed before they started.
    ///
    /// The count is current for a worker, which closes dead attempts before it records a receive.
    pub(crate) async fn check_decode(
        &self,
        message_id: &str,
        limit: u32,
    ) -> Result<DecodeCheck, StoreError> {
        self.with_timeout(async {
            let (crashes, job): (i64, Option<Uuid>) = sqlx::query_as(
                "select (select count(*) from attempts where message_id = $1 and counted
                           and state = 'died' and stage = 'attempt-recorded'),
                        (select job_id from outbox where message_id = $1 limit 1)",
            )
            .bind(message_id)
            .fetch_one(&self.pool)
            .await?;
            Ok(match job {
                _ if crashes < i64::from(limit) => DecodeCheck::Allowed,
                Some(job) => DecodeCheck::KnownJob(job),
                None => DecodeCheck::UnknownJob,
            })
        })
        .await
        .context("count crashes during decoding")
    }
}
