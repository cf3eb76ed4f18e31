//! The worker. For each message, it records an attempt, processes the job, commits the result and
//! then deletes the message.
//!
//! ```text
//! receive ─► record ─► decode ─► decide ─┬─► start ─► read ─► extract ─► write ─► commit ─► delete
//!                                        ├─► duplicate ─► delete
//!                                        ├─► owner alive ─► leave in the queue
//!                                        └─► quarantine ─► delete
//! ```
//!
//! - `admission` limits the number of messages in flight.
//! - `receiver` receives messages and spawns a task for each.
//! - `handler` runs the steps in the diagram for one message.
//! - `attempt` runs the top branch, from `start` to `commit`.

mod admission;
mod attempt;
mod handler;
mod receiver;
mod visibility;

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use crate::checkpoint::Checkpoint;
use crate::documents::DocumentStore;
use crate::external::ExternalService;
use crate::heartbeat::Heartbeat;
use crate::probe::Probes;
use crate::queue::Queue;
use crate::store::incarnations::Session;
use crate::store::{Store, StoreError};
use crate::{config, shutdown};

use admission::InFlight;

/// A fatal error in the worker.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WorkerError {
    #[error("cannot install signal handlers")]
    Signals(#[from] std::io::Error),
    #[error("invalid setting: {0}")]
    Setting(String),
    /// A database error that a retry cannot fix.
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("a message handler panicked")]
    Panicked(#[from] tokio::task::JoinError),
}

/// The state shared by all message handlers.
struct Worker {
    settings: config::Worker,
    store: Store,
    queue: Queue,
    documents: DocumentStore,
    external: ExternalService,
    checkpoint: Checkpoint,
    probes: Probes,
    heartbeat: Heartbeat,
    in_flight: InFlight,
    /// A token that is canceled when the shutdown grace period ends. Unfinished attempts then stop
    /// and release their messages.
    grace_expired: CancellationToken,
}

/// Runs until SIGTERM.
pub(crate) async fn run(settings: config::Worker) -> Result<(), WorkerError> {
    let stop = shutdown::listen()?;
    let documents = DocumentStore::new(&settings.documents).map_err(WorkerError::Setting)?;
    let external = ExternalService::new(
        &settings.external_url,
        settings.external_timeout,
        &settings.external_not_performed,
        &settings.external_idempotency_header,
    )
    .map_err(WorkerError::Setting)?;
    let probes = Probes::new(
        &settings.documents.document_store_url,
        &settings.external_url,
        &settings.probe_path,
        settings.probe_timeout,
    )
    .map_err(WorkerError::Setting)?;
    let checkpoint = Checkpoint::from_environment()
        .map_err(|error| WorkerError::Setting(crate::error_chain(error)))?;
    let Some((store, session)) = stop
        .run_until_cancelled(connect(&settings))
        .await
        .transpose()?
    else {
        return Ok(());
    };
    let heartbeat = Heartbeat::start(session, settings.lease);
    let queue = Queue::new(&settings.sqs, &settings.queue_url).await;
    tokio::spawn(check_redrive_policy(
        queue.clone(),
        settings.attempt_limit,
        settings.expected_extra_receives,
    ));
    tracing::info!(incarnation = %heartbeat.incarnation, "receiving");
    let worker = Arc::new(Worker {
        queue,
        store,
        documents,
        external,
        checkpoint,
        probes,
        heartbeat,
        in_flight: InFlight::default(),
        grace_expired: CancellationToken::new(),
        settings,
    });
    receiver::run(worker, stop).await
}

/// Connects to the database and registers this process. Retries while the database is unavailable.
async fn connect(settings: &config::Worker) -> Result<(Store, Session), StoreError> {
    let connections = settings.concurrency.saturating_add(1);
    let store = Store::connect_with_retry(&settings.database, "worker", connections).await?;
    let session = store
        .retry(|| store.open_session(settings.lease, settings.trial_length))
        .await?;
    Ok((store, session))
}

/// Warns if SQS could move a message to the dead-letter queue before the attempt limit is reached.
/// SQS counts every receive, not only those that end in a failure.
async fn check_redrive_policy(queue: Queue, limit: u32, extra_receives: u32) {
    let needed = limit.saturating_add(1).saturating_add(extra_receives);
    match queue.max_receive_count().await {
        Ok(Some(allowed)) if allowed < needed => tracing::warn!(
            "maxReceiveCount is {allowed}, but should be at least {needed} ({limit} attempts, \
             1 to quarantine, {extra_receives} extra); healthy jobs may reach the dead-letter queue"
        ),
        Ok(_) => {}
        Err(error) => tracing::warn!("{error}"),
    }
}
