//! What has become of each message in a test.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What has become of one message. Only a message that the fault has made impossible may be anything but done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fate {
    /// Its work is complete.
    Done,
    /// It is in a dead-letter queue, a library's store of failed jobs, or a place that the manifest declares.
    SetAside,
    /// It is gone, and its job has written a record of the failure.
    Failed,
    /// It is gone, its work is incomplete, and nothing records that.
    Vanished,
    /// It is delivered again and again.
    Looping,
    /// It is still in a queue, and nothing takes it.
    Waiting,
}

impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Done => "done",
            Self::SetAside => "set aside",
            Self::Failed => "failed",
            Self::Vanished => "vanished",
            Self::Looping => "looping",
            Self::Waiting => "waiting",
        })
    }
}
