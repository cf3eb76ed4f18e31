//! What a fault hits: where, with which messages, how often.

use std::fmt;

use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{DependencyName, Incarnation, RoleName, StageName};
use rehearsal_core::whose::Whose;
use rehearsal_manifest::protocol::Wanted;

use super::Times;

/// What a fault hits while it is on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    pub point: Point,
    pub whose: Whose,
    pub times: Times,
}

/// Where a fault acts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Point {
    /// When a process passes this stage; what is done to a call is done to the call that
    /// the stage is bound to.
    Stage {
        stage: StageName,
        /// By this instance alone.
        instance: Option<u32>,
    },
    /// When a process of this role passes any of its stages.
    AnyStage { role: RoleName },
    /// When a process of this role makes a call of this shape.
    Call {
        role: RoleName,
        /// By this instance alone.
        instance: Option<u32>,
        side: Side,
        wanted: Wanted,
    },
    /// When the client submits a message.
    Submission,
    /// At a dependency: an outage.
    Dependency(Calls),
    /// Between a process and everything else: a partition.
    Network(Incarnation),
}

/// The calls to a dependency that match every member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Calls {
    pub dependency: DependencyName,
    /// Calls that this text describes: an action of a queue (`DeleteMessage`), method and
    /// path of a service (`POST /parcels`), a piece of a statement
    /// (`insert into quarantine`).
    pub only: Option<String>,
    /// Calls of this role, or of this instance of it.
    pub of: Option<(RoleName, Option<u32>)>,
    /// Calls of the instance whose stage hit triggered the outage.
    pub of_passer: bool,
    /// Calls for one message in so many: every n-th that was declared.
    pub one_in: Option<u32>,
}

impl Scope {
    /// Whether it is a whole dependency, for some or all of its clients.
    pub(crate) fn is_whole_dependency(&self) -> bool {
        matches!(&self.point, Point::Dependency(calls)
            if calls.only.is_none() && calls.one_in.is_none() && self.whose == Whose::Any)
    }
}

impl Point {
    /// A stage, whichever instance passes it.
    pub fn stage(stage: impl Into<StageName>) -> Self {
        Self::Stage {
            stage: stage.into(),
            instance: None,
        }
    }
}

impl Calls {
    /// All calls to a dependency.
    pub fn to(dependency: impl Into<DependencyName>) -> Self {
        Self {
            dependency: dependency.into(),
            only: None,
            of: None,
            of_passer: false,
            one_in: None,
        }
    }

    /// Whether the line from a process to a dependency carries such calls.
    pub(crate) fn are_on(&self, from: &Incarnation, to: &DependencyName) -> bool {
        let is_of = |(role, instance): &(RoleName, Option<u32>)| {
            *role == from.role && instance.is_none_or(|instance| instance == from.instance)
        };
        self.dependency == *to && self.of.as_ref().is_none_or(is_of)
    }

    pub(super) fn describe(&self, whose: &Whose, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(only) = &self.only {
            write!(f, " for `{only}`")?;
        }
        match &self.of {
            Some((role, Some(instance))) => write!(f, " for {role}-{instance}")?,
            Some((role, None)) => write!(f, " for the {role}")?,
            None => {}
        }
        if self.of_passer {
            write!(f, " for who passes it")?;
        }
        if *whose != Whose::Any {
            write!(f, " for {whose}")?;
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
                wanted,
            } => {
                let side = match side {
                    Side::Before => "before",
                    Side::After => "after",
                };
                write!(f, "{side} \"{wanted}\" by the {role}")?;
                match instance {
                    Some(instance) => write!(f, "-{instance}"),
                    None => Ok(()),
                }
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
    fn a_part_of_one_instance_concerns_no_other() {
        let all = Calls::to("outside");
        let of_one = Calls {
            of: Some(("worker".into(), Some(2))),
            ..all.clone()
        };
        let concern = |calls: &Calls, role: &str, instance| {
            let from = Incarnation {
                role: role.into(),
                instance,
                start: 1,
            };
            calls.are_on(&from, &"outside".into())
        };
        assert!(concern(&of_one, "worker", 2));
        assert!(!concern(&of_one, "worker", 1));
        assert!(!concern(&of_one, "api", 2));
        assert!(concern(&all, "api", 2));
    }
}
