//! Whom calls concern, whatever their protocol: which ids stand in them, and which stages
//! they pass.

use std::collections::BTreeMap;

use rehearsal_core::ids::DependencyName;
use rehearsal_core::shape::Asked;
use rehearsal_manifest::{Manifest, Pattern, Stage};

use super::{IdCandidate, Item, ProvenEffect, Reply, Subject};

/// How queues of the manifest are named at their dependency.
pub type QueueNames<'a> = &'a BTreeMap<(DependencyName, String), String>;

/// The wire that a call is made on, as the manifest knows it.
#[derive(Clone, Copy)]
pub struct Wire<'a> {
    pub manifest: &'a Manifest,
    pub dependency: &'a DependencyName,
    pub queues: QueueNames<'a>,
}

/// Whom a request concerns.
pub trait Concerns {
    /// The ids that it carries, whatever stage it belongs to.
    fn ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate>;

    /// The values that stand together in it: in each row, in each message, in a request.
    fn together(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Vec<String>> {
        vec![IdCandidate::exact_values(self.ids(manifest, dependency))]
    }

    /// Whom it concerns before its dependency got it: one subject for each part of it.
    fn concerned(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Subject> {
        subjects_of(std::iter::once(self.ids(manifest, dependency)))
    }

    /// Whom it concerned now that its effect took place; none if it handed nothing over.
    fn concerned_after(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        _reply: &Reply,
    ) -> Option<Vec<Subject>> {
        Some(self.concerned(manifest, dependency))
    }

    /// The ids of all that it made durable.
    fn durable_ids(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        _reply: &Reply,
    ) -> Vec<IdCandidate> {
        self.ids(manifest, dependency)
    }

    /// The ids in an element that it put on a queue, or took from one.
    fn ids_in_item(&self, _: &Manifest, _: &DependencyName, _: &Item) -> Vec<IdCandidate> {
        Vec::new()
    }

    /// What its reply proves of queues.
    fn proves(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Vec<ProvenEffect> {
        let ids = |item: &Item| self.ids_in_item(manifest, dependency, item);
        let effects = reply.effects().iter();
        effects
            .map(|effect| ProvenEffect::of(effect, ids))
            .collect()
    }

    /// What it asks for, without what differs from message to message.
    fn asked(&self, wire: Wire<'_>) -> Asked;

    /// The queues that it wants messages of, by their names at the dependency, and how many.
    fn wants(&self, _: &Manifest, _: &DependencyName) -> Vec<(String, u32)> {
        Vec::new()
    }

    /// Whether it is the request that `messages.submit` describes.
    fn is_submission(&self, _: &Manifest, _: &DependencyName) -> bool {
        false
    }

    /// Returns the job ID in the reply, if it is a successful submission.
    fn submitted_job(&self, _: &Manifest, _: &DependencyName, _: &Reply) -> Option<String> {
        None
    }

    /// Returns the job ID, if it asks a stub service for the content of a message.
    fn requested_job(&self, _: &Manifest, _: &DependencyName) -> Option<String> {
        None
    }

    /// Whether it reaches what the manifest declares. If not, it passes no stage.
    fn is_declared(&self) -> bool {
        true
    }

    /// Whether a pattern of the manifest means it.
    fn matches(&self, wire: Wire<'_>, pattern: &Pattern) -> bool;

    /// One subject for each part of it, with what the stage captures.
    fn subjects(&self, _wire: Wire<'_>, _stage: &Stage) -> Vec<Subject> {
        vec![Subject::default()]
    }

    /// Whom it passes a stage with, before its dependency gets it; none: it does not pass.
    fn passes_before(
        &self,
        wire: Wire<'_>,
        stage: &Stage,
        pattern: &Pattern,
    ) -> Option<Vec<Subject>> {
        // What will be received nobody knows yet: the call itself is what passes.
        let of_nobody = stage.is_nobodys() && pattern.is_receive();
        self.matches(wire, pattern).then(|| {
            if of_nobody {
                vec![Subject::default()]
            } else {
                self.subjects(wire, stage)
            }
        })
    }

    /// Whom it passed a stage with, now that its effect took place; none: it did not pass.
    fn passes_after(
        &self,
        wire: Wire<'_>,
        stage: &Stage,
        pattern: &Pattern,
        _reply: &Reply,
    ) -> Option<Vec<Subject>> {
        let matches = self.matches(wire, pattern);
        matches.then(|| self.subjects(wire, stage))
    }
}

/// A subject for each list of ids.
pub fn subjects_of(items: impl Iterator<Item = Vec<IdCandidate>>) -> Vec<Subject> {
    let subject = |ids| Subject {
        ids,
        ..Subject::default()
    };
    items.map(subject).collect()
}
