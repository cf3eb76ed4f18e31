//! Judges a job that cannot succeed. Its work may be missing if it has recorded the failure.
//!
//! Only what the job did counts, and never how a value is spelled. A failure is *recorded* if the
//! job writes something after the error that a fault-free run does not have, and leaves no
//! *intermediate* value: one that it has written itself, and would have replaced.

use std::collections::BTreeSet;

use rehearsal_checker::check::Rule;
use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::footprint::Footprint;
use rehearsal_core::ids::CallId;
use rehearsal_core::normalized::{NormalizedCall, Signature, StatementFacts, Verb};
use rehearsal_core::state::StoreKind;
use serde_json::Value;

use crate::compare::{Change, Comparison, Difference, DifferenceKind, Direction, Expectation};
use crate::judge::classify::keep_only_duplicates;
use crate::model::effects::updates;
use crate::model::flow::{Flow, may_name, table_of};
use crate::model::outcome::{MarkReason, ReasonId};

/// What a job that cannot succeed has done.
pub(crate) enum Doomed {
    /// One of its calls has failed for good, or kills it at every attempt.
    PermanentError {
        /// The differences from the fault-free runs just before the first error.
        at_error: Vec<Difference>,
        /// Its own lasting writes up to that error.
        before: Writes,
        /// The writes of all processes since then.
        after: Writes,
    },
    /// Its message is damaged. The harness cannot see when the job notices that.
    BadMessage { made: Writes, fault_free: Writes },
}

/// Calls that may have changed something.
pub(crate) struct Writes(Vec<NormalizedCall>);

impl Writes {
    pub(crate) fn of(call: &NormalizedCall) -> Self {
        Self(vec![call.clone()])
    }

    pub(crate) fn among<'a>(calls: impl IntoIterator<Item = &'a AnsweredCall>) -> Self {
        let writes =
            calls
                .into_iter()
                .filter(|answered| match &answered.call.normalized.signature {
                    // Inside a transaction, a statement is not durable yet.
                    Signature::Statements(_) => statements(answered)
                        .iter()
                        .any(|statement| statement.may_write || statement.calls_function),
                    // A commit repeats the statements, including those from before the error.
                    Signature::Commit(_) => false,
                    _ => answered.is_durable,
                });
        Self(
            writes
                .map(|answered| (*answered.call.normalized).clone())
                .collect(),
        )
    }

    /// Returns the writes that the job with the call `error` has made before it, unless they were
    /// rolled back. `calls` are those of its process.
    pub(crate) fn of_job_before(calls: &[&AnsweredCall], error: CallId) -> Self {
        // A statement inside a transaction counts only if a later commit includes it.
        let is_committed = |answered: &&AnsweredCall| {
            let commits = calls.iter().filter(|later| {
                later.call.id > answered.call.id
                    && matches!(later.call.normalized.signature, Signature::Commit(_))
            });
            let mut committed = commits.flat_map(|commit| statements(commit));
            !answered.is_in_transaction
                || committed.any(|done| {
                    statements(answered)
                        .iter()
                        .any(|own| own.digest == done.digest)
                })
        };
        let earlier = calls
            .iter()
            .rev()
            .copied()
            .filter(|answered| answered.call.id < error);
        // Go back only to the call that settled the previous job's message without receiving a new
        // one. A status that a finished job has left is not this job's to replace.
        let job_calls =
            earlier.take_while(|answered| answered.settled == 0 || answered.received > 0);
        Self::among(job_calls.filter(is_committed))
    }

    /// Returns the calls that may have written the record of `difference`.
    pub(crate) fn to(&self, difference: &Difference) -> Vec<&NormalizedCall> {
        let may_write = |call: &&NormalizedCall| {
            let by_function = |table: String| match call.facts.footprint() {
                // A statement that names no table exists for its function, whose code may be compiled.
                Footprint::Known { reads, writes } => writes.contains(&table) || reads.is_empty(),
                Footprint::Unknown => true,
            };
            may_name(call, difference)
                || call.facts.calls_function() && table_of(difference).is_some_and(by_function)
        };
        self.0.iter().filter(may_write).collect()
    }

    /// Returns the names of the Redis commands that have written the key of `difference`.
    pub(crate) fn commands_on(&self, difference: &Difference) -> Vec<&str> {
        let mut names = Vec::new();
        for call in &self.0 {
            let Signature::Commands(commands) = &call.signature else {
                continue;
            };
            let is_key = |key: &str| {
                // An ID stands in the place of `{}`, and the field of a hash follows a dot.
                let (fixed, has_id) = key
                    .split_once("{}")
                    .map_or((key, false), |(fixed, _)| (fixed, true));
                let rest = difference
                    .address
                    .strip_prefix(&format!("{}/{fixed}", call.dependency));
                rest.is_some_and(|rest| has_id || rest.is_empty() || rest.starts_with('.'))
            };
            for (name, keys) in commands
                .iter()
                .filter_map(|command| command.split_once(' '))
            {
                if keys.split(' ').any(is_key) {
                    names.push(name);
                }
            }
        }
        names
    }

    /// Treats the numbers of a row as codes if a single statement without arithmetic has written it.
    /// A status of 3 instead of 1 then shows another outcome, and not more work.
    fn clear_directions(&self, row: &mut Difference) {
        let [call] = self.to(row)[..] else { return };
        let statements = call.facts.statements();
        let Some(first) = statements.first() else {
            return;
        };
        if call.facts.calls_function()
            || statements.iter().any(|statement| statement.has_arithmetic)
        {
            return;
        }
        for index in 0..row.changes.len() {
            let change = &row.changes[index];
            let is_assigned = first.verb == Verb::Insert || self.update(row, change);
            if is_assigned && change.direction == Direction::TooMuch {
                row.changes[index].direction = Direction::Unknown;
            }
        }
    }

    /// Returns whether any statement may have given the column of `change` its value.
    pub(crate) fn may_set(&self, difference: &Difference, change: &Change) -> bool {
        let inserts = |call: &&NormalizedCall| {
            let mut inserts = call
                .facts
                .statements()
                .iter()
                .flat_map(|statement| &statement.inserted);
            call.facts.calls_function() || inserts.any(|columns| columns.contains(&change.path))
        };
        self.update(difference, change) || self.to(difference).iter().any(inserts)
    }

    /// Returns whether an `update` has assigned to the column of `change`.
    pub(crate) fn update(&self, difference: &Difference, change: &Change) -> bool {
        self.0
            .iter()
            .any(|call| updates(call, &difference.store, &change.path))
    }
}

