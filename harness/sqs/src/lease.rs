//! Creates, uses and deletes the queues of one rehearsal on any SQS-compatible server.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_sqs::config::timeout::TimeoutConfig;
use aws_sdk_sqs::error::DisplayErrorContext;
use aws_sdk_sqs::operation::change_message_visibility::ChangeMessageVisibilityError;
use aws_sdk_sqs::operation::delete_queue::DeleteQueueError;
use aws_sdk_sqs::primitives::Blob;
use aws_sdk_sqs::types::{
    Message, MessageAttributeValue, MessageSystemAttributeName, QueueAttributeName,
};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use indexmap::IndexMap;
use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::protocol::sqs::{FIFO_NAME, FIFO_QUEUE, Queue};
use rehearsal_proxy::dependency::Expiry;
use rehearsal_proxy::dependency::ProtocolRuntime;
use rehearsal_proxy::dependency::{
    CopyTimer, Lease, ProvideError, QueueCounts, QueueFailure, Queues, RedriveStep, Server, Site,
    Tenancy, Unlisted, Visitors,
};
use rehearsal_proxy::tap::{Tap, TapContext};
use rehearsal_sqs_server::{OWN_APPLICATION, admin};
use reqwest::StatusCode;
use serde_json::{Map, Value};

use super::refused::why;
use crate::proxy::{QueueNames, Signer, Undeclared, open_signing};

/// The timeout for the harness's own requests. None of them is a long poll.
const ANSWER: Duration = Duration::from_secs(10);

/// The maximum number of messages per receive.
const MAX_BATCH: i32 = 10;

/// The SQS default, in seconds.
const DEFAULT_VISIBILITY_TIMEOUT: u64 = 30;

/// The queues of one rehearsal on an SQS server.
pub(crate) struct QueueService {
    address: SocketAddr,
    client: aws_sdk_sqs::Client,
    /// The queues, by their names in the manifest.
    queues: IndexMap<String, OwnQueue>,
    /// The mapping between the system's queue names and the server's.
    names: Arc<QueueNames>,
    /// The signer, if the server requires signed requests.
    signer: Option<Arc<Signer>>,
    /// Whether this is the harness's own server, which has the [`admin`] API.
    is_ours: bool,
    /// Whether the server outlives the rehearsal.
    on_shared_server: bool,
}

/// A queue of this rehearsal, with its server-side name and URL.
#[derive(Clone, Debug)]
struct OwnQueue {
    name: String,
    url: String,
    /// The visibility timeout in seconds.
    visibility_timeout: Option<u64>,
}

impl QueueService {
    pub(crate) async fn make(
        site: &Site<'_>,
        tenancy: &Tenancy<'_>,
        wanted: &IndexMap<String, Queue>,
        is_ours: bool,
    ) -> Result<Self, ProvideError> {
        let address = tenancy.server.address();
        let dependency = &site.means.manifest.dependencies[site.name];
        let mut service = Self {
            // The credentials were already checked at the start of the run.
            signer: Signer::for_dependency(dependency, &site.means.registry).unwrap_or_default(),
            address,
            client: queue_client(address),
            queues: IndexMap::new(),
            names: Arc::new(QueueNames::beginning_with(&tenancy.tag)),
            is_ours,
            on_shared_server: tenancy.shared,
        };
        let Err((queue, reason)) = service.make_all(wanted, tenancy.settings).await else {
            return Ok(service);
        };
        if !service.queues.is_empty() {
            service.release(site.name).await;
        }
        Err(ProvideError::Queue {
            dependency: site.name.clone(),
            queue,
            address: site.means.relays.behind(address),
            reason,
        })
    }

    /// Creates and configures all queues. An error contains the queue name and the reason.
    async fn make_all(
        &mut self,
        wanted: &IndexMap<String, Queue>,
        settings: &BTreeMap<String, String>,
    ) -> Result<(), (String, String)> {
        // Create all queues before setting attributes, because a redrive policy needs the target's
        // ARN.
        for (queue, definition) in wanted {
            let name = self.names.declare(&definition.name(queue));
            let mut creating = self.client.create_queue().queue_name(&name);
            if definition.is_fifo(queue) {
                creating = creating.attributes(QueueAttributeName::FifoQueue, "true");
            }
            let created = creating.send().await;
            let created = created.map_err(|error| (queue.clone(), why(&error)))?;
            let url = created.queue_url().unwrap_or_default().to_owned();
            let own = OwnQueue {
                name,
                url,
                visibility_timeout: visibility_timeout(definition, settings),
            };
            self.queues.insert(queue.clone(), own);
        }
        for (queue, definition) in wanted {
            let set = self.set_attributes(queue, definition, settings).await;
            set.map_err(|reason| (queue.clone(), reason))?;
        }
        Ok(())
    }

