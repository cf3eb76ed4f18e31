//! Kafka's calls as the rest of the harness sees them.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use rehearsal_core::call::{PartitionUse, Payload};
use rehearsal_core::catalog::Catalog;
use rehearsal_core::footprint::Footprint;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::{Facts, Signature};
use rehearsal_core::redact::Redactor;
use rehearsal_manifest::protocol::kafka::Api;
use rehearsal_manifest::{Manifest, Pattern, Stage};
use rehearsal_proxy::call::{
    CallContext, Correlate, IdCandidate, Item, ProtocolRequest, ProtocolResponse, QueueEffect,
    Reply, Request, Subject, subjects_from_ids,
};

/// The number of payload bytes that the history keeps.
const MAX_PAYLOAD_LEN: usize = 16 * 1024;

#[derive(Debug)]
pub(crate) struct KafkaRequest {
    pub(crate) api: Api,
    /// The queues that the call uses. An undeclared topic has its own name.
    pub(crate) queues: Vec<String>,
    /// The records that the call writes, delivers or commits.
    pub(crate) items: Vec<Item>,
    pub(crate) partition: Option<PartitionUse>,
}

#[derive(Debug, Default)]
pub(crate) struct KafkaReply {
    pub(crate) error: Option<ResponseError>,
    pub(crate) effects: Vec<QueueEffect>,
}

impl KafkaReply {
    /// Records the error code of one part of the request. Returns whether that part has succeeded.
    pub(crate) fn accept(&mut self, code: i16) -> bool {
        self.error = self.error.or(ResponseError::try_from_code(code));
        code == 0
    }
}

impl KafkaRequest {
    pub(crate) fn new(api: Api, items: Vec<Item>, partition: Option<PartitionUse>) -> Self {
        let mut queues: Vec<String> = items.iter().map(|item| item.queue.clone()).collect();
        // Clients keep topics in hash maps, and the name of a call must not depend on their order.
        queues.sort();
        queues.dedup();
        Self {
            api,
            queues,
            items,
            partition,
        }
    }

    fn is_read(&self) -> bool {
        matches!(self.api, Api::Fetch | Api::Subscribe)
    }

    fn is(&self, action: &str, queue: Option<&str>) -> bool {
        self.api.name() == action
            && queue.is_none_or(|queue| self.queues.iter().any(|name| name == queue))
    }

    fn signature(&self) -> Signature {
        let queue = self
            .queues
            .first()
            .filter(|_| !matches!(self.api, Api::Subscribe | Api::EndTxn));
        Signature::Action {
            action: self.api.name().to_owned(),
            queue: queue.cloned(),
        }
    }
}

impl ProtocolRequest for KafkaRequest {
    fn describe(&self) -> String {
        self.signature().to_string()
    }

    fn actions(&self) -> Vec<String> {
        vec![self.api.name().to_owned()]
    }

    fn payload(&self) -> Payload {
        let written = self.items.iter().filter(|_| self.api == Api::Produce);
        let bodies = written.flat_map(|item| item.body.iter().chain(b"\n"));
        Payload {
            statements: None,
            content: bodies.take(MAX_PAYLOAD_LEN).copied().collect(),
        }
    }

    fn register_sensitive(&self, redactor: &Redactor) {
        for item in &self.items {
            item.register_sensitive(redactor);
        }
    }

    fn matches_filter(&self, filter: &str) -> bool {
        let mut words = filter.split_whitespace();
        self.is(words.next().unwrap_or_default(), words.next())
    }

    fn error_reply(&self, code: &str) -> Result<Reply, String> {
        let number = self
            .api
            .error_code(code)
            .ok_or_else(|| format!("`{code}` is not a Kafka error"))?;
        Ok(Reply::new(KafkaReply {
            error: ResponseError::try_from_code(number),
            effects: Vec::new(),
        }))
    }

    fn searchable_texts(&self) -> Vec<Bytes> {
        self.items.iter().flat_map(Item::values).cloned().collect()
    }

    fn may_change_state(&self) -> bool {
        !self.is_read()
    }

    /// Clients send these two from another thread, while the job goes on.
    fn is_awaited(&self) -> bool {
        !matches!(self.api, Api::Produce | Api::OffsetCommit)
    }

    fn partition(&self) -> Option<&PartitionUse> {
        self.partition.as_ref()
    }
}

impl Correlate for KafkaRequest {
    fn ids(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<IdCandidate> {
        self.items
            .iter()
            .flat_map(|item| item.ids(manifest, dependency))
            .collect()
    }

    fn value_groups(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Vec<String>> {
        self.items
            .iter()
            .map(|item| IdCandidate::exact_values(item.job_ids(manifest, dependency)))
            .collect()
    }

    fn subjects_before(&self, manifest: &Manifest, dependency: &DependencyName) -> Vec<Subject> {
        // A transaction ends once, however many records it has.
        if self.items.is_empty() || self.api == Api::EndTxn {
            return subjects_from_ids(std::iter::once(self.ids(manifest, dependency)));
        }
        subjects_from_ids(self.items.iter().map(|item| item.ids(manifest, dependency)))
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
        self.signature()
    }

    /// A broker orders its calls itself, so none of them conflict.
    fn examine(&self, _: &Signature, _: &Catalog) -> Facts {
        Footprint::default().into()
    }

    fn polled_queues(&self, _: &Manifest, _: &DependencyName) -> Vec<(String, u32)> {
        self.queues
            .iter()
            .filter(|_| self.is_read())
            .map(|queue| (queue.clone(), 1))
            .collect()
    }

    fn matches(&self, _: CallContext<'_>, pattern: &Pattern) -> bool {
        match pattern {
            // This is the default `ready` condition of a consumer in every protocol. A wrong group
            // in the manifest gets its own error, which says more than a timeout.
            Pattern::Action { action, .. } if action == "ReceiveMessage" => self.is_read(),
            Pattern::Action { action, queue } => self.is(action, queue.as_deref()),
            _ => false,
        }
    }

    fn stage_hit_before(
        &self,
        context: CallContext<'_>,
        stage: &Stage,
        pattern: &Pattern,
    ) -> Option<Vec<Subject>> {
        let Pattern::Action { action, queue } = pattern else {
            return None;
        };
        if !self.is(action, queue.as_deref()) {
            return None;
        }
        if matches!(self.api, Api::Subscribe | Api::EndTxn) {
            return Some(self.subjects_before(context.manifest, context.dependency));
        }
        let items = self
            .items
            .iter()
            .filter(|item| queue.as_ref().is_none_or(|queue| *queue == item.queue));
        let subjects = items.map(|item| Subject {
            ids: item.ids(context.manifest, context.dependency),
            captured: item.capture(stage),
            ..Subject::default()
        });
        Some(subjects.collect())
    }

    fn stage_hit_after(
        &self,
        context: CallContext<'_>,
        stage: &Stage,
        pattern: &Pattern,
        reply: &Reply,
    ) -> Option<Vec<Subject>> {
        self.stage_hit_before(context, stage, pattern)
            .filter(|_| reply.took_effect())
    }
}

impl ProtocolResponse for KafkaReply {
    fn describe(&self) -> String {
        self.error
            .map_or_else(|| "ok".to_owned(), |error| format!("error {error}"))
    }

    fn is_success(&self) -> bool {
        self.error.is_none()
    }

    fn is_empty(&self) -> bool {
        self.effects.is_empty()
    }

    fn wrote(&self, request: &Request) -> bool {
        self.is_success() && request.inner().may_change_state()
    }

    fn effects(&self) -> &[QueueEffect] {
        &self.effects
    }
}
