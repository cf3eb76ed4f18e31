//! What the harness may ask and no SQS offers, as JSON under `/_rehearsal/`.
//!
//! | request | does |
//! |---|---|
//! | `GET /_rehearsal/callers?queue=NAME` | the ports from which a queue was called, without the harness's own: [`Ports`] |
//! | `POST /_rehearsal/due` | [`OneMessage`]: ends the delay of a message at once: [`Done`] |
//! | `POST /_rehearsal/release` | [`Release`]: long polls that wait on a queue are answered without a message now: [`Released`] |
//! | `POST /_rehearsal/forget` | [`OneMessage`]: ends the deduplication of a message at once: [`Done`] |
//!
//! Replies to deletions have the header [`DELETIONS`].
//!
//! Errors have the status 400 or 404 and the body `{"error": "…"}`.

use std::collections::BTreeSet;

use hyper::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::context::Shared;
use crate::journal::Record;
use crate::refusal::{Code, Refusal};

/// Where all of it stands.
pub const PREFIX: &str = "/_rehearsal/";

/// The header of a reply to a deletion that tells what became of each entry that succeeded,
/// in their order: `deleted`, `gone`, or `kept`. SQS answers all three with success.
pub const DELETIONS: &str = "x-rehearsal-deletions";

/// From where a queue was called.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ports {
    /// Each once, in their order.
    pub ports: BTreeSet<u16>,
}

/// Names one message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OneMessage {
    pub message_id: Uuid,
}

/// What was asked for is done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Done {
    pub message_id: Uuid,
    /// The queue that has it.
    pub queue: String,
}

/// Answers the long polls that wait on a queue now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Release {
    pub queue: String,
}

/// What [`Release`] did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Released {
    /// How many waited.
    pub polls: usize,
}

/// An admin request that cannot be answered.
#[derive(Debug)]
pub(crate) struct AdminError {
    pub(crate) status: u16,
    message: String,
}

impl AdminError {
    fn bad(message: impl Into<String>) -> Self {
        Self {
            status: 400,
            message: message.into(),
        }
    }

    fn missing(message: impl Into<String>) -> Self {
        Self {
            status: 404,
            message: message.into(),
        }
    }

    pub(crate) fn body(&self) -> Vec<u8> {
        serde_json::json!({ "error": self.message })
            .to_string()
            .into_bytes()
    }
}

impl From<Refusal> for AdminError {
    fn from(refusal: Refusal) -> Self {
        match refusal.code {
            Code::QueueDoesNotExist => Self::missing(refusal.message),
            code => Self {
                status: code.status(),
                message: refusal.message,
            },
        }
    }
}

/// Answers one request; `place` is its path after the prefix.
pub(crate) fn answer(
    shared: &Shared,
    method: &Method,
    place: &str,
    parameters: &str,
    body: &[u8],
) -> Result<Vec<u8>, AdminError> {
    match (method.as_str(), place) {
        ("GET", "callers") => render(&callers(shared, parameters)?),
        ("POST", "due") => render(&make_due(shared, &parse(body)?)?),
        ("POST", "release") => {
            let Release { queue } = parse(body)?;
            let polls = shared.broker.release(&queue)?;
            render(&Released { polls })
        }
        ("POST", "forget") => render(&forget(shared, &parse(body)?)?),
        _ => Err(AdminError::missing(format!(
            "{method} {PREFIX}{place} is nothing that this server answers; it has GET callers, POST due, POST release and POST forget"
        ))),
    }
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, AdminError> {
    serde_json::from_slice(body)
        .map_err(|error| AdminError::bad(format!("the request cannot be read: {error}")))
}

fn render<T: Serialize>(reply: &T) -> Result<Vec<u8>, AdminError> {
    serde_json::to_vec(reply).map_err(|error| AdminError {
        status: 500,
        message: format!("the reply cannot be written: {error}"),
    })
}

fn callers(shared: &Shared, parameters: &str) -> Result<Ports, AdminError> {
    let queue = parameters
        .strip_prefix("queue=")
        .ok_or_else(|| AdminError::bad("say of which queue: callers?queue=NAME"))?;
    let ports = shared.callers.of(queue);
    let ports = ports.map_err(|message| AdminError {
        status: 500,
        message,
    })?;
    Ok(Ports { ports })
}

fn make_due(shared: &Shared, request: &OneMessage) -> Result<Done, AdminError> {
    let message = request.message_id;
    let queue = shared.broker.change(|state, now| {
        let queue = state.make_due(message, now);
        let record = queue.is_some().then_some(Record::MakeDue { message });
        Ok((queue, record))
    })?;
    done(message, queue, "is delayed (any more)")
}

fn forget(shared: &Shared, request: &OneMessage) -> Result<Done, AdminError> {
    let message = request.message_id;
    let queue = shared.broker.change(|state, _| {
        let queue = state.forget_sent(message);
        let record = queue.is_some().then_some(Record::ForgetSent { message });
        Ok((queue, record))
    })?;
    done(message, queue, "has a deduplication id that is remembered")
}

fn done(message_id: Uuid, queue: Option<String>, what: &str) -> Result<Done, AdminError> {
    let queue = queue.ok_or_else(|| {
        AdminError::missing(format!("no message {message_id} {what} in any queue"))
    })?;
    Ok(Done { message_id, queue })
}
