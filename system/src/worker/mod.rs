//! The worker, which records each receive, processes the job, commits and then deletes the message.
//!
//! ```text
//! receive ─► record ─► decode ─► decide ─┬─► start ─► read ─► extract ─► external write ─► commit
//! ─► delete
//!                                        ├─► duplicate ─► delete
//!                                        ├─► owner alive ─► leave in the queue
//!                                        └─► quarantine ─► delete
//! ```
//!
//! - `admission` limits the number of messages in flight.
//! - `receiver` receives messages and spawns a task for each.
//! - `handler` takes one message through the diagram.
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
use crate::external::Outside;
use crate::heartbeat::Keeper;
use crate::probe::Probes;
use crate::queue::Queue;
use crate::store::incarnations::Session;
use crate::store::{Store, StoreError};
use crate::{config, shutdown};

use admission::Hands;

/// A fatal error in the worker.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WorkerError {
    #[error("cannot listen for signals")]
    Signals(#[from] std::io::Error),
    #[error("a setting makes no sense: {0}")]
    Setting(String),
    /// A database error that a retry cannot fix.
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the handling of a message panicked")]
    Panicked(#[from] tokio::task::JoinError),
}

/// The state shared by all message handlers.
struct Worker {
    settings: config::Worker,
    store: Store,
    queue: Queue,
    documents: DocumentStore,
    outside: Outside,
    checkpoint: Checkpoint,
    probes: Probes,
    keeper: Keeper,
    hands: Hands,
    /// Canceled when the shutdown grace period ends, so that unfinished work is released.
    grace_over: CancellationToken,
}

/// Runs until SIGTERM.
pub(crate) async fn run(settings: config::Worker) -> Result<(), WorkerError> {
    let stop = shutdown::requested()?;
    let documents = DocumentStore::new(&settings.document_store_url, settings.document_timeout)
        .map_err(WorkerError::Setting)?;
    let outside = Outside::new(
        &settings.outside_url,
        settings.outside_timeout,
        &settings.outside_not_performed,
        &settings.outside_idempotency_header,
    )
    .map_err(WorkerError::Setting)?;
    let probes = Probes::new(
        &settings.document_store_url,
        &settings.outside_url,
        &settings.probe_path,
        settings.probe_timeout,
    )
    .map_err(WorkerError::Setting)?;
    let checkpoint =
        Checkpoint::from_environment().map_err(|error| WorkerError::Setting(crate::text(error)))?;
    let Some((store, session)) = stop
        .run_until_cancelled(begin(&settings))
        .await
        .transpose()?
    else {
        return Ok(());
    };
    let keeper = Keeper::start(session, settings.lease);
    let queue = Queue::new(&settings.sqs, &settings.queue_url);
    tokio::spawn(preflight(
        queue.clone(),
        settings.attempt_limit,
        settings.expected_setbacks,
    ));
    tracing::info!(incarnation = %keeper.incarnation, "receiving");
    let worker = Arc::new(Worker {
        queue,
        store,
        documents,
        outside,
        checkpoint,
        probes,
        keeper,
        hands: Hands::default(),
        grace_over: CancellationToken::new(),
        settings,
    });
    receiver::run(worker, stop).await
}

/// Connects to the database and registers an incarnation, retrying while it is unavailable.
async fn begin(settings: &config::Worker) -> Result<(Store, Session), StoreError> {
    let connections = settings.concurrency.saturating_add(1);
    let store = Store::wait_for(&settings.database, "worker", connections).await?;
    let session = store
        .insist(|| store.open_session(settings.lease, settings.trial_length))
        .await?;
    Ok((store, session))
}

/// Warns if the redrive policy could dead-letter a message before it reaches the attempt limit. SQS
/// counts every receive, including those that are not failures.
async fn preflight(queue: Queue, limit: u32, setbacks: u32) {
    let needed = limit.saturating_add(1).saturating_add(setbacks);
    match queue.most_receives().await {
        Ok(Some(allowed)) if allowed < needed => tracing::warn!(
            "maxReceiveCount is {allowed}, but should be at least {needed} ({limit} attempts, 1 receive \
             to quarantine, {extra_receives} extra); healthy jobs may reach the dead-letter queue"
        ),
        Ok(_) => {}
        Err(error) => tracing::warn!("{error}"),
    }
}
