//! Classifies the result of an `explore` test. The result is called a *mark*, such as `survived` or
//! `lost`.

use std::fmt;

use rehearsal_checker::check::{CheckResult, FindingKind, Rule};
use rehearsal_checker::history::Conclusion;
use rehearsal_core::state::StoreKind;
use rehearsal_engine::rehearsal::{ProcessError, Reason, RehearsalError, RejectionCause};
use rehearsal_manifest::Manifest;
use rehearsal_run::Exit;
use serde::{Deserialize, Serialize};

use super::compare::{Comparison, Difference, DifferenceKind, Direction};
use super::deployment::{Rejection, Unfinished};
use super::fault_kind::FaultKind;
use super::point::TestCase;

/// The result of injecting a fault at a crash point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mark {
    /// The durable state matches the fault-free runs, or differs only as the manifest allows.
    Survived,
    /// The test passed without its fault, because the crash point was not reached or the fault was
    /// impossible there.
    Unreached,
    /// The fault was not confirmed, or the system was still waiting for a timer.
    Inconclusive,
    /// The harness or its environment failed, or the harness could not tell what happened.
    Error,
    /// Durable state is missing.
    Lost,
    /// Work was done more often than without faults.
    Duplicated,
    /// Work is left in a queue, key or table, and nothing will pick it up.
    Stuck,
    /// The durable state or the history is wrong in a way that no other variant describes.
    WrongState,
}

impl Mark {
    pub fn label(self) -> &'static str {
        match self {
            Self::Survived => "survived",
            Self::Unreached => "not reached",
            Self::Inconclusive => "inconclusive",
            Self::Error => "error",
            Self::Lost => "lost",
            Self::Duplicated => "duplicated",
            Self::Stuck => "stuck",
            Self::WrongState => "wrong state",
        }
    }

    /// Returns the text that describes this result in the error "even without faults, the system
    /// ...".
    pub(crate) fn describe_without_faults(self) -> &'static str {
        match self {
            Self::Survived | Self::Unreached => "behaves correctly",
            Self::Inconclusive => "gives an inconclusive result",
            Self::Error => "cannot be observed reliably",
            Self::Stuck => "does not finish its work",
            Self::Lost | Self::Duplicated | Self::WrongState => "ends in a wrong state",
        }
    }

    /// Returns whether the system violated an invariant.
    pub fn is_failure(self) -> bool {
        matches!(
            self,
            Self::Lost | Self::Duplicated | Self::Stuck | Self::WrongState
        )
    }

    pub fn exit(self) -> Exit {
        match self {
            Self::Survived | Self::Unreached => Exit::Passed,
            Self::Inconclusive => Exit::Inconclusive,
            Self::Error => Exit::HarnessError,
            Self::Lost | Self::Duplicated | Self::Stuck | Self::WrongState => Exit::Failed,
        }
    }

    /// Returns advice on how to fix this kind of failure.
    pub fn hint(self, fault: FaultKind) -> Option<&'static str> {
        match self {
            Self::Survived | Self::Unreached | Self::Inconclusive | Self::Error => None,
            Self::Lost if fault == FaultKind::Restart => {
                Some("keep the work in storage that survives a crash of the dependency")
            }
            Self::Stuck if fault == FaultKind::Restart => {
                Some("reconnect and subscribe again after a connection is lost")
            }
            Self::Lost => Some(
                "acknowledge the message, or mark it as done, only after the work is committed",
            ),
            Self::Duplicated => Some(
                "make the write idempotent, or record the message ID so that a retry can skip the \
                 write",
            ),
            Self::Stuck => {
                Some("make sure that another instance or a restart picks up unfinished work")
            }
            Self::WrongState => {
                Some("make sure that a retry produces the same result as the first attempt")
            }
        }
    }

    pub(super) fn conclusion(self) -> Conclusion {
        match self.exit() {
            Exit::Passed => Conclusion::Passed,
            Exit::Failed => Conclusion::Failed,
            Exit::Inconclusive => Conclusion::Inconclusive,
            _ => Conclusion::Error,
        }
    }

    fn of_difference(difference: &Difference) -> Self {
        match difference.direction() {
            Direction::TooLittle => Self::Lost,
            Direction::TooMuch => Self::Duplicated,
            Direction::Unknown if difference.store_kind == StoreKind::Queue => Self::Stuck,
            Direction::Unknown => Self::WrongState,
        }
    }
}

const RAISE_LIMIT: &str = "if the system recovers later, increase `limits.idle` in the manifest";

/// Everything that is wrong with one rehearsal.
#[derive(Debug, Default)]
pub(super) struct Findings {
    marks: Vec<Mark>,
    reasons: Vec<String>,
}

impl Findings {
    pub(super) fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    pub(super) fn reasons(&self) -> Vec<String> {
        self.reasons.clone()
    }

    /// Returns the mark that outweighs the others. A harness error or a fault that did not take
    /// effect outweighs every failure, because it may have caused the failure.
    pub(super) fn mark(&self) -> Mark {
        let order = [
            Mark::Error,
            Mark::Inconclusive,
            Mark::Duplicated,
            Mark::Stuck,
            Mark::Lost,
            Mark::WrongState,
            Mark::Unreached,
        ];
        let mark = order.into_iter().find(|mark| self.marks.contains(mark));
        mark.unwrap_or(Mark::Survived)
    }

    pub(super) fn add(&mut self, mark: Mark, reason: impl Into<String>) {
        self.marks.push(mark);
        self.reasons.push(reason.into());
    }

