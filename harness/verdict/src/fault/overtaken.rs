//! Finds the calls that an acknowledgment may overtake.
//!
//! Kafka clients commit and produce in the background. Without faults, the work is faster than the
//! commit, so a kill at any call looks harmless. These tests hold the work, and then kill.

use crate::model::flow::{CallKind, Flow, FlowCall};
use crate::model::point::CrashPoint;

/// What can report a held call's work as done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acknowledgment {
    /// The commit of the job's own record.
    Commit,
    /// The commit of the next record, which covers all earlier ones.
    NextCommit,
    /// A server's reply to its client.
    Reply,
}

impl Acknowledgment {
    pub(crate) fn messages(self) -> u32 {
        if self == Self::NextCommit { 2 } else { 1 }
    }

    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::Commit => "its offset commit",
            Self::NextCommit => "the next offset commit",
            Self::Reply => "the reply",
        }
    }
}

/// Returns the acknowledgments to wait for while the call at `point` is held. Only a point before a
/// call that does work has any:
///
/// - The last work for a Kafka record can be overtaken by that record's commit, or by the next one.
/// - Any other produce for a received message can be overtaken by that message's commit.
/// - A server's produce that follows no delivery can be overtaken by the reply to its client.
pub(crate) fn acknowledgments(flow: &Flow, point: &CrashPoint) -> &'static [Acknowledgment] {
    let earlier = flow
        .up_to(point)
        .filter(|_| point.reply.is_none())
        .unwrap_or_default();
    let Some(held) = earlier.last().filter(|call| is_work(call)) else {
        return &[];
    };
    let is_produce = held.partition.is_some();
    let later = flow.calls_of(point.process.as_str()).skip(earlier.len());
    let is_last = !later
        .take_while(|call| !call.kind.is_delivery())
        .any(is_work);
    match earlier.iter().rfind(|call| call.kind.is_delivery()) {
        Some(delivery)
            if delivery.kind == CallKind::Receive && delivery.partition.is_some() && is_last =>
        {
            &[Acknowledgment::Commit, Acknowledgment::NextCommit]
        }
        Some(delivery) if delivery.kind == CallKind::Receive && is_produce => {
            &[Acknowledgment::Commit]
        }
        None if is_produce && flow.servers.contains(&point.process) => &[Acknowledgment::Reply],
        _ => &[],
    }
}

fn is_work(call: &FlowCall) -> bool {
    // An offset in a transaction is a write too, but a part of the acknowledgment.
    let is_offset = call
        .partition
        .as_ref()
        .is_some_and(|used| used.group.is_some());
    !is_offset
        && !matches!(
            call.kind,
            CallKind::Read | CallKind::Receive | CallKind::Take | CallKind::Acknowledge
        )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::kafka_flow;
    use crate::model::point::Phase;

    fn counts(flow: &Flow) -> Vec<usize> {
        let points = flow.calls.iter().map(|call| CrashPoint {
            process: call.process.clone(),
            call: call.call.clone(),
            reply: None,
            nth: 1,
            phase: Phase::Work,
        });
        points
            .map(|point| acknowledgments(flow, &point).len())
            .collect()
    }

    #[test]
    fn last_write_and_each_produce_of_a_job_are_held() {
        assert_eq!(
            counts(&kafka_flow(
                "Fetch, Produce, insert a, insert b, OffsetCommit"
            )),
            [0, 1, 0, 2, 0]
        );
    }

    #[test]
    fn other_queues_get_no_such_test() {
        let mut flow = kafka_flow("Fetch, insert a, OffsetCommit");
        flow.calls[0].partition = None;
        assert_eq!(counts(&flow), [0, 0, 0]);
    }

    #[test]
    fn produce_of_a_server_is_held() {
        let mut flow = kafka_flow("insert a, Produce");
        flow.servers.insert("worker".into());
        assert_eq!(counts(&flow), [0, 1]);
    }
}
