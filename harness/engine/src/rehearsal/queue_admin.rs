//! Operations that a scenario performs on queues directly, bypassing the proxies.
//!
//! These put messages on a queue, redrive dead letters, and end delays, deduplication windows and long
//! polls without waiting for their time.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use aws_sdk_sqs::error::DisplayErrorContext;
use aws_sdk_sqs::types::{Message, MessageSystemAttributeName};
use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{DependencyName, MessageName};
use rehearsal_manifest::Manifest;
use rehearsal_sqs::lease::QueueService;
use rehearsal_sqs_server::admin;
use reqwest::StatusCode;
use uuid::Uuid;

use super::coordinator::Coordinator;
use super::dependencies::{Dependencies, DependencyError};
use super::error::RehearsalError;
use super::processes::Processes;
use super::resources::Resources;

/// The largest batch that a receive can ask for.
const BATCH: i32 = 10;

/// The sends that may belong to one message, updated incrementally from the history.
#[derive(Default)]
struct Sends {
    /// The last entry that was read.
    read: u64,
    /// Copy and queue, by the entry of the send.
    possible: BTreeMap<u64, (String, String)>,
}

impl Sends {
    fn catch_up(&mut self, entries: &[Entry], of: &MessageName) {
        for entry in &entries[entries.partition_point(|entry| entry.seq <= self.read)..] {
            match &entry.event {
                Event::Sent {
                    message_id,
                    queue,
                    message,
                    ..
                } if message.as_ref().is_none_or(|message| message == of) => {
                    self.possible
                        .insert(entry.seq, (message_id.to_string(), queue.to_string()));
                }
                Event::Named { entry, message } if message != of => {
                    self.possible.remove(entry);
                }
                _ => {}
            }
            self.read = entry.seq;
        }
    }
}

/// Acts on the queues of a rehearsal.
pub(super) struct QueueAdmin {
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

    pub(super) async fn redrive(&self, queue: &str) -> Result<usize, RehearsalError> {
        let dependency = self.service_of(queue);
        let mut moved = 0;
        loop {
            let messages = self.take(&dependency, queue).await?;
            if messages.is_empty() {
                return Ok(moved);
            }
            for message in messages {
                self.put_back(&dependency, queue, message).await?;
                moved += 1;
            }
        }
    }

    pub(super) async fn visible(&self, queue: &str) -> Result<i64, RehearsalError> {
        let dependency = self.service_of(queue);
        Ok(self.dependencies.counts(&dependency, queue).await?.visible)
    }

    pub(super) async fn put_copy(
        &self,
        message: &MessageName,
        queue: &str,
    ) -> Result<(), RehearsalError> {
        let delivered = || self.coordinator.messages().delivered_message(message);
        let delivered = self.coordinator.until(delivered).await;
        let dependency = self.service_of(queue);
        self.coordinator
            .messages()
            .putting_copy(message, &delivered.body);
        let (body, attributes) = (&delivered.body, delivered.attributes());
        let sent = self.dependencies.put(&dependency, queue, body, attributes);
        let message_id = sent.await?;
        let copies = self
            .dependencies
            .copies_put(&dependency, queue, &message_id);
        self.coordinator.messages().put(message, &copies);
        Ok(())
    }

    fn service_of(&self, queue: &str) -> DependencyName {
        let found = self.manifest.queues().find(|(_, name)| *name == queue);
        let dependency = found.map(|(dependency, _)| dependency.clone());
        dependency.expect("phrases name queues of the manifest only")
    }

