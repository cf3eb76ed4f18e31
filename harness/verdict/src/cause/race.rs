//! Tells the calls of the two actors in a race apart, and finds those that conflict.

use rehearsal_core::ids::Incarnation;
use rehearsal_core::normalized::{StatementFacts, Verb};

use crate::compare::{Difference, DifferenceKind, Direction};
use crate::model::conflict::{actor, conflict, is_read, is_write, uses};
use crate::model::flow::{CallKind, Event, Flow, FlowCall, short_name, table_of};
use crate::model::outcome::Outcome;

/// The two actors of one race test.
pub(crate) struct Race<'a, 'o> {
    pub(super) flow: &'a Flow,
    pub(super) outcome: &'o Outcome,
    pub(crate) held: &'a FlowCall,
    /// The calls that the held actor has made before the hold.
    pub(super) before: Vec<&'a FlowCall>,
    /// The held call, and the rest of its actor's own calls.
    pub(super) rest: Vec<&'a FlowCall>,
    /// The calls that other actors have made during the hold.
    pub(super) others: Vec<FlowCall>,
}

/// Returns the positions of the events between the first fault and the release of the `held` call.
pub(crate) fn hold(
    events: &[Event],
    held: &FlowCall,
) -> Option<(std::ops::Range<usize>, Incarnation)> {
    let start = events
        .iter()
        .position(|event| matches!(event, Event::Fault { .. }))?;
    let (Event::Fault { by: holder, .. } | Event::Call { by: holder, .. }) = &events[start];
    // Another thread of the same process can make the same call first.
    let release = events.iter().rposition(|event| {
        matches!(event, Event::Call { by, call, .. } if by == holder && held.call.covers(call))
    });
    let end = release
        .filter(|release| *release > start)
        .unwrap_or(events.len());
    Some((start + 1..end, holder.clone()))
}

impl<'a, 'o> Race<'a, 'o> {
    /// Returns `None` if the held call is not in `flow`, as in a race at startup.
    pub(crate) fn new(flow: &'a Flow, outcome: &'o Outcome) -> Option<Self> {
        let (held, mut before) = actor(flow, outcome.test.site.crash_point()?)?;
        let is_own =
            |call: &&FlowCall| call.kind == CallKind::Enqueue || !flow.is_library_call(call);
        before.retain(is_own);
        let later = flow
            .calls_of(held.process.as_str())
            .skip_while(|call| !std::ptr::eq(*call, held));
        let later = later
            .skip(1)
            .take_while(|call| !call.kind.is_delivery())
            .filter(is_own);
        let during = hold(&outcome.sequence, held).map(|(range, _)| &outcome.sequence[range]);
        let others = during
            .into_iter()
            .flatten()
            .filter_map(|event| match event {
                Event::Call { by, call, kind } => Some(FlowCall {
                    process: by.role.clone(),
                    source: flow.source_of(by.role.as_str(), call).cloned(),
                    call: call.clone(),
                    kind: *kind,
                    job: None,
                    ..held.clone()
                }),
                Event::Fault { .. } => None,
            });
        Some(Self {
            flow,
            outcome,
            held,
            before,
            rest: std::iter::once(held).chain(later).collect(),
            others: others.filter(|call| is_own(&call)).collect(),
        })
    }

    /// Returns the calls of the held actor and those of the others that conflict with each other.
    pub(crate) fn conflicts(&self) -> [Vec<&FlowCall>; 2] {
        let own = || self.before.iter().chain(&self.rest).copied();
        let theirs = self
            .others
            .iter()
            .filter(|other| own().any(|call| conflict(call, other)));
        [
            own().filter(|call| self.is_contended(call)).collect(),
            theirs.collect(),
        ]
    }

    /// Lists those calls in one line for each side.
    pub(crate) fn describe(&self) -> Option<[String; 2]> {
        let describe = |calls: Vec<&FlowCall>| {
            let names = calls.iter().map(|call| {
                let source = call
                    .source
                    .as_ref()
                    .map(|source| format!(" ({})", source.label()));
                format!("`{}`{}", short_name(&call.call), source.unwrap_or_default())
            });
            Vec::from_iter(names.collect::<indexmap::IndexSet<_>>()).join(", ")
        };
        let [own, theirs] = self.conflicts().map(describe);
        (!own.is_empty()).then(|| [format!("held: {own}"), format!("meanwhile: {theirs}")])
    }

    pub(super) fn is_contended(&self, call: &FlowCall) -> bool {
        self.others.iter().any(|other| conflict(call, other))
    }

    pub(super) fn reads(&self) -> impl DoubleEndedIterator<Item = &'a FlowCall> {
        self.before.iter().copied().filter(|call| is_read(call))
    }

    /// Returns the last read whose state another actor has written since.
    pub(super) fn outdated_read(&self) -> Option<&'a FlowCall> {
        self.reads().rfind(|read| self.is_contended(read))
    }

    /// Returns the call that replaces the damaged value after the hold. An `insert` replaces nothing.
    pub(crate) fn overwrite(&self, damage: &Difference) -> Option<&'a FlowCall> {
        let table = table_of(damage).unwrap_or_default();
        let replaces = |statement: &StatementFacts| {
            statement.updated.contains_key(&table) || statement.verb != Verb::Insert
        };
        let mut writes = self
            .rest
            .iter()
            .copied()
            .filter(|call| is_write(call) && uses(call, damage));
        let write = writes.find(|call| match call.call.facts.statements() {
            [] => true,
            statements => statements.iter().any(replaces),
        });
        write.filter(|_| {
            damage.kind == DifferenceKind::Changed && damage.direction() != Direction::TooMuch
        })
    }

    pub(super) fn is_in_database(&self) -> bool {
        self.flow.databases.contains(&self.held.call.dependency)
    }

    /// Returns whether the test has another record in place of the missing one.
    pub(super) fn is_replaced(&self, missing: &Difference) -> bool {
        self.outcome.differences.iter().any(|other| {
            other.store == missing.store
                && matches!(
                    other.kind,
                    DifferenceKind::Duplicate | DifferenceKind::Unexpected
                )
        })
    }
}

