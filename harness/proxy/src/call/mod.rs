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
use rehearsal_core::shape::Shape;
use rehearsal_manifest::{Manifest, Pattern};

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

    /// The ids that it carries, whatever stage it belongs to.
    pub fn ids(&self, manifest: &Manifest) -> Vec<IdCandidate> {
        self.request.asks().ids(manifest, &self.dependency)
    }

    /// The values that stand together in it.
    pub fn together(&self, manifest: &Manifest) -> Vec<Vec<String>> {
        self.request.asks().together(manifest, &self.dependency)
    }

    /// Whom it concerns before its dependency got it.
    pub fn concerned(&self, manifest: &Manifest) -> Vec<Subject> {
        self.request.asks().concerned(manifest, &self.dependency)
    }

    /// Whom it concerned now that it was answered; none if it had no effect, or handed
    /// nothing over.
    pub fn concerned_after(&self, manifest: &Manifest, reply: &Reply) -> Option<Vec<Subject>> {
        let concerns = self.request.asks();
        let concerned = concerns.concerned_after(manifest, &self.dependency, reply);
        concerned.filter(|_| reply.took_place())
    }

    /// The ids of all that it made durable: a COMMIT stands for its whole transaction.
    pub fn durable_ids(&self, manifest: &Manifest, reply: &Reply) -> Vec<IdCandidate> {
        let concerns = self.request.asks();
        concerns.durable_ids(manifest, &self.dependency, reply)
    }

    /// Whether a pattern of the manifest means it.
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

    /// What stays the same when the same line of a program makes it again.
    pub fn shape(&self, manifest: &Manifest, queues: QueueNames<'_>) -> Shape {
        Shape {
            dependency: self.dependency.clone(),
            asked: self.request.asks().asked(self.wire(manifest, queues)),
        }
    }

    /// What its reply proves of queues.
    pub fn proves(&self, manifest: &Manifest, reply: &Reply) -> Vec<ProvenEffect> {
        self.request
            .asks()
            .proves(manifest, &self.dependency, reply)
    }

    /// What an effect proves that its tap saw apart from its reply.
    pub fn proven(&self, manifest: &Manifest, effect: &QueueEffect) -> ProvenEffect {
        let request = self.request.asks();
        ProvenEffect::of(effect, |item| {
            request.ids_in_item(manifest, &self.dependency, item)
        })
    }
}