    async fn set_attributes(
        &self,
        queue: &str,
        definition: &Queue,
        settings: &BTreeMap<String, String>,
    ) -> Result<(), String> {
        let lookup = |name: &str| settings.get(name).cloned();
        let mut attributes = HashMap::new();
        for (name, value) in &definition.attributes {
            if name != FIFO_QUEUE {
                let value = value.render(&lookup).map_err(|error| error.to_string())?;
                attributes.insert(QueueAttributeName::from(name.as_str()), value);
            }
        }
        if let Some(dead_letter) = &definition.dead_letter {
            let arn = QueueAttributeName::QueueArn;
            let target = self.attributes(&dead_letter.queue, arn.clone()).await?;
            let receives = dead_letter.max_receives.render(&lookup);
            let policy = serde_json::json!({
                "deadLetterTargetArn": target.get(&arn).cloned().unwrap_or_default(),
                "maxReceiveCount": receives.map_err(|error| error.to_string())?,
            });
            attributes.insert(QueueAttributeName::RedrivePolicy, policy.to_string());
        }
        if attributes.is_empty() {
            return Ok(());
        }
        let setting = self.client.set_queue_attributes();
        let setting = setting.queue_url(&self.queues[queue].url);
        let set = setting.set_attributes(Some(attributes)).send().await;
        set.map(drop).map_err(|error| why(&error))
    }

    async fn attributes(
        &self,
        queue: &str,
        which: QueueAttributeName,
    ) -> Result<HashMap<QueueAttributeName, String>, String> {
        let asking = self.client.get_queue_attributes();
        let asking = asking.queue_url(&self.queues[queue].url);
        let answer = asking.attribute_names(which).send().await;
        let answer = answer.map_err(|error| why(&error))?;
        Ok(answer.attributes.unwrap_or_default())
    }

    /// Returns the queue with this server-side name.
    fn named(&self, at_server: &str) -> Option<&OwnQueue> {
        self.queues.values().find(|own| own.name == at_server)
    }

    /// Sends a message and returns its `MessageId`.
    async fn send(
        &self,
        queue: &str,
        body: &str,
        attributes: Option<HashMap<String, MessageAttributeValue>>,
    ) -> Result<String, QueueFailure> {
        let own = &self.queues[queue];
        let mut sending = self.client.send_message().queue_url(&own.url);
        if own.name.ends_with(FIFO_NAME) {
            // With a unique ID, the message neither blocks a group nor counts as a duplicate.
            let alone = uuid::Uuid::new_v4().to_string();
            sending = sending
                .message_group_id(&alone)
                .message_deduplication_id(&alone);
        }
        let sending = sending
            .message_body(body)
            .set_message_attributes(attributes);
        let sent = sending.send().await.map_err(|error| why(&error));
        let sent = sent.map_err(QueueFailure::of("SendMessage"))?;
        Ok(sent.message_id.unwrap_or_default())
    }

    /// Receives a batch of messages with all their attributes.
    async fn receive(&self, queue: &str) -> Result<Vec<Message>, QueueFailure> {
        let receiving = self
            .client
            .receive_message()
            .queue_url(&self.queues[queue].url)
            .max_number_of_messages(MAX_BATCH)
            .message_system_attribute_names(MessageSystemAttributeName::All)
            .message_attribute_names("All");
        let answer = receiving
            .send()
            .await
            .map_err(sdk_failure("ReceiveMessage"))?;
        Ok(answer.messages.unwrap_or_default())
    }

