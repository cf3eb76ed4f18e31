//! Finds a call's IDs and the stages that it reaches, for any protocol.
//!
//! A *subject* is a part of a call that belongs to at most one message, such as a row or a batch
//! entry. A subject holds the IDs that identify its message.

use std::collections::BTreeMap;

use rehearsal_core::catalog::Catalog;
use rehearsal_core::footprint::Footprint;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::{Facts, Signature};
use rehearsal_manifest::{Manifest, Pattern, Stage};

use super::{ConfirmedEffect, IdCandidate, Item, Reply, Subject};

/// Maps each queue in the manifest to its name on the server.
pub type QueueNames<'a> = &'a BTreeMap<(DependencyName, String), String>;

/// The manifest data needed to interpret a call to one dependency.
#[derive(Clone, Copy)]
pub struct CallContext<'a> {
    pub manifest: &'a Manifest,
    pub dependency: &'a DependencyName,
    pub queues: QueueNames<'a>,
}

/// Determines which messages a request belongs to and which stages it reaches.
pub trait Correlate {
    /// Returns all values in the request that may identify a message, whether or not the request
    /// reaches a stage.
    fn ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate>;

    /// Returns the request's values in groups. Each group holds the values from one row, queue
    /// message or request.
    fn value_groups(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Vec<String>> {
        vec![IdCandidate::exact_values(self.ids(manifest, dependency))]
    }

    /// Returns one subject for each part of the request. Used before the request is forwarded.
    fn subjects_before(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Subject> {
        subjects_from_ids(std::iter::once(self.ids(manifest, dependency)))
    }

    /// Returns the request's subjects once the reply has arrived. The reply can add subjects, such
    /// as received queue messages. Returns `None` if the request polled a queue and got no
    /// messages.
    fn subjects_after(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        _reply: &Reply,
    ) -> Option<Vec<Subject>> {
        Some(self.subjects_before(manifest, dependency))
    }

    /// Returns the candidate IDs in all data that the request stored durably. For a `COMMIT`, these
    /// are the IDs in the whole transaction.
    fn durable_ids(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        _reply: &Reply,
    ) -> Vec<IdCandidate> {
        self.ids(manifest, dependency)
    }

    /// Returns the IDs in a queue message that the request sent or received.
    fn ids_in_item(&self, _: &Manifest, _: &DependencyName, _: &Item) -> Vec<IdCandidate> {
        Vec::new()
    }

    /// Returns the changes to queues that the reply confirms.
    fn confirmed_effects(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Vec<ConfirmedEffect> {
        let ids = |item: &Item| self.ids_in_item(manifest, dependency, item);
        let effects = reply.effects().iter();
        effects
            .map(|effect| ConfirmedEffect::from_effect(effect, ids))
            .collect()
    }

    /// Returns the request in normalized form, without IDs and other values that differ between
    /// messages.
    fn normalize(&self, context: CallContext<'_>) -> Signature;

    /// Returns the footprint of the request, and its SQL statements. `signature` is the result of
    /// [`Self::normalize`]. The catalog is empty unless the dependency is a database. By default, the
    /// footprint is unknown.
    fn examine(&self, _signature: &Signature, _: &Catalog) -> Facts {
        Footprint::Unknown.into()
    }

    /// Returns the queues that the request polls. Each entry holds the queue's name on the server
    /// and the number of messages requested.
    fn polled_queues(&self, _: &Manifest, _: &DependencyName) -> Vec<(String, u32)> {
        Vec::new()
    }

    /// Returns whether a worker library uses the request to wait until there is a job to poll for.
    fn awaits_jobs(&self, _: &Manifest, _: &DependencyName) -> bool {
        false
    }

    /// Returns whether this request submits a job, as defined by `messages.submit`.
    fn is_submission(&self, _: &Manifest, _: &DependencyName) -> bool {
        false
    }

    /// Returns the job ID in the reply, if the request successfully submitted a job.
    fn submitted_job(&self, _: &Manifest, _: &DependencyName, _: &Reply) -> Option<String> {
        None
    }

    /// If the request asks a stub for the content of a job, returns the ID of that job.
    fn requested_job(&self, _: &Manifest, _: &DependencyName) -> Option<String> {
        None
    }

    /// Returns whether the request targets a resource, such as a queue, that the manifest declares.
    /// A request for an undeclared resource never reaches a stage.
    fn is_declared(&self) -> bool {
        true
    }

    /// Returns whether the request matches a manifest pattern.
    fn matches(&self, context: CallContext<'_>, pattern: &Pattern) -> bool;

    /// Returns one subject for each part of the request. Each subject includes the values that the
    /// stage's `capture` setting selects.
    fn stage_subjects(&self, _context: CallContext<'_>, _stage: &Stage) -> Vec<Subject> {
        vec![Subject::default()]
    }

    /// Returns the subjects that reach `stage` before the request is forwarded, or `None` if the
    /// request does not match `pattern`.
    fn stage_hit_before(
        &self,
        context: CallContext<'_>,
        stage: &Stage,
        pattern: &Pattern,
    ) -> Option<Vec<Subject>> {
        // A receive request has no messages yet. A global stage needs no message, so it gets one
        // empty subject.
        let is_global_receive = stage.is_global() && pattern.is_receive();
        self.matches(context, pattern).then(|| {
            if is_global_receive {
                vec![Subject::default()]
            } else {
                self.stage_subjects(context, stage)
            }
        })
    }

    /// Returns the subjects that reached `stage` after the request took effect, or `None` if the
    /// request does not match `pattern`.
    fn stage_hit_after(
        &self,
        context: CallContext<'_>,
        stage: &Stage,
        pattern: &Pattern,
        _reply: &Reply,
    ) -> Option<Vec<Subject>> {
        let matches = self.matches(context, pattern);
        matches.then(|| self.stage_subjects(context, stage))
    }
}

/// Returns one subject for each list of IDs.
pub fn subjects_from_ids(items: impl Iterator<Item = Vec<IdCandidate>>) -> Vec<Subject> {
    let subject = |ids| Subject {
        ids,
        ..Subject::default()
    };
    items.map(subject).collect()
}
