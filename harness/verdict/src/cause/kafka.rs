//! Explains a finding in Kafka's terms, with the setting that fixes it in the system's client.

use rehearsal_core::call::PartitionUse;
use rehearsal_manifest::presets::Shape;
use rehearsal_manifest::protocol::kafka::ClientLibrary;

use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Event, Flow, FlowCall};
use crate::model::mark::Mark;
use crate::model::outcome::{Outcome, ReasonId};

/// The common ways to misuse a Kafka client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    CommittedBeforeWork,
    CommittedPastRecord,
    CommittedAfterError,
    NoOffset,
    NoFlush,
    ProducerRetry,
    ProducedAgain,
    BlockedPartition,
    SilentConsumer,
}

/// The Kafka calls around the fault of one failed test.
pub(crate) struct Suspects<'a> {
    flow: &'a Flow,
    example: &'a Outcome,
    /// The shape of the bug, and the call that is to blame.
    cause: Option<(Shape, &'a FlowCall)>,
    /// The fetch that has started the job.
    fetch: Option<&'a FlowCall>,
    /// The first write that the fault may have prevented.
    next_write: Option<&'a FlowCall>,
    /// Whether the job has written anything before the fault.
    has_written: bool,
}

fn has_group(call: &FlowCall) -> bool {
    let used = call.partition.as_ref();
    used.is_some_and(|used| used.group.is_some())
}

/// Returns whether `call` writes a record. Such a call has a partition but no consumer group.
fn is_produce(call: &FlowCall) -> bool {
    !call.kind.is_delivery() && call.partition.is_some() && !has_group(call)
}

