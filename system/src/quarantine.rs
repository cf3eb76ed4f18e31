//! Moves jobs and messages to quarantine. Used by both the worker and the reconciler.

use std::time::Duration;

use uuid::Uuid;

use crate::config;
use crate::documents::{Document, DocumentError, DocumentStore};
use crate::probe::Probes;
use crate::queue::Delivery;
use crate::store::attempts::AttemptKey;
use crate::store::dependencies::Dependency;
use crate::store::downloads::{CopyStage, LastDownload};
use crate::store::quarantine::{NewRecord, RecordOutcome};
use crate::store::{Store, StoreError};

/// The result of trying to quarantine a job or message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuarantineOutcome {
    /// The record is committed, possibly by another process.
    Done,
    /// The document could not be copied into the record, but a later download may succeed. Try
    /// again when the message is next received.
    Deferred,
    /// Nothing was quarantined, because all workers have been told to stop. The message stays in
    /// its queue.
    Stopped,
    /// Nothing was quarantined, because one of the job's failures no longer counts toward the
    /// attempt limit. The job is evaluated again when its message is next received.
    Stale,
}

/// The result of trying to download a document for its quarantine record.
enum DocumentCopy {
    Made(Document),
    /// The record is written without the document, for this reason.
    Omitted(String),
    Deferred,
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
    /// The health probes, if this process may declare an outage.
    pub(crate) probes: Option<&'a Probes>,
    pub(crate) limits: config::Quarantine,
}

/// How many times to try writing a quarantine record. If every try fails, all workers are stopped.
const MAX_TRIES: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl Quarantine<'_> {
    /// Quarantines a job, together with a copy of its document if that can be read. `receive` is
    /// the attempt that has stepped back to do this.
    pub(crate) async fn add_job(
        &self,
        delivery: &Delivery,
        receive: &AttemptKey,
        job: Uuid,
        grounds: Grounds,
        document: &str,
    ) -> Result<QuarantineOutcome, StoreError> {
        let copy = self.copy(receive, job, document).await?;
        let mut record = new_record(delivery, grounds.label, "");
        record.failures = grounds.failures;
        let diagnostics;
        match &copy {
            DocumentCopy::Made(document) => {
                record.content = &document.content;
                record.media_type = Some(&document.media_type);
            }
            DocumentCopy::Omitted(reason) => {
                diagnostics = format!("the document `{document}` was not copied: {reason}");
                record.diagnostics = &diagnostics;
            }
            DocumentCopy::Deferred => return Ok(QuarantineOutcome::Deferred),
        }
        self.write_with_retry(|| self.store.quarantine_job(job, &record, self.limits))
            .await
    }

    /// Downloads the document for a record, unless its last download killed the process.
    async fn copy(
        &self,
        receive: &AttemptKey,
        job: Uuid,
        document: &str,
    ) -> Result<DocumentCopy, StoreError> {
        let store = self.store;
        let last = store.retry(|| store.last_download(job)).await?;
        if last == LastDownload::Crashed {
            let reason = "its last download ended in a crash";
            return Ok(DocumentCopy::Omitted(reason.into()));
        }
        store
            .retry(|| store.record_copy(receive, CopyStage::Running))
            .await?;
        let (stage, copy) = match self.documents.read(document).await {
            Ok(document) => (CopyStage::Done, DocumentCopy::Made(document)),
            Err(error) => {
                tracing::warn!(%job, "cannot copy the document: {error}");
                self.handle_failed_copy(&error, last).await?
            }
        };
        store.retry(|| store.record_copy(receive, stage)).await?;
        Ok(copy)
    }

    /// Decides whether to try a failed download again. An outage is waited out. Any other error gets
    /// at most one more receive, so that the message does not become a dead letter without a record.
    async fn handle_failed_copy(
        &self,
        error: &DocumentError,
        last: LastDownload,
    ) -> Result<(CopyStage, DocumentCopy), StoreError> {
        let dependency = Dependency::DocumentStore;
        if let Some(probes) = self.probes
            && !probes.is_healthy(dependency).await
        {
            self.store
                .retry(|| self.store.declare_outage(dependency))
                .await?;
            return Ok((CopyStage::Postponed, DocumentCopy::Deferred));
        }
        let may_pass = match error {
            DocumentError::Unavailable(_) | DocumentError::Throttled(_) => true,
            DocumentError::Rejected(_) | DocumentError::TooLarge(_) => false,
        };
        if may_pass && last != LastDownload::Failed {
            return Ok((CopyStage::Failed, DocumentCopy::Deferred));
        }
        Ok((CopyStage::Failed, DocumentCopy::Omitted(error.to_string())))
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
