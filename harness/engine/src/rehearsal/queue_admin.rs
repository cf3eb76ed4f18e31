//! Operations that a scenario performs on queues directly, bypassing the proxies.
//!
//! These operations enqueue messages, and move messages from a dead-letter queue back to their
//! source queue. They can also end a delivery delay, a deduplication window or a long poll early.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{DependencyName, MessageName};
use rehearsal_manifest::Manifest;
use rehearsal_proxy::dependency::{MessageTimer, RedriveStep};

use super::coordinator::Coordinator;
use super::dependencies::{Dependencies, DependencyError};
use super::error::RehearsalError;
use super::processes::Processes;
use super::resources::Resources;

/// The `Sent` history entries that could belong to one message. Includes entries whose message is
/// still unknown.
#[derive(Default)]
struct Sends {
    /// The sequence number of the last entry that was read.
    last_read: u64,
    /// Maps each `Sent` entry's number to its queue message ID and queue name.
    candidates: BTreeMap<u64, (String, String)>,
}

impl Sends {
    fn catch_up(&mut self, entries: &[Entry], target: &MessageName) {
        for entry in &entries[entries.partition_point(|entry| entry.seq <= self.last_read)..] {
            match &entry.event {
                Event::Sent {
                    message_id,
                    queue,
                    message,
                    ..
                } if message.as_ref().is_none_or(|message| message == target) => {
                    self.candidates
                        .insert(entry.seq, (message_id.to_string(), queue.to_string()));
                }
                Event::Attributed { entry, message } if message != target => {
                    self.candidates.remove(entry);
                }
                _ => {}
            }
            self.last_read = entry.seq;
        }
    }
}

/// Performs the harness's own operations on the queues of a rehearsal.
pub struct QueueAdmin {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
    processes: Processes,
}

impl QueueAdmin {
    pub(super) fn new(resources: &Resources) -> Self {
        Self {
            manifest: Arc::clone(&resources.manifest),
            coordinator: resources.coordinator.clone(),
            dependencies: Arc::clone(&resources.dependencies),
            processes: resources.processes.clone(),
        }
    }

    /// Moves all messages in a dead-letter queue back to their source queues. Returns how many were
    /// moved.
    ///
    /// # Errors
    /// Fails if a queue request fails or a message has no source queue.
    pub async fn redrive(&self, queue: &str) -> Result<usize, RehearsalError> {
        let dependency = self.dependency_of(queue);
        let messages = self.coordinator.messages();
        let moved = self
            .dependencies
            .redrive(&dependency, queue, |step| match step {
                RedriveStep::Sent { queue, from, to } => {
                    messages.record_redrive_sent(queue, from, to);
                }
                RedriveStep::Deleted { from, to, receipt } => {
                    messages.record_redrive_deleted(from, to, receipt);
                }
            });
        Ok(moved.await?)
    }

    /// Returns the number of visible messages in `queue`, which is a name from the manifest.
    ///
    /// # Errors
    /// Fails if the queue request fails.
    pub async fn visible_count(&self, queue: &str) -> Result<i64, RehearsalError> {
        let dependency = self.dependency_of(queue);
        Ok(self.dependencies.counts(&dependency, queue).await?.visible)
    }

    /// Stops ending the leases of dead processes, so that the system has to take their messages back itself.
    pub fn keep_leases(&self) {
        self.processes.keep_leases();
    }

    /// Undoes [`Self::keep_leases`], and ends the latest kept lease of `message`. Returns whether that has made
    /// the message visible.
    pub async fn end_kept_lease(&self, message: &MessageName) -> bool {
        self.processes.end_kept_lease(message).await
    }

    /// Returns how long a delivery stays invisible by default, if the server decides that. `queue` is the name
    /// on the server.
    pub fn visibility_timeout(&self, dependency: &DependencyName, queue: &str) -> Option<Duration> {
        let seconds = self
            .dependencies
            .try_queues(dependency)?
            .visibility_timeout(queue)?;
        Some(Duration::from_secs(seconds))
    }

    /// Waits for the first delivery of a message, then sends a duplicate of it to a queue.
    ///
    /// # Errors
    /// Fails if the queue rejects the message.
    pub async fn put_duplicate(
        &self,
        message: &MessageName,
        queue: &str,
    ) -> Result<(), RehearsalError> {
        let delivered = || self.coordinator.messages().delivered_message(message);
        let delivered = self.coordinator.wait_until(delivered).await;
        let dependency = self.dependency_of(queue);
        self.coordinator
            .messages()
            .begin_put_duplicate(message, &delivered.body);
        let body = &delivered.body;
        let attributes = Some(delivered.attributes.as_slice());
        let sent = self.dependencies.put(&dependency, queue, body, attributes);
        self.record_put(message, &dependency, queue, &sent.await?);
        Ok(())
    }

    /// Records that the queue messages that a send with this `id` created belong to `message`.
    fn record_put(&self, message: &MessageName, to: &DependencyName, queue: &str, id: &str) {
        let created = self.dependencies.created_queue_messages(to, queue, id);
        self.coordinator.messages().record_put(message, &created);
    }

