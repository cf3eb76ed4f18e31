//! Detects idempotent updates. An update is idempotent if the values that it writes do not depend
//! on the row's previous values.

use std::fmt::Write as _;

use rehearsal_core::sql::ValuePart;
use rehearsal_core::timestamps::mask_timestamps;

use super::{Bind, Statement};

/// Returns the table, columns and values that the statement assigns, as one string with timestamps
/// masked. Returns `None` if the statement is not an idempotent update, as in `set n = n + 1`.
pub(super) fn resulting_state(statement: &Statement) -> Option<String> {
    let assigned = statement.sql.assignments()?;
    let mut state = assigned.table.clone();
    for (column, pieces) in &assigned.columns {
        let _ = write!(state, ", {column} =");
        for piece in pieces {
            state.push(' ');
            match piece {
                ValuePart::Text(text) => state.push_str(&mask_timestamps(text)),
                ValuePart::Parameter(number) => {
                    match statement.binds.get(number.checked_sub(1)?)? {
                        Bind::Null => state.push_str("null"),
                        Bind::Text(text) => {
                            let _ = write!(state, "'{}'", mask_timestamps(text));
                        }
                        Bind::Opaque { bytes, .. } => {
                            let _ = write!(state, "{bytes:x}");
                        }
                    }
                }
            }
        }
    }
    Some(state)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(sql: &str, binds: &[&str]) -> Option<String> {
        let binds = binds.iter().map(|bind| Bind::Text((*bind).to_owned()));
        resulting_state(&Statement::new(sql, binds.collect()))
    }

    #[test]
    fn compares_only_assigned_values() {
        let sql = "update jobs set state = $3, at = $4 where id = $1 and owner = $2";
        let first = update(sql, &["j1", "a", "done", "2026-12-01 10:00:00+00"]);
        assert!(first.is_some());
        assert_eq!(
            first,
            update(sql, &["j1", "b", "done", "2026-12-01 10:00:05+00"])
        );
        assert_ne!(
            first,
            update(sql, &["j1", "a", "failed", "2026-12-01 10:00:00+00"])
        );
    }

    #[test]
    fn unknown_value_is_not_idempotent() {
        assert_eq!(update("update jobs set state = $2", &["done"]), None);
        assert_eq!(update("update jobs set n = n + 1", &[]), None);
    }
}
