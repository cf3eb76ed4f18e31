//! Normalizes a round trip by removing the values from its statements.

use rehearsal_core::normalized::{Signature, statement};

use super::{PgRequest, Statement};

pub(super) fn round_trip(request: &PgRequest) -> Signature {
    let statements: Vec<String> = request
        .statements
        .iter()
        .map(Statement::normalized)
        .collect();
    let is_commit = matches!(statements.as_slice(), [only] if statement::is_commit(only));
    if !is_commit {
        return Signature::Statements(statements.join("; "));
    }
    let earlier = request.transaction.in_order().into_iter();
    let mut written: Vec<String> = earlier.map(Statement::normalized).collect();
    written.retain(|sql| statement::may_write(sql));
    written.dedup();
    Signature::Commit(written.join("; "))
}
