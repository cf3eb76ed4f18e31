//! Recognizes the *traces of a retry*, such as an error log or an attempt counter. They are notes,
//! and not damage.
//!
//! A value is judged by its [origin](Origin). What only the error path writes is a trace if it describes the error or
//! the retry. What every attempt writes is a trace only if it counts the deliveries of its message.

use rehearsal_core::call::ReplyKind;
use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::state::StoreKind;
use serde_json::Value;

use crate::compare::{Change, Comparison, Difference, DifferenceKind, Direction, Expectation};
use crate::judge::doomed::Writes;
use crate::judge::origin::Origin;
use crate::model::flow::{CallKind, Flow};

/// The evidence about one test.
pub(crate) struct RetryTraces<'a> {
    flow: &'a Flow,
    /// The writes of the test.
    made: Writes,
    fault_free: Writes,
    /// Whether the job cannot succeed, so that its record may rightly show another outcome.
    is_doomed: bool,
    /// How many more messages were delivered than in the fault-free run.
    redeliveries: usize,
}

impl<'a> RetryTraces<'a> {
    pub(crate) fn new(
        flow: &'a Flow,
        made: &[AnsweredCall],
        fault_free: &[AnsweredCall],
        is_doomed: bool,
    ) -> Self {
        // A sweeper also runs without faults, but then finds nothing.
        let is_work = |answered: &&AnsweredCall| {
            answered.kind != ReplyKind::Empty
                || flow
                    .calls
                    .iter()
                    .any(|own| own.call.covers(&answered.call.normalized))
        };
        let deliveries =
            |calls: &[AnsweredCall]| calls.iter().map(|call| call.received).sum::<usize>();
        Self {
            flow,
            is_doomed,
            redeliveries: deliveries(made).saturating_sub(deliveries(fault_free)),
            made: Writes::among(made),
            fault_free: Writes::among(fault_free.iter().filter(is_work)),
        }
    }

    /// Removes the traces, and returns them. If any work is missing, they stay to explain that.
    pub(crate) fn take_from(&self, comparison: &mut Comparison) -> Vec<Difference> {
        let (traces, rest): (Vec<_>, Vec<_>) = comparison
            .differences
            .iter()
            .cloned()
            .partition(|difference| self.is_trace(difference));
        if rest
            .iter()
            .any(|difference| difference.direction() != Direction::TooMuch)
        {
            return Vec::new();
        }
        comparison.differences = rest;
        traces
    }

    /// Returns whether only the error path has changed a column of `row`.
    fn is_set_on_error(&self, row: &Difference, change: &Change) -> bool {
        // An enqueue sets the very columns that a retry changes, such as the time of the next run.
        let is_queue = self
            .flow
            .calls
            .iter()
            .any(|call| call.kind.is_delivery() && call.writes(row));
        let is_data = if is_queue {
            self.fault_free.update(row, change)
        } else {
            self.fault_free.may_set(row, change)
        };
        self.made.update(row, change) && !is_data
    }

    /// Returns whether only the error path has counted in `key`. Any other kind of key could be a lock
    /// or a job that is left behind.
    fn is_error_counter(&self, key: &Difference) -> bool {
        let mut commands = self.made.commands_on(key);
        commands.retain(|name| !name.contains("EXPIRE"));
        self.fault_free.commands_on(key).is_empty()
            && !commands.is_empty()
            && commands.iter().all(|name| name.contains("INCR"))
    }

    /// Returns whether `change` has gone up by one for each further delivery, in a record of the message that its job
    /// writes before it does anything else.
    fn counts_deliveries(&self, record: &Difference, change: &Change) -> bool {
        let count = |value: &Value| match value {
            Value::String(text) => text.parse().ok(),
            _ => usize::try_from(value.as_u64()?).ok(),
        };
        let Expectation::Value(expected) = &change.expected else {
            return false;
        };
        let counts = count(expected).zip(change.actual.as_ref().and_then(count));
        let mut identity = record.content.identity();
        counts.is_some_and(|(usual, actual)| {
            usual <= 1 && (usual + 1..=usual + self.redeliveries).contains(&actual)
        }) && record.content.is_new
            && identity.any(|value| Origin::of(value, 0) == Origin::Identity)
            && self.is_written_first(record)
    }

    fn is_written_first(&self, record: &Difference) -> bool {
        let effects = self.flow.calls.iter().filter(|call| {
            call.kind.is_delivery()
                || !matches!(call.kind, CallKind::Read | CallKind::Acknowledge)
                    && !self.flow.is_library_call(call)
        });
        let effects: Vec<_> = effects.collect();
        effects.array_windows().any(|[delivery, first, work]| {
            let first = Writes::of(&first.call);
            let is_written = match record.store_kind {
                StoreKind::Keys => !first.commands_on(record).is_empty(),
                _ => !first.to(record).is_empty(),
            };
            delivery.kind.is_delivery() && is_written && !work.kind.is_delivery()
        })
    }

