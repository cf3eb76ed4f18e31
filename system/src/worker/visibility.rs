//! Extends a message's visibility timeout while its job runs.
//!
//! A background task sends the extensions. Stop that task before you delete or release the message.
//! Otherwise a late extension could make a released message invisible again.

use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::queue::Queue;

/// A background task that extends one message's visibility timeout.
pub(super) struct Extension {
    task: JoinHandle<()>,
}

impl Extension {
    /// Starts a task that renews the visibility timeout every `visibility / 3`, until `deadline`.
    ///
    /// If a renewal call hangs, it is abandoned when the next one is due. The message therefore
    /// stays invisible even if one call is lost.
    pub(super) fn start(
        queue: Queue,
        receipt: String,
        visibility: Duration,
        deadline: Instant,
    ) -> Self {
        let task = tokio::spawn(async move {
            let interval = visibility / 3;
            let mut next = Instant::now() + interval;
            loop {
                tokio::time::sleep_until(next).await;
                next = Instant::now() + interval;
                if next > deadline {
                    return;
                }
                match timeout_at(next, queue.set_visibility(&receipt, visibility)).await {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => tracing::warn!("{error}"),
                    Err(_) => tracing::warn!("timed out extending the visibility timeout"),
                }
            }
        });
        Self { task }
    }

    /// Stops the task. No extension is sent after this returns.
    pub(super) async fn stop(mut self) {
        self.task.abort();
        let _ = (&mut self.task).await;
    }
}

impl Drop for Extension {
    fn drop(&mut self) {
        self.task.abort();
    }
}
