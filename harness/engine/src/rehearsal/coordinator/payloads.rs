//! Keeps the content that steps check and that the report of a failure shows.
//!
//! The history cannot serve for this. It has no headers, masks secrets, and drops bodies from memory.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use rehearsal_core::ids::{CallId, DependencyName, MessageName};
use rehearsal_proxy::call::MessageContent;
use rehearsal_proxy::intercept::{Call, Reply};
use rustc_hash::FxHashMap;

/// Bounds the memory of a scenario with thousands of messages.
const MAX_BYTES: usize = 16 << 20;
/// The estimated size of a request without its body.
const REQUEST_OVERHEAD: usize = 2048;
const MAX_ERRORS: usize = 200;
/// A report shows only the start of an error. This is much longer, so that a secret in that part is
/// still complete when it is masked.
const MAX_ERROR_LEN: usize = 8192;

/// A request that a process sent to a service.
#[derive(Clone, Debug)]
pub struct ServiceRequest {
    /// The sequence number of its history entry.
    pub entry: u64,
    pub messages: BTreeSet<MessageName>,
    pub call: Arc<Call>,
}

/// An error with which a dependency, or a fault in its place, answered a process.
#[derive(Clone, Debug)]
pub struct ErrorReply {
    /// The sequence number of the latest history entry at that time.
    pub entry: u64,
    pub call: CallId,
    pub dependency: DependencyName,
    /// A description of the request, such as `POST /charges`.
    pub request: String,
    /// The status or error code, followed by the body.
    pub reply: String,
}

#[derive(Default)]
struct Stored {
    requests: Vec<ServiceRequest>,
    /// The content of each queue message, by its ID.
    sent: FxHashMap<String, MessageContent>,
    errors: VecDeque<ErrorReply>,
    bytes: usize,
}

impl Stored {
    /// Counts `bytes`, and returns whether they still fit.
    fn reserve(&mut self, bytes: usize) -> bool {
        self.bytes = self.bytes.saturating_add(bytes);
        self.bytes <= MAX_BYTES
    }
}

/// The requests, queue messages and error replies of one rehearsal. Nothing is kept unless
/// [`Plan::keep_payloads`](crate::rehearsal::Plan::keep_payloads) was called.
#[derive(Default)]
pub struct Payloads(OnceLock<Mutex<Stored>>);

impl Payloads {
    pub(crate) fn enable(&self) {
        self.0.get_or_init(Mutex::default);
    }

    fn with<T>(&self, f: impl FnOnce(&mut Stored) -> T) -> Option<T> {
        let stored = self.0.get()?.lock();
        Some(f(&mut stored.unwrap_or_else(PoisonError::into_inner)))
    }

    pub(super) fn record_request(
        &self,
        call: &Arc<Call>,
        entry: u64,
        messages: &BTreeSet<MessageName>,
    ) {
        let request = call.request.inner();
        if !request.is_service_request() || call.caller.incarnation().is_none() {
            return;
        }
        self.with(|stored| {
            if stored.reserve(REQUEST_OVERHEAD + request.payload().content.len()) {
                stored.requests.push(ServiceRequest {
                    entry,
                    messages: messages.clone(),
                    call: Arc::clone(call),
                });
            }
        });
    }

    pub(super) fn record_sent(&self, message_id: &str, content: &MessageContent) {
        self.with(|stored| {
            if !stored.sent.contains_key(message_id) && stored.reserve(content.body.len()) {
                stored.sent.insert(message_id.to_owned(), content.clone());
            }
        });
    }

    pub(super) fn record_error(&self, call: &Call, entry: u64, reply: &Reply) {
        let response = reply.response();
        let Some(response) = response.filter(|response| !response.asks_to_resend()) else {
            return;
        };
        if call.caller.incarnation().is_none() {
            return;
        }
        self.with(|stored| {
            let mut content = response.content();
            content.truncate(MAX_ERROR_LEN);
            let content = String::from_utf8_lossy(&content);
            if stored.errors.len() == MAX_ERRORS {
                stored.errors.pop_front();
            }
            stored.errors.push_back(ErrorReply {
                entry,
                call: call.id,
                dependency: call.dependency.clone(),
                request: call.request.inner().describe(),
                reply: format!("{} {content}", response.describe()),
            });
        });
    }

    /// Returns the requests to `service` in order, or `None` if they were not all kept.
    pub(crate) fn requests(&self, service: &DependencyName) -> Option<Vec<ServiceRequest>> {
        self.with(|stored| {
            let requests = stored.requests.iter();
            let requests = requests.filter(|request| request.call.dependency == *service);
            (stored.bytes <= MAX_BYTES).then(|| requests.cloned().collect())
        })?
    }

    /// Returns the content of the queue message with this ID, if it was kept.
    pub fn sent(&self, message_id: &str) -> Option<MessageContent> {
        self.with(|stored| stored.sent.get(message_id).cloned())?
    }

    /// Returns the latest error replies, oldest first.
    pub fn errors(&self) -> Vec<ErrorReply> {
        self.with(|stored| stored.errors.iter().cloned().collect())
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content(len: usize) -> MessageContent {
        MessageContent {
            body: "x".repeat(len),
            attributes: Vec::new(),
        }
    }

    #[test]
    fn gives_no_partial_list_of_requests() {
        let payloads = Payloads::default();
        let has_requests = || payloads.requests(&"partner".into()).is_some();
        assert!(!has_requests());
        payloads.enable();
        payloads.record_sent("small", &content(1));
        assert!(has_requests());
        payloads.record_sent("large", &content(MAX_BYTES));
        assert!(!has_requests());
        assert!(payloads.sent("small").is_some() && payloads.sent("large").is_none());
    }
}