    /// Adds a reason that comes before the others and does not affect the mark.
    pub(super) fn explain(&mut self, reason: String) {
        self.reasons.insert(0, reason);
    }

    pub(super) fn add_rejection(&mut self, rejection: &Rejection) {
        let mark = match rejection.cause {
            RejectionCause::System | RejectionCause::Scenario => Mark::Stuck,
            _ => Mark::Error,
        };
        self.add(mark, &rejection.reason);
    }

    /// Adds an error that ended a test. A process that can no longer start is the system's failure.
    pub(super) fn add_error(&mut self, error: &RehearsalError, test: Option<&TestCase>) {
        let RehearsalError::Process(ProcessError::Failed(cause)) = error else {
            return self.add(Mark::Error, error.to_string());
        };
        // After other faults, the process may be waiting for a server or a call that is held.
        let only_stops =
            test.is_some_and(|it| it.parts().iter().all(|it| it.fault.stops_process()));
        let mark = match &**cause {
            ProcessError::CrashLoop { .. } => Mark::Stuck,
            ProcessError::NotReady(process) if only_stops && process.cause.is_idle_timeout() => {
                Mark::Stuck
            }
            _ => Mark::Error,
        };
        self.add(mark, error.to_string());
    }

    /// Adds the differences of a test, and the work that it had left at the time limit.
    pub(super) fn add_state(
        &mut self,
        comparison: &Comparison,
        unfinished: Option<&Unfinished>,
        manifest: &Manifest,
    ) {
        let differences = || comparison.differences.iter();
        self.marks.extend(differences().map(Mark::of_difference));
        // Waiting does not undo work that was done twice.
        let is_final = differences().any(|it| it.kind == DifferenceKind::Duplicate);
        let Some(unfinished) = unfinished.filter(|_| !is_final) else {
            return;
        };
        let is_incomplete = differences().any(|it| it.kind != DifferenceKind::Unexpected);
        let timer = comparison.timer.as_deref();
        if !unfinished.reasons.is_empty() {
            self.add_unfinished(unfinished, timer, manifest);
        } else if comparison.has_leftovers && timer.is_some() {
            self.add_limit(Mark::Inconclusive, "the state below", timer, manifest);
        } else if is_incomplete
            && differences().any(|it| {
                it.kind == DifferenceKind::Unexpected && it.store_kind != StoreKind::Requests
            })
        {
            // The extra record may be a job that is still waiting, or one that was given up.
            self.reasons.push(format!(
                "the state below is from the end of the time limit of {:?}\n{RAISE_LIMIT}",
                manifest.limits.idle
            ));
        }
    }

    /// Adds the work that was pending at the time limit. `timer` describes a visible timer.
    pub(super) fn add_unfinished(
        &mut self,
        unfinished: &Unfinished,
        timer: Option<&str>,
        manifest: &Manifest,
    ) {
        let reasons = || unfinished.reasons.iter();
        if reasons().next().is_none() {
            return;
        }
        let is_delayed = reasons().any(|it| matches!(it, Reason::Queue { delayed: 1.., .. }));
        let timer = timer.or(is_delayed.then_some("a message is not due yet"));
        let timer = timer.or(unfinished
            .is_progressing
            .then_some("the system is still working"));
        let is_harness =
            |it: &Reason| it.is_caused_by_fault() || matches!(it, Reason::Outage { .. });
        let mark = if timer.is_some() || reasons().any(|it| is_harness(it) || it.is_scheduled()) {
            Mark::Inconclusive
        } else {
            Mark::Stuck
        };
        let work: Vec<String> = reasons().map(ToString::to_string).collect();
        self.add_limit(mark, &work.join("; "), timer, manifest);
    }

    fn add_limit(&mut self, mark: Mark, work: &str, timer: Option<&str>, manifest: &Manifest) {
        let limit = manifest.limits.idle;
        let timer = timer
            .map(|timer| format!(", and {timer}"))
            .unwrap_or_default();
        let text = format!("work is unfinished after {limit:?}: {work}{timer}\n{RAISE_LIMIT}");
        self.add(mark, text);
    }

    /// Adds the checker's results. They rely on the correlation of calls with messages, so they
    /// only add to the comparison of the state.
    pub(super) fn add_check(&mut self, check: &CheckResult, has_fault: bool) {
        for error in &check.errors {
            let is_known = self.reasons.iter().any(|it| it.contains(&error.text));
            if !check.ambiguities.contains(error) && !is_known {
                self.add(Mark::Error, error.to_string());
            }
        }
        for finding in &check.inconclusive {
            if matches!(
                finding.kind,
                FindingKind::FaultNotConfirmed | FindingKind::NoCallsObserved
            ) {
                self.add(Mark::Inconclusive, finding.to_string());
            }
        }
        for violation in check.violations.iter().filter(|it| !check.is_ambiguous(it)) {
            let mark = match violation.rule {
                // The comparison shows whether these did any harm.
                Rule::EarlyDelete
                | Rule::DuplicateWrite
                | Rule::MissingWrite
                | Rule::UnattributedWrite
                | Rule::StepFailed => continue,
                // A process may react to a fault by exiting. It is then restarted.
                Rule::UnexpectedExit if has_fault => continue,
                Rule::MessageLost => Mark::Lost,
                _ => Mark::WrongState,
            };
            self.add(mark, format!("{}: {}", violation.rule, violation.text));
        }
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.label())
    }
}
