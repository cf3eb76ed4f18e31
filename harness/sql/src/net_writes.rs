//! Corrects the row counts of inserts whose rows are removed later in the same transaction.

use std::collections::BTreeSet;

use rehearsal_core::sql::StatementKind;
use rustc_hash::FxHashMap;

use super::{Bind, Statement};
use crate::Execution;

/// Sets an insert's row count to zero if a later statement removed its rows. If that is uncertain,
/// sets the count to `None`.
pub(super) fn discount_removed_rows(executed: &mut [Execution]) {
    let mut inserts: FxHashMap<&str, Inserts<'_>> = FxHashMap::default();
    for Execution {
        kind, statement, ..
    } in executed
    {
        match &*kind {
            StatementKind::Insert(table) => inserts.entry(table).or_default().fresh.push(statement),
            StatementKind::Truncate(tables) | StatementKind::Drop(tables) => {
                let emptied = tables
                    .iter()
                    .filter_map(|table| inserts.remove(table.as_str()));
                for inserted in
                    emptied.flat_map(|removed| removed.fresh.into_iter().chain(removed.uncertain))
                {
                    inserted.row_count = Some(0);
                }
            }
            StatementKind::Delete(tables) if statement.row_count != Some(0) => {
                let delete_values = values(statement);
                for table in tables {
                    if let Some(Inserts { fresh, uncertain }) = inserts.get_mut(table.as_str()) {
                        for inserted in fresh.drain(..) {
                            apply_delete(inserted, &delete_values, statement.row_count);
                            uncertain.push(inserted);
                        }
                    }
                }
            }
            _ => {}
        }
    }
}

/// The inserts into one table.
#[derive(Default)]
struct Inserts<'s> {
    /// Inserts that no `DELETE` has followed yet.
    fresh: Vec<&'s mut Statement>,
    /// Inserts whose row counts were already adjusted for a `DELETE` on this table. Further
    /// `DELETE` statements do not adjust them again.
    uncertain: Vec<&'s mut Statement>,
}

/// Adjusts an insert's row count after a `DELETE` on the same table. The count becomes zero if the
/// `DELETE` used the inserted values and removed enough rows. Otherwise it becomes `None`
/// (unknown).
fn apply_delete(inserted: &mut Statement, delete_values: &[&str], deleted: Option<u64>) {
    let row_count = inserted.row_count;
    if row_count.is_none_or(|rows| rows == 0) {
        return;
    }
    let insert_values = values(inserted);
    let known: BTreeSet<_> = insert_values.iter().collect();
    // The `DELETE` must start with the same value as the insert, and use only inserted values. For
    // example, `DELETE ... WHERE id = 7` matches `INSERT ... VALUES (7, 'a')`.
    let has_same_values = insert_values.first() == delete_values.first()
        && delete_values.iter().all(|value| known.contains(value));
    let is_fully_removed = has_same_values && !delete_values.is_empty() && deleted >= row_count;
    inserted.row_count = is_fully_removed.then_some(0);
}

/// Returns the bind values, followed by the literals.
fn values(statement: &Statement) -> Vec<&str> {
    let binds = statement.binds.iter().filter_map(|bind| match bind {
        Bind::Text(text) => Some(text.as_str()),
        Bind::Null | Bind::Opaque { .. } => None,
    });
    binds
        .chain(statement.sql.literals().iter().map(String::as_str))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Statement;

    /// Returns the corrected row count of each statement. Each input holds the SQL, the binds and
    /// the count that the server reported.
    fn written(statements: &[(&str, &[&str], u64)]) -> Vec<Option<u64>> {
        let mut executed: Vec<_> = statements
            .iter()
            .map(|(sql, binds, row_count)| {
                let binds = binds.iter().map(|bind| Bind::Text((*bind).to_owned()));
                Execution::new(
                    Statement {
                        row_count: Some(*row_count),
                        ..Statement::new(*sql, binds.collect())
                    },
                    StatementKind::parse(sql),
                )
            })
            .collect();
        discount_removed_rows(&mut executed);
        executed
            .iter()
            .map(|execution| execution.statement.row_count)
            .collect()
    }

    const INSERT: (&str, &[&str], u64) = ("insert into a values ($1, $2)", &["7", "x"], 1);

    #[test]
    fn deleted_insert_counts_as_zero_rows() {
        let delete = ("delete from public.a where id = $1", &["7"][..], 1);
        assert_eq!(written(&[INSERT, delete])[0], Some(0));
        assert_eq!(written(&[delete, INSERT])[1], Some(1));
        let truncate = ("truncate b, a", &[][..], 0);
        assert_eq!(written(&[INSERT, truncate])[0], Some(0));
        let literal = ("delete from a where id = 7", &[][..], 1);
        assert_eq!(written(&[INSERT, literal])[0], Some(0));
    }

    #[test]
    fn unrelated_delete_keeps_count_or_makes_it_unknown() {
        let nothing = ("delete from a where id = $1", &["7"][..], 0);
        assert_eq!(written(&[INSERT, nothing])[0], Some(1));
        let other_table = ("delete from b where id = $1", &["7"][..], 1);
        assert_eq!(written(&[INSERT, other_table])[0], Some(1));
        let others = ("delete from a where age > $1", &["3"][..], 2);
        assert_eq!(written(&[INSERT, others])[0], None);
    }
}
