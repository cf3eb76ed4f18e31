//! The admin API: JSON endpoints under `/_rehearsal/` for operations that SQS does not offer.
//!
//! | request | effect | body | response |
//! |---|---|---|---|
//! | `GET callers?queue=NAME` | lists the TCP ports of a queue's clients | | [`Ports`] |
//! | `GET messages?prefix=TEXT` | lists the messages of the queues with a name prefix | | [`Messages`] |
//! | `POST due` | ends the delay of a message | [`MessageRequest`] | [`MessageResponse`] |
//! | `POST release` | ends the long polls on a queue | [`Release`] | [`Released`] |
//! | `POST forget` | ends a message's deduplication window | [`MessageRequest`] | [`MessageResponse`] |
//!
//! In addition, the server adds the [`DELETIONS`] header to its responses to SQS delete requests.
//!
//! Errors have the status 400, 404 or 500 and the body `{"error": "…"}`.
//!
//! The harness uses `callers` to detect clients that bypass the proxies, and `messages` to read a
//! queue without delivering its messages. The other endpoints save it from waiting for a timer.

use std::collections::{BTreeMap, BTreeSet};

use hyper::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::api_error::{ApiError, ErrorCode};
use crate::content::Content;
use crate::context::Shared;
use crate::journal::Record;

/// The path prefix of the admin API.
pub const PREFIX: &str = "/_rehearsal/";

/// The response header that lists the real outcome of each successful deletion, in request order.
/// An outcome is `deleted`, `gone` (the message no longer existed) or `kept` (the message still
/// exists). SQS reports all three as success.
pub const DELETIONS: &str = "x-rehearsal-deletions";

/// The client ports from which a queue was accessed, excluding the harness's own ports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ports {
    pub ports: BTreeSet<u16>,
}

/// The visible, in-flight and delayed messages of each queue, oldest first.
pub type Messages = BTreeMap<String, Vec<Listed>>;

/// What a sender has put into a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    pub body: String,
    /// The value of each attribute.
    pub attributes: BTreeMap<String, Vec<u8>>,
}

/// A request that refers to one message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MessageRequest {
    pub message_id: Uuid,
}

/// The response to a successful request about one message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageResponse {
    pub message_id: Uuid,
    /// The queue that contains the message.
    pub queue: String,
}

/// A request to end all long polls on a queue with an empty response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Release {
    pub queue: String,
}

/// The response to [`Release`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Released {
    /// The number of long polls that were waiting.
    pub polls: usize,
}

/// A failed admin request.
#[derive(Debug)]
pub(crate) struct AdminError {
    pub(crate) status: u16,
    message: String,
}

impl AdminError {
    fn bad_request(message: impl Into<String>) -> Self {
        Self {
            status: 400,
            message: message.into(),
        }
    }

    fn not_found(message: impl Into<String>) -> Self {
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

impl From<ApiError> for AdminError {
    fn from(error: ApiError) -> Self {
        match error.code {
            ErrorCode::QueueDoesNotExist => Self::not_found(error.message),
            code => Self {
                status: code.status(),
                message: error.message,
            },
        }
    }
}

/// Handles one admin request. `endpoint` is the part of the path after [`PREFIX`].
pub(crate) fn handle(
    shared: &Shared,
    method: &Method,
    endpoint: &str,
    parameters: &str,
    body: &[u8],
) -> Result<Vec<u8>, AdminError> {
    match (method.as_str(), endpoint) {
        ("GET", "callers") => render(&callers(shared, parameters)?),
        ("GET", "messages") => render(&messages(shared, parameters)?),
        ("POST", "due") => render(&make_due(shared, &parse(body)?)?),
        ("POST", "release") => {
            let Release { queue } = parse(body)?;
            let polls = shared.broker.release(&queue)?;
            render(&Released { polls })
        }
        ("POST", "forget") => render(&forget(shared, &parse(body)?)?),
        _ => Err(AdminError::not_found(format!(
            "unknown endpoint {method} {PREFIX}{endpoint}; expected GET callers, GET messages, \
             POST due, POST release or POST forget"
        ))),
    }
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, AdminError> {
    serde_json::from_slice(body)
        .map_err(|error| AdminError::bad_request(format!("invalid request: {error}")))
}

fn render<T: Serialize>(reply: &T) -> Result<Vec<u8>, AdminError> {
    serde_json::to_vec(reply).map_err(|error| AdminError {
        status: 500,
        message: format!("cannot serialize the response: {error}"),
    })
}

fn callers(shared: &Shared, parameters: &str) -> Result<Ports, AdminError> {
    let queue = parameters
        .strip_prefix("queue=")
        .ok_or_else(|| AdminError::bad_request("missing queue name; use callers?queue=NAME"))?;
    let ports = shared.callers.ports(queue);
    let ports = ports.map_err(|message| AdminError {
        status: 500,
        message,
    })?;
    Ok(Ports { ports })
}

fn messages(shared: &Shared, parameters: &str) -> Result<Messages, AdminError> {
    let prefix = parameters
        .strip_prefix("prefix=")
        .ok_or_else(|| AdminError::bad_request("missing prefix; use messages?prefix=TEXT"))?;
    Ok(shared.broker.read(|state, _| {
        // Names with the prefix sort directly after it. A name that equals the prefix is left out.
        let queues = state
            .queues_after(prefix)
            .take_while(|queue| queue.name.starts_with(prefix));
        queues
            .map(|queue| (queue.name.clone(), queue.contents().map(list).collect()))
            .collect()
    }))
}

fn list(content: &Content) -> Listed {
    let attributes = content.attributes.iter();
    Listed {
        body: content.body.clone(),
        attributes: attributes
            .map(|(name, value)| (name.clone(), value.payload.bytes().to_vec()))
            .collect(),
    }
}

fn make_due(shared: &Shared, request: &MessageRequest) -> Result<MessageResponse, AdminError> {
    let message = request.message_id;
    let queue = shared.broker.update(|state, now| {
        let queue = state.make_due(message, now);
        let record = queue.is_some().then_some(Record::MakeDue { message });
        Ok((queue, record))
    })?;
    message_response(message, queue, "is delayed")
}

fn forget(shared: &Shared, request: &MessageRequest) -> Result<MessageResponse, AdminError> {
    let message = request.message_id;
    let queue = shared.broker.update(|state, _| {
        let queue = state.forget_sent(message);
        let record = queue.is_some().then_some(Record::ForgetSent { message });
        Ok((queue, record))
    })?;
    message_response(message, queue, "is in the deduplication window")
}

fn message_response(
    message_id: Uuid,
    queue: Option<String>,
    condition: &str,
) -> Result<MessageResponse, AdminError> {
    let queue = queue.ok_or_else(|| {
        AdminError::not_found(format!("no message with ID {message_id} {condition}"))
    })?;
    Ok(MessageResponse { message_id, queue })
}
