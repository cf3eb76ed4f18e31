//! The conditions that start or end a fault.

use std::fmt;
use std::time::Duration;

use rehearsal_core::ids::{MessageName, StageName};

/// A condition that starts or ends a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// A total has reached `value`. If `label` is set, only the count for that label is compared,
    /// as in `1 quarantined (attempt limit)`.
    Total {
        total: String,
        label: Option<String>,
        value: i64,
    },
    /// A stage has been reached this many times.
    StageReached {
        stage: StageName,
        /// The message that must reach the stage, or `None` for any message.
        message: Option<MessageName>,
        times: u32,
    },
    /// The outage has affected this many calls.
    Calls(u32),
    /// This much time has passed since the fault's current phase began.
    Time(Duration),
}

/// The names that a trigger may use.
#[derive(Clone, Debug, Default)]
pub struct TriggerNames {
    pub stages: Vec<StageName>,
    /// The totals that the harness counts by observing stages.
    pub totals: Vec<String>,
}

/// An invalid trigger.
#[derive(Debug, thiserror::Error)]
pub enum TriggerError {
    #[error(
        "invalid trigger `{0}`: expected a form such as `20 completed`, `processing of M3`, \
         `paused, 2 times`, `5 calls` or `2s`"
    )]
    Syntax(String),
    #[error(
        "unknown stage or total `{name}` (stages: {stages}; totals: {totals}); write a duration \
         as `2s` and a number of calls as `5 calls`"
    )]
    Unknown {
        name: String,
        stages: String,
        totals: String,
    },
}

impl Trigger {
    /// Parses a trigger such as `20 completed`, `processing of M3`, `paused, 2 times`, `5 calls` or
    /// `2s`.
    ///
    /// # Errors
    /// Fails if the syntax is invalid, or the stage or total is unknown.
    pub fn parse(text: &str, names: &TriggerNames) -> Result<Self, TriggerError> {
        let text = text.trim();
        if let Some((number, rest)) = text.split_once(' ')
            && let Ok(value) = number.parse::<u32>()
        {
            if matches!(rest, "call" | "calls") {
                if value == 0 {
                    return Err(TriggerError::Syntax(text.to_owned()));
                }
                return Ok(Self::Calls(value));
            }
            let (total, label) = match rest
                .strip_suffix(')')
                .and_then(|rest| rest.split_once(" ("))
            {
                Some((total, label)) => (total, Some(label.to_owned())),
                None => (rest, None),
            };
            if names.totals.iter().any(|known| known == total) {
                let total = total.to_owned();
                let value = i64::from(value);
                return Ok(Self::Total {
                    total,
                    label,
                    value,
                });
            }
            // A duration can have a space too, as in `2 seconds`.
            return match rehearsal_core::duration::parse(text).ok() {
                Some(time) => Ok(Self::Time(time)),
                None => Err(unknown_name(total, names)),
            };
        }
        if let Ok(time) = rehearsal_core::duration::parse(text) {
            return Ok(Self::Time(time));
        }
        // The stage can be a call pattern in quotes, which can contain a comma or the word `of`.
        let (rest, times) = match text.rsplit_once(", ").filter(|(_, end)| !end.contains('"')) {
            Some((rest, times)) => {
                let count = times
                    .strip_suffix(" times")
                    .or_else(|| times.strip_suffix(" time"))
                    .and_then(|count| count.parse().ok())
                    .filter(|count| *count > 0);
                let Some(count) = count else {
                    return Err(TriggerError::Syntax(text.to_owned()));
                };
                (rest, count)
            }
            None => (text, 1),
        };

        let (stage, message) = match rest.rsplit_once(" of ").filter(|_| !rest.ends_with('"')) {
            Some((stage, message)) => (stage, Some(MessageName::new(message))),
            None => (rest, None),
        };
        if !names.stages.iter().any(|known| known.as_str() == stage) {
            return Err(unknown_name(stage, names));
        }
        Ok(Self::StageReached {
            stage: stage.into(),
            message,
            times,
        })
    }

    pub(crate) fn time(&self) -> Option<Duration> {
        match self {
            Self::Time(time) => Some(*time),
            _ => None,
        }
    }

    /// Returns whether the trigger waits for a stage, regardless of which message reaches it.
    pub fn accepts_any_message(&self) -> bool {
        matches!(self, Self::StageReached { message: None, .. })
    }

    /// Returns whether the trigger matches this stage and message.
    pub fn matches(&self, reached: &StageName, hit_message: Option<&MessageName>) -> bool {
        match self {
            Self::StageReached { stage, message, .. } => {
                stage == reached && (message.is_none() || message.as_ref() == hit_message)
            }
            _ => false,
        }
    }
}

fn unknown_name(name: &str, names: &TriggerNames) -> TriggerError {
    let stages: Vec<&str> = names.stages.iter().map(StageName::as_str).collect();
    TriggerError::Unknown {
        name: name.to_owned(),
        stages: stages.join(", "),
        totals: names.totals.join(", "),
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Total {
                total,
                label,
                value,
            } => {
                write!(f, "{value} {total}")?;
                label
                    .as_ref()
                    .map_or(Ok(()), |label| write!(f, " ({label})"))
            }
            Self::StageReached {
                stage,
                message,
                times,
            } => {
                stage.fmt(f)?;
                if let Some(message) = message {
                    write!(f, " of {message}")?;
                }
                if *times > 1 {
                    write!(f, ", {times} times")?;
                }
                Ok(())
            }
            Self::Calls(1) => f.write_str("1 call"),
            Self::Calls(count) => write!(f, "{count} calls"),
            Self::Time(time) => write!(f, "{time:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> TriggerNames {
        TriggerNames {
            stages: vec![
                "processing".into(),
                "paused".into(),
                "\"select a, b\"".into(),
            ],
            totals: vec!["completed".to_owned(), "quarantined".to_owned()],
        }
    }

    #[test]
    fn round_trips_through_display() {
        for text in [
            "20 completed",
            "1 quarantined (attempt limit)",
            "processing of M3",
            "processing",
            "paused, 2 times",
            "processing of M3, 4 times",
            "\"select a, b\"",
            "\"select a, b\" of M3, 2 times",
            "5 calls",
            "1 call",
            "2s",
            "150ms",
        ] {
            let trigger = Trigger::parse(text, &names()).unwrap();
            assert_eq!(trigger.to_string(), text);
        }
    }

    #[test]
    fn rejects_invalid_triggers() {
        for text in [
            "",
            "soon",
            "20 pies",
            "processing, often",
            "paused, 0 times",
            "5 s s",
        ] {
            assert!(Trigger::parse(text, &names()).is_err(), "{text}");
        }
    }

    #[test]
    fn counts_matching_stage_and_message() {
        let any = Trigger::parse("processing", &names()).unwrap();
        let third = Trigger::parse("processing of M3", &names()).unwrap();
        let stage = StageName::new("processing");
        let message = MessageName::new("M3");
        assert!(any.matches(&stage, None) && any.matches(&stage, Some(&message)));
        assert!(third.matches(&stage, Some(&message)));
        assert!(!third.matches(&stage, None) && !third.matches(&"paused".into(), Some(&message)));
    }
}
