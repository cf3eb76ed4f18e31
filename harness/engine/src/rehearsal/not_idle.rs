//! The error for a system that does not become idle in time, and who is to blame for it.

use std::fmt;
use std::time::Duration;

use rehearsal_core::duration::format_seconds;
use rehearsal_core::evidence::Reason;
use rehearsal_core::ids::RoleName;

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
