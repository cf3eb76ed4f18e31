//! Normalizes a round trip by removing the values from its statements.

use rehearsal_core::shape::{Asked, statement};

use super::{PgRequest, Statement};

pub(super) fn of_round_trip(request: &PgRequest) -> Asked {
    let own: Vec<String> = request.statements.iter().map(Statement::shape).collect();
    let is_commit = matches!(own.as_slice(), [only] if statement::commits(only));
    if !is_commit {
        return Asked::Statements(own.join("; "));
    }
    let earlier = request.transaction.in_order().into_iter();
    let mut written: Vec<String> = earlier.map(Statement::shape).collect();
    written.retain(|shape| statement::may_write(shape));
    written.dedup();
    Asked::Commit(written.join("; "))
}
