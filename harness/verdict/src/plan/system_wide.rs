//! Plans the faults that have a few tests for the whole system.

use rehearsal_core::ids::DependencyName;
use rehearsal_manifest::{Manifest, Submit};

use super::Planner;
use crate::model::flow::{Flow, FlowCall};
use crate::model::point::{CrashPoint, Site, TestCase};
use crate::model::trace::Trace;

impl Planner<'_> {
    /// Returns the tests that belong to `flow`, which is one of `flows` and has the points of `trace`.
    pub(super) fn system_wide(&self, trace: &Trace, flow: &Flow, flows: &[Flow]) -> Vec<TestCase> {
        let later = flows.iter().skip_while(|other| other.kind != flow.kind);
        later
            .skip(1)
            .filter_map(|newer| self.reordering(trace, flow, newer))
            .collect()
    }

    /// Returns the test that delivers a message of `newer` before one of `older`. Its site is the write
    /// with which the older message can win.
    fn reordering(&self, trace: &Trace, older: &Flow, newer: &Flow) -> Option<TestCase> {
        let queue = unordered_queue(self.manifest(), older)?;
        if unordered_queue(self.manifest(), newer)? != queue {
            return None;
        }
        let roles = self.roles();
        let points = trace.points().into_iter();
        let point = points
            .filter(|point| point.reply.is_none() && roles.contains(&&point.process))
            .find(|point| overwrites(older, point, newer))?;
        let location = format!(
            "{}, after {}",
            point.location(self.known),
            newer.kind.as_ref()?
        );
        Some(TestCase {
            messages: 2,
            against: newer.kind.clone(),
            ..self.at(Site::Call(point), location)
        })
    }
}

/// Returns the queue on which the harness puts the messages of `flow`, unless it keeps their order.
fn unordered_queue<'m>(
    manifest: &'m Manifest,
    flow: &Flow,
) -> Option<(&'m DependencyName, &'m String)> {
    let Submit::Queue(submit) = manifest.messages.submit_of(flow.kind.as_deref()) else {
        return None;
    };
    let is_ordered = manifest.dependencies[&submit.dependency]
        .config
        .is_ordered();
    (!is_ordered).then_some((&submit.dependency, &submit.queue))
}

/// Returns whether the call of `older` at `point` updates a column that `newer` updates too.
fn overwrites(older: &Flow, point: &CrashPoint, newer: &Flow) -> bool {
    let write = older.up_to(point).and_then(|mut calls| calls.pop());
    write
        .filter(|write| !older.is_library_call(write))
        .is_some_and(|write| {
            let theirs: Vec<_> = newer.calls.iter().flat_map(updated_columns).collect();
            updated_columns(write).any(|column| theirs.contains(&column))
        })
}

/// Returns each column that `call` updates, after its table.
fn updated_columns(call: &FlowCall) -> impl Iterator<Item = (&String, &String)> {
    let statements = call.call.facts.statements().iter();
    statements
        .flat_map(|statement| &statement.updated)
        .flat_map(|(table, columns)| columns.iter().map(move |column| (table, column)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{flow, test};
    use crate::model::fault_kind::FaultKind;

    #[test]
    fn only_an_update_of_a_shared_column_is_reordered() {
        let write = "update builds set status = ?";
        let older = flow(&format!("take, {write}"));
        let test = test(FaultKind::Reordered, write);
        let against = |newer| overwrites(&older, test.site.crash_point().unwrap(), &flow(newer));
        assert!(against(
            "take, update builds set status = ? where version < ?"
        ));
        assert!(!against("take, update builds set name = ?"));
        assert!(!against("take, update runs set status = ?"));
        assert!(!against("take, select status from builds"));
    }
}
