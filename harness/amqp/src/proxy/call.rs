//! What a tap saw of one call and of its outcome.

use bytes::Bytes;
use rehearsal_core::boundary::Said;
use rehearsal_core::redact::Redactor;
use rehearsal_proxy::call::{Answers, Asks, Item, QueueEffect};
use rehearsal_proxy::tap::{Reply, Request};

use super::method::{self, CONSUME, PUBLISH};
use super::refusal::is_error;

/// How much of a content is kept for people.
const SHOWN: usize = 16 * 1024;

/// One method, or all of a transaction at its `tx.commit`.
#[derive(Clone, Debug, PartialEq)]
pub struct AmqpRequest {
    /// `basic.publish`.
    pub method: &'static str,
    /// What it does: one operation for each message, or one without any. Never empty.
    pub operations: Vec<Operation>,
}

/// What a method does, to one message at most.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Operation {
    /// The method; in a transaction not that of the call.
    pub method: &'static str,
    /// The queues of the manifest that it concerns.
    pub queues: Vec<String>,
    /// The message. Its fields are its headers and properties.
    pub item: Option<Item>,
    /// The delivery that it ends.
    pub receipt: Option<String>,
}

/// The outcome of a call.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AmqpReply {
    /// Why it failed, the name of the error first.
    pub error: Option<String>,
    /// Whether no message moved: `basic.get-empty`, or a publish that was returned.
    pub empty: bool,
    /// What the reply proves of queues. What has no reply counts once it is forwarded.
    pub effects: Vec<QueueEffect>,
}

impl AmqpRequest {
    /// The first queue of the manifest that it concerns.
    pub(crate) fn queue(&self) -> Option<&String> {
        self.operations.iter().find_map(|one| one.queues.first())
    }

    /// The queue of the manifest that it wants messages of.
    pub(crate) fn asks_of(&self) -> Option<&String> {
        let asks = self.method == CONSUME || method::is_receive(self.method);
        self.queue().filter(|_| asks)
    }

    /// The operations that a method and a queue describe.
    pub(super) fn meant<'r>(
        &'r self,
        method: &'r str,
        queue: Option<&'r str>,
    ) -> impl Iterator<Item = &'r Operation> {
        self.operations.iter().filter(move |one| {
            (one.method == method || self.method == method)
                && queue.is_none_or(|queue| one.queues.iter().any(|own| own == queue))
        })
    }
}

impl AmqpReply {
    /// An error, its name first.
    pub fn failed(error: impl Into<String>) -> Self {
        Self {
            error: Some(error.into()),
            ..Self::default()
        }
    }

    /// The messages that it hands over.
    pub(super) fn delivered(&self) -> impl Iterator<Item = &Item> {
        self.effects.iter().filter_map(|effect| match effect {
            QueueEffect::Delivered(item, _) => Some(item),
            _ => None,
        })
    }
}

impl Asks for AmqpRequest {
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
        let items = self.operations.iter().filter_map(|one| one.item.as_ref());
        for (name, value) in items.flat_map(|item| &item.fields) {
            redactor.observe_header(
                &String::from_utf8_lossy(name),
                &String::from_utf8_lossy(value),
            );
        }
    }

    fn said(&self) -> Said {
        let published = self
            .meant(PUBLISH, None)
            .filter_map(|one| one.item.as_ref());
        let bodies = published.flat_map(|item| item.text.iter().chain(b"\n"));
        Said {
            statements: None,
            content: bodies.take(SHOWN).copied().collect(),
        }
    }

    fn receipts(&self) -> Vec<String> {
        self.operations
            .iter()
            .filter_map(|one| one.receipt.clone())
            .collect()
    }

    fn is_only(&self, only: &str) -> bool {
        let mut words = only.split_whitespace();
        let method = words.next().unwrap_or_default();
        self.meant(method, words.next()).next().is_some()
    }

    fn refusal(&self, code: &str) -> Result<Reply, String> {
        if !is_error(code) {
            return Err(format!("`{code}` is no error of AMQP"));
        }
        Ok(Reply::new(AmqpReply::failed(code)))
    }

    /// The bodies, headers and properties of its messages.
    fn texts(&self) -> Vec<Bytes> {
        let items = self.operations.iter().filter_map(|one| one.item.as_ref());
        items.flat_map(super::subject::values).cloned().collect()
    }

    fn pretended(&self) -> Result<Reply, String> {
        if self.method == PUBLISH || method::settles(self.method) {
            return Ok(Reply::new(AmqpReply::default()));
        }
        Err(format!("{} cannot be pretended", self.method))
    }
}

impl Answers for AmqpReply {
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

    fn took_place(&self) -> bool {
        self.is_success() && !self.empty
    }

    fn wrote(&self, request: &Request) -> bool {
        let Some(request) = request.get::<AmqpRequest>() else {
            return false;
        };
        let moves = |one: &Operation| one.item.is_some() && !one.queues.is_empty();
        self.took_place() && (!self.effects.is_empty() || request.operations.iter().any(moves))
    }

    fn effects(&self) -> &[QueueEffect] {
        &self.effects
    }
}
