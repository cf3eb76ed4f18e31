//! Extracts IDs from AMQP calls and matches the calls against stages.

use rehearsal_core::catalog::Catalog;
use rehearsal_core::footprint::Footprint;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::{Facts, Signature};
use rehearsal_manifest::{Manifest, Pattern, Stage};
use rehearsal_proxy::call::{
    CallContext, Correlate, IdCandidate, Item, Subject, subjects_from_ids,
};
use rehearsal_proxy::intercept::Reply;

use super::call::{AmqpReply, AmqpRequest, Operation};
use super::method::GET;

impl Correlate for AmqpRequest {
    fn ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate> {
        let subjects = self.subjects_before(manifest, dependency).into_iter();
        subjects.flat_map(|subject| subject.ids).collect()
    }

    fn value_groups(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Vec<String>> {
        let items = self
            .operations
            .iter()
            .filter_map(|operation| operation.item.as_ref());
        let ids_per_item = items.map(|item| item.job_ids(manifest, dependency));
        ids_per_item.map(IdCandidate::exact_values).collect()
    }

    fn subjects_before(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Subject> {
        let items = self
            .operations
            .iter()
            .map(|operation| operation.item.as_ref());
        subjects_from_ids(items.map(|item| ids(manifest, dependency, item)))
    }

    fn subjects_after(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        let items = self
            .operations
            .iter()
            .map(|operation| item(operation, Some(reply)));
        Some(subjects_from_ids(
            items.map(|item| ids(manifest, dependency, item)),
        ))
    }

    fn matches(&self, _: CallContext<'_>, pattern: &Pattern) -> bool {
        match pattern {
            // Stage patterns use the SQS name `ReceiveMessage` for every protocol. In AMQP, this
            // name matches any call that receives from a queue or subscribes to one.
            Pattern::Action { action, queue } if action == "ReceiveMessage" => self
                .receive_queue()
                .is_some_and(|name| queue.as_ref().is_none_or(|queue| queue == name)),
            Pattern::Action { action, queue } => {
                self.matching_operations(action, queue.as_deref()).count() > 0
            }
            _ => false,
        }
    }

    fn stage_hit_before(
        &self,
        context: CallContext<'_>,
        stage: &Stage,
        pattern: &Pattern,
    ) -> Option<Vec<Subject>> {
        stage_hits(self, context, stage, pattern, None)
    }

    fn stage_hit_after(
        &self,
        context: CallContext<'_>,
        stage: &Stage,
        pattern: &Pattern,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        stage_hits(self, context, stage, pattern, Some(reply)).filter(|_| reply.took_effect())
    }

    fn ids_in_item(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        item: &Item,
    ) -> Vec<IdCandidate> {
        item.job_ids(manifest, dependency)
    }

    fn normalize(&self, _: CallContext<'_>) -> Signature {
        Signature::Action {
            action: self.method.to_owned(),
            queue: self.queue().cloned(),
        }
    }

    /// A broker orders its calls itself, so none of them conflict.
    fn examine(&self, _: &Signature, _: &Catalog) -> Facts {
        Footprint::default().into()
    }

    fn polled_queues(&self, _: &Manifest, _: &DependencyName) -> Vec<(String, u32)> {
        Vec::from_iter(self.receive_queue().map(|queue| (queue.clone(), 1)))
    }
}

fn stage_hits(
    request: &AmqpRequest,
    context: CallContext<'_>,
    stage: &Stage,
    pattern: &Pattern,
    reply: Option<&Reply>,
) -> Option<Vec<Subject>> {
    let Pattern::Action { action, queue } = pattern else {
        return None;
    };
    let mut subjects: Vec<Subject> = Vec::new();
    for operation in request.matching_operations(action, queue.as_deref()) {
        let item = item(operation, reply);
        let captured = item.map_or_default(|item| item.capture(stage));
        let ids = ids(context.manifest, context.dependency, item);
        match subjects.first_mut() {
            // If the pattern matches `tx.commit` itself, the whole transaction reaches the stage
            // once. Merge its operations into one `Subject`.
            Some(commit) if operation.method != action => {
                commit.ids.extend(ids);
                commit.captured.extend(captured);
            }
            _ => subjects.push(Subject {
                ids,
                captured,
                ..Subject::default()
            }),
        }
    }
    if subjects.is_empty() {
        return None;
    }
    let is_global = stage.is_global() && pattern.is_receive();
    Some(if is_global {
        vec![Subject::without_message(subjects)]
    } else {
        subjects
    })
}

/// Returns the message of an operation. For `basic.get`, the message is in the reply.
fn item<'c>(operation: &'c Operation, reply: Option<&'c Reply>) -> Option<&'c Item> {
    match reply.and_then(Reply::get::<AmqpReply>) {
        Some(reply) if operation.method == GET => reply.delivered().next(),
        _ => operation.item.as_ref(),
    }
}

fn ids(manifest: &Manifest, dependency: &DependencyName, item: Option<&Item>) -> Vec<IdCandidate> {
    item.map_or_default(|item| item.ids(manifest, dependency))
}
