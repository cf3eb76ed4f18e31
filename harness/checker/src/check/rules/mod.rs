//! The rules that every history must satisfy, regardless of its scenario.
//!
//! Each rule is a pure function in a file that is named after the rule's ID. To add a rule, write
//! the file, declare its module, and add a row to `rules!` below. Also describe the rule in
//! `docs/rules/`, or a test will fail.

mod activity_after_idle;
mod attempt_without_receive;
mod concurrency_not_restored;
mod duplicate_terminal_state;
mod duplicate_write;
mod early_delete;
mod finished_dead_letter;
mod fixed_total_violated;
mod group_out_of_order;
mod message_lost;
mod orphaned_attempt;
mod receive_while_paused;
mod redelivery;
mod stage_out_of_order;
mod stale_receipt_reused;
mod terminal_state_mismatch;
#[cfg(test)]
mod test_support;
pub(super) mod total_mismatch;
mod two_owners;
mod unattributed_write;
pub(super) mod unexpected_exit;
mod unexpected_stop;
mod visibility_too_long;
mod wrong_exhaustion_record;
mod wrong_job_id;

use std::fmt;

use rehearsal_manifest::{Findings, Level};

use super::{Evidence, Ledger, Violation};

/// A function that returns the violations of one rule.
type Check = fn(Evidence<'_>, &Ledger) -> Vec<Violation>;

/// Whether a violation is based on an event that happened or on an event that is missing.
#[derive(PartialEq, Eq)]
enum Basis {
    /// An observed event.
    Presence,
    /// The absence of an event.
    Absence,
}

/// The conditions under which a rule is checked.
enum CheckMode {
    /// The rule is always checked, and a violation fails the scenario.
    Always(Check),
    /// The manifest's `findings` section sets the rule's severity.
    Configured(fn(&Findings) -> Level, Check),
    /// The `check` function in this file does not run the rule directly. Either another rule's
    /// function reports the violations, or the rule needs extra input and is run by other code.
    Elsewhere,
}

macro_rules! rules {
    ($($rule:ident $id:literal $basis:ident $checked:expr;)*) => {
        /// An invariant that a history can violate. `docs/rules/` has a page for each ID.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Rule {
            $(#[doc = concat!("`", $id, "`")] $rule,)*
        }

        impl Rule {
            /// All rules, in the order in which their violations are reported.
            pub const ALL: &[Self] = &[$(Self::$rule),*];

            /// Returns the stable ID that is shown in terminal output and JSON.
            pub fn id(self) -> &'static str {
                match self {
                    $(Self::$rule => $id,)*
                }
            }

            /// Returns whether the rule reports that an expected event did not happen. Such a
            /// report can be wrong, because the harness may have failed to observe the event.
            pub(super) fn rests_on_absence(self) -> bool {
                match self {
                    $(Self::$rule => Basis::$basis == Basis::Absence,)*
                }
            }

            fn checked(self) -> CheckMode {
                use CheckMode::{Always, Configured, Elsewhere};
                match self {
                    $(Self::$rule => $checked,)*
                }
            }
        }
    };
}

rules! {
    EarlyDelete "early-delete" Absence Configured(|levels| levels.early_delete, early_delete::check);
    MessageLost "message-lost" Absence Always(message_lost::check);
    DuplicateTerminalState "duplicate-terminal-state" Presence Always(duplicate_terminal_state::check);
    DuplicateWrite "duplicate-write" Presence Always(duplicate_write::check);
    MissingWrite "missing-write" Absence Elsewhere;
    UnattributedWrite "unattributed-write" Presence Always(unattributed_write::check);
    StageOutOfOrder "stage-out-of-order" Absence Always(stage_out_of_order::check);
    ReceiveWhilePaused "receive-while-paused" Presence Always(receive_while_paused::check);
    ConcurrencyNotRestored "concurrency-not-restored" Presence Always(concurrency_not_restored::check);
    OrphanedAttempt "orphaned-attempt" Presence Always(orphaned_attempt::check);
    UnexpectedStop "unexpected-stop" Presence Always(unexpected_stop::check);
    WrongExhaustionRecord "wrong-exhaustion-record" Absence Always(wrong_exhaustion_record::check);
    AttemptWithoutReceive "attempt-without-receive" Absence Always(attempt_without_receive::check);
    WrongJobId "wrong-job-id" Absence Always(wrong_job_id::check);
    FixedTotalViolated "fixed-total-violated" Presence Always(fixed_total_violated::check);
    GroupOutOfOrder "group-out-of-order" Presence Always(group_out_of_order::check);
    ActivityAfterIdle "activity-after-idle" Presence Always(activity_after_idle::check);
    VisibilityTooLong "visibility-too-long" Presence Always(visibility_too_long::check);
    StaleReceiptReused "stale-receipt-reused" Presence Always(stale_receipt_reused::check);
    TerminalStateMismatch "terminal-state-mismatch" Absence Always(terminal_state_mismatch::check);
    TwoOwners "two-owners" Presence Configured(|levels| levels.two_owners, two_owners::check);
    Redelivery "redelivery" Presence Configured(|levels| levels.redelivery, redelivery::check);
    FinishedDeadLetter "finished-dead-letter" Presence Configured(|levels| levels.finished_dead_letter, finished_dead_letter::check);
    UnexpectedExit "unexpected-exit" Presence Elsewhere;
    TotalMismatch "total-mismatch" Absence Elsewhere;
    StepFailed "step-failed" Presence Elsewhere;
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.id())
    }
}

/// Checks the rules whose severity is `level`, and returns their violations.
pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger, level: Level) -> Vec<Violation> {
    let findings = &evidence.manifest.findings;
    Rule::ALL
        .iter()
        .filter_map(|rule| match rule.checked() {
            CheckMode::Always(check) => (level == Level::Fail).then_some(check),
            CheckMode::Configured(level_of, check) => {
                (level == level_of(findings)).then_some(check)
            }
            CheckMode::Elsewhere => None,
        })
        .flat_map(|check| check(evidence, ledger))
        .collect()
}

/// Returns the violations of [`Rule::MessageLost`] alone.
pub fn lost_messages(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    message_lost::check(evidence, ledger)
}

#[cfg(test)]
mod tests;
