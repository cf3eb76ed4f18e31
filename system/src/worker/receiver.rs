//! The receive loop. It spawns a task for each message. On SIGTERM, it stops receiving and waits
//! for those tasks to finish.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{Worker, WorkerError};
use crate::queue::{Delivery, QueueError};
use crate::store::StoreError;
use crate::store::attempts::{AttemptKey, Received};

type Tasks = JoinSet<Result<(), StoreError>>;
type ReceiveResult = Result<Result<Vec<Delivery>, QueueError>, StoreError>;
type PendingReceive = Pin<Box<dyn Future<Output = ReceiveResult> + Send>>;

/// Receives messages until the `requested` token is canceled, then waits for the messages in flight
/// to finish.
pub(super) async fn run(
    worker: Arc<Worker>,
    requested: CancellationToken,
) -> Result<(), WorkerError> {
    let stop = CancellationToken::new();
    tokio::spawn({
        let (worker, stop) = (worker.clone(), stop.clone());
        async move {
            requested.cancelled().await;
            request_stop(&worker).await;
            stop.cancel();
        }
    });
    let mut tasks = Tasks::new();
    receive(&worker, &stop, &mut tasks).await?;
    drain(&worker, &mut tasks).await?;
    let ended = worker.store.end_incarnation(worker.heartbeat.incarnation);
    if tokio::time::timeout(worker.settings.grace, ended)
        .await
        .is_err()
    {
        tracing::warn!("timed out recording the shutdown; the lease will expire instead");
    }
    Ok(())
}

/// Records the stop request, so that a crash during shutdown does not count as a failed attempt.
async fn request_stop(worker: &Worker) {
    let incarnation = worker.heartbeat.incarnation;
    let recorded = worker
        .store
        .retry(|| worker.store.record_stop_request(incarnation));
    match tokio::time::timeout(worker.settings.grace, recorded).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::error!("{}", crate::error_chain(error)),
        Err(_) => tracing::warn!("timed out recording the stop request; stopping anyway"),
    }
}

/// Receives messages until `stop` is canceled.
///
/// An unfinished receive call is kept across loop iterations. Dropping it could leave messages
/// invisible until their visibility timeout expires.
async fn receive(
    worker: &Arc<Worker>,
    stop: &CancellationToken,
    tasks: &mut Tasks,
) -> Result<(), WorkerError> {
    let mut pending: Option<PendingReceive> = None;
    loop {
        if pending.is_none() {
            pending = Some(start_receive(worker.clone()));
        }
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            Some(done) = tasks.join_next(), if !tasks.is_empty() => done??,
            batch = wait_for_batch(&mut pending), if pending.is_some() => {
                pending = None;
                match batch? {
                    Ok(batch) => dispatch(worker, batch, tasks).await?,
                    Err(error) => {
                        tracing::warn!("{error}");
                        tokio::select! {
                            () = stop.cancelled() => {}
                            () = tokio::time::sleep(worker.settings.sqs.pause) => {}
                        }
                    }
                }
            }
        }
    }
}

fn start_receive(worker: Arc<Worker>) -> PendingReceive {
    Box::pin(async move {
        let free_slots = worker.wait_for_slots().await?;
        let settings = &worker.settings;
        Ok(worker
            .queue
            .receive(free_slots, settings.wait_time, settings.visibility_timeout)
            .await)
    })
}

async fn wait_for_batch(pending: &mut Option<PendingReceive>) -> ReceiveResult {
    match pending {
        Some(pending) => pending.await,
        None => std::future::pending().await,
    }
}

/// Releases the messages in `batch` that exceed the worker's in-flight limit. That limit can drop
/// during a receive, for example if all workers are paused.
async fn release_excess(worker: &Worker, batch: &mut Vec<Delivery>) -> Result<(), StoreError> {
    let free_slots = worker.free_slots().await?;
    for surplus in batch.split_off(free_slots.min(batch.len())) {
        if let Err(error) = worker
            .queue
            .set_visibility(&surplus.receipt, Duration::ZERO)
            .await
        {
            tracing::warn!("{error}");
        }
    }
    Ok(())
}

/// Records an attempt for every message in the batch, then spawns a task for each.
async fn dispatch(
    worker: &Arc<Worker>,
    mut batch: Vec<Delivery>,
    tasks: &mut Tasks,
) -> Result<(), StoreError> {
    if batch.is_empty() {
        return Ok(());
    }
    release_excess(worker, &mut batch).await?;
    let received: Vec<Received<'_>> = batch
        .iter()
        .map(|delivery| Received {
            delivery: Uuid::now_v7(),
            message_id: &delivery.message_id,
            receive_count: delivery.receive_count,
        })
        .collect();
    let incarnation = worker.heartbeat.incarnation;
    let numbers = worker
        .store
        .retry(|| worker.store.record_attempts(incarnation, &received))
        .await?;
    for (delivery, number) in batch.into_iter().zip(numbers) {
        let attempt = AttemptKey {
            message_id: delivery.message_id.clone(),
            number,
        };
        let guard = worker.track_message();
        let worker = worker.clone();
        tasks.spawn(async move {
            let _guard = guard;
            worker.handle(delivery, attempt).await
        });
    }
    Ok(())
}

/// Waits for work in flight until the grace period ends. Then cancels the attempts that have not
/// started their external write, and releases their messages.
async fn drain(worker: &Worker, tasks: &mut Tasks) -> Result<(), WorkerError> {
    let finished = async {
        while let Some(done) = tasks.join_next().await {
            done??;
        }
        Ok::<(), WorkerError>(())
    };
    if let Ok(outcome) = tokio::time::timeout(worker.settings.grace, finished).await {
        return outcome;
    }
    tracing::warn!("the grace period has ended; releasing messages in flight");
    worker.grace_expired.cancel();
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(())
}
