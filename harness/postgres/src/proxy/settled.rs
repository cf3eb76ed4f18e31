//! Detects idempotent statements, which give a row the same values whatever its previous state.

use std::fmt::Write as _;

use rehearsal_core::sql::Piece;
use rehearsal_core::timeless::timeless;

use super::call::{Bind, Statement};

/// Returns the assigned values in a canonical form, or `None` if they depend on anything outside
/// the statement.
pub(super) fn by(statement: &Statement) -> Option<String> {
    let assigned = statement.sql.assigned()?;
    let mut made = assigned.table.clone();
    for (column, pieces) in &assigned.columns {
        let _ = write!(made, ", {column} =");
        for piece in pieces {
            made.push(' ');
            match piece {
                Piece::Written(text) => made.push_str(&timeless(text)),
                Piece::Parameter(number) => match statement.binds.get(number.checked_sub(1)?)? {
                    Bind::Null => made.push_str("null"),
                    Bind::Text(text) => {
                        let _ = write!(made, "'{}'", timeless(text));
                    }
                    Bind::Opaque { bytes, .. } => {
                        let _ = write!(made, "{bytes:x}");
                    }
                },
            }
        }
    }
    Some(made)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(sql: &str, binds: &[&str]) -> Option<String> {
        let binds = binds.iter().map(|bind| Bind::Text((*bind).to_owned()));
        by(&Statement::new(sql, binds.collect()))
    }

    #[test]
    fn only_what_the_row_was_made_counts() {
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
    fn a_value_that_is_not_there_settles_nothing() {
        assert_eq!(update("update jobs set state = $2", &["done"]), None);
        assert_eq!(update("update jobs set n = n + 1", &[]), None);
    }
}
