//! Decides which damage is only a *warning*. That takes evidence from the test, and damage without any is
//! an error.

use std::fmt;
use std::time::Duration;

use rehearsal_checker::check::Rule;
use rehearsal_core::duration::describe;
use rehearsal_core::state::StoreKind;

use crate::compare::{Change, Difference, DifferenceKind, Direction, Extra, REPLIES};
use crate::judge::damage::{DamageKey, Damaged, damage_by_reasons};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::Flow;
use crate::model::mark::Mark;
use crate::model::outcome::{FollowUp, Outcome, ReasonId, SecondChance};

/// The evidence that some damage needs no change to the application.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Warning {
    /// The next run of a periodic job, which has this period, has repaired the damage.
    Repaired(Duration),
    /// A library has lost the job in a window that no setting closes.
    Unavoidable,
    /// One mail was sent again, because its sender could not know that it had arrived.
    RepeatedMail,
    /// A job was refused for good before it had any effect.
    Refused,
    /// A request got an error reply, and left nothing half done.
    ClientKnows,
    /// An extra file or object remains, and no record refers to it.
    Litter,
    /// A column keeps an earlier time instead of the current one, and no statement filters on it.
    StaleTime,
    /// An older message overwrites a newer one, on a queue that promises no order.
    Order,
    /// A dead letter keeps the message, but its status does not show that.
    StaysPending,
    /// Only a worker library uses the key, and its preset does not list it.
    LibraryKey,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Repaired(period) => {
                return write!(f, "repaired by the next run, within {}", describe(*period));
            }
            Self::Unavoidable => "no setting prevents this",
            Self::RepeatedMail => "the sender cannot know whether the first mail has arrived",
            Self::Refused => "the call was refused for good, and nothing is half done or blocked",
            Self::ClientKnows => "the client got an error, and nothing is half done",
            Self::StaysPending => "the dead letter keeps the message, but its status stays pending",
            Self::LibraryKey => "no code of yours uses it",
            Self::Litter => "no record refers to the extra file",
            Self::StaleTime => "an earlier time remains, and no statement filters on it",
            Self::Order => {
                "the queue promises no order; if order matters, let a version reject older writes"
            }
        })
    }
}

/// What the windows around a test have shown about it.
#[derive(Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub(super) struct Context {
    /// Whether a library has lost its job in a window that no setting closes.
    pub(super) is_lost_by_library: bool,
    /// Whether the damage in question is one repeat of a mail, in every test of its window.
    pub(super) is_repeated_mail: bool,
    /// Whether the damage in question is in keys that only a worker library uses.
    pub(super) is_library_key: bool,
    /// Whether a refusal does harm: the job has had an effect by then, or another test has shown that the process lets
    /// a message vanish which cannot succeed.
    pub(super) is_refusal_harmful: bool,
}

/// Returns whether the reason `id` only says again that some work is missing.
pub(super) fn restates_loss(id: ReasonId) -> bool {
    matches!(
        id,
        ReasonId::Rule(Rule::MessageLost) | ReasonId::UnfinishedWork | ReasonId::NotAccepted
    )
}

