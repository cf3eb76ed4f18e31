//! Message move tasks: out of a dead-letter queue, back to where each message
//! came from or to one explicit queue, at once or at a given rate.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::moment::Moment;

/// One move task.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) id: Uuid,
    /// The dead-letter queue.
    pub(crate) source: String,
    /// The one queue for all, or each message's own source.
    pub(crate) destination: Option<String>,
    /// Messages a second; as fast as possible when absent.
    pub(crate) rate: Option<u32>,
    pub(crate) started: Moment,
    pub(crate) moved: u64,
    pub(crate) to_move: u64,
    pub(crate) status: Status,
    pub(crate) failure: Option<String>,
}

/// How a move task stands.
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

impl Transfer {
    /// When a running task may move its next message.
    pub(super) fn next_due(&self) -> Option<Moment> {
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
