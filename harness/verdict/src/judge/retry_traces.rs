//! Recognizes the *traces of a retry*, such as an error log or an attempt counter. They are notes,
//! and not damage.
//!
//! A trace is state that only the error path writes. A value that the fault-free run writes too is
//! data, so a double increment is never hidden.

use rehearsal_core::call::ReplyKind;
use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::state::StoreKind;

use crate::compare::{Change, Comparison, Difference, DifferenceKind, Direction};
use crate::judge::doomed::Writes;
use crate::model::flow::Flow;

/// The evidence about one test.
pub(crate) struct RetryTraces<'a> {
    flow: &'a Flow,
    /// The writes of the test.
    made: Writes,
    fault_free: Writes,
    /// Whether the job cannot succeed, so that its record may rightly show another outcome.
    is_doomed: bool,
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
        Self {
            flow,
            is_doomed,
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

    /// Returns whether `difference` is one of these traces:
    ///
    /// - An extra row in a table that only the test has written to, such as an error log.
    /// - A changed row in a table that the fault-free run writes to as well, if only the error path
    ///   sets the changed columns. For a doomed job, any change that is not extra work qualifies
    ///   too.
    /// - An extra Redis key that counts errors, or that belongs to a worker library.
    fn is_trace(&self, difference: &Difference) -> bool {
        match (difference.store_kind, difference.kind) {
            (StoreKind::Table, DifferenceKind::Unexpected) => {
                self.fault_free.to(difference).is_empty() && !self.made.to(difference).is_empty()
            }
            // A row that the job otherwise leaves alone, such as an account, is not its own record.
            (StoreKind::Table, DifferenceKind::Changed) => {
                !self.fault_free.to(difference).is_empty()
                    && difference.changes.iter().all(|change| {
                        self.is_doomed && change.direction != Direction::TooMuch
                            || self.is_set_on_error(difference, change)
                    })
            }
            (StoreKind::Keys, DifferenceKind::Unexpected) => {
                self.is_error_counter(difference)
                    || self.flow.libraries.iter().any(|library| {
                        let key = difference
                            .address
                            .strip_prefix(&format!("{}/", library.dependency));
                        key.is_some_and(|key| library.owns(key))
                    })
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
    fn a_row_that_only_the_error_path_writes_is_a_trace() {
        let row = || damaged(Unexpected, "b");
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
                vec![status("a", "2")],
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
