//! The kinds of fault that `explore` can inject.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A value of `--fault`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// The process is killed with SIGKILL.
    Kill,
    /// The process receives SIGTERM.
    Terminate,
    /// The call never reaches its dependency.
    LostRequest,
    /// The call takes effect, but its reply is lost.
    LostReply,
    /// The dependency returns a transient error.
    Rejected,
    /// The dependency returns a transient error for the call and every retry, until the caller
    /// gives up.
    Unavailable,
    /// The call and every retry take effect but get no reply, until the caller gives up.
    Unanswered,
    /// The dependency receives the call twice.
    Duplicated,
    /// The queue redelivers the message while the process is still working on it.
    Redelivered,
    /// The call is held while other jobs and requests run.
    Race,
    /// The process is suspended while another instance processes the message.
    Paused,
    /// The dependency crashes and restarts.
    Restart,
    /// A service never answers the call.
    Hang,
    /// The dependency rejects the call and every retry with an error that will not go away.
    PermanentError,
    /// The message lacks a field, or the field has the wrong type.
    BadMessage,
    /// Only the child process that makes the call is killed.
    KillChild,
    /// The broker cancels its consumers before the message is submitted.
    CancelConsumer,
    /// A Kafka group asks the process for its partitions during a job, and gives them to another instance.
    Rebalance,
    /// Two messages that write the same row are delivered in the opposite order.
    Reordered,
    /// The dependency refuses connections for minutes, from a job's first call to it, and then returns.
    Outage,
    /// The process is killed with SIGKILL, and restarts only after minutes.
    LongKill,
}

/// What a fault means to a job. A fix usually covers a whole class, and timing can decide which of its
/// faults shows the damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultClass {
    Crash,
    Error,
    Repeat,
    Race,
    Hang,
}

impl FaultClass {
    pub const ALL: [Self; 5] = [
        Self::Crash,
        Self::Error,
        Self::Repeat,
        Self::Race,
        Self::Hang,
    ];

    /// Returns the name that an accepted file uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::Error => "error",
            Self::Repeat => "repeat",
            Self::Race => "race",
            Self::Hang => "hang",
        }
    }
}

impl fmt::Display for FaultClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for FaultClass {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|class| class.name() == text);
        found.ok_or_else(|| {
            let known = Self::ALL.map(Self::name).join(", ");
            format!("unknown kind of fault `{text}`; expected one of: {known}")
        })
    }
}

impl FaultKind {
    pub fn class(self) -> FaultClass {
        match self {
            Self::Kill | Self::Terminate | Self::KillChild | Self::LongKill => FaultClass::Crash,
            Self::LostRequest
            | Self::LostReply
            | Self::Rejected
            | Self::Unavailable
            | Self::Unanswered
            | Self::Restart
            | Self::Outage
            | Self::PermanentError
            | Self::BadMessage
            | Self::CancelConsumer => FaultClass::Error,
            Self::Duplicated | Self::Redelivered | Self::Paused | Self::Rebalance => {
                FaultClass::Repeat
            }
            Self::Race | Self::Reordered => FaultClass::Race,
            Self::Hang => FaultClass::Hang,
        }
    }

    /// All kinds, in the order in which reports list them.
    pub const ALL: [Self; 21] = [
        Self::Kill,
        Self::Terminate,
        Self::LostRequest,
        Self::LostReply,
        Self::Rejected,
        Self::Unavailable,
        Self::Unanswered,
        Self::Duplicated,
        Self::Redelivered,
        Self::Race,
        Self::Paused,
        Self::Restart,
        Self::Hang,
        Self::PermanentError,
        Self::BadMessage,
        Self::KillChild,
        Self::CancelConsumer,
        Self::Rebalance,
        Self::Reordered,
        Self::Outage,
        Self::LongKill,
    ];

    /// The faults that cause most of the bugs that teams report.
    pub const DEFAULT: [Self; 10] = [
        Self::Kill,
        Self::LostReply,
        Self::Rejected,
        Self::Redelivered,
        Self::Race,
        Self::Hang,
        Self::PermanentError,
        Self::Reordered,
        Self::Outage,
        Self::LongKill,
    ];

