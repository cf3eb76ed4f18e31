//! Protocol-independent calls and replies.
//!
//! A proxy wraps each parsed request in a [`Request`] and each parsed response in a [`Reply`]. The
//! engine reads them through the traits [`ProtocolRequest`], [`Correlate`] and
//! [`ProtocolResponse`]. Only protocol-specific code uses [`Request::get`] and [`Reply::get`] to
//! access the concrete types.
//!
//! A call can belong to several messages. It is split into *subjects*, such as rows or batch
//! entries, that each belong to at most one message.

mod announcement;
mod batch;
mod confirmed;
mod correlate;
mod queue;
mod reply;
mod request;
mod subject;

pub use self::announcement::Announcement;
pub use self::batch::{Batch, BatchEntry, RefusedEntry};
pub use self::confirmed::{Attribute, ConfirmedEffect, MessageContent, QueueMessage};
pub use self::correlate::{CallContext, Correlate, QueueNames, subjects_from_ids};
pub use self::queue::{Item, QueueEffect};
pub use self::reply::{DurableStatement, ProtocolResponse, Reply};
pub use self::request::{PollKind, ProtocolRequest, Request};
pub use self::subject::is_distinctive;
pub use self::subject::{Effect, IdCandidate, Subject};
use rehearsal_core::ids::{CallId, Caller, ConnectionId, DependencyName};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_manifest::{Manifest, Pattern};

/// One call to a dependency, such as an HTTP request, a PostgreSQL round trip or a Redis command.
#[derive(Clone, Debug)]
pub struct Call {
    /// The call's ID, which is unique within the rehearsal.
    pub id: CallId,
    pub caller: Caller,
    pub dependency: DependencyName,
    /// The client connection that carried the call.
    pub connection: ConnectionId,
    pub request: Request,
}

impl Call {
    /// Returns whether the call made a durable write. Changes to queues are tracked separately and
    /// do not count.
    pub fn wrote(&self, reply: &Reply) -> bool {
        reply
            .response()
            .is_some_and(|response| response.wrote(&self.request))
    }

    /// Returns all values in the request that may identify a message, whether or not the call
    /// reaches a stage.
    pub fn ids(&self, manifest: &Manifest) -> Vec<IdCandidate> {
        self.request.inner().ids(manifest, &self.dependency)
    }

    /// Returns the request's values, grouped by the row or queue message that contains them.
    pub fn value_groups(&self, manifest: &Manifest) -> Vec<Vec<String>> {
        self.request
            .inner()
            .value_groups(manifest, &self.dependency)
    }

    /// Returns the subjects that are known before the call is forwarded.
    pub fn subjects_before(&self, manifest: &Manifest) -> Vec<Subject> {
        self.request
            .inner()
            .subjects_before(manifest, &self.dependency)
    }

    /// Returns the call's subjects once the reply has arrived. The reply can add subjects, such as
    /// received queue messages. Returns `None` if the call had no effect, or if it polled a queue
    /// and got no messages.
    pub fn subjects_after(&self, manifest: &Manifest, reply: &Reply) -> Option<Vec<Subject>> {
        let request = self.request.inner();
        let subjects = request.subjects_after(manifest, &self.dependency, reply);
        subjects.filter(|_| reply.took_effect())
    }

    /// Returns the candidate IDs in all data that the call stored durably. For a `COMMIT`, these
    /// are the IDs in the whole transaction.
    pub fn durable_ids(&self, manifest: &Manifest, reply: &Reply) -> Vec<IdCandidate> {
        let request = self.request.inner();
        request.durable_ids(manifest, &self.dependency, reply)
    }

    /// Returns whether the call matches a manifest pattern.
    pub fn matches(&self, pattern: &Pattern, manifest: &Manifest, queues: QueueNames<'_>) -> bool {
        self.request
            .inner()
            .matches(self.context(manifest, queues), pattern)
    }

    pub fn context<'a>(
        &'a self,
        manifest: &'a Manifest,
        queues: QueueNames<'a>,
    ) -> CallContext<'a> {
        CallContext {
            manifest,
            dependency: &self.dependency,
            queues,
        }
    }

    /// Returns the call without its message-specific values. Calls made by the same line of code
    /// normalize to the same value.
    pub fn normalize(&self, manifest: &Manifest, queues: QueueNames<'_>) -> NormalizedCall {
        NormalizedCall::new(
            self.dependency.clone(),
            self.request
                .inner()
                .normalize(self.context(manifest, queues)),
        )
    }

    /// Returns the changes to queues that the reply confirms.
    pub fn confirmed_effects(&self, manifest: &Manifest, reply: &Reply) -> Vec<ConfirmedEffect> {
        self.request
            .inner()
            .confirmed_effects(manifest, &self.dependency, reply)
    }

    /// Converts `effect` to a [`ConfirmedEffect`] by adding the queue message's candidate IDs. Used
    /// for changes that this call's reply does not show.
    pub fn confirm_effect(&self, manifest: &Manifest, effect: &QueueEffect) -> ConfirmedEffect {
        let request = self.request.inner();
        ConfirmedEffect::from_effect(effect, |item| {
            request.ids_in_item(manifest, &self.dependency, item)
        })
    }
}
