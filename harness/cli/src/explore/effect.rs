//! The kinds of fault that `explore` can inject.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::boundary::Side;
use rehearsal_engine::fault::Effect;
use rehearsal_manifest::protocol::Protocol;
use serde::{Deserialize, Serialize};

/// A value of `--fault`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Strike {
    /// The process is killed with SIGKILL.
    Kill,
    /// The process receives SIGTERM.
    Terminate,
    /// The call never reaches its dependency.
    LostRequest,
    /// The call takes effect, but its reply is lost.
    LostReply,
    /// The dependency returns a transient error.
    Refused,
    /// The dependency receives the call twice.
    Twice,
    /// The queue redelivers the message while the process is still working on it.
    DeliveredTwice,
    /// The call is delayed until another instance has received the message.
    Delayed,
    /// The process is suspended until another instance has received the message.
    Paused,
}

/// The length of a delay or pause. The visibility timeout expires immediately, so another instance
/// has this long to process the message.
const OUTLASTING: Duration = Duration::from_millis(1500);

impl Strike {
    pub const ALL: [Self; 9] = [
        Self::Kill,
        Self::Terminate,
        Self::LostRequest,
        Self::LostReply,
        Self::Refused,
        Self::Twice,
        Self::DeliveredTwice,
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
            Self::Refused => "rejected",
            Self::Twice => "duplicated",
            Self::DeliveredTwice => "redelivered",
            Self::Delayed => "delayed",
            Self::Paused => "paused",
        }
    }

    /// Returns whether the fault stops the process. If so, crash points with no commit between them
    /// are equivalent.
    pub fn ends_its_process(self) -> bool {
        matches!(self, Self::Kill | Self::Terminate)
    }

    /// Returns the side of a call that the fault applies to, or `None` for both sides.
    pub fn side(self) -> Option<Side> {
        match self {
            Self::Kill | Self::Terminate => None,
            Self::LostReply => Some(Side::After),
            Self::LostRequest
            | Self::Refused
            | Self::Twice
            | Self::DeliveredTwice
            | Self::Delayed
            | Self::Paused => Some(Side::Before),
        }
    }

    /// Returns whether the fault can be injected into calls of this protocol.
    pub fn suits(self, protocol: &'static dyn Protocol) -> bool {
        self != Self::Twice || protocol.check_repetition(None).is_ok()
    }

    /// Returns whether the fault redelivers an in-flight message to another instance.
    pub fn gives_away(self) -> bool {
        matches!(self, Self::DeliveredTwice | Self::Delayed | Self::Paused)
    }

    pub(super) fn effects(self, protocol: &'static dyn Protocol) -> Vec<Effect> {
        vec![match self {
            Self::Kill => Effect::Signal(Signal::SIGKILL),
            Self::Terminate => Effect::Signal(Signal::SIGTERM),
            Self::LostRequest => Effect::LoseRequest,
            Self::LostReply => Effect::LoseReply,
            Self::Refused => Effect::Answer(protocol.wording().passing_error.to_owned()),
            Self::Twice => Effect::Duplicate,
            Self::DeliveredTwice => Effect::Reappear,
            Self::Delayed => return vec![Effect::Reappear, Effect::Delay(OUTLASTING)],
            Self::Paused => return vec![Effect::Reappear, Effect::Pause(OUTLASTING)],
        }]
    }

    /// Returns a step fragment for each effect of the fault, such as `is killed before`.
    pub(super) fn phrases(self, side: Side, protocol: &'static dyn Protocol) -> Vec<String> {
        let at = match side {
            Side::Before => "before",
            Side::After => "after",
        };
        let outlasts = || "exceeds the visibility timeout before".to_owned();
        let time = format!("{}ms", OUTLASTING.as_millis());
        vec![match self {
            Self::Kill => format!("is killed {at}"),
            Self::Terminate => format!("gets SIGTERM {at}"),
            Self::LostRequest => "loses its request at".to_owned(),
            Self::LostReply => "loses the reply at".to_owned(),
            Self::Refused => format!("gets error {} at", protocol.wording().passing_error),
            Self::Twice => "sends a duplicate request at".to_owned(),
            Self::DeliveredTwice => outlasts(),
            Self::Delayed => return vec![outlasts(), format!("is delayed by {time} at")],
            Self::Paused => return vec![outlasts(), format!("is paused for {time} before")],
        }]
    }
}

impl fmt::Display for Strike {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Strike {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = text.to_ascii_lowercase().replace([' ', '_'], "-");
        let found = match name.as_str() {
            "sigkill" => Some(Self::Kill),
            "sigterm" => Some(Self::Terminate),
            name => Self::ALL.into_iter().find(|strike| strike.name() == name),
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
    fn what_outlasts_a_visibility_gives_the_message_away_first() {
        let sqs = rehearsal_manifest::protocol::sqs::SQS;
        for strike in [Strike::Delayed, Strike::Paused] {
            assert!(strike.gives_away() && !strike.ends_its_process());
            let effects = strike.effects(sqs);
            assert!(
                matches!(effects.first(), Some(Effect::Reappear)),
                "{strike}"
            );
            assert_eq!(effects.len(), strike.phrases(Side::Before, sqs).len());
        }
        let paused = Strike::Paused.effects(sqs);
        assert!(matches!(paused.last(), Some(Effect::Pause(long)) if *long == OUTLASTING));
        let phrases = Strike::Paused.phrases(Side::Before, sqs);
        assert_eq!(
            phrases.last().map(String::as_str),
            Some("is paused for 1500ms before")
        );
        let delayed = Strike::Delayed.effects(sqs);
        assert!(matches!(delayed.last(), Some(Effect::Delay(long)) if *long == OUTLASTING));
    }

    #[test]
    fn each_effect_is_read_as_it_is_written() {
        for strike in Strike::ALL {
            assert_eq!(strike.name().parse(), Ok(strike));
        }
        assert_eq!("SIGTERM".parse(), Ok(Strike::Terminate));
        assert_eq!("lost reply".parse(), Ok(Strike::LostReply));
        let refused = "kil".parse::<Strike>().expect_err("the name is misspelled");
        assert!(refused.contains("one of: kill"), "{refused}");
    }
}
