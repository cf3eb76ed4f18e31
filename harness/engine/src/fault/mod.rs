//! Faults that a scenario can inject: signals, lost or modified calls, outages and partitions.
//!
//! A [`Fault`] is a plain value that can be printed, compared and repeated. It has three phases:
//!
//! ```text
//! armed ── trigger ──▶ active: the effect applies to its scope ── until ──▶ ended
//! ```
//!
//! `armed` tracks the phase of each fault, and `inject` translates an effect into an instruction
//! for the proxy. The rehearsal's coordinator drives both.

pub(crate) mod armed;
mod effect;
pub(crate) mod inject;
mod scope;
mod times;
mod trigger;

use std::fmt;

pub use effect::{Effect, Until};
pub use rehearsal_core::whose::Whose;
pub use scope::{Calls, Point, Scope};
pub use times::Times;
pub use trigger::{Trigger, TriggerError, TriggerNames};

/// A failure to inject into the deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub scope: Scope,
    /// The event that activates the fault. `None` activates it immediately.
    pub trigger: Option<Trigger>,
    /// The events that end the fault, whichever comes first. If empty, only a step ends it.
    pub until: Vec<Trigger>,
    pub effect: Effect,
    /// Whether the scenario can pass even if the fault never triggers.
    pub may: bool,
}

impl Fault {
    /// Creates a required fault that stays active until it is disarmed.
    pub fn new(effect: Effect, point: Point, whose: Whose, times: Times) -> Self {
        Self {
            scope: Scope {
                point,
                whose,
                times,
            },
            trigger: None,
            until: Vec::new(),
            effect,
            may: false,
        }
    }

    /// Sets whether the scenario can pass even if the fault never triggers.
    #[must_use]
    pub fn optional(self, may: bool) -> Self {
        Self { may, ..self }
    }

    /// Returns the affected calls if the fault is an outage.
    pub fn outage(&self) -> Option<&Calls> {
        match &self.scope.point {
            Point::Dependency(calls) => Some(calls),
            _ => None,
        }
    }

    /// Returns whether the fault is an outage or a partition. These trigger once, when they begin.
    /// Any other fault triggers on each hit in its scope.
    pub fn lasts(&self) -> bool {
        matches!(self.scope.point, Point::Dependency(_) | Point::Network(_))
    }

    /// Returns the number of confirmations needed for a conclusive result, given the number of
    /// declared messages.
    pub fn expected(&self, declared: usize) -> u32 {
        if self.may || self.lasts() {
            return u32::from(!self.may);
        }
        let messages = match &self.scope.whose {
            Whose::Any => 1,
            Whose::Each => declared,
            Whose::These(messages) => messages.len(),
        };
        let messages = u32::try_from(messages).unwrap_or(u32::MAX);
        self.scope.times.expected().saturating_mul(messages)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { scope, effect, .. } = self;
        let Scope {
            point,
            whose,
            times,
        } = scope;
        match point {
            Point::Dependency(calls) => {
                write!(f, "{point} {}", effect.as_outage())?;
                calls.describe(whose, f)?;
            }
            Point::Network(_) => write!(f, "{point} {effect}")?,
            Point::Call { .. } => write!(f, "{effect} {point} of {whose}, {times}")?,
            Point::Submission if *whose == Whose::Any => write!(f, "{effect} at {point}, {times}")?,
            _ => write!(f, "{effect} at {point} of {whose}, {times}")?,
        }
        if let Some(trigger) = &self.trigger {
            write!(f, ", from {trigger}")?;
        }
        for until in &self.until {
            write!(f, ", until {until}")?;
        }
        if self.may {
            write!(f, ", if reached")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::signal::Signal;

    use super::*;

    #[test]
    fn a_fault_reads_like_a_sentence() {
        let (kill, third) = (Effect::Signal(Signal::SIGKILL), vec!["M3".into()]);
        let point = Point::stage("processing");
        let fault = Fault::new(kill, point, Whose::These(third), Times::Every);
        assert_eq!(fault.to_string(), "SIGKILL at processing of M3, every time");
        let point = Point::Stage {
            stage: "external-sent".into(),
            instance: Some(2),
        };
        let answer = Effect::Answer("503".to_owned());
        let fault = Fault::new(answer, point, Whose::Each, Times::First(2)).optional(true);
        assert_eq!(
            fault.to_string(),
            "error reply 503 at external-sent by instance 2 of each message, the first 2 times, \
             if reached"
        );
    }

    #[test]
    fn an_outage_reads_like_a_sentence() {
        let point = Point::Dependency(Calls {
            only: Some("POST /parcels".to_owned()),
            one_in: Some(3),
            ..Calls::to("external")
        });
        let answer = Effect::Answer("503".to_owned());
        let outage = Fault {
            trigger: Some(Trigger::Total {
                total: "completed".to_owned(),
                label: None,
                value: 20,
            }),
            until: vec![Trigger::Calls(5)],
            ..Fault::new(answer, point, Whose::Any, Times::Every)
        };
        assert_eq!(
            outage.to_string(),
            "external responds with 503 for `POST /parcels` for one message in 3, from 20 completed, until 5 calls"
        );
    }

    #[test]
    fn a_fault_for_each_message_must_land_for_each() {
        let point = Point::stage("accepted");
        let fault = |whose| Fault::new(Effect::LoseReply, point.clone(), whose, Times::First(2));
        assert_eq!(fault(Whose::Any).expected(10), 2);
        assert_eq!(fault(Whose::Each).expected(10), 20);
        let these = Whose::These(vec!["M1".into(), "M2".into()]);
        assert_eq!(fault(these).expected(10), 4);
        let may = fault(Whose::Each).optional(true);
        assert_eq!(may.expected(10), 0, "an optional fault needs no confirmation");
    }
}
