//! Extracts IDs from SQS calls and matches the calls against stages.
//!
//! A call can involve several messages. Each batch entry and each received message is correlated
//! separately, as its own [`Subject`].

use rehearsal_core::catalog::Catalog;
use rehearsal_core::footprint::Footprint;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::{Facts, Signature};
use rehearsal_manifest::{CaptureSource, CorrelationRule, Manifest, Pattern, Stage};
use rehearsal_proxy::call::{
    CallContext, ConfirmedEffect, Correlate, IdCandidate, Subject, subjects_from_ids,
};
use rehearsal_proxy::intercept::Reply;
use serde_json::Value;

use super::SqsRequest;
use super::message::{lookup_message, message_body};
use crate::proxy::SqsReply;

impl Correlate for SqsRequest {
    fn ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate> {
        let items = items(&self.body).into_iter();
        items
            .flat_map(|item| ids(manifest, dependency, item))
            .collect()
    }

    fn value_groups(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Vec<String>> {
        let items = items(&self.body).into_iter();
        items
            .map(|item| ids_in_message(manifest, dependency, item))
            .map(IdCandidate::exact_values)
            .collect()
    }

    fn subjects_before(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Subject> {
        let items = items(&self.body).into_iter();
        subjects_from_ids(items.map(|item| ids(manifest, dependency, item)))
    }

    fn subjects_after(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        let (Some(reply), "ReceiveMessage") = (reply.get::<SqsReply>(), self.action.as_str())
        else {
            return Some(self.subjects_before(manifest, dependency));
        };
        let messages = reply.body.get("Messages")?.as_array()?;
        let found = messages
            .iter()
            .map(|message| ids(manifest, dependency, message));
        (!messages.is_empty()).then(|| subjects_from_ids(found))
    }

    fn matches(&self, context: CallContext<'_>, pattern: &Pattern) -> bool {
        let Pattern::Action { action, queue } = pattern else {
            return false;
        };
        let same = self.action == *action || self.action.strip_suffix("Batch") == Some(action);
        // The pattern has the manifest's name for the queue, and the request has the server's.
        // `context.queues` maps the first to the second.
        same && queue.as_ref().is_none_or(|queue| {
            let key = (context.dependency.clone(), queue.clone());
            context.queues.get(&key) == self.queue.as_ref()
        })
    }

    fn stage_subjects(&self, context: CallContext<'_>, stage: &Stage) -> Vec<Subject> {
        subjects(context, stage, self, None)
    }

    fn stage_hit_after(
        &self,
        context: CallContext<'_>,
        stage: &Stage,
        pattern: &Pattern,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        if !self.matches(context, pattern) {
            return None;
        }
        let Some(reply) = reply.get::<SqsReply>() else {
            return Some(subjects(context, stage, self, None));
        };
        let subjects = subjects(context, stage, self, Some(&reply.body));
        // A stage that is not tied to a message is reached once per call, no matter how many
        // messages the call received.
        Some(if stage.is_global() && pattern.is_receive() {
            vec![Subject::without_message(subjects)]
        } else {
            subjects
        })
    }

    fn normalize(&self, context: CallContext<'_>) -> Signature {
        let in_manifest = |actual: &String| {
            let mut queues = context.queues.iter();
            let named = queues.find(|((dependency, _), name)| {
                dependency == context.dependency && *name == actual
            });
            named.map_or(actual, |((_, name), _)| name).clone()
        };
        Signature::Action {
            action: self.action.clone(),
            queue: self.queue.as_ref().map(in_manifest),
        }
    }

    /// A broker orders its calls itself, so none of them conflict.
    fn examine(&self, _: &Signature, _: &Catalog) -> Facts {
        Footprint::default().into()
    }

    fn confirmed_effects(
        &self,
        manifest: &Manifest,
        dependency: &DependencyName,
        reply: &Reply,
    ) -> Vec<ConfirmedEffect> {
        let ids = |message: &Value| ids_in_message(manifest, dependency, message);
        reply.get().map_or_else(Vec::new, |sqs_reply| {
            super::effects::confirmed_effects(self, sqs_reply, ids)
        })
    }

    fn polled_queues(&self, _: &Manifest, _: &DependencyName) -> Vec<(String, u32)> {
        if self.action != "ReceiveMessage" {
            return Vec::new();
        }
        let max_messages = self.body["MaxNumberOfMessages"].as_u64().unwrap_or(1);
        let queue = self.queue.clone().unwrap_or_default();
        vec![(queue, u32::try_from(max_messages).unwrap_or(u32::MAX))]
    }
}

/// Returns the items of an SQS body: its batch entries, its received messages, or the body itself.
fn items(body: &Value) -> Vec<&Value> {
    for list in ["Entries", "Messages", "Successful"] {
        if let Some(items) = body.get(list).and_then(Value::as_array) {
            return items.iter().collect();
        }
    }
    vec![body]
}

pub(super) fn ids(
    manifest: &Manifest,
    dependency: &DependencyName,
    item: &Value,
) -> Vec<IdCandidate> {
    let mut ids: Vec<IdCandidate> = ["MessageId", "ReceiptHandle"]
        .iter()
        .filter_map(|member| Some(item.get(member)?.as_str()?.to_owned()))
        .map(IdCandidate::Exact)
        .collect();
    ids.extend(ids_in_message(manifest, dependency, item));
    ids
}

fn confirmed_entries(body: &Value) -> Vec<&str> {
    let results = body.get("Successful").and_then(Value::as_array);
    results
        .into_iter()
        .flatten()
        .filter_map(|entry| entry.get("Id")?.as_str())
        .collect()
}

/// Returns a subject for each message in a call, with its IDs and the values that `stage` captures.
/// `reply` is the body of the reply, if there is one.
fn subjects(
    context: CallContext<'_>,
    stage: &Stage,
    request: &SqsRequest,
    reply: Option<&Value>,
) -> Vec<Subject> {
    let is_receive = request.action == "ReceiveMessage";
    let subject = |item: &Value| {
        let captured = stage
            .capture
            .iter()
            .filter_map(|(name, selector)| match selector {
                CaptureSource::Selector(selector) => {
                    let found = lookup_message(selector, item).into_iter().next()?;
                    Some((name.clone(), found))
                }
                CaptureSource::Bind(_) | CaptureSource::Column(_) => None,
            })
            .collect();
        let ids = ids(context.manifest, context.dependency, item);
        Subject {
            ids,
            captured,
            ..Subject::default()
        }
    };
    if is_receive {
        // The request does not say which messages will be received, so read them from the reply.
        return reply
            .and_then(|body| body.get("Messages"))
            .and_then(Value::as_array)
            .map_or_default(|messages| messages.iter().map(subject).collect());
    }
    // Count only the batch entries that the reply lists as successful. An entry that a fault
    // removed from the batch never reached the server.
    let confirmed = reply
        .filter(|_| request.body.get("Entries").is_some())
        .map(|body| confirmed_entries(body));
    items(&request.body)
        .into_iter()
        .filter(|item| {
            let id = item.get("Id").and_then(Value::as_str);
            confirmed
                .as_ref()
                .is_none_or(|confirmed| id.is_some_and(|id| confirmed.contains(&id)))
        })
        .map(subject)
        .collect()
}

/// Returns the candidate IDs in a sent or received queue message.
fn ids_in_message(
    manifest: &Manifest,
    dependency: &DependencyName,
    message: &Value,
) -> Vec<IdCandidate> {
    let attributes = message.get("MessageAttributes").and_then(Value::as_object);
    let attributes = attributes.into_iter().flatten();
    let attributes = attributes.filter_map(|(_, value)| value.get("StringValue")?.as_str());
    let texts = message_body(message).into_iter().chain(attributes);
    let texts = texts.map(str::as_bytes);
    match manifest.messages.correlate.get(dependency) {
        Some(CorrelationRule::Selectors(selectors)) => selectors
            .iter()
            .flat_map(|selector| lookup_message(selector, message))
            .map(IdCandidate::Exact)
            .collect(),
        Some(CorrelationRule::AnyValue) => texts.map(IdCandidate::text).collect(),
        None => texts.filter_map(IdCandidate::searched).collect(),
        Some(CorrelationRule::Binds(_) | CorrelationRule::AnyBind) => Vec::new(),
    }
}