fn statements(answered: &AnsweredCall) -> &[StatementFacts] {
    answered.call.normalized.facts.statements()
}

impl Doomed {
    /// Drops the differences that are correct for such a job. Returns whether it has recorded its
    /// failure.
    pub(crate) fn excuse(&self, comparison: &mut Comparison) -> bool {
        if let Self::PermanentError { after, .. } = self {
            comparison
                .differences
                .iter_mut()
                .for_each(|row| after.clear_directions(row));
        }
        let mut all = comparison.differences.iter().chain(&comparison.notes);
        let is_recorded = all.any(|difference| self.is_record(difference));
        let mut unfinished = comparison.differences.clone();
        unfinished.retain(|difference| self.has_intermediate_value(difference));
        if is_recorded && unfinished.is_empty() {
            keep_only_duplicates(comparison);
            return true;
        }
        if matches!(self, Self::BadMessage { .. }) {
            // The field may be optional, and then the job rightly writes other values.
            comparison.differences.retain(|difference| {
                difference.kind != DifferenceKind::Changed || unfinished.contains(difference)
            });
        }
        false
    }

    /// Returns the statuses that the submission in `flow` writes, and that are not final in `comparison`. It is
    /// empty if the system has recorded the failure in any place but a queue.
    pub(crate) fn pending_statuses(&self, flow: &Flow, comparison: Comparison) -> Vec<Difference> {
        let mut differences = comparison.differences;
        differences.retain(|difference| difference.store_kind != StoreKind::Queue);
        if differences
            .iter()
            .any(|difference| self.is_record(difference))
        {
            return Vec::new();
        }
        let submission = || {
            flow.calls
                .iter()
                .take_while(|call| !call.kind.is_delivery())
        };
        differences.retain_mut(|difference| {
            difference.changes.retain(|change| {
                matches!(change.expected, Expectation::Value(Value::String(_)))
                    && matches!(change.actual, Some(Value::String(_)))
            });
            !difference.changes.is_empty() && submission().any(|call| call.writes(difference))
        });
        differences
    }