/// Returns the evidence for the damage `key` of one test, which consists of its `own` differences. `flows` are all that are known.
pub(super) fn find(
    outcome: &Outcome,
    key: &DamageKey,
    own: &[&Difference],
    context: Context,
    flows: &[Flow],
) -> Option<Warning> {
    let is_known = |id| {
        restates_loss(id)
            || context.is_lost_by_library
                && matches!(id, ReasonId::CrashLoop | ReasonId::SharedFate)
    };
    let has_other_problem = damage_by_reasons(outcome)
        .any(|key| matches!(key.state, Damaged::Reason(id) if !is_known(id)));
    if !outcome.mark.is_failure()
        || has_other_problem
        || outcome.follow_up == Some(FollowUp::Failed)
    {
        return None;
    }
    let all = |fits: &dyn Fn(&Difference) -> bool| {
        !own.is_empty() && own.iter().all(|difference| fits(difference))
    };
    if outcome.test.fault == FaultKind::Reordered {
        return Some(Warning::Order);
    }
    if let Some(SecondChance::RepairedByNextRun(period)) = outcome.second_chance {
        return Some(Warning::Repaired(period));
    }
    if context.is_lost_by_library
        && key.kind != Mark::Duplicated
        && !own.iter().any(|difference| is_kept_key(difference, flows))
    {
        return Some(Warning::Unavoidable);
    }
    if client_knows(outcome) {
        return Some(Warning::ClientKnows);
    }
    // Work that still waits is a problem, whatever else the test has left.
    if outcome.has_reason(ReasonId::UnfinishedWork) || outcome.has_reason(ReasonId::NotAccepted) {
        return None;
    }
    let found = [
        (context.is_library_key, Warning::LibraryKey),
        (context.is_repeated_mail, Warning::RepeatedMail),
        (
            is_refused(outcome) && !context.is_refusal_harmful,
            Warning::Refused,
        ),
        (
            outcome.has_reason(ReasonId::StaysPending),
            Warning::StaysPending,
        ),
        (
            all(&|difference| difference.extra == Some(Extra::Orphan)),
            Warning::Litter,
        ),
        (
            all(&|row| has_stale_time(row, key, flows)),
            Warning::StaleTime,
        ),
    ];
    found
        .into_iter()
        .find_map(|(applies, warning)| applies.then_some(warning))
}

/// A lock that stays, or a key that never expires, outlasts the job that a library has lost. A queue only shows that job.
fn is_kept_key(difference: &Difference, flows: &[Flow]) -> bool {
    let is_queue = |key: &str| {
        let mut calls = flows.iter().flat_map(|flow| &flow.calls);
        calls.any(|call| call.kind.is_delivery() && call.call.facts.footprint().contains(key))
    };
    let key = difference.content.leaves.get("key");
    difference.store_kind == StoreKind::Keys
        && matches!(
            difference.kind,
            DifferenceKind::Unexpected | DifferenceKind::MissingExpiry
        )
        && difference.extra.is_none()
        && !key.and_then(|key| key.as_str()).is_some_and(is_queue)
}

fn is_refused(outcome: &Outcome) -> bool {
    let is_missing = |difference: &Difference| {
        difference.direction() == Direction::TooLittle || difference.extra.is_some()
    };
    outcome.test.fault == FaultKind::PermanentError && outcome.differences.iter().all(is_missing)
}

fn client_knows(outcome: &Outcome) -> bool {
    // After a fault that is over at once, a server that never accepts the request is broken.
    let is_refused = outcome.has_reason(ReasonId::NotAccepted)
        && outcome.test.is_persistent()
        && outcome.is_untouched
        && !outcome.has_reason(ReasonId::UnfinishedWork);
    let is_error =
        |reply: &Difference| reply.store == REPLIES && reply.kind != DifferenceKind::Missing;
    is_refused
        || !outcome.differences.is_empty()
            && outcome.differences.iter().all(is_error)
            && !outcome.has_reason(ReasonId::UnfinishedWork)
}

