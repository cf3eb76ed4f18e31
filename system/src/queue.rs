//! The SQS client. Every call has a timeout, and the SDK's automatic retries are disabled.

use std::ops::Range;
use std::time::Duration;

use aws_sdk_sqs::Client;
use aws_sdk_sqs::config::retry::RetryConfig;
use aws_sdk_sqs::config::timeout::TimeoutConfig;
use aws_sdk_sqs::config::{BehaviorVersion, StalledStreamProtectionConfig};
use aws_sdk_sqs::error::{DisplayErrorContext, ProvideErrorMetadata, SdkError};
use aws_sdk_sqs::types::{
    MessageSystemAttributeName, QueueAttributeName, SendMessageBatchRequestEntry,
};
use aws_smithy_http_client::tls::{Provider, rustls_provider::CryptoMode};

use crate::{config, http};

/// The error codes with which SQS permanently rejects a message.
const REJECTION_CODES: [&str; 4] = [
    "InvalidMessageContents",
    "InvalidParameterValue",
    "MissingParameter",
    "BatchRequestTooLong",
];

/// A client for one queue.
#[derive(Clone)]
pub(crate) struct Queue {
    client: Client,
    url: String,
    timeout: Duration,
}

/// A received message.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    pub(crate) message_id: String,
    pub(crate) receipt: String,
    pub(crate) body: String,
    pub(crate) receive_count: Option<i32>,
}

/// The result of sending one message.
#[derive(Clone, Debug)]
pub(crate) enum SendOutcome {
    /// SQS accepted the message and assigned this `MessageId`.
    Accepted(String),
    /// SQS rejected the message itself, for example because it is too large.
    Rejected(String),
    /// The send failed with a transient error, or its outcome is unknown.
    Failed(String),
}

/// A failed SQS call.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action}: {reason}")]
pub(crate) struct QueueError {
    action: &'static str,
    reason: String,
}

impl Queue {
    /// Creates a client with the region and credentials from the standard AWS chain: the
    /// environment, a profile, a web identity, or the role of the container or instance.
    pub(crate) async fn new(settings: &config::Sqs, url: &str) -> Self {
        let timeout = settings.timeout;
        let connections = aws_smithy_http_client::Builder::new();
        // A plain endpoint is a local server. Do not load root certificates for it.
        let connections = if settings.endpoint.as_ref().is_none_or(http::uses_tls) {
            connections
                .tls_provider(Provider::Rustls(CryptoMode::Ring))
                .build_https()
        } else {
            connections.build_http()
        };
        let chain = aws_config::defaults(BehaviorVersion::latest()).http_client(connections);
        let mut configuration = aws_sdk_sqs::config::Builder::from(&chain.load().await)
            .retry_config(RetryConfig::disabled())
            .timeout_config(timeouts(timeout))
            .stalled_stream_protection(StalledStreamProtectionConfig::disabled());
        if let Some(endpoint) = &settings.endpoint {
            configuration = configuration.endpoint_url(endpoint.as_str());
        }
        Self {
            client: Client::from_conf(configuration.build()),
            url: url.to_owned(),
            timeout,
        }
    }

    /// Sends up to ten messages and returns the outcome of each.
    pub(crate) async fn send(&self, bodies: &[&str]) -> Vec<SendOutcome> {
        match bodies {
            [body] => vec![self.send_one(body).await],
            bodies => self.send_batch(bodies).await,
        }
    }

    async fn send_one(&self, body: &str) -> SendOutcome {
        let sent = self
            .client
            .send_message()
            .queue_url(&self.url)
            .message_body(body)
            .send()
            .await;
        match sent {
            Ok(response) => SendOutcome::Accepted(response.message_id.unwrap_or_default()),
            Err(error) => classify_send_error(&error),
        }
    }

    /// Sends a batch. If SQS rejects the whole batch, splits it in half and sends each half,
    /// repeating as needed. That way, one bad message does not prevent the others from being sent.
    async fn send_batch(&self, bodies: &[&str]) -> Vec<SendOutcome> {
        let mut outcomes: Vec<SendOutcome> = bodies
            .iter()
            .map(|_| SendOutcome::Failed("the batch response has no result for this entry".into()))
            .collect();
        let mut parts = vec![(0, bodies.len())];
        while let Some((start, end)) = parts.pop() {
            let part = start..end;
            let middle = start.midpoint(end);
            match self.send_part(bodies, part.clone(), &mut outcomes).await {
                Ok(()) => {}
                Err(SendOutcome::Rejected(_)) if part.len() > 1 => {
                    parts.push((middle, end));
                    parts.push((start, middle));
                }
                Err(outcome) => outcomes[part].fill(outcome),
            }
        }
        outcomes
    }

    /// Sends `bodies[part]` in one call and stores each result in `outcomes`.
    async fn send_part(
        &self,
        bodies: &[&str],
        part: Range<usize>,
        outcomes: &mut [SendOutcome],
    ) -> Result<(), SendOutcome> {
        let mut call = self.client.send_message_batch().queue_url(&self.url);
        for index in part {
            let entry = SendMessageBatchRequestEntry::builder()
                .id(index.to_string())
                .message_body(bodies[index])
                .build()
                .expect("id and body are set");
            call = call.entries(entry);
        }
        let response = call
            .send()
            .await
            .map_err(|error| classify_send_error(&error))?;
        for accepted in response.successful() {
            if let Some(outcome) = entry(outcomes, accepted.id()) {
                *outcome = SendOutcome::Accepted(accepted.message_id().to_owned());
            }
        }
        for failed in response.failed() {
            let reason = format!(
                "{}: {}",
                failed.code(),
                failed.message().unwrap_or_default()
            );
            if let Some(outcome) = entry(outcomes, failed.id()) {
                *outcome = if failed.sender_fault() {
                    SendOutcome::Rejected(reason)
                } else {
                    SendOutcome::Failed(reason)
                };
            }
        }
        Ok(())
    }

