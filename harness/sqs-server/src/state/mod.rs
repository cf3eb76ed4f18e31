//! The queue state machine. It does not use a clock, sockets or files. Instead, the caller passes
//! in the current time. A test can therefore skip twelve hours instantly, and a journal can be
//! replayed exactly.
//!
//! Every operation first *advances* the state to the current time. This applies all due events in
//! order, such as the end of a visibility timeout. One large step gives the same result as many
//! small steps, so a replay is exact.
//!
//! Error messages imitate the wording of AWS.

mod config;
mod counts;
mod fifo;
#[cfg(test)]
mod fifo_tests;
mod message;
mod move_task;
mod naming;
mod outcome;
#[cfg(test)]
mod properties;
mod queue;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use self::naming::{check_name, is_fifo};
use crate::api_error::{ApiError, ErrorCode};
use crate::content::Content;
use crate::receipt::Receipt;
use crate::settings::{Permission, Settings};
use crate::time::Timestamp;

pub(crate) use config::ServerConfig;
pub(crate) use fifo::Sent;
pub(crate) use message::Message;
pub(crate) use move_task::{MoveTask, Status};
pub(crate) use naming::check_tags;
pub(crate) use outcome::{Deletion, Delivery, VisibilityError};
pub(crate) use queue::Queue;

/// How long SQS makes clients wait before they can purge a queue again or reuse the name of a
/// deleted queue.
const COOLDOWN: Duration = Duration::from_mins(1);

/// The state of all queues.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct QueueStore {
    #[serde(rename = "terms")]
    pub(crate) config: ServerConfig,
    queues: BTreeMap<String, Queue>,
    /// The names of recently deleted queues, with the time of deletion.
    deleted: BTreeMap<String, Timestamp>,
    transfers: Vec<MoveTask>,
    next_queue: u64,
    /// The names of the queues that operations have accessed since the last call to `take_touched`.
    #[serde(skip)]
    touched: BTreeSet<String>,
}

/// A message about to be sent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Outgoing {
    pub(crate) id: Uuid,
    #[serde(with = "super::content::shared")]
    pub(crate) content: Arc<Content>,
    pub(crate) delay: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) deduplication: Option<String>,
}

/// The parameters of one receive.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReceiveRequest<'a> {
    pub(crate) max: usize,
    pub(crate) visibility: Option<u32>,
    /// Whether this is a long poll. If the queue already has the maximum number of messages in
    /// flight, a long poll gets an empty result instead of an error.
    pub(crate) is_long_poll: bool,
    /// `ReceiveRequestAttemptId`. Standard queues ignore it.
    pub(crate) attempt: Option<&'a str>,
}

/// The result of one receive.
#[derive(Debug, Default)]
pub(crate) struct Received {
    pub(crate) deliveries: Vec<Delivery>,
    /// Whether messages were dead-lettered. If so, the state changed even if nothing was delivered.
    pub(crate) dead_lettered: bool,
}

impl QueueStore {
    pub(crate) fn new(config: ServerConfig) -> Self {
        Self {
            config,
            queues: BTreeMap::new(),
            deleted: BTreeMap::new(),
            transfers: Vec::new(),
            next_queue: 1,
            touched: BTreeSet::new(),
        }
    }

    /// Rebuilds the indexes after the state was read from a journal.
    pub(crate) fn restore(&mut self) {
        for queue in self.queues.values_mut() {
            queue.rebuild_indexes();
        }
    }

    pub(crate) fn set_config(&mut self, config: ServerConfig) {
        self.config = config;
    }

    #[cfg(test)]
    pub(crate) fn queues(&self) -> impl Iterator<Item = &Queue> {
        self.queues.values()
    }