#[cfg(test)]
mod tests {
    use rehearsal_core::normalized::Signature;

    use super::*;
    use crate::cause::find;
    use crate::compare::DifferenceKind::{Changed, Duplicate, Missing, Unexpected};
    use crate::for_tests::{events, failed, flow, status, test, then_calls};
    use crate::judge::damage::windows;
    use crate::model::fault_kind::FaultKind;

    /// Holds the last of `calls` while another actor makes `others`.
    fn cause(calls: &str, others: &str, kind: DifferenceKind, state: &str) -> String {
        let held = calls.rsplit(", ").next().unwrap();
        let mut outcome = then_calls(
            failed(test(FaultKind::Race, held), &[(kind, state)]),
            others,
        );
        if kind == Changed {
            outcome.differences[0].changes = status(state, "old").changes;
        }
        describe(&flow(calls), &outcome)
    }

    fn describe(flow: &Flow, outcome: &Outcome) -> String {
        let cause = find(flow, &windows(flow, std::slice::from_ref(outcome))[0]);
        cause.map_or_default(|cause| format!("{} {}", cause.shape.id(), cause.blamed.unwrap().call))
    }

    #[test]
    fn each_cause_needs_the_other_actor_in_between() {
        for (calls, others, kind, state, expected) in [
            (
                "select from a, update a",
                "update a",
                Changed,
                "a",
                "lost-update select from a",
            ),
            (
                "select from a, PUT /b",
                "update a",
                Changed,
                "partner/b",
                "stale-overwrite select from a",
            ),
            (
                "select from a, insert into b",
                "update a",
                Unexpected,
                "b",
                "check-then-act select from a",
            ),
            (
                "select from a, insert into a",
                "select from a, insert into a",
                Missing,
                "b",
                "write-skew select from a",
            ),
            (
                "select from a, send, receive, update a",
                "update a",
                Changed,
                "a",
                "stale-argument select from a",
            ),
        ] {
            assert_eq!(cause(calls, others, kind, state), expected);
            assert_eq!(cause(calls, "update z", kind, state), "", "{calls}");
        }
    }

    #[test]
    fn a_locking_read_loses_no_update() {
        let calls = "select from a for update, update a";
        assert_eq!(cause(calls, "update a", Changed, "a"), "");
    }

    #[test]
    fn an_insert_after_a_count_overwrites_nothing() {
        for (read, write) in [
            ("select from a", "insert into a"),
            ("select from view_of_a", "insert into a"),
            ("select from a", "insert into feeds_a"),
        ] {
            for kind in [Changed, Duplicate] {
                let found = cause(&format!("{read}, {write}"), write, kind, "a");
                assert_eq!(found, format!("check-then-act {read}"));
            }
        }
    }

    #[test]
    fn the_check_is_the_first_read_whose_write_is_still_to_come() {
        let calls = "select from prices, select from orders, select from plans, update orders";
        let found = cause(calls, "update orders", Unexpected, "invoices");
        assert_eq!(found, "check-then-act select from orders");
    }

    #[test]
    fn a_job_is_early_only_if_it_uses_what_its_request_has_yet_to_write() {
        let found = |others| {
            let outcome = then_calls(
                failed(test(FaultKind::Race, "insert into a"), &[(Missing, "b")]),
                others,
            );
            describe(
                &flow("send, insert into a, receive, select from a"),
                &outcome,
            )
        };
        assert_eq!(
            found("receive, select from a"),
            "enqueue-before-commit send"
        );
        assert_eq!(found("insert into a"), "");
    }

    #[test]
    fn a_job_can_be_early_by_chance_after_another_hold() {
        let found = |calls, state| {
            let mut outcome = then_calls(
                failed(test(FaultKind::Race, "update z"), &[(Missing, state)]),
                "",
            );
            let flow = flow("update z, send, insert into a, receive, select from a, insert into b");
            outcome.sequence.extend(events(calls, 1));
            describe(&flow, &outcome)
        };
        let early = "update z, send, receive, select from a, insert into a";
        assert_eq!(found(early, "b"), "enqueue-before-commit send");
        assert_eq!(found(early, "z"), "");
        assert_eq!(
            found("update z, send, insert into a, receive, select from a", "b"),
            ""
        );
    }

    #[test]
    fn a_reader_skips_a_late_commit_only_if_it_marks_no_rows() {
        let found = |last: &str| {
            let mut flow = flow(&format!(
                "insert into a, insert into a (x), select from a, insert into b, {last}"
            ));
            let mut race = test(FaultKind::Race, "insert into a (x)");
            flow.calls[1].call.signature = Signature::Commit("insert into a".to_owned());
            if let crate::model::point::Site::Call(point) = &mut race.site {
                point.call = flow.calls[1].call.clone();
            }
            flow.calls[2..]
                .iter_mut()
                .for_each(|call| call.process = "reader".into());
            let mut outcome = then_calls(
                failed(race, &[(Missing, "b")]),
                "insert into a, insert into b",
            );
            if let Some(Event::Call { by, .. }) = outcome.sequence.last_mut() {
                by.role = "reader".into();
            }
            describe(&flow, &outcome)
        };
        assert_eq!(found("update position"), "skipped-commit select from a");
        assert_eq!(found("update a"), "");
    }
}
