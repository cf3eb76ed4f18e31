//! What a call asks for.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use rehearsal_core::boundary::Said;
use rehearsal_core::redact::Redactor;

use super::{Concerns, Reply};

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

    /// The same of a body that hides its messages for too long.
    fn lengthened(&self) -> Option<Result<Bytes, String>> {
        None
    }
}
