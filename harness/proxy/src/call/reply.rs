//! The protocol-independent reply to a call.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use rehearsal_core::evidence::Conflict;
use rehearsal_core::sql::Sql;

use super::{QueueEffect, Request};

/// A reply in any protocol, or the reason that none arrived.
#[derive(Clone, Debug)]
pub enum Reply {
    Received(Arc<dyn ProtocolResponse>),
    /// The connection ended before a complete reply arrived.
    Broken {
        reason: String,
    },
}

impl Reply {
    pub fn new(reply: impl ProtocolResponse) -> Self {
        Self::Received(Arc::new(reply))
    }

    /// Returns the parsed response, if it is a `T`.
    pub fn get<T: ProtocolResponse>(&self) -> Option<&T> {
        (self.response()? as &dyn Any).downcast_ref()
    }

    pub fn response(&self) -> Option<&dyn ProtocolResponse> {
        match self {
            Self::Received(reply) => Some(&**reply),
            Self::Broken { .. } => None,
        }
    }

    /// Returns a one-line description of the outcome.
    pub fn describe(&self) -> String {
        match self {
            Self::Received(reply) => reply.describe(),
            Self::Broken { reason } => format!("broken: {reason}"),
        }
    }

    /// Returns whether the reply shows that the call took effect.
    pub fn took_effect(&self) -> bool {
        self.response().is_some_and(ProtocolResponse::took_effect)
    }

    pub fn is_success(&self) -> bool {
        self.response().is_some_and(ProtocolResponse::is_success)
    }

    /// Returns the SQL statements that the call committed, in order.
    pub fn durable_statements(&self) -> impl Iterator<Item = &dyn DurableStatement> {
        (0..).map_while(|index| self.response()?.durable_statement(index))
    }

    pub(crate) fn effects(&self) -> &[QueueEffect] {
        self.response().map_or(&[], ProtocolResponse::effects)
    }
}

/// A parsed, protocol-specific response.
pub trait ProtocolResponse: Any + Debug + Send + Sync {
    /// Returns a one-line description of the outcome.
    fn describe(&self) -> String;

    /// Returns the status code, if the protocol has one.
    fn status(&self) -> Option<u16> {
        None
    }

    /// Returns the content to record in the history. Queue messages are omitted, because the
    /// history records them separately.
    fn content(&self) -> Vec<u8> {
        Vec::new()
    }

    /// Returns whether the server answered without an error.
    fn is_success(&self) -> bool;

    /// Returns whether the server only asks for the same request in another form, as Redis does
    /// with `NOSCRIPT`. The two requests count as one call.
    fn asks_to_resend(&self) -> bool {
        false
    }

    /// Returns whether the response shows that the call took effect. Only such a response can reach
    /// a stage. This differs from `is_success`: an HTTP response counts whatever its status is, and
    /// an empty AMQP reply does not. It also differs from `wrote`, because a read counts too.
    fn took_effect(&self) -> bool {
        self.is_success()
    }

    /// Returns whether the response contains no rows, values or messages.
    fn is_empty(&self) -> bool {
        false
    }

    /// Returns whether the call made a durable write.
    fn wrote(&self, _request: &Request) -> bool {
        false
    }

    /// Returns the conflict with another transaction for which the server has rejected the call.
    fn conflict(&self) -> Option<Conflict> {
        None
    }

    /// Returns whether a transaction is open after the call. `None` means that the response does
    /// not show this, so the engine keeps the previous state.
    fn is_in_transaction(&self) -> Option<bool> {
        None
    }

    /// Returns whether the open transaction has written anything. `None` means that the response
    /// does not show this, as for a `SELECT` that may follow an earlier write.
    fn has_uncommitted_writes(&self) -> Option<bool> {
        None
    }

    /// Returns the changes that the call made to queues.
    fn effects(&self) -> &[QueueEffect] {
        &[]
    }

    /// Returns whether the call attempted a write with an unknown result.
    fn may_have_written(&self) -> bool {
        false
    }

    /// Returns whether the call ran server-side code, which may write without the proxy seeing it.
    fn ran_server_code(&self) -> bool {
        false
    }

    /// Returns the committed SQL statement at `index`, or `None` if `index` is out of range. Using
    /// an index avoids allocating a list for each call.
    fn durable_statement(&self, _index: usize) -> Option<&dyn DurableStatement> {
        None
    }
}

/// An SQL statement of a committed transaction.
pub trait DurableStatement {
    fn sql(&self) -> &Sql;

    /// Returns the number of rows that the statement wrote, if the database reported it.
    fn rows_written(&self) -> Option<u64>;

    /// Returns the statement's literals and bound parameters.
    fn values(&self) -> Vec<String>;

    /// Returns the values that the database returned for the rows that the statement inserted.
    fn inserted_values(&self) -> Vec<String>;
}
