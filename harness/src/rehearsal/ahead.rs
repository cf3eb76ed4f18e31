//! What only time would end at a queue or a service, ended at once.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use reqwest::StatusCode;
use uuid::Uuid;

use super::{DependencyError, Rehearsal, RehearsalError};
use crate::dependency::queue::{QueueService, admin};
use crate::history::{Entry, Event};
use crate::ids::{DependencyName, MessageName};

/// The sends that may be of one message: who waits for one looks after every entry.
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

impl Rehearsal {
    /// Makes the delayed copies of a message due; resolves once there was one.
    ///
    /// # Errors
    /// When a queue that has one cannot be told so.
    pub async fn end_delay(&self, message: &MessageName) -> Result<(), RehearsalError> {
        self.at_copies(message, "due").await
    }

    /// Lets the queues and services forget by what they would know a message again;
    /// resolves once one did.
    ///
    /// # Errors
    /// When a queue that has one cannot be told so.
    pub async fn end_deduplication(&self, message: &MessageName) -> Result<(), RehearsalError> {
        let mut forgotten = 0;
        for stub in &self.dependencies.stubs {
            forgotten += stub.forget_keys(|job| self.coordinator.messages().means(job, message));
        }
        if forgotten > 0 {
            return Ok(());
        }
        self.at_copies(message, "forget").await
    }

    /// Asks for something to be done to the copies of a message, until it was done to one.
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

    /// Lets the long polls that wait on a queue of the manifest go without a message, as the
    /// end of their time would; in real time, and at another queue server, it is left to that.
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

    /// Whether the queue server knows what it is told of.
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
}

fn refused(dependency: &DependencyName, queue: &str, reason: String) -> DependencyError {
    DependencyError::Queue {
        dependency: dependency.clone(),
        action: "ending what time would end",
        queue: queue.to_owned(),
        reason,
    }
}
