//! When a fault begins or ends: by what happens, seldom by the clock.

use std::fmt;
use std::time::Duration;

use rehearsal_core::ids::{MessageName, StageName};

/// What switches a fault on or off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// A total, or one label of it, has reached this figure.
    Total {
        total: String,
        label: Option<String>,
        value: i64,
    },
    /// A stage was passed so many times.
    Passed {
        stage: StageName,
        /// With this message, or with any.
        message: Option<MessageName>,
        times: u32,
    },
    /// So many calls were treated.
    Calls(u32),
    /// So much time has gone by since the one before it.
    Time(Duration),
}

/// The names that a trigger may use.
#[derive(Clone, Debug, Default)]
pub struct TriggerNames {
    pub stages: Vec<StageName>,
    /// Totals that are witnessed stage by stage.
    pub totals: Vec<String>,
}

/// A text is no trigger.
#[derive(Debug, thiserror::Error)]
pub enum TriggerError {
    /// It has none of the forms.
    #[error(
        "`{0}` is no moment; write `20 completed`, `processing of M3`, `paused, 2 times`, `5 calls` or `2s`"
    )]
    Form(String),
    /// A name in it is unknown.
    #[error(
        "`{name}` is neither a stage nor a total; the stages are {stages}, the totals {totals}; a time is written `2s`, a count `5 calls`"
    )]
    Unknown {
        name: String,
        stages: String,
        totals: String,
    },
}

impl Trigger {
    /// Reads `20 completed`, `processing of M3`, `paused, 2 times`, `5 calls`, `2s`.
    ///
    /// # Errors
    /// When it has none of these forms, or names something unknown.
    pub fn parse(text: &str, names: &TriggerNames) -> Result<Self, TriggerError> {
        let text = text.trim();
        if let Some((figure, rest)) = text.split_once(' ')
            && let Ok(value) = figure.parse::<u32>()
        {
            if matches!(rest, "call" | "calls") {
                if value == 0 {
                    return Err(TriggerError::Form(text.to_owned()));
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
                let (total, value) = (total.to_owned(), i64::from(value));
                return Ok(Self::Total {
                    total,
                    label,
                    value,
                });
            }
            return match rehearsal_core::duration::parse(text).ok() {
                Some(time) => Ok(Self::Time(time)),
                None => Err(unknown(total, names)),
            };
        }
        if let Ok(time) = rehearsal_core::duration::parse(text) {
            return Ok(Self::Time(time));
        }
        let (rest, times) = match text.rsplit_once(", ") {
            Some((rest, times)) => {
                let count = times
                    .strip_suffix(" times")
                    .or_else(|| times.strip_suffix(" time"))
                    .and_then(|count| count.parse().ok())
                    .filter(|count| *count > 0);
                let Some(count) = count else {
                    return Err(TriggerError::Form(text.to_owned()));
                };
                (rest, count)
            }
            None => (text, 1),
        };
        let (stage, message) = match rest.rsplit_once(" of ") {
            Some((stage, message)) => (stage, Some(MessageName::new(message))),
            None => (rest, None),
        };
        if !names.stages.iter().any(|known| known.as_str() == stage) {
            return Err(unknown(stage, names));
        }
        Ok(Self::Passed {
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

    /// Whether it asks for passages, whosever they are.
    pub fn is_anybodys(&self) -> bool {
        matches!(self, Self::Passed { message: None, .. })
    }

    /// Whether a passage of a stage brings it nearer.
    pub fn counts(&self, passed: &StageName, with: Option<&MessageName>) -> bool {
        match self {
            Self::Passed { stage, message, .. } => {
                stage == passed && (message.is_none() || message.as_ref() == with)
            }
            _ => false,
        }
    }
}

fn unknown(name: &str, names: &TriggerNames) -> TriggerError {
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
            Self::Passed {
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
            stages: vec!["processing".into(), "paused".into()],
            totals: vec!["completed".to_owned(), "quarantined".to_owned()],
        }
    }

    #[test]
    fn moments_read_back_what_they_print() {
        for text in [
            "20 completed",
            "1 quarantined (attempt limit)",
            "processing of M3",
            "processing",
            "paused, 2 times",
            "processing of M3, 4 times",
            "5 calls",
            "1 call",
            "2s",
            "150ms",
        ] {
            let moment = Trigger::parse(text, &names()).unwrap();
            assert_eq!(moment.to_string(), text);
        }
    }

    #[test]
    fn what_is_no_moment_is_named() {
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
    fn a_passage_counts_for_its_stage_and_message() {
        let any = Trigger::parse("processing", &names()).unwrap();
        let third = Trigger::parse("processing of M3", &names()).unwrap();
        let (stage, message) = (StageName::new("processing"), MessageName::new("M3"));
        assert!(any.counts(&stage, None) && any.counts(&stage, Some(&message)));
        assert!(third.counts(&stage, Some(&message)));
        assert!(!third.counts(&stage, None) && !third.counts(&"paused".into(), Some(&message)));
    }
}
