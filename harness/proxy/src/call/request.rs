//! The protocol-independent request of a call.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use rehearsal_core::call::PartitionUse;
use rehearsal_core::call::Payload;
use rehearsal_core::redact::Redactor;

use super::{Announcement, Batch, Correlate, Reply};

/// A request in any protocol.
#[derive(Clone, Debug)]
pub struct Request(Arc<dyn ProtocolRequest>);

impl Request {
    pub fn new(request: impl ProtocolRequest) -> Self {
        Self(Arc::new(request))
    }

    /// Returns the parsed request, if it is a `T`.
    pub fn get<T: ProtocolRequest>(&self) -> Option<&T> {
        (&*self.0 as &dyn Any).downcast_ref()
    }

    pub fn inner(&self) -> &dyn ProtocolRequest {
        &*self.0
    }
}

/// How a call that can deliver a message comes about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PollKind {
    /// The consumer asks for a message.
    Request,
    /// The consumer runs a script that names the queue. It may also be the library's upkeep.
    Script,
    /// The broker sends a message that it has already assigned to the consumer.
    Push,
}

/// A parsed, protocol-specific request.
pub trait ProtocolRequest: Correlate + Any + Debug + Send + Sync {
    /// Returns a one-line description of the request.
    fn describe(&self) -> String;

    /// Returns the operations in the request. The form depends on the protocol: `DeleteMessage`,
    /// `POST`, `insert into orders` or `LPUSH jobs`.
    fn actions(&self) -> Vec<String>;

    /// Returns the content to record in the history, such as an HTTP body or SQL statements with
    /// their values.
    fn payload(&self) -> Payload;

    /// If the request commits a transaction, returns how many earlier statements in it found or
    /// changed any data. This tells the commit of a job from the commit of an empty poll.
    fn committed_results(&self) -> usize {
        0
    }

    /// Registers the values of sensitive headers and columns with the redactor, so that they are
    /// masked in all output.
    fn register_sensitive(&self, _redactor: &Redactor) {}

    /// Returns the receipts of the deliveries that the request names.
    fn receipts(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns whether the request matches `filter`. An outage can have such a filter so that it
    /// only affects certain calls.
    fn matches_filter(&self, filter: &str) -> bool;

    /// Returns whether a read-only server would reject the request.
    fn needs_write_access(&self) -> bool {
        false
    }

    /// Builds an error reply as the dependency would send it. `code` is a status code, an error
    /// code or a SQLSTATE.
    ///
    /// # Errors
    /// Fails if the protocol has no such code.
    fn error_reply(&self, code: &str) -> Result<Reply, String>;

    /// Returns the strings in which `rehearse init` looks for IDs.
    fn searchable_texts(&self) -> Vec<Bytes>;

    /// Returns the invocation ID, if the client sends one. An SDK uses the same ID for every retry
    /// of a call.
    fn invocation_id(&self) -> Option<&str> {
        None
    }

    /// Returns the visibility timeout in seconds, if the request sets one.
    fn visibility_timeout(&self) -> Option<u64> {
        None
    }

    /// Returns whether the reply to this poll can tell how often a message was delivered.
    fn may_show_delivery_count(&self) -> bool {
        true
    }

    /// Returns whether the request may change state, regardless of its reply.
    fn may_change_state(&self) -> bool {
        false
    }

    /// Returns whether the request takes a lock that neither expires nor ends with its connection.
    fn takes_permanent_lock(&self) -> bool {
        false
    }

    /// Returns whether the client always waits for a reply before it continues.
    fn is_awaited(&self) -> bool {
        true
    }

    /// Returns how the request polls its [`Correlate::polled_queues`].
    fn poll_kind(&self) -> PollKind {
        PollKind::Request
    }

    /// Returns the first Kafka partition that the request uses.
    fn partition(&self) -> Option<&PartitionUse> {
        None
    }

    /// Checks that the proxy can forward the request twice.
    ///
    /// # Errors
    /// Returns the reason if it cannot.
    fn check_repeatable(&self) -> Result<(), &'static str> {
        Ok(())
    }

    /// Returns the request as a batch, if its entries can fail individually.
    fn batch(&self) -> Option<&dyn Batch> {
        None
    }

    /// Returns whether this is a request to an HTTP service, with a route, headers and a body.
    fn is_service_request(&self) -> bool {
        false
    }

    /// Returns the headers if this is a request to an HTTP service. Header names are in lower case.
    fn headers(&self) -> &[(String, String)] {
        &[]
    }

    /// Parses the request as a checkpoint. Use this only for requests to the checkpoint URL.
    fn announcement(&self) -> Option<Announcement> {
        None
    }

    /// Returns the SQL without transaction control statements, or `None` if nothing remains.
    fn query_text(&self) -> Option<String> {
        None
    }
}
