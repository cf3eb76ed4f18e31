//! Classifies the result of an `explore` test. The result is called a *mark*, such as `survived` or
//! `lost`.

use std::fmt;

use rehearsal_checker::check::{Finding, Rule, Violation};
use rehearsal_engine::rehearsal::Blame;
use rehearsal_gherkin::Exit;
use serde::{Deserialize, Serialize};

use super::difference::Difference;
use super::trial::Trial;

/// The result of injecting a fault at a crash point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mark {
    /// The durable state matches the baseline, or differs only as the manifest allows.
    Survived,
    /// The test has two faults, and the second was never triggered.
    Unreached,
    /// The fault was not confirmed, so no conclusion is possible.
    Inconclusive,
    /// The harness or its environment failed, or the harness could not tell what happened.
    Error,
    /// Durable state is missing.
    Lost,
    /// Work was done more often than in the baseline.
    Duplicated,
    /// The system did not become idle, or left a message in a queue.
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
    pub(crate) fn describe_baseline(self) -> &'static str {
        match self {
            Self::Survived | Self::Unreached => "behaves correctly",
            Self::Inconclusive => "gives an inconclusive result",
            Self::Error => "cannot be observed reliably",
            Self::Stuck => "does not become idle",
            Self::Lost | Self::Duplicated | Self::WrongState => "violates an invariant",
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
    pub fn hint(self) -> Option<&'static str> {
        match self {
            Self::Survived | Self::Unreached | Self::Inconclusive | Self::Error => None,
            Self::Lost => Some("commit the work before you acknowledge the message or request"),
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

    /// Returns the mark for a rehearsal, and the reasons for it.
    pub(crate) fn classify(trial: &Trial, differences: &[Difference]) -> (Self, Vec<String>) {
        let check_result = &trial.check_result;
        // A process may react to a fault by exiting, and the harness then restarts it. The exit
        // itself is not a failure. If it causes a message to be lost, for example, that is reported
        // separately.
        let violations = || {
            let all = check_result.violations.iter();
            all.filter(|violation| !(trial.has_faults && violation.rule == Rule::UnexpectedExit))
        };
        let violation_texts: Vec<String> = violations()
            .map(|violation| format!("{}: {}", violation.rule, violation.text))
            .collect();
        if !check_result.errors.is_empty() {
            return (Self::Error, texts(&check_result.errors));
        }
        // If the fault was not confirmed, the test is inconclusive rather than failed.
        if !check_result.inconclusive.is_empty() {
            return (Self::Inconclusive, texts(&check_result.inconclusive));
        }
        let mut reasons = violation_texts;
        reasons.extend(differences.iter().map(ToString::to_string));
        if let Some(not_idle) = &trial.not_idle {
            reasons.push(not_idle.text.clone());
            // If the fault is injected on every attempt, a system that retries forever counts as
            // stuck.
            let mark = match not_idle.blame {
                Blame::Harness => Self::Error,
                Blame::Scenario if !trial.has_permanent_fault => Self::Inconclusive,
                Blame::Scenario | Blame::System => Self::Stuck,
            };
            return (mark, reasons);
        }
        let mut marks: Vec<Self> = violations().map(mark_for_violation).collect();
        marks.extend(differences.iter().map(Difference::mark));
        (
            Self::most_serious(&marks).unwrap_or(Self::Survived),
            reasons,
        )
    }

    /// Returns the most serious failure in `marks`. From most to least serious, the order is
    /// `Lost`, `Duplicated`, `WrongState`, `Stuck`.
    pub(super) fn most_serious(marks: &[Self]) -> Option<Self> {
        let order = [Self::Lost, Self::Duplicated, Self::WrongState, Self::Stuck];
        order.into_iter().find(|mark| marks.contains(mark))
    }
}

fn texts(findings: &[Finding]) -> Vec<String> {
    findings.iter().map(ToString::to_string).collect()
}

fn mark_for_violation(violation: &Violation) -> Mark {
    match violation.rule {
        Rule::MessageLost | Rule::EarlyDelete => Mark::Lost,
        Rule::DuplicateWrite => Mark::Duplicated,
        Rule::DuplicateTerminalState
        | Rule::MissingWrite
        | Rule::UnattributedWrite
        | Rule::StageOutOfOrder
        | Rule::ReceiveWhilePaused
        | Rule::ConcurrencyNotRestored
        | Rule::OrphanedAttempt
        | Rule::UnexpectedStop
        | Rule::WrongExhaustionRecord
        | Rule::AttemptWithoutReceive
        | Rule::WrongJobId
        | Rule::FixedTotalViolated
        | Rule::GroupOutOfOrder
        | Rule::ActivityAfterIdle
        | Rule::VisibilityTooLong
        | Rule::StaleReceiptReused
        | Rule::TerminalStateMismatch
        | Rule::TwoOwners
        | Rule::Redelivery
        | Rule::FinishedDeadLetter
        | Rule::UnexpectedExit
        | Rule::TotalMismatch
        | Rule::StepFailed => Mark::WrongState,
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.label())
    }
}
