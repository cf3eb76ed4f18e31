//! Finds the cause of a race. Each cause is a function that proves it from the footprints of the two
//! actors' calls.

use rehearsal_core::ids::Incarnation;
use rehearsal_core::normalized::{Signature, StatementFacts, Verb};
use rehearsal_manifest::presets::Shape;

use crate::cause::{Cause, has_call, only};
use crate::compare::{Difference, DifferenceKind, Direction, Extra, REPLIES};
use crate::model::conflict::{actor, conflict, copied_read, is_read, is_write, uses};
use crate::model::flow::{CallKind, Event, Flow, FlowCall, short_name, table_of};
use crate::model::outcome::{Outcome, ReasonId};

/// The two actors of one race test.
pub(crate) struct Race<'a, 'o> {
    flow: &'a Flow,
    outcome: &'o Outcome,
    pub(crate) held: &'a FlowCall,
    /// The calls that the held actor has made before the hold.
    before: Vec<&'a FlowCall>,
    /// The held call, and the rest of its actor's own calls.
    rest: Vec<&'a FlowCall>,
    /// The calls that other actors have made during the hold.
    others: Vec<FlowCall>,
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

    /// Returns the cause that the first of `differences` proves for which exactly one does.
    pub(crate) fn cause(&self, differences: &[&Difference]) -> Option<Cause<'a>> {
        // The request's own job is then the other actor, which explains whatever it has seen or written.
        if let Some(cause) = self.enqueue_before_commit() {
            return Some(cause);
        }
        if self.outcome.has_reason(ReasonId::UniqueViolation) {
            return Some((Shape::CheckThenAct, self.open_check()?));
        }
        differences.iter().find_map(|damage| {
            only([
                self.stale_argument(damage),
                self.lost_update(damage),
                self.stale_overwrite(damage),
                self.check_then_act(damage),
                self.write_skew(damage),
                self.skipped_commit(damage),
            ])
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

    fn is_contended(&self, call: &FlowCall) -> bool {
        self.others.iter().any(|other| conflict(call, other))
    }

    fn reads(&self) -> impl DoubleEndedIterator<Item = &'a FlowCall> {
        self.before.iter().copied().filter(|call| is_read(call))
    }

    /// Returns the last read whose state another actor has written since.
    fn outdated_read(&self) -> Option<&'a FlowCall> {
        self.reads().rfind(|read| self.is_contended(read))
    }

