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
use aws_sdk_sqs::operation::get_queue_attributes::GetQueueAttributesError;
use aws_sdk_sqs::primitives::Blob;
use aws_sdk_sqs::types::{
    Message, MessageAttributeValue, MessageSystemAttributeName, QueueAttributeName,
};
use futures::future::BoxFuture;
use indexmap::IndexMap;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::state::{Record, Store, text};
use rehearsal_manifest::protocol::DeadLetter;
use rehearsal_manifest::protocol::sqs::{FIFO_QUEUE, FIFO_SUFFIX, Queue};
use rehearsal_proxy::call::Attribute;
use rehearsal_proxy::dependency::Expiry;
use rehearsal_proxy::dependency::ProtocolRuntime;
use rehearsal_proxy::dependency::{
    ClientPorts, Lease, LeaseRequest, MessageTimer, ProvideError, QueueCounts, QueueFailure,
    Queues, RedriveStep, Server, ServerContext, UndeclaredQueue,
};
use rehearsal_proxy::intercept::{Proxy, ProxyContext};
use rehearsal_sqs_server::{OWN_APPLICATION, admin};
use reqwest::StatusCode;

use super::sdk_error::describe_error;
use crate::proxy::{QueueNames, Signer, Undeclared, open_with_signer};

/// The timeout for the harness's own requests. None of them is a long poll.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of messages per receive.
const MAX_BATCH: i32 = 10;

/// The default visibility timeout in SQS, in seconds.
const DEFAULT_VISIBILITY_TIMEOUT: u64 = 30;

/// The queues of one rehearsal on an SQS server.
pub(crate) struct LeasedQueues {
    address: SocketAddr,
    client: aws_sdk_sqs::Client,
    /// The queues, by their names in the manifest.
    queues: IndexMap<String, LeasedQueue>,
    /// The mapping between the queue names that the system uses and the names on the server.
    names: Arc<QueueNames>,
    /// Signs requests with AWS credentials. `None` if the server does not require signatures.
    signer: Option<Arc<Signer>>,
    /// Whether this is the harness's own server, which has the [`admin`] API.
    has_admin_api: bool,
    /// Whether the server outlives the rehearsal.
    on_shared_server: bool,
}

/// A queue of this rehearsal, with its server-side name and URL.
#[derive(Clone, Debug)]
struct LeasedQueue {
    name: String,
    url: String,
    /// The visibility timeout in seconds.
    visibility_timeout: Option<u64>,
}

impl LeasedQueues {
    pub(crate) async fn create(
        context: &ServerContext<'_>,
        request: &LeaseRequest<'_>,
        definitions: &IndexMap<String, Queue>,
        has_admin_api: bool,
    ) -> Result<Self, ProvideError> {
        let address = request.server.address();
        let dependency = &context.resources.manifest.dependencies[context.name];
        let mut service = Self {
            // An error can be ignored here, because the credentials were already checked at the
            // start of the run.
            signer: Signer::for_dependency(dependency, &context.resources.registry)
                .unwrap_or_default(),
            address,
            client: queue_client(address),
            queues: IndexMap::new(),
            names: Arc::new(match request.server.account() {
                Some(_) => QueueNames::confined_to(&request.tag),
                None => QueueNames::with_prefix(&request.tag),
            }),
            has_admin_api,
            on_shared_server: request.shared,
        };
        let Err((queue, reason)) = service.create_queues(definitions, request.settings).await
        else {
            return Ok(service);
        };
        if !service.queues.is_empty() {
            service.release(context.name).await;
        }
        Err(ProvideError::Queue {
            dependency: context.name.clone(),
            queue,
            address: context.resources.relays.server_address(address),
            reason,
        })
    }

