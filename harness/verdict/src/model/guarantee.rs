//! The questions that an exploration answers.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A promise that a system may keep, and that a family of tests checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Guarantee {
    /// A crash loses no work, and repeats none.
    Crash,
    /// Neither does an error that a retry gets past.
    Error,
    /// A second delivery does no work twice.
    Repeat,
    /// Two jobs at once end as they would one after the other.
    Race,
    /// A service that never answers does not stop a worker.
    Hang,
    /// A message that kills its worker is contained, and the others are done.
    Poison,
    /// A message that a service refuses is contained, and the others are done.
    BadAmongGood,
    /// Jobs outlast the outage of a dependency.
    Outage,
    /// A request whose outcome is unknown is not repeated without the same idempotency key.
    UnknownOutcome,
    /// SIGTERM loses no work, and repeats none.
    Shutdown,
    /// A job keeps its message for as long as it runs.
    Lease,
}

impl Guarantee {
    /// All guarantees, in the order in which reports list them.
    pub const ALL: [Self; 11] = [
        Self::Crash,
        Self::Error,
        Self::Repeat,
        Self::Race,
        Self::Hang,
        Self::Poison,
        Self::BadAmongGood,
        Self::Outage,
        Self::UnknownOutcome,
        Self::Shutdown,
        Self::Lease,
    ];

    /// Returns the name for `--fault` and for JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::Error => "error",
            Self::Repeat => "repeat",
            Self::Race => "race",
            Self::Hang => "hang",
            Self::Poison => "poison",
            Self::BadAmongGood => "bad-among-good",
            Self::Outage => "outage",
            Self::UnknownOutcome => "unknown-outcome",
            Self::Shutdown => "shutdown",
            Self::Lease => "lease",
        }
    }
}

impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
