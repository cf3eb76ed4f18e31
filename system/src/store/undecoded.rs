//! Protects against message bodies that crash the decoder.
//!
//! An attempt that crashes before decoding has no job, so it is counted by `MessageId`. Once the
//! count reaches the limit, the body is not decoded again.

use uuid::Uuid;

use super::{Purpose, Store, StoreError};

/// Whether a message body may be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unread {
    MayBeRead,
    /// Decoding is not allowed, but the outbox identifies the job.
    Of(Uuid),
    /// Decoding is not allowed, and the job is unknown.
    OfNobody,
}

impl Store {
    /// Allows decoding if fewer than `limit` attempts of this message crashed before they started.
    ///
    /// The count is current for a worker, which closes dead attempts before it records a receive.
    pub(crate) async fn unread(&self, message_id: &str, limit: u32) -> Result<Unread, StoreError> {
        self.limit(async {
            let (deaths, job): (i64, Option<Uuid>) = sqlx::query_as(
                "select (select count(*) from attempts where message_id = $1 and counted
                           and state = 'died' and stage = 'attempt-recorded'),
                        (select job_id from outbox where message_id = $1 limit 1)",
            )
            .bind(message_id)
            .fetch_one(&self.pool)
            .await?;
            Ok(match job {
                _ if deaths < i64::from(limit) => Unread::MayBeRead,
                Some(job) => Unread::Of(job),
                None => Unread::OfNobody,
            })
        })
        .await
        .to("ask whether a body was ever read")
    }
}
