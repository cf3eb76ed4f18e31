//! The reasons why the system is not idle.
//!
//! An *effect* is an event that changes the state of a message. A *timer* is a periodic task that
//! the manifest lists under `background`, and a *tick* is one run of that task.
//!
//! To tell reasons apart, match on the enum variants. Never parse the text that `Display` produces.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::duration::format_seconds;
use crate::ids::{CallId, Caller, DependencyName, Incarnation, MessageName, RoleName};
use crate::text::plural;

/// How long a scheduled job may be overdue before the system counts as stuck.
const MAX_OVERDUE_SECONDS: i64 = 30;

/// One piece of pending work that keeps the system from being idle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// A process is not ready yet, or is about to restart.
    Starting { process: String },
    /// The client is waiting for the reply to a submission.
    Submitting { message: MessageName },
    /// The harness is holding a call.
    Held {
        /// Names the call, its caller and the held side (request or reply).
        description: String,
    },
    /// An outage will start or end without a scenario step.
    Outage { outage: String },
    /// A fault has triggered, but its effect has not been observed yet.
    FaultInProgress {
        fault: String,
        /// How many times the fault has been confirmed so far.
        confirmed: u32,
    },
    /// A live process has a message in flight.
    InFlight {
        owner: Incarnation,
        /// The name of the message, such as M1. If that is unknown, the ID of the queue message.
        message: String,
        receipt: String,
    },
    /// A consumer has not polled since its last effect.
    NotPolled {
        consumer: Incarnation,
        /// The queue, if the consumer has several.
        queue: Option<String>,
        /// The number of the history entry for the consumer's last effect, or 0 if there was none.
        effect: u64,
        /// Whether the consumer has ever polled.
        observed_before: bool,
    },
    /// A transaction with uncommitted writes is open.
    Writing { caller: Caller, first_write: CallId },
    /// A timer has not completed a tick since the last effect of any process.
    NotTicked {
        /// The timer's index in the manifest's `background` list.
        timer: usize,
        incarnation: Incarnation,
        /// A description of the call by which the harness recognizes a tick.
        call: String,
        /// Whether any process of this role has ever made that call.
        observed_before: bool,
    },
    /// A queue with a live consumer is not empty.
    Queue {
        dependency: DependencyName,
        /// The queue's name in the manifest.
        queue: String,
        visible: i64,
        in_flight: i64,
        delayed: i64,
        /// Explains that the system recovers messages in flight only after the time limit.
        slow_recovery: Option<String>,
    },
    /// A queue is not empty and has no known consumer.
    Unconsumed {
        dependency: DependencyName,
        /// The queue's name in the manifest.
        queue: String,
        count: i64,
    },
    /// Delivered jobs are waiting in a place that the manifest does not declare, such as a retry
    /// set.
    Stored {
        dependency: DependencyName,
        work: StoredWork,
    },
    /// The manifest's `settle` time has not passed since the last effect.
    Settling { duration: Duration },
    /// The process that reports a timer's backlog is unreachable.
    BacklogUnavailable { role: RoleName },
    /// A running timer still has items to process.
    Backlog { role: RoleName, waiting: i64 },
}

impl Reason {
    /// Returns whether the cause is a fault that the scenario injected.
    pub fn is_caused_by_fault(&self) -> bool {
        matches!(self, Self::Held { .. } | Self::FaultInProgress { .. })
    }

    /// Returns whether the system has scheduled the work for a later time. A job that has just
    /// become due also counts, because a scheduler checks for such jobs only at intervals.
    pub fn is_scheduled(&self) -> bool {
        match self {
            Self::Stored { work, .. } => work.due_in_seconds > Some(-MAX_OVERDUE_SECONDS),
            Self::Queue { slow_recovery, .. } => slow_recovery.is_some(),
            _ => false,
        }
    }

    /// Returns whether the reason suggests a mistake in the manifest. This is the case if the
    /// harness never saw a timer's call, or never saw a consumer for a queue.
    pub fn suggests_manifest_error(&self) -> bool {
        matches!(
            self,
            Self::NotTicked {
                observed_before: false,
                ..
            } | Self::Unconsumed { .. }
        )
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting { process } => write!(f, "{process} is starting"),
            Self::Submitting { message } => write!(f, "{message} is being submitted"),
            Self::Held { description } => write!(f, "the harness is holding {description}"),
            Self::Outage { outage } => write!(f, "an outage is in progress: {outage}"),
            Self::FaultInProgress { fault, confirmed } => write!(
                f,
                "a fault is in progress: {fault} ({confirmed} confirmed so far)"
            ),
            Self::InFlight { owner, message, .. } => {
                write!(f, "{owner} still has {message} in flight")
            }
            Self::NotPolled {
                consumer,
                queue,
                effect,
                observed_before,
            } => {
                write!(f, "{consumer} has not polled ")?;
                match queue {
                    Some(queue) => write!(f, "`{queue}`")?,
                    None => f.write_str("its queue")?,
                }
                if *observed_before {
                    write!(f, " since it last worked on a message (history: {effect})")
                } else {
                    f.write_str(" since it started")
                }
            }
            Self::Writing { caller, .. } => write!(f, "{caller} has uncommitted writes"),
            Self::NotTicked {
                incarnation,
                call,
                observed_before,
                ..
            } => {
                write!(
                    f,
                    "the background task of {incarnation} ({call}) has not completed a run \
                     since the system last worked on a message"
                )?;
                let hint = ", and its call was never observed; check `background` in the manifest";
                f.write_str(if *observed_before { "" } else { hint })
            }
            Self::Queue {
                dependency,
                queue,
                visible,
                in_flight,
                delayed,
                slow_recovery,
            } => write!(
                f,
                "{dependency}/{queue} is not empty ({visible} visible, {in_flight} in flight, \
                 {delayed} delayed)"
            )
            .and_then(|()| {
                slow_recovery
                    .iter()
                    .try_for_each(|hint| write!(f, "; {hint}"))
            }),
            Self::Unconsumed {
                dependency,
                queue,
                count,
            } => write!(
                f,
                "{dependency}/{queue} is not empty ({count} in total) and has no known \
                 consumer; add it to a process's `consumes`, or set `consumed: false` on the \
                 queue"
            ),
            Self::Stored { dependency, work } => write_stored(f, dependency, work),
            Self::Settling { duration } => write!(
                f,
                "the system last worked on a message less than {} ago (`settle` in the manifest)",
                format_seconds(*duration)
            ),
            Self::BacklogUnavailable { role } => write!(
                f,
                "cannot read the `backlog` from `{role}`: its HTTP endpoint is not reachable"
            ),
            Self::Backlog { role, waiting } => write!(f, "the {role} has a backlog of {waiting}"),
        }
    }
}

fn write_stored(
    f: &mut fmt::Formatter<'_>,
    dependency: &DependencyName,
    work: &StoredWork,
) -> fmt::Result {
    let jobs = plural(work.count, "job");
    write!(f, "`{}` in {dependency} still holds {jobs}", work.location)?;
    match work.due_in_seconds {
        Some(seconds @ 0..) => write!(f, ", due in {seconds} s"),
        Some(seconds) => write!(f, ", overdue by {} s", -seconds),
        None => Ok(()),
    }
}

/// Jobs that are waiting in a place that the manifest does not declare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredWork {
    /// The name of the place, such as a Redis key.
    pub location: String,
    pub count: usize,
    /// The time until the first job is due, if the jobs are scheduled. Negative if it is overdue.
    pub due_in_seconds: Option<i64>,
    /// Whether they only look like jobs, and are no copies of delivered ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_presumed: bool,
}