    /// Creates and configures all queues. An error contains the queue name and the reason.
    async fn create_queues(
        &mut self,
        definitions: &IndexMap<String, Queue>,
        settings: &BTreeMap<String, String>,
    ) -> Result<(), (String, String)> {
        // Create all queues before setting attributes, because a redrive policy needs the ARN of
        // its dead-letter queue.
        for (queue, definition) in definitions {
            let name = self.names.declare(&definition.name(queue));
            let mut request = self.client.create_queue().queue_name(&name);
            if definition.is_fifo(queue) {
                request = request.attributes(QueueAttributeName::FifoQueue, "true");
            }
            let created = request.send().await;
            let created = created.map_err(|error| (queue.clone(), describe_error(&error)))?;
            let url = created.queue_url().unwrap_or_default().to_owned();
            self.names.record_url(&url);
            let leased = LeasedQueue {
                name,
                url,
                visibility_timeout: visibility_timeout(definition, settings),
            };
            self.queues.insert(queue.clone(), leased);
        }
        for (queue, definition) in definitions {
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
            let receives = lookup(DeadLetter::OVERRIDE)
                .map_or_else(|| dead_letter.max_receives.render(&lookup), Ok);
            let policy = serde_json::json!({
                "deadLetterTargetArn": target.get(&arn).cloned().unwrap_or_default(),
                "maxReceiveCount": receives.map_err(|error| error.to_string())?,
            });
            attributes.insert(QueueAttributeName::RedrivePolicy, policy.to_string());
        }
        if attributes.is_empty() {
            return Ok(());
        }
        let request = self.client.set_queue_attributes();
        let request = request.queue_url(&self.queues[queue].url);
        let set = request.set_attributes(Some(attributes)).send().await;
        set.map(drop).map_err(|error| describe_error(&error))
    }

    async fn attributes(
        &self,
        queue: &str,
        names: QueueAttributeName,
    ) -> Result<HashMap<QueueAttributeName, String>, String> {
        let request = self.client.get_queue_attributes();
        let request = request.queue_url(&self.queues[queue].url);
        let response = request.attribute_names(names).send().await;
        let response = response.map_err(|error| describe_error(&error))?;
        Ok(response.attributes.unwrap_or_default())
    }

    /// Returns the queue with this server-side name.
    fn by_server_name(&self, server_name: &str) -> Option<&LeasedQueue> {
        self.queues
            .values()
            .find(|leased| leased.name == server_name)
    }

    /// Sends a message and returns its `MessageId`.
    async fn send(
        &self,
        queue: &str,
        body: &str,
        attributes: Option<HashMap<String, MessageAttributeValue>>,
    ) -> Result<String, QueueFailure> {
        let leased = &self.queues[queue];
        let mut request = self.client.send_message().queue_url(&leased.url);
        if leased.name.ends_with(FIFO_SUFFIX) {
            // Use a unique group ID and deduplication ID, so that the message neither blocks other
            // messages nor counts as a duplicate.
            let unique_id = uuid::Uuid::new_v4().to_string();
            request = request
                .message_group_id(&unique_id)
                .message_deduplication_id(&unique_id);
        }
        let request = request
            .message_body(body)
            .set_message_attributes(attributes);
        let sent = request.send().await.map_err(|error| describe_error(&error));
        let sent = sent.map_err(QueueFailure::during("SendMessage"))?;
        Ok(sent.message_id.unwrap_or_default())
    }

    /// Receives a batch of messages with all their attributes.
    async fn receive(&self, queue: &str) -> Result<Vec<Message>, QueueFailure> {
        let request = self
            .client
            .receive_message()
            .queue_url(&self.queues[queue].url)
            .max_number_of_messages(MAX_BATCH)
            .message_system_attribute_names(MessageSystemAttributeName::All)
            .message_attribute_names("All");
        let response = request
            .send()
            .await
            .map_err(sdk_failure("ReceiveMessage"))?;
        Ok(response.messages.unwrap_or_default())
    }

