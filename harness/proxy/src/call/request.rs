//! What a call asks for.

use std::any::Any;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use rehearsal_core::boundary::Said;
use rehearsal_core::redact::Redactor;

use super::{Announcement, Batch, Concerns, Reply};

/// A request of any protocol.
#[derive(Clone, Debug)]
pub struct Request(Arc<dyn Asks>);

impl Request {
    pub fn new(request: impl Asks) -> Self {
        Self(Arc::new(request))
    }

    /// The request as its protocol parsed it, if it is a `T`.
    pub fn get<T: Asks>(&self) -> Option<&T> {
        (&*self.0 as &dyn Any).downcast_ref()
    }

    pub fn asks(&self) -> &dyn Asks {
        &*self.0
    }
}

/// What a request tells, whatever its protocol.
pub trait Asks: Concerns + Any + Debug + Send + Sync {
    /// What it asks for, in a line for people.
    fn describe(&self) -> String;

    /// What it does, as facts: the action of a queue, the method of a request, the first words
    /// of each statement, the commands of Redis with their keys.
    fn actions(&self) -> Vec<String>;

    /// Its body, parameters, or statements with their values.
    fn said(&self) -> Said;

    /// Registers the values of its sensitive headers and columns.
    fn register_sensitive(&self, _redactor: &Redactor) {}

    /// The deliveries that it names.
    fn receipts(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether `only` of an outage describes it.
    fn is_only(&self, only: &str) -> bool;

    /// Whether a server that only reads would refuse it.
    fn needs_writing(&self) -> bool {
        false
    }

    /// An error as its dependency would report it: a status code, an error code, a SQLSTATE.
    ///
    /// # Errors
    /// When the protocol has no such code.
    fn refusal(&self, code: &str) -> Result<Reply, String>;

    /// The texts in it, in which `rehearse record` looks for ids.
    fn texts(&self) -> Vec<Bytes>;

    /// What all wire attempts of one call have in common, where a client says so.
    fn invocation(&self) -> Option<&str> {
        None
    }

    /// A reply that says that all is done, though the dependency never got the request.
    ///
    /// # Errors
    /// When only the dependency can give that reply.
    fn pretended(&self) -> Result<Reply, String> {
        Err(format!("{} cannot be pretended", self.describe()))
    }

    /// For how many seconds it hides the messages that it wants, where it says so.
    fn hides(&self) -> Option<u64> {
        None
    }

    /// Whether it may change something, whatever its reply tells.
    fn may_change(&self) -> bool {
        false
    }

    /// Whether its tap can pass it on twice.
    ///
    /// # Errors
    /// Why not.
    fn check_repetition(&self) -> Result<(), &'static str> {
        Ok(())
    }

    /// Its body with one letter changed, or why it has none such. None: its protocol has no such thing.
    fn spoilt(&self) -> Option<Result<Bytes, String>> {
        None
    }

    /// Returns its body with a visibility timeout of `seconds`, or why it has no such timeout.
    /// Returns `None` if its protocol has none.
    fn lengthened(&self, _seconds: u64) -> Option<Result<Bytes, String>> {
        None
    }

    /// Whether its proxy fakes or corrupts it, because that depends on the state of the session.
    /// If so, [`Self::pretended`] and [`Self::spoilt`] are not used.
    fn is_altered_by_proxy(&self) -> bool {
        false
    }

    /// Returns which part of the harness can send it again later.
    fn repeater(&self) -> Option<Repeater> {
        None
    }

    /// Sends it directly to `address` and ignores the outcome. See [`Repeater::Engine`].
    fn resend(&self, _address: SocketAddr) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Whether a proxy sent it as a repetition. See [`Repeater::Proxy`].
    fn is_repetition(&self) -> bool {
        false
    }

    /// Returns it as a batch, if its protocol reports failures for single entries.
    fn batch(&self) -> Option<&dyn Batch> {
        None
    }

    /// Whether it is a request to a service, which has routes, headers and a body.
    fn is_service_request(&self) -> bool {
        false
    }

    /// Returns the headers of a service request, with names in lower case.
    fn headers(&self) -> &[(String, String)] {
        &[]
    }

    /// Reads it as an announcement. Call this only for calls to the checkpoint dependency.
    fn announcement(&self) -> Option<Announcement> {
        None
    }

    /// Returns its SQL without transaction control statements, or `None` if nothing remains.
    fn query_text(&self) -> Option<String> {
        None
    }
}

/// The part of the harness that sends a request again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeater {
    /// The proxy repeats it on behalf of its process, and it is recorded as a new call.
    Proxy,
    /// The engine calls [`Asks::resend`], even if the process has died.
    Engine,
}
