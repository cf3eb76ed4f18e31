//! Protects against message bodies that crash the decoder.
//!
//! If a worker crashes before it has decoded the body, the job ID is unknown. Such crashes are
//! therefore counted per SQS `MessageId`. Once the count reaches the attempt limit, the body is not
//! decoded again.

use uuid::Uuid;

use super::{Context, Store, StoreError};

/// Whether a message body may be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DecodeCheck {
    Allowed,
    /// Decoding is not allowed, but the job ID was found by looking up the `MessageId` in the
    /// outbox.
    KnownJob(Uuid),
    /// Decoding is not allowed, and the job is unknown.
    UnknownJob,
}

impl Store {
    /// Checks whether the body of this message may be decoded. Decoding is not allowed once workers
    /// have crashed `limit` times between receiving the message and starting its job.
    ///
    /// The count includes the most recent crash, because a worker closes the attempts of dead
    /// workers before it records its own attempt.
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
