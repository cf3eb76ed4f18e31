//! The reasons why the system is not idle.
//!
//! An *effect* is an event that changes the state of a message. A *timer* is a periodic task that
//! the manifest lists under `background`, and a *tick* is one run of that task.
//!
//! To tell reasons apart, match on the enum variants. Never parse the text that `Display` produces.

use std::fmt;
use std::time::Duration;

use rehearsal_core::ids::{CallId, Caller, DependencyName, Incarnation, MessageName, RoleName};
use rehearsal_core::text::plural;
use rehearsal_proxy::dependency::StoredWork;

/// How long a scheduled job may be overdue before the system counts as stuck.
const MAX_OVERDUE_SECONDS: i64 = 30;

/// One piece of pending work that keeps the system from being idle.
#[derive(Clone, Debug, PartialEq, Eq)]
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

/// The system did not become idle within the time limit.
#[derive(Clone, Debug)]
pub struct NotIdle {
    /// The time limit (`limits.idle`).
    pub timeout: Duration,
    /// The work that was still pending.
    pub reasons: Vec<ExplainedReason>,
    /// Descriptions of the scenario's faults that were still active.
    pub active_faults: Vec<String>,
    /// Whether the system was still making progress.
    pub progress: ProgressStatus,
}

impl fmt::Display for NotIdle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the system is not idle after {:?}: {}{}{}{}",
            self.timeout,
            format_reasons(&self.reasons),
            self.progress,
            self.timeout_hint(),
            describe_active_faults(&self.active_faults)
        )
    }
}

impl std::error::Error for NotIdle {}

/// A reason with context from the history.
#[derive(Clone, Debug)]
pub struct ExplainedReason {
    pub reason: Reason,
    /// Text to append to the reason, such as how long the work has been pending. Empty if nothing
    /// is known.
    pub details: String,
    /// Whether the consumer finished the message and polled again without deleting the message. If
    /// so, waiting longer would not help.
    pub is_finished_but_held: bool,
    /// Whether the work can continue only after a visibility timeout or a delivery delay expires.
    pub awaits_queue_timeout: bool,
}

/// Whether the system was making progress when the time limit expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProgressStatus {
    /// Nothing new has happened for the duration `since`.
    Stuck {
        since: Duration,
        /// The number of the last history entry that counted as progress.
        seq: u64,
        /// The message that was delivered most often after that entry, and how many times it was
        /// delivered.
        looping: Option<(String, usize)>,
    },
    /// The system made progress shortly before the time limit expired.
    Progressing { seq: u64 },
}

impl fmt::Display for ProgressStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stuck {
                since,
                seq,
                looping,
            } => {
                let since = format_seconds(*since);
                write!(
                    f,
                    "\nthe system has made no progress for {since} (history: {seq})"
                )?;
                match looping {
                    Some((message, times)) => {
                        write!(f, "; {message} was received {times} times in that period")
                    }
                    None => Ok(()),
                }
            }
            Self::Progressing { seq } => write!(
                f,
                "\nthe system was still making progress (history: {seq}); increase \
                 `limits.idle` in the manifest"
            ),
        }
    }
}

/// Formats a duration in seconds with one decimal.
pub(super) fn format_seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

/// The maximum number of reasons to print. Thousands of messages may be in flight.
const MAX_LISTED: usize = 50;

fn format_reasons(reasons: &[ExplainedReason]) -> String {
    let mut items: Vec<String> = reasons
        .iter()
        .take(MAX_LISTED)
        .map(|item| format!("{}{}", item.reason, item.details))
        .collect();
    if reasons.len() > MAX_LISTED {
        items.push(format!("and {} more", reasons.len() - MAX_LISTED));
    }
    items.join("; ")
}

/// Describes the faults that are still active. Such a fault may explain why the system appears to
/// have failed. Returns an empty string if there are none.
pub(super) fn describe_active_faults(active_faults: &[String]) -> String {
    if active_faults.is_empty() {
        return String::new();
    }
    format!(
        "\nthese faults are still active: {}; either the scenario never ends them, or their end \
         condition was not met",
        active_faults.join("; ")
    )
}

/// The party that is responsible when the system does not become idle in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blame {
    /// The system is stuck or looping.
    System,
    /// The scenario's own faults keep the system busy, or the scenario ended before a scheduled job
    /// was due.
    Scenario,
    /// The time limit is too short, or the manifest describes the system incorrectly.
    Harness,
}

impl NotIdle {
    /// Returns a hint if the system is waiting for a visibility timeout or has stored jobs.
    fn timeout_hint(&self) -> &'static str {
        let mut reasons = self.reasons.iter();
        if reasons.any(|pending| matches!(pending.reason, Reason::Stored { .. })) {
            "\nto wait longer, increase `limits.idle` in the manifest; if these jobs are not meant \
             to run, declare their key as a queue with `consumed: false`"
        } else if self.waits_for_queue_timeout() {
            "\nthe queue's timeout is longer than the time limit; increase `limits.idle` in the manifest, or shorten \
             the queue's visibility timeout"
        } else {
            ""
        }
    }

    /// Returns whether the system is stuck with a finished message that it never deleted.
    pub fn has_undeleted_finished_message(&self) -> bool {
        matches!(self.progress, ProgressStatus::Stuck { .. })
            && self
                .reasons
                .iter()
                .any(|explained| explained.is_finished_but_held)
    }

    /// Returns whether the system is only waiting for queue timeouts, without looping. It might
    /// then have finished with more time.
    fn waits_for_queue_timeout(&self) -> bool {
        let is_looping = matches!(
            &self.progress,
            ProgressStatus::Stuck {
                looping: Some(_),
                ..
            }
        );
        let is_waiting = |explained: &ExplainedReason| {
            explained.awaits_queue_timeout || explained.reason.is_caused_by_fault()
        };
        !is_looping
            && self
                .reasons
                .iter()
                .any(|explained| explained.awaits_queue_timeout)
            && self.reasons.iter().all(is_waiting)
    }

    /// Returns whether the system, the scenario or the harness is to blame for the timeout.
    pub fn blame(&self) -> Blame {
        let all = |predicate: fn(&Reason) -> bool| {
            !self.reasons.is_empty()
                && self
                    .reasons
                    .iter()
                    .all(|explained| predicate(&explained.reason))
        };
        if all(|reason| reason.is_caused_by_fault() || reason.is_scheduled()) {
            Blame::Scenario
        } else if all(Reason::suggests_manifest_error)
            || matches!(self.progress, ProgressStatus::Progressing { .. })
            || self.waits_for_queue_timeout()
        {
            Blame::Harness
        } else {
            Blame::System
        }
    }
}

/// The reason why the system did not become idle.
#[derive(Debug, thiserror::Error)]
pub enum IdleError {
    /// The time limit expired.
    #[error(transparent)]
    NotIdle(#[from] Box<NotIdle>),
    /// The consumers stopped, so the system will never become idle.
    #[error("{0}")]
    Stopped(String),
    /// A process keeps crashing without a fault. The checker reports the exits, with their output.
    #[error("the {0} keeps crashing without a fault, so the run stopped early")]
    CrashLoop(RoleName),
}

#[cfg(test)]
mod tests;