    /// Moves a received message from a dead-letter queue to its source queue.
    async fn move_to_source(
        &self,
        queue: &str,
        message: Message,
        report: &(dyn Fn(RedriveStep<'_>) + Sync),
    ) -> Result<(), QueueFailure> {
        let attribute = |name| message.attributes.as_ref()?.get(&name);
        let source = attribute(MessageSystemAttributeName::DeadLetterQueueSourceArn);
        let Some(source) = source.and_then(|arn| self.by_server_name(arn.rsplit(':').next()?))
        else {
            let reason = "cannot redrive a message because its source queue is unknown; only messages that a \
             redrive policy moved from a queue in the manifest can be redriven";
            return Err(QueueFailure::during("redrive")(reason));
        };
        let send_request = self
            .client
            .send_message()
            .queue_url(&source.url)
            .set_message_body(message.body.clone())
            .set_message_attributes(message.message_attributes.clone())
            .set_message_group_id(attribute(MessageSystemAttributeName::MessageGroupId).cloned())
            .set_message_deduplication_id(
                attribute(MessageSystemAttributeName::MessageDeduplicationId).cloned(),
            );
        let sent = send_request
            .send()
            .await
            .map_err(sdk_failure("SendMessage"))?;
        let from = &message.message_id.unwrap_or_default();
        let to = &sent.message_id.unwrap_or_default();
        let receipt = message.receipt_handle.unwrap_or_default();
        report(RedriveStep::Sent {
            queue: &source.name,
            from,
            to,
        });
        let delete_request = self
            .client
            .delete_message()
            .queue_url(&self.queues[queue].url);
        let deleted = delete_request.receipt_handle(&receipt).send().await;
        deleted.map_err(sdk_failure("DeleteMessage"))?;
        report(RedriveStep::Deleted { from, to, receipt });
        Ok(())
    }

    /// Sends an admin request to the embedded server. Returns `false` if the message or queue was
    /// not found.
    async fn admin_request(
        &self,
        action: &str,
        body: impl serde::Serialize,
    ) -> Result<bool, QueueFailure> {
        let url = format!("http://{}{}{action}", self.address, admin::PREFIX);
        let client = rehearsal_process::http_client().build();
        let request = client.map_err(admin_failure)?.post(url).json(&body);
        let response = request.send().await.map_err(admin_failure)?;
        match response.status() {
            StatusCode::OK => Ok(true),
            StatusCode::NOT_FOUND => Ok(false),
            _ => Err(admin_failure(response.text().await.unwrap_or_default())),
        }
    }

    /// Returns the client ports from which `queue` was accessed. This requires the embedded server.
    async fn callers(&self, queue: &str) -> Result<BTreeSet<u16>, reqwest::Error> {
        let response = self.admin_get(&format!("callers?queue={queue}")).await?;
        Ok(response.json::<admin::Ports>().await?.ports)
    }

    async fn admin_get(&self, endpoint: &str) -> Result<reqwest::Response, reqwest::Error> {
        let url = format!("http://{}{}{endpoint}", self.address, admin::PREFIX);
        let client = rehearsal_process::http_client().build()?;
        client.get(url).send().await?.error_for_status()
    }

    /// Returns the message bodies of each queue, by server-side name. Only the embedded server can
    /// show a body without delivering the message. Other servers only tell how many there are.
    async fn messages(&self) -> Result<BTreeMap<String, Vec<Record>>, String> {
        if self.has_admin_api {
            let endpoint = format!("messages?prefix={}", self.names.prefix());
            let listed = async {
                self.admin_get(&endpoint)
                    .await?
                    .json::<admin::Messages>()
                    .await
            };
            let queues = listed.await.map_err(|error| error.to_string())?.into_iter();
            let records = |listed: Vec<admin::Listed>| listed.into_iter().map(to_record).collect();
            return Ok(queues
                .map(|(name, listed)| (name, records(listed)))
                .collect());
        }
        let request = self.client.list_queues().max_results(1000);
        let listed = request.queue_name_prefix(self.names.prefix()).send().await;
        let listed = listed.map_err(|error| describe_error(&error))?;
        // AWS lists a new queue only after a delay.
        let declared = self.queues.values().map(|leased| &leased.url);
        let urls: BTreeSet<_> = declared.chain(listed.queue_urls()).collect();
        let mut messages = BTreeMap::new();
        for url in urls {
            let request = self.client.get_queue_attributes().queue_url(url);
            let is_gone = GetQueueAttributesError::is_queue_does_not_exist;
            let attributes = match request
                .attribute_names(QueueAttributeName::All)
                .send()
                .await
            {
                Ok(response) => response.attributes.unwrap_or_default(),
                Err(error) if error.as_service_error().is_some_and(is_gone) => continue,
                Err(error) => return Err(describe_error(&error)),
            };
            let count = usize::try_from(queue_counts(&attributes).total()).unwrap_or(0);
            let name = url.rsplit('/').next().unwrap_or(url);
            messages.insert(name.to_owned(), vec![Record::message(None); count]);
        }
        Ok(messages)
    }

    /// Deletes all queues of the rehearsal, including those that the system created.
    async fn delete_all(&self, dependency: &DependencyName) -> Vec<String> {
        let describe =
            |action: &str, reason: String| format!("cannot {action} on `{dependency}`: {reason}");
        let request = self.client.list_queues();
        let request = request.queue_name_prefix(self.names.prefix());
        let mut pages = request.max_results(1000).into_paginator().send();
        let mut urls: BTreeSet<String> = self
            .queues
            .values()
            .map(|leased| leased.url.clone())
            .collect();
        let mut errors = Vec::new();
        while let Some(page) = pages.next().await {
            match page {
                Ok(page) => urls.extend(page.queue_urls().iter().cloned()),
                Err(error) => {
                    errors.push(describe("list the queues", describe_error(&error)));
                    break;
                }
            }
        }
        for url in urls {
            let deleted = self.client.delete_queue().queue_url(&url).send().await;
            let Err(error) = deleted else { continue };
            // A missing queue is not an error, because the system under test may have deleted it.
            let gone = error
                .as_service_error()
                .is_some_and(DeleteQueueError::is_queue_does_not_exist);
            if !gone {
                errors.push(describe(&format!("delete {url}"), describe_error(&error)));
            }
        }
        errors
    }
}

fn to_record(message: admin::Listed) -> Record {
    let attributes = message.attributes.into_iter();
    Record::message(Some(message.body))
        .with_headers(attributes.map(|(name, value)| (name, text(&value))))
}

impl Lease for LeasedQueues {
    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)> {
        let mut values = vec![("url".to_owned(), format!("http://{address}"))];
        for (queue, leased) in &self.queues {
            let path = leased.url.splitn(4, '/').nth(3).unwrap_or_default();
            let account = path.rsplit_once('/').map_or("", |(account, _)| account);
            let system_name = self.names.system_name(&leased.name);
            let system_name = system_name.unwrap_or_else(|| leased.name.clone());
            let url = format!("http://{address}/{account}/{system_name}");
            values.push((format!("{queue}.url"), url));
            values.push((format!("{queue}.name"), system_name));
        }
        values
    }

    fn direct_urls(&self, address: SocketAddr) -> Vec<(String, String)> {
        let mut urls = vec![("url".to_owned(), format!("http://{address}"))];
        let queues = self.queues.iter();
        urls.extend(queues.map(|(queue, leased)| (format!("{queue}.url"), leased.url.clone())));
        urls
    }

    fn state<'a>(&'a self, name: &'a DependencyName) -> BoxFuture<'a, Result<Vec<Store>, String>> {
        Box::pin(async move {
            let store = |(server_name, messages): (String, Vec<_>)| {
                let declared = self
                    .queues
                    .iter()
                    .find(|(_, queue)| queue.name == server_name);
                let queue = declared.map(|(queue, _)| queue.clone());
                let queue = queue.or_else(|| self.names.system_name(&server_name));
                Store::queue(format!("{name}/{}", queue.unwrap_or(server_name)), messages)
            };
            Ok(self.messages().await?.into_iter().map(store).collect())
        })
    }

    fn client_ports<'a>(&'a self, _: &'a dyn Server) -> BoxFuture<'a, ClientPorts> {
        Box::pin(async {
            if !self.has_admin_api {
                return Ok(None);
            }
            let mut ports = BTreeSet::new();
            for leased in self.queues.values() {
                let callers = self.callers(&leased.name).await;
                ports.extend(callers.map_err(|error| error.to_string())?);
            }
            Ok(Some(ports))
        })
    }

    fn ping(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            let reply = self.client.list_queues().send().await;
            reply.map(drop).map_err(|error| describe_error(&error))
        })
    }

    fn save_state(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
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

    fn open_proxy<'a>(
        &'a self,
        _: &dyn ProtocolRuntime,
        context: ProxyContext,
    ) -> BoxFuture<'a, io::Result<Proxy>> {
        Box::pin(open_with_signer(
            context,
            Arc::clone(&self.names),
            self.signer.clone(),
        ))
    }
}

