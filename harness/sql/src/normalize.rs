//! Normalizes a round trip by removing the values from its statements.

use rehearsal_core::normalized::{Signature, statement};
use rehearsal_core::sql::may_write;

use super::{SqlRequest, Statement};

pub(super) fn round_trip(request: &SqlRequest) -> Signature {
    let mut statements: Vec<String> = request
        .statements
        .iter()
        .map(Statement::normalized)
        .collect();
    // A batch that repeats a statement is the same call, whatever its size.
    statements.dedup();
    let is_commit = match statements.as_slice() {
        // A `Sync` that commits statements which the client has flushed earlier.
        [] => request.commits,
        [only] => statement::is_commit(only),
        _ => false,
    };
    if !is_commit {
        return Signature::Statements(statements.join("; "));
    }
    let earlier = request.transaction.in_order().into_iter();
    let mut written: Vec<String> = earlier.map(Statement::normalized).collect();
    written.retain(|sql| may_write(sql));
    written.dedup();
    Signature::Commit(written.join("; "))
}