    /// Returns whether `difference` is something that only the handling of the error has written.
    fn is_record(&self, difference: &Difference) -> bool {
        let is_extra = difference.kind == DifferenceKind::Unexpected;
        let mut values = written_values(difference);
        match self {
            // A broker makes a dead letter by itself, and no proxy sees a write to a file.
            _ if is_extra
                && matches!(difference.store_kind, StoreKind::Queue | StoreKind::Files) =>
            {
                true
            }
            Self::PermanentError {
                at_error, after, ..
            } => {
                let is_new = is_extra && !at_error.contains(difference)
                    || values.any(|change| !has_value(at_error, difference, change));
                // An open transaction hides its earlier writes from `at_error`.
                is_new && !after.to(difference).is_empty()
            }
            Self::BadMessage { .. } => is_extra || values.next().is_some(),
        }
    }

    /// Returns whether `difference` has a value that the job has written and would have replaced,
    /// such as a status of `processing`.
    fn has_intermediate_value(&self, difference: &Difference) -> bool {
        let mut values = written_values(difference);
        match self {
            // The record shows the failure. A column is still intermediate if the job updated it
            // before the error and not afterward, even if an error text is now beside it.
            Self::PermanentError { before, after, .. } if self.is_record(difference) => {
                values.any(|change| {
                    before.update(difference, change) && !after.update(difference, change)
                })
            }
            // The record does not show the failure, so any write before the error counts.
            Self::PermanentError { before, .. } => {
                values.next().is_some() && !before.to(difference).is_empty()
            }
            // The job has made only the first of its usual writes to the record.
            Self::BadMessage { made, fault_free } => {
                let made = made.to(difference);
                let usual = fault_free.to(difference);
                let times = |calls: &[&NormalizedCall], call| {
                    calls.iter().filter(|other| **other == call).count()
                };
                values.next().is_some()
                    && made.iter().all(|call| usual.contains(call))
                    && usual
                        .iter()
                        .any(|call| times(&made, *call) < times(&usual, *call))
            }
        }
    }
}

/// Returns the index of the digest that tells the requests of a `batch` apart. The one without IDs is better,
/// because a retry may have a new token.
pub(crate) fn distinctive_digest(batch: &[[u64; 2]]) -> Option<usize> {
    let count = |index: &usize| {
        batch
            .iter()
            .map(|digests| digests[*index])
            .collect::<BTreeSet<_>>()
            .len()
    };
    let best = [0, 1].into_iter().max_by_key(count);
    best.filter(|index| count(index) > 1)
}

/// Drops `message-lost` for a job that cannot succeed, if success is the only one of the manifest's
/// `terminal_states`. `init` writes such a manifest. The comparison still demands a record of the failure.
pub(crate) fn excuse_missing_terminal_state(
    violations: &mut Vec<MarkReason>,
    terminal_states: usize,
) {
    if terminal_states == 1 {
        violations.retain(|violation| violation.id != ReasonId::Rule(Rule::MessageLost));
    }
}

/// Returns the values that are neither initial nor final, and are not a result of repeated work.
fn written_values(difference: &Difference) -> impl Iterator<Item = &Change> {
    difference.changes.iter().filter(|change| {
        let is_set = change.actual.as_ref().is_some_and(|value| !value.is_null());
        is_set && (change.direction == Direction::Unknown || change.expected == Expectation::Absent)
    })
}