    async fn take(
        &self,
        dependency: &DependencyName,
        queue: &str,
    ) -> Result<Vec<Message>, DependencyError> {
        let Some(service) = self.dependencies.lease::<QueueService>(dependency) else {
            return Err(DependencyError::Queue {
                dependency: dependency.clone(),
                action: "a redrive",
                queue: queue.to_owned(),
                reason: "only SQS has one; let the system move its elements".to_owned(),
            });
        };
        let answer = service
            .client
            .receive_message()
            .queue_url(&service.queues[queue].url)
            .max_number_of_messages(BATCH)
            .message_system_attribute_names(MessageSystemAttributeName::All)
            .message_attribute_names("All")
            .send()
            .await;
        let answer = answer.map_err(|error| DependencyError::Queue {
            dependency: dependency.clone(),
            action: "ReceiveMessage",
            queue: queue.to_owned(),
            reason: DisplayErrorContext(&error).to_string(),
        })?;
        Ok(answer.messages.unwrap_or_default())
    }

    async fn put_back(
        &self,
        dependency: &DependencyName,
        queue: &str,
        message: Message,
    ) -> Result<(), DependencyError> {
        let failed = |action, reason| DependencyError::Queue {
            dependency: dependency.clone(),
            action,
            queue: queue.to_owned(),
            reason,
        };
        let service = self.dependencies.lease::<QueueService>(dependency);
        let service = service.expect("the message was taken from it");
        let of = |name| message.attributes.as_ref()?.get(&name);
        let source = of(MessageSystemAttributeName::DeadLetterQueueSourceArn);
        let name = source.and_then(|arn| arn.rsplit(':').next());
        let mut own = service.queues.values();
        let Some(source) = own.find(|own| Some(own.name.as_str()) == name) else {
            let reason = "a message there came from no queue of the manifest: only a redrive policy tells where one came from";
            return Err(failed("the redrive", reason.to_owned()));
        };
        let sending = service
            .client
            .send_message()
            .queue_url(&source.url)
            .set_message_body(message.body.clone())
            .set_message_attributes(message.message_attributes.clone())
            .set_message_group_id(of(MessageSystemAttributeName::MessageGroupId).cloned())
            .set_message_deduplication_id(
                of(MessageSystemAttributeName::MessageDeduplicationId).cloned(),
            );
        let sent = sending.send().await;
        let sent =
            sent.map_err(|error| failed("SendMessage", DisplayErrorContext(&error).to_string()))?;
        let from = message.message_id.unwrap_or_default();
        let to = sent.message_id.unwrap_or_default();
        let receipt = message.receipt_handle.unwrap_or_default();
        self.coordinator
            .messages()
            .redriving(&source.name, &from, &to);
        let deleting = service
            .client
            .delete_message()
            .queue_url(&service.queues[queue].url)
            .receipt_handle(&receipt)
            .send();
        deleting
            .await
            .map_err(|error| failed("DeleteMessage", DisplayErrorContext(&error).to_string()))?;
        self.coordinator.messages().redriven(&from, &to, receipt);
        Ok(())
    }

    pub(super) async fn end_delay(&self, message: &MessageName) -> Result<(), RehearsalError> {
        self.at_copies(message, "due").await
    }

    pub(super) async fn end_deduplication(
        &self,
        message: &MessageName,
    ) -> Result<(), RehearsalError> {
        let mut forgotten = 0;
        for stub in &self.dependencies.stubs {
            forgotten += stub.forget_keys(|job| self.coordinator.messages().means(job, message));
        }
        if forgotten > 0 {
            return Ok(());
        }
        self.at_copies(message, "forget").await
    }

    /// Repeats an admin request for the copies of a message until it succeeds for one.
    async fn at_copies(&self, message: &MessageName, what: &str) -> Result<(), RehearsalError> {
        let mut asked = 0;
        let mut sends = Sends::default();
        loop {
            let copies = self.coordinator.until(|| {
                let copies = self.copies(&mut sends, message);
                (copies.len() > asked).then_some(copies)
            });
            let copies = copies.await;
            asked = copies.len();
            let mut done = false;
            for (copy, queue) in copies {
                done |= self.at_copy(&copy, &queue, what).await?;
            }
            if done {
                return Ok(());
            }
        }
    }

