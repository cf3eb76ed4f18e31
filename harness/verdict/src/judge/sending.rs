//! Judges what a job sends through a medium that promises no more than one delivery or another.
//!
//! A broadcast leaves no state, and must occur at least once with the content on which the fault-free runs agree. A queue delivers at least once, so its consumers
//! must expect an identical copy.

use std::collections::BTreeSet;

use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_core::state::StoreKind;

use crate::compare::{Comparison, Difference, DifferenceKind};
use crate::judge::test::Judge;
use crate::model::fault_kind::FaultClass;
use crate::model::flow::CallKind;
use crate::model::point::TestCase;

/// Returns the broadcasts of the fault-free run that are not among `calls`. Those to which the system subscribes
/// itself only wake it up, and the effects of that are compared.
pub(super) fn unsent_broadcasts(judge: &Judge<'_>, calls: &[AnsweredCall]) -> Vec<Difference> {
    let is_subscribed = |sent: &NormalizedCall| {
        let mut startup = judge.behavior.baseline.startup.iter();
        startup.any(|own| own.call.dependency == sent.dependency && own.call.subscribes())
    };
    let is_missing = |sent: &&NormalizedCall| {
        let contents = |calls: &[AnsweredCall], digest: usize| -> BTreeSet<u64> {
            let same = calls.iter().filter(|answered| {
                *answered.call.normalized == **sent && !answered.is_in_transaction
            });
            same.map(|answered| answered.call.values[digest]).collect()
        };
        let usual = |run: usize, digest| contents(&judge.workload.runs[run].calls, digest);
        // With several messages, the content can depend on their order.
        let lacks_content = judge.workload.load.messages == 1
            && [0, 1].into_iter().any(|digest| {
                !(&usual(0, digest) & &usual(1, digest)).is_subset(&contents(calls, digest))
            });
        lacks_content || contents(calls, 1).len() < usual(0, 1).len()
    };
    let sent = judge.flow.calls.iter().map(|own| &own.call);
    let sent: BTreeSet<_> = sent
        .filter(|call| call.publishes() && !is_subscribed(call))
        .collect();
    sent.into_iter()
        .filter(is_missing)
        .map(Difference::unsent)
        .collect()
}

/// Returns how many identical copies of a message the faults of the test excuse. No sender can prevent one if it
/// is stopped between the send and its next effect, or if another instance gets its job just before the send.
pub(super) fn unavoidable_copies(judge: &Judge<'_>, hit_counts: &[usize]) -> usize {
    let flow = judge.flow;
    let copies = |(part, hits): (&TestCase, &usize)| {
        let effects = flow.effects(part.site.owner());
        let (done, rest) = effects.split_at(flow.position(part)?);
        let next = rest.first().filter(|_| part.fault.overlaps());
        let mut sends = done.last().into_iter().chain(next);
        // Kafka has transactions for this.
        let send = sends.find(|call| call.kind == CallKind::Enqueue && call.partition.is_none())?;
        let usual = judge.workload.runs[0].calls.iter();
        let usual = usual.filter(|answered| send.call.covers(&answered.call.normalized));
        let size = usual.map(|answered| answered.sent).max()?;
        (part.fault.class() != FaultClass::Race).then_some(size * hits)
    };
    let parts = judge.test.into_iter().flat_map(TestCase::parts);
    parts.zip(hit_counts).filter_map(copies).sum()
}

/// Removes up to `count` identical copies of messages from `comparison`.
pub(super) fn drop_copies(comparison: &mut Comparison, mut count: usize) {
    comparison.differences.retain(|message| {
        // A FIFO queue drops a copy that has the same deduplication ID.
        let is_fifo = message.store.rsplit('.').next() == Some("fifo");
        let is_excused = count > 0
            && (message.store_kind, message.kind) == (StoreKind::Queue, DifferenceKind::Duplicate)
            && message.content.is_identical
            && !is_fifo;
        count -= usize::from(is_excused);
        !is_excused
    });
}