    /// Moves a received message from a dead-letter queue to its source queue.
    async fn move_to_source(
        &self,
        queue: &str,
        message: Message,
        report: &(dyn Fn(RedriveStep<'_>) + Sync),
    ) -> Result<(), QueueFailure> {
        let of = |name| message.attributes.as_ref()?.get(&name);
        let source = of(MessageSystemAttributeName::DeadLetterQueueSourceArn);
        let Some(source) = source.and_then(|arn| self.named(arn.rsplit(':').next()?)) else {
            let reason = "a message has no source queue in the manifest; only messages that a redrive policy \
             moved here can be redriven";
            return Err(QueueFailure::of("redrive")(reason));
        };
        let sending = self
            .client
            .send_message()
            .queue_url(&source.url)
            .set_message_body(message.body.clone())
            .set_message_attributes(message.message_attributes.clone())
            .set_message_group_id(of(MessageSystemAttributeName::MessageGroupId).cloned())
            .set_message_deduplication_id(
                of(MessageSystemAttributeName::MessageDeduplicationId).cloned(),
            );
        let sent = sending.send().await.map_err(sdk_failure("SendMessage"))?;
        let from = &message.message_id.unwrap_or_default();
        let to = &sent.message_id.unwrap_or_default();
        let receipt = message.receipt_handle.unwrap_or_default();
        report(RedriveStep::Sent {
            queue: &source.name,
            from,
            to,
        });
        let deleting = self
            .client
            .delete_message()
            .queue_url(&self.queues[queue].url);
        let deleted = deleting.receipt_handle(&receipt).send().await;
        deleted.map_err(sdk_failure("DeleteMessage"))?;
        report(RedriveStep::Deleted { from, to, receipt });
        Ok(())
    }

    /// Sends an admin request to the harness's own server. Returns `false` if the target was not
    /// found.
    async fn administer(
        &self,
        action: &str,
        body: impl serde::Serialize,
    ) -> Result<bool, QueueFailure> {
        let url = format!("http://{}{}{action}", self.address, admin::PREFIX);
        let client = reqwest::Client::builder().no_proxy().build();
        let request = client.map_err(admin_failure)?.post(url).json(&body);
        let answer = request.send().await.map_err(admin_failure)?;
        match answer.status() {
            StatusCode::OK => Ok(true),
            StatusCode::NOT_FOUND => Ok(false),
            _ => Err(admin_failure(answer.text().await.unwrap_or_default())),
        }
    }

    /// Returns the client ports that called a queue on the harness's own server.
    async fn callers(&self, queue: &str) -> Result<BTreeSet<u16>, reqwest::Error> {
        let place = format!(
            "http://{}{}callers?queue={queue}",
            self.address,
            admin::PREFIX
        );
        let client = reqwest::Client::builder().no_proxy().build()?;
        let answer = client.get(place).send().await?.error_for_status()?;
        Ok(answer.json::<admin::Ports>().await?.ports)
    }

    /// Deletes all queues of the rehearsal, including those that the system created.
    async fn delete_all(&self, dependency: &DependencyName) -> Vec<String> {
        let failed =
            |what: &str, reason: String| format!("cannot {what} on `{dependency}`: {reason}");
        let listing = self.client.list_queues();
        let listing = listing.queue_name_prefix(self.names.prefix());
        let mut pages = listing.max_results(1000).into_paginator().send();
        let mut urls: BTreeSet<String> = self.queues.values().map(|own| own.url.clone()).collect();
        let mut troubles = Vec::new();
        while let Some(page) = pages.next().await {
            match page {
                Ok(page) => urls.extend(page.queue_urls().iter().cloned()),
                Err(error) => {
                    troubles.push(failed("list the queues", why(&error)));
                    break;
                }
            }
        }
        for url in urls {
            let deleted = self.client.delete_queue().queue_url(&url).send().await;
            let Err(error) = deleted else { continue };
            // The system may have deleted the queue itself.
            let gone = error
                .as_service_error()
                .is_some_and(DeleteQueueError::is_queue_does_not_exist);
            if !gone {
                troubles.push(failed(&format!("delete {url}"), why(&error)));
            }
        }
        troubles
    }
}

impl Lease for QueueService {
    fn values(&self, at: SocketAddr) -> Vec<(String, String)> {
        let mut values = vec![("url".to_owned(), format!("http://{at}"))];
        for (queue, own) in &self.queues {
            let path = own.url.splitn(4, '/').nth(3).unwrap_or_default();
            let account = path.rsplit_once('/').map_or("", |(account, _)| account);
            let known_as = self.names.of_system(&own.name);
            let known_as = known_as.unwrap_or_else(|| own.name.clone());
            let url = format!("http://{at}/{account}/{known_as}");
            values.push((format!("{queue}.url"), url));
            values.push((format!("{queue}.name"), known_as));
        }
        values
    }

    fn visitors<'a>(&'a self, _: &'a dyn Server) -> BoxFuture<'a, Visitors> {
        Box::pin(async {
            if !self.is_ours {
                return Ok(None);
            }
            let mut all = BTreeSet::new();
            for own in self.queues.values() {
                let callers = self.callers(&own.name).await;
                all.extend(callers.map_err(|error| error.to_string())?);
            }
            Ok(Some(all))
        })
    }

    fn queues(&self) -> Option<&dyn Queues> {
        Some(self)
    }

    fn release<'a>(&'a self, dependency: &'a DependencyName) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async {
            if self.on_shared_server {
                self.delete_all(dependency).await
            } else {
                Vec::new()
            }
        })
    }

    fn open_tap<'a>(
        &'a self,
        _: &dyn ProtocolRuntime,
        context: TapContext,
    ) -> BoxFuture<'a, io::Result<Tap>> {
        Box::pin(open_signing(
            context,
            Arc::clone(&self.names),
            self.signer.clone(),
        ))
    }
}