impl Queues for LeasedQueues {
    fn server_name(&self, queue: &str) -> String {
        self.queues[queue].name.clone()
    }

    fn counts<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<QueueCounts, QueueFailure>> {
        Box::pin(async {
            let attributes = self.attributes(queue, QueueAttributeName::All).await;
            let attributes = attributes.map_err(QueueFailure::during("GetQueueAttributes"))?;
            Ok(queue_counts(&attributes))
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
        let is_already_expired = |error: &ChangeMessageVisibilityError| {
            let code = error.meta().code().unwrap_or_default();
            error.is_message_not_inflight()
                || error.is_receipt_handle_is_invalid()
                || code.contains("InvalidParameterValue")
        };
        Box::pin(async move {
            let Some(leased) = self.by_server_name(queue) else {
                return Ok(Expiry::Visible);
            };
            let request = self
                .client
                .change_message_visibility()
                .queue_url(&leased.url);
            let request = request.receipt_handle(receipt).visibility_timeout(0);
            match request.send().await {
                Err(error) if !error.as_service_error().is_some_and(is_already_expired) => {
                    Err(QueueFailure {
                        action: "ChangeMessageVisibility",
                        reason: describe_error(&error),
                    })
                }
                _ => Ok(Expiry::Visible),
            }
        })
    }

    fn put_with_attributes<'a>(
        &'a self,
        queue: &'a str,
        body: &'a str,
        attributes: &'a [Attribute],
    ) -> BoxFuture<'a, Result<String, QueueFailure>> {
        Box::pin(self.send(queue, body, message_attributes(attributes)))
    }

