//! The results of operations on a queue.

use super::super::receipt::Receipt;
use super::message::Message;

/// A received message with its receipt.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    pub(crate) receipt: Receipt,
    pub(crate) message: Message,
}

/// The actual outcome of a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deletion {
    Deleted,
    /// The message no longer exists. SQS reports success.
    Gone,
    /// The message is now in another queue, usually a dead-letter queue. SQS reports success.
    Moved,
    /// The message has been received again since this receipt handle was issued. SQS reports
    /// success.
    Stale,
    /// The visibility timeout of this delivery has ended. Only FIFO queues have this outcome, and
    /// they report an error.
    Expired,
}

impl Deletion {
    /// Returns the value for the `x-rehearsal-deletions` header, which tells the harness whether
    /// the message was really deleted.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Deleted => "deleted",
            Self::Gone => "gone",
            Self::Moved | Self::Stale | Self::Expired => "kept",
        }
    }
}

/// The reason why a visibility change failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VisibilityError {
    Gone,
    Stale,
    TooLong,
}