impl Queues for QueueService {
    fn name_at_server(&self, queue: &str) -> String {
        self.queues[queue].name.clone()
    }

    fn counts<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<QueueCounts, QueueFailure>> {
        Box::pin(async {
            let all = self.attributes(queue, QueueAttributeName::All).await;
            let all = all.map_err(QueueFailure::of("GetQueueAttributes"))?;
            let count = |name| all.get(&name).and_then(|it| it.parse().ok()).unwrap_or(0);
            Ok(QueueCounts {
                visible: count(QueueAttributeName::ApproximateNumberOfMessages),
                in_flight: count(QueueAttributeName::ApproximateNumberOfMessagesNotVisible),
                delayed: count(QueueAttributeName::ApproximateNumberOfMessagesDelayed),
            })
        })
    }

    fn put<'a>(
        &'a self,
        queue: &'a str,
        body: &'a str,
    ) -> BoxFuture<'a, Result<String, QueueFailure>> {
        Box::pin(self.send(queue, body, None))
    }

    fn expire<'a>(
        &'a self,
        queue: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>> {
        // If the message is already visible or deleted, there is nothing to expire.
        let is_over = |error: &ChangeMessageVisibilityError| {
            let code = error.meta().code().unwrap_or_default();
            error.is_message_not_inflight()
                || error.is_receipt_handle_is_invalid()
                || code.contains("InvalidParameterValue")
        };
        Box::pin(async move {
            let Some(own) = self.named(queue) else {
                return Ok(Expiry::Visible);
            };
            let changing = self.client.change_message_visibility().queue_url(&own.url);
            let changing = changing.receipt_handle(receipt).visibility_timeout(0);
            match changing.send().await {
                Err(error) if !error.as_service_error().is_some_and(is_over) => Err(QueueFailure {
                    action: "ChangeMessageVisibility",
                    reason: why(&error),
                }),
                _ => Ok(Expiry::Visible),
            }
        })
    }

    fn put_with_attributes<'a>(
        &'a self,
        queue: &'a str,
        body: &'a str,
        attributes: &'a Map<String, Value>,
    ) -> BoxFuture<'a, Result<String, QueueFailure>> {
        Box::pin(self.send(queue, body, message_attributes(attributes)))
    }

    fn visibility_timeout(&self, name_at_server: &str) -> Option<u64> {
        self.named(name_at_server)?.visibility_timeout
    }

    fn redrive<'a>(
        &'a self,
        queue: &'a str,
        report: &'a (dyn Fn(RedriveStep<'_>) + Sync),
    ) -> BoxFuture<'a, Result<usize, QueueFailure>> {
        Box::pin(async move {
            let mut moved = 0;
            loop {
                let messages = self.receive(queue).await?;
                if messages.is_empty() {
                    return Ok(moved);
                }
                for message in messages {
                    self.move_to_source(queue, message, report).await?;
                    moved += 1;
                }
            }
        })
    }

    fn end_timer<'a>(
        &'a self,
        name_at_server: &'a str,
        copy: &'a str,
        timer: CopyTimer,
    ) -> BoxFuture<'a, Result<bool, QueueFailure>> {
        Box::pin(async move {
            let (Some(_), Ok(message_id)) = (self.named(name_at_server), copy.parse()) else {
                return Ok(false);
            };
            if !self.is_ours {
                return Err(admin_failure(
                    "this requires the embedded queue server",
                ));
            }
            let action = match timer {
                CopyTimer::Delay => "due",
                CopyTimer::Deduplication => "forget",
            };
            self.administer(action, admin::OneMessage { message_id })
                .await
        })
    }

    fn release_polls<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<(), QueueFailure>> {
        Box::pin(async move {
            if let Some(own) = self.queues.get(queue).filter(|_| self.is_ours) {
                let queue = own.name.clone();
                self.administer("release", admin::Release { queue }).await?;
            }
            Ok(())
        })
    }

    fn unlisted(&self, dependency: &DependencyName) -> Vec<Unlisted> {
        let unlisted = |(at_server, Undeclared { taken }): (String, _)| {
            let queue = self.names.of_system(&at_server).unwrap_or(at_server);
            let help = format!("declare it under `queues` of `{dependency}`");
            let told = if taken > 0 {
                format!(
                    "the system received {taken} messages from queue `{queue}`, which is not in \
                     the manifest, so they were not checked; {help}"
                )
            } else {
                format!(
                    "the system uses queue `{queue}`, which is not in the manifest, so its \
                     messages are not counted; {help}"
                )
            };
            let taken = taken > 0;
            Unlisted { taken, told }
        };
        self.names.undeclared().into_iter().map(unlisted).collect()
    }
}