    /// Returns the default faults. `every` is whether each is to be injected on every attempt.
    pub fn defaults(every: bool) -> impl Iterator<Item = Self> {
        Self::DEFAULT
            .into_iter()
            .filter(move |kind| !every || kind.can_follow())
    }

    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Terminate => "terminate",
            Self::LostRequest => "lost-request",
            Self::LostReply => "lost-reply",
            Self::Rejected => "rejected",
            Self::Unavailable => "unavailable",
            Self::Unanswered => "unanswered",
            Self::Restart => "restart",
            Self::Duplicated => "duplicated",
            Self::Redelivered => "redelivered",
            Self::Race => "race",
            Self::Hang => "hang",
            Self::PermanentError => "permanent-error",
            Self::BadMessage => "bad-message",
            Self::KillChild => "kill-child",
            Self::CancelConsumer => "cancel-consumer",
            Self::Paused => "paused",
            Self::Rebalance => "rebalance",
            Self::Reordered => "reordered",
            Self::Outage => "outage",
            Self::LongKill => "long-kill",
        }
    }

    /// Returns whether the fault stops the process. For such a fault, two crash points are
    /// equivalent if nothing is committed between them.
    pub fn stops_process(self) -> bool {
        matches!(self, Self::Kill | Self::Terminate | Self::LongKill)
    }

    /// Returns whether the fault stops the process, or the child process that makes the call.
    pub fn kills(self) -> bool {
        self.stops_process() || self == Self::KillChild
    }

    /// Returns whether the caller sees its call fail, and keeps running.
    pub fn fails_call(self) -> bool {
        self.hits_retries()
            || matches!(
                self,
                Self::LostRequest | Self::LostReply | Self::Rejected | Self::Hang | Self::Outage
            )
    }

    /// Returns whether the fault holds one instance while another one gets its message.
    pub fn overlaps(self) -> bool {
        matches!(self, Self::Redelivered | Self::Paused | Self::Rebalance)
    }

    /// Returns whether the fault also hits every retry of its call.
    pub fn hits_retries(self) -> bool {
        matches!(
            self,
            Self::Unavailable | Self::Unanswered | Self::PermanentError
        )
    }

    /// Returns whether the fault makes it impossible for the job to succeed.
    pub fn dooms_job(self) -> bool {
        matches!(self, Self::PermanentError | Self::BadMessage)
    }

    /// Returns whether the fault is over at once. Only such a fault can be repeated every time, or
    /// be the second of a pair.
    pub fn can_follow(self) -> bool {
        matches!(
            self,
            Self::Kill
                | Self::Terminate
                | Self::LostRequest
                | Self::LostReply
                | Self::Rejected
                | Self::Duplicated
        )
    }

    /// Returns whether the fault has a few tests for the whole system, and not one for each call.
    pub fn is_system_wide(self) -> bool {
        matches!(self, Self::Reordered | Self::Outage | Self::LongKill)
    }

    /// Returns whether `faults` are the default ones, perhaps with some more. Adding a fault must not
    /// change where the others are injected, but `all` asks for every test.
    pub(crate) fn extend_default(faults: &[Self]) -> bool {
        let include = |wanted: &[Self]| {
            let mut at_calls = wanted.iter().filter(|fault| !fault.is_system_wide());
            at_calls.all(|fault| faults.contains(fault))
        };
        include(&Self::DEFAULT) && !include(&Self::ALL)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for FaultKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|fault| fault.name() == text);
        found.ok_or_else(|| {
            let known: Vec<&str> = Self::ALL.into_iter().map(Self::name).collect();
            format!(
                "unknown fault `{text}`; expected one of: {}",
                known.join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_fault_names() {
        for fault in FaultKind::ALL {
            assert_eq!(fault.name().parse(), Ok(fault));
        }
        let error = "kil"
            .parse::<FaultKind>()
            .expect_err("the name is misspelled");
        assert!(error.contains("one of: kill"), "{error}");
    }

    #[test]
    fn one_more_fault_extends_the_default() {
        let more = [&FaultKind::DEFAULT[..], &[FaultKind::Terminate]].concat();
        assert!(FaultKind::extend_default(&more));
        assert!(!FaultKind::extend_default(&[FaultKind::PermanentError]));
        assert!(!FaultKind::extend_default(&FaultKind::ALL));
    }
}
