//! Skips time, so that a recording sees the calls of delayed and periodic work.
//!
//! Skipping costs real time for each poll, so a long wait needs a sign that more work will come.

use std::time::Duration;

use rehearsal_core::evidence::Reason;
use rehearsal_engine::rehearsal::{Passed, Rehearsal, RehearsalError, Stride, WaitOptions};

use super::observed::ObservedRun;

/// The silence after which a late job counts as finished.
const PAUSE: Duration = Duration::from_secs(5);
/// The real time that a rehearsal may spend on a job that is known to wait.
const MAX_COST: Duration = Duration::from_secs(30);
/// The real time that it may spend on a worker that might never have anything to do.
const MAX_GUESS_COST: Duration = Duration::from_secs(10);

/// The evidence that the messages will cause more work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sign {
    DelayedJob,
    /// No worker has handled a message. Its queue may still be missing from the manifest.
    NoWork,
    /// A worker has handled a message. More may wait for a timer, or in a table that is no known queue.
    Worked,
}

impl Sign {
    /// `workers` says for each worker whether it has handled a message.
    fn find(has_delayed_job: bool, workers: &[bool]) -> Self {
        if has_delayed_job {
            Self::DelayedJob
        } else if workers.contains(&true) {
            Self::Worked
        } else {
            Self::NoWork
        }
    }

    /// Returns the most time to skip, and the most real time to spend on that.
    fn limits(self) -> (Duration, Duration) {
        match self {
            Self::DelayedJob => (Duration::MAX, MAX_COST),
            Self::NoWork | Self::Worked => (Duration::from_mins(15), MAX_GUESS_COST),
        }
    }
}

/// The search for late work in one rehearsal.
pub(super) struct LateWork {
    /// The number of jobs that are delayed without any message. Each run of one schedules the next.
    recurring: usize,
    tries_stages: bool,
    first_call: Option<usize>,
}

impl LateWork {
    /// Call this before the first submission.
    pub(super) async fn new(rehearsal: &Rehearsal, tries_stages: bool) -> Self {
        // A failure that lasts is reported by the wait for the messages.
        let recurring = count_delayed(rehearsal).await.unwrap_or_default();
        Self {
            recurring,
            tries_stages,
            first_call: None,
        }
    }

    /// Returns the index of the first call after time began to be skipped, if any was.
    pub(super) fn first_call(&self) -> Option<usize> {
        self.first_call
    }

    /// Skips time until no sign of late work is left. Does nothing if time cannot be skipped.
    pub(super) async fn skip(&mut self, rehearsal: &Rehearsal) -> Result<(), RehearsalError> {
        let Some(sign) = self.sign(rehearsal).await? else {
            return Ok(());
        };
        let horizon = rehearsal.manifest().limits.horizon;
        let (length, cost) = sign.limits();
        let options = WaitOptions {
            length: length.min(horizon),
            exact: PAUSE,
            pause: Some(PAUSE),
            max_stall: PAUSE,
            is_idle: true,
            stride: Stride::Careful,
        };
        let Some(mut wait) = rehearsal.timekeeper().begin(options) else {
            return Ok(());
        };
        self.first_call = Some(rehearsal.recording().0.len());
        let deadline = tokio::time::Instant::now() + cost;
        loop {
            let passed = tokio::time::timeout_at(deadline, wait.next()).await;
            if !matches!(passed, Ok(Passed::Activity)) {
                return Ok(());
            }
            let remaining = self.sign(rehearsal).await?;
            if remaining.is_none_or(|sign| wait.waited() > sign.limits().0) {
                return Ok(());
            }
        }
    }

    /// Returns the current sign of late work. Returns `None` if stages are being tried and the only
    /// sign is `Worked`. A worker is a role that consumes a queue or does not listen on a port.
    async fn sign(&self, rehearsal: &Rehearsal) -> Result<Option<Sign>, RehearsalError> {
        let has_delayed_job = count_delayed(rehearsal).await? > self.recurring;
        let calls = rehearsal.recording().0;
        let processes = rehearsal.manifest().processes.iter();
        let workers: Vec<bool> = processes
            .filter(|(_, process)| {
                process.instances > 0 && (!process.listens || !process.consumes.is_empty())
            })
            .map(|(role, _)| {
                calls
                    .iter()
                    .any(|call| ObservedRun::role(call) == Some(role) && !call.messages.is_empty())
            })
            .collect();
        // A scheduler's jobs belong to no message, and would fail stages that a scenario can use.
        Ok(Some(Sign::find(has_delayed_job, &workers))
            .filter(|sign| !self.tries_stages || *sign != Sign::Worked))
    }
}

async fn count_delayed(rehearsal: &Rehearsal) -> Result<usize, RehearsalError> {
    let pending = rehearsal.pending_work().await?;
    let counts = pending.iter().map(|reason| match reason {
        Reason::Queue { delayed, .. } => usize::try_from(*delayed).unwrap_or_default(),
        Reason::Stored { work, .. } if reason.is_scheduled() => work.count,
        _ => 0,
    });
    Ok(counts.sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_delayed_job_is_awaited_for_long() {
        assert_eq!(Sign::find(true, &[true]), Sign::DelayedJob);
        assert_eq!(Sign::find(false, &[true, false]), Sign::Worked);
        assert_eq!(Sign::find(false, &[false]), Sign::NoWork);
        // A server can have the timer.
        assert_eq!(Sign::find(false, &[]), Sign::NoWork);
    }
}
