//! Faults that a scenario can inject: signals, lost or modified calls, outages and partitions.
//!
//! A [`Fault`] is a plain value that can be printed, compared and repeated. It has three phases:
//!
//! ```text
//! waiting ── trigger ──▶ active ── until ──▶ ended
//! ```
//!
//! The `armed` module tracks the phase of each fault. The `inject` module translates a fault into
//! an instruction for the proxy. The coordinator calls both modules.

pub(crate) mod armed;
mod effect;
pub(crate) mod inject;
mod scope;
mod scripted_reply;
mod times;
mod trigger;

use std::fmt;
use std::time::Duration;

use rehearsal_core::ids::RoleName;
use rehearsal_manifest::Manifest;

pub use effect::{Effect, HoldCondition};
pub use rehearsal_core::message_filter::MessageFilter;
pub use scope::{CallFilter, Point, Scope};
pub use scripted_reply::ScriptedReply;
pub use times::Times;
pub use trigger::{Trigger, TriggerError, TriggerNames};

/// A failure to inject into the deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub scope: Scope,
    /// The event that activates the fault. `None` activates it immediately.
    pub trigger: Option<Trigger>,
    /// The events that can end the fault. The first event to occur ends it. If the list is empty,
    /// the fault lasts until a scenario step ends it.
    pub until: Vec<Trigger>,
    pub effect: Effect,
    /// Whether the scenario can pass even if the fault is never injected.
    pub optional: bool,
    /// Whether the retries that an SDK makes for an affected call go through. By default, they are
    /// affected too, so that the application sees the failure.
    pub spares_retries: bool,
}

impl Fault {
    /// Creates a fault that is active from the start and has no `until` condition. The fault is not
    /// optional.
    pub fn new(effect: Effect, point: Point, messages: MessageFilter, times: Times) -> Self {
        Self {
            scope: Scope {
                point,
                messages,
                times,
            },
            trigger: None,
            until: Vec::new(),
            effect,
            optional: false,
            spares_retries: false,
        }
    }

    /// Sets whether the scenario can pass even if the fault is never injected.
    #[must_use]
    pub fn with_optional(self, optional: bool) -> Self {
        Self { optional, ..self }
    }

    /// If the fault is an outage, returns the filter that selects the affected calls.
    pub fn outage(&self) -> Option<&CallFilter> {
        match &self.scope.point {
            Point::Dependency(calls) => Some(calls),
            _ => None,
        }
    }

    /// Returns whether the fault is an outage or a partition. Such a fault is injected once and
    /// then stays in effect. Any other fault can be injected each time a process reaches the
    /// targeted stage or call.
    pub fn is_continuous(&self) -> bool {
        matches!(self.scope.point, Point::Dependency(_) | Point::Network(_))
    }

    /// Returns how many times the fault must be confirmed. With fewer confirmations, the verdict is
    /// inconclusive. `message_count` is the number of messages in the scenario.
    pub fn required_confirmations(&self, message_count: usize) -> u32 {
        if self.optional || self.is_continuous() {
            return u32::from(!self.optional);
        }
        let messages = match &self.scope.messages {
            MessageFilter::Any => 1,
            MessageFilter::Each => message_count,
            MessageFilter::Only(messages) => messages.len(),
        };
        let messages = u32::try_from(messages).unwrap_or(u32::MAX);
        self.scope
            .times
            .required_confirmations()
            .saturating_mul(messages)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { scope, effect, .. } = self;
        let Scope {
            point,
            messages,
            times,
        } = scope;
        match point {
            Point::Dependency(calls) => {
                write!(f, "{point} {}", effect.describe_as_outage())?;
                calls.describe(messages, f)?;
            }
            Point::Network(_) => write!(f, "{point} {effect}")?,
            Point::Call { .. } => write!(f, "{effect} {point} of {messages}, {times}")?,
            Point::Exact { .. } => write!(f, "{effect} {point}, {times}")?,
            Point::Submission if *messages == MessageFilter::Any => {
                write!(f, "{effect} at {point}, {times}")?;
            }
            _ => write!(f, "{effect} at {point} of {messages}, {times}")?,
        }
        if let Some(trigger) = &self.trigger {
            write!(f, ", from {trigger}")?;
        }
        for until in &self.until {
            write!(f, ", until {until}")?;
        }
        if self.optional {
            write!(f, ", if reached")?;
        }
        Ok(())
    }
}

/// Returns how long a call is held after SIGTERM at a [`Point::Exact`]. The signal handler, and any
/// shutdown deadline up to `limits.observe`, then act while the call is in flight.
pub fn shutdown_hold(manifest: &Manifest, role: &RoleName) -> Duration {
    let longest_timer = manifest.limits.observe.mul_f64(1.25);
    longest_timer.min(manifest.processes[role].stop_within / 2)
}

#[cfg(test)]
mod tests {
    use nix::sys::signal::Signal;

    use super::*;

    #[test]
    fn displays_fault() {
        let kill = Effect::Signal(Signal::SIGKILL);
        let third = vec!["M3".into()];
        let point = Point::stage("processing");
        let fault = Fault::new(kill, point, MessageFilter::Only(third), Times::Every);
        assert_eq!(fault.to_string(), "SIGKILL at processing of M3, every time");
        let point = Point::Stage {
            stage: "external-sent".into(),
            instance: Some(2),
        };
        let answer = Effect::ErrorReply("503".to_owned());
        let fault =
            Fault::new(answer, point, MessageFilter::Each, Times::First(2)).with_optional(true);
        assert_eq!(
            fault.to_string(),
            "error reply 503 at external-sent by instance 2 of each message, the first 2 times, \
             if reached"
        );
    }

    #[test]
    fn displays_outage() {
        let point = Point::Dependency(CallFilter {
            call_pattern: Some("POST /parcels".to_owned()),
            one_in: Some(3),
            ..CallFilter::to("external")
        });
        let answer = Effect::ErrorReply("503".to_owned());
        let outage = Fault {
            trigger: Some(Trigger::Total {
                total: "completed".to_owned(),
                label: None,
                value: 20,
            }),
            until: vec![Trigger::Calls(5)],
            ..Fault::new(answer, point, MessageFilter::Any, Times::Every)
        };
        assert_eq!(
            outage.to_string(),
            "external responds with 503 for `POST /parcels` for one message in 3, from 20 completed, until 5 calls"
        );
    }

    #[test]
    fn requires_confirmation_for_each_message() {
        let point = Point::stage("accepted");
        let fault =
            |messages| Fault::new(Effect::LoseReply, point.clone(), messages, Times::First(2));
        assert_eq!(fault(MessageFilter::Any).required_confirmations(10), 2);
        assert_eq!(fault(MessageFilter::Each).required_confirmations(10), 20);
        let these = MessageFilter::Only(vec!["M1".into(), "M2".into()]);
        assert_eq!(fault(these).required_confirmations(10), 4);
        let optional = fault(MessageFilter::Each).with_optional(true);
        assert_eq!(
            optional.required_confirmations(10),
            0,
            "an optional fault needs no confirmation"
        );
    }
}