    /// Returns whether the changes of a record that the fault-free run writes too are all traces.
    fn has_only_traces(&self, record: &Difference) -> bool {
        let attempts = self.made.to(record).len().max(self.redeliveries + 1);
        let mut rest: Vec<&Change> = record.changes.iter().collect();
        // The record of a job that cannot succeed rightly shows another outcome.
        rest.retain(|change| {
            !(self.is_doomed && change.direction != Direction::TooMuch
                || self.counts_deliveries(record, change))
        });
        let values = rest.iter().filter_map(|change| change.actual.as_ref());
        rest.is_empty()
            || rest
                .iter()
                .all(|change| self.is_set_on_error(record, change))
                && Origin::are_traces(values, attempts)
    }

    fn is_trace(&self, difference: &Difference) -> bool {
        match (difference.store_kind, difference.kind) {
            (StoreKind::Table, DifferenceKind::Unexpected) => {
                let writes = self.made.to(difference).len();
                let values = difference.content.leaves.values();
                self.fault_free.to(difference).is_empty()
                    && writes > 0
                    && Origin::are_traces(values, writes.max(self.redeliveries) + 1)
            }
            // A row that the job otherwise leaves alone, such as an account, is not its own record.
            (StoreKind::Table, DifferenceKind::Changed) => {
                !self.fault_free.to(difference).is_empty() && self.has_only_traces(difference)
            }
            (StoreKind::Keys, DifferenceKind::Changed) => {
                let mut changes = difference.changes.iter();
                changes.all(|change| self.counts_deliveries(difference, change))
            }
            (StoreKind::Keys, DifferenceKind::Unexpected) => {
                self.is_error_counter(difference) || self.flow.is_library_key(difference)
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::DifferenceKind::{Duplicate, Missing, Unexpected};
    use crate::for_tests::{call, damaged, flow, status};
    use crate::model::flow::UsedLibrary;

    fn is_excused(usual: &str, on_error: &str, differences: Vec<Difference>) -> bool {
        let mut flow = flow(usual);
        flow.libraries.push(UsedLibrary {
            name: "Courier".to_owned(),
            dependency: "redis".into(),
            windows: Vec::new(),
            bookkeeping: Vec::new(),
        });
        let calls = [call(usual, 1), call(on_error, 2)];
        let mut comparison = Comparison {
            differences,
            ..Comparison::default()
        };
        RetryTraces::new(&flow, &calls, &calls[..1], false).take_from(&mut comparison);
        comparison.differences.is_empty()
    }

    #[test]
    fn a_row_that_only_describes_the_error_is_a_trace() {
        let row = || {
            let mut row = damaged(Unexpected, "b");
            row.content
                .leaves
                .insert("text".to_owned(), "connection refused".into());
            row
        };
        let mut refund = row();
        refund.content.leaves.insert("amount".to_owned(), 40.into());
        assert!(!is_excused("insert into a", "insert into b", vec![refund]));
        assert!(is_excused("insert into a", "insert into b", vec![row()]));
        assert!(!is_excused(
            "insert into b",
            "insert into b (x)",
            vec![row()]
        ));
        assert!(!is_excused("select work (?)", "insert into b", vec![row()]));
        for kind in [Missing, Duplicate] {
            assert!(!is_excused(
                "insert into a",
                "insert into b",
                vec![row(), damaged(kind, "a")]
            ));
        }
    }

    #[test]
    fn a_column_that_the_work_sets_is_data() {
        let is_trace = |usual| {
            is_excused(
                usual,
                "update a set status = status + ?",
                vec![status("a", "1")],
            )
        };
        assert!(is_trace("update a set paid = ?"));
        assert!(!is_trace("update a set status = ?"));
        assert!(!is_trace("insert into a (id, status) values (?)"));
        assert!(!is_trace("insert into a values (?)"));
        assert!(!is_trace("update b set paid = ?"));
    }

    #[test]
    fn a_new_key_of_a_library_is_bookkeeping() {
        let is_trace = |key| is_excused("insert into a", "HSET", vec![damaged(Unexpected, key)]);
        assert!(is_trace("redis/courier:stalled"));
        assert!(!is_trace("redis/lock"));
    }

    #[test]
    fn a_counter_of_errors_is_a_trace() {
        let is_trace =
            |usual, on_error, key| is_excused(usual, on_error, vec![damaged(Unexpected, key)]);
        assert!(is_trace("INCR jobs", "INCR errors", "redis/errors"));
        assert!(is_trace(
            "INCR jobs",
            "INCR attempts:{}",
            "redis/attempts:7"
        ));
        assert!(!is_trace("INCR jobs", "INCR errors", "redis/errors-lock"));
        assert!(!is_trace("INCR jobs", "SET lock", "redis/lock"));
        assert!(!is_trace("SET slots", "INCR slots", "redis/slots"));
    }
}
