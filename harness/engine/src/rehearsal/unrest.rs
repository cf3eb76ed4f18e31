//! The reasons why the system is not idle.
//!
//! Decisions are based on these values. The text that is rendered from them is never parsed.

use std::fmt;
use std::time::Duration;

use rehearsal_core::ids::{Author, DependencyName, Incarnation, MessageName, RoleName};

/// One piece of pending work that keeps the system from being idle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A process is not ready yet, or is about to restart.
    Starting { process: String },
    /// The client is waiting for the reply to a submission.
    Submitting { message: MessageName },
    /// The harness is holding a call.
    Held {
        /// A description of the call, its caller and the side at which it is held.
        what: String,
    },
    /// An outage is in progress and will end on its own.
    Outage {
        outage: String,
    },
    /// A fault has triggered, but its effect has not been observed yet.
    Armed {
        fault: String,
        /// The number of confirmations so far.
        landed: u32,
    },
    /// A live process has a message in flight.
    InHand {
        owner: Incarnation,
        /// The name of the message, or its queue message ID if it is uncorrelated.
        message: String,
        receipt: String,
    },
    /// A consumer has not polled since its last effect.
    NotAsked {
        consumer: Incarnation,
        /// The queue, if the consumer has several.
        queue: Option<String>,
        /// The sequence number of the last effect, or 0 if there was none.
        effect: u64,
        /// Whether the consumer has ever polled.
        ever: bool,
    },
    /// A transaction with uncommitted writes is open.
    Writing { author: Author },
    /// A timer has not completed a tick since the last effect of any process.
    NotTicked {
        /// The timer's index in the manifest.
        timer: usize,
        incarnation: Incarnation,
        /// A description of the call that marks a tick.
        call: String,
        /// Whether any process of this role has ever made that call.
        ever: bool,
    },
    /// A queue with a live consumer is not empty.
    Queue {
        dependency: DependencyName,
        /// The queue's name in the manifest.
        queue: String,
        visible: i64,
        in_flight: i64,
        delayed: i64,
    },
    /// A queue is not empty and has no known consumer.
    Unconsumed {
        dependency: DependencyName,
        /// The queue's name in the manifest.
        queue: String,
        holds: i64,
    },
    /// The settle time has not passed since the last effect.
    Settling { within: Duration },
    /// The process that reports a backlog is not reachable.
    Unanswered { role: RoleName },
    /// A live timer has a backlog.
    Backlog { role: RoleName, waiting: i64 },
}

impl Reason {
    /// Returns whether the cause is a fault that the scenario injected.
    pub fn is_own_doing(&self) -> bool {
        matches!(self, Self::Held { .. } | Self::Armed { .. })
    }

    /// Returns whether the manifest may be wrong, because it describes something that was never
    /// observed.
    pub fn is_sight(&self) -> bool {
        matches!(
            self,
            Self::NotTicked { ever: false, .. } | Self::Unconsumed { .. }
        )
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting { process } => write!(f, "{process} is starting"),
            Self::Submitting { message } => write!(f, "{message} is being submitted"),
            Self::Held { what } => write!(f, "the harness is holding {what}"),
            Self::Outage { outage } => write!(f, "an outage is in progress: {outage}"),
            Self::Armed { fault, landed } => write!(f, "a fault is in progress: {fault} ({landed} confirmed so far)"),
            Self::InHand { owner, message, .. } => write!(f, "{owner} still has {message} in flight"),
            Self::NotAsked {
                consumer,
                queue,
                effect,
                ever,
            } => {
                write!(f, "{consumer} has not polled ")?;
                match queue {
                    Some(queue) => write!(f, "`{queue}`")?,
                    None => f.write_str("its queue")?,
                }
                if *ever {
                    write!(f, " since its last effect (history: {effect})")
                } else {
                    f.write_str(" since it started")
                }
            }
            Self::Writing { author } => {
                write!(f, "{author} has uncommitted writes")
            }
            Self::NotTicked {
                incarnation,
                call,
                ever,
                ..
            } => {
                write!(
                    f,
                    "the timer of {incarnation} ({call}) has not completed a tick since the \
                     last effect"
                )?;
                if !ever {
                    f.write_str(
                        ", and its call was never observed; check `background` in the manifest",
                    )?;
                }
                Ok(())
            }
            Self::Queue {
                dependency,
                queue,
                visible,
                in_flight,
                delayed,
            } => write!(
                f,
                "{dependency}/{queue} is not empty ({visible} visible, {in_flight} in flight, \
                 {delayed} delayed)"
            ),
            Self::Unconsumed {
                dependency,
                queue,
                holds,
            } => write!(
                f,
                "{dependency}/{queue} is not empty ({holds} in total) and has no known \
                 consumer; add it to a process's `consumes`, or set `consumed: false` on the \
                 queue"
            ),
            Self::Settling { within } => write!(
                f,
                "the last effect was less than {} ago (`settle` in the manifest)",
                seconds(*within)
            ),
            Self::Unanswered { role } => {
                write!(f, "the backlog of the {role} cannot be measured because its endpoint is not reachable")
            }
            Self::Backlog { role, waiting } => write!(f, "the {role} has a backlog of {waiting}"),
        }
    }
}

