//! AMQP requests and replies as the proxy records them.
//!
//! To *settle* a delivery is to ack, nack or reject it. A *receipt* is the ID that the harness
//! gives to one delivery, like a receipt handle in SQS.

use bytes::Bytes;
use rehearsal_core::call::Payload;
use rehearsal_core::redact::Redactor;
use rehearsal_proxy::call::{Item, PollKind, ProtocolRequest, ProtocolResponse, QueueEffect};
use rehearsal_proxy::intercept::{Reply, Request};

use super::errors::is_error;
use super::method::{self, CONSUME, DELIVER, PUBLISH};

/// The maximum number of payload bytes kept for display.
const MAX_PAYLOAD_LEN: usize = 16 * 1024;

/// A request that consists of one AMQP method or a whole transaction. A transaction is recorded
/// when the client sends `tx.commit`.
#[derive(Clone, Debug, PartialEq)]
pub struct AmqpRequest {
    /// The method name, such as `basic.publish`.
    pub method: &'static str,
    /// One operation per message. A request that involves no message still has one operation.
    pub operations: Vec<Operation>,
}

/// The part of a request that applies to one message, or the whole request if it involves no
/// message.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Operation {
    /// The method name. For an operation in a transaction, this is the operation's own method, such
    /// as `basic.publish`, and not `tx.commit`.
    pub method: &'static str,
    /// The queues that the operation affects. Queues that are not in the manifest are omitted.
    pub queues: Vec<String>,
    /// The message, with its headers and properties as fields.
    pub item: Option<Item>,
    /// The receipt of the delivery that the operation settles.
    pub receipt: Option<String>,
}

/// The outcome of a call.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AmqpReply {
    /// The error text, which starts with an AMQP error name such as `NOT_FOUND`.
    pub error: Option<String>,
    /// Whether the call neither enqueued nor delivered a message. For example, `basic.get` found
    /// the queue empty, or the broker returned a published message as unroutable.
    pub empty: bool,
    /// The changes to queues that this reply confirms. If a method has no reply, its changes are
    /// recorded as soon as the proxy forwards the method.
    pub effects: Vec<QueueEffect>,
}

impl AmqpRequest {
    /// Returns the first queue that the request affects and that is in the manifest.
    pub(crate) fn queue(&self) -> Option<&String> {
        self.operations
            .iter()
            .find_map(|operation| operation.queues.first())
    }

    /// Returns the queue that the request subscribes to or receives from, if that queue is in the
    /// manifest.
    pub(crate) fn receive_queue(&self) -> Option<&String> {
        let is_receive = self.method == CONSUME || method::is_receive(self.method);
        self.queue().filter(|_| is_receive)
    }

    /// Returns the operations that match `method` and, if given, `queue`.
    pub(super) fn matching_operations<'r>(
        &'r self,
        method: &'r str,
        queue: Option<&'r str>,
    ) -> impl Iterator<Item = &'r Operation> {
        self.operations.iter().filter(move |operation| {
            (operation.method == method || self.method == method)
                && queue.is_none_or(|queue| operation.queues.iter().any(|name| name == queue))
        })
    }
}

impl AmqpReply {
    /// Creates an error reply. `error` must start with an AMQP error name such as `NOT_FOUND`.
    pub fn failed(error: impl Into<String>) -> Self {
        Self {
            error: Some(error.into()),
            ..Self::default()
        }
    }

    /// Returns the messages that this reply delivers.
    pub(super) fn delivered(&self) -> impl Iterator<Item = &Item> {
        self.effects.iter().filter_map(|effect| match effect {
            QueueEffect::Delivered(item, _) => Some(item),
            _ => None,
        })
    }
}

impl ProtocolRequest for AmqpRequest {
    fn poll_kind(&self) -> PollKind {
        if self.method == DELIVER {
            PollKind::Push
        } else {
            PollKind::Request
        }
    }

    fn describe(&self) -> String {
        match self.queue() {
            Some(queue) => format!("{} {queue}", self.method),
            None => self.method.to_owned(),
        }
    }

    fn actions(&self) -> Vec<String> {
        vec![self.method.to_owned()]
    }

    fn register_sensitive(&self, redactor: &Redactor) {
        let items = self
            .operations
            .iter()
            .filter_map(|operation| operation.item.as_ref());
        for item in items {
            item.register_sensitive(redactor);
        }
    }

    fn payload(&self) -> Payload {
        let published = self
            .matching_operations(PUBLISH, None)
            .filter_map(|operation| operation.item.as_ref());
        let bodies = published.flat_map(|item| item.body.iter().chain(b"\n"));
        Payload {
            statements: None,
            content: bodies.take(MAX_PAYLOAD_LEN).copied().collect(),
        }
    }

    fn receipts(&self) -> Vec<String> {
        self.operations
            .iter()
            .filter_map(|operation| operation.receipt.clone())
            .collect()
    }

    fn matches_filter(&self, filter: &str) -> bool {
        let mut words = filter.split_whitespace();
        let method = words.next().unwrap_or_default();
        self.matching_operations(method, words.next())
            .next()
            .is_some()
    }

    fn error_reply(&self, code: &str) -> Result<Reply, String> {
        if !is_error(code) {
            return Err(format!("`{code}` is not an AMQP error name"));
        }
        Ok(Reply::new(AmqpReply::failed(code)))
    }

    /// Returns the bodies, headers and properties of the request's messages.
    fn searchable_texts(&self) -> Vec<Bytes> {
        let items = self
            .operations
            .iter()
            .filter_map(|operation| operation.item.as_ref());
        items.flat_map(Item::values).cloned().collect()
    }

    /// A publish can also reach a queue that is not in the manifest.
    fn may_change_state(&self) -> bool {
        self.operations.iter().any(|operation| {
            let (_, verb) = operation.method.split_once('.').unwrap_or_default();
            matches!(verb, "publish" | "bind" | "unbind" | "purge" | "delete")
        })
    }

    fn is_awaited(&self) -> bool {
        self.method != PUBLISH && !method::is_settlement(self.method)
    }
}

impl ProtocolResponse for AmqpReply {
    fn describe(&self) -> String {
        match &self.error {
            Some(error) => format!("error {error}"),
            None if self.empty => "no message moved".to_owned(),
            None => "ok".to_owned(),
        }
    }

    fn is_success(&self) -> bool {
        self.error.is_none()
    }

    fn took_effect(&self) -> bool {
        self.is_success() && !self.empty
    }

    fn is_empty(&self) -> bool {
        self.empty
    }

    fn wrote(&self, request: &Request) -> bool {
        let Some(request) = request.get::<AmqpRequest>() else {
            return false;
        };
        let moves_message =
            |operation: &Operation| operation.item.is_some() && !operation.queues.is_empty();
        self.took_effect()
            && (!self.effects.is_empty() || request.operations.iter().any(moves_message))
    }

    fn effects(&self) -> &[QueueEffect] {
        &self.effects
    }
}
