//! What the calls of a Kafka client show around a fault.

use rehearsal_core::call::PartitionUse;
use rehearsal_manifest::presets::Shape;
use rehearsal_manifest::protocol::kafka::ClientLibrary;

use crate::cause::proof::Proven;
use crate::cause::subject::Subject;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Event, Flow, FlowCall};
use crate::model::mark::Mark;
use crate::model::outcome::Outcome;

/// The Kafka calls around the fault of one failed test.
pub(in crate::cause) struct Client<'a> {
    pub(super) flow: &'a Flow,
    pub(super) example: &'a Outcome,
    /// The shape of the bug, and the call that is to blame.
    cause: Option<Proven<'a>>,
    /// The fetch that has started the job.
    pub(super) fetch: Option<&'a FlowCall>,
    /// The first write that the fault may have prevented.
    pub(super) next_write: Option<&'a FlowCall>,
    /// Whether the job has written anything before the fault.
    has_written: bool,
}

pub(super) fn has_group(call: &FlowCall) -> bool {
    let used = call.partition.as_ref();
    used.is_some_and(|used| used.group.is_some())
}

/// Returns whether `call` writes a record. Such a call has a partition but no consumer group.
pub(super) fn is_produce(call: &FlowCall) -> bool {
    !call.kind.is_delivery() && call.partition.is_some() && !has_group(call)
}

impl<'a> Client<'a> {
    pub(in crate::cause) fn new(
        flow: &'a Flow,
        example: &'a Outcome,
        cause: Option<Proven<'a>>,
    ) -> Self {
        let effects = flow.effects(example.test.site.owner());
        let (done, rest) = effects.split_at(flow.position(&example.test).unwrap_or(effects.len()));
        let delivery = done.iter().copied().rfind(|call| call.kind.is_delivery());
        let delivery =
            delivery.or_else(|| rest.first().copied().filter(|call| call.kind.is_delivery()));
        Self {
            flow,
            example,
            cause,
            fetch: delivery.filter(|call| call.partition.is_some()),
            next_write: rest
                .iter()
                .copied()
                .find(|call| call.kind != CallKind::Acknowledge && !call.kind.is_delivery()),
            has_written: done.last().is_some_and(|call| !call.kind.is_delivery()),
        }
    }

    pub(super) fn around(subject: &Subject<'a>) -> Self {
        Self::new(subject.flow, subject.window.example(), None)
    }

    pub(super) fn shape(&self) -> Option<Shape> {
        self.cause.map(|cause| cause.shape)
    }

    fn blamed(&self) -> Option<&'a FlowCall> {
        self.cause?.blamed
    }

    /// Returns whether a background commit has passed the record before its work was done.
    pub(super) fn is_overtaken(&self) -> bool {
        self.example.test.awaits_acknowledgment && self.example.mark != Mark::Duplicated
            || self.shape() == Some(Shape::AcknowledgedTooEarly)
                && self
                    .blamed()
                    .is_some_and(|call| call.kind == CallKind::Acknowledge)
    }

    /// Returns whether the damage follows from neither a background commit nor a missing timeout.
    pub(super) fn is_unexplained(&self) -> bool {
        !self.is_overtaken() && self.shape() != Some(Shape::NoTimeout)
    }

    /// Returns whether the consumer has no group, and has made a write that may hold its offset.
    pub(super) fn may_have_stored_offset(&self) -> bool {
        self.has_written && !self.fetch.is_some_and(has_group)
    }

    /// Returns the call that has written its record twice.
    pub(super) fn repeated_produce(&self) -> Option<&'a FlowCall> {
        let is_repeated = self.is_unexplained() && self.shape() == Some(Shape::NotIdempotent);
        self.blamed().filter(|call| is_repeated && is_produce(call))
    }

    /// Returns whether the fault has made the blamed call fail, so that its client sends it again.
    pub(super) fn is_retry_of_producer(&self) -> bool {
        let test = &self.example.test;
        self.flow.target(test) == self.blamed() && !test.fault.kills() && !test.fault.overlaps()
    }

    pub(super) fn has_commit(&self) -> bool {
        self.example.sequence.iter().any(|event| {
            matches!(
                event,
                Event::Call {
                    kind: CallKind::Acknowledge,
                    ..
                }
            )
        })
    }

    /// Names the write that the fault may have prevented.
    pub(super) fn work(&self) -> String {
        self.next_write
            .map_or_else(|| "the work".to_owned(), |call| self.flow.quote(call))
    }

    /// Names the topic, the partition and the group that the finding is about.
    pub(in crate::cause) fn partition(&self, blamed: Option<&FlowCall>) -> Option<String> {
        let call = blamed.or(self.fetch)?;
        let PartitionUse {
            topic,
            partition,
            group,
            client,
        } = call.partition.as_deref()?;
        let mut parts = vec![format!("topic `{topic}`")];
        // A race has its own partitions, which the flow does not show.
        parts.extend(
            (self.example.test.fault != FaultKind::Race).then(|| format!("partition {partition}")),
        );
        parts.extend(group.iter().map(|group| format!("group `{group}`")));
        parts.extend(client.iter().map(|client| format!("client {client}")));
        Some(parts.join(", "))
    }
}

/// Returns the client library that makes `call`.
pub(super) fn library(call: Option<&FlowCall>) -> ClientLibrary {
    let name = call.and_then(|call| call.partition.as_ref()?.client.as_deref());
    name.and_then(ClientLibrary::recognize)
        .unwrap_or(ClientLibrary::OTHER)
}
