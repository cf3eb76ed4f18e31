//! The ways in which a fault that was triggered can fall short of its effect.

use std::fmt;
use std::time::Duration;

use rehearsal_core::duration::{describe, parse_nonzero};
use serde::{Deserialize, Deserializer, Serialize};

/// What the harness saw instead of the full effect of a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Shortfall {
    /// The broker had no subscription to cancel.
    NoSubscriber,
    /// The held process had no partitions to give up.
    NoGroup,
    /// The queue had no delivery of the held process that it could end.
    NoLease,
    /// No other instance got the held message within this time.
    NoTakeover(Duration),
    /// The other actor of a race made no call.
    NoRival,
    /// The other job of a race was due, but no process took it.
    WaitingRival,
    /// The other actor of a race had not finished at the time limit.
    BusyRival,
    /// The message of the other actor was not accepted, for this reason.
    RejectedRival(String),
    /// A downtime ended after this long, because the system does not follow the clock.
    NoClock(Duration),
    /// A downtime ended after this long, because skipping it took too much real time.
    CutShort(Duration),
}

impl Shortfall {
    /// Reads a shortfall, or the sentence that the first recordings have in its place.
    pub(super) fn read<'de, D: Deserializer<'de>>(source: D) -> Result<Option<Self>, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Stored {
            Typed(Shortfall),
            Sentence(String),
        }
        Ok(Option::deserialize(source)?.map(|stored| match stored {
            Stored::Typed(shortfall) => shortfall,
            Stored::Sentence(sentence) => Self::from_sentence(sentence),
        }))
    }

    fn from_sentence(sentence: String) -> Self {
        let waited = sentence.strip_prefix("no other instance took over within ");
        match sentence.as_str() {
            "no process had subscribed to a queue" => Self::NoSubscriber,
            "the process is not a member of a group" => Self::NoGroup,
            "the harness could not end the lease at that moment" => Self::NoLease,
            "no other job or request ran while the call was held" => Self::NoRival,
            text if text.starts_with("the other job was still computing") => Self::BusyRival,
            _ => match waited.and_then(|time| parse_nonzero(time).ok()) {
                Some(time) => Self::NoTakeover(time),
                None => Self::RejectedRival(sentence),
            },
        }
    }
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSubscriber => f.write_str("no process had subscribed to a queue"),
            Self::NoGroup => f.write_str("the process is not a member of a group"),
            Self::NoLease => f.write_str("the harness could not end the lease at that moment"),
            Self::NoTakeover(time) => {
                write!(f, "no other instance took over within {}", describe(*time))
            }
            Self::NoRival => f.write_str("no other job or request ran while the call was held"),
            Self::WaitingRival => {
                f.write_str("no process took the other job while the call was held")
            }
            Self::BusyRival => {
                f.write_str("the other job was still computing at the end of `limits.idle`")
            }
            Self::RejectedRival(reason) => f.write_str(reason),
            Self::NoClock(time) | Self::CutShort(time) => {
                write!(f, "the fault lasted only {}", describe(*time))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(stored: Value) -> Option<Shortfall> {
        Shortfall::read(stored).unwrap()
    }

    #[test]
    fn reads_both_stored_forms() {
        let takeover = Shortfall::NoTakeover(Duration::from_secs(20));
        let rejected = Shortfall::RejectedRival("status 503".to_owned());
        for (sentence, shortfall) in [
            ("no other instance took over within 20s", takeover),
            ("the process is not a member of a group", Shortfall::NoGroup),
            ("status 503", rejected),
        ] {
            assert_eq!(read(json!(sentence)).as_ref(), Some(&shortfall));
            assert_eq!(read(json!(shortfall)), Some(shortfall));
        }
        assert_eq!(read(Value::Null), None);
    }
}
