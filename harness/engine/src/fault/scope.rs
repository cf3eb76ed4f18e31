//! The scope of a fault: where it is injected, for which messages, and how often.

use std::fmt;

use rehearsal_core::call::{ReplyKind, Side};
use rehearsal_core::ids::{DependencyName, FaultId, Incarnation, RoleName, StageName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_manifest::protocol::CallPattern;

use super::Times;

/// Where, for which messages and how often an active fault is injected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    pub point: Point,
    pub messages: MessageFilter,
    pub times: Times,
}

/// The point at which a fault is injected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Point {
    /// A stage. If the fault modifies a call, it modifies the call that defines the stage.
    Stage {
        stage: StageName,
        /// Limits the fault to the process instance with this number.
        instance: Option<u32>,
    },
    /// Any stage that a process with this role reaches.
    AnyStage { role: RoleName },
    /// Any call that matches `pattern` and comes from a process with this role.
    Call {
        role: RoleName,
        /// Limits the fault to the process instance with this number.
        instance: Option<u32>,
        side: Side,
        pattern: CallPattern,
    },
    /// One side of a normalized call. A fault for certain messages skips a call that shows none.
    Exact {
        role: RoleName,
        call: NormalizedCall,
        /// The kind of reply after which the fault is injected. `None` injects it before the call.
        reply: Option<ReplyKind>,
        /// Calls with one of these [digests](crate::rehearsal::SurveyedCall::values) do not count.
        except: Vec<u64>,
        /// If set, only calls with this digest count.
        only: Option<u64>,
        /// If set, a call after the first affected one counts only if its digest with this index is the same.
        retries_share: Option<usize>,
        /// Calls count only once this other fault has been triggered.
        after: Option<FaultId>,
    },
    /// The client's submission of a message.
    Submission,
    /// The calls to a dependency. Outages use this point.
    Dependency(CallFilter),
    /// The network connection of a process. Partitions use this point.
    Network(Incarnation),
}

/// Selects calls to a dependency. A call must match every field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallFilter {
    pub dependency: DependencyName,
    /// Selects only the calls that match this text. The text is a queue action (`DeleteMessage`),
    /// an HTTP method and path (`POST /parcels`), or part of a statement (`insert into
    /// quarantine`).
    pub call_pattern: Option<String>,
    /// Selects only the calls from this role. If an instance number is given, selects only the
    /// calls from that instance.
    pub caller: Option<(RoleName, Option<u32>)>,
    /// Whether the outage affects only the instance that triggered it.
    pub triggering_instance_only: bool,
    /// Selects only the calls that belong to every Nth message of the scenario. For example, 3
    /// selects M3, M6 and so on.
    pub one_in: Option<u32>,
}

impl Scope {
    /// Returns whether this is an outage for all kinds of call and all messages. The outage may
    /// still be limited to certain callers.
    pub(crate) fn is_whole_dependency(&self) -> bool {
        matches!(&self.point, Point::Dependency(calls)
            if calls.call_pattern.is_none() && calls.one_in.is_none() && self.messages == MessageFilter::Any)
    }
}

impl Point {
    /// Returns the point at which any instance reaches `stage`.
    pub fn stage(stage: impl Into<StageName>) -> Self {
        Self::Stage {
            stage: stage.into(),
            instance: None,
        }
    }
}

impl CallFilter {
    /// Selects all calls to a dependency.
    pub fn to(dependency: impl Into<DependencyName>) -> Self {
        Self {
            dependency: dependency.into(),
            call_pattern: None,
            caller: None,
            triggering_instance_only: false,
            one_in: None,
        }
    }

    /// Returns whether the filter covers the connections from a process to a dependency.
    pub(crate) fn matches_route(&self, from: &Incarnation, to: &DependencyName) -> bool {
        let is_caller = |(role, instance): &(RoleName, Option<u32>)| {
            *role == from.role && instance.is_none_or(|instance| instance == from.instance)
        };
        self.dependency == *to && self.caller.as_ref().is_none_or(is_caller)
    }

    pub(super) fn describe(
        &self,
        messages: &MessageFilter,
        f: &mut fmt::Formatter<'_>,
    ) -> fmt::Result {
        if let Some(only) = &self.call_pattern {
            write!(f, " for `{only}`")?;
        }
        match &self.caller {
            Some((role, Some(instance))) => write!(f, " for {role}-{instance}")?,
            Some((role, None)) => write!(f, " for the {role}")?,
            None => {}
        }
        if self.triggering_instance_only {
            write!(f, " for the triggering process")?;
        }
        if *messages != MessageFilter::Any {
            write!(f, " for {messages}")?;
        }
        if let Some(count) = self.one_in {
            write!(f, " for one message in {count}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stage {
                stage,
                instance: None,
            } => write!(f, "{stage}"),
            Self::Stage {
                stage,
                instance: Some(instance),
            } => write!(f, "{stage} by instance {instance}"),
            Self::AnyStage { role } => write!(f, "any stage of the {role}"),
            Self::Call {
                role,
                instance,
                side,
                pattern,
            } => {
                let side = match side {
                    Side::Before => "before",
                    Side::After => "after",
                };
                write!(f, "{side} \"{pattern}\" by the {role}")?;
                match instance {
                    Some(instance) => write!(f, "-{instance}"),
                    None => Ok(()),
                }
            }
            Self::Exact {
                role, call, reply, ..
            } => {
                let side = if reply.is_some() { "after" } else { "before" };
                write!(f, "{side} \"{call}\" by the {role}")
            }
            Self::Submission => write!(f, "the submission"),
            Self::Dependency(calls) => write!(f, "{}", calls.dependency),
            Self::Network(incarnation) => write!(f, "{incarnation}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instance_filter_excludes_other_instances() {
        let all = CallFilter::to("external");
        let second_worker = CallFilter {
            caller: Some(("worker".into(), Some(2))),
            ..all.clone()
        };
        let matches = |calls: &CallFilter, role: &str, instance| {
            let from = Incarnation {
                role: role.into(),
                instance,
                start: 1,
            };
            calls.matches_route(&from, &"external".into())
        };
        assert!(matches(&second_worker, "worker", 2));
        assert!(!matches(&second_worker, "worker", 1));
        assert!(!matches(&second_worker, "api", 2));
        assert!(matches(&all, "api", 2));
    }
}
