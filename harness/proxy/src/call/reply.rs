//! What a dependency answered.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use rehearsal_core::sql::Sql;

use super::{QueueEffect, Request};

/// A reply of any protocol, or its absence.
#[derive(Clone, Debug)]
pub enum Reply {
    Answered(Arc<dyn Answers>),
    /// The connection ended before a whole answer came.
    Broken {
        /// What was seen instead.
        reason: String,
    },
}

impl Reply {
    pub fn new(reply: impl Answers) -> Self {
        Self::Answered(Arc::new(reply))
    }

    /// The reply as its protocol parsed it, if it is a `T`.
    pub fn get<T: Answers>(&self) -> Option<&T> {
        (self.answers()? as &dyn Any).downcast_ref()
    }

    pub fn answers(&self) -> Option<&dyn Answers> {
        match self {
            Self::Answered(reply) => Some(&**reply),
            Self::Broken { .. } => None,
        }
    }

    /// The outcome in a line, for people.
    pub fn describe(&self) -> String {
        match self {
            Self::Answered(reply) => reply.describe(),
            Self::Broken { reason } => format!("broken: {reason}"),
        }
    }

    /// Whether it tells that its call took effect.
    pub fn took_place(&self) -> bool {
        self.answers().is_some_and(Answers::took_place)
    }

    pub fn is_success(&self) -> bool {
        self.answers().is_some_and(Answers::is_success)
    }

    /// Returns the SQL statements that its call made durable, in order.
    pub fn durable_statements(&self) -> impl Iterator<Item = &dyn DurableStatement> {
        (0..).map_while(|index| self.answers()?.durable_statement(index))
    }

    /// What its call did to queues.
    pub(crate) fn effects(&self) -> &[QueueEffect] {
        self.answers().map_or(&[], Answers::effects)
    }
}

/// What a reply tells, whatever its protocol.
pub trait Answers: Any + Debug + Send + Sync {
    /// The outcome, in a line for people.
    fn describe(&self) -> String;

    /// The status code, where the protocol has one.
    fn status(&self) -> Option<u16> {
        None
    }

    /// What it says, unless the facts that follow it tell all of it.
    fn content(&self) -> Vec<u8> {
        Vec::new()
    }

    /// Whether it reports success.
    fn is_success(&self) -> bool;

    /// Whether it tells that its call took effect.
    fn took_place(&self) -> bool {
        self.is_success()
    }

    /// Whether the call changed something at its dependency for good.
    fn wrote(&self, _request: &Request) -> bool {
        false
    }

    /// Whether it left a transaction open.
    fn is_in_transaction(&self) -> Option<bool> {
        None
    }

    /// Whether something was written in a transaction that is still open.
    fn writes_on(&self) -> Option<bool> {
        None
    }

    /// What its call did to queues.
    fn effects(&self) -> &[QueueEffect] {
        &[]
    }

    /// Whether its call visibly asked for a change whose extent it does not tell.
    fn may_have_written(&self) -> bool {
        false
    }

    /// Whether its call ran code at the dependency that may have written unseen.
    fn ran_code(&self) -> bool {
        false
    }

    /// Returns one of the SQL statements that its call made durable, or `None` after the last.
    /// Access by index avoids an allocation for each call.
    fn durable_statement(&self, _index: usize) -> Option<&dyn DurableStatement> {
        None
    }
}

/// An SQL statement of a committed transaction.
pub trait DurableStatement {
    fn sql(&self) -> &Sql;

    /// Returns the number of rows that it wrote, if the database reported one.
    fn rows_written(&self) -> Option<u64>;

    /// Returns its literal and bound values.
    fn values(&self) -> Vec<String>;
}
