//! Message move tasks. A task moves messages out of a dead-letter queue, optionally at a limited
//! rate. The messages either return to the queues that they came from, or all go to one given
//! queue.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::time::Timestamp;

/// A message move task.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct MoveTask {
    pub(crate) id: Uuid,
    /// The name of the dead-letter queue that messages are moved out of.
    pub(crate) source: String,
    /// The destination for all messages. If `None`, each message returns to the queue that it came
    /// from.
    pub(crate) destination: Option<String>,
    /// The rate in messages per second, or `None` for no limit.
    pub(crate) rate: Option<u32>,
    pub(crate) started: Timestamp,
    pub(crate) moved: u64,
    pub(crate) to_move: u64,
    pub(crate) status: Status,
    pub(crate) failure: Option<String>,
}

/// The status of a move task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Status {
    Running,
    Completed,
    Cancelled,
    Failed,
}

impl Status {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Running => "RUNNING",
            Self::Completed => "COMPLETED",
            Self::Cancelled => "CANCELLED",
            Self::Failed => "FAILED",
        }
    }
}

impl MoveTask {
    /// Returns when the task may move its next message, if it is running.
    pub(super) fn next_due(&self) -> Option<Timestamp> {
        if self.status != Status::Running {
            return None;
        }
        let Some(rate) = self.rate else {
            return Some(self.started);
        };
        let micros = self.moved.saturating_mul(1_000_000) / u64::from(rate.max(1));
        Some(self.started.plus(Duration::from_micros(micros)))
    }
}
