//! Moves jobs and messages to quarantine. Used by both the worker and the reconciler.

use std::time::Duration;

use uuid::Uuid;

use crate::config;
use crate::documents::{DocumentError, DocumentStore};
use crate::queue::Delivery;
use crate::store::attempts::AttemptKey;
use crate::store::quarantine::{HandOver, Kept};
use crate::store::{Store, StoreError};

/// The result of trying to quarantine a job or message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandedOver {
    /// The record is committed, possibly by another process.
    Done,
    /// The document is temporarily unreadable. The record must contain it, so a later receive tries
    /// again.
    Waits,
    /// The fleet is stopped. The message stays in its queue.
    Stopped,
    /// One of the job's failures no longer counts. The next receive makes a new decision.
    Reversed,
}

/// The grounds for quarantining a job.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ground {
    pub(crate) label: &'static str,
    /// The number of counted failures that the decision was based on.
    pub(crate) failures: i64,
}

/// The clients and limits needed to write quarantine records.
pub(crate) struct Quarantine<'a> {
    pub(crate) store: &'a Store,
    pub(crate) documents: &'a DocumentStore,
    pub(crate) limits: config::Quarantine,
}

/// The number of times that writing a record may fail before the fleet stops.
const TRIES: u32 = 3;
const RETRY: Duration = Duration::from_millis(100);

impl Quarantine<'_> {
    /// Quarantines a job together with a copy of its document.
    pub(crate) async fn hand_over(
        &self,
        delivery: &Delivery,
        job: Uuid,
        ground: Ground,
        document: &str,
    ) -> Result<HandedOver, StoreError> {
        let read = self.documents.read(document).await;
        let mut record = record(delivery, ground.label, "");
        record.failures = ground.failures;
        let why_not;
        match &read {
            Ok(document) => {
                record.content = &document.content;
                record.media_type = Some(&document.media_type);
            }
            Err(error @ DocumentError::Refused(_)) => {
                why_not = error.to_string();
                record.diagnostics = &why_not;
            }
            Err(error) => {
                tracing::warn!(%job, "the hand-over waits: {error}");
                return Ok(HandedOver::Waits);
            }
        }
        self.keep(|| self.store.quarantine_job(job, &record, self.limits))
            .await
    }

    /// Quarantines a message that has no known job, and ends `attempt` if there is one.
    pub(crate) async fn set_aside(
        &self,
        delivery: &Delivery,
        attempt: Option<&AttemptKey>,
        label: &'static str,
        why: &str,
    ) -> Result<HandedOver, StoreError> {
        let record = record(delivery, label, why);
        self.keep(|| self.store.quarantine_message(attempt, &record, self.limits))
            .await
    }

    /// Writes a record, retrying on errors.
    ///
    /// Stops the fleet if the write keeps failing while the database is reachable, because
    /// continuing would lose messages.
    async fn keep<F>(&self, mut write: impl FnMut() -> F) -> Result<HandedOver, StoreError>
    where
        F: Future<Output = Result<Kept, StoreError>>,
    {
        let mut tries = 0;
        loop {
            match write().await {
                Ok(Kept::Durably) => return Ok(HandedOver::Done),
                Ok(Kept::Reversed) => return Ok(HandedOver::Reversed),
                Ok(Kept::Stopped) => {
                    tracing::error!("the fleet is stopped; see `operator status`");
                    return Ok(HandedOver::Stopped);
                }
                Err(error) => tracing::warn!("{}", crate::text(error)),
            }
            if self.store.answers().await.is_ok() {
                tries += 1;
            }
            if tries >= TRIES {
                let reason = "quarantine refuses writes";
                self.store.insist(|| self.store.stop_fleet(reason)).await?;
                tracing::error!("{reason}: the fleet is stopped");
                return Ok(HandedOver::Stopped);
            }
            tokio::time::sleep(RETRY).await;
        }
    }
}

fn record<'a>(delivery: &'a Delivery, label: &'static str, diagnostics: &'a str) -> HandOver<'a> {
    HandOver {
        message_id: &delivery.message_id,
        label,
        body: delivery.body.as_bytes(),
        content: delivery.body.as_bytes(),
        media_type: None,
        diagnostics,
        failures: 0,
    }
}