impl<'a> Suspects<'a> {
    pub(crate) fn new(
        flow: &'a Flow,
        example: &'a Outcome,
        cause: Option<(Shape, &'a FlowCall)>,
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

    /// Returns the mistake, and the call whose client has to change.
    fn mistake(&self) -> Option<(Mistake, &'a FlowCall)> {
        let test = &self.example.test;
        let shape = self.cause.map(|(shape, _)| shape);
        let blamed = self.cause.map(|(_, call)| call);
        let is_evicted = self
            .example
            .reasons
            .iter()
            .any(|reason| reason.id == ReasonId::Evicted);
        // A background commit has passed the record before its work was done.
        let is_overtaken = test.awaits_acknowledgment && self.example.mark != Mark::Duplicated
            || shape == Some(Shape::AcknowledgedTooEarly)
                && blamed.is_some_and(|call| call.kind == CallKind::Acknowledge);
        let is_lost = self.example.mark == Mark::Lost;
        // A client repeats a failed request, so a server can lose its only write only after its reply.
        let has_replied = shape.is_none()
            && is_lost
            && test.fault.kills()
            && self
                .flow
                .servers
                .iter()
                .any(|server| server.as_str() == test.site.owner());
        // The first arm that applies decides, so the specific mistakes come first.
        let mistake = match shape {
            _ if is_overtaken && test.awaits_acknowledgment && test.messages > 1 => {
                Mistake::CommittedPastRecord
            }
            // The work was a record that was still in the producer's buffer.
            _ if (is_overtaken || has_replied) && self.next_write.is_some_and(is_produce) => {
                return Some((Mistake::NoFlush, self.next_write?));
            }
            _ if is_overtaken => Mistake::CommittedBeforeWork,
            Some(Shape::NoTimeout) => return None,
            // The consumer stopped polling while it backed off, and so lost its partition.
            _ if is_evicted && test.fault.fails_call() && self.example.mark == Mark::Duplicated => {
                Mistake::SilentConsumer
            }
            Some(Shape::NotIdempotent) if blamed.is_some_and(is_produce) => {
                let is_retry = self.flow.target(test) == blamed
                    && !test.fault.kills()
                    && !test.fault.overlaps();
                return Some((
                    if is_retry {
                        Mistake::ProducerRetry
                    } else {
                        Mistake::ProducedAgain
                    },
                    blamed?,
                ));
            }
            Some(Shape::BlockedQueue) => Mistake::BlockedPartition,
            _ if self.example.mark == Mark::Stuck && (test.every || test.fault.dooms_job()) => {
                Mistake::BlockedPartition
            }
            Some(Shape::ErrorNotRetried) => Mistake::CommittedAfterError,
            // The consumer has retried, but not for long enough.
            None if is_lost && test.fault.hits_retries() && self.has_commit() => {
                Mistake::CommittedAfterError
            }
            // A consumer without a group may have stored its offset with that write.
            None | Some(Shape::AcknowledgedTooEarly)
                if self.has_written && !self.fetch.is_some_and(has_group) =>
            {
                return None;
            }
            // Without any commit, the successor starts at the end of the partition.
            None | Some(Shape::AcknowledgedTooEarly)
                if test.fault == FaultKind::Kill && is_lost && !self.has_commit() =>
            {
                Mistake::NoOffset
            }
            Some(Shape::AcknowledgedTooEarly) => Mistake::CommittedBeforeWork,
            _ => return None,
        };
        Some((mistake, self.fetch?))
    }

    fn has_commit(&self) -> bool {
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

    /// Names the topic, the partition and the group that the finding is about.
    pub(crate) fn partition(&self) -> Option<String> {
        let call = self.mistake().map(|(_, call)| call).or(self.fetch)?;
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

    /// Returns the cause and the fix, if they are more specific than those of the shape.
    pub(crate) fn explain(&self) -> Option<(String, String)> {
        let (mistake, call) = self.mistake()?;
        let client = library(call);
        let work = self
            .next_write
            .map_or_else(|| "the work".to_owned(), |call| self.flow.quote(call));
        Some(match mistake {
            Mistake::CommittedBeforeWork => (format!("committed before the work: the offset does not wait for {work}"), client.commit_later.into()),
            Mistake::CommittedPastRecord => (
                format!("committed past an unfinished record: the next record's offset covers one that still waits for {work}"),
                "handle one record of a partition at a time, or commit only up to the first unfinished one".into(),
            ),
            Mistake::CommittedAfterError => (
                "committed after an error: the consumer gives the record up, and Kafka does not deliver it again".into(),
                "retry temporary errors, and write a record that still fails to a dead-letter topic before the commit".to_owned() + client.handle_errors(),
            ),
            Mistake::NoOffset => (
                "no committed offset: the next consumer starts at the end of the partition".into(),
                format!("let a consumer without an offset start at the beginning: {}", client.start_earliest),
            ),
            Mistake::NoFlush => (
                format!("produced without a flush: the work counts as done before the broker has confirmed {work}"),
                match self.fetch {
                    // The calls do not show which of the two is missing.
                    Some(fetch) => format!("{}; if you do, {}", client.await_produce, library(fetch).commit_later),
                    None => client.await_produce.into(),
                },
            ),
            Mistake::ProducerRetry => ("produced twice: the broker cannot recognize the producer's retry".into(), client.produce_once.into()),
            Mistake::ProducedAgain => (
                "produced twice: the record is written again if the work is repeated".into(),
                // Only the offset of a group can be a part of a transaction.
                match self.fetch.filter(|fetch| has_group(fetch)) {
                    Some(_) => "write the record and the offset in one transaction, and read with `read_committed`; \
                        or let the topic's consumers drop duplicates".into(),
                    None => "let the topic's consumers drop duplicates".into(),
                },
            ),
            Mistake::BlockedPartition => (
                "a record blocks its partition: Kafka counts no attempts, and later records wait behind it".into(),
                "count the attempts, and after a few write the record to a dead-letter topic and commit it".into(),
            ),
            Mistake::SilentConsumer => (
                "the session ended during the job, so the record was read again".into(),
                "keep sending heartbeats while the job waits, or raise the session timeout; \
                    and make the job safe to repeat".into(),
            ),
        })
    }
}

fn library(call: &FlowCall) -> ClientLibrary {
    let name = call
        .partition
        .as_ref()
        .and_then(|used| used.client.as_deref());
    name.and_then(ClientLibrary::recognize)
        .unwrap_or(ClientLibrary::OTHER)
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::for_tests::{kafka_flow, outcome};

    #[test]
    fn held_call_and_number_of_messages_name_the_mistake() {
        let flow = kafka_flow("Fetch, Produce, insert a, OffsetCommit");
        for (held, messages, expected) in [
            ("insert a", 1, Mistake::CommittedBeforeWork),
            ("insert a", 2, Mistake::CommittedPastRecord),
            ("Produce", 1, Mistake::NoFlush),
        ] {
            let mut example = outcome(FaultKind::Kill, held, &[]);
            example.test.awaits_acknowledgment = true;
            example.test.messages = messages;
            assert_eq!(
                Suspects::new(&flow, &example, None).mistake().unwrap().0,
                expected
            );
        }
    }

    #[test]
    fn a_consumer_without_a_group_may_keep_its_offset_in_a_write() {
        for (group, killed_at, expected) in [
            (Some("billing"), "Produce", Some(Mistake::NoOffset)),
            (None, "update offsets", Some(Mistake::NoOffset)),
            (None, "Produce", None),
        ] {
            let mut flow = kafka_flow("Fetch, update offsets, Produce");
            flow.calls[0].partition.as_mut().unwrap().group = group.map(str::to_owned);
            let mut example = outcome(FaultKind::Kill, killed_at, &[]);
            example.mark = Mark::Lost;
            let mistake = Suspects::new(&flow, &example, None).mistake();
            assert_eq!(mistake.map(|(mistake, _)| mistake), expected, "{group:?}");
        }
    }

    #[test]
    fn idempotence_is_advised_only_against_the_producers_own_retry() {
        let flow = kafka_flow("Fetch, Produce, OffsetCommit");
        for (fault, expected) in [
            (FaultKind::LostReply, Mistake::ProducerRetry),
            (FaultKind::Kill, Mistake::ProducedAgain),
        ] {
            let example = outcome(fault, "Produce", &[]);
            let suspects = Suspects::new(
                &flow,
                &example,
                Some((Shape::NotIdempotent, &flow.calls[1])),
            );
            assert_eq!(suspects.mistake().unwrap().0, expected);
        }
    }
}