    fn visibility_timeout(&self, server_name: &str) -> Option<u64> {
        self.by_server_name(server_name)?.visibility_timeout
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

    fn expire_timer<'a>(
        &'a self,
        server_name: &'a str,
        queue_message_id: &'a str,
        timer: MessageTimer,
    ) -> BoxFuture<'a, Result<bool, QueueFailure>> {
        Box::pin(async move {
            let (Some(_), Ok(message_id)) =
                (self.by_server_name(server_name), queue_message_id.parse())
            else {
                return Ok(false);
            };
            if !self.has_admin_api {
                return Err(admin_failure(
                    "this operation requires the embedded queue server",
                ));
            }
            let action = match timer {
                MessageTimer::Delay => "due",
                MessageTimer::Deduplication => "forget",
            };
            self.admin_request(action, admin::MessageRequest { message_id })
                .await
        })
    }

    fn release_polls<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<(), QueueFailure>> {
        Box::pin(async move {
            if let Some(leased) = self.queues.get(queue)
                && self.has_admin_api
            {
                let queue = leased.name.clone();
                self.admin_request("release", admin::Release { queue })
                    .await?;
            }
            Ok(())
        })
    }

    fn undeclared_queues(&self, dependency: &DependencyName) -> Vec<UndeclaredQueue> {
        let to_undeclared = |(
            server_name,
            Undeclared {
                received,
                is_missing,
            },
        ): (String, _)| {
            let queue = self.names.system_name(&server_name).unwrap_or(server_name);
            let help = format!("add the queue to `dependencies.{dependency}.queues`");
            let message = if received > 0 {
                format!(
                    "the system received {} from queue `{queue}`, which is not in the manifest, so \
                     its messages were not checked; {help}",
                    rehearsal_core::text::plural(received, "message")
                )
            } else if is_missing {
                format!("the system needs queue `{queue}`, which does not exist; {help}")
            } else {
                format!(
                    "the system uses queue `{queue}`, which is not in the manifest, so its \
                     messages are not counted; {help}"
                )
            };
            let was_consumed = received > 0;
            UndeclaredQueue {
                name: queue,
                was_consumed,
                is_missing,
                message,
            }
        };
        self.names
            .undeclared()
            .into_iter()
            .map(to_undeclared)
            .collect()
    }
}

