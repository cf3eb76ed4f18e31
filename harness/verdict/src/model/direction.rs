//! The columns of a rollout's table.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A way in which a release can fail. If one cause shows in several, the first explains it best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    /// The migration or the new version fails on the data of the old one.
    Upgrade,
    /// An old process meets the new schema.
    NewSchema,
    /// A new worker gets an old message.
    OldMessage,
    /// An old worker gets a new message.
    NewMessage,
    /// A new process meets the old schema.
    OldSchema,
    /// The old version returns for good, with the new schema and new messages.
    Rollback,
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Upgrade => "upgrade",
            Self::NewSchema => "new schema",
            Self::OldMessage => "old message",
            Self::NewMessage => "new message",
            Self::OldSchema => "old schema",
            Self::Rollback => "rollback",
        })
    }
}
