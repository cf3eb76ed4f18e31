//! The facts about a test's call from which a fault decides whether the test repeats another.

use crate::model::conflict::{conflict, is_read, is_write};
use crate::model::flow::{CallKind, Flow, FlowCall};
use crate::model::point::{CrashPoint, TestCase};

/// Whether a run that takes shortcuts needs a test.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Worth {
    Needless,
    /// It is needed, but at a library's own call for only one kind of message.
    Needed,
    /// It is needed for each kind of message.
    NeededForEachKind,
    /// It is needed, because another message can lock the same rows in another order.
    NeededForLocks,
    /// It is needed only if the work writes files between its calls.
    NeededForFiles,
    /// One such test is enough for all equal reads of an actor.
    OnceForReads,
    /// One such test is enough between two effects of an actor.
    OnceBetweenEffects,
}

impl Worth {
    pub(super) fn needed_if(condition: bool) -> Self {
        if condition {
            Self::Needed
        } else {
            Self::Needless
        }
    }
}

/// The place of a test in its flow.
pub(crate) struct Spot<'a> {
    pub(super) test: &'a TestCase,
    pub(super) flow: &'a Flow,
    pub(crate) point: &'a CrashPoint,
    pub(crate) target: &'a FlowCall,
    /// The calls of the same process before `target`.
    pub(crate) earlier: Vec<&'a FlowCall>,
    /// The calls at the test's own point, and at the points that were merged into it.
    pub(crate) covered: Vec<&'a FlowCall>,
}

impl<'a> Spot<'a> {
    /// Returns `None` if `test` is not at a call of `flow`.
    pub(crate) fn of(test: &'a TestCase, flow: &'a Flow) -> Option<Self> {
        let point = test.site.crash_point()?;
        let mut earlier = flow.up_to(point)?;
        let covered = test.points().filter_map(|point| flow.up_to(point)?.pop());
        Some(Self {
            test,
            flow,
            point,
            target: earlier.pop()?,
            earlier,
            covered: covered.collect(),
        })
    }

    pub(super) fn only_reads(&self) -> bool {
        !self.covered.iter().any(|call| has_effect(call))
    }

    /// Returns whether the test covers no durable call, although one follows. Such points are not merged with that
    /// call if the process makes several calls at once.
    pub(super) fn is_amid_reads(&self) -> bool {
        let calls = self.flow.calls_of(self.point.process.as_str());
        let mut later = calls.skip(self.earlier.len());
        !self.earlier.is_empty()
            && self.covered.iter().all(|call| call.kind == CallKind::Read)
            && later.any(|call| call.kind != CallKind::Read)
    }

    pub(super) fn is_library(&self) -> bool {
        is_library(self.flow, self.target)
    }

    /// Returns whether the call and the one before it are both uncommitted writes.
    pub(super) fn is_between_writes(&self) -> bool {
        let is_uncommitted = |call: &FlowCall| call.kind == CallKind::Read && is_write(call);
        is_uncommitted(self.target) && self.earlier.last().copied().is_some_and(is_uncommitted)
    }

    /// Returns whether the call is an early one of several that lock existing rows in one transaction.
    pub(super) fn is_between_locks(&self) -> bool {
        let locks = |call: &&FlowCall| {
            let mut statements = call.call.facts.statements().iter();
            statements.any(|statement| statement.locks || !statement.updated.is_empty())
        };
        let mut transaction = self
            .earlier
            .iter()
            .rev()
            .take_while(|call| call.kind == CallKind::Read);
        // The later rounds of a loop repeat the second.
        self.point.nth <= 2 && locks(&self.target) && transaction.any(locks) && !self.is_library()
    }

    pub(super) fn only_fills_cache(&self) -> bool {
        let fills = |point| {
            let calls = self.flow.up_to(point);
            calls.is_some_and(|calls| fills_cache(&calls))
        };
        !self.is_library() && self.test.points().all(fills)
    }
}

/// Returns whether the last of `calls` only fills a cache, whose state could give no more than a note.
///
/// A key that was checked before may be a marker or a lock. It is a cache only if the actor has looked
/// elsewhere in between, and has had no effect there.
fn fills_cache(calls: &[&FlowCall]) -> bool {
    let Some((write, earlier)) = calls.split_last() else {
        return false;
    };
    let check = earlier
        .iter()
        .rposition(|call| is_read(call) && conflict(call, write));
    write.call.facts.is_cache_write()
        && check
            .map(|check| &earlier[check + 1..])
            .is_none_or(|between| {
                between
                    .iter()
                    .any(|call| is_read(call) && call.call.dependency != write.call.dependency)
                    && !between
                        .iter()
                        .any(|call| has_effect(call) && !call.call.facts.is_cache_write())
            })
}

/// A write inside a transaction counts, although it is not durable yet.
pub(crate) fn has_effect(call: &FlowCall) -> bool {
    call.kind != CallKind::Read || is_write(call)
}

/// Returns whether a worker library makes `call` in the same way for every job.
pub(crate) fn is_library(flow: &Flow, call: &FlowCall) -> bool {
    match call.kind {
        CallKind::Enqueue => false,
        // In a database, the same transaction can hold the job's own writes.
        CallKind::Receive | CallKind::Take | CallKind::Acknowledge
            if !flow.databases.contains(&call.call.dependency) =>
        {
            flow.libraries
                .iter()
                .any(|library| library.dependency == call.call.dependency)
        }
        _ => flow.is_library_call(call),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::flow;

    #[test]
    fn a_key_that_guards_an_effect_is_not_a_cache() {
        let fills = |calls| fills_cache(&Vec::from_iter(&flow(calls).calls));
        assert!(fills("GET x, select from a, SETEX x"));
        assert!(!fills("GET x, SETEX x"));
        assert!(!fills("GET x, select from a, POST /mail, SETEX x"));
        assert!(!fills("GET x, select from a, SET x"));
    }
}
