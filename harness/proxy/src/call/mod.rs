//! Protocol-independent calls and replies.
//!
//! A proxy wraps its parsed values in a [`Request`] and a [`Reply`]. The engine reads them through
//! [`Asks`], [`Concerns`] and [`Answers`]. Only a protocol's own code downcasts them with `get`.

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
use rehearsal_core::shape::Shape;
use rehearsal_manifest::{Manifest, Pattern};

/// One call to a dependency, such as an HTTP request, a PostgreSQL round trip or a Redis command.
#[derive(Clone, Debug)]
pub struct Call {
    /// Unique within the rehearsal.
    pub id: CallId,
    pub author: Author,
    pub dependency: DependencyName,
    /// The client connection that carried the call.
    pub connection: ConnectionId,
    pub request: Request,
}

impl Call {
    /// Returns whether the call made a durable write. Queue effects are tracked separately and do
    /// not count.
    pub fn wrote(&self, reply: &Reply) -> bool {
        reply
            .answers()
            .is_some_and(|answers| answers.wrote(&self.request))
    }

    /// Returns all candidate IDs in the request, regardless of stage.
    pub fn ids(&self, manifest: &Manifest) -> Vec<IdCandidate> {
        self.request.asks().ids(manifest, &self.dependency)
    }

    /// Returns the groups of values that occur together in the request.
    pub fn together(&self, manifest: &Manifest) -> Vec<Vec<String>> {
        self.request.asks().together(manifest, &self.dependency)
    }

    /// Returns the subjects as known before the call is forwarded.
    pub fn concerned(&self, manifest: &Manifest) -> Vec<Subject> {
        self.request.asks().concerned(manifest, &self.dependency)
    }

    /// Returns the subjects after the reply, or `None` if the call had no effect or returned no
    /// messages.
    pub fn concerned_after(&self, manifest: &Manifest, reply: &Reply) -> Option<Vec<Subject>> {
        let concerns = self.request.asks();
        let concerned = concerns.concerned_after(manifest, &self.dependency, reply);
        concerned.filter(|_| reply.took_place())
    }

    /// Returns the IDs in everything that the call made durable. For a `COMMIT`, that is the whole
    /// transaction.
    pub fn durable_ids(&self, manifest: &Manifest, reply: &Reply) -> Vec<IdCandidate> {
        let concerns = self.request.asks();
        concerns.durable_ids(manifest, &self.dependency, reply)
    }

    /// Returns whether the call matches a manifest pattern.
    pub fn is_meant(&self, pattern: &Pattern, manifest: &Manifest, queues: QueueNames<'_>) -> bool {
        self.request
            .asks()
            .matches(self.wire(manifest, queues), pattern)
    }

    pub fn wire<'a>(&'a self, manifest: &'a Manifest, queues: QueueNames<'a>) -> Wire<'a> {
        Wire {
            manifest,
            dependency: &self.dependency,
            queues,
        }
    }

    /// Returns the normalized call, which is the same each time the same line of code makes the
    /// call.
    pub fn shape(&self, manifest: &Manifest, queues: QueueNames<'_>) -> Shape {
        Shape {
            dependency: self.dependency.clone(),
            asked: self.request.asks().asked(self.wire(manifest, queues)),
        }
    }

    /// Returns the queue effects that the reply confirms.
    pub fn proves(&self, manifest: &Manifest, reply: &Reply) -> Vec<ProvenEffect> {
        self.request
            .asks()
            .proves(manifest, &self.dependency, reply)
    }

    /// Adds candidate IDs to a queue effect that the proxy observed outside the reply.
    pub fn proven(&self, manifest: &Manifest, effect: &QueueEffect) -> ProvenEffect {
        let request = self.request.asks();
        ProvenEffect::of(effect, |item| {
            request.ids_in_item(manifest, &self.dependency, item)
        })
    }
}