    /// The copies of a message that queues took, each with its queue at the service.
    fn copies(&self, sends: &mut Sends, message: &MessageName) -> BTreeMap<String, String> {
        self.coordinator
            .history()
            .read(|entries| sends.catch_up(entries, message));
        let is_its =
            |(copy, _): &&(String, String)| self.coordinator.messages().means(copy, message);
        sends.possible.values().filter(is_its).cloned().collect()
    }

    async fn at_copy(&self, copy: &str, queue: &str, what: &str) -> Result<bool, DependencyError> {
        let services = self.dependencies.leases::<QueueService>();
        let found = services
            .into_iter()
            .find(|(_, it)| it.named(queue).is_some());
        let (Some((dependency, service)), Ok(message_id)) = (found, Uuid::parse_str(copy)) else {
            return Ok(false);
        };
        if !service.is_ours {
            let reason = "only the queue server of the harness can be told so".to_owned();
            return Err(refused(dependency, queue, reason));
        }
        let body = serde_json::to_vec(&admin::OneMessage { message_id }).unwrap_or_default();
        self.tell_queue(dependency, queue, (service.address, what), body)
            .await
    }

    /// Ends the long polls on a queue as if they had timed out. Does nothing in real-time mode or
    /// on an external queue server.
    pub(super) async fn release_polls(
        &self,
        dependency: &DependencyName,
        queue: &str,
    ) -> Result<(), DependencyError> {
        let service = self.dependencies.lease::<QueueService>(dependency);
        let service = service.filter(|service| service.is_ours);
        let own = service.and_then(|service| Some((service.address, service.queues.get(queue)?)));
        let Some((address, served)) = own else {
            return Ok(());
        };
        if self.processes.is_real_time() {
            return Ok(());
        }
        let queue = served.name.clone();
        let release = admin::Release {
            queue: queue.clone(),
        };
        let body = serde_json::to_vec(&release).unwrap_or_default();
        self.tell_queue(dependency, &queue, (address, "release"), body)
            .await
            .map(drop)
    }

    /// Sends an admin request. Returns whether the queue server found its target.
    async fn tell_queue(
        &self,
        dependency: &DependencyName,
        queue: &str,
        (address, what): (SocketAddr, &str),
        body: Vec<u8>,
    ) -> Result<bool, DependencyError> {
        let place = format!("http://{address}{}{what}", admin::PREFIX);
        let asked = async {
            let client = reqwest::Client::builder().no_proxy().build()?;
            client.post(place).body(body).send().await
        };
        let answer = asked
            .await
            .map_err(|error| refused(dependency, queue, error.to_string()))?;
        match answer.status() {
            StatusCode::OK => Ok(true),
            StatusCode::NOT_FOUND => Ok(false),
            _ => {
                let reason = answer.text().await.unwrap_or_default();
                Err(refused(dependency, queue, reason))
            }
        }
    }

    pub(super) async fn put(
        &self,
        message: &MessageName,
        queue: &str,
        body: &str,
    ) -> Result<(), RehearsalError> {
        let dependency = self.service_of(queue);
        self.coordinator.messages().putting(message, body);
        let sent = self.dependencies.put(&dependency, queue, body, None);
        let message_id = sent.await?;
        let copies = self
            .dependencies
            .copies_put(&dependency, queue, &message_id);
        self.coordinator.messages().put(message, &copies);
        Ok(())
    }

    /// Returns the number of messages in source queues and in dead-letter queues.
    pub(super) async fn held_by_queues(&self) -> Result<(i64, i64), RehearsalError> {
        let (mut left, mut dead) = (0, 0);
        for (name, dependency) in &self.manifest.dependencies {
            for queue in dependency.config.queues() {
                let counts = self.dependencies.counts(name, queue).await?;
                if dependency.config.is_dead_letter(queue) {
                    dead += counts.all();
                } else {
                    left += counts.all();
                }
            }
        }
        Ok((left, dead))
    }
}

fn refused(dependency: &DependencyName, queue: &str, reason: String) -> DependencyError {
    DependencyError::Queue {
        dependency: dependency.clone(),
        action: "ending what time would end",
        queue: queue.to_owned(),
        reason,
    }
}