fn queue_client(address: SocketAddr) -> aws_sdk_sqs::Client {
    let credentials =
        aws_credential_types::Credentials::new("rehearsal", "rehearsal", None, None, "rehearsal");
    let own = aws_sdk_sqs::config::AppName::new(OWN_APPLICATION)
        .expect("the application name should be valid");
    let configuration = aws_sdk_sqs::Config::builder()
        .behavior_version_latest()
        .region(aws_sdk_sqs::config::Region::new("us-east-1"))
        .credentials_provider(credentials)
        .endpoint_url(format!("http://{address}"))
        .http_client(aws_smithy_http_client::Builder::new().build_http())
        .app_name(own)
        .timeout_config(TimeoutConfig::builder().operation_timeout(ANSWER).build())
        .build();
    aws_sdk_sqs::Client::from_conf(configuration)
}

/// Returns the visibility timeout in seconds that the manifest sets for a queue.
fn visibility_timeout(queue: &Queue, settings: &BTreeMap<String, String>) -> Option<u64> {
    let Some(template) = queue.attributes.get("VisibilityTimeout") else {
        return Some(DEFAULT_VISIBILITY_TIMEOUT);
    };
    let rendered = template.render(&|name: &str| settings.get(name).cloned());
    rendered.ok()?.trim().parse().ok()
}

/// Converts message attributes from their JSON form. Returns `None` if there are none.
fn message_attributes(json: &Map<String, Value>) -> Option<HashMap<String, MessageAttributeValue>> {
    let of = |(name, value): (&String, &Value)| {
        let text = |member: &str| value.get(member)?.as_str().map(str::to_owned);
        let bytes = text("BinaryValue").and_then(|text| STANDARD.decode(text).ok());
        let built = MessageAttributeValue::builder()
            .set_data_type(text("DataType"))
            .set_string_value(text("StringValue"))
            .set_binary_value(bytes.map(Blob::new))
            .build();
        Some((name.clone(), built.ok()?))
    };
    let attributes: HashMap<_, _> = json.iter().filter_map(of).collect();
    (!attributes.is_empty()).then_some(attributes)
}

fn sdk_failure<E: std::error::Error>(action: &'static str) -> impl FnOnce(E) -> QueueFailure {
    move |error| QueueFailure::of(action)(DisplayErrorContext(error))
}

fn admin_failure(reason: impl Display) -> QueueFailure {
    QueueFailure::of("ending a timer early")(reason)
}
