//! Rules that every history must satisfy, whatever its scenario says.
//!
//! Each rule is a pure function in its own file. To add one, write the file, declare its module,
//! and add a row to `rules!` below. A test then asks for its row in `docs/rule-ids.md`.

mod after_quiet;
mod always;
pub(super) mod claims;
mod concurrency;
mod conservation;
#[cfg(test)]
mod consuming;
pub(super) mod deaths;
mod delete_after_end;
mod exhausted;
mod expected_stop;
mod finished_dead_letter;
mod group_order;
mod hidden;
mod observed;
mod one_end;
mod open_attempts;
mod order;
mod pause;
mod receipts;
mod received;
mod redelivery;
mod told;
mod two_owners;
mod write_for_nobody;
mod write_once;

use std::fmt;

use rehearsal_manifest::{Findings, Level};

use super::{Evidence, Ledger, Violation};

/// Returns the violations of one rule.
type Check = fn(Evidence<'_>, &Ledger) -> Vec<Violation>;

/// The kind of evidence for a violation.
#[derive(PartialEq, Eq)]
enum Ground {
    /// An observed event.
    Seen,
    /// The absence of an event.
    Missed,
}

/// When a rule is checked.
enum Checked {
    /// In every history. A violation fails the scenario.
    Always(Check),
    /// At the level that the manifest's `findings` sets.
    Configured(fn(&Findings) -> Level, Check),
    /// By another rule's check, or by a pass that needs more than the history and the ledger.
    Elsewhere,
}

macro_rules! rules {
    ($($rule:ident $id:literal $ground:ident $checked:expr;)*) => {
        /// An invariant that a history can violate. `docs/rule-ids.md` describes each one.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Rule {
            $(#[doc = concat!("`", $id, "`")] $rule,)*
        }

        impl Rule {
            /// All rules, in the order in which their violations are reported.
            pub const ALL: &[Self] = &[$(Self::$rule),*];

            /// The stable ID that is shown in terminal output and JSON.
            pub fn id(self) -> &'static str {
                match self {
                    $(Self::$rule => $id,)*
                }
            }

            /// Whether a violation rests on the absence of an event, which the harness may have missed.
            pub(super) fn rests_on_absence(self) -> bool {
                match self {
                    $(Self::$rule => Ground::$ground == Ground::Missed,)*
                }
            }

            fn checked(self) -> Checked {
                use Checked::{Always, Configured, Elsewhere};
                match self {
                    $(Self::$rule => $checked,)*
                }
            }
        }
    };
}

rules! {
    EarlyDelete "early-delete" Missed Configured(|levels| levels.early_delete, delete_after_end::check);
    MessageLost "message-lost" Missed Always(conservation::check);
    DuplicateTerminalState "duplicate-terminal-state" Seen Always(one_end::check);
    DuplicateWrite "duplicate-write" Seen Always(write_once::check);
    MissingWrite "missing-write" Missed Elsewhere;
    UnattributedWrite "unattributed-write" Seen Always(write_for_nobody::check);
    StageOutOfOrder "stage-out-of-order" Missed Always(order::check);
    ReceiveWhilePaused "receive-while-paused" Seen Always(pause::check);
    ConcurrencyNotRestored "concurrency-not-restored" Seen Always(concurrency::check);
    OrphanedAttempt "orphaned-attempt" Seen Always(open_attempts::check);
    UnexpectedStop "unexpected-stop" Seen Always(expected_stop::check);
    WrongExhaustionRecord "wrong-exhaustion-record" Missed Always(exhausted::check);
    AttemptWithoutReceive "attempt-without-receive" Missed Always(received::check);
    WrongJobId "wrong-job-id" Missed Always(told::check);
    FixedTotalViolated "fixed-total-violated" Seen Always(always::check);
    GroupOutOfOrder "group-out-of-order" Seen Always(group_order::check);
    ActivityAfterIdle "activity-after-idle" Seen Always(after_quiet::check);
    VisibilityTooLong "visibility-too-long" Seen Always(hidden::check);
    StaleReceiptReused "stale-receipt-reused" Seen Always(receipts::check);
    TerminalStateMismatch "terminal-state-mismatch" Missed Always(observed::check);
    TwoOwners "two-owners" Seen Configured(|levels| levels.two_owners, two_owners::check);
    Redelivery "redelivery" Seen Configured(|levels| levels.redelivery, redelivery::check);
    FinishedDeadLetter "finished-dead-letter" Seen Configured(|levels| levels.finished_dead_letter, finished_dead_letter::check);
    UnexpectedExit "unexpected-exit" Seen Elsewhere;
    TotalMismatch "total-mismatch" Missed Elsewhere;
    StepFailed "step-failed" Seen Elsewhere;
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.id())
    }
}

/// Runs the checks that have this level under the manifest.
pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger, level: Level) -> Vec<Violation> {
    let findings = &evidence.manifest.findings;
    Rule::ALL
        .iter()
        .filter_map(|rule| match rule.checked() {
            Checked::Always(check) => (level == Level::Fail).then_some(check),
            Checked::Configured(of, check) => (level == of(findings)).then_some(check),
            Checked::Elsewhere => None,
        })
        .flat_map(|check| check(evidence, ledger))
        .collect()
}

#[cfg(test)]
mod tests;
