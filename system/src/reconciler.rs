//! The reconciler, which consumes the dead-letter queue and records a final state for each
//! message's job.
//!
//! A message in the dead-letter queue (a *dead letter*) was received too often, but that says
//! nothing about what happened to its job. The reconciler therefore determines and commits the
//! job's final state before it deletes the message.

use std::time::Duration;

use serde::Serialize;
use uuid::Uuid;

use crate::documents::DocumentStore;
use crate::heartbeat::Heartbeat;
use crate::message;
use crate::quarantine::{Grounds, Quarantine, QuarantineOutcome};
use crate::queue::{Delivery, Queue, QueueError};
use crate::store::reconciliation::Finding;
use crate::store::undecoded::DecodeCheck;
use crate::store::{Store, StoreError};
use crate::{config, shutdown};

/// A fatal error in the reconciler.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReconcilerError {
    #[error("cannot install signal handlers")]
    Signals(#[from] std::io::Error),
    #[error("invalid setting: {0}")]
    Setting(String),
    /// A database error that a retry cannot fix.
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Queue(#[from] QueueError),
}

/// The number of dead letters with each outcome.
#[derive(Debug, Default, Serialize)]
pub(crate) struct ReconcileCounts {
    /// The job had already finished, so the message was only deleted.
    pub(crate) ended: u32,
    /// The job was marked as `failed`.
    pub(crate) failed: u32,
    /// The job or message was quarantined.
    pub(crate) quarantined: u32,
    /// The message stays in the dead-letter queue, for example because a worker may still finish
    /// the job.
    pub(crate) waiting: u32,
}

/// A consumer of the dead-letter queue.
pub(crate) struct Reconciler {
    settings: config::Reconciler,
    store: Store,
    queue: Queue,
    documents: DocumentStore,
    heartbeat: Heartbeat,
}

/// Runs until SIGTERM.
pub(crate) async fn run(settings: config::ReconcilerRole) -> Result<(), ReconcilerError> {
    let stop = shutdown::listen()?;
    let opened = async {
        let store = Store::connect_with_retry(&settings.database, "reconciler", 2).await?;
        Reconciler::open(store, settings.reconciler).await
    };
    let Some(reconciler) = stop.run_until_cancelled(opened).await.transpose()? else {
        return Ok(());
    };
    while !stop.is_cancelled() {
        let wait = reconciler.settings.wait_time;
        let round = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            batch = reconciler.receive(wait) => batch,
        };
        match round {
            Ok(batch) => {
                reconciler.process_batch(batch).await?;
            }
            Err(error) => {
                tracing::warn!("{error}");
                tokio::select! {
                    () = stop.cancelled() => {}
                    () = tokio::time::sleep(reconciler.settings.sqs.pause) => {}
                }
            }
        }
    }
    reconciler.close().await
}

impl Reconciler {
    /// Starts a reconciler and registers it in the database as a live process. Registration is
    /// needed because only a live process may declare a worker dead.
    pub(crate) async fn open(
        store: Store,
        settings: config::Reconciler,
    ) -> Result<Self, ReconcilerError> {
        let documents =
            DocumentStore::new(&settings.documents).map_err(ReconcilerError::Setting)?;
        let queue = Queue::new(&settings.sqs, &settings.dead_letter_url).await;
        let session = store
            .retry(|| store.open_session(settings.lease, 1))
            .await?;
        Ok(Self {
            queue,
            heartbeat: Heartbeat::start(session, settings.lease),
            documents,
            store,
            settings,
        })
    }

    /// Reconciles messages until a receive returns none.
    pub(crate) async fn run_once(&self) -> Result<ReconcileCounts, ReconcilerError> {
        let mut total = ReconcileCounts::default();
        loop {
            let batch = self.receive(Duration::ZERO).await?;
            if batch.is_empty() {
                return Ok(total);
            }
            let round = self.process_batch(batch).await?;
            total.ended += round.ended;
            total.failed += round.failed;
            total.quarantined += round.quarantined;
            total.waiting += round.waiting;
        }
    }