    /// Receives up to `max_messages` messages, long-polling for at most `wait`.
    pub(crate) async fn receive(
        &self,
        max_messages: usize,
        wait: Duration,
        visibility: Duration,
    ) -> Result<Vec<Delivery>, QueueError> {
        let long_poll =
            aws_sdk_sqs::Config::builder().timeout_config(timeouts(wait + self.timeout));
        let response = self
            .client
            .receive_message()
            .queue_url(&self.url)
            .max_number_of_messages(i32::try_from(max_messages.min(10)).unwrap_or(10))
            .wait_time_seconds(whole_seconds(wait))
            .visibility_timeout(whole_seconds(visibility))
            .message_system_attribute_names(MessageSystemAttributeName::ApproximateReceiveCount)
            .customize()
            .config_override(long_poll)
            .send()
            .await
            .map_err(|error| queue_error("receive", &error))?;
        Ok(response
            .messages
            .unwrap_or_default()
            .into_iter()
            .filter_map(delivery)
            .collect())
    }

    /// Returns the `maxReceiveCount` of the queue's redrive policy, if it has one.
    pub(crate) async fn max_receive_count(&self) -> Result<Option<u32>, QueueError> {
        let response = self
            .client
            .get_queue_attributes()
            .queue_url(&self.url)
            .attribute_names(QueueAttributeName::RedrivePolicy)
            .send()
            .await
            .map_err(|error| queue_error("read the queue's redrive policy", &error))?;
        let policy = response
            .attributes()
            .and_then(|attributes| attributes.get(&QueueAttributeName::RedrivePolicy));
        Ok(policy.and_then(|policy| parse_max_receive_count(policy)))
    }

    pub(crate) async fn delete(&self, receipt: &str) -> Result<(), QueueError> {
        self.client
            .delete_message()
            .queue_url(&self.url)
            .receipt_handle(receipt)
            .send()
            .await
            .map(|_| ())
            .map_err(|error| queue_error("delete a message", &error))
    }

    /// Makes a message visible again when the delay `after` has passed.
    pub(crate) async fn set_visibility(
        &self,
        receipt: &str,
        after: Duration,
    ) -> Result<(), QueueError> {
        self.client
            .change_message_visibility()
            .queue_url(&self.url)
            .receipt_handle(receipt)
            .visibility_timeout(whole_seconds(after))
            .send()
            .await
            .map(|_| ())
            .map_err(|error| queue_error("change a message's visibility", &error))
    }
}

/// Reads `maxReceiveCount`, which is a number or a string depending on how the policy was set.
fn parse_max_receive_count(policy: &str) -> Option<u32> {
    let policy: serde_json::Value = serde_json::from_str(policy).ok()?;
    match policy.get("maxReceiveCount")? {
        serde_json::Value::String(text) => text.parse().ok(),
        number => number.as_u64().and_then(|number| number.try_into().ok()),
    }
}

fn timeouts(limit: Duration) -> TimeoutConfig {
    TimeoutConfig::builder()
        .connect_timeout(limit)
        .operation_timeout(limit)
        .build()
}

fn whole_seconds(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis().div_ceil(1000)).unwrap_or(i32::MAX)
}

fn entry<'a>(outcomes: &'a mut [SendOutcome], id: &str) -> Option<&'a mut SendOutcome> {
    outcomes.get_mut(id.parse::<usize>().ok()?)
}

fn delivery(message: aws_sdk_sqs::types::Message) -> Option<Delivery> {
    let receive_count = message
        .attributes()
        .and_then(|attributes| attributes.get(&MessageSystemAttributeName::ApproximateReceiveCount))
        .and_then(|count| count.parse().ok());
    Some(Delivery {
        message_id: message.message_id?,
        receipt: message.receipt_handle?,
        body: message.body.unwrap_or_default(),
        receive_count,
    })
}

fn classify_send_error<E>(error: &SdkError<E>) -> SendOutcome
where
    E: ProvideErrorMetadata + std::error::Error + 'static,
{
    let code = error
        .as_service_error()
        .and_then(ProvideErrorMetadata::code)
        .unwrap_or_default();
    // Some codes have the prefix `AWS.SimpleQueueService.`, so compare only the suffix.
    let is_rejection = REJECTION_CODES.iter().any(|suffix| code.ends_with(suffix));
    let reason = DisplayErrorContext(error).to_string();
    if is_rejection {
        SendOutcome::Rejected(reason)
    } else {
        SendOutcome::Failed(reason)
    }
}

fn queue_error<E>(action: &'static str, error: &SdkError<E>) -> QueueError
where
    E: std::error::Error + 'static,
{
    QueueError {
        action,
        reason: DisplayErrorContext(error).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_max_receive_count_as_number_or_string() {
        assert_eq!(
            parse_max_receive_count(r#"{"maxReceiveCount":10}"#),
            Some(10)
        );
        assert_eq!(
            parse_max_receive_count(r#"{"maxReceiveCount":"4"}"#),
            Some(4)
        );
        assert_eq!(parse_max_receive_count("{}"), None);
    }

    #[test]
    fn visibility_is_rounded_up_to_whole_seconds() {
        assert_eq!(whole_seconds(Duration::ZERO), 0);
        assert_eq!(whole_seconds(Duration::from_millis(1)), 1);
        assert_eq!(whole_seconds(Duration::from_secs(30)), 30);
    }
}
