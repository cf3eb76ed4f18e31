//! Shapes of round trips: statements without their values.

use super::{PgRequest, Statement};
use crate::shape::{self, Asked, statement};

pub(super) fn of_round_trip(request: &PgRequest) -> Asked {
    let shapes = |statements: &[Statement]| -> Vec<String> {
        statements.iter().map(Statement::shape).collect()
    };
    let own = shapes(&request.statements);
    let is_commit = matches!(own.as_slice(), [only] if statement::commits(only));
    if !is_commit {
        return Asked::Statements(own.join("; "));
    }
    let mut written = shapes(&request.transaction);
    written.retain(|shape| statement::may_write(shape));
    written.dedup();
    Asked::Commit(written.join("; "))
}

impl Statement {
    pub(crate) fn shape(&self) -> String {
        self.sql.shape(statement::shape).to_owned()
    }

    /// Whether it calls a function or procedure that may write: no command tag would tell.
    pub(crate) fn calls_function(&self) -> bool {
        shape::calls_function(self.sql.written())
    }
}