    fn dependency_of(&self, queue: &str) -> DependencyName {
        let found = self.manifest.queues().find(|(_, name)| *name == queue);
        let dependency = found.map(|(dependency, _)| dependency.clone());
        dependency.expect("steps only accept queues that are in the manifest")
    }

    /// Waits until a message is sent with a delay, and ends that delay.
    ///
    /// # Errors
    /// Fails if the queue does not support this.
    pub async fn end_delay(&self, message: &MessageName) -> Result<(), RehearsalError> {
        self.end_timer(message, MessageTimer::Delay).await
    }

    /// Waits until a stub or queue starts deduplicating `message`, then ends that deduplication.
    ///
    /// # Errors
    /// Fails if the queue does not support this.
    pub async fn end_deduplication(&self, message: &MessageName) -> Result<(), RehearsalError> {
        let mut expired = 0;
        for stub in &self.dependencies.stubs {
            expired += stub.forget_keys(|job| self.coordinator.messages().identifies(job, message));
        }
        if expired > 0 {
            return Ok(());
        }
        self.end_timer(message, MessageTimer::Deduplication).await
    }

    /// Ends the delivery delay or the deduplication window of `message`, depending on `timer`. If
    /// the message has no such timer yet, waits until the message is sent with one.
    async fn end_timer(
        &self,
        message: &MessageName,
        timer: MessageTimer,
    ) -> Result<(), RehearsalError> {
        let mut checked = 0;
        let mut sends = Sends::default();
        loop {
            let queue_messages = self.coordinator.wait_until(|| {
                let queue_messages = self.queue_messages(&mut sends, message);
                (queue_messages.len() > checked).then_some(queue_messages)
            });
            let queue_messages = queue_messages.await;
            checked = queue_messages.len();
            let mut done = false;
            for (message_id, queue) in queue_messages {
                done |= self
                    .dependencies
                    .end_timer(&queue, &message_id, timer)
                    .await?;
            }
            if done {
                return Ok(());
            }
        }
    }

    /// Returns the queue messages that were sent for `message`. The result maps each queue message
    /// ID to the name that its queue has on the server.
    fn queue_messages(&self, sends: &mut Sends, message: &MessageName) -> BTreeMap<String, String> {
        self.coordinator
            .history()
            .read(|entries| sends.catch_up(entries, message));
        let is_match = |(message_id, _): &&(String, String)| {
            self.coordinator.messages().identifies(message_id, message)
        };
        sends
            .candidates
            .values()
            .filter(is_match)
            .cloned()
            .collect()
    }

    /// Makes the open long polls on a queue return as if they had timed out. Does nothing with
    /// `--real-time`, or if the queue server does not support this.
    pub(super) async fn release_polls(
        &self,
        dependency: &DependencyName,
        queue: &str,
    ) -> Result<(), DependencyError> {
        if self.processes.is_real_time() {
            return Ok(());
        }
        self.dependencies.release_polls(dependency, queue).await
    }

    /// Puts a message with this body on `queue`, which is a name from the manifest.
    ///
    /// # Errors
    /// Fails if the queue rejects the message.
    pub async fn put(
        &self,
        message: &MessageName,
        queue: &str,
        body: &str,
    ) -> Result<(), RehearsalError> {
        let dependency = self.dependency_of(queue);
        // A consumer can receive the message before `put` returns its ID, so the body is announced
        // first.
        self.coordinator.messages().begin_put(message, body);
        let sent = self.dependencies.put(&dependency, queue, body, None);
        self.record_put(message, &dependency, queue, &sent.await?);
        Ok(())
    }

    /// Returns the number of messages in each queue, by its name in the manifest.
    ///
    /// # Errors
    /// Fails if a queue request fails.
    pub async fn lengths(&self) -> Result<BTreeMap<String, i64>, RehearsalError> {
        Ok(self.count_messages().await?.by_queue)
    }

    /// Counts the messages in every queue.
    pub(super) async fn count_messages(&self) -> Result<QueueTotals, RehearsalError> {
        let mut totals = QueueTotals::default();
        for (name, dependency) in &self.manifest.dependencies {
            for queue in dependency.config.queues() {
                let count = self.dependencies.counts(name, queue).await?.total();
                *totals.by_queue.entry(queue.clone()).or_default() += count;
                if dependency.config.is_dead_letter(queue) {
                    totals.dead += count;
                } else if !self.manifest.is_output_queue(name, queue) {
                    totals.left += count;
                }
            }
        }
        Ok(totals)
    }
}

/// The numbers of messages that the queues report.
#[derive(Default)]
pub(super) struct QueueTotals {
    /// The messages that are in neither a dead-letter queue nor an output queue.
    pub(super) left: i64,
    pub(super) dead: i64,
    /// The messages in each queue, by its name in the manifest.
    pub(super) by_queue: BTreeMap<String, i64>,
}

impl QueueTotals {
    pub(super) fn all(&self) -> i64 {
        self.by_queue.values().sum()
    }
}
