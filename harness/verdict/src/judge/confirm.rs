//! Decides which tests run again without shortcuts.
//!
//! A fast wait, or a process that is reused, can make a correct system fail, so damage is reported only after
//! a careful run on fresh processes has shown the same. One such run serves all tests with that damage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use rehearsal_core::state::StoreKind;
use rehearsal_core::text::short_list;
use rehearsal_run::Exit;

use crate::compare::{Difference, DifferenceKind};
use crate::judge::damage::{DamageKey, damage};
use crate::model::mark::Mark;
use crate::model::outcome::{Outcome, ReasonId};

/// How much the result of a test relies on shortcuts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shortcut {
    #[default]
    None,
    /// The processes were reused, but no wait was fast. A failure needs to be confirmed.
    Reused,
    /// A wait was fast. A failure needs to be confirmed.
    Hurried,
    /// The state has changed after a leap, perhaps only because a live lease or a watchdog has
    /// expired. Even a pass needs to be confirmed (`lease-outlives-long-steps`).
    Decisive,
}

/// What a careful run must confirm: the damage of a test, and whether its fault makes a call fail.
///
/// Only after a failed call can a retry be waiting in memory. The rerun of a kill therefore proves
/// nothing about a failed call with the same damage.
type Claim = (BTreeSet<DamageKey>, bool);

fn claim(outcome: &Outcome) -> Claim {
    (
        damage(outcome).into_keys().collect(),
        outcome.test.fault.fails_call(),
    )
}

/// Chooses between the results of a test's fast run and its careful rerun.
///
/// The careful result counts, and names the damage that it has not confirmed. There is one exception. If the careful wait was cut short and is
/// inconclusive, it cannot tell whether a long timer would finish the work. A fast run that reached
/// the horizon and found the work lost or stuck then decides (`streaq-polls-often`).
pub(crate) fn weigh(fast: &Outcome, careful: Outcome) -> Outcome {
    let is_unfinished = matches!(fast.mark, Mark::Lost | Mark::Stuck) && !fast.is_cut_short;
    if is_unfinished && careful.is_cut_short && careful.mark == Mark::Inconclusive {
        Outcome {
            history: careful.history,
            excerpt: careful.excerpt,
            ..fast.clone()
        }
    } else if fast.mark.is_failure() && !has_only_waited(fast) {
        with_earlier_damage(careful, fast)
    } else {
        careful
    }
}

/// Returns whether a test has no damage, apart from a wait without end. A careful run that passes has seen the
/// timeout, which a leap hides from a client that counts its ticks (`bullmq-delayed-job`).
fn has_only_waited(outcome: &Outcome) -> bool {
    let mut reasons = outcome.reasons.iter();
    outcome.differences.is_empty()
        && outcome.has_reason(ReasonId::NoTimeout)
        && reasons.all(|reason| reason.id == ReasonId::NoTimeout)
}

/// Adds to `outcome` the damage of an `earlier` run of its test that it does not show itself. A pass becomes
/// [unconfirmed](Mark::Unconfirmed), and any other result gets a note.
pub fn with_earlier_damage(mut outcome: Outcome, earlier: &Outcome) -> Outcome {
    if outcome.mark.exit() == Exit::Passed {
        return Outcome {
            mark: Mark::Unconfirmed,
            attempts: outcome.attempts,
            second_faults: outcome.second_faults,
            ..earlier.clone()
        };
    }
    let addresses = |outcome: &Outcome| -> BTreeSet<String> {
        // An extra file often has another name in each run.
        let address = |difference: &Difference| match (difference.store_kind, difference.kind) {
            (StoreKind::Files | StoreKind::Objects, DifferenceKind::Unexpected) => {
                difference.store.clone()
            }
            _ => difference.address.clone(),
        };
        outcome.differences.iter().map(address).collect()
    };
    let gone = &addresses(earlier) - &addresses(&outcome);
    if !gone.is_empty() {
        let note = format!("damage to {} showed once and not again", short_list(&gone));
        outcome.notes.push(note);
    }
    outcome
}

/// Whether a careful run has upheld each claim.
#[derive(Default)]
pub struct Confirmations(Mutex<BTreeMap<Claim, Arc<OnceLock<bool>>>>);

