//! Decides whether a test runs again, because its fault did not take effect.

use rehearsal_core::call::ReplyKind;

use crate::behavior::Behavior;
use crate::compare::DifferenceKind;
use crate::judge::test::Judgment;
use crate::model::fault_kind::FaultKind;
use crate::model::mark::Mark;
use crate::model::outcome::ReasonId;
use crate::model::point::{CrashPoint, Phase, TestCase};
use crate::model::routine::Routine;
use crate::plan::substitute;
use crate::recording::test::TestRun;

/// How often a test runs if its fault does not take effect. The second attempt may use an
/// equivalent point, and the third allows for bad luck with a call that depends on timing.
const MAX_ATTEMPTS: u32 = 3;

/// A reason to run a test again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// The crash point was not reached.
    Missed,
    /// No other job ran during a race. By chance, the held process may have prefetched the second
    /// message or timed out.
    Unopposed,
    /// The test has passed, but the killed process has left a key behind. That can be a lock which
    /// turns later work away, so the next attempt also submits a follow-up message.
    FollowUp,
}

impl Retry {
    pub fn needed_by(
        behavior: &Behavior,
        test: &TestCase,
        run: &TestRun,
        result: &Judgment,
    ) -> Option<Self> {
        let mark = result.assessment.mark();
        if mark == Mark::Unreached && !result.is_reached {
            return Some(Self::Missed);
        }
        // A server that takes no second request, such as gunicorn by default, never will.
        let is_server = behavior
            .flow_of(test.kind.as_ref())
            .servers
            .iter()
            .any(|role| {
                role.as_str() == test.site.owner()
                    && behavior.manifest.processes[role].consumes.is_empty()
            });
        let mut reasons = result.assessment.reasons().iter();
        let is_incomplete = reasons.any(|reason| reason.id == ReasonId::FaultIncomplete);
        if test.fault == FaultKind::Race && is_incomplete && !is_server && !mark.is_failure() {
            return Some(Self::Unopposed);
        }
        let mut notes = result.comparison.notes.iter();
        let has_leftover_key = notes.any(|note| note.kind == DifferenceKind::Unexpected);
        let has_survived_kill = mark == Mark::Survived && test.fault.stops_process() && !test.every;
        (has_survived_kill && has_leftover_key && !run.forces_follow_up).then_some(Self::FollowUp)
    }

    /// A follow-up is always allowed, because the pass is unproven without it. It is needed at most once.
    pub fn is_allowed_after(self, attempt: u32) -> bool {
        self == Self::FollowUp || attempt < MAX_ATTEMPTS
    }
}

/// Returns whether every run of `test` must reach its crash point, so that a miss is inconclusive. With
/// one message, all runs make the same calls. But a poll without a timeout never gets its empty reply.
pub(super) fn must_be_reached(test: &TestCase, routine: &Routine) -> bool {
    let is_endless_poll = test.site.crash_point().is_some_and(|point| {
        point.phase == Phase::Idle
            && point.reply == Some(ReplyKind::Empty)
            && routine.is_endless_poll(&point.process, &point.call)
    });
    !is_endless_poll && test.messages == 1 && test.then.is_none()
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
