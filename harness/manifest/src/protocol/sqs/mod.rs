//! Describes SQS for manifests and scenarios.

mod config;

pub use self::config::{FIFO_NAME, FIFO_QUEUE, QUEUE_ATTRIBUTES, Queue, SqsConfig};
use crate::protocol::config::STARTED;
use crate::protocol::{
    Ability, Grammar, Misdeed, Movement, NotAShape, Protocol, Receiving, Wording,
};
use rehearsal_core::shape::{Asked, Form};

pub const SQS: &dyn Protocol = &Sqs;

struct Sqs;

impl Protocol for Sqs {
    fn key(&self) -> &'static str {
        "sqs"
    }

    fn images(&self) -> &'static [&'static str] {
        &["localstack", "elasticmq", "goaws", "moto"]
    }

    fn wording(&self) -> Wording {
        Wording {
            title: "SQS",
            call: "an SQS action",
            nicknames: &[],
            passing_error: "ServiceUnavailable",
            outage_error: "InternalFailure",
            deletion: Some("DeleteMessage"),
        }
    }

    fn grammar(&self) -> Grammar {
        Grammar {
            provisions: STARTED,
            port: Some(9324),
            has_image: true,
            queue_placeholders: &["url", "name"],
            ..Grammar::new(&["http", "https"], "http://127.0.0.1:8080")
        }
    }

    fn actions(&self) -> Vec<&'static str> {
        ACTIONS.to_vec()
    }

    /// Also accepts unknown actions, so that a typo is reported as an unknown SQS action.
    fn form(&self, written: &str) -> Option<Result<Form, NotAShape>> {
        Form::of_action(written, is_action).map(Ok)
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        let is_name = code.starts_with(|first: char| first.is_ascii_alphabetic());
        is_name
            .then_some(())
            .ok_or("not a valid SQS error; use a name such as InternalError")
    }

    fn abilities(&self) -> &'static [Ability] {
        &[
            Ability::AnswerStatus,
            Ability::AnswerCode,
            Ability::StopServer,
            Ability::RefuseEntry,
            Ability::RepeatLater,
        ]
    }

    fn receiving(&self) -> Option<Receiving> {
        Some(Receiving::Polled)
    }

    fn movement(&self, action: &str) -> Option<Movement> {
        match action {
            "SendMessage" | "SendMessageBatch" => Some(Movement::Send),
            "ReceiveMessage" => Some(Movement::Receive),
            "DeleteMessage" | "DeleteMessageBatch" => Some(Movement::Delete),
            _ => None,
        }
    }

    fn misdeeds(&self, asked: &Asked) -> &'static [Misdeed] {
        let Asked::Action { action, .. } = asked else {
            return &[];
        };
        match action.strip_suffix("Batch").unwrap_or(action) {
            "DeleteMessage" => &[Misdeed::Pretence],
            "SendMessage" => &[Misdeed::Pretence, Misdeed::Later],
            "ChangeMessageVisibility" => &[Misdeed::Pretence, Misdeed::Hidden],
            "ReceiveMessage" => &[Misdeed::Hidden, Misdeed::AsksOn],
            _ => &[],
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
