//! Describes SQS for manifests and scenarios.

mod config;

pub use self::config::{FIFO_QUEUE, FIFO_SUFFIX, QUEUE_ATTRIBUTES, Queue, SqsConfig};
use crate::protocol::config::SERVER_PROVIDE_VALUES;
use crate::protocol::{
    CallPatternError, Capability, ManifestSyntax, Protocol, ProtocolTerms, QueueOperation,
    ReceiveMode,
};
use rehearsal_core::normalized::SignaturePattern;

pub const SQS: &dyn Protocol = &Sqs;

struct Sqs;

impl Protocol for Sqs {
    fn key(&self) -> &'static str {
        "sqs"
    }

    fn images(&self) -> &'static [&'static str] {
        &["localstack", "elasticmq", "goaws", "moto"]
    }

    fn terms(&self) -> ProtocolTerms {
        ProtocolTerms {
            title: "SQS",
            call: "an SQS action",
            aliases: &[],
            transient_error: "ServiceUnavailable",
            outage_error: "InternalFailure",
            acknowledgment: Some("DeleteMessage"),
        }
    }

    fn entry_error(&self, action: &str) -> Option<&'static str> {
        action.ends_with("Batch").then_some("InternalError")
    }

    fn syntax(&self) -> ManifestSyntax {
        ManifestSyntax {
            provide_values: SERVER_PROVIDE_VALUES,
            port: Some(9324),
            has_image: true,
            queue_placeholders: &["url", "name"],
            ..ManifestSyntax::new(&["http", "https"], "http://127.0.0.1:8080")
        }
    }

    fn actions(&self) -> Vec<&'static str> {
        ACTIONS.to_vec()
    }

    /// Also accepts unknown actions, so that a typo is reported as an unknown SQS action.
    fn parse_pattern(&self, written: &str) -> Option<Result<SignaturePattern, CallPatternError>> {
        SignaturePattern::parse_action(written, is_action).map(Ok)
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        let is_name = code.starts_with(|first: char| first.is_ascii_alphabetic());
        is_name
            .then_some(())
            .ok_or("not a valid SQS error; use a name such as InternalError")
    }

    fn images_keep_data(&self) -> bool {
        false
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[
            Capability::ErrorStatus,
            Capability::ErrorCode,
            Capability::StopServer,
            Capability::RejectEntry,
        ]
    }

    fn receive_mode(&self) -> Option<ReceiveMode> {
        Some(ReceiveMode::Polled)
    }

    fn queue_operation(&self, action: &str) -> Option<QueueOperation> {
        match action {
            "SendMessage" | "SendMessageBatch" => Some(QueueOperation::Send),
            "ReceiveMessage" => Some(QueueOperation::Receive),
            "DeleteMessage" | "DeleteMessageBatch" => Some(QueueOperation::Delete),
            _ => None,
        }
    }
}

const ACTIONS: &[&str] = &[
    "SendMessage",
    "SendMessageBatch",
    "ReceiveMessage",
    "DeleteMessage",
    "DeleteMessageBatch",
    "ChangeMessageVisibility",
    "ChangeMessageVisibilityBatch",
    "GetQueueUrl",
    "GetQueueAttributes",
    "SetQueueAttributes",
    "CreateQueue",
    "DeleteQueue",
    "PurgeQueue",
    "ListQueues",
    "ListDeadLetterSourceQueues",
    "StartMessageMoveTask",
    "CancelMessageMoveTask",
    "ListMessageMoveTasks",
    "TagQueue",
    "UntagQueue",
    "ListQueueTags",
    "AddPermission",
    "RemovePermission",
];

/// Returns whether a word looks like an SQS action: mixed case with several capitals, as in
/// `DeleteMessage`.
fn is_action(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_uppercase())
        && word.chars().all(|c| c.is_ascii_alphabetic())
        && word.chars().any(|c| c.is_ascii_lowercase())
        && word.chars().filter(char::is_ascii_uppercase).count() > 1
}
