//! The kinds of fault that `explore` can inject.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::call::Side;
use rehearsal_engine::fault::Effect;
use rehearsal_manifest::protocol::Protocol;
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
    /// The dependency receives the call twice.
    Duplicated,
    /// The queue redelivers the message while the process is still working on it.
    Redelivered,
    /// The call is delayed until another instance has received the message.
    Delayed,
    /// The process is suspended until another instance has received the message.
    Paused,
}

/// How long the `Delayed` and `Paused` faults last. These faults first make the visibility timeout
/// expire, so another instance can process the message during this time.
const STALL_DURATION: Duration = Duration::from_millis(1500);

impl FaultKind {
    pub const ALL: [Self; 9] = [
        Self::Kill,
        Self::Terminate,
        Self::LostRequest,
        Self::LostReply,
        Self::Rejected,
        Self::Duplicated,
        Self::Redelivered,
        Self::Delayed,
        Self::Paused,
    ];

    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Terminate => "terminate",
            Self::LostRequest => "lost-request",
            Self::LostReply => "lost-reply",
            Self::Rejected => "rejected",
            Self::Duplicated => "duplicated",
            Self::Redelivered => "redelivered",
            Self::Delayed => "delayed",
            Self::Paused => "paused",
        }
    }

    /// Returns whether the fault stops the process. For such a fault, two crash points are
    /// equivalent if nothing is committed between them.
    pub fn stops_process(self) -> bool {
        matches!(self, Self::Kill | Self::Terminate)
    }

    /// Returns whether the fault is injected before a call or after it. `None` means that the fault
    /// is tested on both sides.
    pub fn side(self) -> Option<Side> {
        match self {
            Self::Kill | Self::Terminate => None,
            Self::LostReply => Some(Side::After),
            Self::LostRequest
            | Self::Rejected
            | Self::Duplicated
            | Self::Redelivered
            | Self::Delayed
            | Self::Paused => Some(Side::Before),
        }
    }

    /// Returns whether the fault can be injected into calls of this protocol.
    pub fn supports(self, protocol: &'static dyn Protocol) -> bool {
        self != Self::Duplicated || protocol.check_duplication(None).is_ok()
    }

    /// Returns whether the fault redelivers an in-flight message to another instance.
    pub fn redelivers(self) -> bool {
        matches!(self, Self::Redelivered | Self::Delayed | Self::Paused)
    }

    pub(super) fn effects(self, protocol: &'static dyn Protocol) -> Vec<Effect> {
        vec![match self {
            Self::Kill => Effect::Signal(Signal::SIGKILL),
            Self::Terminate => Effect::Signal(Signal::SIGTERM),
            Self::LostRequest => Effect::LoseRequest,
            Self::LostReply => Effect::LoseReply,
            Self::Rejected => Effect::ErrorReply(protocol.terms().transient_error.to_owned()),
            Self::Duplicated => Effect::Duplicate,
            Self::Redelivered => Effect::Redeliver,
            Self::Delayed => return vec![Effect::Redeliver, Effect::Delay(STALL_DURATION)],
            Self::Paused => return vec![Effect::Redeliver, Effect::Pause(STALL_DURATION)],
        }]
    }

    /// Returns the part of a Gherkin step that describes the fault, such as `is killed before`.
    /// `Delayed` and `Paused` need two steps, so they return two strings.
    pub(super) fn step_fragments(self, side: Side, protocol: &'static dyn Protocol) -> Vec<String> {
        let preposition = match side {
            Side::Before => "before",
            Side::After => "after",
        };
        let expire_visibility = || "exceeds the visibility timeout before".to_owned();
        let time = format!("{}ms", STALL_DURATION.as_millis());
        vec![match self {
            Self::Kill => format!("is killed {preposition}"),
            Self::Terminate => format!("gets SIGTERM {preposition}"),
            Self::LostRequest => "loses its request at".to_owned(),
            Self::LostReply => "loses the reply at".to_owned(),
            Self::Rejected => format!("gets error {} at", protocol.terms().transient_error),
            Self::Duplicated => "sends a duplicate request at".to_owned(),
            Self::Redelivered => expire_visibility(),
            Self::Delayed => return vec![expire_visibility(), format!("is delayed by {time} at")],
            Self::Paused => {
                return vec![expire_visibility(), format!("is paused for {time} before")];
            }
        }]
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
        let name = text.to_ascii_lowercase().replace([' ', '_'], "-");
        let found = match name.as_str() {
            "sigkill" => Some(Self::Kill),
            "sigterm" => Some(Self::Terminate),
            name => Self::ALL.into_iter().find(|fault| fault.name() == name),
        };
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
    fn delay_and_pause_redeliver_first() {
        let sqs = rehearsal_manifest::protocol::sqs::SQS;
        for fault in [FaultKind::Delayed, FaultKind::Paused] {
            assert!(fault.redelivers() && !fault.stops_process());
            let effects = fault.effects(sqs);
            assert!(
                matches!(effects.first(), Some(Effect::Redeliver)),
                "{fault}"
            );
            assert_eq!(effects.len(), fault.step_fragments(Side::Before, sqs).len());
        }
        let paused = FaultKind::Paused.effects(sqs);
        assert!(
            matches!(paused.last(), Some(Effect::Pause(duration)) if *duration == STALL_DURATION)
        );
        let step_fragments = FaultKind::Paused.step_fragments(Side::Before, sqs);
        assert_eq!(
            step_fragments.last().map(String::as_str),
            Some("is paused for 1500ms before")
        );
        let delayed = FaultKind::Delayed.effects(sqs);
        assert!(
            matches!(delayed.last(), Some(Effect::Delay(duration)) if *duration == STALL_DURATION)
        );
    }

    #[test]
    fn parses_fault_names() {
        for fault in FaultKind::ALL {
            assert_eq!(fault.name().parse(), Ok(fault));
        }
        assert_eq!("SIGTERM".parse(), Ok(FaultKind::Terminate));
        assert_eq!("lost reply".parse(), Ok(FaultKind::LostReply));
        let error = "kil"
            .parse::<FaultKind>()
            .expect_err("the name is misspelled");
        assert!(error.contains("one of: kill"), "{error}");
    }
}