/// The system did not become idle within the time limit.
#[derive(Clone, Debug)]
pub struct NotQuiet {
    /// The time limit (`limits.idle`).
    pub within: Duration,
    /// The work that was still pending.
    pub reasons: Vec<Told>,
    /// Descriptions of the scenario's faults that were still active.
    pub own: Vec<String>,
    /// Whether the system was still making progress.
    pub pace: Pace,
}

impl fmt::Display for NotQuiet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the system is not idle after {:?}: {}{}{}{}",
            self.within,
            listed(&self.reasons),
            self.pace,
            self.patience(),
            lasting(&self.own)
        )
    }
}

impl std::error::Error for NotQuiet {}

/// A reason with context from the history.
#[derive(Clone, Debug)]
pub struct Told {
    pub reason: Reason,
    /// A suffix that says how long the reason has applied and why. Empty if nothing is known.
    pub more: String,
    /// Whether the message finished and its consumer has polled again without deleting it. More
    /// time would not fix this.
    pub forgotten: bool,
    /// Whether only a queue's timeout can resolve the reason.
    pub by_clock: bool,
}

/// Whether the system was making progress when the time limit expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Nothing new has happened for `since`.
    Stands {
        since: Duration,
        /// The history entry of the latest progress.
        seq: u64,
        /// The message that was redelivered most often since then, and its number of deliveries.
        round: Option<(String, usize)>,
    },
    /// The system made progress shortly before the limit.
    GetsOn { seq: u64 },
}

impl fmt::Display for Pace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stands { since, seq, round } => {
                let since = seconds(*since);
                write!(f, "\nthe system has made no progress for {since} (history: {seq})")?;
                match round {
                    Some((whose, times)) => {
                        write!(f, "; {whose} was received {times} times in that period")
                    }
                    None => Ok(()),
                }
            }
            Self::GetsOn { seq } => write!(
                f,
                "\nthe system was still making progress (history: {seq}); increase \
                 `limits.idle` in the manifest"
            ),
        }
    }
}

/// Formats a duration in seconds with one decimal.
pub(super) fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

/// The maximum number of reasons to print. Thousands of messages may be in flight.
const LISTED: usize = 50;

fn listed(reasons: &[Told]) -> String {
    let mut told: Vec<String> = reasons
        .iter()
        .take(LISTED)
        .map(|told| format!("{}{}", told.reason, told.more))
        .collect();
    if reasons.len() > LISTED {
        told.push(format!("and {} more", reasons.len() - LISTED));
    }
    told.join("; ")
}

/// Describes the faults that are still active, because they may explain an apparent failure.
/// Returns an empty string if there are none.
pub(super) fn lasting(own: &[String]) -> String {
    if own.is_empty() {
        return String::new();
    }
    format!(
        "\nthese faults are still active: {}; either the scenario never ends them, or their end \
         condition was not met",
        own.join("; ")
    )
}

/// The party that is responsible when the system does not become idle in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blame {
    /// The system is stuck or looping.
    System,
    /// The scenario's own faults keep the system busy.
    Scenario,
    /// The time limit is too short, or the manifest describes the system incorrectly.
    Harness,
}

impl NotQuiet {
    /// Returns a hint if the system is only waiting for a visibility timeout.
    fn patience(&self) -> &'static str {
        if self.waits_for_a_clock() {
            "\nthe queue's timeout is longer than the time limit; increase `limits.idle` in the manifest, or shorten \
             the queue's visibility timeout"
        } else {
            ""
        }
    }

    /// Returns whether the system is stuck with a finished message that it never deleted.
    pub fn is_more_than_late(&self) -> bool {
        matches!(self.pace, Pace::Stands { .. }) && self.reasons.iter().any(|told| told.forgotten)
    }

    /// Returns whether the system is not looping and only waits for queue timeouts. The harness
    /// cannot know what would happen after they expire.
    fn waits_for_a_clock(&self) -> bool {
        let goes_round = matches!(&self.pace, Pace::Stands { round: Some(_), .. });
        let waits = |told: &Told| told.by_clock || told.reason.is_own_doing();
        !goes_round
            && self.reasons.iter().any(|told| told.by_clock)
            && self.reasons.iter().all(waits)
    }

    /// Returns the party that is responsible for the timeout.
    pub fn blame(&self) -> Blame {
        let all = |is: fn(&Reason) -> bool| {
            !self.reasons.is_empty() && self.reasons.iter().all(|told| is(&told.reason))
        };
        if all(Reason::is_own_doing) {
            Blame::Scenario
        } else if all(Reason::is_sight)
            || matches!(self.pace, Pace::GetsOn { .. })
            || self.waits_for_a_clock()
        {
            Blame::Harness
        } else {
            Blame::System
        }
    }
}

/// The reason why a wait for the system to become idle failed.
#[derive(Debug, thiserror::Error)]
pub enum Unrest {
    /// The time limit expired.
    #[error(transparent)]
    NotQuiet(#[from] Box<NotQuiet>),
    /// The consumers stopped, so the system will never become idle.
    #[error("{0}")]
    Stopped(String),
}

#[cfg(test)]
mod tests;