impl Confirmations {
    /// Returns `outcome`, or the result of `rerun` if that is needed. Calls `on_wait` before it
    /// waits for the rerun of another test.
    pub fn confirm(
        &self,
        outcome: Outcome,
        shortcut: Shortcut,
        rerun: impl Fn() -> Outcome,
        on_wait: impl FnOnce(),
    ) -> Outcome {
        let rerun = || weigh(&outcome, rerun());
        match (shortcut, outcome.mark) {
            (Shortcut::None, _)
            | (
                Shortcut::Reused | Shortcut::Hurried,
                Mark::Survived | Mark::Unreached | Mark::Unconfirmed,
            ) => {
                return outcome;
            }
            // Another test's rerun vouches only for damage, not for a doubtful pass or for an
            // error.
            (Shortcut::Decisive, _) | (Shortcut::Reused | Shortcut::Hurried, Mark::Error) => {
                return rerun();
            }
            (Shortcut::Reused | Shortcut::Hurried, _) => {}
        }
        // Find the claim whose rerun can vouch for this test. It may be that of an earlier test.
        let mut claimed = claim(&outcome);
        let verdict = {
            let mut verdicts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            // A test on reused processes can share the rerun of a claim that has the same damage and more. A
            // hurried test cannot, because a fast wait can miss the repair of just one part of the
            // damage.
            if shortcut == Shortcut::Reused
                && outcome.mark.is_failure()
                && !claimed.0.is_empty()
                && let Some(wider) = verdicts
                    .keys()
                    .find(|(known, _)| known.is_superset(&claimed.0))
            {
                claimed = wider.clone();
            }
            // A system has more ways to recover from a failed call than from a kill. So if a failed
            // call has claimed the same damage, its rerun serves this test too.
            claimed.1 |= verdicts.contains_key(&(claimed.0.clone(), true));
            if verdicts
                .get(&claimed)
                .is_some_and(|verdict| verdict.get().is_none())
            {
                on_wait();
            }
            Arc::clone(verdicts.entry(claimed.clone()).or_default())
        };
        // The first test with this claim does the rerun, and gets its result in `careful`. The
        // others wait for it. The lock is released by now, so tests with other claims are not
        // blocked.
        let mut careful = None;
        let is_upheld = *verdict.get_or_init(|| claim(careful.insert(rerun())).0 == claimed.0);
        match careful {
            Some(careful) => careful,
            None if is_upheld => outcome,
            // A shortcut has misled the other test, but this test's damage can still be real.
            None => rerun(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::compare::DifferenceKind::Missing;
    use crate::for_tests::outcome;
    use crate::model::fault_kind::FaultKind::{Kill, Rejected};

    /// Returns how many of the `fast` outcomes are run again, if each rerun gives `careful`.
    fn reruns(fast: &[&Outcome], shortcut: Shortcut, careful: &Outcome) -> usize {
        let confirmations = Confirmations::default();
        let count = Cell::new(0);
        for outcome in fast {
            let rerun = || {
                count.update(|count| count + 1);
                careful.clone()
            };
            let confirmed = confirmations.confirm((*outcome).clone(), shortcut, rerun, || ());
            assert_eq!(confirmed.mark.exit(), careful.mark.exit());
        }
        count.get()
    }

    #[test]
    fn one_careful_run_confirms_equal_damage() {
        let lost = outcome(Kill, "a", &[(Missing, "orders")]);
        let other = outcome(Kill, "b", &[(Missing, "mails")]);
        let failed = outcome(Rejected, "a", &[(Missing, "orders")]);
        assert_eq!(reruns(&[&lost, &lost], Shortcut::Hurried, &lost), 1);
        assert_eq!(
            reruns(&[&lost, &other, &failed], Shortcut::Hurried, &lost),
            3
        );
        assert_eq!(reruns(&[&lost], Shortcut::None, &lost), 0);
    }

    #[test]
    fn a_false_alarm_excuses_no_other_test() {
        let lost = outcome(Kill, "a", &[(Missing, "orders")]);
        assert_eq!(
            reruns(&[&lost, &lost], Shortcut::Hurried, &outcome(Kill, "a", &[])),
            2
        );
    }

    #[test]
    fn damage_that_does_not_show_again_is_kept() {
        let lost = outcome(Kill, "a", &[(Missing, "orders")]);
        let once = weigh(&lost, outcome(Kill, "a", &[]));
        assert_eq!(
            (once.mark, &once.differences),
            (Mark::Unconfirmed, &lost.differences)
        );
        let other = weigh(&lost, outcome(Kill, "a", &[(Missing, "mails")]));
        assert!(other.mark.is_failure() && other.notes.concat().contains("orders"));
        assert_eq!(weigh(&lost, lost.clone()), lost);
    }

    #[test]
    fn a_pass_is_confirmed_only_if_a_leap_may_have_caused_it() {
        let passed = outcome(Kill, "a", &[]);
        assert_eq!(reruns(&[&passed], Shortcut::Hurried, &passed), 0);
        assert_eq!(reruns(&[&passed, &passed], Shortcut::Decisive, &passed), 2);
    }

    #[test]
    fn a_careful_wait_that_is_cut_short_does_not_overrule_the_horizon() {
        let with = |mark, is_cut_short| Outcome {
            mark,
            is_cut_short,
            ..outcome(Kill, "a", &[])
        };
        let weighed = |fast, careful| weigh(&with(fast, false), with(careful, true)).mark;
        assert_eq!(weighed(Mark::Stuck, Mark::Inconclusive), Mark::Stuck);
        assert_eq!(weighed(Mark::Stuck, Mark::Survived), Mark::Unconfirmed);
        assert_eq!(
            weighed(Mark::Duplicated, Mark::Inconclusive),
            Mark::Inconclusive
        );
    }

    #[test]
    fn wider_damage_confirms_a_test_without_a_fast_wait() {
        let both = outcome(Kill, "a", &[(Missing, "orders"), (Missing, "mails")]);
        let one = outcome(Kill, "b", &[(Missing, "mails")]);
        assert_eq!(reruns(&[&both, &one], Shortcut::Reused, &both), 1);
        assert_eq!(reruns(&[&both, &one], Shortcut::Hurried, &both), 2);
        assert_eq!(reruns(&[&one, &both], Shortcut::Reused, &one), 2);
    }
}