    /// Returns the first read whose state the actor has yet to write, and another actor has used. The
    /// calls do not show which of several reads is the check, but a lock before the first covers all.
    fn open_check(&self) -> Option<&'a FlowCall> {
        self.reads().find(|read| {
            self.rest.iter().any(|write| {
                conflict(read, write) && (self.is_contended(read) || self.is_contended(write))
            })
        })
    }

    /// Returns the call that replaces the damaged value after the hold. An `insert` replaces nothing.
    fn overwrite(&self, damage: &Difference) -> Option<&'a FlowCall> {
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

    /// A job of the actor has used state that the actor had yet to write or to commit.
    fn enqueue_before_commit(&self) -> Option<Cause<'a>> {
        let is_enqueue = |call: &&FlowCall| {
            call.kind == CallKind::Enqueue
                && (call.call.dependency != self.held.call.dependency || self.is_in_database())
        };
        let events = self.outcome.sequence.as_slice();
        let (during, holder) = hold(events, self.held)?;
        if let Some(enqueue) = self.before.iter().copied().rfind(is_enqueue)
            && self.has_overtaken(enqueue, &self.rest, &events[during])
        {
            return Some((Shape::EnqueueBeforeCommit, enqueue));
        }
        // A job that is enqueued only after the hold can still win its race by chance.
        let position = |own: &FlowCall| {
            events.iter().rposition(|event| {
                matches!(event, Event::Call { by, call, .. } if *by == holder && own.call.covers(call))
            })
        };
        let last = self
            .rest
            .iter()
            .rposition(|call| is_write(call) && call.kind != CallKind::Enqueue)?;
        let is_enqueue = |call: &&FlowCall| call.kind == CallKind::Enqueue;
        let first = self.rest[..last].iter().rposition(is_enqueue)?;
        let (enqueue, pending) = self.rest[first..=last].split_first()?;
        let meanwhile = events.get(position(enqueue)?..position(self.rest[last])?)?;
        let is_job_damaged = self.outcome.differences.iter().all(|damage| {
            self.jobs_of(enqueue)
                .any(|call| is_write(call) && call.writes(damage))
        });
        (is_job_damaged && self.has_overtaken(enqueue, pending, meanwhile))
            .then_some((Shape::EnqueueBeforeCommit, *enqueue))
    }

    /// Returns the calls of the jobs that follow `enqueue` without faults.
    fn jobs_of(&self, enqueue: &FlowCall) -> impl Iterator<Item = &'a FlowCall> {
        let later = self
            .flow
            .calls
            .iter()
            .skip_while(|call| !std::ptr::eq(*call, enqueue));
        later
            .skip_while(|call| !call.kind.is_delivery())
            .filter(|call| {
                (call.kind == CallKind::Enqueue || !self.flow.is_library_call(call))
                    && !self.rest.iter().any(|own| std::ptr::eq(*own, *call))
            })
    }

    /// Returns whether `events` have a call of the job of `enqueue` that conflicts with a `pending` write.
    fn has_overtaken(&self, enqueue: &FlowCall, pending: &[&FlowCall], events: &[Event]) -> bool {
        self.jobs_of(enqueue).any(|call| {
            has_call(events, call)
                && pending
                    .iter()
                    .any(|write| is_write(write) && conflict(write, call))
        })
    }

    /// A job writes a record that only the actor which enqueued it has read.
    fn stale_argument(&self, damage: &Difference) -> Option<Cause<'a>> {
        let read = copied_read(self.flow, self.outcome.test.site.crash_point()?)?;
        self.is_contended(self.overwrite(damage)?)
            .then_some((Shape::StaleArgument, read))
    }

    /// The actor reads the damaged record, another one uses it, and the first writes it back.
    fn lost_update(&self, damage: &Difference) -> Option<Cause<'a>> {
        let read = self.reads().rfind(|read| uses(read, damage))?;
        // After a locking read, it is the other actor that writes an outdated value.
        let is_locked = read.call.facts.statements().iter().any(|one| one.locks);
        (!is_locked && self.is_contended(self.overwrite(damage)?))
            .then_some((Shape::LostUpdate, read))
    }

    /// The actor copies a value to the damaged record, and its source has changed since.
    fn stale_overwrite(&self, damage: &Difference) -> Option<Cause<'a>> {
        self.overwrite(damage)?;
        let is_copy =
            !self.reads().any(|read| uses(read, damage)) && self.stale_argument(damage).is_none();
        Some((
            Shape::StaleOverwrite,
            self.outdated_read().filter(|_| is_copy)?,
        ))
    }

    /// The actor has decided on a read, and then does what a current read would have ruled out.
    fn check_then_act(&self, damage: &Difference) -> Option<Cause<'a>> {
        let is_act = match damage.kind {
            DifferenceKind::Duplicate => true,
            DifferenceKind::Unexpected => damage.extra != Some(Extra::Undeleted),
            DifferenceKind::Changed => {
                self.overwrite(damage).is_none()
                    && (damage.direction() == Direction::TooMuch
                        || self.rest.iter().any(|call| uses(call, damage)))
            }
            // Only a transaction hides a write from the other actor.
            DifferenceKind::Missing => self.is_replaced(damage) || !self.is_in_database(),
            DifferenceKind::MissingExpiry => false,
        };
        let acts = self
            .rest
            .iter()
            .any(|call| call.kind != CallKind::Read || is_write(call));
        let own = self.reads().rfind(|read| {
            uses(read, damage)
                && self
                    .rest
                    .iter()
                    .any(|write| conflict(read, write) && self.is_contended(write))
        });
        let check = own
            .or_else(|| self.open_check())
            .or_else(|| self.outdated_read())?;
        (is_act && acts).then_some((Shape::CheckThenAct, check))
    }

    /// Each actor has missed the other's uncommitted write, so neither took the last step.
    fn write_skew(&self, damage: &Difference) -> Option<Cause<'a>> {
        let mut writes = self
            .before
            .iter()
            .chain(&self.rest)
            .filter(|call| is_write(call));
        let is_mutual = writes.any(|write| {
            self.others
                .iter()
                .any(|other| is_read(other) && conflict(write, other))
        });
        let is_skipped = damage.kind == DifferenceKind::Missing
            && damage.store != REPLIES
            && self.is_in_database()
            && !self.is_replaced(damage);
        Some((
            Shape::WriteSkew,
            self.outdated_read().filter(|_| is_mutual && is_skipped)?,
        ))
    }

    /// A row has got its number, but is committed only after a later one. A reader that marks no rows has
    /// processed the later one by then, and so has moved past the first.
    fn skipped_commit(&self, damage: &Difference) -> Option<Cause<'a>> {
        let commit = self
            .rest
            .iter()
            .find(|call| matches!(call.call.signature, Signature::Commit(_)))?;
        let insert = self
            .before
            .iter()
            .find(|call| call.call.facts.inserts() && conflict(call, commit))?;
        let mut later = self.others.iter();
        later.find(|other| other.call.facts.inserts() && conflict(insert, other))?;
        let work =
            later.find(|other| other.process != insert.process && other.kind != CallKind::Read)?;
        let calls = || self.flow.calls_of(work.process.as_str());
        let is_cursor = calls()
            .all(|call| !call.kind.is_delivery() && (is_read(call) || !conflict(call, insert)));
        let is_missed =
            damage.direction() == Direction::TooLittle && calls().any(|call| uses(call, damage));
        let query = calls().find(|call| conflict(call, insert))?;
        (is_cursor && is_missed).then_some((Shape::SkippedCommit, query))
    }

    fn is_in_database(&self) -> bool {
        self.flow.databases.contains(&self.held.call.dependency)
    }

    /// Returns whether the test has another record in place of the missing one.
    fn is_replaced(&self, missing: &Difference) -> bool {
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
    use super::*;
    use crate::compare::DifferenceKind::{Changed, Duplicate, Missing, Unexpected};
    use crate::for_tests::{events, failed, flow, status, test, then_calls};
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
        let cause = Race::new(flow, outcome)
            .unwrap()
            .cause(&[&outcome.differences[0]]);
        cause.map_or_default(|(shape, call)| format!("{} {}", shape.id(), call.call))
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
