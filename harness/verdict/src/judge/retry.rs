//! Decides whether a test runs again, because its fault did not take effect.

use crate::behavior::Behavior;
use crate::compare::DifferenceKind;
use crate::judge::miss::Miss;
use crate::judge::test::Judgment;
use crate::model::mark::Mark;
use crate::model::point::{CrashPoint, TestCase};
use crate::plan::substitute;
use crate::recording::test::TestRun;

/// How often a test runs if its fault does not take effect. The second attempt may use an
/// equivalent point, and the third allows for bad luck with a call that depends on timing.
pub const MAX_ATTEMPTS: u32 = 3;

/// A reason to run a test again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// The crash point was not reached.
    Missed,
    /// The fault was triggered, but did not have its full effect. By chance, the held process may have
    /// prefetched the other message, or the machine may have been busy.
    Incomplete,
    /// The held process gave up on its call, so the next hold must be shorter.
    TimedOut,
    /// The test has passed, but the killed process has left a key behind. That can be a lock which
    /// turns later work away, so the next attempt also submits a follow-up message.
    FollowUp,
}

impl Retry {
    pub fn needed_by(test: &TestCase, run: &TestRun, result: &Judgment) -> Option<Self> {
        let mark = result.assessment.mark();
        let has_no_verdict = matches!(mark, Mark::Unreached | Mark::Inconclusive);
        if has_no_verdict && matches!(result.miss, Some(Miss::Chance(_) | Miss::Optional(_))) {
            let mut observed = run.observed.iter();
            return Some(if !result.is_reached {
                Self::Missed
            } else if observed.any(|observed| observed.injected.has_timed_out) {
                Self::TimedOut
            } else {
                Self::Incomplete
            });
        }
        let mut notes = result.comparison.notes.iter();
        let has_leftover_key = notes.any(|note| note.kind == DifferenceKind::Unexpected);
        let has_survived_kill =
            mark == Mark::Survived && test.fault.stops_process() && !test.is_persistent();
        (has_survived_kill && has_leftover_key && !run.forces_follow_up && test.then.is_none())
            .then_some(Self::FollowUp)
    }

    /// A follow-up is always allowed, because the pass is unproven without it. It is needed at most once.
    pub fn is_allowed_after(self, attempt: u32) -> bool {
        self == Self::FollowUp || attempt < MAX_ATTEMPTS
    }
}

/// Returns an equivalent point that a run has reached, although it has missed that of `test`.
pub fn substitute_for(
    behavior: &Behavior,
    test: &TestCase,
    missed: &Judgment,
) -> Option<CrashPoint> {
    let planned = &behavior.traces_of(&test.load()).all_messages;
    substitute(test, planned, &missed.trace).cloned()
}

/// Says which equivalent point was `used` in place of that of `test`.
pub(super) fn substitution_note(test: &TestCase, used: &CrashPoint) -> Option<String> {
    // `merged` has the description of each point in `equivalents`.
    let mut equivalents = test.equivalents.iter().zip(&test.merged);
    let (_, location) = equivalents.find(|(point, _)| *point == used)?;
    Some(format!(
        "the call was not made, so the equivalent point {location} was used"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follow_up_does_not_count_against_the_attempts() {
        assert!(Retry::Missed.is_allowed_after(MAX_ATTEMPTS - 1));
        assert!(!Retry::Missed.is_allowed_after(MAX_ATTEMPTS));
        assert!(Retry::FollowUp.is_allowed_after(MAX_ATTEMPTS));
    }
}