    /// Records in the database that this process has shut down cleanly.
    pub(crate) async fn close(&self) -> Result<(), ReconcilerError> {
        Ok(self
            .store
            .end_incarnation(self.heartbeat.incarnation)
            .await?)
    }

    async fn receive(&self, wait: Duration) -> Result<Vec<Delivery>, QueueError> {
        self.queue
            .receive(10, wait, self.settings.recheck_after)
            .await
    }

    async fn process_batch(&self, batch: Vec<Delivery>) -> Result<ReconcileCounts, StoreError> {
        let mut round = ReconcileCounts::default();
        for delivery in batch {
            let Some(count) = self.reconcile(&delivery, &mut round).await? else {
                // The message reappears when its visibility timeout expires.
                round.waiting += 1;
                continue;
            };
            if let Err(error) = self.queue.delete(&delivery.receipt).await {
                tracing::warn!(message_id = delivery.message_id, "{error}");
            }
            *count += 1;
        }
        Ok(round)
    }

    /// Reconciles one message. Returns the counter in `round` that matches the outcome, or `None`
    /// if the message must stay in the queue.
    async fn reconcile<'a>(
        &self,
        delivery: &Delivery,
        round: &'a mut ReconcileCounts,
    ) -> Result<Option<&'a mut u32>, StoreError> {
        let job = match self.resolve_job(delivery).await? {
            Ok(job) => job,
            Err(reason) => {
                let outcome = self
                    .quarantine()
                    .add_message(delivery, None, "undecodable", &reason)
                    .await?;
                return Ok(quarantined_counter(outcome, round));
            }
        };
        let observer = self.heartbeat.incarnation;
        let finding = self
            .store
            .retry(|| self.store.reconcile(delivery, job, observer))
            .await?;
        tracing::info!(%job, message_id = delivery.message_id, ?finding);
        Ok(match finding {
            Finding::Finished => Some(&mut round.ended),
            Finding::Failed => Some(&mut round.failed),
            Finding::Open => None,
            Finding::OutcomeUnknown { document, receive } => {
                let quarantine = self.quarantine();
                let grounds = Grounds {
                    label: "outcome unknown",
                    failures: 0,
                };
                let outcome = quarantine
                    .add_job(delivery, &receive, job, grounds, &document)
                    .await?;
                quarantined_counter(outcome, round)
            }
            Finding::NoJob => {
                let reason = "no job has this ID";
                let outcome = self
                    .quarantine()
                    .add_message(delivery, None, "unknown job", reason)
                    .await?;
                quarantined_counter(outcome, round)
            }
        })
    }

    /// Returns the message's job ID, or the reason why the job is unknown.
    ///
    /// If a worker crashed while decoding the body, the reconciler does not decode it, because that
    /// could crash the reconciler too. The job ID is looked up in the outbox instead.
    async fn resolve_job(&self, delivery: &Delivery) -> Result<Result<Uuid, String>, StoreError> {
        let message_id = &delivery.message_id;
        let check = self
            .store
            .retry(|| self.store.check_decode(message_id, 1))
            .await?;
        Ok(match check {
            DecodeCheck::Allowed => message::job(&delivery.body).map_err(|error| error.to_string()),
            DecodeCheck::KnownJob(job) => Ok(job),
            DecodeCheck::UnknownJob => Err("a worker crashed before it decoded the body".into()),
        })
    }

    fn quarantine(&self) -> Quarantine<'_> {
        Quarantine {
            store: &self.store,
            documents: &self.documents,
            probes: None,
            limits: self.settings.quarantine,
        }
    }
}

/// Returns the `quarantined` counter of `round`, or `None` if no quarantine record was written.
fn quarantined_counter(
    outcome: QuarantineOutcome,
    round: &mut ReconcileCounts,
) -> Option<&mut u32> {
    (outcome == QuarantineOutcome::Done).then_some(&mut round.quarantined)
}
