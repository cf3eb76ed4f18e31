//! Waits for a process to become ready. Each type of check has its own module.

mod condition;
mod http;
mod listening;
mod output;
mod retry;
mod timeout;

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

pub use condition::{Condition, LastObservation};
pub use http::{STATUS_PREFIX, http};
pub use listening::listening;
pub use output::output;
pub use timeout::{max_timeout, wait_until_quiet};

use super::child::Child;
use super::exit::ExitOutcome;

/// The number of lines of output to include in an error.
const OUTPUT_LINES: usize = 10;

/// Waits until `condition` is met. As long as the process is using the CPU or writing output,
/// `timeout` is extended, up to `max_timeout`.
///
/// # Errors
/// Fails if the timeout expires or the process exits first.
pub async fn wait_until_ready(
    child: &Child,
    timeout: Duration,
    max_timeout: Duration,
    condition: Condition,
) -> Result<(), NotReady> {
    wait_until_ready_unless(
        child,
        (timeout, max_timeout),
        condition,
        std::future::pending(),
    )
    .await
}

/// Like [`wait_until_ready`], but gives up as soon as `obstacle` resolves.
///
/// # Errors
/// Also fails in that case.
pub async fn wait_until_ready_unless(
    child: &Child,
    (timeout, max_timeout): (Duration, Duration),
    condition: Condition,
    obstacle: impl Future<Output = ()>,
) -> Result<(), NotReady> {
    let Condition {
        expected,
        observed,
        met,
    } = condition;
    let cause = tokio::select! {
        biased;
        // Check for an exit first. After an exit, `condition` could be met by another process that
        // listens on the same port.
        outcome = child.exited() => Cause::Exited(outcome),
        () = met => return Ok(()),
        () = obstacle => Cause::Blocked,
        waited = timeout::expired(child, timeout, max_timeout) => Cause::TimedOut { timeout, waited },
    };
    Err(NotReady {
        name: child.name().to_owned(),
        cause,
        expected,
        observed: observed.last(),
        output: child.logs().last_lines(OUTPUT_LINES),
        logs: child.logs().paths().map(PathBuf::from).collect(),
    })
}

/// The reason a process did not become ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Exited(ExitOutcome),
    /// The caller has seen a reason why waiting is pointless.
    Blocked,
    TimedOut {
        timeout: Duration,
        /// The time actually waited. It is exactly `timeout` unless the process was busy.
        waited: Duration,
    },
}

impl Cause {
    /// Returns whether the timeout passed while the process was waiting, rather than computing.
    pub fn is_idle_timeout(&self) -> bool {
        matches!(self, Self::TimedOut { timeout, waited } if waited == timeout)
    }
}

/// The error for a process that did not become ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotReady {
    pub name: String,
    pub cause: Cause,
    /// A description of the readiness condition.
    pub expected: String,
    /// The result of the last check.
    pub observed: Option<String>,
    /// The last lines of output.
    pub output: Vec<String>,
    /// The paths of the full logs.
    pub logs: Vec<PathBuf>,
}

impl std::error::Error for NotReady {}

impl std::fmt::Display for NotReady {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = &self.name;
        match self.cause {
            Cause::Exited(outcome) => write!(f, "`{name}` {outcome} before it was ready")?,
            Cause::Blocked => write!(f, "`{name}` was not ready")?,
            Cause::TimedOut { timeout, .. } => {
                write!(f, "`{name}` was not ready within {timeout:?}")?;
            }
        }
        write!(
            f,
            ": expected {}, got {}",
            self.expected,
            self.observed.as_deref().unwrap_or("nothing")
        )?;
        if let Cause::TimedOut { timeout, waited } = self.cause
            && waited.as_secs() > timeout.as_secs()
        {
            write!(
                f,
                "; the timeout was extended to {:.0} s because the process was still busy; \
                 increase its `ready_within`, or run fewer jobs at once",
                waited.as_secs_f64()
            )?;
        }
        let mut logs = String::new();
        for path in &self.logs {
            write!(
                logs,
                "{}{}",
                if logs.is_empty() { "" } else { " and " },
                path.display()
            )?;
        }
        if self.output.is_empty() {
            return write!(f, "\nno output in {logs}");
        }
        write!(f, "\nlast lines of output ({logs}):")?;
        for line in &self.output {
            write!(f, "\n  {line}")?;
        }
        Ok(())
    }
}
