//! Moves jobs and messages to quarantine. Used by both the worker and the reconciler.

use std::time::Duration;

use uuid::Uuid;

use crate::config;
use crate::documents::{DocumentError, DocumentStore};
use crate::queue::Delivery;
use crate::store::attempts::AttemptKey;
use crate::store::quarantine::{NewRecord, RecordOutcome};
use crate::store::{Store, StoreError};

/// The result of trying to quarantine a job or message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuarantineOutcome {
    /// The record is committed, possibly by another process.
    Done,
    /// The quarantine record must include a copy of the document, but the document store is
    /// temporarily unavailable. Try again when the message is next received.
    Deferred,
    /// Nothing was quarantined, because all workers have been told to stop. The message stays in
    /// its queue.
    Stopped,
    /// Nothing was quarantined, because one of the job's failures no longer counts toward the
    /// attempt limit. The job is evaluated again when its message is next received.
    Stale,
}

/// The reason for quarantining a job.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grounds {
    pub(crate) label: &'static str,
    /// The failure count that led to this decision.
    pub(crate) failures: i64,
}

/// The clients and limits needed to write quarantine records.
pub(crate) struct Quarantine<'a> {
    pub(crate) store: &'a Store,
    pub(crate) documents: &'a DocumentStore,
    pub(crate) limits: config::Quarantine,
}

/// How many times to try writing a quarantine record. If every try fails, all workers are stopped.
const MAX_TRIES: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl Quarantine<'_> {
    /// Quarantines a job together with a copy of its document.
    pub(crate) async fn add_job(
        &self,
        delivery: &Delivery,
        job: Uuid,
        grounds: Grounds,
        document: &str,
    ) -> Result<QuarantineOutcome, StoreError> {
        let read = self.documents.read(document).await;
        let mut record = new_record(delivery, grounds.label, "");
        record.failures = grounds.failures;
        let read_error;
        match &read {
            Ok(document) => {
                record.content = &document.content;
                record.media_type = Some(&document.media_type);
            }
            Err(error @ DocumentError::Rejected(_)) => {
                read_error = error.to_string();
                record.diagnostics = &read_error;
            }
            Err(error) => {
                tracing::warn!(%job, "cannot quarantine the job yet: {error}");
                return Ok(QuarantineOutcome::Deferred);
            }
        }
        self.write_with_retry(|| self.store.quarantine_job(job, &record, self.limits))
            .await
    }

    /// Quarantines a message that has no known job, and ends `attempt` if there is one.
    pub(crate) async fn add_message(
        &self,
        delivery: &Delivery,
        attempt: Option<&AttemptKey>,
        label: &'static str,
        reason: &str,
    ) -> Result<QuarantineOutcome, StoreError> {
        let record = new_record(delivery, label, reason);
        self.write_with_retry(|| self.store.quarantine_message(attempt, &record, self.limits))
            .await
    }

    /// Writes a record, retrying on errors.
    ///
    /// Stops all workers if the write keeps failing while the database is reachable, because
    /// continuing would lose messages.
    async fn write_with_retry<F>(
        &self,
        mut write: impl FnMut() -> F,
    ) -> Result<QuarantineOutcome, StoreError>
    where
        F: Future<Output = Result<RecordOutcome, StoreError>>,
    {
        let mut tries = 0;
        loop {
            match write().await {
                Ok(RecordOutcome::Written) => return Ok(QuarantineOutcome::Done),
                Ok(RecordOutcome::Stale) => return Ok(QuarantineOutcome::Stale),
                Ok(RecordOutcome::Stopped) => {
                    tracing::error!("the fleet is stopped; see `operator status`");
                    return Ok(QuarantineOutcome::Stopped);
                }
                Err(error) => tracing::warn!("{}", crate::error_chain(error)),
            }
            if self.store.ping().await.is_ok() {
                tries += 1;
            }
            if tries >= MAX_TRIES {
                let reason = "quarantine refuses writes";
                self.store.retry(|| self.store.stop_fleet(reason)).await?;
                tracing::error!("{reason}: the fleet is stopped");
                return Ok(QuarantineOutcome::Stopped);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

fn new_record<'a>(
    delivery: &'a Delivery,
    label: &'static str,
    diagnostics: &'a str,
) -> NewRecord<'a> {
    NewRecord {
        message_id: &delivery.message_id,
        label,
        body: delivery.body.as_bytes(),
        content: delivery.body.as_bytes(),
        media_type: None,
        diagnostics,
        failures: 0,
    }
}