fn queue_counts(attributes: &HashMap<QueueAttributeName, String>) -> QueueCounts {
    let count = |name| {
        attributes
            .get(&name)
            .and_then(|value| value.parse().ok())
            .unwrap_or(0)
    };
    QueueCounts {
        visible: count(QueueAttributeName::ApproximateNumberOfMessages),
        in_flight: count(QueueAttributeName::ApproximateNumberOfMessagesNotVisible),
        delayed: count(QueueAttributeName::ApproximateNumberOfMessagesDelayed),
    }
}

fn queue_client(address: SocketAddr) -> aws_sdk_sqs::Client {
    let credentials =
        aws_credential_types::Credentials::new("rehearsal", "rehearsal", None, None, "rehearsal");
    let app_name = aws_sdk_sqs::config::AppName::new(OWN_APPLICATION)
        .expect("the application name should be valid");
    let configuration = aws_sdk_sqs::Config::builder()
        .behavior_version_latest()
        .region(aws_sdk_sqs::config::Region::new("us-east-1"))
        .credentials_provider(credentials)
        .endpoint_url(format!("http://{address}"))
        .http_client(aws_smithy_http_client::Builder::new().build_http())
        .app_name(app_name)
        .timeout_config(
            TimeoutConfig::builder()
                .operation_timeout(REQUEST_TIMEOUT)
                .build(),
        )
        .build();
    aws_sdk_sqs::Client::from_conf(configuration)
}

/// Returns a queue's visibility timeout in seconds: the value from the manifest, or else the SQS
/// default.
fn visibility_timeout(queue: &Queue, settings: &BTreeMap<String, String>) -> Option<u64> {
    let Some(template) = queue.attributes.get("VisibilityTimeout") else {
        return Some(DEFAULT_VISIBILITY_TIMEOUT);
    };
    let rendered = template.render(&|name: &str| settings.get(name).cloned());
    rendered.ok()?.trim().parse().ok()
}

/// Converts attributes for the SDK. Returns `None` if there are none.
fn message_attributes(attributes: &[Attribute]) -> Option<HashMap<String, MessageAttributeValue>> {
    let convert = |attribute: &Attribute| {
        let data_type = attribute.data_type.as_ref()?;
        let typed = MessageAttributeValue::builder().data_type(data_type);
        // A type can have a label, as in `Binary.png`.
        let value = if data_type.starts_with("Binary") {
            typed.binary_value(Blob::new(attribute.value.clone()))
        } else {
            typed.string_value(String::from_utf8_lossy(&attribute.value))
        };
        Some((attribute.name.clone(), value.build().ok()?))
    };
    let converted: HashMap<_, _> = attributes.iter().filter_map(convert).collect();
    (!converted.is_empty()).then_some(converted)
}

fn sdk_failure<E: std::error::Error>(action: &'static str) -> impl FnOnce(E) -> QueueFailure {
    move |error| QueueFailure::during(action)(DisplayErrorContext(error))
}

fn admin_failure(reason: impl Display) -> QueueFailure {
    QueueFailure::during("fast-forwarding time")(reason)
}
