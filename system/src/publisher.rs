//! The publisher, which sends outbox rows to the queue.
//!
//! A row is marked as delivered only after the queue accepts its message. If the publisher crashes
//! between those two steps, the message is sent again. Workers handle such duplicates.

use std::time::Duration;

use crate::config;
use crate::queue::{Queue, SendOutcome};
use crate::shutdown;
use crate::store::{Store, StoreError, outbox};

const MAX_BACKOFF: Duration = Duration::from_mins(1);

/// A fatal error in the publisher.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PublisherError {
    #[error("cannot install signal handlers")]
    Signals(#[from] std::io::Error),
    /// A database error that a retry cannot fix.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Runs until SIGTERM.
pub(crate) async fn run(settings: config::Publisher) -> Result<(), PublisherError> {
    let stop = shutdown::listen()?;
    let connected = Store::connect_with_retry(&settings.database, "publisher", 1);
    let Some(store) = stop.run_until_cancelled(connected).await.transpose()? else {
        return Ok(());
    };
    let queue = Queue::new(&settings.sqs, &settings.queue_url).await;
    let mut rows = store.outbox();
    while !stop.is_cancelled() {
        let idle = match publish(&mut rows, &queue, &settings).await {
            Ok(sent) => sent == 0,
            Err(error) if error.is_transient() => {
                tracing::warn!("{}", crate::error_chain(error));
                rows = store.outbox();
                true
            }
            Err(error) => return Err(error.into()),
        };
        if idle {
            tokio::select! {
                () = stop.cancelled() => {}
                () = tokio::time::sleep(settings.poll_interval) => {}
            }
        }
    }
    Ok(())
}

/// Sends one batch and returns the number of rows in it.
async fn publish(
    rows: &mut outbox::Reader<'_>,
    queue: &Queue,
    settings: &config::Publisher,
) -> Result<usize, StoreError> {
    let Some((mut claim, entries)) = rows.claim_unsent(settings.batch).await? else {
        return Ok(0);
    };
    let bodies: Vec<&str> = entries.iter().map(|entry| entry.body.as_str()).collect();
    let outcomes = queue.send(&bodies).await;
    for (entry, outcome) in entries.iter().zip(outcomes) {
        match outcome {
            SendOutcome::Accepted(message_id) => claim.mark_delivered(entry, &message_id).await?,
            SendOutcome::Rejected(reason) => {
                tracing::warn!(
                    row = entry.id,
                    "rejected by the queue ({} of {} tries): {reason}",
                    entry.rejections + 1,
                    outbox::MAX_REJECTIONS
                );
                claim.mark_rejected(entry, &reason).await?;
            }
            SendOutcome::Failed(reason) => {
                tracing::warn!(row = entry.id, "not sent: {reason}");
                let wait = backoff(settings.backoff, entry.failures);
                claim.mark_failed(entry.id, &reason, wait).await?;
            }
        }
    }
    claim.commit().await?;
    Ok(entries.len())
}

/// Returns the retry delay, which doubles with each failure up to [`MAX_BACKOFF`].
fn backoff(first: Duration, failures: i32) -> Duration {
    let doublings = u32::try_from(failures).unwrap_or(0).min(16);
    first.saturating_mul(1 << doublings).min(MAX_BACKOFF)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_a_minute() {
        let first = Duration::from_millis(500);
        assert_eq!(backoff(first, 0), first);
        assert_eq!(backoff(first, 2), Duration::from_secs(2));
        assert_eq!(backoff(first, 60), MAX_BACKOFF);
    }
}