/// Returns whether the column of `key` in `row` has a time from before the work, and decides nothing.
fn has_stale_time(row: &Difference, key: &DamageKey, flows: &[Flow]) -> bool {
    let is_filter = |column: &String| {
        let calls = flows.iter().flat_map(|flow| &flow.calls);
        calls
            .flat_map(|call| call.call.facts.statements())
            .any(|statement| statement.filters.contains(column))
    };
    let is_stale = |change: &Change| {
        change.expected.is_now()
            && change.seconds_from_now.is_some_and(|seconds| seconds < 0)
            && !is_filter(&change.path)
    };
    let address =
        |change: &&Change| key.state.address() == Some(&format!("{}.{}", row.address, change.path));
    row.store_kind == StoreKind::Table && row.changes.iter().find(address).is_some_and(is_stale)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::DifferenceKind::{Duplicate, Missing, Unexpected};
    use crate::compare::Expectation;
    use crate::for_tests::{flow, outcome, status};
    use crate::judge::damage::windows;
    use crate::model::fault_kind::FaultKind::{Kill, PermanentError, Race, Rejected};
    use crate::model::outcome::MarkReason;

    /// Returns the evidence for each piece of damage, in the order of the addresses.
    fn evidence(outcome: &Outcome, context: Context, calls: &str) -> Vec<Option<Warning>> {
        let flows = [flow(calls)];
        let windows = windows(&flows[0], std::slice::from_ref(outcome)).into_iter();
        windows
            .map(|window| find(outcome, &window.key, &window.evidence[0], context, &flows))
            .collect()
    }

    fn plain(outcome: &Outcome) -> Vec<Option<Warning>> {
        evidence(outcome, Context::default(), "take")
    }

    #[test]
    fn a_refusal_excuses_only_missing_work() {
        let lost = (Missing, "a");
        assert_eq!(
            plain(&outcome(PermanentError, "take", &[lost])),
            [Some(Warning::Refused)]
        );
        assert_eq!(plain(&outcome(Rejected, "take", &[lost])), [None]);
        assert_eq!(
            plain(&outcome(PermanentError, "take", &[lost, (Duplicate, "b")])),
            [None, None]
        );
        let mut blocked = outcome(PermanentError, "take", &[lost]);
        blocked
            .reasons
            .push(MarkReason::new(ReasonId::BlockedQueue, ""));
        assert_eq!(plain(&blocked), [None, None]);
    }

    #[test]
    fn damage_from_the_order_of_delivery_is_a_warning() {
        let mut reordered = outcome(FaultKind::Reordered, "take", &[(Missing, "a")]);
        reordered.differences = vec![status("builds", "blocked")];
        assert_eq!(plain(&reordered), [Some(Warning::Order)]);
    }

    #[test]
    fn a_library_excuses_neither_a_repeat_nor_a_lock() {
        let context = Context {
            is_lost_by_library: true,
            ..Context::default()
        };
        let crashed = outcome(
            Kill,
            "take",
            &[(Missing, "a"), (Duplicate, "b"), (Unexpected, "redis/lock")],
        );
        assert_eq!(
            evidence(&crashed, context, "take"),
            [Some(Warning::Unavoidable), None, None]
        );
    }

    #[test]
    fn a_client_knows_only_of_an_error_reply_beside_a_correct_state() {
        let race = |kind, others: &[_]| {
            let mut race = outcome(
                Race,
                "take",
                &[[(kind, REPLIES)].as_slice(), others].concat(),
            );
            race.differences[0].store = REPLIES.to_owned();
            plain(&race)
        };
        assert_eq!(race(Unexpected, &[]), [Some(Warning::ClientKnows)]);
        assert_eq!(race(Missing, &[]), [None]);
        assert_eq!(race(Unexpected, &[(Missing, "a")]), [None, None]);
    }

    #[test]
    fn a_time_is_stale_only_if_it_is_set_and_nothing_filters_on_it() {
        let seen = |seconds_from_now, calls| {
            let mut crashed = outcome(Kill, "take", &[(Missing, "a")]);
            crashed.differences = vec![status("a", "")];
            crashed.differences[0].changes[0] = Change {
                path: "seen".to_owned(),
                expected: Expectation::Time {
                    form: "<now>".to_owned(),
                    example: "".into(),
                },
                seconds_from_now,
                ..status("a", "").changes.remove(0)
            };
            evidence(&crashed, Context::default(), calls)
        };
        assert_eq!(
            seen(Some(-900), "select seen from a where id = ?"),
            [Some(Warning::StaleTime)]
        );
        assert_eq!(seen(Some(-900), "select id from a where seen < ?"), [None]);
        assert_eq!(seen(None, "take"), [None]);
    }
}
