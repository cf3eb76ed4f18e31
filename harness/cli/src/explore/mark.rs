//! Classifies the result of a test.

use std::fmt;

use rehearsal_checker::judge::{Finding, Rule, Violation};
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
    /// The second fault of a pair was never triggered after the first one.
    Unreached,
    /// The fault was not confirmed, so the test shows nothing.
    Unproven,
    /// The harness or its environment failed, or an observation was ambiguous.
    Error,
    /// Durable state is missing.
    Lost,
    /// Work was done more often than in the baseline.
    Twice,
    /// The system did not become idle, or left a message in a queue.
    Stuck,
    /// The durable state differs in another way, or another checker rule was violated.
    WrongEnd,
}

impl Mark {
    pub fn word(self) -> &'static str {
        match self {
            Self::Survived => "survived",
            Self::Unreached => "not reached",
            Self::Unproven => "inconclusive",
            Self::Error => "error",
            Self::Lost => "lost",
            Self::Twice => "duplicated",
            Self::Stuck => "stuck",
            Self::WrongEnd => "wrong state",
        }
    }

    /// Describes this result for a baseline run, as the predicate of "the system ...".
    pub(crate) fn without_faults(self) -> &'static str {
        match self {
            Self::Survived | Self::Unreached => "behaves correctly",
            Self::Unproven => "gives an inconclusive result",
            Self::Error => "cannot be observed reliably",
            Self::Stuck => "does not become idle",
            Self::Lost | Self::Twice | Self::WrongEnd => "violates an invariant",
        }
    }

    /// Returns whether the system violated an invariant.
    pub fn is_failure(self) -> bool {
        matches!(
            self,
            Self::Lost | Self::Twice | Self::Stuck | Self::WrongEnd
        )
    }

    pub fn exit(self) -> Exit {
        match self {
            Self::Survived | Self::Unreached => Exit::Passed,
            Self::Unproven => Exit::Unproven,
            Self::Error => Exit::Broken,
            Self::Lost | Self::Twice | Self::Stuck | Self::WrongEnd => Exit::Failed,
        }
    }

    /// Returns advice on how to fix this kind of failure.
    pub fn rule(self) -> Option<&'static str> {
        match self {
            Self::Survived | Self::Unreached | Self::Unproven | Self::Error => None,
            Self::Lost => Some("commit the work before you acknowledge the message or request"),
            Self::Twice => Some(
                "make the write idempotent, or commit a record of it first so that a retry can \
                 detect it",
            ),
            Self::Stuck => {
                Some("make sure that another instance or a restart picks up unfinished work")
            }
            Self::WrongEnd => {
                Some("make sure that a retry produces the same result as the first attempt")
            }
        }
    }

    /// Classifies a rehearsal, and returns the reasons too.
    pub(crate) fn of(trial: &Trial, differences: &[Difference]) -> (Self, Vec<String>) {
        let judgement = &trial.judgement;
        // After a fault, a process may exit and be restarted. Only the effect on messages matters.
        let violations = || {
            let all = judgement.violations.iter();
            all.filter(|violation| !(trial.struck && violation.rule == Rule::UnexpectedExit))
        };
        let broken: Vec<String> = violations()
            .map(|violation| format!("{}: {}", violation.rule, violation.text))
            .collect();
        if !judgement.errors.is_empty() {
            return (Self::Error, texts(&judgement.errors));
        }
        // A test whose fault was not confirmed cannot fail.
        if !judgement.unproven.is_empty() {
            return (Self::Unproven, texts(&judgement.unproven));
        }
        let mut reasons = broken;
        reasons.extend(differences.iter().map(ToString::to_string));
        if let Some(unrest) = &trial.unrest {
            reasons.push(unrest.text.clone());
            // If a fault is injected every time, a system that never gives up retries forever.
            let mark = match unrest.blame {
                Blame::Harness => Self::Error,
                Blame::Scenario if !trial.for_ever => Self::Unproven,
                Blame::Scenario | Blame::System => Self::Stuck,
            };
            return (mark, reasons);
        }
        let mut marks: Vec<Self> = violations().map(by_rule).collect();
        marks.extend(differences.iter().map(Difference::mark));
        (Self::gravest(&marks).unwrap_or(Self::Survived), reasons)
    }

    /// Returns the most serious failure: lost, then duplicated, then wrong state, then stuck.
    pub(super) fn gravest(marks: &[Self]) -> Option<Self> {
        let order = [Self::Lost, Self::Twice, Self::WrongEnd, Self::Stuck];
        order.into_iter().find(|mark| marks.contains(mark))
    }
}

fn texts(findings: &[Finding]) -> Vec<String> {
    findings.iter().map(ToString::to_string).collect()
}

fn by_rule(violation: &Violation) -> Mark {
    match violation.rule {
        Rule::MessageLost | Rule::EarlyDelete => Mark::Lost,
        Rule::DuplicateWrite => Mark::Twice,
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
        | Rule::StepFailed => Mark::WrongEnd,
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}
