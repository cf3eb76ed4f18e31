//! A call and its reply, whatever the protocol.
//!
//! A tap wraps what it has parsed in a [`Request`] and a [`Reply`]. The engine reads them
//! through [`Asks`], [`Concerns`] and [`Answers`]. Only a protocol's own code gets the parsed
//! value back with `get`.

mod announcement;
mod batch;
mod concern;
mod proven;
mod queue;
mod reply;
mod request;
mod subject;

pub use self::announcement::Announcement;
pub use self::batch::{Batch, BatchEntry, RefusedEntry};
pub use self::concern::{Concerns, QueueNames, Wire, subjects_of};
pub use self::proven::ProvenEffect;
pub use self::queue::{Item, QueueEffect};
pub use self::reply::{Answers, DurableStatement, Reply};
pub use self::request::{Asks, Repeater, Request};
pub use self::subject::is_telling;
pub use self::subject::{Effect, IdCandidate, Subject};
use rehearsal_core::ids::{Author, CallId, ConnectionId, DependencyName};

/// One call. Its protocol says what that is: a request, a round trip, a command.
#[derive(Clone, Debug)]
pub struct Call {
    /// Unique in the rehearsal.
    pub id: CallId,
    pub author: Author,
    pub dependency: DependencyName,
    /// The client connection it came on.
    pub connection: ConnectionId,
    pub request: Request,
}

impl Call {
    /// Whether the call changed something at its dependency for good. Facts of a queue are
    /// changes by themselves and do not count here.
    pub fn wrote(&self, reply: &Reply) -> bool {
        reply
            .answers()
            .is_some_and(|answers| answers.wrote(&self.request))
    }
}