/// Returns whether `earlier` already shows the value of `change`.
fn has_value(earlier: &[Difference], difference: &Difference, change: &Change) -> bool {
    let versions = earlier
        .iter()
        .filter(|other| other.address == difference.address);
    let mut changes = versions.flat_map(|other| &other.changes);
    changes.any(|other| other.path == change.path && other.actual == change.actual)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::DifferenceKind::{Duplicate, Missing, Unexpected};
    use crate::for_tests::{call, damaged, status};

    const NAMES: [&str; 6] = [
        "processing",
        "in-progress",
        "locked",
        "failed",
        "failed_processing",
        "läuft",
    ];
    const SET_STATUS: &str = "update jobs set status = ?";

    fn writes(statements: &[&str]) -> Writes {
        Writes::among(
            &statements
                .iter()
                .map(|sql| call(sql, 0))
                .collect::<Vec<_>>(),
        )
    }

    /// Returns a job that has set its status to `busy`, and makes the calls `after` its error.
    fn failing(busy: &str, after: &[&str]) -> Doomed {
        Doomed::PermanentError {
            at_error: vec![status("jobs", busy)],
            before: writes(&[SET_STATUS]),
            after: writes(after),
        }
    }

    /// Returns whether a job whose result is missing passes with these `other` differences.
    fn passes(job: &Doomed, other: &[Difference]) -> bool {
        let mut comparison = Comparison {
            differences: [&[damaged(Missing, "results")], other].concat(),
            ..Comparison::default()
        };
        job.excuse(&mut comparison);
        comparison.differences.is_empty()
    }

    #[test]
    fn a_job_must_reach_a_terminal_state_only_if_there_is_one_for_failure() {
        for (terminal_states, remaining) in [(1, 0), (2, 1)] {
            let mut violations = vec![MarkReason::new(ReasonId::Rule(Rule::MessageLost), "")];
            excuse_missing_terminal_state(&mut violations, terminal_states);
            assert_eq!(violations.len(), remaining);
        }
    }

    #[test]
    fn the_names_of_the_statuses_change_no_verdict() {
        for busy in NAMES {
            for last in NAMES {
                let job = failing(busy, &[SET_STATUS]);
                assert_eq!(
                    passes(&job, &[status("jobs", last)]),
                    last != busy,
                    "{busy}, {last}"
                );
            }
        }
    }

    #[test]
    fn a_log_entry_is_a_record_but_does_not_finish_a_status() {
        let job = failing("busy", &["insert into log"]);
        let entry = damaged(Unexpected, "log");
        assert!(!passes(&job, &[]));
        assert!(passes(&job, std::slice::from_ref(&entry)));
        assert!(!passes(&job, &[entry.clone(), status("jobs", "busy")]));
        assert!(!passes(
            &job,
            &[entry, damaged(Duplicate, "partner/charges")]
        ));
    }

    #[test]
    fn an_error_text_does_not_finish_the_status_beside_it() {
        let mut row = status("jobs", "refused");
        row.changes[0].path = "error".to_owned();
        row.changes.extend(status("jobs", "busy").changes);
        assert!(!passes(
            &failing("busy", &["update jobs set error = ?"]),
            &[row]
        ));
    }

    #[test]
    fn a_write_from_before_the_error_is_not_a_record_if_it_is_committed_later() {
        let job = Doomed::PermanentError {
            at_error: Vec::new(),
            before: writes(&[SET_STATUS]),
            after: writes(&["select from jobs"]),
        };
        assert!(!passes(&job, &[status("jobs", "busy")]));
    }

    #[test]
    fn a_job_with_a_bad_message_must_get_past_its_first_write() {
        for name in NAMES {
            for (made, expected) in [
                (&[SET_STATUS][..], false),
                (&[SET_STATUS, SET_STATUS], true),
                (&["update jobs set status = ?, error = ?"], true),
            ] {
                let job = Doomed::BadMessage {
                    made: writes(made),
                    fault_free: writes(&[SET_STATUS, SET_STATUS]),
                };
                assert_eq!(passes(&job, &[status("jobs", name)]), expected, "{made:?}");
            }
        }
    }

    #[test]
    fn a_higher_result_code_is_not_repeated_work_but_a_higher_sum_is() {
        let mut row = status("log", "refused");
        row.changes.push(Change {
            path: "number".to_owned(),
            expected: Expectation::Value(1.into()),
            actual: Some(3.into()),
            direction: Direction::TooMuch,
            ..row.changes[0].clone()
        });
        let row = [row];
        assert!(passes(&failing("busy", &["insert into log"]), &row));
        let adding = ["insert into log", "update log set number = number + ?"];
        assert!(!passes(&failing("busy", &adding), &row));
    }

    #[test]
    fn a_job_owns_neither_an_earlier_job_nor_a_rollback() {
        use crate::for_tests::{call, delete, normalized};
        let rolled_back = AnsweredCall {
            is_in_transaction: true,
            ..call("update c set x = ?", 4)
        };
        let calls = [
            call("update a set x = ?", 1),
            delete(2),
            call("update b set x = ?", 3),
            rolled_back,
        ];
        let writes = Writes::of_job_before(&calls.each_ref(), CallId(5));
        assert_eq!(writes.0, [normalized("update b set x = ?")]);
    }

    #[test]
    fn the_requests_of_a_batch_are_told_apart_without_their_ids_if_possible() {
        assert_eq!(distinctive_digest(&[[1, 7], [2, 8]]), Some(1));
        assert_eq!(distinctive_digest(&[[1, 7], [2, 7]]), Some(0));
        assert_eq!(distinctive_digest(&[[1, 7], [1, 7]]), None);
        assert_eq!(distinctive_digest(&[[1, 7]]), None);
    }
}