    /// Returns the queues whose names sort after `after`, in name order.
    pub(crate) fn queues_after<'a>(&'a self, after: &str) -> impl Iterator<Item = &'a Queue> {
        use std::ops::Bound::{Excluded, Unbounded};
        self.queues
            .range::<str, _>((Excluded(after), Unbounded))
            .map(|(_, queue)| queue)
    }

    pub(crate) fn queue(&self, name: &str) -> Result<&Queue, ApiError> {
        self.queues.get(name).ok_or_else(ApiError::queue_not_found)
    }

    fn queue_mut(&mut self, name: &str) -> Result<&mut Queue, ApiError> {
        self.queues
            .get_mut(name)
            .ok_or_else(ApiError::queue_not_found)
    }

    #[cfg(test)]
    pub(crate) fn name_of(&self, number: u64) -> Option<&str> {
        self.queues
            .values()
            .find(|queue| queue.number == number)
            .map(|queue| queue.name.as_str())
    }

    /// Applies the events that are due by `now` in one queue and in all move tasks.
    pub(crate) fn advance(&mut self, name: &str, now: Timestamp) {
        // Advance the move tasks first, because their earlier moves must reach the queue before
        // `now`.
        self.advance_move_tasks(now);
        if let Some(queue) = self.queues.get_mut(name) {
            queue.advance(now);
            touch(&mut self.touched, name);
        }
    }

    /// Applies the events that are due by `now` in all queues and move tasks.
    pub(crate) fn advance_all(&mut self, now: Timestamp) {
        self.advance_move_tasks(now);
        for (name, queue) in &mut self.queues {
            queue.advance(now);
            if queue.newly_visible > 0 {
                touch(&mut self.touched, name);
            }
        }
    }

    /// Returns when this queue's next delay or visibility timeout ends, or a move task next runs.
    pub(crate) fn next_due(&self, name: &str) -> Option<Timestamp> {
        let queue = self.queues.get(name).and_then(Queue::next_due);
        queue.into_iter().chain(self.next_move_due()).min()
    }

    /// Returns the next time at which a move task may move a message.
    pub(crate) fn next_move_due(&self) -> Option<Timestamp> {
        self.transfers.iter().filter_map(MoveTask::next_due).min()
    }

    /// Returns the queues that operations have accessed since this method was last called.
    pub(crate) fn take_touched(&mut self) -> Vec<Touched> {
        let touched = std::mem::take(&mut self.touched);
        let summarize = |name: String| {
            let queue = self.queues.get_mut(&name)?;
            Some(Touched {
                number: queue.number,
                newly_visible: std::mem::take(&mut queue.newly_visible),
                due: queue.next_due(),
            })
        };
        touched.into_iter().filter_map(summarize).collect()
    }

    /// Creates a queue and returns `true`. Returns `false` if the queue already exists with the
    /// same attributes.
    pub(crate) fn create(
        &mut self,
        name: &str,
        attributes: &BTreeMap<String, String>,
        tags: &BTreeMap<String, String>,
        now: Timestamp,
    ) -> Result<bool, ApiError> {
        let fifo = is_fifo(attributes);
        check_name(name, fifo)?;
        if let Some(queue) = self.queues.get(name) {
            let same = queue.settings.with(attributes)? == queue.settings;
            return if same {
                Ok(false)
            } else {
                Err(ApiError::new(
                    ErrorCode::QueueNameExists,
                    "A queue already exists with the same name and a different value for one or more attributes.",
                ))
            };
        }
        let settings = Settings::defaults(fifo).with(attributes)?;
        self.check_redrive(name, &settings)?;
        if let Some(deleted) = self.deleted.get(name)
            && now.since(*deleted) < COOLDOWN
            && !self.config.recreate_at_once
        {
            return Err(ApiError::new(
                ErrorCode::QueueDeletedRecently,
                "You must wait 60 seconds after deleting a queue before you can create another with the same name.",
            ));
        }
        self.deleted
            .retain(|_, deleted| now.since(*deleted) < COOLDOWN);
        self.deleted.remove(name);
        let queue = Queue::new(self.next_queue, name, settings, tags.clone(), now);
        self.next_queue += 1;
        self.queues.insert(name.to_owned(), queue);
        Ok(true)
    }

    /// Deletes a queue with all its messages, and returns the queue's unique number.
    pub(crate) fn delete_queue(&mut self, name: &str, now: Timestamp) -> Result<u64, ApiError> {
        // The messages that were due to move before now must not go with the queue.
        self.advance_move_tasks(now);
        let queue = self
            .queues
            .remove(name)
            .ok_or_else(ApiError::queue_not_found)?;
        self.deleted.insert(name.to_owned(), now);
        Ok(queue.number)
    }

    pub(crate) fn set_attributes(
        &mut self,
        name: &str,
        attributes: &BTreeMap<String, String>,
        now: Timestamp,
    ) -> Result<(), ApiError> {
        self.advance(name, now);
        let settings = self.queue(name)?.settings.with(attributes)?;
        if attributes.contains_key("RedrivePolicy") {
            self.check_redrive(name, &settings)?;
        }
        let queue = self.queue_mut(name)?;
        queue.settings = settings;
        queue.modified = now;
        if queue.fifo.is_some() && attributes.contains_key("DelaySeconds") {
            queue.reapply_delay();
            self.advance(name, now);
        }
        Ok(())
    }

    pub(crate) fn purge(&mut self, name: &str, now: Timestamp) -> Result<(), ApiError> {
        self.advance(name, now);
        let queue = self
            .queues
            .get_mut(name)
            .ok_or_else(ApiError::queue_not_found)?;
        if queue
            .purged
            .is_some_and(|purged| now.since(purged) < COOLDOWN)
        {
            return Err(ApiError::new(
                ErrorCode::PurgeQueueInProgress,
                format!("Only one PurgeQueue operation on {name} is allowed every 60 seconds."),
            ));
        }
        queue.purge(now);
        Ok(())
    }

    pub(crate) fn send(
        &mut self,
        name: &str,
        outgoing: &[Outgoing],
        now: Timestamp,
    ) -> Result<Vec<Sent>, ApiError> {
        self.advance(name, now);
        let queue = self
            .queues
            .get_mut(name)
            .ok_or_else(ApiError::queue_not_found)?;
        let messages = outgoing.iter();
        let sent = messages.map(|message| queue.send(message, now));
        Ok(sent.collect())
    }

    pub(crate) fn receive(
        &mut self,
        name: &str,
        request: ReceiveRequest<'_>,
        now: Timestamp,
    ) -> Result<Received, ApiError> {
        let ReceiveRequest {
            max,
            visibility,
            is_long_poll,
            attempt,
        } = request;
        self.advance(name, now);
        if let Some(id) = attempt
            && let Some(queue) = self.queues.get_mut(name)
            && let Some(deliveries) = queue.repeat_attempt(id, visibility, now)
        {
            return Ok(Received {
                deliveries,
                dead_lettered: false,
            });
        }
        let queue = self.queue(name)?;
        let target = self.dead_letter_queue(queue);
        let limit = target.as_ref().map(|(_, limit)| *limit);
        let capacity = self
            .config
            .in_flight_limit
            .saturating_sub(queue.in_flight());
        if capacity == 0 {
            return if is_long_poll || queue.fifo.is_some() {
                Ok(Received::default())
            } else {
                Err(ApiError::new(
                    ErrorCode::OverLimit,
                    format!(
                        "Too many messages in flight: the limit is {}.",
                        self.config.in_flight_limit
                    ),
                ))
            };
        }
        let queue = self
            .queues
            .get_mut(name)
            .ok_or_else(ApiError::queue_not_found)?;
        let arn = self.config.arn(name);
        let (deliveries, dead) = queue.receive(max.min(capacity), visibility, limit, now);
        if let Some(id) = attempt {
            queue.remember_attempt(id.to_owned(), &deliveries, now);
        }
        let dead_lettered = !dead.is_empty();
        if let Some((target, _)) = target {
            self.dead_letter(&target, &arn, dead, now);
        }
        Ok(Received {
            deliveries,
            dead_lettered,
        })
    }

    pub(crate) fn delete(
        &mut self,
        name: &str,
        receipt: Receipt,
        now: Timestamp,
    ) -> Result<Deletion, ApiError> {
        self.advance(name, now);
        let stale_deletes = self.config.stale_handle_deletes;
        let limit = self.config.in_flight_limit;
        let queue = self.queue_for_receipt(name, receipt)?;
        let was_full = queue.in_flight() >= limit;
        let deletion = queue.delete(receipt, stale_deletes);
        if deletion == Deletion::Expired {
            return Err(ApiError::invalid_value(
                receipt,
                "ReceiptHandle",
                "The receipt handle has expired.",
            ));
        }
        if was_full && queue.in_flight() < limit {
            // The queue is below the in-flight limit again, so wake a blocked long poll.
            queue.newly_visible += 1;
        }
        Ok(deletion)
    }

    pub(crate) fn change_visibility(
        &mut self,
        name: &str,
        receipt: Receipt,
        seconds: u32,
        now: Timestamp,
    ) -> Result<(), ApiError> {
        self.advance(name, now);
        let queue = self.queue_for_receipt(name, receipt)?;
        queue
            .change_visibility(receipt, seconds, now)
            .map_err(|reason| match reason {
                VisibilityError::Gone | VisibilityError::Stale => ApiError::invalid_value(
                    receipt,
                    "ReceiptHandle",
                    "Message does not exist or is not available for visibility timeout change.",
                ),
                VisibilityError::TooLong => ApiError::invalid_value(
                    seconds,
                    "VisibilityTimeout",
                    "Total VisibilityTimeout for the message is beyond the limit [43200 seconds].",
                ),
            })
    }

    /// Ends the delay of a message. Returns the name of its queue, or `None` if the message is not
    /// delayed.
    pub(crate) fn make_due(&mut self, id: Uuid, now: Timestamp) -> Option<String> {
        let delayed = |(_, queue): &(&String, &Queue)| queue.is_delayed(id);
        let name = self
            .queues
            .iter()
            .find(delayed)
            .map(|(name, _)| name.clone())?;
        self.advance(&name, now);
        let queue = self.queues.get_mut(&name)?;
        queue.make_due(id).then_some(name)
    }

    /// Ends the deduplication window of a message. Returns the name of the message's queue, or
    /// `None` if the window has already ended.
    pub(crate) fn forget_sent(&mut self, id: Uuid) -> Option<String> {
        let mut queues = self.queues.iter_mut();
        queues.find_map(|(name, queue)| queue.forget_sent(id).then(|| name.clone()))
    }

    /// Returns the named queue after checking that the receipt belongs to it.
    fn queue_for_receipt(&mut self, name: &str, receipt: Receipt) -> Result<&mut Queue, ApiError> {
        let queue = self
            .queues
            .get_mut(name)
            .ok_or_else(ApiError::queue_not_found)?;
        if queue.number != receipt.queue {
            return Err(ApiError::invalid_handle());
        }
        Ok(queue)
    }

    pub(crate) fn tag(
        &mut self,
        name: &str,
        tags: &BTreeMap<String, String>,
    ) -> Result<(), ApiError> {
        let queue = self.queue_mut(name)?;
        let mut merged = queue.tags.clone();
        merged.extend(tags.clone());
        check_tags(&merged)?;
        queue.tags = merged;
        Ok(())
    }

    pub(crate) fn untag(&mut self, name: &str, keys: &[String]) -> Result<(), ApiError> {
        let queue = self.queue_mut(name)?;
        queue.tags.retain(|key, _| !keys.contains(key));
        Ok(())
    }

    /// Starts a move task. If `rate` is `None`, the task finishes before this returns.
    pub(crate) fn start_move_task(
        &mut self,
        id: Uuid,
        source_arn: &str,
        destination_arn: Option<&str>,
        rate: Option<u32>,
        now: Timestamp,
    ) -> Result<(), ApiError> {
        self.advance_all(now);
        let source = self.resolve_arn(source_arn)?.to_owned();
        if self.dead_letter_sources(&source, "").next().is_none() {
            return Err(ApiError::invalid_parameter(
                "Source queue must be configured as a Dead Letter Queue.",
            ));
        }
        let destination = match destination_arn {
            None => None,
            Some(arn) => Some(self.resolve_arn(arn)?.to_owned()),
        };
        if destination.as_deref() == Some(source.as_str()) {
            return Err(ApiError::invalid_parameter(
                "Source queue arn and destination queue arn cannot be the same.",
            ));
        }
        if let Some(destination) = &destination
            && self.queue(destination)?.fifo.is_some() != self.queue(&source)?.fifo.is_some()
        {
            return Err(ApiError::invalid_parameter(
                "Source queue and destination queue must be of the same type.",
            ));
        }
        if self
            .transfers
            .iter()
            .any(|task| task.source == source && task.status == Status::Running)
        {
            return Err(ApiError::new(
                ErrorCode::UnsupportedOperation,
                "There is already a task running. Only one active task is allowed for a source queue arn at a given time.",
            ));
        }
        let to_move = self.queue(&source)?.counts().visible;
        self.transfers.push(MoveTask {
            id,
            source,
            destination,
            rate,
            started: now,
            moved: 0,
            to_move,
            status: Status::Running,
            failure: None,
        });
        self.advance_move_tasks(now);
        Ok(())
    }

    /// Cancels a running move task and returns the number of messages that it moved.
    pub(crate) fn cancel_move_task(&mut self, id: Uuid, now: Timestamp) -> Result<u64, ApiError> {
        self.advance_all(now);
        let task = self
            .transfers
            .iter_mut()
            .find(|task| task.id == id)
            .ok_or_else(|| ApiError::new(ErrorCode::ResourceNotFound, "Task does not exist."))?;
        if task.status != Status::Running {
            return Err(ApiError::new(
                ErrorCode::UnsupportedOperation,
                format!(
                    "Only a running task can be cancelled; this one is {}.",
                    task.status.as_str()
                ),
            ));
        }
        task.status = Status::Cancelled;
        Ok(task.moved)
    }

    /// Returns the move tasks of a source queue, newest first.
    pub(crate) fn move_tasks_for(&self, source_arn: &str) -> Result<Vec<&MoveTask>, ApiError> {
        let source = self.resolve_arn(source_arn)?;
        Ok(self
            .transfers
            .iter()
            .rev()
            .filter(|task| task.source == source)
            .collect())
    }

    fn resolve_arn<'a>(&self, arn: &'a str) -> Result<&'a str, ApiError> {
        config::queue_name(arn)
            .filter(|name| self.queues.contains_key(*name))
            .ok_or_else(|| {
                ApiError::new(
                    ErrorCode::ResourceNotFound,
                    "The resource that you specified for the SourceArn or DestinationArn parameter doesn't exist.",
                )
            })
    }

    /// Makes each running move task move the messages that are due by `now`.
    fn advance_move_tasks(&mut self, now: Timestamp) {
        if self
            .transfers
            .iter()
            .all(|task| task.status != Status::Running)
        {
            return;
        }
        let mut transfers = std::mem::take(&mut self.transfers);
        for task in &mut transfers {
            while task.status == Status::Running && task.next_due().is_some_and(|due| due <= now) {
                self.step(task, now);
            }
        }
        // For each source queue, keep only the most recent finished tasks.
        let mut counts = std::collections::BTreeMap::<String, usize>::new();
        for index in (0..transfers.len()).rev() {
            let count = counts.entry(transfers[index].source.clone()).or_default();
            *count += 1;
            if *count > MAX_FINISHED_TASKS && transfers[index].status != Status::Running {
                transfers.remove(index);
            }
        }
        self.transfers = transfers;
    }

    fn step(&mut self, task: &mut MoveTask, now: Timestamp) {
        let due = task.next_due().unwrap_or(now).min(now);
        let Some(source) = self.queues.get_mut(&task.source) else {
            fail(task, "AWS.SimpleQueueService.NonExistentQueue");
            return;
        };
        source.advance(due);
        let Some(front) = source.front().filter(|_| task.moved < task.to_move) else {
            task.status = Status::Completed;
            return;
        };
        let destination = match (&task.destination, &front.source) {
            (Some(name), _) => name.clone(),
            (None, Some(arn)) => match config::queue_name(arn) {
                Some(name) => name.to_owned(),
                None => return fail(task, "CouldNotDetermineMessageSource"),
            },
            (None, None) => return fail(task, "CouldNotDetermineMessageSource"),
        };
        if !self.queues.contains_key(&destination) {
            return fail(task, "AWS.SimpleQueueService.NonExistentQueue");
        }
        let taken = self
            .queues
            .get_mut(&task.source)
            .and_then(Queue::take_front);
        if let (Some(message), Some(queue)) = (taken, self.queues.get_mut(&destination)) {
            // A moved message is treated as a new message, with a new ID and send time.
            let id = derive_id(task.id, message.id);
            queue.advance(due);
            let deduplication = message.deduplication;
            queue.add_moved(Message {
                deduplication,
                ..Message::new(id, message.content, due)
            });
            touch(&mut self.touched, &destination);
            task.moved += 1;
        }
        if task.moved >= task.to_move {
            task.status = Status::Completed;
        }
    }

    /// Returns the name of `queue`'s dead-letter queue and the `maxReceiveCount`. Returns `None` if
    /// there is no dead-letter queue.
    fn dead_letter_queue(&self, queue: &Queue) -> Option<(String, u32)> {
        let redrive = queue.settings.redrive.as_ref()?;
        let name = config::queue_name(&redrive.dead_letter_target_arn)?;
        self.queues
            .contains_key(name)
            .then(|| (name.to_owned(), redrive.max_receive_count))
    }

    /// Adds messages to the dead-letter queue `target`. `source` is the ARN of their previous
    /// queue.
    fn dead_letter(&mut self, target: &str, source: &str, dead: Vec<Message>, now: Timestamp) {
        let Some(queue) = self.queues.get_mut(target) else {
            return;
        };
        if !dead.is_empty() {
            queue.advance(now);
            touch(&mut self.touched, target);
        }
        for mut message in dead {
            message.source = Some(source.to_owned());
            // Only a FIFO queue starts the retention period again.
            if queue.fifo.is_some() {
                message.sent = now;
            }
            queue.add_moved(message);
        }
    }

    /// Returns the queues that use `name` as their dead-letter queue, sorted by name.
    pub(crate) fn dead_letter_sources<'a>(
        &'a self,
        name: &str,
        after: &str,
    ) -> impl Iterator<Item = &'a Queue> {
        let name = name.to_owned();
        self.queues_after(after).filter(move |queue| {
            queue.settings.redrive.as_ref().is_some_and(|redrive| {
                config::queue_name(&redrive.dead_letter_target_arn) == Some(&name)
            })
        })
    }

    /// Validates a redrive policy. The dead-letter queue must exist, have the same type (standard
    /// or FIFO) as `source`, and allow `source` to use it.
    fn check_redrive(&self, source: &str, settings: &Settings) -> Result<(), ApiError> {
        let Some(redrive) = &settings.redrive else {
            return Ok(());
        };
        let arn = &redrive.dead_letter_target_arn;
        let invalid = |reason: &str| Err(ApiError::invalid_value(arn, "RedrivePolicy", reason));
        let Some(name) = config::queue_name(arn) else {
            return invalid(
                "Invalid value for deadLetterTargetArn: it must be the ARN of a queue of the same account and region.",
            );
        };
        let Some(target) = self.queues.get(name) else {
            return invalid("Dead letter target does not exist.");
        };
        if target.settings.fifo.is_some() != settings.fifo.is_some() {
            return invalid("Dead-letter queue must be same type of queue as the source.");
        }
        let allowed = match &target.settings.redrive_allow {
            None => true,
            Some(allow) => match allow.redrive_permission {
                Permission::AllowAll => true,
                Permission::DenyAll => false,
                Permission::ByQueue => allow
                    .source_queue_arns
                    .iter()
                    .any(|arn| config::queue_name(arn) == Some(source)),
            },
        };
        if allowed {
            Ok(())
        } else {
            invalid(
                "The RedriveAllowPolicy of the dead letter target does not allow this source queue.",
            )
        }
    }
}

/// A summary of a queue that an operation accessed. The broker uses it to wake long polls.
#[derive(Debug)]
pub(crate) struct Touched {
    pub(crate) number: u64,
    /// The number of messages that became available.
    pub(crate) newly_visible: usize,
    /// The next time at which a delay or visibility timeout ends.
    pub(crate) due: Option<Timestamp>,
}

fn touch(touched: &mut BTreeSet<String>, name: &str) {
    if !touched.contains(name) {
        touched.insert(name.to_owned());
    }
}

/// The maximum number of finished move tasks to keep for each source queue.
const MAX_FINISHED_TASKS: usize = 10;

fn fail(task: &mut MoveTask, reason: &str) {
    task.status = Status::Failed;
    task.failure = Some(reason.to_owned());
}

/// Derives the ID of a moved message deterministically, so that a replay produces the same ID.
fn derive_id(task: Uuid, message: Uuid) -> Uuid {
    use md5::{Digest as _, Md5};
    let digest = Md5::new()
        .chain_update(task.as_bytes())
        .chain_update(message.as_bytes())
        .finalize();
    uuid::Builder::from_random_bytes(digest.into()).into_uuid()
}
